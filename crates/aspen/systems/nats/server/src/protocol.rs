//! Parses the text protocol that clients send. It has no I/O.
//!
//! Invariant: an operation borrows from the input, and a size is checked before its bytes are awaited.

use serde::Deserialize;

use crate::limits::{MAX_LINE_BYTES, MAX_PAYLOAD_BYTES, MAX_SUBJECT_BYTES};
use crate::message::Message;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Operation<'a> {
    /// The JSON of [`Connect`].
    Connect(&'a str),
    Publish(Message<'a>),
    Subscribe {
        filter: &'a str,
        queue: &'a str,
        sid: &'a str,
    },
    /// With `after`, the subscription ends once it has had so many messages.
    Unsubscribe {
        sid: &'a str,
        after: Option<u64>,
    },
    Ping,
    Pong,
}

/// The options of a client. Those that change nothing here are left out.
#[derive(Debug, Deserialize)]
#[serde(default)]
pub(crate) struct Connect {
    pub(crate) verbose: bool,
    pub(crate) echo: bool,
    pub(crate) headers: bool,
    pub(crate) no_responders: bool,
    /// From 1 on, the client takes new lists of servers.
    pub(crate) protocol: u8,
    pub(crate) auth_token: Option<String>,
    pub(crate) pass: Option<String>,
}

impl Default for Connect {
    fn default() -> Self {
        Self {
            verbose: true,
            echo: true,
            headers: false,
            no_responders: false,
            protocol: 0,
            auth_token: None,
            pass: None,
        }
    }
}

/// The text of an `-ERR` that ends a connection. Clients recognize these texts.
pub(crate) type Fatal = &'static str;

const UNKNOWN: Fatal = "Unknown Protocol Operation";
pub(crate) const INVALID: Fatal = "Parser Error";
const LONG_LINE: Fatal = "Maximum Control Line Exceeded";
const LARGE_PAYLOAD: Fatal = "Maximum Payload Violation";

/// The first line of the input without its end, and its length with it. `None` if it is incomplete.
pub(crate) fn first_line(input: &[u8]) -> Result<Option<(&str, usize)>, Fatal> {
    let Some(end) = memchr::memchr(b'\n', &input[..input.len().min(MAX_LINE_BYTES)]) else {
        return if input.len() < MAX_LINE_BYTES { Ok(None) } else { Err(LONG_LINE) };
    };
    let is_known = input[0].is_ascii_alphabetic();
    let line =
        str::from_utf8(&input[..end]).map_err(|_| if is_known { INVALID } else { UNKNOWN })?;
    Ok(Some((line.trim_ascii(), end + 1)))
}

/// The first operation of the input, and its length. `None` if it is incomplete.
pub(crate) fn parse(input: &[u8]) -> Result<Option<(Operation<'_>, usize)>, Fatal> {
    let Some((line, len)) = first_line(input)? else { return Ok(None) };
    let name_end = line.bytes().position(|byte| !byte.is_ascii_alphabetic()).unwrap_or(line.len());
    let (name, rest) = line.split_at(name_end);
    let is = |known: &str| name.eq_ignore_ascii_case(known);
    if is("CONNECT") {
        return Ok(Some((Operation::Connect(rest), len)));
    }
    let mut words = [""; 4];
    let mut count = 0;
    for word in rest.split_ascii_whitespace() {
        if word.len() > MAX_SUBJECT_BYTES {
            return Err(LONG_LINE);
        }
        *words.get_mut(count).ok_or(INVALID)? = word;
        count += 1;
    }
    let operation = match words[..count] {
        [subject, total] if is("PUB") => return publish(input, len, [subject, "", "0", total]),
        [subject, reply, total] if is("PUB") => {
            return publish(input, len, [subject, reply, "0", total]);
        }
        [subject, headers, total] if is("HPUB") => {
            return publish(input, len, [subject, "", headers, total]);
        }
        [_, _, _, _] if is("HPUB") => return publish(input, len, words),
        [filter, sid] if is("SUB") => Operation::Subscribe { filter, queue: "", sid },
        [filter, queue, sid] if is("SUB") => Operation::Subscribe { filter, queue, sid },
        [sid] if is("UNSUB") => Operation::Unsubscribe { sid, after: None },
        [sid, after] if is("UNSUB") => Operation::Unsubscribe { sid, after: after.parse().ok() },
        [] if is("PING") => Operation::Ping,
        [] if is("PONG") => Operation::Pong,
        _ if ["PUB", "HPUB", "SUB", "UNSUB"].into_iter().any(is) => return Err(INVALID),
        _ => return Err(UNKNOWN),
    };
    Ok(Some((operation, len)))
}

/// Reads the message that follows a line of `start` bytes.
fn publish<'a>(
    input: &'a [u8],
    start: usize,
    [subject, reply, header_bytes, total]: [&'a str; 4],
) -> Result<Option<(Operation<'a>, usize)>, Fatal> {
    let header_bytes: usize = header_bytes.parse().map_err(|_| INVALID)?;
    let total: usize = total.parse().map_err(|_| INVALID)?;
    if total > MAX_PAYLOAD_BYTES {
        return Err(LARGE_PAYLOAD);
    }
    if header_bytes > total {
        return Err(INVALID);
    }
    let end = start + total + 2;
    let Some(body) = input.get(start..end) else { return Ok(None) };
    let body = body.strip_suffix(b"\r\n").ok_or(INVALID)?;
    let (headers, payload) = body.split_at(header_bytes);
    // Some clients stop for good when they get headers that they cannot parse.
    let is_well_formed = headers.starts_with(b"NATS/1.0") && headers.ends_with(b"\r\n\r\n");
    if !headers.is_empty() && !is_well_formed {
        return Err(INVALID);
    }
    Ok(Some((Operation::Publish(Message { subject, reply, headers, payload }), end)))
}

/// Whether a text has no empty word, and no `>` before its end.
pub(crate) fn is_filter(text: &str) -> bool {
    let rest = text.strip_suffix(".>").unwrap_or(text);
    text == ">" || rest.split('.').all(|word| !matches!(word, "" | ">"))
}

/// Whether a text has no empty word and no wildcard.
pub(crate) fn is_subject(text: &str) -> bool {
    text.as_bytes().split(|byte| *byte == b'.').all(|word| !matches!(word, b"" | b"*" | b">"))
}

/// The text before the first wildcard, with which all subjects of a filter begin.
pub(crate) fn literal_prefix(filter: &str) -> &str {
    let literal = filter.split_inclusive('.').take_while(|word| !matches!(*word, "*." | "*" | ">"));
    &filter[..literal.map(str::len).sum()]
}

/// Whether some subject matches both filters.
pub(crate) fn overlap(one: &str, other: &str) -> bool {
    let mut others = other.split('.');
    for word in one.split('.') {
        match (word, others.next()) {
            (">", Some(_)) | (_, Some(">")) => return true,
            (_, Some(other)) if word == other || word == "*" || other == "*" => {}
            (_, Some(_) | None) => return false,
        }
    }
    others.next().is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_is_complete_only_with_its_last_byte() {
        let input = b"hpub a.b  to 12 14\r\nNATS/1.0\r\n\r\nhi\r\nPING\r\n";
        let end = input.len() - 6;
        assert!((0..end).all(|len| parse(&input[..len]) == Ok(None)));
        let message =
            Message { subject: "a.b", reply: "to", headers: b"NATS/1.0\r\n\r\n", payload: b"hi" };
        assert_eq!(parse(input), Ok(Some((Operation::Publish(message), end))));
    }

    #[test]
    fn invalid_input_is_refused_before_its_payload() {
        assert_eq!(parse(b"PUB a 1048577\r\n"), Err(LARGE_PAYLOAD));
        assert_eq!(parse(b"PUB a -1\r\n"), Err(INVALID));
        assert_eq!(parse(b"HPUB a 3 2\r\nhi\r\n"), Err(INVALID));
        assert_eq!(parse(b"GET / HTTP/1.1\r\n"), Err(UNKNOWN));
        assert_eq!(parse(&[b'P'; MAX_LINE_BYTES]), Err(LONG_LINE));
    }

    #[test]
    fn damaged_input_never_panics() {
        let input = "HPUB é.b r 18 20\r\nNATS/1.0\r\nA: b\r\n\r\nhi\r\nSUB a q 1\r\nUNSUB 1 2\r\n"
            .as_bytes();
        for at in 0..input.len() {
            for byte in 0..=u8::MAX {
                let mut damaged = input.to_vec();
                damaged[at] = byte;
                crate::decode_anything(&damaged);
            }
        }
    }

    #[test]
    fn filters_have_prefixes_and_overlap() {
        assert_eq!(["a.*.c", "a.b", ">", "a*.>"].map(literal_prefix), ["a.", "a.b", "", "a*."]);
        assert!(overlap("a.*", "*.b") && overlap("a.>", "a.b.c") && overlap("a", ">"));
        assert!(!overlap("a.>", "a") && !overlap("a.*", "a.b.c") && !overlap("a.b", "a.c"));
    }
}
