//! The values that a condition allows, as ranges of bytes. Numbers become bytes that sort as they do.

use core::fmt;

use serde::{Deserialize, Serialize};

const SIGN: u64 = 1 << 63;

/// Bytes that sort as the number does. Rounding a large integer to `f64` keeps the order, too.
pub fn number_key(number: f64) -> [u8; 8] {
    // The addition turns -0 into 0.
    let bits = (number + 0.0).to_bits();
    (if bits & SIGN == 0 { bits | SIGN } else { !bits }).to_be_bytes()
}

fn number_of(key: &[u8]) -> Option<f64> {
    let bits = u64::from_be_bytes(*key.first_chunk()?);
    Some(f64::from_bits(if bits & SIGN == 0 { !bits } else { bits ^ SIGN }))
}

/// Strings of bytes between two bounds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Range {
    /// The first string.
    pub start: Vec<u8>,
    /// The first string after the range, if it ends.
    pub end: Option<Vec<u8>>,
}

impl Range {
    /// From `first` to `last`, both included.
    pub fn between(first: &[u8], last: Option<&[u8]>) -> Self {
        Self { start: first.to_vec(), end: last.map(|last| [last, &[0]].concat()) }
    }

    /// One string.
    pub fn point(value: &[u8]) -> Self {
        Self::between(value, Some(value))
    }

    /// The strings with a prefix.
    pub fn prefix(prefix: &[u8]) -> Self {
        let last = prefix.iter().rposition(|byte| *byte < u8::MAX);
        let end = last.map(|at| [&prefix[..at], &[prefix[at] + 1]].concat());
        Self { start: prefix.to_vec(), end }
    }

    /// Whether it holds only its start.
    pub fn is_point(&self) -> bool {
        self.end.as_ref().is_some_and(|end| end.strip_suffix(&[0]) == Some(&self.start))
    }

    /// The least and the greatest number of a range of [`number_key`]s.
    pub fn numbers(&self) -> (f64, f64) {
        let last = self.end.as_deref().and_then(number_of);
        (number_of(&self.start).unwrap_or(f64::NEG_INFINITY), last.unwrap_or(f64::INFINITY))
    }

    fn ends_after(&self, value: &[u8]) -> bool {
        self.end.as_deref().is_none_or(|end| value < end)
    }
}

impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "'{}'", self.start.escape_ascii())?;
        match &self.end {
            _ if self.is_point() => Ok(()),
            Some(end) => write!(f, "..'{}'", end.strip_suffix(&[0]).unwrap_or(end).escape_ascii()),
            None => f.write_str(".."),
        }
    }
}

/// Ranges that ascend, are not empty and do not touch. Collect ranges to get their union.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<Range>")]
pub struct RangeSet(Vec<Range>);

impl RangeSet {
    /// All strings.
    pub fn all() -> Self {
        Range::prefix(b"").into()
    }

    /// Its ranges.
    pub fn ranges(&self) -> &[Range] {
        &self.0
    }

    /// The ranges that end after a value.
    fn after(&self, value: &[u8]) -> &[Range] {
        &self.0[self.0.partition_point(|range| !range.ends_after(value))..]
    }

    /// Whether it holds a value.
    pub fn contains(&self, value: &[u8]) -> bool {
        self.after(value).first().is_some_and(|range| *range.start <= *value)
    }

    /// The intersection.
    #[must_use]
    pub fn and(&self, other: &Self) -> Self {
        let common = self.0.iter().flat_map(|a| {
            other.after(&a.start).iter().take_while(|b| a.ends_after(&b.start)).map(|b| Range {
                start: (&a.start).max(&b.start).clone(),
                end: a.end.iter().chain(&b.end).min().cloned(),
            })
        });
        common.collect()
    }

    /// The smallest range around it, unless it is empty.
    pub fn hull(&self) -> Option<Range> {
        Some(Range { start: self.0.first()?.start.clone(), end: self.0.last()?.end.clone() })
    }
}

impl From<Vec<Range>> for RangeSet {
    fn from(mut ranges: Vec<Range>) -> Self {
        ranges.retain(|range| range.ends_after(&range.start));
        ranges.sort_by(|a, b| a.start.cmp(&b.start));
        ranges.dedup_by(|next, last| {
            let touches = last.end.as_ref().is_none_or(|end| *end >= next.start);
            if touches {
                last.end = last.end.take().zip(next.end.take()).map(|(a, b)| a.max(b));
            }
            touches
        });
        Self(ranges)
    }
}

impl From<Range> for RangeSet {
    fn from(range: Range) -> Self {
        vec![range].into()
    }
}

impl FromIterator<Range> for RangeSet {
    fn from_iter<I: IntoIterator<Item = Range>>(ranges: I) -> Self {
        Vec::from_iter(ranges).into()
    }
}

impl fmt::Display for RangeSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0[..] {
            [] => f.write_str("none"),
            _ if *self == Self::all() => f.write_str("all"),
            [only] => only.fmt(f),
            [first, second] => write!(f, "{first}, {second}"),
            [first, rest @ ..] => write!(f, "{first} and {} more", rest.len()),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn string() -> impl Strategy<Value = Vec<u8>> {
        vec(proptest::sample::select(&[0, 1, 255][..]), 0..3)
    }

    fn ranges() -> impl Strategy<Value = Vec<Range>> {
        vec(
            (string(), proptest::option::of(string()))
                .prop_map(|(start, end)| Range { start, end }),
            0..5,
        )
    }

    proptest! {
        #[test]
        fn sets_hold_the_values_of_their_ranges(a in ranges(), b in ranges(), value in string(), start in string()) {
            let holds = |all: &[Range]| all.iter().any(|it| it.start <= value && it.ends_after(&value));
            let both = RangeSet::from(a.clone()).and(&b.clone().into());
            assert_eq!(both.contains(&value), holds(&a) && holds(&b));
            assert_eq!(holds(&[Range::prefix(&start)]), value.starts_with(&start));
        }

        #[test]
        fn numbers_keep_their_order(a: f64, b: f64) {
            assert_eq!(number_key(a).partial_cmp(&number_key(b)), a.partial_cmp(&b));
            assert_eq!(Range::point(&number_key(a)).numbers(), (a, a));
        }
    }
}
