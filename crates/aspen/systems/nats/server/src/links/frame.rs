//! What servers send each other. Numbers are little-endian.
//!
//! ```text
//! frame         bytes that follow u32 · kind u8 · fields
//! field         a number u64, or bytes u32 · bytes
//! 1 hello       address for TCP · address for WebSocket
//! 2 subscribe   id · owner · filter · queue group
//! 3 unsubscribe id
//! 4 message     subject · reply · headers · payload · for each receiver: id · queue group
//! 5             the same for a message that was rerouted once
//! 6 sync        number
//! 7 synced      number
//! 8 resumable   id · resumption
//! ```

use crate::message::Message;

/// A subscription of the receiving server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Target<'a> {
    pub(crate) id: u64,
    pub(crate) queue: &'a str,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Frame<'a> {
    Hello {
        tcp: &'a str,
        websocket: &'a str,
    },
    Subscribe {
        id: u64,
        owner: u64,
        filter: &'a str,
        queue: &'a str,
    },
    Unsubscribe {
        id: u64,
    },
    /// Asks for `Synced` with the same number, once all earlier frames have been handled.
    Sync(u64),
    Synced(u64),
    /// The subscription reads an ordered consumer.
    Resumable {
        id: u64,
        resumption: &'a str,
    },
}

/// A frame that has arrived.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Received<'a> {
    Control(Frame<'a>),
    Message { message: Message<'a>, may_reroute: bool, targets: Fields<'a> },
}

fn put(bytes: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
    out.extend_from_slice(bytes);
}

fn framed(kind: u8, out: &mut Vec<u8>, fields: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.extend_from_slice(&[0, 0, 0, 0, kind]);
    fields(out);
    let len = (out.len() - start - 4) as u32;
    out[start..start + 4].copy_from_slice(&len.to_le_bytes());
}

impl Frame<'_> {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let (kind, numbers, texts): (u8, &[u64], &[&str]) = match *self {
            Self::Hello { tcp, websocket } => (1, &[], &[tcp, websocket]),
            Self::Subscribe { id, owner, filter, queue } => (2, &[id, owner], &[filter, queue]),
            Self::Unsubscribe { id } => (3, &[id], &[]),
            Self::Sync(number) => (6, &[number], &[]),
            Self::Synced(number) => (7, &[number], &[]),
            Self::Resumable { id, resumption } => (8, &[id], &[resumption]),
        };
        framed(kind, out, |out| {
            out.extend(numbers.iter().flat_map(|number| number.to_le_bytes()));
            texts.iter().for_each(|text| put(text.as_bytes(), out));
        });
    }
}

pub(super) fn encode_message<'a>(
    message: Message<'_>,
    may_reroute: bool,
    targets: impl Iterator<Item = Target<'a>>,
    out: &mut Vec<u8>,
) {
    out.reserve(message.size() + 64);
    framed(if may_reroute { 4 } else { 5 }, out, |out| {
        for field in
            [message.subject.as_bytes(), message.reply.as_bytes(), message.headers, message.payload]
        {
            put(field, out);
        }
        for Target { id, queue } in targets {
            out.extend_from_slice(&id.to_le_bytes());
            put(queue.as_bytes(), out);
        }
    });
}

/// The unread part of some bytes. Each read gives `None` if they are too few.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Fields<'a>(pub(super) &'a [u8]);

impl<'a> Fields<'a> {
    /// Takes a field of bytes, or a whole frame.
    pub(super) fn bytes(&mut self) -> Option<&'a [u8]> {
        let (len, rest) = self.0.split_first_chunk()?;
        let (bytes, rest) = rest.split_at_checked(u32::from_le_bytes(*len) as usize)?;
        self.0 = rest;
        Some(bytes)
    }

    fn text(&mut self) -> Option<&'a str> {
        str::from_utf8(self.bytes()?).ok()
    }

    fn number(&mut self) -> Option<u64> {
        let (number, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(u64::from_le_bytes(*number))
    }

    pub(super) fn targets(mut self) -> impl Iterator<Item = Target<'a>> {
        std::iter::from_fn(move || Some(Target { id: self.number()?, queue: self.text()? }))
    }
}

/// Reads a frame without its length. `None` if it is damaged, or of an unknown kind.
pub(super) fn decode(frame: &[u8]) -> Option<Received<'_>> {
    let (kind, fields) = frame.split_first()?;
    let mut it = Fields(fields);
    Some(Received::Control(match kind {
        1 => Frame::Hello { tcp: it.text()?, websocket: it.text()? },
        2 => Frame::Subscribe {
            id: it.number()?,
            owner: it.number()?,
            filter: it.text()?,
            queue: it.text()?,
        },
        3 => Frame::Unsubscribe { id: it.number()? },
        4 | 5 => {
            let message = Message {
                subject: it.text()?,
                reply: it.text()?,
                headers: it.bytes()?,
                payload: it.bytes()?,
            };
            return Some(Received::Message { message, may_reroute: *kind == 4, targets: it });
        }
        6 => Frame::Sync(it.number()?),
        7 => Frame::Synced(it.number()?),
        8 => Frame::Resumable { id: it.number()?, resumption: it.text()? },
        _ => return None,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_pinned_and_parts_of_them_are_no_frame() {
        let subscribe = Frame::Subscribe { id: 1, owner: 2, filter: "a", queue: "" };
        let message = Message { subject: "a", payload: b"x", ..Message::default() };
        let mut bytes = Vec::new();
        subscribe.encode(&mut bytes);
        encode_message(message, true, [Target { id: 1, queue: "q" }].into_iter(), &mut bytes);
        let pinned = [
            "1a00000002 0100000000000000 0200000000000000 0100000061 00000000",
            "2000000004 0100000061 00000000 00000000 0100000078 0100000000000000 0100000071",
        ];
        assert_eq!(data_encoding::HEXLOWER.encode(&bytes), pinned.concat().replace(' ', ""));

        let frame = Fields(&bytes).bytes().expect("a whole frame");
        assert_eq!(decode(frame), Some(Received::Control(subscribe)));
        assert!((0..frame.len()).all(|len| decode(&frame[..len]).is_none()));
    }
}
