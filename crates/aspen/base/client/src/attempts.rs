//! Tracks the attempts of one request, and chooses the final error.
//!
//! Invariant: once an attempt may have been applied, the outcome is unknown until a reply covers all attempts.

use std::time::Duration;

use aspen_api::{ApiError, ErrorCode};
use tokio::time::Instant;

use crate::classify::is_definitive;

/// Maximum number of ids that one write is given. More than one only if the store has forgotten answers since
/// the last that this client has seen of it.
const MAX_IDS: u32 = 4;

/// Time for the others to do better than a member that cannot serve yet.
const FAILOVER_WINDOW: Duration = Duration::from_secs(1);

/// Time for a member at its client limit to free a slot. Slots are free
/// again within milliseconds, unless something is stuck.
const FREE_SLOT_WAIT: Duration = Duration::from_secs(10);

/// The end of the error if no member was reached.
pub(crate) const UNREACHABLE_ADVICE: &str = "is the cluster running, and is the ticket current?";

/// Members that see no quorum. If the others cannot do better, there is
/// nothing to wait for.
#[derive(Default)]
pub(crate) struct QuorumlessMembers {
    peers: Vec<usize>,
    /// Until when the others may do better.
    until: Option<Instant>,
    /// Until when a member may have a slot for this client.
    slot_wait_until: Option<Instant>,
}

impl QuorumlessMembers {
    fn note(&mut self, peer: usize, now: Instant) {
        self.peers.push(peer);
        self.until.get_or_insert(now + FAILOVER_WINDOW);
    }

    /// A member sees enough voters, so a member that does not is isolated.
    fn clear(&mut self) {
        (self.peers, self.until) = Default::default();
    }

    /// Until when an attempt may last that has time until `deadline`.
    pub(crate) fn bound(&self, deadline: Instant) -> Instant {
        self.until.map_or(deadline, |until| until.min(deadline))
    }

    /// Whether nothing is to be hoped for from asking `next`.
    pub(crate) fn are_all(&self, next: usize, now: Instant) -> bool {
        self.peers.contains(&next)
            || [self.until, self.slot_wait_until].iter().flatten().any(|until| *until <= now)
    }
}

/// A summary of the attempts so far, for the error when time runs out.
#[derive(Default)]
pub(crate) struct Attempts {
    /// Whether it has an id, under which the store remembers its outcome.
    pub(crate) is_write: bool,
    /// Whether it changes anything.
    pub(crate) is_change: bool,
    pub(crate) count: u32,
    pub(crate) ids: u32,
    /// An attempt may have been carried out, or may yet be, without an answer that says so.
    pub(crate) is_open: bool,
    pub(crate) last_refusal: Option<ApiError>,
    pub(crate) last_silence: Option<String>,
    pub(crate) dead_ends: QuorumlessMembers,
}

impl Attempts {
    /// Takes note that `peer` cannot serve now, but it or another one may.
    pub(crate) fn note_refusal(&mut self, peer: usize, error: ApiError, now: Instant) {
        match error.code {
            ErrorCode::NoQuorum => self.dead_ends.note(peer, now),
            ErrorCode::NotLeader => self.dead_ends.clear(),
            ErrorCode::AtCapacity => {
                self.dead_ends.slot_wait_until.get_or_insert(now + FREE_SLOT_WAIT);
            }
            _ => {}
        }
        // Members that send a caller to a busy leader are not the reason why it waits.
        let waits_for_leader = |last: &ApiError| {
            last.code == ErrorCode::AtCapacity && error.code == ErrorCode::NotLeader
        };
        if !self.last_refusal.as_ref().is_some_and(waits_for_leader) {
            self.last_refusal = Some(error);
        }
    }

    /// Whether a write that was refused for its old id can be asked again under a new one: no
    /// attempt can have been carried out.
    pub(crate) fn may_have_new_id(&self, error: &ApiError) -> bool {
        let is_unheard = self.is_write && !self.is_open && self.ids < MAX_IDS;
        is_unheard && error.code == ErrorCode::SessionExpired
    }

    /// The error of a request that was refused permanently, perhaps after other attempts.
    pub(crate) fn refusal(self, error: ApiError) -> ApiError {
        // Members that still hand over have not left, whatever became of an earlier attempt.
        let speaks_for_all =
            self.is_write && is_definitive(error.code) || error.code == ErrorCode::HandingOver;
        if !self.is_open || !self.is_change || speaks_for_all {
            return error;
        }
        let text = format!(
            "the first attempt got no answer and a retry was rejected ({error}); the request may have \
             been applied"
        );
        ApiError::new(ErrorCode::Timeout, text)
    }

    /// The error of a request whose time ran out.
    pub(crate) fn error(self, peers: usize) -> ApiError {
        let attempts = format!("{} attempt{}", self.count, if self.count == 1 { "" } else { "s" });
        let is_settled = !self.is_change && self.dead_ends.until.is_some();
        if self.is_open && !is_settled {
            let doubt = if self.is_change { "; the request may have been applied" } else { "" };
            let last = self.last_refusal.map(|error| format!("; a member said: {}", error.message));
            let last = last.unwrap_or_default();
            let text = format!("no answer after {attempts}{doubt}{last}");
            return ApiError::new(ErrorCode::Timeout, text);
        }
        self.last_refusal.unwrap_or_else(|| {
            let whom = match peers {
                1 => "the member that was asked cannot be reached".to_owned(),
                _ => format!("none of {peers} members can be reached"),
            };
            let text = format!(
                "{whom} after {attempts} ({}); {UNREACHABLE_ADVICE}",
                self.last_silence.as_deref().unwrap_or("no answer")
            );
            ApiError::new(ErrorCode::ServiceUnavailable, text)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_waits_for_a_slot_and_hears_why_in_the_end() {
        let begun = Instant::now();
        let mut attempts = Attempts::default();
        let full = ApiError::new(ErrorCode::AtCapacity, "works for 200 clients");
        for seconds in 0..10 {
            let now = begun + Duration::from_secs(seconds);
            attempts.note_refusal(0, full.clone(), now);
            attempts.note_refusal(1, ApiError::not_leader(None), now);
            assert!(!attempts.dead_ends.are_all(0, now), "after {seconds} s");
        }
        assert!(attempts.dead_ends.are_all(0, begun + FREE_SLOT_WAIT));
        assert_eq!(attempts.error(3), full);
    }
}
