//! Reed-Solomon shards of pieces.
//!
//! Each piece of data is a stripe of its own, so a range of a blob needs only the shards of its pieces. A node
//! stores the same shard of all pieces of a blob, and the whole tree.
//!
//! ```text
//! shard  checksum 32 · length of the piece u32 · a part of the piece, or parity
//! ```
//!
//! Invariant: the code detects no damage, so only shards with the right checksum are decoded, and the caller
//! checks the hash of the result.

use core::fmt;
use core::str::FromStr;
use std::collections::BTreeMap;

use bytes::Bytes;
use net_wire::record;
use serde::{Deserialize, Serialize};

use crate::limits::{MAX_DATA_SHARDS, MAX_PARITY_SHARDS};
use crate::{BlobError, BlobHash};

const KEY_CONTEXT: &str = "net-blobs 2026 shard";
const CHECKSUM_BYTES: usize = 32;
/// The library keeps only shards of a multiple of this size compatible between its versions.
const ALIGNMENT: usize = 64;

record! {
    /// A Reed-Solomon code, written `4+2`: any `data` of the `data + parity` shards restore the blob.
    #[derive(Copy, PartialOrd, Ord, Serialize, Deserialize)]
    pub struct Erasure {
        /// Shards that a reader needs.
        pub data: u32,
        /// Shards that may be lost.
        pub parity: u32,
    }

    /// One shard of a blob.
    #[derive(Copy, PartialOrd, Ord, Serialize, Deserialize)]
    pub struct Shard {
        /// The code.
        pub code: Erasure,
        /// Its number from 0. The data shards come first.
        pub index: u32,
    }
}

fn invalid_code() -> BlobError {
    BlobError::Invalid(format!(
        "an erasure code is DATA+PARITY, such as 4+2, with 2 to {MAX_DATA_SHARDS} data shards and 1 to \
         {MAX_PARITY_SHARDS} parity shards"
    ))
}

impl fmt::Display for Erasure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+{}", self.data, self.parity)
    }
}

impl FromStr for Erasure {
    type Err = BlobError;

    fn from_str(text: &str) -> Result<Self, BlobError> {
        let numbers = text.split_once('+').ok_or_else(invalid_code)?;
        let (Ok(data), Ok(parity)) = (numbers.0.parse(), numbers.1.parse()) else {
            return Err(invalid_code());
        };
        let code = Self { data, parity };
        code.check().map(|()| code)
    }
}

impl Erasure {
    pub(crate) fn check(self) -> Result<(), BlobError> {
        let is_valid = (2..=MAX_DATA_SHARDS).contains(&self.data)
            && (1..=MAX_PARITY_SHARDS).contains(&self.parity);
        is_valid.then_some(()).ok_or_else(invalid_code)
    }

    /// The number of all shards.
    pub fn total(self) -> usize {
        self.data as usize + self.parity as usize
    }

    pub(crate) fn shards(self) -> impl DoubleEndedIterator<Item = Shard> {
        (0..self.total() as u32).map(move |index| Shard { code: self, index })
    }

    fn part_bytes(self, piece_bytes: usize) -> usize {
        piece_bytes.div_ceil(self.data as usize).max(1).next_multiple_of(ALIGNMENT)
    }

    /// Restores a piece from enough sound shards, by their indexes.
    pub(crate) fn decode(self, shards: &BTreeMap<u32, Bytes>) -> Option<Bytes> {
        let data = self.data as usize;
        let parity = self.parity as usize;
        let (len, _) = split(shards.values().next()?)?;
        let part = |(index, bytes)| Some((index as usize, split(bytes)?.1));
        let parts = shards.iter().map(|(index, bytes)| part((*index, &bytes[..])));
        let parts: BTreeMap<usize, &[u8]> = parts.collect::<Option<_>>()?;
        let originals = parts.range(..data).map(|(index, part)| (*index, *part));
        let recovery = parts.range(data..).map(|(index, part)| (index - data, *part));
        let restored = if originals.clone().count() == data {
            Default::default()
        } else {
            reed_solomon_simd::decode(data, parity, originals, recovery).ok()?
        };
        let all = (0..data).map(|at| parts.get(&at).copied().or_else(|| Some(restored.get(&at)?)));
        let mut piece = all.collect::<Option<Vec<&[u8]>>>()?.concat();
        piece.truncate(len);
        Some(piece.into())
    }
}

/// The length of the piece, and the part of it that a shard has.
fn split(shard: &[u8]) -> Option<(usize, &[u8])> {
    let (len, part) = shard.get(CHECKSUM_BYTES..)?.split_first_chunk()?;
    Some((u32::from_le_bytes(*len) as usize, part))
}

/// Whether bytes are the shard with this key.
pub(crate) fn is_shard(key: &BlobHash, bytes: &[u8]) -> bool {
    let parts = bytes.split_first_chunk::<CHECKSUM_BYTES>();
    parts.is_some_and(|(checksum, rest)| blake3::keyed_hash(&key.0, rest) == *checksum)
}

impl Shard {
    pub(crate) fn check(self) -> Result<(), BlobError> {
        self.code.check()?;
        ((self.index as usize) < self.code.total()).then_some(()).ok_or_else(invalid_code)
    }

    /// The name under which this shard of a piece is stored. No upload has this name.
    pub(crate) fn key(self, piece: &BlobHash) -> BlobHash {
        let numbers = [self.code.data as u8, self.code.parity as u8, self.index as u8];
        BlobHash(blake3::derive_key(KEY_CONTEXT, &[&piece.0[..], &numbers].concat()))
    }

    /// Computes this shard of a piece.
    pub(crate) fn of(self, hash: &BlobHash, piece: &[u8]) -> Result<Bytes, BlobError> {
        self.check()?;
        let data = self.code.data as usize;
        let size = self.code.part_bytes(piece.len());
        let mut padded = piece.to_vec();
        padded.resize(data * size, 0);
        let parity = if (self.index as usize) < data {
            Vec::new()
        } else {
            reed_solomon_simd::encode(data, self.code.parity as usize, padded.chunks(size))
                .map_err(|error| BlobError::Storage(error.to_string()))?
        };
        let mut parts = padded.chunks(size).chain(parity.iter().map(Vec::as_slice));
        let part = parts.nth(self.index as usize).ok_or_else(invalid_code)?;
        let len = (piece.len() as u32).to_le_bytes();
        let checksum =
            blake3::Hasher::new_keyed(&self.key(hash).0).update(&len).update(part).finalize();
        Ok([checksum.as_bytes(), &len[..], part].concat().into())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    const CODE: Erasure = Erasure { data: 4, parity: 2 };

    fn shards(piece: &[u8]) -> BTreeMap<u32, Bytes> {
        let hash = BlobHash::of(piece, false);
        CODE.shards().map(|shard| (shard.index, shard.of(&hash, piece).unwrap())).collect()
    }

    fn piece(len: usize) -> Vec<u8> {
        (0..len).map(|at| (at * 7 % 251) as u8).collect()
    }

    #[test]
    fn shards_are_pinned() {
        let all: Vec<u8> = shards(&piece(1_000)).into_values().flatten().collect();
        assert_eq!(all.len(), 6 * (36 + 256));
        assert_eq!(&blake3::hash(&all).to_hex()[..16], "5fb78a4fb46f4d46");
    }

    #[test]
    fn any_four_of_six_shards_restore_a_piece_and_three_do_not() {
        for piece in [0, 1, 255, 256, 257, 70_001].map(piece) {
            for (one, two) in (0..6).flat_map(|one| (0..one).map(move |two| (one, two))) {
                let mut left = shards(&piece);
                left.retain(|index, _| ![one, two].contains(index));
                assert_eq!(CODE.decode(&left).unwrap(), piece);
                left.pop_first();
                assert_eq!(CODE.decode(&left), None);
            }
        }
    }

    #[test]
    fn a_changed_or_swapped_shard_is_noticed() {
        let hash = BlobHash::of(b"abc", false);
        let all = shards(b"abc");
        let key = Shard { code: CODE, index: 4 }.key(&hash);
        assert!(is_shard(&key, &all[&4]) && !is_shard(&key, &all[&5]) && !is_shard(&key, b""));
        for at in 0..all[&4].len() {
            let mut changed = all[&4].to_vec();
            changed[at] ^= 1;
            assert!(!is_shard(&key, &changed));
        }
    }

    #[test]
    fn a_code_has_limits() {
        assert_eq!("4+2".parse(), Ok(CODE));
        for text in ["", "4", "1+2", "4+0", "17+2", "4+9", "4+2+1", "-4+2", "4 + 2"] {
            assert!(text.parse::<Erasure>().is_err(), "{text}");
        }
    }
}
