//! An item's stored state, and how it changes with time.

use aspen_api::LogTime;
use aspen_api::record;
use aspen_coordination::queue::{DeadReason, ItemInfo, ItemState, Secret};

record! {
    /// An item of a list, without its payload.
    pub struct Listed {
        /// The item.
        pub item_id: u64,
        /// Its state, attempts and times.
        pub info: ItemInfo,
    }

    /// The row of an item.
    pub struct Row {
        /// What callers can see.
        pub info: ItemInfo,
        /// Bytes of the payload, which has a row of its own.
        pub payload_bytes: u32,
        /// What the receipt of the last delivery has to name.
        pub secret: Secret,
    }
}

impl Row {
    /// The next log time at which [`Row::at`] changes it.
    pub(super) fn next_change_ms(&self) -> Option<LogTime> {
        let expires = self.info.expires_at_ms;
        match &self.info.state {
            ItemState::Ready {} => expires,
            ItemState::Delayed { until_ms } => {
                Some(expires.map_or(*until_ms, |at| at.min(*until_ms)))
            }
            ItemState::InFlight { deadline_ms, .. } => Some(*deadline_ms),
            ItemState::Dead { .. } => None,
        }
    }

    /// The item after the change that is due at `now_ms`; `None` if its time to live is over.
    pub(super) fn at(mut self, now_ms: LogTime, max_attempts: u32) -> Option<Self> {
        match self.info.state {
            ItemState::Ready {} | ItemState::Delayed { .. } if self.has_expired(now_ms) => None,
            ItemState::Delayed { .. } => {
                self.info.state = ItemState::Ready {};
                Some(self)
            }
            ItemState::InFlight { deadline_ms, .. } => {
                // The time of the deadline, not that of the look at it: every leader comes to the same result.
                self.give_back(deadline_ms, max_attempts);
                if let ItemState::Dead { .. } = self.info.state {
                    let error = "the last consumer did not answer within its visibility timeout";
                    self.info.last_error = Some(error.to_owned());
                }
                Some(self)
            }
            ItemState::Ready {} | ItemState::Dead { .. } => Some(self),
        }
    }

    /// Returns it to its position, unless it was delivered too often or for too long.
    pub(super) fn give_back(&mut self, now_ms: LogTime, max_attempts: u32) {
        let reason = match max_attempts {
            _ if self.has_expired(now_ms) => Some(DeadReason::ExpiredWhilePending),
            1.. if self.info.attempts >= max_attempts => {
                Some(DeadReason::MaxDeliveryAttemptsExceeded)
            }
            _ => None,
        };
        self.info.state = match reason {
            Some(reason) => ItemState::Dead { reason, since_ms: now_ms },
            None => ItemState::Ready {},
        };
    }

    /// Makes a dead letter an item like a new one.
    pub(super) fn redrive(&mut self, now_ms: LogTime) {
        let info = &mut self.info;
        let lives_ms = info.expires_at_ms.map(|at| at.ms_since(info.enqueued_at_ms));
        info.expires_at_ms = lives_ms.map(|ms| now_ms.plus_ms(ms));
        (info.state, info.attempts, info.enqueued_at_ms) = (ItemState::Ready {}, 0, now_ms);
    }

    fn has_expired(&self, now_ms: LogTime) -> bool {
        self.info.expires_at_ms.is_some_and(|at| at <= now_ms)
    }
}
