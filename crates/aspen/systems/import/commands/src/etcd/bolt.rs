//! Reads a bbolt file: B+ trees in pages, with little-endian numbers.
//!
//! ```text
//! page    id u64 · kind u16 · count u16 · further pages u32 · count elements of 16 bytes
//! page 0  after that header: magic u32 · version u32 · page size u32 · flags u32 · root page u64
//! branch  offset u32 · key size u32 · child page u64
//! leaf    flags u32 · offset from the element to its key u32 · key size u32 · value size u32
//! bucket  a value of the root tree: root page u64 · sequence u64 · its only page, if the root page is 0
//! ```

use std::collections::HashSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use super::limits::{MAX_MESSAGE_BYTES, MAX_TREE_DEPTH};

const MAGIC: u64 = 0xed0c_daed;
const BRANCH: u64 = 1;
const LEAF: u64 = 2;
/// The size of a page's header, of an element, and of a bucket's header.
const UNIT: usize = 16;

/// Gets a key, its value, and the offset of the value in the file.
type Visitor<'v> = &'v mut dyn FnMut(&[u8], &[u8], u64) -> io::Result<()>;

pub(super) struct Bolt {
    file: File,
    page_bytes: u64,
    root: u64,
}

pub(super) fn damaged() -> io::Error {
    io::Error::other("it is damaged")
}

fn slice(bytes: &[u8], at: usize, length: usize) -> io::Result<&[u8]> {
    bytes.get(at..).and_then(|rest| rest.get(..length)).ok_or_else(damaged)
}

fn number(bytes: &[u8], at: usize, length: usize) -> io::Result<u64> {
    Ok(slice(bytes, at, length)?.iter().rev().fold(0, |sum, byte| (sum << 8) | u64::from(*byte)))
}

impl Bolt {
    /// In a snapshot, the first page describes the newest transaction. In a database it may be the second.
    pub(super) fn open(file: File) -> io::Result<Self> {
        let mut meta = [0; 40];
        if file.read_exact_at(&mut meta, 0).is_err() || number(&meta, 16, 4)? != MAGIC {
            return Err(io::Error::other("it is not a snapshot of etcd"));
        }
        Ok(Self { file, page_bytes: number(&meta, 24, 4)?, root: number(&meta, 32, 8)? })
    }

    pub(super) fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        if length > MAX_MESSAGE_BYTES {
            return Err(damaged());
        }
        let mut bytes = vec![0; length];
        self.file.read_exact_at(&mut bytes, offset).map(|()| bytes)
    }

    /// Visits the keys of a bucket in ascending order.
    pub(super) fn bucket(&self, name: &str, visit: Visitor<'_>) -> io::Result<()> {
        self.tree(self.root, 0, &mut HashSet::new(), &mut |key, value, offset| {
            if key != name.as_bytes() {
                return Ok(());
            }
            match number(value, 0, 8)? {
                0 => leaf(value.get(UNIT..).ok_or_else(damaged)?, offset + UNIT as u64, visit),
                root => self.tree(root, 0, &mut HashSet::new(), visit),
            }
        })
    }

    fn tree(
        &self,
        id: u64,
        depth: usize,
        seen: &mut HashSet<u64>,
        visit: Visitor<'_>,
    ) -> io::Result<()> {
        if depth > MAX_TREE_DEPTH || !seen.insert(id) {
            return Err(damaged());
        }
        let offset = id.checked_mul(self.page_bytes).ok_or_else(damaged)?;
        let pages = 1 + number(&self.read(offset, UNIT)?, 12, 4)?;
        let page = self.read(offset, (pages * self.page_bytes) as usize)?;
        match number(&page, 8, 2)? {
            LEAF => leaf(&page, offset, visit),
            BRANCH => elements(&page)?
                .try_for_each(|at| self.tree(number(&page, at + 8, 8)?, depth + 1, seen, visit)),
            _ => Err(damaged()),
        }
    }
}

/// The offsets of a page's elements.
fn elements(page: &[u8]) -> io::Result<impl Iterator<Item = usize>> {
    Ok((1..=number(page, 10, 2)? as usize).map(|index| index * UNIT))
}

fn leaf(page: &[u8], offset: u64, visit: Visitor<'_>) -> io::Result<()> {
    for at in elements(page)? {
        let field = |index: usize| number(page, at + 4 * index, 4).map(|value| value as usize);
        let key_at = at + field(1)?;
        let key = slice(page, key_at, field(2)?)?;
        let value_at = key_at + key.len();
        visit(key, slice(page, value_at, field(3)?)?, offset + value_at as u64)?;
    }
    Ok(())
}
