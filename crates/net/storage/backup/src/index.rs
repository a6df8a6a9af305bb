//! Pack files, and the index from a chunk's hash to its location in a pack.
//!
//! ```text
//! pack   chunks, each maybe compressed, and encrypted · the pack's index file · bytes of that file, u32 le
//! index  encrypted as a whole; for each chunk: hash [32] · flags u8 · bytes with the tag, u32 le
//! ```
//!
//! Invariants: an index file is written after its pack, and deleted before it; a new backup relies only on
//! packs that have their index file.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use futures_util::stream::iter;
use futures_util::{StreamExt, TryStreamExt};
use net_blobs::{BlobHash, compress, decompress};

use crate::key::TAG_BYTES;
use crate::limits::{MAX_COMPRESSED_CHUNK_BYTES, MAX_SMALL_FILE_BYTES, PARALLEL_FILES};
use crate::{Archive, BackupError, BackupKey, Result};

const ENTRY_BYTES: usize = 37;
/// The flags of a chunk.
const IS_NODE: u8 = 1;
const IS_COMPRESSED: u8 = 2;
/// Larger chunks are decrypted on another thread.
const SMALL_CHUNK_BYTES: u32 = 64 << 10;

/// A chunk in a pack.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slot {
    pub(crate) hash: BlobHash,
    /// Whether it is a node in the tree of a blob.
    pub(crate) is_node: bool,
    is_compressed: bool,
    pub(crate) offset: u32,
    pub(crate) len: u32,
}

/// What is known of a pack.
#[derive(Debug, Default)]
pub(crate) struct Pack {
    pub(crate) id: String,
    /// Bytes of its file, if that exists.
    pub(crate) bytes: Option<u64>,
    /// Whether its index file exists, and whether that is sound.
    pub(crate) has_index: bool,
    pub(crate) is_indexed: bool,
    pub(crate) slots: Vec<Slot>,
}

fn file_name(folder: &str, id: &str) -> String {
    format!("{folder}/{}/{id}", &id[..2])
}

fn encode_slots(slots: &[Slot]) -> Vec<u8> {
    let entry = |slot: &Slot| {
        let flags = u8::from(slot.is_node) * IS_NODE + u8::from(slot.is_compressed) * IS_COMPRESSED;
        [&slot.hash.0[..], &[flags], &slot.len.to_le_bytes()].concat()
    };
    slots.iter().flat_map(entry).collect()
}

fn decode_slots(plain: &[u8]) -> Option<Vec<Slot>> {
    let mut end = 0_u32;
    let slot = |entry: &[u8]| {
        let (hash, rest) = entry.split_first_chunk()?;
        let (flags, len) = rest.split_first()?;
        let offset = end;
        let len = u32::from_le_bytes(len.try_into().ok()?);
        end = offset.checked_add(len)?;
        let is_node = flags & IS_NODE != 0;
        let is_compressed = flags & IS_COMPRESSED != 0;
        Some(Slot { hash: BlobHash(*hash), is_node, is_compressed, offset, len })
    };
    plain.chunks(ENTRY_BYTES).map(slot).collect()
}

impl Pack {
    pub(crate) fn name(&self) -> String {
        file_name("packs", &self.id)
    }

    pub(crate) fn index_name(&self) -> String {
        file_name("index", &self.id)
    }

    /// A new pack with these chunks, its file and its index file.
    pub(crate) fn build(
        key: &BackupKey,
        chunks: &[(BlobHash, bool, Bytes)],
    ) -> (Self, Bytes, Bytes) {
        let mut pack = Self { id: key.pack_id(), ..Self::default() };
        let bytes: usize = chunks.iter().map(|it| it.2.len() + TAG_BYTES + ENTRY_BYTES).sum();
        let cipher = key.cipher(&pack.name(), &[]);
        let mut file = Vec::with_capacity(bytes + 64);
        for (hash, is_node, plain) in chunks {
            let offset = file.len() as u32;
            let frame =
                (plain.len() <= MAX_COMPRESSED_CHUNK_BYTES).then(|| compress(plain)).flatten();
            let body = frame.as_deref().unwrap_or(plain);
            let len = (body.len() + TAG_BYTES) as u32;
            cipher.append(&mut file, &hash.0, body);
            let is_compressed = frame.is_some();
            pack.slots.push(Slot { hash: *hash, is_node: *is_node, is_compressed, offset, len });
        }
        let index = pack.index_file(key);
        file.extend_from_slice(&index);
        file.extend_from_slice(&(index.len() as u32).to_le_bytes());
        (pack, file.into(), index.into())
    }

    pub(crate) fn index_file(&self, key: &BackupKey) -> Vec<u8> {
        key.seal(&self.index_name(), &encode_slots(&self.slots))
    }

    fn chunk_bytes(&self) -> u64 {
        self.slots.last().map_or(0, |last| u64::from(last.offset) + u64::from(last.len))
    }

    /// The size of its file, by its list: the chunks, the list with its salt and tag, and the list's size.
    pub(crate) fn expected_bytes(&self) -> u64 {
        self.chunk_bytes() + (self.slots.len() * ENTRY_BYTES + 16 + TAG_BYTES + 4) as u64
    }

    /// Whether a new backup may rely on it.
    pub(crate) fn is_whole(&self) -> bool {
        self.is_indexed && self.bytes == Some(self.expected_bytes())
    }

    /// The list at the end of its file.
    pub(crate) fn list_in(&self, key: &BackupKey, tail: &[u8]) -> Option<Vec<Slot>> {
        let (rest, len) = tail.split_last_chunk()?;
        let start = rest.len().checked_sub(u32::from_le_bytes(*len) as usize)?;
        decode_slots(&key.open(&self.index_name(), &rest[start..])?)
    }

    async fn load(mut self, archive: &Archive) -> Result<Self> {
        let name = self.index_name();
        let file = if self.has_index { archive.read(&name).await? } else { None };
        let mut slots = file.and_then(|file| decode_slots(&archive.key.open(&name, &file)?));
        self.is_indexed = slots.is_some();
        if let Some(bytes) = self.bytes.filter(|bytes| slots.is_none() && *bytes > 0) {
            let tail = bytes.saturating_sub(MAX_SMALL_FILE_BYTES)..bytes;
            let tail = archive.objects.get(&self.name(), tail).await?;
            slots = tail.and_then(|tail| self.list_in(&archive.key, &tail));
        }
        Ok(Self { slots: slots.unwrap_or_default(), ..self })
    }
}

/// A chunk's pack, and its number in that pack.
pub(crate) type Address = (u32, u32);

/// All chunks of an archive.
pub(crate) struct Index {
    pub(crate) archive: Archive,
    pub(crate) packs: Vec<Pack>,
    /// Files that a killed process has left half written.
    pub(crate) unfinished: Vec<net_objects::Listed>,
    first: HashMap<BlobHash, Address>,
    /// Further copies: backups that run together store the same chunks.
    others: HashMap<BlobHash, Vec<Address>>,
}

impl Index {
    pub(crate) async fn load(archive: &Archive) -> Result<Self> {
        let mut packs = BTreeMap::<String, Pack>::new();
        let mut unfinished = Vec::new();
        // In this order, a pack that is written meanwhile never seems to be missing.
        for folder in ["index", "packs"] {
            for file in archive.objects.list(folder).await? {
                let id = file.name.rsplit('/').next().unwrap_or_default();
                if id.len() == 32 && id.is_ascii() && file.name == file_name(folder, id) {
                    let pack = packs.entry(id.to_owned()).or_default();
                    pack.has_index |= folder == "index";
                    pack.bytes = (folder == "packs").then_some(file.bytes);
                } else if file.name.ends_with(".tmp") {
                    unfinished.push(file);
                }
            }
        }
        let packs = iter(packs).map(|(id, pack)| Pack { id, ..pack }.load(archive));
        let mut packs: Vec<Pack> = packs.buffered(PARALLEL_FILES).try_collect().await?;
        packs.sort_by_key(|pack| !pack.is_whole());
        let mut first = HashMap::new();
        let mut others = HashMap::<_, Vec<_>>::new();
        for (number, pack) in (0..).zip(&packs) {
            let is_there = |slot: &Slot| Some(u64::from(slot.offset + slot.len)) <= pack.bytes;
            for (at, slot) in (0..).zip(&pack.slots).filter(|(_, slot)| is_there(slot)) {
                if *first.entry(slot.hash).or_insert((number, at)) != (number, at) {
                    others.entry(slot.hash).or_default().push((number, at));
                }
            }
        }
        Ok(Self { archive: archive.clone(), packs, unfinished, first, others })
    }

    pub(crate) fn addresses(&self, hash: &BlobHash) -> Vec<Address> {
        let others = self.others.get(hash).into_iter().flatten();
        self.first.get(hash).into_iter().chain(others).copied().collect()
    }

    pub(crate) fn slot(&self, (pack, at): Address) -> Slot {
        self.packs[pack as usize].slots[at as usize]
    }

    /// Whether a chunk is a node; `None` if the archive lacks it.
    pub(crate) fn kind(&self, hash: &BlobHash) -> Option<bool> {
        self.first.get(hash).map(|address| self.slot(*address).is_node)
    }

    /// The same for chunks on which a new backup may rely.
    pub(crate) fn reliable_kind(&self, hash: &BlobHash) -> Option<bool> {
        let address =
            self.first.get(hash).filter(|(pack, _)| self.packs[*pack as usize].is_whole());
        address.map(|address| self.slot(*address).is_node)
    }

    /// One copy of a chunk; `None` if it is damaged.
    pub(crate) async fn read_at(&self, address: Address) -> Result<Option<Bytes>> {
        let name = self.packs[address.0 as usize].name();
        let slot = self.slot(address);
        let offset = u64::from(slot.offset);
        let cipher = self.archive.key.cipher(&name, &[]);
        let sealed = self.archive.objects.get(&name, offset..offset + u64::from(slot.len)).await?;
        let open = move || {
            let body = cipher.open(offset, &slot.hash.0, sealed?)?;
            let plain = if slot.is_compressed {
                decompress(&body, MAX_COMPRESSED_CHUNK_BYTES)?
            } else {
                body
            };
            Some(Bytes::from(plain))
        };
        // A small frame can have megabytes of plain bytes.
        Ok(if slot.len <= SMALL_CHUNK_BYTES && !slot.is_compressed {
            open()
        } else {
            net_task::spawn_blocking(open).await?
        })
    }

    /// A sound copy of a chunk, if there is one.
    pub(crate) async fn find(&self, hash: &BlobHash) -> Result<Option<(Address, Bytes)>> {
        for address in self.addresses(hash) {
            if let Some(bytes) = self.read_at(address).await? {
                return Ok(Some((address, bytes)));
            }
        }
        Ok(None)
    }

    pub(crate) async fn read(&self, hash: &BlobHash) -> Result<Bytes> {
        let damaged = || {
            BackupError::Damaged(format!("{} has no sound copy of the chunk {hash}", self.archive))
        };
        self.find(hash).await?.map(|(_, bytes)| bytes).ok_or_else(damaged)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_of_the_index_is_pinned() {
        for (flags, expected) in [(1, (true, false)), (2, (false, true)), (3, (true, true))] {
            let entry = [&[7; 32][..], &[flags, 20, 0, 0, 0]].concat();
            let slots = decode_slots(&entry).unwrap_or_default();
            assert_eq!((slots[0].is_node, slots[0].is_compressed), expected);
            assert_eq!((slots[0].len, encode_slots(&slots)), (20, entry));
        }
    }
}
