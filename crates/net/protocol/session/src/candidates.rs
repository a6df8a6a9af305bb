//! Path validation: the candidate addresses to which a session has sent a challenge.
//!
//! Each candidate has its own challenge and timeout, so that no candidate blocks another (RFC 9000, 8.2 and
//! 9.3).
//!
//! A retry repeats the same challenge. The new path may be much slower than the current path, and fresh
//! challenges would each expire before their response arrives.
//!
//! Invariants:
//! - An address is challenged once per interval.
//! - At most [`MAX_CANDIDATES`] addresses are challenged at a time, and [`PATH_CHALLENGES_PER_SEC`] per second.
//!   Further addresses are challenged when they send again.

use core::time::Duration;

use net_types::{Instant, TokenBucket};

use crate::Path;
use crate::limits::PATH_CHALLENGES_PER_SEC;

/// Maximum number of addresses that may be asked at a time: those of a peer behind two NATs that moves once.
const MAX_CANDIDATES: usize = 4;

/// Time that an address has to answer: three timeouts of a path of which nothing is known (RFC 9000, 8.2.4).
const PROOF_TIME: Duration = Duration::from_secs(3);

/// What a challenge is to show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChallengePurpose {
    /// Whether the peer is there.
    Address,
    /// Which of several paths is the quickest.
    Time,
    /// Whether the path, which leads to the peer, carries full packets both ways.
    Size,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate {
    path: Path,
    challenge: [u8; 8],
    pub(crate) first_asked_at: Instant,
    pub(crate) asked_at: Instant,
    pub(crate) question: ChallengePurpose,
    ask_again_at: Instant,
    expires: Instant,
}

/// The candidates of a session.
#[derive(Debug, Default)]
pub(crate) struct Candidates {
    all: Vec<Candidate>,
    pace: TokenBucket,
}

impl Candidates {
    /// The challenge to ask an address with, and what it is to show, if it is to be asked now; `fresh` if it is
    /// a new one. It is asked again after `interval`.
    pub(crate) fn ask(
        &mut self,
        now: Instant,
        path: Path,
        question: ChallengePurpose,
        interval: Duration,
        fresh: impl FnOnce() -> [u8; 8],
    ) -> Option<([u8; 8], ChallengePurpose)> {
        const PACE: Duration = Duration::from_secs(1).checked_div(PATH_CHALLENGES_PER_SEC).unwrap();
        let known = self.all.iter().position(|c| c.path == path);
        let is_due = match known {
            Some(at) => self.all[at].ask_again_at <= now,
            None => self.all.len() < MAX_CANDIDATES,
        };
        if !is_due || !self.pace.take(now, PACE, PATH_CHALLENGES_PER_SEC) {
            return None;
        }
        let at = known.unwrap_or_else(|| {
            let challenge = fresh();
            let expires = now + PROOF_TIME.max(interval);
            let [first_asked_at, asked_at, ask_again_at] = [now; 3];
            self.all.push(Candidate {
                path,
                challenge,
                first_asked_at,
                asked_at,
                question,
                ask_again_at,
                expires,
            });
            self.all.len() - 1
        });
        let candidate = &mut self.all[at];
        (candidate.asked_at, candidate.ask_again_at) = (now, now + interval);
        Some((candidate.challenge, candidate.question))
    }

    /// The peer asks by a path itself: a NAT that swallowed the last challenge there lets the next one
    /// pass.
    pub(crate) fn reopen(&mut self, now: Instant, path: Path) {
        if let Some(candidate) = self.all.iter_mut().find(|c| c.path == path) {
            candidate.ask_again_at = candidate.ask_again_at.min(now);
        }
    }

    /// The answer to a challenge came from `path`. Returns its candidate, if that proves the path.
    pub(crate) fn take_proved(&mut self, path: Path, answer: [u8; 8]) -> Option<Candidate> {
        let at = self.all.iter().position(|c| c.path == path && c.challenge == answer)?;
        Some(self.all.remove(at))
    }

    /// Forgets those that have had their time.
    pub(crate) fn expire(&mut self, now: Instant) {
        self.all.retain(|c| now < c.expires);
    }

    /// When the first has had its time.
    pub(crate) fn next_expiry(&self) -> Option<Instant> {
        self.all.iter().map(|c| c.expires).min()
    }

    pub(crate) fn clear(&mut self) {
        self.all.clear();
    }

    /// Asserts that no address is asked twice, and the bound.
    pub(crate) fn check_invariants(&self) {
        assert!(self.all.len() <= MAX_CANDIDATES);
        let is_first =
            |(at, c): (usize, &Candidate)| self.all[..at].iter().all(|o| o.path != c.path);
        assert!(self.all.iter().enumerate().all(is_first), "{:?}", self.all);
    }
}
