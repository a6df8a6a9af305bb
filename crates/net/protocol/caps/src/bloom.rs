//! A Bloom filter with about ten bits per key ([Bloom, 1970]).
//!
//! A node announces a filter when it has too many keys to list. A peer asks the node only for keys that the
//! filter may contain. One key in a hundred is a false positive.
//!
//! Layout: `probes u8, bits u8..`. A key has the bits `a + i * b` modulo their number, for each `i` below
//! `probes`, where `a` and `b` are the lower and upper half of its XXH3-128 and `b` is made odd. Bit 0 is the
//! lowest of the first byte.
//!
//! [Bloom, 1970]: https://doi.org/10.1145/362686.362692

use net_wire::{DecodeError, Reader};
use xxhash_rust::xxh3::xxh3_128_with_seed;

use crate::limits::{MAX_BLOOM_BYTES, MAX_BLOOM_PROBES};

const SEED: u64 = 0xB100_F1AC_DEAD_CAFE;

/// A set of keys that has all that were put into it, and seems to have a few others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BloomFilter {
    probes: u8,
    bits: Box<[u8]>,
}

impl BloomFilter {
    /// An empty one for `keys` keys, of which `mistakes` others in one seem to be among them. Beyond
    /// [`MAX_BLOOM_BYTES`] there are more mistakes instead.
    pub fn new(keys: usize, mistakes: f64) -> Self {
        let keys = keys.max(1) as f64;
        let mistakes = mistakes.clamp(1e-9, 0.5);
        let ln_2 = core::f64::consts::LN_2;
        let bytes = (-keys * mistakes.ln() / (ln_2 * ln_2) / 8.0).ceil();
        let bytes = (bytes as usize).clamp(1, MAX_BLOOM_BYTES);
        let probes = (bytes as f64 * 8.0 / keys * ln_2).round();
        let probes = (probes as u8).clamp(1, MAX_BLOOM_PROBES);
        Self { probes, bits: vec![0; bytes].into() }
    }

    /// Puts a key into the set.
    pub fn insert(&mut self, key: &[u8]) {
        for bit in positions(key, self.probes, self.bits.len()) {
            self.bits[bit / 8] |= 1 << (bit % 8);
        }
    }

    /// Whether a key may be in the set; if not, it is not.
    pub fn may_contain(&self, key: &[u8]) -> bool {
        let mut positions = positions(key, self.probes, self.bits.len());
        positions.all(|bit| self.bits[bit / 8] & (1 << (bit % 8)) != 0)
    }

    /// Appends its bytes.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.probes);
        out.extend_from_slice(&self.bits);
    }

    /// Reads one that takes the rest of a message.
    pub fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let probes = r.u8()?;
        if !(1..=MAX_BLOOM_PROBES).contains(&probes) {
            return Err(DecodeError::BadValue("probes of a Bloom filter"));
        }
        let length = r.bounded("bytes of a Bloom filter", r.remaining(), MAX_BLOOM_BYTES)?;
        if length == 0 {
            return Err(DecodeError::BadValue("length of a Bloom filter"));
        }
        Ok(Self { probes, bits: r.rest().into() })
    }
}

/// The bits of a key, of which there are eight in each of `bytes`.
fn positions(key: &[u8], probes: u8, bytes: usize) -> impl Iterator<Item = usize> {
    let hash = xxh3_128_with_seed(key, SEED);
    let first = hash as u64;
    let step = (hash >> 64) as u64 | 1;
    let bits = bytes as u64 * 8;
    (0..u64::from(probes)).map(move |i| (first.wrapping_add(i.wrapping_mul(step)) % bits) as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(keys: u64, mistakes: f64) -> BloomFilter {
        let mut filter = BloomFilter::new(keys as usize, mistakes);
        (0..keys).for_each(|key| filter.insert(&key.to_le_bytes()));
        filter
    }

    #[test]
    fn no_key_is_missed_and_few_others_are_found() {
        for (keys, mistakes, found) in
            [(1, 0.01, 0..300), (1_000, 0.01, 50..200), (10_000, 0.01, 0..9_000)]
        {
            let filter = filled(keys, mistakes);
            assert!((0..keys).all(|key| filter.may_contain(&key.to_le_bytes())));
            let others = (keys..keys + 10_000).filter(|key| filter.may_contain(&key.to_le_bytes()));
            let others = others.count();
            assert!(found.contains(&others), "{others} of 10,000 with {keys} keys");
        }
    }

    #[test]
    fn the_layout_is_pinned_and_damaged_bytes_are_refused() {
        let mut bytes = Vec::new();
        filled(3, 0.05).encode(&mut bytes);
        assert_eq!(bytes, [6, 50, 204, 151]);
        let decode = |bytes: &[u8]| BloomFilter::decode(&mut Reader::new(bytes));
        assert_eq!(decode(&bytes).unwrap(), filled(3, 0.05));
        let long = vec![1; MAX_BLOOM_BYTES + 2];
        for bad in [&[][..], &[1], &[0, 255], &[MAX_BLOOM_PROBES + 1, 255], &long] {
            assert!(decode(bad).is_err());
        }
    }
}
