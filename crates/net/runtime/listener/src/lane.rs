//! Limits the CPU time of unauthenticated clients.
//!
//! Listeners share their threads with other work. A thousand clients that each take a few milliseconds would
//! delay that work by seconds. So an unauthenticated client needs a permit to run, and then pauses for as long
//! as it has run.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Mutex;
use std::task::Poll;
use std::time::{Duration, Instant};

use net_types::lock;
use tokio::sync::Semaphore;

use crate::client::{Client, Stage};

/// Unauthenticated clients of one lane that may work or pause at the same time.
const PERMITS: usize = 4;
/// Work after which an unauthenticated client pauses.
const SLICE: Duration = Duration::from_millis(1);

/// A queue of unauthenticated clients that have something to do.
pub(crate) struct Lane {
    permits: Semaphore,
    /// Work since the last pause.
    worked: Mutex<Duration>,
}

impl Default for Lane {
    fn default() -> Self {
        Self { permits: Semaphore::new(PERMITS), worked: Mutex::default() }
    }
}

impl Lane {
    /// Returns once all unauthenticated clients that are queued now have run once.
    pub(crate) async fn pass(&self) {
        drop(self.permits.acquire().await);
    }

    /// Counts work, and returns the pause that is due.
    fn spend(&self, time: Duration) -> Option<Duration> {
        let mut worked = lock(&self.worked);
        *worked += time;
        (*worked >= SLICE).then(|| std::mem::take(&mut *worked))
    }
}

impl Client {
    /// Runs the work of this client's connection. While the client is unauthenticated, the work shares permits
    /// with other unauthenticated clients. `None` if the listener closes the connection first: drop the
    /// connection then.
    pub async fn run<T>(&self, work: Pin<&mut (dyn Future<Output = T> + Send)>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.closed() => None,
            output = self.run_with_permits(work) => Some(output),
        }
    }

    async fn run_with_permits<T>(&self, mut work: Pin<&mut (dyn Future<Output = T> + Send)>) -> T {
        while self.stage() == Stage::Unauthenticated {
            let lane = self.slots().lane(self);
            let permit = tokio::select! {
                biased;
                permit = lane.permits.acquire() => permit,
                // Another request of the connection may prove the client.
                () = self.reaches(Stage::Known) => break,
            };
            let begun = Instant::now();
            self.begin_turn();
            let polled = poll_fn(|cx| Poll::Ready(work.as_mut().poll(cx))).await;
            let pause = lane.spend(begun.elapsed());
            if let Some(pause) = pause {
                tokio::time::sleep(pause).await;
            }
            drop(permit);
            match (polled, pause) {
                (Poll::Ready(output), _) => return output,
                // The work may have woken this task during the pause.
                (Poll::Pending, Some(_)) => {}
                (Poll::Pending, None) => next_wake().await,
            }
        }
        work.await
    }
}

/// Returns when the task is woken for any reason.
async fn next_wake() {
    let mut is_woken = false;
    let poll = |_: &mut std::task::Context<'_>| {
        if std::mem::replace(&mut is_woken, true) { Poll::Ready(()) } else { Poll::Pending }
    };
    poll_fn(poll).await;
}
