//! Rate limiters: buckets that tokens are taken from, and that fill up again at a steady rate.
//!
//! A bucket starts full. All times are log times, so the clocks of callers do not matter, and a change of
//! leader fills no bucket. Requests that wait are served in order of arrival.

use aspen_api::kv::Consistency;
use aspen_api::{Action, ApiError, ErrorCode, Key, Kind, Needs, Over, family, record, request};

use crate::limits::{MAX_RATE_INTERVAL, MAX_RATE_TOKENS};

record! {
    /// How many tokens a bucket holds, and how fast it fills up.
    pub struct Rate {
        /// Tokens in a full bucket, 1 to 10^9.
        pub capacity: u64,
        /// New tokens in an interval, 1 to 10^9. They come evenly, not at its end.
        pub refill: u64,
        /// The interval, 1 ms to a day.
        pub interval_ms: u64,
    }

    /// The answer to requests about a rate limiter.
    pub struct RateResult {
        /// Whether the tokens were taken.
        pub is_success: bool,
        /// Tokens that are left.
        pub available: u64,
        /// Time until the bucket has the tokens that were asked for; 0 if it has them.
        pub retry_after_ms: u64,
    }
}

request! {
    /// Takes tokens, or waits for them in order of arrival. A new rate applies from the next request on.
    pub struct RateAcquire {
        /// The rate limiter's name.
        pub name: Key,
        /// How many tokens, 1 to the capacity.
        pub tokens: u64,
        /// How long to wait, at most five minutes; 0 tries once.
        pub timeout_ms: u64,
        /// The rate.
        pub rate: Rate,
    }
    number: family::COORDINATION, 26;
    reply: RateResult;
    kind: |_| Kind::Write;
    needs: |limiter| Needs::right(Action::Write, Over::Name(&limiter.name));
    waits: |limiter| limiter.timeout_ms;

    /// Tells how many tokens there are.
    pub struct RateAvailable {
        /// The rate limiter's name.
        pub name: Key,
        /// The rate.
        pub rate: Rate,
    }
    number: family::COORDINATION, 27;
    reply: RateResult;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |limiter| Needs::right(Action::Read, Over::Name(&limiter.name));

    /// Fills the bucket.
    pub struct RateReset {
        /// The rate limiter's name.
        pub name: Key,
        /// The rate.
        pub rate: Rate,
    }
    number: family::COORDINATION, 28;
    reply: RateResult;
    kind: |_| Kind::Write;
    needs: |limiter| Needs::right(Action::Write, Over::Name(&limiter.name));
}

impl Rate {
    /// `INVALID_REQUEST` unless all numbers are within their limits.
    pub fn check(&self) -> Result<(), ApiError> {
        let Self { capacity, refill, interval_ms } = self;
        let longest = MAX_RATE_INTERVAL.as_millis() as u64;
        let tokens = 1..=MAX_RATE_TOKENS;
        if tokens.contains(capacity)
            && tokens.contains(refill)
            && (1..=longest).contains(interval_ms)
        {
            return Ok(());
        }
        let text = format!(
            "a capacity of {capacity} with {refill} tokens in {interval_ms} ms; tokens are from 1 to \
             {MAX_RATE_TOKENS}, and the interval is from 1 to {longest} ms"
        );
        Err(ApiError::new(ErrorCode::InvalidRequest, text))
    }

    /// The level of a full bucket. Both factors are limited, so that the product fits.
    pub fn full(&self) -> u64 {
        self.capacity * self.interval_ms
    }

    /// Time until a bucket with so much less than it needs has it.
    pub fn time_for(&self, missing: u64) -> u64 {
        missing.div_ceil(self.refill)
    }
}
