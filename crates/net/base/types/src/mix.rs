//! A cheap function that mixes the bits of a number, for hashing.

/// Spreads each bit over all others: the finalizer of SplitMix64 (Steele, Lea, Flood 2014). It hides nothing.
#[inline]
pub const fn mix(mut x: u64) -> u64 {
    x = (x ^ (x >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    x ^ (x >> 31)
}
