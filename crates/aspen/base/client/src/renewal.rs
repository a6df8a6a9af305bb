//! Renews a lock or another expiring resource, and reports when it is lost.
//!
//! Invariant: expiry is measured on this process's clock, from before the last renewal was sent. So a suspended
//! or partitioned process stops before another process can acquire the resource.

use std::future::Future;
use std::time::Duration;

use aspen_api::ApiError;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

/// The renewals of a lock or the like.
#[derive(Clone, Copy, Debug)]
pub struct Renewal {
    ttl: Duration,
    /// When the request for the last renewal left.
    renewed: Instant,
}

impl Renewal {
    /// Of something that ends after `ttl`, and that was acquired by a request that left at `asked`. Renew it at
    /// once if that request waited.
    pub fn new(ttl: Duration, asked: Instant) -> Self {
        Self { ttl, renewed: asked }
    }

    /// When the lock ends unless it is renewed.
    pub fn deadline(&self) -> Instant {
        self.renewed + self.ttl
    }

    /// Renews every third of the time to live, and returns why the lock is lost. That leaves a fifth of the
    /// time to stop what needs the lock.
    ///
    /// `renew` sends one request within the given time. It returns `false` if another process may have the
    /// lock.
    pub async fn keep<F>(&mut self, mut renew: impl FnMut(Duration) -> F) -> String
    where
        F: Future<Output = Result<bool, ApiError>>,
    {
        loop {
            sleep_until(self.renewed + self.ttl / 3).await;
            if let Err(why) = self.renew(self.renewed + self.ttl * 4 / 5, &mut renew).await {
                return why;
            }
        }
    }

    /// Renews once, in several attempts if need be, and at the latest until `end`. The error says why the lock
    /// is lost.
    pub async fn renew<F>(
        &mut self,
        end: Instant,
        mut renew: impl FnMut(Duration) -> F,
    ) -> Result<(), String>
    where
        F: Future<Output = Result<bool, ApiError>>,
    {
        let mut last = "there was no time to renew it".to_owned();
        loop {
            let asked = Instant::now();
            let within = end.saturating_duration_since(asked);
            if within.is_zero() {
                return Err(last);
            }
            match timeout_at(end, renew(within)).await {
                Ok(Ok(true)) => {
                    self.renewed = asked;
                    return Ok(());
                }
                Ok(Ok(false)) => return Err("it has ended, or was released".to_owned()),
                Ok(Err(error)) => last = format!("it could not be renewed: {error}"),
                Err(_) => return Err("the cluster did not answer in time".to_owned()),
            }
            sleep(self.ttl / 15).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use aspen_api::ErrorCode;

    use super::*;

    const TTL: Duration = Duration::from_secs(15);

    #[tokio::test(start_paused = true)]
    async fn a_lock_is_kept_until_it_cannot_be_renewed_in_time() {
        let begun = Instant::now();
        let mut renewal = Renewal::new(TTL, begun);
        let why = renewal.keep(async |_| {
            if begun.elapsed() < Duration::from_secs(60) {
                Ok(true)
            } else {
                Err(ApiError::new(ErrorCode::NoQuorum, "no quorum"))
            }
        });
        assert_eq!(why.await, "it could not be renewed: NO_QUORUM: no quorum");
        // The last renewal was at 55 s.
        assert_eq!(begun.elapsed(), Duration::from_secs(55 + 12));
        assert!(renewal.deadline() > Instant::now());
    }

    #[tokio::test(start_paused = true)]
    async fn a_lock_that_another_process_has_is_lost_at_once() {
        let begun = Instant::now();
        Renewal::new(TTL, begun).keep(async |_| Ok(false)).await;
        assert_eq!(begun.elapsed(), TTL / 3);
    }

    #[tokio::test(start_paused = true)]
    async fn a_process_that_slept_too_long_sends_no_request() {
        let begun = Instant::now();
        sleep(TTL).await;
        let asked = async |_| panic!("it asked");
        let why = Renewal::new(TTL, begun).keep(asked).await;
        assert_eq!((begun.elapsed(), &why[..]), (TTL, "there was no time to renew it"));
    }
}
