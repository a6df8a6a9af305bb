//! Sorted string tables (Chang et al., Bigtable, 2006): immutable files of rows in key order.
//!
//! ```text
//! file    blocks of rows · index · filter · checksum of the filter u64
//! index   a block with a row for each block: its last key -> offset u64 · bytes u32
//! ```
//!
//! The manifest says where the index and the filter begin. Invariant: rows ascend over the whole file.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use net_disk::{Disk, DiskFile};
use net_wire::record;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::block::{Block, BlockWriter, Row, position};
use crate::cache::BlockCache;
use crate::error::TreeError;
use crate::filter;
use crate::limits::MAX_TREE_KEY_BYTES;

/// Bytes after which a block ends: what one read of the medium brings anyway.
const BLOCK_BYTES: usize = 4 << 10;
/// Bytes that are written together.
const WRITE_BYTES: usize = 1 << 20;

record! {
    /// What the manifest says of a file.
    pub struct SstRecord {
        /// Its number, which is its name.
        pub number: u64,
        /// Bytes of the file.
        pub bytes: u64,
        /// Where the index begins.
        pub index_at: u64,
        /// Where the filter begins.
        pub filter_at: u64,
        /// Rows, removed keys included.
        pub rows: u64,
        /// Removed keys.
        pub removed: u64,
        /// The first key.
        pub first: Bytes [MAX_TREE_KEY_BYTES],
        /// The last key.
        pub last: Bytes [MAX_TREE_KEY_BYTES],
    }
}

/// The name of a file.
pub(crate) fn file_name(number: u64) -> String {
    format!("{number:016x}.sst")
}

/// The number of the file with this name.
pub(crate) fn parse_name(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".sst").filter(|digits| digits.len() == 16)?;
    u64::from_str_radix(digits, 16).ok()
}

/// A file being written.
pub(crate) struct SstWriter {
    name: String,
    file: Arc<dyn DiskFile>,
    number: u64,
    /// Bytes that the file has.
    written: u64,
    rows: u64,
    removed: u64,
    first_key: Vec<u8>,
    block: BlockWriter,
    index: BlockWriter,
    last_key: Vec<u8>,
    hashes: Vec<u64>,
    /// Bytes that are not written yet.
    buffer: Vec<u8>,
    cache: Arc<BlockCache>,
    /// Whether the block being filled has a row that is likely to be read soon.
    is_warm: bool,
}

impl SstWriter {
    pub(crate) fn create(
        disk: &dyn Disk,
        number: u64,
        cache: &Arc<BlockCache>,
    ) -> Result<Self, TreeError> {
        let name = file_name(number);
        let file = disk.create(&name, 0).map_err(TreeError::io(&name))?;
        Ok(Self {
            name,
            file,
            number,
            written: 0,
            rows: 0,
            removed: 0,
            first_key: Vec::new(),
            block: BlockWriter::default(),
            index: BlockWriter::default(),
            last_key: Vec::new(),
            hashes: Vec::new(),
            buffer: Vec::with_capacity(WRITE_BYTES + 2 * BLOCK_BYTES),
            cache: cache.clone(),
            is_warm: false,
        })
    }

    /// Bytes so far.
    pub(crate) fn len(&self) -> u64 {
        self.offset() + self.block.len() as u64
    }

    /// Adds the row that follows; its key is above that of the row before. The block of a row that
    /// `is_warm` stays in memory.
    pub(crate) fn push(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        is_warm: bool,
    ) -> Result<(), TreeError> {
        debug_assert!(self.rows == 0 || *key > *self.last_key, "rows ascend");
        let row_bytes = key.len() + value.map_or(0, <[u8]>::len);
        if !self.block.is_empty() && self.block.len() + row_bytes > BLOCK_BYTES {
            self.end_block()?;
        }
        if self.rows == 0 {
            self.first_key.extend_from_slice(key);
        }
        self.block.push(key, value);
        self.is_warm |= is_warm;
        self.last_key.clear();
        self.last_key.extend_from_slice(key);
        self.hashes.push(filter::hash(key));
        self.rows += 1;
        self.removed += u64::from(value.is_none());
        Ok(())
    }

    fn end_block(&mut self) -> Result<(), TreeError> {
        let offset = self.offset();
        let start = self.buffer.len();
        self.block.finish(position(self.number, offset), &mut self.buffer);
        if std::mem::take(&mut self.is_warm)
            && let Ok(block) = self.written_block(start, offset)
        {
            self.cache.insert(self.number, offset, &Arc::new(block));
        }
        let mut entry = [0; 12];
        entry[..8].copy_from_slice(&offset.to_le_bytes());
        entry[8..].copy_from_slice(&((self.buffer.len() - start) as u32).to_le_bytes());
        self.index.push(&self.last_key, Some(&entry));
        if self.buffer.len() >= WRITE_BYTES { self.write() } else { Ok(()) }
    }

    /// The block that is last in the buffer, from `start` on, and stands at `offset` of the file.
    fn written_block(&self, start: usize, offset: u64) -> Result<Block, &'static str> {
        Block::open(self.buffer[start..].to_vec(), position(self.number, offset))
    }

    /// Where the next byte stands.
    fn offset(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    fn write(&mut self) -> Result<(), TreeError> {
        let written = self.file.write_at(&self.buffer, self.written);
        written.map_err(TreeError::io(&self.name))?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    /// Ends the file, which has at least one row, and makes it durable.
    pub(crate) fn finish(mut self) -> Result<Arc<Sst>, TreeError> {
        self.end_block()?;
        let number = self.number;
        let index_at = self.offset();
        let start = self.buffer.len();
        self.index.finish(position(number, index_at), &mut self.buffer);
        let index = self.written_block(start, index_at);
        let filter_at = self.offset();
        let filter = filter::build(&self.hashes);
        let checksum = xxh3_64_with_seed(&filter, position(number, filter_at));
        self.buffer.extend_from_slice(&filter);
        self.buffer.extend_from_slice(&checksum.to_le_bytes());
        self.write()?;
        self.file.sync_data().map_err(TreeError::io(&self.name))?;
        let record = SstRecord {
            number,
            bytes: self.written,
            index_at,
            filter_at,
            rows: self.rows,
            removed: self.removed,
            first: self.first_key.into(),
            last: self.last_key.into(),
        };
        let contents =
            index.map_or_else(|_| OnceLock::new(), |index| Contents { index, filter }.into());
        Ok(Arc::new(Sst { record, name: self.name, file: self.file, cache: self.cache, contents }))
    }
}

/// What a file says of its blocks.
struct Contents {
    index: Block,
    filter: Vec<u8>,
}

/// A file that the manifest names.
pub(crate) struct Sst {
    pub(crate) record: SstRecord,
    name: String,
    file: Arc<dyn DiskFile>,
    cache: Arc<BlockCache>,
    /// Read when it is first needed.
    contents: OnceLock<Contents>,
}

/// A row of a file.
#[derive(Clone)]
pub(crate) struct Position {
    block: Arc<Block>,
    /// The block's position in the index.
    block_at: usize,
    row_at: usize,
    /// Whether the block was in memory.
    is_warm: bool,
}

impl Position {
    pub(crate) fn row(&self) -> Row {
        Row::new(&self.block, self.row_at, self.is_warm)
    }
}

impl Sst {
    /// Whether it has nothing but removed keys.
    pub(crate) fn is_void(&self) -> bool {
        self.record.removed == self.record.rows
    }

    /// Opens a file, which must be as long as it was written.
    pub(crate) fn open(
        disk: &dyn Disk,
        record: SstRecord,
        cache: &Arc<BlockCache>,
    ) -> Result<Arc<Self>, TreeError> {
        let name = file_name(record.number);
        let file = disk.open(&name).map_err(TreeError::io(&name))?;
        let len = file.len().map_err(TreeError::io(&name))?;
        if len != record.bytes {
            let what = "the file does not have its length";
            return Err(TreeError::Damaged { file: name, offset: len.min(record.bytes), what });
        }
        Ok(Arc::new(Self { record, name, file, cache: cache.clone(), contents: OnceLock::new() }))
    }

    fn damaged(&self, offset: u64, what: &'static str) -> TreeError {
        TreeError::Damaged { file: self.name.clone(), offset, what }
    }

    fn read(&self, offset: u64, len: u64) -> Result<Vec<u8>, TreeError> {
        let end = offset.checked_add(len).filter(|end| *end <= self.record.bytes);
        let len = end.and_then(|_| usize::try_from(len).ok());
        let mut bytes = vec![0; len.ok_or_else(|| self.damaged(offset, "a length is wrong"))?];
        self.file.read_at(&mut bytes, offset).map_err(TreeError::io(&self.name))?;
        Ok(bytes)
    }

    fn read_block(&self, offset: u64, len: u64) -> Result<Block, TreeError> {
        let bytes = self.read(offset, len)?;
        Block::open(bytes, position(self.record.number, offset))
            .map_err(|what| self.damaged(offset, what))
    }

    fn contents(&self) -> Result<&Contents, TreeError> {
        if let Some(contents) = self.contents.get() {
            return Ok(contents);
        }
        let SstRecord { number, bytes, index_at, filter_at, .. } = self.record;
        let index = self.read_block(index_at, filter_at.saturating_sub(index_at))?;
        let mut filter = self.read(filter_at, bytes.saturating_sub(filter_at))?;
        let checksum = filter.split_off(filter.len().saturating_sub(8));
        if checksum != xxh3_64_with_seed(&filter, position(number, filter_at)).to_le_bytes() {
            return Err(self.damaged(filter_at, "a checksum does not match"));
        }
        Ok(self.contents.get_or_init(|| Contents { index, filter }))
    }

    /// The last keys of at most `count` blocks, spread over the file, with the bytes of each block.
    pub(crate) fn samples(
        &self,
        count: usize,
    ) -> Result<impl Iterator<Item = (&[u8], u64)>, TreeError> {
        let index = &self.contents()?.index;
        let blocks = (0..index.rows()).step_by(index.rows().div_ceil(count).max(1));
        Ok(blocks.map(|at| {
            let bytes = index.value(at).and_then(|entry| entry.last_chunk::<4>());
            (index.key(at), bytes.map_or(0, |bytes| u32::from_le_bytes(*bytes).into()))
        }))
    }

    /// Block `at` of the index, and whether it was in memory; `None` after the last.
    fn block(&self, at: usize, is_kept: bool) -> Result<Option<(Arc<Block>, bool)>, TreeError> {
        let index = &self.contents()?.index;
        if at >= index.rows() {
            return Ok(None);
        }
        let entry = index.value(at).and_then(|entry| entry.split_first_chunk::<8>());
        let (offset, len) = match entry {
            Some((offset, &[a, b, c, d])) => (offset, u32::from_le_bytes([a, b, c, d])),
            _ => return Err(self.damaged(self.record.index_at, "the index makes no sense")),
        };
        let offset = u64::from_le_bytes(*offset);
        if let Some(block) = self.cache.get(self.record.number, offset) {
            return Ok(Some((block, true)));
        }
        let block = Arc::new(self.read_block(offset, len.into())?);
        if block.rows() == 0 {
            return Err(self.damaged(offset, "a block has no rows"));
        }
        if is_kept {
            self.cache.insert(self.record.number, offset, &block);
        }
        Ok(Some((block, false)))
    }

    /// Whether the key, which has this hash, may have a row.
    pub(crate) fn may_hold(&self, key: &[u8], hash: u64) -> Result<bool, TreeError> {
        let is_within = *key >= *self.record.first && *key <= *self.record.last;
        Ok(is_within && filter::may_hold(&self.contents()?.filter, hash))
    }

    /// Whether [`Sst::get`] reads nothing from the disk.
    pub(crate) fn is_resident(&self, key: &[u8], hash: u64) -> bool {
        if *key < *self.record.first || *key > *self.record.last {
            return true;
        }
        let Some(Contents { index, filter }) = self.contents.get() else { return false };
        if !filter::may_hold(filter, hash) {
            return true;
        }
        self.is_cached(index, index.lower_bound(key))
    }

    /// Whether all rows from `first` to `last` are in one block, which is in memory.
    pub(crate) fn is_range_resident(&self, first: &[u8], last: &[u8]) -> bool {
        self.contents.get().is_some_and(|Contents { index, .. }| {
            let entry = index.lower_bound(first);
            entry == index.lower_bound(last) && self.is_cached(index, entry)
        })
    }

    fn is_cached(&self, index: &Block, entry: usize) -> bool {
        let offset = (entry < index.rows()).then(|| index.value(entry)).flatten();
        let offset = offset.and_then(|value| value.first_chunk::<8>());
        offset.is_none_or(|offset| {
            self.cache.get(self.record.number, u64::from_le_bytes(*offset)).is_some()
        })
    }

    /// The row of a key that has this hash.
    pub(crate) fn get(&self, key: &[u8], hash: u64) -> Result<Option<Row>, TreeError> {
        if !self.may_hold(key, hash)? {
            return Ok(None);
        }
        let found = self.seek(key, true)?.map(|position| position.row());
        Ok(found.filter(|row| row.key() == key))
    }

    /// The first row at or after `from`. Blocks that are read stay in memory if `is_kept`.
    pub(crate) fn seek(&self, from: &[u8], is_kept: bool) -> Result<Option<Position>, TreeError> {
        let block_at = self.contents()?.index.lower_bound(from);
        let Some((block, is_warm)) = self.block(block_at, is_kept)? else { return Ok(None) };
        let row_at = block.lower_bound(from);
        let position = Position { block, block_at, row_at, is_warm };
        if row_at < position.block.rows() {
            Ok(Some(position))
        } else {
            // The block's last key is not below `from`, unless the index is wrong.
            Err(self.damaged(self.record.index_at, "the index does not fit its blocks"))
        }
    }

    /// The last row before `to`, or of all.
    pub(crate) fn seek_back(&self, to: Option<&[u8]>) -> Result<Option<Position>, TreeError> {
        let index = &self.contents()?.index;
        let last = index.rows().saturating_sub(1);
        let block_at = to.map_or(last, |to| index.lower_bound(to).min(last));
        let Some((block, is_warm)) = self.block(block_at, true)? else { return Ok(None) };
        let row_at = to.map_or(block.rows(), |to| block.lower_bound(to));
        self.before(Position { block, block_at, row_at, is_warm })
    }

    /// The row after a position.
    pub(crate) fn after(&self, at: Position, is_kept: bool) -> Result<Option<Position>, TreeError> {
        if at.row_at + 1 < at.block.rows() {
            return Ok(Some(Position { row_at: at.row_at + 1, ..at }));
        }
        let block_at = at.block_at + 1;
        let block = self.block(block_at, is_kept)?;
        Ok(block.map(|(block, is_warm)| Position { block, block_at, row_at: 0, is_warm }))
    }

    /// The row before a position.
    pub(crate) fn before(&self, at: Position) -> Result<Option<Position>, TreeError> {
        if at.row_at > 0 {
            return Ok(Some(Position { row_at: at.row_at - 1, ..at }));
        }
        let Some(block_at) = at.block_at.checked_sub(1) else { return Ok(None) };
        let block = self.block(block_at, true)?;
        let last = |(block, is_warm): (Arc<Block>, _)| Position {
            row_at: block.rows() - 1,
            block,
            block_at,
            is_warm,
        };
        Ok(block.map(last))
    }
}
