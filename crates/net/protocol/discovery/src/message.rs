//! The messages of the discovery protocol between neighbours.
//!
//! `1 hops u8, time u32 (us), announcement`; `2 digests 64 x u64`; `3 buckets u64, digests u64 each`;
//! `4 address`;
//! `5 answer u8, count u8, addresses`; `6`.
//!
//! Invariant: decoding allocates no more than the length of the message.

use core::net::SocketAddr;

use net_wire::{DecodeError, Reader, decode_addr, encode_addr};

use crate::limits::{MAX_NAMED_ANNOUNCEMENTS, MAX_OWN_ADDRS};

/// Parts into which the nodes of the mesh are divided when two neighbours compare what they know.
pub(crate) const BUCKETS: usize = 64;

/// A message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message<'a> {
    /// An announcement, and how far its signer is from the sender.
    Wave {
        /// Sessions between them.
        hops: u8,
        /// Time from one to the other, in microseconds, as the sessions measured it.
        time_us: u32,
        /// See [`crate::Signed::decode`].
        signed: &'a [u8],
    },
    /// A digest of each bucket of what the sender knows.
    Digests(Box<[u64; BUCKETS]>),
    /// Asks for what the sender lacks of some buckets.
    Want {
        /// The buckets, a bit for each.
        buckets: u64,
        /// Digests of the announcements that it has of them.
        has: Vec<u64>,
    },
    /// Where the sender reaches the receiver.
    Seen(SocketAddr),
    /// Both ends of a session through relays are to send to each other at the same time, which opens the
    /// NATs before them.
    Meet {
        /// Whether it answers one.
        is_answer: bool,
        /// Where the sender can be reached.
        addrs: Vec<SocketAddr>,
    },
    /// The sender no longer needs the session. The receiver closes it, unless it needs it.
    Release,
}

impl<'a> Message<'a> {
    /// The message's bytes.
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Wave { hops, time_us, signed } => {
                let mut out = Vec::with_capacity(6 + signed.len());
                out.extend_from_slice(&[1, *hops]);
                out.extend_from_slice(&time_us.to_le_bytes());
                out.extend_from_slice(signed);
                out
            }
            Self::Digests(digests) => {
                let digests = digests.iter().flat_map(|digest| digest.to_le_bytes());
                core::iter::once(2).chain(digests).collect()
            }
            Self::Want { buckets, has } => {
                let numbers = core::iter::once(buckets).chain(has);
                core::iter::once(3).chain(numbers.flat_map(|n| n.to_le_bytes())).collect()
            }
            Self::Seen(addr) => {
                let mut out = vec![4];
                encode_addr(*addr, &mut out);
                out
            }
            Self::Meet { is_answer, addrs } => {
                let addrs = &addrs[..addrs.len().min(MAX_OWN_ADDRS)];
                let mut out = vec![5, u8::from(*is_answer), addrs.len() as u8];
                addrs.iter().for_each(|addr| encode_addr(*addr, &mut out));
                out
            }
            Self::Release => vec![6],
        }
    }

    /// Reads a message.
    pub fn decode(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut r = Reader::new(bytes);
        let message = match r.u8()? {
            1 => {
                let hops = r.u8()?;
                let time_us = r.u32()?;
                Self::Wave { hops, time_us, signed: r.take(r.remaining())? }
            }
            2 => {
                let mut digests = Box::new([0; BUCKETS]);
                for digest in digests.iter_mut() {
                    *digest = r.u64()?;
                }
                Self::Digests(digests)
            }
            3 => {
                let buckets = r.u64()?;
                let count =
                    r.bounded("announcements", r.remaining() / 8, MAX_NAMED_ANNOUNCEMENTS)?;
                let has = (0..count).map(|_| r.u64()).collect::<Result<_, _>>()?;
                Self::Want { buckets, has }
            }
            4 => {
                let family = r.u8()?;
                Self::Seen(decode_addr(family, &mut r)?)
            }
            5 => {
                let is_answer = r.u8()? != 0;
                let count = r.u8()?.into();
                let count = r.bounded("addresses", count, MAX_OWN_ADDRS)?;
                let addrs = (0..count).map(|_| {
                    let family = r.u8()?;
                    decode_addr(family, &mut r)
                });
                let addrs = addrs.collect::<Result<_, _>>()?;
                Self::Meet { is_answer, addrs }
            }
            6 => Self::Release,
            value => {
                let what = "message of discovery";
                return Err(DecodeError::UnknownTag { what, value: value.into() });
            }
        };
        r.finish()?;
        Ok(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layouts_are_pinned() {
        let mut digests = Box::new([0; BUCKETS]);
        digests[1] = 0x0102;
        let cases = [
            (
                Message::Wave { hops: 2, time_us: 3, signed: b"abc" },
                b"\x01\x02\x03\0\0\0abc".to_vec(),
            ),
            (Message::Want { buckets: 5, has: vec![] }, vec![3, 5, 0, 0, 0, 0, 0, 0, 0]),
            (
                Message::Want { buckets: 5, has: vec![1] },
                vec![3, 5, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0],
            ),
            (Message::Seen("1.2.3.4:5".parse().unwrap()), vec![4, 4, 1, 2, 3, 4, 5, 0]),
            (
                Message::Meet { is_answer: true, addrs: vec!["1.2.3.4:5".parse().unwrap()] },
                vec![5, 1, 1, 4, 1, 2, 3, 4, 5, 0],
            ),
            (Message::Release, vec![6]),
            (Message::Digests(digests), [&[2; 1][..], &[0; 8], &[2, 1], &[0; 502]].concat()),
        ];
        for (message, bytes) in cases {
            assert_eq!(message.encode(), bytes);
            assert_eq!(Message::decode(&bytes), Ok(message));
        }
        for bad in [&b""[..], b"\x09", b"\x03\0\0", b"\x04\x05"] {
            assert!(Message::decode(bad).is_err());
        }
    }
}
