//! Blocks: rows in key order that are read, checked and cached together.
//!
//! ```text
//! block  rows · offset of each row, u32 · rows u32 · checksum u64
//! row    key bytes u16 · value bytes u32, all ones for a removed key · key · value
//! ```
//!
//! Integers are little-endian. The checksum is xxh3-64 of all before it, seeded with the offset of the
//! block, so that a block that stands where another belongs does not pass.
//!
//! Invariant: an open block is well-formed, which is checked once, so that access cannot fail.

use std::ops::Range;
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64_with_seed;

const ROW_HEAD_BYTES: usize = 6;
const TAIL_BYTES: usize = 12;
const REMOVED: u32 = u32::MAX;

/// Where a block stands, as the seed of its checksum.
pub(crate) fn position(file: u64, offset: u64) -> u64 {
    file.rotate_left(40) ^ offset
}

/// A block being filled.
#[derive(Default)]
pub(crate) struct BlockWriter {
    bytes: Vec<u8>,
    offsets: Vec<u32>,
}

impl BlockWriter {
    /// Adds the row that follows.
    pub(crate) fn push(&mut self, key: &[u8], value: Option<&[u8]>) {
        debug_assert!(key.len() <= usize::from(u16::MAX), "a key has up to 64 KiB");
        self.offsets.push(self.bytes.len() as u32);
        self.bytes.extend_from_slice(&(key.len() as u16).to_le_bytes());
        let len = value.map_or(REMOVED, |value| value.len() as u32);
        self.bytes.extend_from_slice(&len.to_le_bytes());
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value.unwrap_or_default());
    }

    /// Bytes that the block takes.
    pub(crate) fn len(&self) -> usize {
        self.bytes.len() + 4 * self.offsets.len() + TAIL_BYTES
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.offsets.is_empty()
    }

    /// Appends the block, which stands at `position`, to `out` and begins the next one.
    pub(crate) fn finish(&mut self, position: u64, out: &mut Vec<u8>) {
        let start = out.len();
        out.append(&mut self.bytes);
        for offset in &self.offsets {
            out.extend_from_slice(&offset.to_le_bytes());
        }
        out.extend_from_slice(&(self.offsets.len() as u32).to_le_bytes());
        let checksum = xxh3_64_with_seed(&out[start..], position);
        out.extend_from_slice(&checksum.to_le_bytes());
        self.offsets.clear();
    }
}

/// An intact block.
#[derive(Debug)]
pub(crate) struct Block {
    bytes: Box<[u8]>,
    /// Where the offsets of rows begin, which is where the rows end.
    offsets: usize,
    rows: usize,
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    bytes.get(at..)?.first_chunk().map(|b| u32::from_le_bytes(*b))
}

impl Block {
    /// Checks the bytes of a block that stands at `position`; what is wrong with them otherwise.
    pub(crate) fn open(bytes: Vec<u8>, position: u64) -> Result<Self, &'static str> {
        let (body, checksum) = bytes.split_last_chunk::<8>().ok_or("a block is cut")?;
        if xxh3_64_with_seed(body, position).to_le_bytes() != *checksum {
            return Err("a checksum does not match");
        }
        let malformed = "a block makes no sense";
        let rows = body.len().checked_sub(4).and_then(|at| u32_at(body, at)).ok_or(malformed)?;
        let rows = rows as usize;
        let offsets = body.len().checked_sub(4 + 4 * rows).ok_or(malformed)?;
        let block = Self { offsets, rows, bytes: bytes.into() };
        let mut end = 0;
        for at in 0..rows {
            let start = u32_at(&block.bytes, offsets + 4 * at).ok_or(malformed)? as usize;
            let row = block.bytes.get(start..offsets).ok_or(malformed)?;
            let (key, value) = lengths(row).ok_or(malformed)?;
            if start != end || row.len() < ROW_HEAD_BYTES + key + value.unwrap_or(0) {
                return Err(malformed);
            }
            end = start + ROW_HEAD_BYTES + key + value.unwrap_or(0);
        }
        Ok(block)
    }

    pub(crate) fn rows(&self) -> usize {
        self.rows
    }

    /// Memory that the block takes, about.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes.len() + 64
    }

    fn fields(&self, at: usize) -> (Range<usize>, Option<Range<usize>>) {
        let start = u32_at(&self.bytes, self.offsets + 4 * at).map_or(0, |start| start as usize);
        let (key, value) = lengths(&self.bytes[start..]).unwrap_or_default();
        let key = start + ROW_HEAD_BYTES..start + ROW_HEAD_BYTES + key;
        let value = value.map(|len| key.end..key.end + len);
        (key, value)
    }

    /// The key of row `at`, which is below [`Self::rows`].
    pub(crate) fn key(&self, at: usize) -> &[u8] {
        &self.bytes[self.fields(at).0]
    }

    /// The value of row `at`; `None` for a removed key.
    pub(crate) fn value(&self, at: usize) -> Option<&[u8]> {
        self.fields(at).1.map(|range| &self.bytes[range])
    }

    /// The first row whose key is not below `key`.
    pub(crate) fn lower_bound(&self, key: &[u8]) -> usize {
        let mut from = 0;
        let mut to = self.rows;
        while from < to {
            let middle = from.midpoint(to);
            if self.key(middle) < key { from = middle + 1 } else { to = middle }
        }
        from
    }
}

/// Bytes of a row's key and value.
fn lengths(row: &[u8]) -> Option<(usize, Option<usize>)> {
    let key = u16::from_le_bytes(*row.first_chunk()?);
    let value = u32_at(row, 2)?;
    Some((key.into(), (value != REMOVED).then_some(value as usize)))
}

/// One row of a file. It keeps its block in memory.
#[derive(Clone, Debug)]
pub struct Row {
    block: Arc<Block>,
    key: Range<u32>,
    value: Option<Range<u32>>,
    /// Whether the block was in memory before the row was read.
    pub(crate) is_warm: bool,
}

impl Row {
    /// Row `at` of a block.
    pub(crate) fn new(block: &Arc<Block>, at: usize, is_warm: bool) -> Self {
        let (key, value) = block.fields(at);
        let short = |range: Range<usize>| range.start as u32..range.end as u32;
        Self { block: block.clone(), key: short(key), value: value.map(short), is_warm }
    }

    /// The key.
    pub fn key(&self) -> &[u8] {
        &self.block.bytes[self.key.start as usize..self.key.end as usize]
    }

    /// The value; `None` if the key was removed.
    pub fn value(&self) -> Option<&[u8]> {
        let range = self.value.as_ref()?;
        Some(&self.block.bytes[range.start as usize..range.end as usize])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_pinned_and_stand_in_one_place() {
        let mut writer = BlockWriter::default();
        writer.push(b"a", Some(b"one"));
        writer.push(b"b", None);
        let len = writer.len();
        let mut bytes = Vec::new();
        writer.finish(position(7, 0), &mut bytes);
        assert_eq!(bytes.len(), len);
        let rows = [&[1, 0, 3, 0, 0, 0][..], b"aone", &[1, 0, 255, 255, 255, 255], b"b"].concat();
        assert_eq!(bytes[..17], rows);
        assert_eq!(bytes[17..29], [0, 0, 0, 0, 10, 0, 0, 0, 2, 0, 0, 0]);
        let block = Arc::new(Block::open(bytes.clone(), position(7, 0)).unwrap());
        assert_eq!((block.rows(), block.key(1), block.value(1)), (2, &b"b"[..], None));
        assert_eq!(Row::new(&block, 0, false).value(), Some(&b"one"[..]));
        assert_eq!(["", "a", "b", "c"].map(|key| block.lower_bound(key.as_bytes())), [0, 0, 1, 2]);
        assert!(Block::open(bytes, position(7, 4_096)).is_err());
    }
}
