//! What the requests about rate limiters do. [`aspen_coordination::limiter`] has the requests and their
//! guarantees.

use std::sync::Arc;

use aspen_api::LogTime;
use aspen_api::codec::{DecodeError, Wire};
use aspen_api::kv::Item;
use aspen_api::limits::MAX_TIME_TO_LIVE;
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, KeyValueStore, record};
use aspen_coordination::limiter::{Rate, RateAcquire, RateAvailable, RateReset, RateResult};
use bytes::Bytes;

use crate::executor::Executor;
use crate::lock::check_times;
use crate::machine::{Machine, Moment};
use crate::rows::{Objects, RATE_LIMITERS};

record! {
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
