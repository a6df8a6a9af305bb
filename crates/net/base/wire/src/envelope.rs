//! The subject, key and headers of an event of a log or a channel, and filters for subjects.
//!
//! ```text
//! plain event   data
//! envelope      C1 45 56 FE · Metadata, as `schema` encodes it · data
//! ```
//!
//! No UTF-8 text or MessagePack value begins with the marker. Other data that does gets an empty envelope. So a
//! plain event costs no byte, and frames and log entries know nothing of envelopes.
//!
//! Invariant: [`open`] returns exactly the data that was given to [`escape`] or [`Metadata::wrap`].

use std::str::FromStr;
use std::sync::Arc;

use bytes::Bytes;
use thiserror::Error;

use crate::limits::{
    MAX_EVENT_HEADER_BYTES, MAX_EVENT_HEADERS, MAX_EVENT_LABEL_BYTES, MAX_SUBJECT_FILTER_BYTES,
};
use crate::schema::{Input, Wire};

const MARKER: [u8; 4] = [0xC1, b'E', b'V', 0xFE];

crate::record! {
    /// A header of an event.
    pub struct EventHeader {
        /// Its name. It keeps its case, and may repeat.
        pub name: String [MAX_EVENT_LABEL_BYTES],
        /// Its value.
        pub value: String [MAX_EVENT_HEADER_BYTES],
    }

    /// What an event has beside its data. An empty text means none.
    #[derive(Default)]
    pub struct Metadata {
        /// Words with dots between them, such as `orders.eu.new`.
        pub subject: String [MAX_EVENT_LABEL_BYTES],
        /// A consumer group handles events with the same key one at a time, in order.
        pub key: String [MAX_EVENT_LABEL_BYTES],
        /// The headers, in order.
        pub headers: Vec<EventHeader> [MAX_EVENT_HEADERS],
    }
}

/// A subject, filter, key or header is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct InvalidMetadata(String);

fn is_word(word: &str) -> bool {
    !matches!(word, "" | "*" | ">") && !word.contains(|c: char| c.is_whitespace() || c.is_control())
}

impl Metadata {
    /// The first value of a header, whatever the case of its name.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|it| it.name.eq_ignore_ascii_case(name)).map(|it| &*it.value)
    }

    /// Checks the subject, and the limits.
    pub fn validate(&self) -> Result<(), InvalidMetadata> {
        if self.check().is_err() || self.headers.iter().any(|it| !is_word(&it.name)) {
            return Err(InvalidMetadata(format!(
                "invalid subject, key or header: names have no spaces and up to {MAX_EVENT_LABEL_BYTES} bytes, and \
                 an event has up to {MAX_EVENT_HEADERS} headers of {MAX_EVENT_HEADER_BYTES} bytes"
            )));
        }
        if self.subject.is_empty() || self.subject.split('.').all(is_word) {
            return Ok(());
        }
        Err(InvalidMetadata(format!(
            "invalid subject {:?}: use words with dots and no wildcards, such as orders.eu.new",
            self.subject
        )))
    }

    /// An event with this metadata, which must pass [`Metadata::validate`].
    pub fn wrap(&self, data: Bytes) -> Bytes {
        if *self == Self::default() && !is_marked(&data) {
            return data;
        }
        let mut out = Vec::with_capacity(MARKER.len() + self.size_hint() + data.len());
        out.extend_from_slice(&MARKER);
        self.put(&mut out);
        out.extend_from_slice(&data);
        out.into()
    }
}

/// Whether bytes begin like an envelope.
#[inline]
pub fn is_marked(bytes: &[u8]) -> bool {
    bytes.starts_with(&MARKER)
}

/// Turns data into an event without metadata.
#[inline]
pub fn escape(data: &mut Bytes) {
    if is_marked(data) {
        *data = Metadata::default().wrap(data.clone());
    }
}

/// The metadata and the data of an event. A malformed envelope counts as data.
#[inline]
pub fn open(event: Bytes) -> (Option<Arc<Metadata>>, Bytes) {
    if is_marked(&event) { open_marked(event) } else { (None, event) }
}

fn open_marked(event: Bytes) -> (Option<Arc<Metadata>>, Bytes) {
    let mut input = Input::new(event.slice(MARKER.len()..));
    match Metadata::take(&mut input) {
        Ok(metadata) => (Some(Arc::new(metadata)), input.rest()),
        Err(_) => (None, event),
    }
}

/// Selects events by their subjects, as in NATS: `*` matches one word, and a final `>` one or more words. The
/// empty filter matches all events, also those without a subject. Spaces separate alternatives.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubjectFilter(String);

impl FromStr for SubjectFilter {
    type Err = InvalidMetadata;

    fn from_str(text: &str) -> Result<Self, InvalidMetadata> {
        if text.is_empty()
            || (text.len() <= MAX_SUBJECT_FILTER_BYTES && text.split(' ').all(is_pattern))
        {
            return Ok(Self(text.to_owned()));
        }
        Err(InvalidMetadata(format!(
            "invalid subject filter {text:?}: use * for one whole word and a final > for the rest, as in \
             orders.*.new or orders.>"
        )))
    }
}

impl SubjectFilter {
    /// Its text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether an event passes.
    pub fn matches(&self, metadata: Option<&Metadata>) -> bool {
        self.matches_subject(metadata.map_or("", |it| &it.subject))
    }

    /// Whether an event with this subject passes.
    pub fn matches_subject(&self, subject: &str) -> bool {
        self.0.is_empty() || self.0.split(' ').any(|pattern| matches_pattern(pattern, subject))
    }
}

fn is_pattern(text: &str) -> bool {
    let mut words = text.strip_suffix(".>").unwrap_or(text).split('.');
    // `orders*` would silently match nothing.
    text == ">" || words.all(|it| it == "*" || (is_word(it) && !it.contains(['*', '>'])))
}

/// Whether a subject matches one alternative of a [`SubjectFilter`].
pub fn matches_pattern(pattern: &str, subject: &str) -> bool {
    let mut words = subject.split_terminator('.');
    for wanted in pattern.split('.') {
        match words.next() {
            Some(_) if wanted == ">" => return true,
            Some(word) if wanted == "*" || wanted == word => {}
            _ => return false,
        }
    }
    words.next().is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subject(text: &str) -> Metadata {
        Metadata { subject: text.to_owned(), ..Metadata::default() }
    }

    #[test]
    fn bytes_are_pinned_and_data_that_looks_like_an_envelope_stays_data() {
        let headers = vec![EventHeader { name: "N".into(), value: "v".into() }];
        let metadata = Metadata { key: "k".into(), headers, ..subject("a.B") };
        let event = metadata.wrap("data".into());
        assert_eq!(&event[..], b"\xc1EV\xfe\x03a.B\x01k\x01\x01N\x01vdata");
        assert_eq!(open(event.clone()), (Some(Arc::new(metadata)), "data".into()));
        let mut escaped = event.clone();
        escape(&mut escaped);
        assert_eq!(open(escaped).1, event);
        assert_eq!(open(event.slice(..6)), (None, event.slice(..6)));
        assert_eq!(Metadata::default().wrap("data".into()), "data");
    }

    #[test]
    fn wildcards_match_whole_words() {
        let subjects = ["", "a", "a.b", "A.b", "a.b.c"];
        for (filter, expected) in [
            ("", "11111"),
            (">", "01111"),
            ("*", "01000"),
            ("a.>", "00101"),
            ("*.b", "00110"),
            ("a.b", "00100"),
            ("* a.b", "01100"),
        ] {
            let parsed: SubjectFilter = filter.parse().unwrap();
            let found =
                subjects.map(|it| if parsed.matches(Some(&subject(it))) { "1" } else { "0" });
            assert_eq!(found.concat(), expected, "{filter}");
        }
        assert!(
            ["a.", ">.a", "a*", "a  b", ".>"].iter().all(|it| it.parse::<SubjectFilter>().is_err())
        );
        assert!(["a.", "a.*", ">", "a b"].iter().all(|it| subject(it).validate().is_err()));
    }
}
