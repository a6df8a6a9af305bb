//! The retry budget of a service.
//!
//! Without a budget, a failing service would get a multiple of its usual calls. A retry is charged when it is
//! scheduled, not when it starts, so that waiting retries count.

use net_types::{Instant, TokenBucket};

use crate::limits::{CALLS_PER_RETRY, FREE_RETRY_INTERVAL, MAX_SAVED_RETRIES};

#[derive(Debug, Default)]
pub(crate) struct Retries {
    free: TokenBucket,
    /// First attempts that have not earned a retry that was taken.
    calls: u32,
}

impl Retries {
    pub(crate) fn on_call(&mut self) {
        self.calls = (self.calls + 1).min(MAX_SAVED_RETRIES * CALLS_PER_RETRY);
    }

    pub(crate) fn take(&mut self, now: Instant) -> bool {
        if self.calls >= CALLS_PER_RETRY {
            self.calls -= CALLS_PER_RETRY;
            return true;
        }
        self.free.take(now, FREE_RETRY_INTERVAL, MAX_SAVED_RETRIES)
    }
}
