//! Caches a slow result that many callers request.
//!
//! Invariant: the result is computed once at a time, and not again while it is fresh.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::limits::FRESH_TIME;

/// What is known of an answer.
pub(crate) struct Known<T> {
    /// The newest answer, and when it came.
    pub(crate) newest: Option<(Instant, Arc<T>)>,
    /// Why the last attempt found none.
    pub(crate) fault: Option<String>,
    /// When the last attempt began.
    begun: Option<Instant>,
    is_sought: bool,
}

impl<T> Clone for Known<T> {
    fn clone(&self) -> Self {
        let Self { newest, fault, begun, is_sought } = self;
        Self { newest: newest.clone(), fault: fault.clone(), begun: *begun, is_sought: *is_sought }
    }
}

/// A slow result that concurrent callers share. Cheap to clone.
pub(crate) struct Recent<T>(Arc<watch::Sender<Known<T>>>);

impl<T> Clone for Recent<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> Default for Recent<T> {
    fn default() -> Self {
        let known = Known { newest: None, fault: None, begun: None, is_sought: false };
        Self(Arc::new(watch::Sender::new(known)))
    }
}

impl<T: Send + Sync + 'static> Recent<T> {
    /// What is known. If it is not fresh, `seek` looks for it, and this waits so long for the result.
    pub(crate) async fn get(
        &self,
        max_wait: Duration,
        seek: impl Future<Output = Result<T, String>> + Send + 'static,
    ) -> Known<T> {
        let mut is_due = false;
        self.0.send_if_modified(|known| {
            is_due = !known.is_sought && known.begun.is_none_or(|at| at.elapsed() >= FRESH_TIME);
            if is_due {
                (known.begun, known.is_sought) = (Some(Instant::now()), true);
            }
            false
        });
        if is_due {
            let own = self.clone();
            net_task::spawn(async move {
                let found = seek.await;
                own.0.send_modify(|known| {
                    known.is_sought = false;
                    match found {
                        Ok(answer) => {
                            (known.newest, known.fault) =
                                (Some((Instant::now(), Arc::new(answer))), None);
                        }
                        Err(fault) => known.fault = Some(fault),
                    }
                });
            });
        }
        let mut known = self.0.subscribe();
        // The sender lives as long as this.
        let _ = timeout(max_wait, known.wait_for(|known| !known.is_sought)).await;
        known.borrow().clone()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn many_who_ask_cost_one_search_a_second() {
        let recent = Recent::default();
        let searches = Arc::new(AtomicU64::new(0));
        let ask = || {
            let searches = searches.clone();
            recent.get(Duration::from_millis(100), async move {
                Ok(searches.fetch_add(1, Ordering::Relaxed))
            })
        };
        for _ in 0..10 {
            assert_eq!(*ask().await.newest.unwrap().1, 0);
        }
        tokio::time::advance(FRESH_TIME).await;
        assert_eq!(*ask().await.newest.unwrap().1, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_or_failed_search_leaves_the_last_answer() {
        let recent = Recent::default();
        let max_wait = Duration::from_millis(100);
        recent.get(max_wait, async { Ok("first") }).await;
        tokio::time::advance(FRESH_TIME).await;
        let slow = recent.get(max_wait, async {
            tokio::time::sleep(Duration::from_secs(5)).await;
            Err("no answer".to_owned())
        });
        let known = slow.await;
        assert_eq!((*known.newest.unwrap().1, known.fault), ("first", None));
        // It is not looked for twice at a time.
        let known = recent.get(Duration::from_secs(9), async { Ok("second") }).await;
        assert_eq!(
            (*known.newest.unwrap().1, known.fault.as_deref()),
            ("first", Some("no answer"))
        );
    }
}
