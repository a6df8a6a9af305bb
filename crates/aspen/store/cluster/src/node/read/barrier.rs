//! Batches the leadership confirmations of linearizable reads (Raft's ReadIndex).
//!
//! A linearizable read must see every write that was committed before it arrived. So it needs a confirmation
//! round that starts after its arrival. All reads that arrive during one round share the next round.
//!
//! A round costs each voter more than several reads. On the consensus runtime, ready reads run before the
//! round's task, and so join the round. A read on the thread pool would start the round at once, on another
//! thread. So the first such read yields to the pool's other tasks first.
//!
//! Invariants:
//! - At most one round runs, and at most one more waits.
//! - A read on the consensus runtime never waits for a task of the pool.

use std::future::Future;
use std::sync::{Arc, Mutex};

use aspen_api::ApiError;
use net_types::lock;
use openraft::async_runtime::watch::{Watch, WatchReceiver, WatchSender};
use tokio::runtime::Handle;

use crate::condition::stopped;
use crate::runtime::runs_on;
use crate::runtime::watch::{OrderedWatch, Sender};

/// Maximum number of times that a read yields while other reads still join its round.
const MAX_BATCH_YIELDS: usize = 4;

type Outcome = Option<Result<(), ApiError>>;

/// A round that has not begun.
struct Round {
    outcome: Sender<Outcome>,
    reads: usize,
    /// Whether it begins as soon as no other round runs.
    is_due: bool,
}

#[derive(Default)]
struct State {
    /// The round that has not begun, if a read waits for it.
    next: Option<Round>,
    is_running: bool,
    /// Rounds begun.
    rounds: u64,
}

impl State {
    /// The round that follows `number` others, unless it has begun.
    fn waiting(&mut self, number: u64) -> Option<&mut Round> {
        self.next.as_mut().filter(|_| self.rounds == number)
    }
}

/// Calls a function when it is dropped.
struct OnDrop<F: FnOnce()>(Option<F>);

impl<F: FnOnce()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        if let Some(call) = self.0.take() {
            call();
        }
    }
}

/// Gathers reads into rounds.
#[derive(Clone, Default)]
pub(crate) struct Barrier(Arc<Mutex<State>>);

impl Barrier {
    /// Waits for a round that begins after this call. `confirm` is what a round does; it runs in a
    /// task of its own, so that a read that is given up does not end it for the others.
    pub(super) async fn wait<F, R>(&self, runtime: &Handle, confirm: F) -> Result<(), ApiError>
    where
        F: Fn() -> R + Send + Sync + 'static,
        R: Future<Output = Result<(), ApiError>> + Send + 'static,
    {
        let (mut outcome, number, is_first) = {
            let mut state = lock(&self.0);
            let number = state.rounds;
            let round = state.next.get_or_insert_with(|| Round {
                outcome: OrderedWatch::channel(None).0,
                reads: 0,
                is_due: false,
            });
            round.reads += 1;
            (round.outcome.subscribe(), number, round.reads == 1)
        };
        let start = || {
            if self.make_due(number) {
                runtime.spawn(self.clone().run(confirm));
            }
        };
        if runs_on(runtime) {
            start();
        } else if is_first {
            // Other reads rely on this one, also if it is given up.
            let _start = OnDrop(Some(start));
            self.gather(number).await;
        }
        outcome.wait_until(Option::is_some).await.map_err(|_| stopped())?.unwrap_or(Ok(()))
    }

    /// Yields while further reads join the round that follows `number` others.
    async fn gather(&self, number: u64) {
        let mut known = 1;
        for _ in 0..MAX_BATCH_YIELDS {
            tokio::task::yield_now().await;
            match lock(&self.0).waiting(number) {
                Some(round) if round.reads > known => known = round.reads,
                _ => return,
            }
        }
    }

    /// Lets the round begin that follows `number` others. Returns whether the caller must start the task.
    fn make_due(&self, number: u64) -> bool {
        let mut state = lock(&self.0);
        let Some(round) = state.waiting(number) else { return false };
        round.is_due = true;
        !std::mem::replace(&mut state.is_running, true)
    }

    /// Rounds begun so far.
    pub(crate) fn rounds(&self) -> u64 {
        lock(&self.0).rounds
    }

    async fn run<F, R>(self, confirm: F)
    where
        F: Fn() -> R + Send + Sync + 'static,
        R: Future<Output = Result<(), ApiError>> + Send + 'static,
    {
        loop {
            let round = {
                let mut state = lock(&self.0);
                let round = state.next.take_if(|round| round.is_due);
                state.is_running = round.is_some();
                state.rounds += u64::from(state.is_running);
                round
            };
            let Some(round) = round else { return };
            let outcome = confirm().await;
            // All reads that waited for it may have been given up.
            let _ = round.outcome.send(Some(outcome));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use aspen_api::ErrorCode;
    use futures_util::FutureExt;
    use tokio::runtime::Builder;

    use super::*;

    #[tokio::test]
    async fn reads_of_one_turn_share_a_round_and_late_ones_get_their_own() {
        let barrier = Barrier::default();
        let rounds = Arc::new(AtomicU32::new(0));
        let gate = Arc::new(tokio::sync::Semaphore::new(0));
        let read = || {
            let barrier = barrier.clone();
            let rounds = rounds.clone();
            let gate = gate.clone();
            tokio::spawn(async move {
                let confirm = move || {
                    rounds.fetch_add(1, Ordering::SeqCst);
                    let gate = gate.clone();
                    async move {
                        gate.acquire().await.unwrap().forget();
                        Ok(())
                    }
                };
                barrier.wait(&Handle::current(), confirm).await
            })
        };
        let first: Vec<_> = (0..3).map(|_| read()).collect();
        while rounds.load(Ordering::SeqCst) == 0 {
            tokio::task::yield_now().await;
        }
        let late: Vec<_> = (0..3).map(|_| read()).collect();
        tokio::task::yield_now().await;
        gate.add_permits(1);
        for read in first {
            read.await.unwrap().unwrap();
        }
        assert!(late.iter().all(|read| !read.is_finished()), "they came after the round began");
        gate.add_permits(1);
        for read in late {
            read.await.unwrap().unwrap();
        }
        assert_eq!((rounds.load(Ordering::SeqCst), barrier.rounds()), (2, 2));
    }

    #[test]
    fn reads_of_the_pool_gather_and_hold_up_no_other_read() {
        let [consensus, pool] = [(); 2].map(|()| Builder::new_current_thread().build().unwrap());
        let barrier = Barrier::default();
        let _pool = pool.enter();
        let read = || Box::pin(barrier.wait(consensus.handle(), || async { Ok(()) }));
        let rounds = || {
            consensus.block_on(tokio::task::yield_now());
            barrier.rounds()
        };
        let two_reads = || {
            let mut reads = [read(), read()];
            assert!(reads.iter_mut().all(|read| read.now_or_never().is_none()));
            reads
        };

        let [mut first, second] = two_reads();
        assert!((&mut first).now_or_never().is_none());
        assert_eq!(rounds(), 0, "reads still join");
        assert!((&mut first).now_or_never().is_none());
        assert_eq!(rounds(), 1);
        assert_eq!([first, second].map(FutureExt::now_or_never), [Some(Ok(())), Some(Ok(()))]);

        let [first, second] = two_reads();
        drop(first);
        assert_eq!((rounds(), second.now_or_never()), (2, Some(Ok(()))));

        let unscheduled = two_reads();
        consensus.block_on(read()).unwrap();
        drop(unscheduled);
        assert_eq!(rounds(), 3);
    }

    #[tokio::test]
    async fn all_reads_of_a_round_hear_of_its_failure() {
        let barrier = Barrier::default();
        let fail = || async { Err(ApiError::not_leader(None)) };
        let runtime = Handle::current();
        let (a, b) = tokio::join!(barrier.wait(&runtime, fail), barrier.wait(&runtime, fail));
        assert_eq!(a.unwrap_err().code, ErrorCode::NotLeader);
        assert_eq!(b.unwrap_err().code, ErrorCode::NotLeader);
    }
}
