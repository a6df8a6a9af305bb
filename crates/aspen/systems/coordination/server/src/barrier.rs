//! What the requests about barriers do. [`aspen_coordination::barrier`] has the requests and their guarantees.

use std::collections::BTreeSet;
use std::sync::Arc;

use aspen_api::LogTime;
use aspen_api::codec::{DecodeError, Wire};
use aspen_api::kv::Item;
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, KeyValueStore, Revision, record};
use aspen_coordination::barrier::{BarrierEnter, BarrierLeave, BarrierResult, BarrierStatus};
use aspen_coordination::limits::MAX_HOLDER_BYTES;
use bytes::Bytes;

use crate::executor::Executor;
use crate::limits::{MAX_BARRIER_PARTICIPANTS, MAX_BARRIER_ROUND};
use crate::lock::check_times;
use crate::machine::{Machine, Moment};
use crate::rows::{BARRIERS, Objects};

record! {
    /// A participant of a round.
    pub struct Participant {
        /// The name that it gave itself.
        pub name: String [MAX_HOLDER_BYTES],
    }

    /// A barrier's stored state: the newest round, until all have left.
    pub struct Round {
        /// The round's number; 0 until it is stored.
        pub generation: u64,
        /// Who entered together.
        pub participants: Vec<Participant> [MAX_BARRIER_PARTICIPANTS],
        /// The log time at which it ends in any case.
        pub end_ms: LogTime,
    }
}

/// A barrier.
#[derive(Default)]
pub(crate) struct Barrier {
    round: Option<Round>,
    /// The entries that wait, as far as the present pass over the operations has come.
    entering: BTreeSet<String>,
    /// How many participants they wait for.
    required: u64,
    /// The same for leaves.
    leaving: BTreeSet<String>,
}

/// What can be done with it.
pub(crate) enum BarrierOperation {
    Enter { participant: String, required: u64, after: u64 },
    Leave { participant: String, generation: u64 },
    Status,
}

impl Barrier {
    /// The open round, if a participant is in it.
    fn round_of(&self, participant: &str, now_ms: LogTime) -> Option<&Round> {
        let is_in =
            |round: &&Round| round.participants.iter().any(|other| other.name == participant);
        self.open(now_ms).filter(is_in)
    }

    fn open(&self, now_ms: LogTime) -> Option<&Round> {
        self.round.as_ref().filter(|round| round.end_ms > now_ms)
    }

    fn enter(
        &mut self,
        participant: &str,
        (required, after): (u64, u64),
        now_ms: LogTime,
    ) -> Option<bool> {
        let generation = self.open(now_ms).map(|round| round.generation);
        let is_new = generation == Some(0);
        if self.round_of(participant, now_ms).is_some() && (is_new || generation > Some(after)) {
            return Some(true);
        }
        if !self.entering.is_empty() && self.required != required {
            return Some(false);
        }
        self.required = required;
        self.entering.insert(participant.to_owned());
        // A round that is not stored yet has to be before the next one replaces it.
        if is_new || (self.entering.len() as u64) < required {
            return None;
        }
        let participants = std::mem::take(&mut self.entering).into_iter();
        let participants = participants.map(|name| Participant { name }).collect();
        let end_ms = now_ms.plus_ms(MAX_BARRIER_ROUND.as_millis() as u64);
        self.round = Some(Round { generation: 0, participants, end_ms });
        Some(true)
    }

    fn leave(&mut self, participant: &str, generation: u64, now_ms: LogTime) -> Option<()> {
        let round = self.round_of(participant, now_ms);
        let Some(round) = round.filter(|round| round.generation == generation) else {
            return Some(());
        };
        let count = round.participants.len();
        self.leaving.insert(participant.to_owned());
        if self.leaving.len() < count {
            return None;
        }
        (self.round, self.leaving) = (None, BTreeSet::new());
        Some(())
    }

    fn entered(&self, is_success: bool, now_ms: LogTime) -> BarrierResult {
        let round = self.open(now_ms).filter(|_| is_success);
        let (generation, required, present) = match round {
            Some(round) => (round.generation, round.participants.len(), round.participants.len()),
            None if self.entering.is_empty() => (0, 0, 0),
            None => (0, self.required as usize, self.entering.len()),
        };
        let required = required as u64;
        let present = present as u64;
        BarrierResult { is_success, generation, required, present }
    }

    fn left(&self, is_success: bool, generation: u64, now_ms: LogTime) -> BarrierResult {
        let required = self.open(now_ms).map_or(0, |round| round.participants.len() as u64);
        let present = self.leaving.len() as u64;
        BarrierResult { is_success, generation, required, present }
    }
}

impl Machine for Barrier {
    const TABLE: Objects = BARRIERS;
    type Operation = BarrierOperation;
    type Reply = BarrierResult;

    fn decode(state: Bytes, record: &Item) -> Result<Self, DecodeError> {
        let mut barrier = Self { round: Some(Round::from_bytes(state)?), ..Self::default() };
        barrier.committed(Revision(record.mod_revision.0));
        Ok(barrier)
    }

    fn encode(&self) -> Option<Bytes> {
        self.round.as_ref().map(Wire::to_bytes)
    }

    fn lives_ms(&self, now_ms: LogTime) -> Option<u64> {
        self.round.as_ref().map(|round| round.end_ms.ms_since(now_ms))
    }

    fn apply(&mut self, operation: &BarrierOperation, moment: Moment) -> Option<BarrierResult> {
        // The first operation that waits begins a pass: callers that gave up since the last one do not count.
        if !moment.is_behind {
            self.entering.clear();
            self.leaving.clear();
        }
        let now_ms = moment.now_ms;
        match operation {
            BarrierOperation::Enter { participant, required, after } => {
                let is_success = self.enter(participant, (*required, *after), now_ms)?;
                Some(self.entered(is_success, now_ms))
            }
            BarrierOperation::Leave { participant, generation } => {
                self.leave(participant, *generation, now_ms)?;
                Some(self.left(true, *generation, now_ms))
            }
            BarrierOperation::Status => {
                let is_open = self.entering.is_empty() && self.open(now_ms).is_some();
                Some(self.entered(is_open, now_ms))
            }
        }
    }

    fn refuse(&self, operation: &BarrierOperation, now_ms: LogTime) -> BarrierResult {
        match operation {
            BarrierOperation::Leave { generation, .. } => self.left(false, *generation, now_ms),
            BarrierOperation::Enter { .. } | BarrierOperation::Status => {
                self.entered(false, now_ms)
            }
        }
    }

    fn committed(&mut self, revision: Revision) {
        if let Some(round) = self.round.as_mut().filter(|round| round.generation == 0) {
            round.generation = revision.0;
        }
    }

    fn sign(answer: &mut BarrierResult, revision: Revision) {
        if answer.is_success && answer.generation == 0 {
            answer.generation = revision.0;
        }
    }

    fn next_change_ms(&self, now_ms: LogTime) -> Option<LogTime> {
        self.open(now_ms).map(|round| round.end_ms)
    }
}

type BarrierExecutor<S> = Executor<S, Barrier>;

pub(crate) async fn enter<S: KeyValueStore + Clone>(
    barriers: Arc<BarrierExecutor<S>>,
    caller: Caller,
    BarrierEnter { name, participant, required, after, timeout_ms }: BarrierEnter,
) -> Result<BarrierResult, ApiError> {
    check_times(1, timeout_ms)?;
    if !(1..=MAX_BARRIER_PARTICIPANTS as u64).contains(&required) {
        let text =
            format!("{required} participants; a barrier has 1 to {MAX_BARRIER_PARTICIPANTS}");
        return Err(ApiError::new(ErrorCode::InvalidRequest, text));
    }
    let enter = BarrierOperation::Enter { participant, required, after };
    let result = barriers.run(&name, caller.request_id, enter, timeout_ms).await?;
    if !result.is_success && result.required != required {
        let others = result.required;
        let text =
            format!("others wait for {others} participants at the barrier {name}, not {required}");
        return Err(ApiError::new(ErrorCode::Conflict, text));
    }
    Ok(result)
}

pub(crate) async fn leave<S: KeyValueStore + Clone>(
    barriers: Arc<BarrierExecutor<S>>,
    caller: Caller,
    BarrierLeave { name, participant, generation, timeout_ms }: BarrierLeave,
) -> Result<BarrierResult, ApiError> {
    check_times(1, timeout_ms)?;
    let leave = BarrierOperation::Leave { participant, generation };
    barriers.run(&name, caller.request_id, leave, timeout_ms).await
}

pub(crate) async fn status<S: KeyValueStore + Clone>(
    barriers: Arc<BarrierExecutor<S>>,
    _: Caller,
    BarrierStatus { name }: BarrierStatus,
) -> Result<BarrierResult, ApiError> {
    barriers.run(&name, None, BarrierOperation::Status, 0).await
}
