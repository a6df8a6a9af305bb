//! A message as the protocol has it, and its headers as our events have them.

use std::fmt::Display;

use net_node::{EventHeader, InvalidMetadata, Metadata};

/// Whether a subject belongs to the connection that subscribes to it. The first word may be longer, as in the
/// usual custom prefix `_INBOX_alice`.
pub(crate) fn is_inbox(subject: &str) -> bool {
    subject.starts_with("_INBOX") && subject.contains('.')
}

/// A message. An empty `reply` or `headers` means none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Message<'a> {
    pub(crate) subject: &'a str,
    pub(crate) reply: &'a str,
    /// From `NATS/1.0` to the empty line.
    pub(crate) headers: &'a [u8],
    pub(crate) payload: &'a [u8],
}

impl Message<'_> {
    /// The size that the byte limits of JetStream count.
    pub(crate) fn size(&self) -> usize {
        self.subject.len() + self.reply.len() + self.headers.len() + self.payload.len()
    }

    /// Appends it as `MSG` or `HMSG` for the subscription `sid`.
    pub(crate) fn encode(&self, sid: &str, out: &mut Vec<u8>) {
        out.reserve(self.size() + sid.len() + 32);
        out.extend_from_slice(if self.headers.is_empty() { b"MSG " } else { b"HMSG " });
        for word in [self.subject, sid, self.reply] {
            if !word.is_empty() {
                out.extend_from_slice(word.as_bytes());
                out.push(b' ');
            }
        }
        if !self.headers.is_empty() {
            put_decimal(self.headers.len(), out);
            out.push(b' ');
        }
        put_decimal(self.headers.len() + self.payload.len(), out);
        for part in [b"\r\n", self.headers, self.payload, b"\r\n"] {
            out.extend_from_slice(part);
        }
    }

    /// Its subject and headers for a log or a channel. Fails if they exceed the limits of events.
    pub(crate) fn metadata(&self) -> Result<Metadata, InvalidMetadata> {
        let text = String::from_utf8_lossy(self.headers);
        let headers = text.lines().skip(1).filter_map(|line| line.split_once(':'));
        let header = |(name, value): (&str, &str)| EventHeader {
            name: name.trim().to_owned(),
            value: value.trim().to_owned(),
        };
        let metadata = Metadata {
            subject: self.subject.to_owned(),
            key: String::new(),
            headers: headers.map(header).collect(),
        };
        metadata.validate().map(|()| metadata)
    }
}

/// `write!` would cost as much as the rest of a small message.
fn put_decimal(number: usize, out: &mut Vec<u8>) {
    if number >= 10 {
        put_decimal(number / 10, out);
    }
    out.push(b'0' + (number % 10) as u8);
}

/// Builds the headers of a message.
#[derive(Clone, Default)]
pub(crate) struct Headers(String);

impl Headers {
    /// The headers of a message from the server, such as `404 No Messages`.
    pub(crate) fn status(status: &str) -> Self {
        Self(format!("NATS/1.0 {}\r\n", one_line(status)))
    }

    pub(crate) fn of(metadata: Option<&Metadata>) -> Self {
        let headers = metadata.into_iter().flat_map(|it| &it.headers);
        headers.fold(Self::default(), |all, header| all.with(&header.name, &header.value))
    }

    #[must_use]
    pub(crate) fn with(mut self, name: &str, value: impl Display) -> Self {
        if self.0.is_empty() {
            self.0.push_str("NATS/1.0\r\n");
        }
        // Our events allow characters that would end a name or a line here.
        self.0 += &format!("{}: {}\r\n", name.replace(':', "-"), one_line(&value.to_string()));
        self
    }

    pub(crate) fn into_bytes(mut self) -> Vec<u8> {
        if !self.0.is_empty() {
            self.0.push_str("\r\n");
        }
        self.0.into_bytes()
    }
}

fn one_line(text: &str) -> String {
    text.replace(['\r', '\n'], " ")
}
