//! Predicates: conditions on the capabilities of a node.
//!
//! A [`Predicate`] is written by people as text ([`std::str::FromStr`]) or built with [`Subject`]. Its text
//! is also its encoding, which travels with a call in the header [`WHERE_HEADER`].
//!
//! Invariants:
//! - The result depends only on the set, not on the order of its tags.
//! - A missing key, or a number that is declared unknown, satisfies no comparison.
//! - A key without item numbers matches any item, so two clauses may match two different items.

use core::ops::{Bound, RangeBounds};

use crate::pattern::{BadPattern, Pattern};
use crate::schema;
use crate::set::CapabilitySet;
use crate::tag::{BadTag, Key, check_key};

/// The header of a call whose value is the text of a predicate.
pub const WHERE_HEADER: &str = "net-where";

/// A question that is answered with yes or no for each set.
#[derive(Debug, Clone, PartialEq)]
pub enum Predicate {
    /// One key satisfies one test.
    Clause(Clause),
    /// Each of these holds; so it does if there are none.
    All(Vec<Self>),
    /// One of these holds.
    Any(Vec<Self>),
    /// This does not hold.
    Not(Box<Self>),
    /// Something holds for one item of a list by itself.
    Item(OneItem),
}

/// What one item of a list must be, such as a model that is the right one and in memory. Written as
/// `model[id = llama3 and loaded]`.
#[derive(Debug, Clone, PartialEq)]
pub struct OneItem {
    /// The list's key and a dot.
    pub(crate) list: Box<str>,
    /// What must hold. Its keys begin with the list's and have no numbers.
    pub(crate) of: Box<Predicate>,
}

/// A key and what is asked of its values.
#[derive(Debug, Clone, PartialEq)]
pub struct Clause {
    pub(crate) source: Source,
    pub(crate) key: Key<'static>,
    pub(crate) test: Test,
}

/// Where a key is looked up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    Tags,
    Metadata,
}

pub(crate) type Range<T> = (Bound<T>, Bound<T>);

/// The first three numbers of a version.
pub(crate) type Version = [u64; 3];

/// What one value must be.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Test {
    Exists,
    Is(Box<str>),
    Prefix(Box<str>),
    Contains(Box<str>),
    Pattern(Pattern),
    Number(Range<f64>),
    Version(Range<Version>),
}

impl Test {
    /// Whether a value satisfies it.
    #[inline]
    pub(crate) fn accepts(&self, value: Option<&str>) -> bool {
        let Some(value) = value else { return matches!(self, Self::Exists) };
        match self {
            Self::Exists => true,
            Self::Is(text) => **text == *value,
            Self::Number(range) => number(value).is_some_and(|number| range.contains(&number)),
            Self::Prefix(_) | Self::Contains(_) | Self::Pattern(_) | Self::Version(_) => {
                self.accepts_text(value)
            }
        }
    }

    /// The tests that take longer than a call, out of the way of the others.
    #[inline(never)]
    fn accepts_text(&self, value: &str) -> bool {
        match self {
            Self::Prefix(text) => value.starts_with(&**text),
            Self::Contains(text) => value.contains(&**text),
            Self::Pattern(pattern) => pattern.is_in(value),
            Self::Version(range) => version(value).is_some_and(|version| range.contains(&version)),
            Self::Exists | Self::Is(_) | Self::Number(_) => self.accepts(Some(value)),
        }
    }
}

/// What `f64` reads, except what is no number.
#[inline]
pub(crate) fn number(text: &str) -> Option<f64> {
    // Most are small whole numbers, which need no rounding.
    if (1..=9).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_digit()) {
        let digits = text.bytes().map(|b| u32::from(b - b'0'));
        return Some(digits.fold(0, |number, digit| number * 10 + digit).into());
    }
    any_number(text)
}

#[inline(never)]
fn any_number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| !number.is_nan())
}

/// The first three numbers of `12.4`, `v1.2.3` or `6.1.0-13-amd64`. Those that are missing are 0.
pub(crate) fn version(text: &str) -> Option<Version> {
    let text = text.strip_prefix('v').unwrap_or(text);
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let mut parts = text[..end].trim_end_matches('.').splitn(4, '.');
    let first = parts.next()?.parse().ok()?;
    let mut next = || parts.next().map_or(Some(0), |part| part.parse().ok());
    Some([first, next()?, next()?])
}

impl Clause {
    /// Whether a set satisfies it, or one item of it.
    #[inline]
    pub(crate) fn matches(&self, set: &CapabilitySet, item: Option<&str>) -> bool {
        let table = match self.source {
            Source::Tags => &set.tags,
            Source::Metadata => &set.metadata,
        };
        table.any(&self.key, item, |value| self.test.accepts(value))
    }
}

impl Predicate {
    /// Whether it holds for a set.
    #[inline]
    pub fn matches(&self, set: &CapabilitySet) -> bool {
        self.holds(set, None)
    }

    fn holds(&self, set: &CapabilitySet, item: Option<&str>) -> bool {
        match self {
            Self::Clause(clause) => clause.matches(set, item),
            Self::All(list) => list.iter().all(|predicate| predicate.holds(set, item)),
            Self::Any(list) => list.iter().any(|predicate| predicate.holds(set, item)),
            Self::Not(predicate) => !predicate.holds(set, item),
            Self::Item(OneItem { list, of }) => {
                set.tags.items(list).any(|item| of.holds(set, Some(item)))
            }
        }
    }

    /// Both hold.
    pub fn and(self, other: Self) -> Self {
        match self {
            Self::All(mut list) => {
                list.push(other);
                Self::All(list)
            }
            first => Self::All(vec![first, other]),
        }
    }

    /// One of the two holds.
    pub fn or(self, other: Self) -> Self {
        match self {
            Self::Any(mut list) => {
                list.push(other);
                Self::Any(list)
            }
            first => Self::Any(vec![first, other]),
        }
    }
}

impl core::ops::Not for Predicate {
    type Output = Self;

    fn not(self) -> Self {
        match self {
            Self::Not(inner) => *inner,
            other => Self::Not(Box::new(other)),
        }
    }
}

/// A key that something is asked about. Each method makes a clause of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subject {
    source: Source,
    key: Key<'static>,
}

impl Subject {
    /// The values of a tag's key. `hardware.` and `software.` may be left out before keys of the schema.
    pub fn tag(key: &str) -> Result<Self, BadTag> {
        check_key(key)?;
        Ok(Self { source: Source::Tags, key: Key::new(schema::full(key).into_owned()) })
    }

    /// The value of a key of the metadata.
    pub fn metadata(key: &str) -> Result<Self, BadTag> {
        check_key(key)?;
        Ok(Self { source: Source::Metadata, key: Key::exact(key.to_owned()) })
    }

    /// Whether the schema has versions for its values.
    pub(crate) fn has_versions(&self) -> bool {
        self.source == Source::Tags && schema::has_versions(&self.key.text)
    }

    /// The beginning of all keys below this one.
    pub(crate) fn below(&self) -> Box<str> {
        format!("{}.", self.key.text).into()
    }

    pub(crate) fn test(self, test: Test) -> Predicate {
        Predicate::Clause(Clause { source: self.source, key: self.key, test })
    }

    /// It is there, with a value or without.
    pub fn exists(self) -> Predicate {
        self.test(Test::Exists)
    }

    /// A value is this text.
    pub fn is(self, text: &str) -> Predicate {
        self.test(Test::Is(text.into()))
    }

    /// A value begins with this text.
    pub fn starts_with(self, text: &str) -> Predicate {
        self.test(Test::Prefix(text.into()))
    }

    /// A value has this text in it.
    pub fn contains(self, text: &str) -> Predicate {
        self.test(Test::Contains(text.into()))
    }

    /// A value has text in it that this regular expression describes, in the syntax of the crate `regex-lite`.
    pub fn matches(self, pattern: &str) -> Result<Predicate, BadPattern> {
        Ok(self.test(Test::Pattern(Pattern::new(pattern)?)))
    }

    /// A value is a number and at least this one.
    pub fn at_least(self, number: f64) -> Predicate {
        self.number(Bound::Included(number), Bound::Unbounded)
    }

    /// A value is a number and at most this one.
    pub fn at_most(self, number: f64) -> Predicate {
        self.number(Bound::Unbounded, Bound::Included(number))
    }

    /// A value is a number from `low` to `high`, both included.
    pub fn between(self, low: f64, high: f64) -> Predicate {
        self.number(Bound::Included(low), Bound::Included(high))
    }

    fn number(self, low: Bound<f64>, high: Bound<f64>) -> Predicate {
        let is_nan = |bound| matches!(bound, Bound::Included(number) if f64::is_nan(number));
        // No number compares with what is none.
        if is_nan(low) || is_nan(high) {
            return Predicate::Any(Vec::new());
        }
        self.test(Test::Number((low, high)))
    }
}
