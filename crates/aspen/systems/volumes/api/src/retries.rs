//! Repeats calls while the cluster is unavailable, because programs do not retry a failed system call.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aspen_api::{ApiError, ErrorCode};
use tokio::time::{Instant, sleep};

/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(200);

/// Decides for how long calls are repeated.
pub struct Retries {
    timeout: Duration,
    is_unlimited: AtomicBool,
}

/// Whether a change with this error may have been applied.
pub fn is_in_doubt(error: &ApiError) -> bool {
    matches!(error.code, ErrorCode::Timeout | ErrorCode::SessionExpired)
}

impl Retries {
    /// Calls fail after `timeout`.
    pub fn new(timeout: Duration) -> Self {
        Self { timeout, is_unlimited: AtomicBool::new(false) }
    }

    /// Turns the timeout off or on, also for the calls that are waiting.
    pub fn set_unlimited(&self, is_unlimited: bool) {
        self.is_unlimited.store(is_unlimited, Ordering::Relaxed);
    }

    /// Whether calls wait for as long as an outage lasts.
    pub fn is_unlimited(&self) -> bool {
        self.is_unlimited.load(Ordering::Relaxed)
    }

    /// Runs attempts until the cluster answers, or until `may_repeat` rejects the error of an outage. Each
    /// attempt gets the time that it may take.
    pub async fn run<T, F>(
        &self,
        attempt: impl Fn(Duration) -> F,
        may_repeat: impl Fn(&ApiError) -> bool,
    ) -> Result<T, ApiError>
    where
        F: Future<Output = Result<T, ApiError>>,
    {
        let begun = Instant::now();
        let mut time = self.timeout;
        loop {
            let error = match attempt(time).await {
                Ok(reply) => return Ok(reply),
                Err(error) => error,
            };
            let used = if self.is_unlimited() { Duration::ZERO } else { begun.elapsed() + PAUSE };
            time = self.timeout.saturating_sub(used);
            let is_outage = error.code.is_unavailable() || error.code == ErrorCode::RateLimited;
            if !is_outage || time <= PAUSE || !may_repeat(&error) {
                return Err(error);
            }
            sleep(PAUSE).await;
        }
    }
}
