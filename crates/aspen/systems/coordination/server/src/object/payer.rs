//! Decides which team's quota pays for an object's transaction.
//!
//! Operations of many teams share a transaction, but the store charges it to one team. So a transaction holds
//! the data of only one team, and a full quota fails only that team's operations.

use aspen_api::team::TeamName;
use aspen_api::{ApiError, KeyValueStore, LogTime};

use super::Object;
use crate::executor::PendingOperation;
use crate::machine::Machine;

/// Time for which further data of a full team is refused at once. Each failed transaction makes the object load
/// its state again, which would slow down the consumers of a long queue.
const REFUSE_MS: u64 = 1_000;

/// The team of a transaction: that of its data, or else that of its first operation that does not only consume.
#[derive(Default)]
pub(super) enum Payer {
    #[default]
    Open,
    First(Option<TeamName>),
    OfData(Option<TeamName>),
}

/// A team whose data the store has refused.
pub(super) struct QuotaExceeded {
    team: Option<TeamName>,
    until_ms: LogTime,
    error: ApiError,
}

impl Payer {
    pub(super) fn team(&self) -> Option<TeamName> {
        match self {
            Self::Open => None,
            Self::First(team) | Self::OfData(team) => team.clone(),
        }
    }

    /// Whether an operation may join the transaction.
    pub(super) fn covers<M: Machine>(&self, asked: &PendingOperation<M>) -> bool {
        match self {
            Self::OfData(team) => *team == asked.team || !M::adds_data(&asked.operation),
            Self::Open | Self::First(_) => true,
        }
    }

    /// Notes an operation of the transaction.
    pub(super) fn add<M: Machine>(&mut self, asked: &PendingOperation<M>) {
        if M::adds_data(&asked.operation) {
            *self = Self::OfData(asked.team.clone());
        } else if matches!(self, Self::Open) && !M::consumes(&asked.operation) {
            *self = Self::First(asked.team.clone());
        }
    }
}

impl<S: KeyValueStore + Clone, M: Machine> Object<S, M> {
    /// Fails the operations that the last transaction had no space for. The others go into the next
    /// transaction.
    pub(super) fn fail_payer(&mut self, error: ApiError) {
        self.has_more = true;
        match std::mem::take(&mut self.payer) {
            Payer::Open => self.fail(&error),
            Payer::First(team) => {
                self.fail_if(&error, |asked| asked.team == team && !M::consumes(&asked.operation));
            }
            Payer::OfData(team) => {
                let until_ms = self.executor.member.log_time().plus_ms(REFUSE_MS);
                self.full_quota = Some(QuotaExceeded { team, until_ms, error });
                self.refuse_over_quota();
            }
        }
    }

    /// Fails the operations that add data of a team which was just refused.
    pub(super) fn refuse_over_quota(&mut self) {
        let Some(full) = self.full_quota.take() else { return };
        if self.executor.member.log_time() < full.until_ms {
            let is_refused = |asked: &PendingOperation<M>| {
                asked.team == full.team && M::adds_data(&asked.operation)
            };
            self.fail_if(&full.error, is_refused);
            self.full_quota = Some(full);
        }
    }

    pub(super) fn fail_if(
        &mut self,
        error: &ApiError,
        is_refused: impl Fn(&PendingOperation<M>) -> bool,
    ) {
        for asked in std::mem::take(&mut self.waiting) {
            if is_refused(&asked) {
                // Its caller may be gone.
                let _ = asked.reply.send(Err(error.clone()));
            } else {
                self.waiting.push_back(asked);
            }
        }
    }
}
