//! Unpacks and checks an archive, on the thread that cuts it into pieces.
//!
//! Invariant: a bad archive ends with an error and never with the end of the input, so no blob keeps it.

use std::io::{self, Read};
use std::sync::{Arc, OnceLock};

use aspen_api::{ApiError, invalid};
use aspen_nix::{NarCheck, NarFacts};
use aspen_transfers::limits::MAX_TRANSFER_MIB;
use lzma_rust2::XzReader;
use zstd::stream::read::Decoder;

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

fn explained(error: &io::Error) -> ApiError {
    // The errors of zstd have only a text.
    let needs_memory =
        error.kind() == io::ErrorKind::OutOfMemory || error.to_string().contains("too much memory");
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
    ) -> io::Result<(Self, Verdict)> {
        let input: Box<dyn Read + Send> = match compression {
            Compression::None => Box::new(input),
            // This limit is in KiB, and also covers the decoder's tables.
            Compression::Xz => {
                Box::new(XzReader::new_mem_limit(input, true, (MAX_NIX_WINDOW_MIB + 1) << 10))
            }
            Compression::Zstd => {
                let mut decoder = Decoder::new(input)?;
                decoder.window_log_max((MAX_NIX_WINDOW_MIB << 20).ilog2())?;
                Box::new(decoder)
            }
        };
        let verdict = Verdict::default();
        Ok((Self { input, check: NarCheck::new(max_bytes), verdict: verdict.clone() }, verdict))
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
