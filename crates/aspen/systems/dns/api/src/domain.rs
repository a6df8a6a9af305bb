//! Parses and validates domain names.

use core::fmt;
use core::str::FromStr;

use aspen_api::Key;
use aspen_api::codec::{Bounded, DecodeError, Input, Wire};
use aspen_table::KeyPart;
use thiserror::Error;

use crate::limits::{MAX_DOMAIN_BYTES, MAX_DOMAIN_LABELS};

/// The prefix of all DNS rows.
pub(crate) const PREFIX: &str = "dns:";

/// A domain name in lower case without the last dot, such as `api.example.com`.
///
/// `*.example.com` stands for all names below `example.com` that have no records.
///
/// Inside, the name is a key: `dns:api.example.com:`. The rights over this key decide who may use the name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Domain(Key);

/// Why a text is no domain name.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DomainError {
    /// It is empty or too long.
    #[error("a domain name has 1 to {MAX_DOMAIN_BYTES} characters, this one has {0}")]
    Length(usize),
    /// It has too many labels.
    #[error("a domain name has at most {MAX_DOMAIN_LABELS} labels")]
    Labels,
    /// A label is empty, too long, or has other characters.
    #[error(
        "invalid label {0:?} in the domain name: labels have 1 to 63 letters, digits, \"-\" and \"_\"; write \
         other letters as \"xn--..\""
    )]
    Label(String),
}

fn is_label(label: &str) -> bool {
    // RFC 2317 names a part of an IPv4 network with a slash.
    let is_allowed = |c: u8| c.is_ascii_alphanumeric() || matches!(c, b'-' | b'_' | b'/');
    (1..=63).contains(&label.len()) && label.bytes().all(is_allowed)
}

impl Domain {
    /// The text.
    pub fn as_str(&self) -> &str {
        self.0.as_text().map_or("", |text| &text[PREFIX.len()..text.len() - 1])
    }

    /// The name and all names above it: `a.b.c`, `b.c`, `c`.
    pub fn with_parents(&self) -> impl Iterator<Item = &str> {
        core::iter::successors(Some(self.as_str()), |name| Some(name.split_once('.')?.1))
    }

    /// Whether the name is `other` or below it.
    pub fn is_within(&self, other: &str) -> bool {
        let above = self.as_str().strip_suffix(other);
        above.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    }
}

impl KeyPart for Domain {}

impl FromStr for Domain {
    type Err = DomainError;

    fn from_str(text: &str) -> Result<Self, DomainError> {
        let name = text.strip_suffix('.').unwrap_or(text);
        if !(1..=MAX_DOMAIN_BYTES).contains(&name.len()) {
            return Err(DomainError::Length(name.len()));
        }
        if name.split('.').count() > MAX_DOMAIN_LABELS {
            return Err(DomainError::Labels);
        }
        let labels = name.strip_prefix("*.").unwrap_or(name);
        if let Some(label) = labels.split('.').find(|label| !is_label(label)) {
            return Err(DomainError::Label(label.to_owned()));
        }
        let key = Key::new([PREFIX, &name.to_ascii_lowercase(), ":"].concat());
        key.map(Self).map_err(|_| DomainError::Length(name.len()))
    }
}

impl fmt::Display for Domain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for Domain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.as_str())
    }
}

impl Wire for Domain {
    fn put(&self, out: &mut Vec<u8>) {
        self.as_str().to_owned().put_bounded(out);
    }

    fn take(input: &mut Input) -> Result<Self, DecodeError> {
        let text = String::take_bounded(input, "domain name", MAX_DOMAIN_BYTES)?;
        // A message has one encoding, so names arrive in their one form.
        let name: Option<Self> = text.parse().ok();
        name.filter(|name| name.as_str() == text).ok_or(DecodeError::BadValue("domain name"))
    }

    fn size_hint(&self) -> usize {
        self.as_str().len() + 2
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn names_have_one_form() {
        let shown = |text: &str| text.parse::<Domain>().unwrap().to_string();
        assert_eq!(shown("API.Example.com."), "api.example.com");
        assert_eq!(shown("*.example.com"), "*.example.com");
        assert_eq!(shown("_sip._tcp.example.com"), "_sip._tcp.example.com");
        assert_eq!(shown("0/25.2.0.192.in-addr.arpa"), "0/25.2.0.192.in-addr.arpa");
        let name: Domain = "a.b.c".parse().unwrap();
        assert_eq!(name.with_parents().collect::<Vec<_>>(), ["a.b.c", "b.c", "c"]);
        assert!(name.is_within("b.c") && name.is_within("a.b.c") && !name.is_within("a.b"));
        assert!(!"ab.c".parse::<Domain>().unwrap().is_within("b.c"));
    }

    #[test]
    fn other_texts_are_refused() {
        let label = |text: &str| Err::<Domain, _>(DomainError::Label(text.to_owned()));
        assert_eq!("".parse::<Domain>(), Err(DomainError::Length(0)));
        assert_eq!("a..b".parse(), label(""));
        assert_eq!("a.*.b".parse(), label("*"));
        assert_eq!("*".parse(), label("*"));
        assert_eq!("a:b.c".parse(), label("a:b"));
        assert_eq!("bücher.example".parse(), label("bücher"));
        assert_eq!(format!("{}.c", "l".repeat(64)).parse(), label(&"l".repeat(64)));
        assert_eq!("a.".repeat(127).parse::<Domain>(), Err(DomainError::Labels));
        assert_eq!("a".repeat(254).parse::<Domain>(), Err(DomainError::Length(254)));
    }

    #[test]
    fn damaged_bytes_are_no_name() {
        let name: Domain = "a.b".parse().unwrap();
        assert_eq!(Domain::from_bytes(name.to_bytes()), Ok(name));
        assert!(Domain::from_bytes(vec![3, b'a', b' ', b'b'].into()).is_err());
        assert!(Domain::from_bytes(vec![3, b'A', b'.', b'b'].into()).is_err());
        assert!(Domain::from_bytes(vec![9, b'a'].into()).is_err());
    }
}
