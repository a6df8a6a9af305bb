//! Channel names and subscription patterns.
//!
//! A subscription names one channel (`sensors/heat`), all channels below a prefix (`sensors/`), or all channels
//! (`/`).
//!
//! Invariants: a name is lower-case and has 1 to [`MAX_CHANNEL_NAME_BYTES`] bytes of `a-z 0-9 _ - . : /`. No
//! segment between slashes is empty or only dots. Equal names have equal hashes. Access depends on the name,
//! not on the hash.

use core::fmt;
use core::ops::Bound;
use std::collections::BTreeSet;
use std::sync::Arc;

use net_crypto::channel_hash;
use net_types::ChannelHash;

use crate::limits::MAX_CHANNEL_NAME_BYTES;

/// The prefix of all channels.
const ROOT: &str = "/";

/// Why a text is not a channel name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// It is empty or too long.
    #[error("invalid channel name: it has {found} bytes; use 1 to {MAX_CHANNEL_NAME_BYTES}")]
    Length {
        /// Its bytes.
        found: usize,
    },
    /// It has a character that names do not have.
    #[error("invalid channel name: it contains {found:?}; use letters, digits and _ - . : /")]
    Character {
        /// The character.
        found: char,
    },
    /// It has a wildcard of other systems.
    #[error(
        "channel names have no wildcards such as {found:?}. To subscribe to all channels below a prefix, end it \
         with a slash: sensors/. To subscribe to all channels: /"
    )]
    Wildcard {
        /// The character.
        found: char,
    },
    /// It names the channels below a prefix, where one channel is needed.
    #[error("invalid channel name: it ends with a slash, which names all channels below it")]
    Prefix,
    /// A segment is empty or only dots, or the name begins or ends with a dot or has two in a row.
    #[error("invalid channel name: it has an empty segment or misplaced dots")]
    Malformed,
}

fn normalise(text: &str) -> Result<String, NameError> {
    if text.is_empty() || text.len() > MAX_CHANNEL_NAME_BYTES {
        return Err(NameError::Length { found: text.len() });
    }
    let text = text.to_ascii_lowercase();
    if text == ROOT {
        return Ok(text);
    }
    let is_known = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "_-.:/".contains(c);
    if let Some(found) = text.chars().find(|c| !is_known(*c)) {
        return Err(match found {
            '*' | '#' | '>' | '+' | '?' => NameError::Wildcard { found },
            _ => NameError::Character { found },
        });
    }
    let is_dotted = text.starts_with('.') || text.ends_with('.') || text.contains("..");
    // What is left of segments of dots alone are those of one.
    if is_dotted || text.contains("/./") || text.starts_with('/') || text.contains("//") {
        return Err(NameError::Malformed);
    }
    Ok(text)
}

/// The prefixes that a name is below, each with its slash, the longest first.
pub(crate) fn prefixes(name: &str) -> impl Iterator<Item = &str> {
    name.rmatch_indices('/').map(|(at, _)| &name[..=at]).chain([ROOT])
}

/// The name of a channel. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChannelName {
    text: Arc<str>,
    hash: ChannelHash,
}

impl ChannelName {
    /// The channel of a name, whose letters may have either case.
    pub fn new(text: &str) -> Result<Self, NameError> {
        let pattern = Pattern::new(text)?;
        if pattern.is_prefix() {
            return Err(NameError::Prefix);
        }
        Ok(pattern.0)
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The hash that tables and announcements use.
    pub fn hash(&self) -> ChannelHash {
        self.hash
    }

    /// The channel's hash and those of the prefixes that it is below, the longest first.
    pub(crate) fn hashes(&self) -> Vec<ChannelHash> {
        [self.hash].into_iter().chain(prefixes(&self.text).map(channel_hash)).collect()
    }
}

impl fmt::Display for ChannelName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for ChannelName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.text, f)
    }
}

/// What a subscription names: a channel, every channel below a prefix that ends with a slash, or with `/` alone
/// every channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern(ChannelName);

impl Pattern {
    /// The channel of a name, the channels below `prefix/`, or all channels for `/`.
    pub fn new(text: &str) -> Result<Self, NameError> {
        let text = normalise(text)?;
        let hash = channel_hash(&text);
        Ok(Self(ChannelName { text: text.into(), hash }))
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }

    /// Its hash, which announcements of every channel that it covers have.
    pub fn hash(&self) -> ChannelHash {
        self.0.hash
    }

    /// The names that it covers.
    pub(crate) fn select<'a>(
        &'a self,
        names: &'a BTreeSet<ChannelName>,
    ) -> impl Iterator<Item = &'a ChannelName> {
        // No name that has the prefix is sorted before it.
        let from = if self.is_root() { Bound::Unbounded } else { Bound::Included(&self.0) };
        names.range((from, Bound::Unbounded)).take_while(|name| self.covers(name))
    }

    fn is_root(&self) -> bool {
        self.as_str() == ROOT
    }

    /// Whether it names the channels below a prefix.
    pub fn is_prefix(&self) -> bool {
        self.as_str().ends_with('/')
    }

    /// Whether a channel is among what it names.
    pub fn covers(&self, name: &ChannelName) -> bool {
        if self.is_prefix() {
            self.is_root() || name.as_str().starts_with(self.as_str())
        } else {
            *name == self.0
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_checked_and_their_case_does_not_matter() {
        for good in ["a", "sensors/temperature", "a.b:c-d_e/9", "Sensors/Temperature"] {
            let name = ChannelName::new(good).unwrap();
            assert_eq!(name.as_str(), good.to_lowercase());
            assert_eq!(name.hash(), channel_hash(&good.to_lowercase()));
        }
        let malformed =
            [".a", "a.", "a..b", "/a", "a//b", "a/./b", "a/../b", "./a", "a/.", "..", "//"];
        for bad in malformed {
            assert_eq!(Pattern::new(bad), Err(NameError::Malformed), "{bad}");
        }
        for prefix in ["a/", "/"] {
            assert_eq!(ChannelName::new(prefix), Err(NameError::Prefix));
        }
        assert_eq!(ChannelName::new("a b"), Err(NameError::Character { found: ' ' }));
        assert_eq!(ChannelName::new(""), Err(NameError::Length { found: 0 }));
        assert_eq!(ChannelName::new(&"a".repeat(256)), Err(NameError::Length { found: 256 }));
    }

    #[test]
    fn a_prefix_covers_what_is_below_it() {
        let name = ChannelName::new("a/b/c").unwrap();
        let below: Vec<&str> = prefixes(name.as_str()).collect();
        assert_eq!(below, ["a/b/", "a/", "/"]);
        let covering = [("/", true), ("a/", true), ("a/b/", true), ("a/b/c", true)];
        for (pattern, is_covered) in covering.into_iter().chain([("a/b", false), ("a/bb/", false)])
        {
            assert_eq!(Pattern::new(pattern).unwrap().covers(&name), is_covered, "{pattern}");
        }
        assert_eq!(name.hashes()[1], Pattern::new("a/b/").unwrap().hash());
    }

    #[test]
    fn a_pattern_selects_what_it_covers_and_no_other_name() {
        let names = ["-x", "a", "a/b", "a/c/d", "ab", "b/a"].map(|n| ChannelName::new(n).unwrap());
        let names = BTreeSet::from(names);
        for pattern in ["/", "a/", "a", "b/", "c/"] {
            let pattern = Pattern::new(pattern).unwrap();
            let covered: Vec<_> = names.iter().filter(|name| pattern.covers(name)).collect();
            assert_eq!(pattern.select(&names).collect::<Vec<_>>(), covered, "{pattern:?}");
        }
        assert_eq!(Pattern::new("/").unwrap().select(&names).count(), 6);
    }

    #[test]
    fn who_types_a_wildcard_is_told_what_to_type() {
        for wildcard in ["sensors/*", "#", ">", "sensors/+/heat"] {
            let error = Pattern::new(wildcard).unwrap_err().to_string();
            assert!(error.contains("sensors/.") && error.ends_with("all channels: /"), "{error}");
        }
    }
}
