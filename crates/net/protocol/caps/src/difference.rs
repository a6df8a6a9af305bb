//! Computes the difference between two capability sets.

use core::cmp::Ordering;
use core::iter::Peekable;

use crate::set::CapabilitySet;
use crate::tag::Tag;

/// One difference of metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MetadataChange<'a> {
    /// The key.
    pub key: &'a str,
    /// Its value before, if it was there.
    pub old: Option<&'a str>,
    /// Its value now, if it is there.
    pub new: Option<&'a str>,
}

/// What changed from one set to another, each list in the order of its keys.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Difference<'a> {
    /// Tags that came.
    pub added: Vec<Tag<'a>>,
    /// Tags that went.
    pub removed: Vec<Tag<'a>>,
    /// Metadata that came, went or changed.
    pub metadata: Vec<MetadataChange<'a>>,
}

impl CapabilitySet {
    /// What changed since `old`.
    pub fn changes_since<'a>(&'a self, old: &'a Self) -> Difference<'a> {
        let mut out = Difference::default();
        for change in merge(old.tags(), self.tags(), Ord::cmp) {
            match change {
                (Some(_), Some(_)) | (None, None) => {}
                (Some(tag), None) => out.removed.push(tag),
                (None, Some(tag)) => out.added.push(tag),
            }
        }
        let pairs = merge(old.metadata(), self.metadata(), |old, new| old.0.cmp(new.0));
        for (old, new) in pairs.filter(|(old, new)| old != new) {
            let Some((key, _)) = old.or(new) else { continue };
            let value = |pair: Option<(&'a str, &'a str)>| pair.map(|(_, value)| value);
            out.metadata.push(MetadataChange { key, old: value(old), new: value(new) });
        }
        out
    }
}

/// Rows of two sorted lists, those that compare equal beside each other.
fn merge<T, I: Iterator<Item = T>, J: Iterator<Item = T>>(
    old: I,
    new: J,
    compare: impl Fn(&T, &T) -> Ordering,
) -> impl Iterator<Item = (Option<T>, Option<T>)> {
    let mut old: Peekable<I> = old.peekable();
    let mut new: Peekable<J> = new.peekable();
    core::iter::from_fn(move || {
        let order = match (old.peek(), new.peek()) {
            (None, None) => return None,
            (Some(old), Some(new)) => compare(old, new),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
        };
        let old = if order.is_le() { old.next() } else { None };
        let new = if order.is_ge() { new.next() } else { None };
        Some((old, new))
    })
}
