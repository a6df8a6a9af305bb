//! Write tokens for read-your-writes: a reader that presents the token sees the write, on any node.
//!
//! ```text
//! version u8 = 1 · hash of the log's id u64 · sequence number u64     little-endian; as text, hexadecimal
//! ```

use core::fmt;
use core::str::FromStr;

use net_crypto::channel_hash;
use net_redex::Log;
use net_types::ChannelHash;
use thiserror::Error;

/// The text is no token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("invalid token: expected the text that the write returned")]
pub struct TokenError;

/// An event of a log, by which [`Folded::wait_for`](crate::Folded::wait_for) waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteToken {
    log: ChannelHash,
    seq: u64,
}

const VERSION: u8 = 1;

impl WriteToken {
    /// The token of an event.
    pub fn new(log: &Log, seq: u64) -> Self {
        Self::of_id(log.id(), seq)
    }

    pub(crate) fn of_id(id: &str, seq: u64) -> Self {
        Self { log: channel_hash(id), seq }
    }

    /// Sequence number of the event.
    pub fn seq(&self) -> u64 {
        self.seq
    }

    /// Whether the event is of this log.
    pub fn is_of(&self, log: &Log) -> bool {
        self.log == channel_hash(log.id())
    }
}

impl fmt::Display for WriteToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{VERSION:02x}{:016x}{:016x}", self.log.0.swap_bytes(), self.seq.swap_bytes())
    }
}

impl FromStr for WriteToken {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Self, TokenError> {
        let number = |from: usize, to: usize| {
            let digits = text.get(from..to).filter(|digits| !digits.contains('+'));
            digits.and_then(|digits| u64::from_str_radix(digits, 16).ok()).ok_or(TokenError)
        };
        if text.len() != 34 || number(0, 2)? != u64::from(VERSION) {
            return Err(TokenError);
        }
        let log = number(2, 18)?.swap_bytes();
        let seq = number(18, 34)?.swap_bytes();
        Ok(Self { log: ChannelHash(log), seq })
    }
}
