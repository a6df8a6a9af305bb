//! A Bloom filter for the keys of a file: ten bits per key, with 1% false positives.
//!
//! Probes are derived from one hash (Kirsch and Mitzenmacher, 2006).

use xxhash_rust::xxh3::xxh3_64;

const BITS_PER_KEY: usize = 10;
const PROBES: u64 = 7;

/// The hash of a key that filters are asked for.
pub(crate) fn hash(key: &[u8]) -> u64 {
    xxh3_64(key)
}

fn probes(hash: u64, bits: u64) -> impl Iterator<Item = (usize, u8)> {
    let step = (hash >> 32) | 1;
    (0..PROBES).map(move |n| {
        let bit = hash.wrapping_add(n.wrapping_mul(step)) % bits;
        ((bit / 8) as usize, 1 << (bit % 8))
    })
}

/// The filter of the keys with these hashes.
pub(crate) fn build(hashes: &[u64]) -> Vec<u8> {
    let mut filter = vec![0; (hashes.len() * BITS_PER_KEY).div_ceil(8).max(8)];
    let bits = filter.len() as u64 * 8;
    for hash in hashes {
        for (byte, bit) in probes(*hash, bits) {
            filter[byte] |= bit;
        }
    }
    filter
}

/// Whether the key with this hash may be in the filter.
pub(crate) fn may_hold(filter: &[u8], hash: u64) -> bool {
    let bits = filter.len() as u64 * 8;
    bits == 0 || probes(hash, bits).all(|(byte, bit)| filter[byte] & bit != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_knows_its_keys_and_few_others() {
        let hashes: Vec<u64> = (0..10_000u32).map(|n| hash(&n.to_be_bytes())).collect();
        let filter = build(&hashes);
        assert!(hashes.iter().all(|hash| may_hold(&filter, *hash)));
        let wrong = (10_000..30_000u32).filter(|n| may_hold(&filter, hash(&n.to_be_bytes())));
        assert!(wrong.count() < 400);
    }
}
