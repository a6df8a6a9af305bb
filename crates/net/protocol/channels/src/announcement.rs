//! The channels that a node announces to the mesh: `0, hashes u64..` or `1, sum u64, filter..`.
//!
//! The announcement holds the sorted hashes of the channel names and of their prefixes. A node with more than
//! [`MAX_ANNOUNCED_CHANNELS`] hashes announces a [`BloomFilter`] instead. Subscribers ask every node whose
//! announcement may contain their channel; a false positive costs one question. The sum of all hashes changes
//! the announcement when the channels change, even if the filter stays the same.

use std::collections::BTreeSet;

use net_caps::BloomFilter;
use net_types::ChannelHash;
use net_wire::{DecodeError, Reader};

use crate::limits::MAX_ANNOUNCED_CHANNELS;

/// Fraction of the other channels that a filter has by mistake.
const FALSE_POSITIVE_RATE: f64 = 0.01;

/// The channels of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Announcement {
    /// The hashes of all of them, sorted.
    All(Box<[u64]>),
    /// Those that it may have.
    Some(BloomFilter),
}

impl Announcement {
    /// The body that announces `hashes`; empty if there are none.
    pub(crate) fn encode(hashes: &BTreeSet<ChannelHash>) -> Vec<u8> {
        if hashes.is_empty() {
            return Vec::new();
        }
        if hashes.len() <= MAX_ANNOUNCED_CHANNELS {
            return [0]
                .into_iter()
                .chain(hashes.iter().flat_map(|hash| hash.0.to_le_bytes()))
                .collect();
        }
        let sum = hashes.iter().fold(0u64, |sum, hash| sum.wrapping_add(hash.0));
        let mut filter = BloomFilter::new(hashes.len(), FALSE_POSITIVE_RATE);
        hashes.iter().for_each(|hash| filter.insert(&hash.0.to_le_bytes()));
        let mut out = vec![1];
        out.extend_from_slice(&sum.to_le_bytes());
        filter.encode(&mut out);
        out
    }

    /// Reads a body.
    pub fn decode(body: &[u8]) -> Result<Self, DecodeError> {
        let mut r = Reader::new(body);
        match if body.is_empty() { 0 } else { r.u8()? } {
            0 => {
                let count = r.bounded("channels", r.remaining() / 8, MAX_ANNOUNCED_CHANNELS)?;
                let hashes: Box<[u64]> = (0..count).map(|_| r.u64()).collect::<Result<_, _>>()?;
                r.finish()?;
                if !hashes.is_sorted() {
                    return Err(DecodeError::BadValue("order of channels"));
                }
                Ok(Self::All(hashes))
            }
            1 => {
                r.u64()?;
                Ok(Self::Some(BloomFilter::decode(&mut r)?))
            }
            form => Err(DecodeError::UnknownTag { what: "announcement", value: form.into() }),
        }
    }

    /// Whether the node may publish what has this hash.
    pub fn may_have(&self, hash: ChannelHash) -> bool {
        match self {
            Self::All(hashes) => hashes.binary_search(&hash.0).is_ok(),
            Self::Some(filter) => filter.may_contain(&hash.0.to_le_bytes()),
        }
    }

    /// Whether the node publishes nothing.
    pub(crate) fn is_empty(&self) -> bool {
        matches!(self, Self::All(hashes) if hashes.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn announced(range: core::ops::Range<u64>) -> Vec<u8> {
        Announcement::encode(&range.map(ChannelHash).collect())
    }

    #[test]
    fn the_layout_is_pinned() {
        let few = announced(1..3);
        assert_eq!(few, [0, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0]);
        let few = Announcement::decode(&few).unwrap();
        assert!(few.may_have(ChannelHash(2)) && !few.may_have(ChannelHash(3)));
        assert!(Announcement::decode(&announced(0..0)).unwrap().is_empty());
        assert_eq!(announced(0..MAX_ANNOUNCED_CHANNELS as u64).len(), 1_017);
        let many = announced(0..128);
        assert_eq!((many.len(), &many[..10]), (164, &[1, 192, 31, 0, 0, 0, 0, 0, 0, 7][..]));
        for bad in
            [&[2][..], &[0, 1], &[0, 2, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0], &many[..10]]
        {
            assert!(Announcement::decode(bad).is_err());
        }
    }

    #[test]
    fn a_node_with_many_channels_is_asked_for_few_that_it_does_not_have() {
        let many = Announcement::decode(&announced(0..1_000)).unwrap();
        assert!((0..1_000).all(|hash| many.may_have(ChannelHash(hash))));
        let mistakes = (1_000..11_000).filter(|hash| many.may_have(ChannelHash(*hash))).count();
        assert!(mistakes < 200, "{mistakes} of 10,000");
    }
}
