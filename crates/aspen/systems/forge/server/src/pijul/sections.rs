//! The container of a Pijul change, version 6: a header of seven `u64`, and three sections in Zstandard's
//! seekable format. They hold the hunks, a signature, and the contents.
//!
//! Invariant: each byte of the file has one meaning. `pijul` finds frames in several ways, so spare bytes could
//! show a reviewer other contents than a clone gets.

use std::fs::File;
use std::io::{self, Cursor, Read};
use std::ops::Range;
use std::os::unix::fs::FileExt;

use tokio::time::Instant;
use zstd::stream::read::Decoder;

use crate::limits::{MAX_PIJUL_FRAME_BYTES, MAX_PIJUL_SECTION_BYTES};

const HEADER_BYTES: u64 = 56;
const FRAME_MAGIC: [u8; 4] = [0x28, 0xB5, 0x2F, 0xFD];
const TABLE_MAGIC: u64 = 0x184D_2A5E;
const FOOTER_MAGIC: u64 = 0x8F92_EAB1;
const HAS_CHECKSUMS: u64 = 0x80;

pub(super) fn ensure(is_true: bool, why: &str) -> io::Result<()> {
    if is_true { Ok(()) } else { Err(io::Error::other(why)) }
}

/// A little-endian number of up to eight bytes.
fn number_at(file: &File, at: u64, bytes: usize) -> io::Result<u64> {
    let mut number = [0; 8];
    file.read_exact_at(&mut number[..bytes], at).map(|()| u64::from_le_bytes(number))
}

/// The unpacked bytes of a section. Its end is an error unless all sizes agree.
pub(super) struct Section<'f> {
    file: &'f File,
    /// The frames, and their entries in the seek table, that are still to be read.
    frames: Range<u64>,
    entries: Range<u64>,
    entry_bytes: u64,
    /// Unpacked bytes of these frames, as the header says.
    pub(super) bytes: u64,
    frame: Cursor<Vec<u8>>,
    deadline: Instant,
}

/// The sections of a change. They fail after the deadline.
pub(super) fn sections(file: &File, deadline: Instant) -> io::Result<[Section<'_>; 3]> {
    let field = |index: u64| number_at(file, 8 * index, 8);
    ensure(field(0)? == 6, "it has another format than version 6")?;
    let offsets = [HEADER_BYTES, field(2)?, field(4)?, field(6)?];
    ensure(
        offsets.is_sorted() && offsets[3] == file.metadata()?.len(),
        "its size differs from its header; after a partial clone, run \"pijul pull --complete\"",
    )?;
    let section = |index: usize| {
        Section::new(
            file,
            offsets[index]..offsets[index + 1],
            field(2 * index as u64 + 1)?,
            deadline,
        )
    };
    Ok([section(0)?, section(1)?, section(2)?])
}

impl<'f> Section<'f> {
    fn new(
        file: &'f File,
        byte_range: Range<u64>,
        bytes: u64,
        deadline: Instant,
    ) -> io::Result<Self> {
        ensure(bytes <= MAX_PIJUL_SECTION_BYTES, "it is too large; record several smaller ones")?;
        let frames = 0..0;
        let entries = 0..0;
        let frame = Cursor::default();
        let empty = Self { file, frames, entries, entry_bytes: 0, bytes, frame, deadline };
        if byte_range.is_empty() {
            return Ok(empty);
        }
        let footer = byte_range.end - 9;
        let entry_bytes = if number_at(file, footer + 4, 1)? & HAS_CHECKSUMS == 0 { 8 } else { 12 };
        let table = footer.saturating_sub(number_at(file, footer, 4)? * entry_bytes + 8);
        let is_valid = table >= byte_range.start
            && number_at(file, table, 4)? == TABLE_MAGIC
            && number_at(file, footer + 5, 4)? == FOOTER_MAGIC;
        ensure(is_valid, "a seek table is damaged")?;
        Ok(Self {
            frames: byte_range.start..table,
            entries: table + 8..footer,
            entry_bytes,
            ..empty
        })
    }

    fn next_frame(&mut self) -> io::Result<Vec<u8>> {
        if Instant::now() > self.deadline {
            return Err(io::ErrorKind::TimedOut.into());
        }
        let size = |at| number_at(self.file, self.entries.start + at, 4);
        let packed = size(0)?;
        let bytes = size(4)?;
        let fits = self.frames.start + packed <= self.frames.end && bytes <= self.bytes;
        ensure(fits && packed.max(bytes) <= MAX_PIJUL_FRAME_BYTES, "a frame is too large")?;
        let mut input = vec![0; packed as usize];
        let mut frame = Vec::new();
        self.file.read_exact_at(&mut input, self.frames.start)?;
        // The decoder would also accept a skippable frame, whose bytes have no meaning.
        ensure(input.starts_with(&FRAME_MAGIC), "a frame is damaged")?;
        let mut rest = &input[..];
        let mut decoder = Decoder::with_buffer(&mut rest)?.single_frame();
        decoder.window_log_max(MAX_PIJUL_FRAME_BYTES.ilog2())?;
        decoder.take(bytes + 1).read_to_end(&mut frame)?;
        ensure(
            rest.is_empty() && frame.len() as u64 == bytes,
            "a frame differs from its seek table",
        )?;
        self.frames.start += packed;
        self.entries.start += self.entry_bytes;
        self.bytes -= bytes;
        Ok(frame)
    }

    /// Checks the rest.
    pub(super) fn finish(mut self) -> io::Result<()> {
        io::copy(&mut self, &mut io::sink()).map(drop)
    }
}

impl Read for Section<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.frame.position() == self.frame.get_ref().len() as u64 {
            if self.entries.is_empty() {
                let is_whole = self.frames.is_empty() && self.bytes == 0;
                return ensure(is_whole, "a section differs from its header").map(|()| 0);
            }
            self.frame = Cursor::new(self.next_frame()?);
        }
        self.frame.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::io::Write;
    use std::time::Duration;

    use super::*;

    /// Reads a section whose seek table has one entry, for all of `frame`.
    fn read(frame: &[u8], plain_bytes: u64) -> io::Result<Vec<u8>> {
        let words = [TABLE_MAGIC, 17, frame.len() as u64, plain_bytes, 1];
        let table = words.map(|word| (word as u32).to_le_bytes()).concat();
        let bytes = [frame, &table, &[0], &(FOOTER_MAGIC as u32).to_le_bytes()].concat();
        let mut file = tempfile::tempfile()?;
        file.write_all(&bytes)?;
        let deadline = Instant::now() + Duration::from_secs(3_600);
        let mut plain = Vec::new();
        Section::new(&file, 0..bytes.len() as u64, plain_bytes, deadline)?
            .read_to_end(&mut plain)?;
        Ok(plain)
    }

    #[test]
    fn an_entry_of_the_seek_table_is_exactly_one_frame() {
        let text = b"a line\n".repeat(100_000);
        let bytes = text.len() as u64;
        let mut encoder = zstd::Encoder::new(Vec::new(), 3).unwrap();
        encoder.include_checksum(true).unwrap();
        encoder.write_all(&text).unwrap();
        let frame = encoder.finish().unwrap();
        assert!(read(&frame, bytes).unwrap() == text);
        let skippable = [0x50, 0x2A, 0x4D, 0x18, 1, 0, 0, 0, 7];
        for (wrong, bytes) in [
            (&frame[..], bytes - 1),
            (&frame[..frame.len() - 1], bytes),
            (&[&frame[..], &skippable].concat(), bytes),
            (&frame.repeat(2), 2 * bytes),
            (&skippable, 0),
        ] {
            assert!(read(wrong, bytes).is_err(), "{} {bytes}", wrong.len());
        }
    }
}
