//! The state of an item, as callers see it.

use aspen_api::{LogTime, choice, numbers, record};

use crate::limits::{MAX_HOLDER_BYTES, MAX_QUEUE_ERROR_BYTES, MAX_QUEUE_LABEL_BYTES};

numbers! {
    /// Why an item is a dead letter.
    pub enum DeadReason {
        /// It was delivered as often as the queue allows, and never acknowledged.
        MaxDeliveryAttemptsExceeded = 1 as "max_delivery_attempts_exceeded",
        /// A consumer rejected it.
        ExplicitlyRejected = 2 as "explicitly_rejected",
        /// Its time to live ended while a consumer had it.
        ExpiredWhilePending = 3 as "expired_while_pending",
    }
}

choice! {
    /// The delivery state of an item.
    pub enum ItemState {
        /// A consumer can have it.
        Ready {} = 1,
        /// It becomes ready later.
        Delayed {
            /// The log time at which it does.
            until_ms: LogTime,
        } = 2,
        /// A consumer has it.
        InFlight {
            /// The name that the consumer gave itself.
            consumer: String [MAX_HOLDER_BYTES],
            /// The log time until which the consumer can acknowledge it.
            deadline_ms: LogTime,
        } = 3,
        /// No consumer gets it any more.
        Dead {
            /// Why.
            reason: DeadReason,
            /// The log time at which it became a dead letter.
            since_ms: LogTime,
        } = 4,
    }
}

record! {
    /// An item without its payload.
    pub struct ItemInfo {
        /// Its delivery state.
        pub state: ItemState,
        /// How often it was delivered.
        pub attempts: u32,
        /// The log time at which it was enqueued.
        pub enqueued_at_ms: LogTime,
        /// The log time at which its time to live ends.
        pub expires_at_ms: Option<LogTime>,
        /// Its group. Items of a group are delivered one after the other.
        pub group: Option<String> [MAX_QUEUE_LABEL_BYTES],
        /// What the last consumer who failed reported.
        pub last_error: Option<String> [MAX_QUEUE_ERROR_BYTES],
    }
}
