//! A semaphore that divides its permits between teams by a [`QuotaRule`].
//!
//! Invariants: waiters get permits in the order of arrival; a waiter whose team has used its quota delays no
//! other team; no waiter could take a permit while the lock is free.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use net_types::{AtCapacity, Quota, QuotaRule, lock};
use tokio::sync::oneshot;

/// Permits for slots, threads or bytes of memory. The team `None` stands for administrators, who may take all
/// free permits. Clones are handles of the same semaphore.
#[derive(Clone)]
pub struct FairSemaphore {
    resource: &'static str,
    state: Arc<Mutex<State>>,
}

struct State {
    quota: Quota,
    waiters: VecDeque<Waiter>,
}

struct Waiter {
    team: Option<String>,
    sender: oneshot::Sender<Permit>,
}

/// Holds some permits until it is dropped.
#[must_use = "the permits are free again once this is dropped"]
pub struct Permit {
    semaphore: FairSemaphore,
    team: Option<String>,
    count: u64,
}

impl FairSemaphore {
    /// `resource` names the permits in errors, in the plural.
    pub fn new(resource: &'static str, permits: u64, rule: QuotaRule) -> Self {
        let state = State { quota: Quota::new(permits, rule), waiters: VecDeque::new() };
        Self { resource, state: Arc::new(Mutex::new(state)) }
    }

    /// The permits that all callers hold.
    pub fn used(&self) -> u64 {
        lock(&self.state).quota.charged()
    }

    /// A holder without permits, for [`Permit::resize`].
    pub fn empty(&self, team: Option<&str>) -> Permit {
        Permit { semaphore: self.clone(), team: team.map(str::to_owned), count: 0 }
    }

    /// Takes `count` permits without waiting.
    pub fn try_acquire(&self, team: Option<&str>, count: u64) -> Result<Permit, AtCapacity> {
        let mut permit = self.empty(team);
        permit.resize(count)?;
        Ok(permit)
    }

    /// Waits for one permit. Drop the future to leave the queue.
    pub async fn acquire(&self, team: Option<&str>) -> Permit {
        let receiver = {
            let mut state = lock(&self.state);
            let owner = team.map(str::to_owned);
            if state.quota.allows(team, 1) {
                state.quota.add(team, 1);
                return Permit { semaphore: self.clone(), team: owner, count: 1 };
            }
            let (sender, receiver) = oneshot::channel();
            state.waiters.retain(|waiter| !waiter.sender.is_closed());
            state.waiters.push_back(Waiter { team: owner, sender });
            receiver
        };
        receiver.await.expect("a waiter leaves the queue only with a permit, or once it is dropped")
    }

    /// Frees permits, and passes them on to waiters.
    fn release(&self, team: Option<&str>, count: u64) {
        let mut granted = Vec::new();
        {
            let State { quota, waiters } = &mut *lock(&self.state);
            quota.remove(team, count);
            for waiter in std::mem::take(waiters) {
                if waiter.sender.is_closed() {
                    continue;
                }
                if quota.allows(waiter.team.as_deref(), 1) {
                    quota.add(waiter.team.as_deref(), 1);
                    granted.push(waiter);
                } else {
                    waiters.push_back(waiter);
                }
            }
        }
        // Outside the lock: if a waiter has just left, its permit is dropped here.
        for Waiter { team, sender } in granted {
            let _ = sender.send(Permit { semaphore: self.clone(), team, count: 1 });
        }
    }
}

impl Permit {
    /// The team that holds the permits.
    pub fn team(&self) -> Option<&str> {
        self.team.as_deref()
    }

    /// Changes the number of permits without waiting. Shrinking never fails.
    pub fn resize(&mut self, count: u64) -> Result<(), AtCapacity> {
        let team = self.team.as_deref();
        if count < self.count {
            self.semaphore.release(team, self.count - count);
        } else if count > self.count {
            let quota = &mut lock(&self.semaphore.state).quota;
            if !quota.allows(team, count - self.count) {
                return Err(AtCapacity {
                    resource: self.semaphore.resource,
                    team: self.team.clone(),
                    used: quota.used(team),
                    limit: quota.limit(team),
                });
            }
            quota.add(team, count - self.count);
        }
        self.count = count;
        Ok(())
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        // Shrinking never fails.
        let _ = self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::pin::Pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn poll(waiter: &mut Pin<Box<impl Future<Output = Permit>>>) -> Option<Permit> {
        match waiter.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(permit) => Some(permit),
            Poll::Pending => None,
        }
    }

    #[test]
    fn teams_leave_permits_for_others_and_for_administrators() {
        let slots = FairSemaphore::new("slots", 8, QuotaRule::Half);
        let fill =
            |team| std::iter::from_fn(|| slots.try_acquire(team, 1).ok()).collect::<Vec<_>>();
        let held = [Some("a"), Some("b"), Some("c"), Some("d"), None].map(fill);
        assert_eq!(held.each_ref().map(Vec::len), [4, 2, 1, 0, 1]);
        drop(held);
        assert_eq!(fill(None).len(), 8);
    }

    #[test]
    fn a_team_takes_half_of_what_others_leave() {
        let memory = FairSemaphore::new("bytes", 100, QuotaRule::Half);
        let take = |team, bytes| memory.try_acquire(Some(team), bytes);
        let mut first = take("a", 50).unwrap();
        assert!(take("b", 26).is_err());
        let _second = take("b", 25).unwrap();
        assert!(take("c", 12).is_ok() && first.resize(49).is_ok());
    }

    #[test]
    fn waiters_are_served_in_order_and_a_full_team_delays_no_other() {
        let slots = FairSemaphore::new("slots", 2, QuotaRule::Fixed(1));
        let _of_a = slots.try_acquire(Some("a"), 1).unwrap();
        let of_b = slots.try_acquire(Some("b"), 1).unwrap();
        let mut waiters = ["a", "gone", "c", "d"].map(|team| Box::pin(slots.acquire(Some(team))));
        assert!(waiters.iter_mut().all(|waiter| poll(waiter).is_none()));
        let [mut a, gone, c, mut d] = waiters;
        drop(gone);
        drop(of_b);
        assert!(poll(&mut a).is_none() && poll(&mut d).is_none());
        // This waiter has a permit that it never sees.
        drop(c);
        assert_eq!(poll(&mut d).unwrap().team(), Some("d"));
        assert_eq!(slots.used(), 1);
    }
}
