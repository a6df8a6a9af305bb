//! Rate limiters, as token buckets that refill at a steady rate.
//!
//! A bucket starts full. All times are log times, so the clocks of callers do not matter, and a change of
//! leader fills no bucket. Requests that wait are served in order of arrival.

use std::sync::Arc;

use aspen_api::LogTime;
use aspen_api::codec::{DecodeError, Wire};
use aspen_api::kv::{Consistency, Item};
use aspen_api::limits::MAX_TIME_TO_LIVE;
use aspen_api::service::Caller;
use aspen_api::{
    Action, ApiError, ErrorCode, Key, KeyValueStore, Kind, Needs, Over, family, record, request,
};
use bytes::Bytes;

use crate::executor::Executor;
use crate::limits::{MAX_RATE_INTERVAL, MAX_RATE_TOKENS};
use crate::lock::check_times;
use crate::machine::{Machine, Moment};
use crate::rows::{Objects, RATE_LIMITERS};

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

    /// The stored state of a bucket that is not full.
    pub struct Bucket {
        /// Its rate.
        pub rate: Rate,
        /// Tokens at `at_ms`, multiplied by the interval, so that each millisecond adds a whole number.
        pub level: u64,
        /// The log time, in milliseconds.
        pub at_ms: LogTime,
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
    fn check(&self) -> Result<(), ApiError> {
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
    fn full(&self) -> u64 {
        self.capacity * self.interval_ms
    }

    /// Time until a bucket with so much less than it needs has it.
    fn time_for(&self, missing: u64) -> u64 {
        missing.div_ceil(self.refill)
    }
}

impl Bucket {
    /// The level at a log time under a rate that may be another one than before.
    fn level_at(&self, rate: &Rate, now_ms: LogTime) -> u64 {
        let passed = now_ms.ms_since(self.at_ms);
        let level = self.level.saturating_add(passed.saturating_mul(self.rate.refill));
        let level = u128::from(level.min(self.rate.full())) * u128::from(rate.interval_ms);
        let level = level / u128::from(self.rate.interval_ms.max(1));
        level.min(rate.full().into()) as u64
    }
}

/// A rate limiter; without a bucket, it is full.
#[derive(Default)]
pub(crate) struct Limiter {
    bucket: Option<Bucket>,
    /// When the first waiting request can have its tokens.
    next_ms: Option<LogTime>,
}

/// What can be done with it.
pub(crate) enum LimiterOperation {
    Take { tokens: u64, rate: Rate },
    Reset(Rate),
}

impl Limiter {
    /// What a request for tokens comes to at a log time; it takes none.
    fn inspect(&self, tokens: u64, rate: &Rate, now_ms: LogTime) -> RateResult {
        let level = self.level_at(rate, now_ms);
        let missing = (tokens * rate.interval_ms).saturating_sub(level);
        let available = level / rate.interval_ms;
        let retry_after_ms = rate.time_for(missing);
        RateResult { is_success: missing == 0, available, retry_after_ms }
    }

    fn level_at(&self, rate: &Rate, now_ms: LogTime) -> u64 {
        self.bucket.as_ref().map_or(rate.full(), |bucket| bucket.level_at(rate, now_ms))
    }
}

impl Machine for Limiter {
    const TABLE: Objects = RATE_LIMITERS;
    type Operation = LimiterOperation;
    type Reply = RateResult;

    fn decode(state: Bytes, _: &Item) -> Result<Self, DecodeError> {
        Ok(Self { bucket: Some(Bucket::from_bytes(state)?), next_ms: None })
    }

    fn encode(&self) -> Option<Bytes> {
        self.bucket.as_ref().map(Wire::to_bytes)
    }

    /// A full bucket needs no record.
    fn lives_ms(&self, now_ms: LogTime) -> Option<u64> {
        let bucket = self.bucket.as_ref()?;
        let missing = bucket.rate.full() - bucket.level_at(&bucket.rate, now_ms);
        let longest = MAX_TIME_TO_LIVE.as_millis() as u64;
        Some(bucket.rate.time_for(missing)).filter(|time_ms| *time_ms <= longest)
    }

    fn apply(&mut self, operation: &LimiterOperation, moment: Moment) -> Option<RateResult> {
        let now_ms = moment.now_ms;
        let (tokens, rate) = match operation {
            LimiterOperation::Take { tokens, rate } => (*tokens, rate),
            LimiterOperation::Reset(rate) => {
                self.bucket = None;
                return Some(self.inspect(0, rate, now_ms));
            }
        };
        if moment.is_behind {
            return None;
        }
        let mut result = self.inspect(tokens, rate, now_ms);
        if !result.is_success {
            self.next_ms = Some(now_ms.plus_ms(result.retry_after_ms));
            return None;
        }
        let level = self.level_at(rate, now_ms) - tokens * rate.interval_ms;
        // Log time does not go back, but the state may have been written by another node.
        let at_ms = self.bucket.as_ref().map_or(now_ms, |bucket| bucket.at_ms.max(now_ms));
        self.bucket = Some(Bucket { rate: rate.clone(), level, at_ms });
        result.available = level / rate.interval_ms;
        Some(result)
    }

    fn refuse(&self, operation: &LimiterOperation, now_ms: LogTime) -> RateResult {
        match operation {
            LimiterOperation::Take { tokens, rate } => {
                // There may be enough, which an earlier request waits for.
                RateResult { is_success: false, ..self.inspect(*tokens, rate, now_ms) }
            }
            LimiterOperation::Reset(rate) => self.inspect(0, rate, now_ms),
        }
    }

    fn next_change_ms(&self, now_ms: LogTime) -> Option<LogTime> {
        self.next_ms.filter(|next| *next > now_ms)
    }
}

type LimiterExecutor<S> = Executor<S, Limiter>;

pub(crate) async fn acquire<S: KeyValueStore + Clone>(
    limiters: Arc<LimiterExecutor<S>>,
    caller: Caller,
    RateAcquire { name, tokens, timeout_ms, rate }: RateAcquire,
) -> Result<RateResult, ApiError> {
    rate.check()?;
    check_times(1, timeout_ms)?;
    if !(1..=rate.capacity).contains(&tokens) {
        let text = format!("{tokens} tokens; ask for 1 to the capacity of {}", rate.capacity);
        return Err(ApiError::new(ErrorCode::InvalidRequest, text));
    }
    let take = LimiterOperation::Take { tokens, rate };
    limiters.run(&name, caller.request_id, take, timeout_ms).await
}

pub(crate) async fn available<S: KeyValueStore + Clone>(
    limiters: Arc<LimiterExecutor<S>>,
    _: Caller,
    RateAvailable { name, rate }: RateAvailable,
) -> Result<RateResult, ApiError> {
    rate.check()?;
    let limiter = limiters.inspect(&name).await?;
    Ok(limiter.inspect(0, &rate, limiters.member.log_time()))
}

pub(crate) async fn reset<S: KeyValueStore + Clone>(
    limiters: Arc<LimiterExecutor<S>>,
    caller: Caller,
    RateReset { name, rate }: RateReset,
) -> Result<RateResult, ApiError> {
    rate.check()?;
    limiters.run(&name, caller.request_id, LimiterOperation::Reset(rate), 0).await
}
