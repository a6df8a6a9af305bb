//! A set of node slots in the capability index: a sorted list while it is small, and a bitmap otherwise.
//!
//! Invariant: a set contains a slot at most once.

/// Number of slots above which a set becomes a bitmap. Below half of it, the set becomes a list again.
const BITMAP_THRESHOLD: usize = 512;

/// Slots in an index.
#[derive(Debug)]
pub(crate) enum Slots {
    Few(Vec<u16>),
    Many { bits: Bits, count: usize },
}

impl Default for Slots {
    fn default() -> Self {
        Self::Few(Vec::new())
    }
}

impl Slots {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Few(slots) => slots.len(),
            Self::Many { count, .. } => *count,
        }
    }

    /// Adds a slot; false if it was there.
    pub(crate) fn insert(&mut self, slot: u16) -> bool {
        match self {
            Self::Few(slots) => {
                let Err(at) = slots.binary_search(&slot) else { return false };
                slots.insert(at, slot);
                if slots.len() > BITMAP_THRESHOLD {
                    let mut bits = Bits::default();
                    slots.iter().for_each(|slot| _ = bits.insert(*slot));
                    *self = Self::Many { count: slots.len(), bits };
                }
                true
            }
            Self::Many { bits, count } => {
                let is_new = bits.insert(slot);
                *count += usize::from(is_new);
                is_new
            }
        }
    }

    /// Takes a slot out; false if it was not there.
    pub(crate) fn remove(&mut self, slot: u16) -> bool {
        match self {
            Self::Few(slots) => {
                let Ok(at) = slots.binary_search(&slot) else { return false };
                slots.remove(at);
                true
            }
            Self::Many { bits, count } => {
                let was_there = bits.remove(slot);
                *count -= usize::from(was_there);
                if *count < BITMAP_THRESHOLD / 2 {
                    *self = Self::Few(bits.iter().collect());
                }
                was_there
            }
        }
    }

    /// Adds these slots to `out`.
    pub(crate) fn add_to(&self, out: &mut Bits) {
        match self {
            Self::Few(slots) => slots.iter().for_each(|slot| _ = out.insert(*slot)),
            Self::Many { bits, .. } => out.add(bits),
        }
    }
}

/// A bit for each slot, up to the last one that was set.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Bits(Vec<u64>);

impl Bits {
    pub(crate) fn insert(&mut self, slot: u16) -> bool {
        let word = usize::from(slot / 64);
        let bit = 1 << (slot % 64);
        if word >= self.0.len() {
            self.0.resize(word + 1, 0);
        }
        let is_new = self.0[word] & bit == 0;
        self.0[word] |= bit;
        is_new
    }

    pub(crate) fn remove(&mut self, slot: u16) -> bool {
        let word = usize::from(slot / 64);
        let bit = 1 << (slot % 64);
        let Some(word) = self.0.get_mut(word) else { return false };
        let was_there = *word & bit != 0;
        *word &= !bit;
        was_there
    }

    pub(crate) fn count(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = u16> {
        self.0.iter().enumerate().flat_map(|(at, word)| {
            let mut left = *word;
            core::iter::from_fn(move || {
                let bit = left.trailing_zeros();
                left &= left.wrapping_sub(1);
                (bit < 64).then(|| (at * 64) as u16 + bit as u16)
            })
        })
    }

    /// Adds all of `other`.
    pub(crate) fn add(&mut self, other: &Self) {
        if self.0.len() < other.0.len() {
            self.0.resize(other.0.len(), 0);
        }
        self.0.iter_mut().zip(&other.0).for_each(|(word, other)| *word |= other);
    }

    /// Leaves what `other` has too.
    pub(crate) fn keep(&mut self, other: &Self) {
        self.0.truncate(other.0.len());
        self.0.iter_mut().zip(&other.0).for_each(|(word, other)| *word &= other);
    }

    /// Takes out what `other` has.
    pub(crate) fn drop_all(&mut self, other: &Self) {
        self.0.iter_mut().zip(&other.0).for_each(|(word, other)| *word &= !other);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn places_are_the_same_whether_few_or_many() {
        let mut slots = Slots::default();
        let mut model = BTreeSet::new();
        let positions = |step: u32| (0..2_000u32).map(move |i| (i * step % 65_536) as u16);
        for slot in positions(7_919) {
            assert_eq!(slots.insert(slot), model.insert(slot));
        }
        assert!(matches!(slots, Slots::Many { .. }) && !slots.insert(0));
        for (at, slot) in positions(7_919).enumerate() {
            let mut bits = Bits::default();
            slots.add_to(&mut bits);
            if at % 100 == 0 {
                assert!(bits.iter().eq(model.iter().copied()));
                assert_eq!((slots.len(), bits.count()), (model.len(), model.len()));
            }
            assert_eq!(slots.remove(slot), model.remove(&slot));
            assert!(!slots.remove(slot));
        }
        assert!(matches!(slots, Slots::Few(slots) if slots.is_empty()));
    }

    #[test]
    fn operations_agree_whatever_the_lengths() {
        let bits = |slots: &[u16]| {
            let mut bits = Bits::default();
            slots.iter().for_each(|slot| _ = bits.insert(*slot));
            bits
        };
        let result = |f: fn(&mut Bits, &Bits), a: &[u16], b: &[u16]| {
            let mut out = bits(a);
            f(&mut out, &bits(b));
            out.iter().collect::<Vec<_>>()
        };
        let short = [1, 2];
        let long = [2, 3, 65_535];
        assert_eq!(result(Bits::add, &short, &long), [1, 2, 3, 65_535]);
        assert_eq!(result(Bits::keep, &short, &long), [2]);
        assert_eq!(result(Bits::keep, &long, &short), [2]);
        assert_eq!(result(Bits::drop_all, &long, &short), [3, 65_535]);
        assert_eq!(result(Bits::drop_all, &short, &long), [1]);
    }
}
