//! Unpacks and checks an archive, on the thread that cuts it into pieces.
//!
//! Invariant: a bad archive ends with an error and never with the end of the input, so no blob keeps it.

use std::io::{self, BufRead, BufReader, Read};
use std::sync::{Arc, OnceLock};

use aspen_api::{ApiError, invalid};
use aspen_nix::{NarCheck, NarFacts};
use aspen_transfers::limits::MAX_TRANSFER_MIB;
use lzma_rust2::XzReader;
use ruzstd::decoding::errors::FrameDecoderError;
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

use crate::limits::MAX_NIX_WINDOW_MIB;

/// How an upload is packed.
#[derive(Clone, Copy)]
pub(crate) enum Compression {
    None,
    Xz,
    Zstd,
}

impl Compression {
    /// The memory of an upload. A window is there twice while it grows.
    pub(crate) fn memory_mib(self) -> u32 {
        match self {
            Self::None => MAX_TRANSFER_MIB,
            Self::Xz | Self::Zstd => MAX_TRANSFER_MIB + 2 * MAX_NIX_WINDOW_MIB,
        }
    }
}

/// Reads all frames of a zstd file. The library's reader stops after the first.
struct ZstdFrames<R>(BufReader<R>, FrameDecoder);

impl<R: Read> Read for ZstdFrames<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Self(input, frame) = self;
        while frame.can_collect() == 0 {
            if !frame.is_finished() {
                let one = BlockDecodingStrategy::UptoBlocks(1);
                frame.decode_blocks(&mut *input, one).map_err(io::Error::other)?;
            } else if input.fill_buf()?.is_empty() {
                return Ok(0);
            } else {
                frame.reset(&mut *input).map_err(io::Error::other)?;
            }
        }
        frame.read(buffer)
    }
}

fn explained(error: &io::Error) -> ApiError {
    let of_zstd = error.get_ref().and_then(|inner| inner.downcast_ref::<FrameDecoderError>());
    let needs_memory = error.kind() == io::ErrorKind::OutOfMemory
        || matches!(of_zstd, Some(FrameDecoderError::WindowSizeTooBig { .. }));
    let advice = if needs_memory {
        "The highest levels are 7 for xz and 19 for zstd"
    } else {
        "It is damaged, incomplete or in another format"
    };
    invalid(format!("cannot unpack the archive: {error}. {advice}"))
}

/// The result of a check, once the archive has ended or failed.
pub(crate) type Verdict = Arc<OnceLock<Result<NarFacts, ApiError>>>;

/// Gives the bytes of the unpacked archive.
pub(crate) struct Unpacker {
    input: Box<dyn Read + Send>,
    check: NarCheck,
    verdict: Verdict,
}

impl Unpacker {
    pub(crate) fn new(
        input: impl Read + Send + 'static,
        compression: Compression,
        max_bytes: u64,
    ) -> (Self, Verdict) {
        let input: Box<dyn Read + Send> = match compression {
            Compression::None => Box::new(input),
            // This limit is in KiB, and also covers the decoder's tables.
            Compression::Xz => {
                Box::new(XzReader::new_mem_limit(input, true, (MAX_NIX_WINDOW_MIB + 1) << 10))
            }
            Compression::Zstd => {
                let mut frame = FrameDecoder::new();
                frame.set_max_window_size(u64::from(MAX_NIX_WINDOW_MIB) << 20);
                Box::new(ZstdFrames(BufReader::new(input), frame))
            }
        };
        let verdict = Verdict::default();
        (Self { input, check: NarCheck::new(max_bytes), verdict: verdict.clone() }, verdict)
    }

    fn next(&mut self, buffer: &mut [u8]) -> Result<usize, ApiError> {
        let count = self.input.read(buffer).map_err(|error| explained(&error))?;
        self.check.update(&buffer[..count])?;
        if count == 0 {
            let _ = self.verdict.set(Ok(self.check.finish()?));
        }
        Ok(count)
    }
}

impl Read for Unpacker {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.is_empty() {
            return Ok(0);
        }
        self.next(buffer).map_err(|error| {
            let _ = self.verdict.set(Err(error.clone()));
            io::Error::other(error.message)
        })
    }
}
