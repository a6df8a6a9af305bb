//! Barriers: participants that begin a round together, and end it together.
//!
//! Entries and leaves wait in the leader's memory until the last participant comes. One transaction then opens
//! or ends the round, and a participant that gives up leaves no trace. Each round has a generation, which is
//! the revision that opened it. A new round replaces the one before. So a participant that never leaves delays
//! only the leaves of its own round.

use aspen_api::kv::Consistency;
use aspen_api::{Action, Key, Kind, Needs, Over, family, record, request};

use crate::limits::MAX_HOLDER_BYTES;

record! {
    /// The answer to requests about a barrier.
    pub struct BarrierResult {
        /// Whether the caller entered or left together with the others; in a status, whether a round is open.
        pub is_success: bool,
        /// The number of the round. Each round has a larger one than those before.
        pub generation: u64,
        /// Participants that the round has, or needs.
        pub required: u64,
        /// Participants that are in the round, or that wait to enter or leave it.
        pub present: u64,
    }
}

request! {
    /// Enters a barrier: waits until the required number of participants has asked for this.
    pub struct BarrierEnter {
        /// The barrier's name.
        pub name: Key,
        /// A name for the participant that no other process uses.
        pub participant: String [MAX_HOLDER_BYTES],
        /// How many participants begin together, 1 to 1,000. `CONFLICT` if others wait for another count.
        pub required: u64,
        /// The last round that the participant took part in; 0 if there was none. A participant of a later,
        /// open round gets its first answer again.
        pub after: u64,
        /// How long to wait, at most five minutes.
        pub timeout_ms: u64,
    }
    number: family::COORDINATION, 30;
    reply: BarrierResult;
    kind: |_| Kind::Write;
    needs: |barrier| Needs::right(Action::Write, Over::Name(&barrier.name));
    waits: |barrier| barrier.timeout_ms;

    /// Leaves a barrier: waits until all participants of the round have asked for this, or a new round begins.
    pub struct BarrierLeave {
        /// The barrier's name.
        pub name: Key,
        /// The participant.
        pub participant: String [MAX_HOLDER_BYTES],
        /// The round.
        pub generation: u64,
        /// How long to wait, at most five minutes.
        pub timeout_ms: u64,
    }
    number: family::COORDINATION, 31;
    reply: BarrierResult;
    kind: |_| Kind::Write;
    needs: |barrier| Needs::right(Action::Write, Over::Name(&barrier.name));
    waits: |barrier| barrier.timeout_ms;

    /// Tells how many participants wait, or which round is open.
    pub struct BarrierStatus {
        /// The barrier's name.
        pub name: Key,
    }
    number: family::COORDINATION, 32;
    reply: BarrierResult;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |barrier| Needs::right(Action::Read, Over::Name(&barrier.name));
}
