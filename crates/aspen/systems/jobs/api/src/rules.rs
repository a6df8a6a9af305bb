//! The rules that hold back the jobs of a type: a pause, and concurrency and rate limits across all workers.

use aspen_api::{ApiError, invalid, record};

use crate::limits::MAX_JOBS_PER_SECOND;

record! {
    /// How often attempts start. They are spread evenly: 100 in a minute is one every 600 ms.
    #[derive(Copy)]
    pub struct Rate {
        /// Starts, at least 1.
        pub count: u64,
        /// The time for these starts.
        pub period_ms: u64,
    }

    /// A limit over all workers.
    #[derive(Copy, Default)]
    pub struct Limit {
        /// Jobs that run at the same time, at least 1.
        pub running: Option<u32>,
        /// How often jobs start. Retries count too.
        pub rate: Option<Rate>,
    }

    /// The pause and the limits of a type. The default holds no job back.
    #[derive(Copy, Default)]
    pub struct Rules {
        /// Whether no job starts.
        pub is_paused: bool,
        /// The limit for all jobs of the type together.
        pub all: Limit,
        /// The limit for the jobs with one [limit key](crate::JobOptions::limit_key).
        pub per_key: Limit,
    }
}

impl Rate {
    /// The time between two starts, in microseconds.
    pub fn interval_us(self) -> u64 {
        self.period_ms.saturating_mul(1_000).div_ceil(self.count.max(1))
    }
}

impl Limit {
    /// `INVALID_REQUEST` unless the numbers are within their limits.
    pub fn validate(&self) -> Result<(), ApiError> {
        if self.running == Some(0) || self.rate.is_some_and(|rate| rate.count == 0) {
            return Err(invalid("a limit of 0 lets no job start; pause the type instead"));
        }
        let most = |rate: Rate| rate.period_ms.saturating_mul(MAX_JOBS_PER_SECOND / 1_000);
        if self.rate.is_some_and(|rate| rate.count > most(rate)) {
            Err(invalid(format!("a rate is at most {MAX_JOBS_PER_SECOND} jobs a second")))
        } else {
            Ok(())
        }
    }
}
