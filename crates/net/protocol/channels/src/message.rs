//! The subscription messages between two nodes. Each side sends them on one ordered stream.
//!
//! `kind u8`, then, integers little-endian and texts behind a length of one byte:
//!
//! | | |
//! |---|---|
//! | 1 subscribe | id u64, pattern text, group text, marks, chain |
//! | 2 unsubscribe | id u64, stream u64 (0 for all) |
//! | 3 accepted | id u64, stream u64, epoch u64, next sequence u64, reliable u8, channel text, chain |
//! | 4 refused | id u64, stream u64 (0 for all), reason u8 |
//! | 5 announcement | topic u16, body |
//!
//! The subscriber chooses the id; it counts together with the session. Marks say where it left off: `count
//! u16`, then for each channel, sorted, `channel u64, epoch u64, next sequence u64`. A chain is what
//! [`TokenChain::encode`] gives, or nothing.
//!
//! Invariants: a message is read to its end; what it says is checked by its receiver.

use std::collections::BTreeMap;

use net_crypto::TokenChain;
use net_mesh_core::Topic;
use net_types::{ChannelHash, StreamId};
use net_wire::{DecodeError, Reader};

use crate::limits::MAX_CHANNELS_PER_PEER;

/// Why a subscription was refused or has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[repr(u8)]
pub enum Reason {
    /// A token is missing or allows less.
    #[error("not authorized: a token for this channel is missing or invalid")]
    Unauthorized = 1,
    /// The node does not publish it.
    #[error("the node does not publish this channel")]
    UnknownChannel = 2,
    /// The subscriber, or the publisher's node, has too many subscriptions.
    #[error("too many subscriptions")]
    TooManyChannels = 3,
    /// The channel has too many subscribers.
    #[error("the channel has too many subscribers")]
    TooManySubscribers = 4,
    /// The node is asked too often; the subscriber asks again later.
    #[error("too many requests")]
    RateLimited = 5,
    /// The name is none.
    #[error("invalid channel or group name")]
    Malformed = 6,
    /// The permission ended, by time or since an issuer took it back.
    #[error("the token expired or was revoked")]
    Revoked = 7,
    /// The stream broke off; the subscriber asks again.
    #[error("interrupted")]
    Interrupted = 8,
    /// The subscriber is in a subnet in which the channel is not heard.
    #[error("the channel is not visible in this subnet")]
    OutOfReach = 9,
    /// A token was not signed by its issuer. The session ends.
    #[error("invalid token signature")]
    Forged = 10,
}

impl Reason {
    const ALL: [Self; 10] = [
        Self::Unauthorized,
        Self::UnknownChannel,
        Self::TooManyChannels,
        Self::TooManySubscribers,
        Self::RateLimited,
        Self::Malformed,
        Self::Revoked,
        Self::Interrupted,
        Self::OutOfReach,
        Self::Forged,
    ];

    fn from_wire(value: u8) -> Result<Self, DecodeError> {
        let known = Self::ALL.into_iter().find(|reason| *reason as u8 == value);
        known.ok_or(DecodeError::UnknownTag { what: "reason", value: value.into() })
    }

    /// Whether asking again later may help.
    pub(crate) fn is_transient(self) -> bool {
        matches!(
            self,
            Self::RateLimited
                | Self::Interrupted
                | Self::TooManyChannels
                | Self::TooManySubscribers
        )
    }
}

/// Where a subscriber left off: it has, or counts as lost, every event below.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// The epoch that the publisher had.
    pub epoch: u64,
    /// The sequence of the next event.
    pub next: u64,
}

/// A message about subscriptions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Membership {
    /// A node wants to subscribe. One that did so under this id resumes at its position on this session.
    Subscribe {
        /// The subscriber's number of the subscription.
        id: u64,
        /// A channel's name, or a prefix.
        pattern: String,
        /// The queue group, or nothing.
        group: String,
        /// Where it left off, by channel.
        marks: BTreeMap<ChannelHash, Mark>,
        /// The subscriber's permission.
        chain: Option<TokenChain>,
    },
    /// A node wants no more.
    Unsubscribe {
        /// The subscription.
        id: u64,
        /// The stream that it does not want; 0 for all.
        stream: StreamId,
    },
    /// The publisher accepts, for one channel.
    Accepted {
        /// The subscription.
        id: u64,
        /// Where events will come.
        stream: StreamId,
        /// Distinguishes this publisher of the channel from the one that it had before a restart.
        epoch: u64,
        /// The sequence of the next event.
        next: u64,
        /// Whether lost packets are sent again.
        is_reliable: bool,
        /// The channel.
        channel: String,
        /// The publisher's permission.
        chain: Option<TokenChain>,
    },
    /// The publisher refuses, or ends what it accepted.
    Refused {
        /// The subscription.
        id: u64,
        /// The stream that ends; 0 if none was opened.
        stream: StreamId,
        /// Why.
        reason: Reason,
    },
    /// What the node announces to the mesh, for a peer that just came.
    Announcement {
        /// What it is about.
        topic: Topic,
        /// What it says.
        body: Vec<u8>,
    },
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    // Names are checked where they are made.
    debug_assert!(text.len() <= u8::MAX.into());
    out.push(text.len() as u8);
    out.extend_from_slice(text.as_bytes());
}

fn text(r: &mut Reader<'_>) -> Result<String, DecodeError> {
    let len = usize::from(r.u8()?);
    let text = core::str::from_utf8(r.take(len)?).map_err(|_| DecodeError::BadValue("text"))?;
    Ok(text.to_owned())
}

fn put_marks(out: &mut Vec<u8>, marks: &BTreeMap<ChannelHash, Mark>) {
    let count = marks.len().min(MAX_CHANNELS_PER_PEER);
    out.extend_from_slice(&(count as u16).to_le_bytes());
    for (channel, mark) in marks.iter().take(count) {
        let words = [channel.0, mark.epoch, mark.next];
        words.iter().for_each(|word| out.extend_from_slice(&word.to_le_bytes()));
    }
}

fn marks(r: &mut Reader<'_>) -> Result<BTreeMap<ChannelHash, Mark>, DecodeError> {
    let count = r.u16()?.into();
    let count = r.bounded("marks", count, MAX_CHANNELS_PER_PEER)?;
    let mut marks = BTreeMap::new();
    for _ in 0..count {
        let channel = ChannelHash(r.u64()?);
        if marks.last_key_value().is_some_and(|(last, _)| *last >= channel) {
            return Err(DecodeError::BadValue("order of marks"));
        }
        marks.insert(channel, Mark { epoch: r.u64()?, next: r.u64()? });
    }
    Ok(marks)
}

fn put_chain(out: &mut Vec<u8>, chain: Option<&TokenChain>) {
    if let Some(chain) = chain {
        chain.encode(out);
    }
}

fn chain(r: &mut Reader<'_>) -> Result<Option<TokenChain>, DecodeError> {
    let bytes = r.rest();
    let read = || TokenChain::decode(bytes).map_err(|_| DecodeError::BadValue("token chain"));
    (!bytes.is_empty()).then(read).transpose()
}

impl Membership {
    /// Appends the message.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let mut put = |kind: u8, words: &[u64]| {
            out.push(kind);
            words.iter().for_each(|word| out.extend_from_slice(&word.to_le_bytes()));
        };
        match self {
            Self::Subscribe { id, pattern, group, marks, chain } => {
                put(1, &[*id]);
                put_text(out, pattern);
                put_text(out, group);
                put_marks(out, marks);
                put_chain(out, chain.as_ref());
            }
            Self::Unsubscribe { id, stream } => put(2, &[*id, stream.0]),
            Self::Accepted { id, stream, epoch, next, is_reliable, channel, chain } => {
                put(3, &[*id, stream.0, *epoch, *next]);
                out.push(u8::from(*is_reliable));
                put_text(out, channel);
                put_chain(out, chain.as_ref());
            }
            Self::Refused { id, stream, reason } => {
                put(4, &[*id, stream.0]);
                out.push(*reason as u8);
            }
            Self::Announcement { topic, body } => {
                put(5, &[]);
                out.extend_from_slice(&topic.0.to_le_bytes());
                out.extend_from_slice(body);
            }
        }
    }

    /// Reads a message.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut r = Reader::new(bytes);
        let message = match r.u8()? {
            1 => {
                let id = r.u64()?;
                let pattern = text(&mut r)?;
                let group = text(&mut r)?;
                let marks = marks(&mut r)?;
                let chain = chain(&mut r)?;
                Self::Subscribe { id, pattern, group, marks, chain }
            }
            2 => Self::Unsubscribe { id: r.u64()?, stream: StreamId(r.u64()?) },
            3 => {
                let id = r.u64()?;
                let stream = StreamId(r.u64()?);
                let epoch = r.u64()?;
                let next = r.u64()?;
                let is_reliable = match r.u8()? {
                    flags @ (0 | 1) => flags == 1,
                    other => {
                        return Err(DecodeError::UnknownTag { what: "flags", value: other.into() });
                    }
                };
                let channel = text(&mut r)?;
                let chain = chain(&mut r)?;
                Self::Accepted { id, stream, epoch, next, is_reliable, channel, chain }
            }
            4 => {
                let id = r.u64()?;
                let stream = StreamId(r.u64()?);
                Self::Refused { id, stream, reason: Reason::from_wire(r.u8()?)? }
            }
            5 => Self::Announcement { topic: Topic(r.u16()?), body: r.rest().to_vec() },
            other => {
                return Err(DecodeError::UnknownTag { what: "membership", value: other.into() });
            }
        };
        r.finish()?;
        Ok(message)
    }
}

#[cfg(test)]
mod tests {
    use net_crypto::{EntityKeypair, PermissionToken, Scope, TOKEN_BYTES, TokenTerms};
    use proptest::prelude::*;

    use super::*;

    fn some_chain() -> TokenChain {
        let keys = EntityKeypair::from_seed([1; 32]);
        let terms = TokenTerms {
            subject: keys.entity_id(),
            scope: Scope::SUBSCRIBE,
            channel: None,
            generation: 0,
            ttl_secs: 10,
            depth: 0,
        };
        PermissionToken::issue(&keys, &terms, 0, 0).into()
    }

    fn messages() -> [(Membership, &'static [u8]); 5] {
        let subscribe = Membership::Subscribe {
            id: 1,
            pattern: "a/".into(),
            group: "g".into(),
            marks: BTreeMap::from([(ChannelHash(5), Mark { epoch: 6, next: 7 })]),
            chain: None,
        };
        let accepted = Membership::Accepted {
            id: 1,
            stream: StreamId(2),
            epoch: 3,
            next: 4,
            is_reliable: true,
            channel: "a/b".into(),
            chain: None,
        };
        let refused = Membership::Refused { id: 1, stream: StreamId(2), reason: Reason::Revoked };
        let announcement = Membership::Announcement { topic: Topic::GENERATION, body: vec![9] };
        [
            (
                subscribe,
                b"\x01\x01\0\0\0\0\0\0\0\x02a/\x01g\x01\0\
                \x05\0\0\0\0\0\0\0\x06\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0",
            ),
            (
                Membership::Unsubscribe { id: 1, stream: StreamId(0) },
                b"\x02\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0",
            ),
            (
                accepted,
                b"\x03\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\0\x01\x03a/b",
            ),
            (refused, b"\x04\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x07"),
            (announcement, b"\x05\x02\0\x09"),
        ]
    }

    #[test]
    fn layouts_are_pinned() {
        for (message, bytes) in messages() {
            let mut out = Vec::new();
            message.encode(&mut out);
            assert_eq!(out, bytes, "{message:?}");
            assert_eq!(Membership::decode(bytes), Ok(message));
        }
    }

    #[test]
    fn a_chain_ends_a_message() {
        let group = String::new();
        let marks = BTreeMap::new();
        let chain = Some(some_chain());
        let subscribe = Membership::Subscribe { id: 1, pattern: "a".into(), group, marks, chain };
        let mut out = Vec::new();
        subscribe.encode(&mut out);
        assert_eq!(out.len(), 14 + 1 + TOKEN_BYTES);
        assert_eq!(Membership::decode(&out), Ok(subscribe));
        assert!(Membership::decode(&out[..out.len() - 1]).is_err());
    }

    proptest! {
        #[test]
        fn damaged_messages_never_panic(
            which in 0usize..5,
            flips in proptest::collection::vec((0usize..40, any::<u8>()), 0..4),
            cut in 0usize..50,
        ) {
            let mut bytes = messages()[which].1.to_vec();
            let len = bytes.len();
            flips.into_iter().for_each(|(at, value)| bytes[at % len] ^= value);
            let _ = Membership::decode(&bytes[..cut.min(len)]);
        }
    }
}
