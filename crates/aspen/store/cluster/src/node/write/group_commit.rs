//! Group commit without a batching delay.
//!
//! A fixed number of groups (*slots*) can be in flight. A proposal that finds a free slot is sent at once.
//! Otherwise it queues, and the queued proposals are sent together when a slot frees up. So a single client
//! never waits, and many clients share appends, messages and syncs. A group takes only a few large proposals,
//! so small writes do not wait behind them all.
//!
//! Invariant: while a proposal waits, all slots are taken.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use net_types::lock;
use tokio::sync::oneshot;

/// Groups under way. The second one is replicated while the first is being applied.
const SLOTS: usize = 2;
/// Small proposals of one group.
const GROUP_LIMIT: usize = 1_024;
/// Bytes above which a proposal is large.
const SMALL_BYTES: usize = 4 << 10;
/// Bytes of the large proposals of one group, the last of which may go beyond it: a disk takes a hundredth of a
/// second for them, and a sync is short beside that.
const GROUP_BYTES: usize = 2 << 20;

type Waiter = oneshot::Sender<SlotPermit>;

#[derive(Default)]
struct State {
    slots_taken: usize,
    small: VecDeque<Waiter>,
    /// With the bytes of each.
    large: VecDeque<(usize, Waiter)>,
}

impl State {
    fn check_invariants(&self) {
        let is_any_waiting = !self.small.is_empty() || !self.large.is_empty();
        assert!(self.slots_taken <= SLOTS, "more slots are taken than there are");
        assert!(!is_any_waiting || self.slots_taken == SLOTS, "a proposal waits for none");
    }

    /// The writes that form the next group.
    fn next_group(&mut self) -> Vec<Waiter> {
        let small = self.small.len().min(GROUP_LIMIT);
        let mut group: Vec<_> = self.small.drain(..small).collect();
        let mut group_bytes = 0;
        while group_bytes < GROUP_BYTES
            && let Some((bytes, permit)) = self.large.pop_front()
        {
            group_bytes += bytes;
            group.push(permit);
        }
        group
    }
}

/// Lets proposals through in groups.
#[derive(Clone, Default)]
pub(super) struct GroupCommit(Arc<Mutex<State>>);

/// A share of the slot of a group under way. The slot is free again once all shares are dropped.
pub(super) struct SlotPermit {
    _slot: Arc<Slot>,
}

struct Slot(GroupCommit);

impl GroupCommit {
    /// Waits for a slot. Small proposals pass in the order in which they came, and so do large ones.
    pub(super) async fn enter(&self, bytes: usize) -> SlotPermit {
        let permit = {
            let mut state = lock(&self.0);
            if state.slots_taken < SLOTS {
                state.slots_taken += 1;
                return SlotPermit { _slot: Arc::new(Slot(self.clone())) };
            }
            let (tx, rx) = oneshot::channel();
            if bytes <= SMALL_BYTES {
                state.small.push_back(tx);
            } else {
                state.large.push_back((bytes, tx));
            }
            if cfg!(debug_assertions) {
                state.check_invariants();
            }
            rx
        };
        permit.await.expect("a sender is dropped only by being used")
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let group: Vec<_> = {
            let mut state = lock(&self.0.0);
            let group = state.next_group();
            if group.is_empty() {
                state.slots_taken -= 1;
                return;
            }
            group
        };
        let slot = Arc::new(Slot(self.0.clone()));
        for permit in group {
            // A proposal that was given up drops its quota of the slot here.
            let _ = permit.send(SlotPermit { _slot: slot.clone() });
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn proposals_that_gather_pass_together_and_in_order() {
        let gate = GroupCommit::default();
        let mut slots: Vec<_> = (0..SLOTS).map(|_| gate.enter(9).now_or_never().unwrap()).collect();
        let mut waiting: Vec<_> = (0..5).map(|_| Box::pin(gate.enter(9))).collect();
        assert!(waiting.iter_mut().all(|permit| permit.now_or_never().is_none()));
        drop(slots.pop());
        let group: Vec<_> =
            waiting.iter_mut().map(|permit| permit.now_or_never().expect("released")).collect();
        let mut next = Box::pin(gate.enter(9));
        assert!((&mut next).now_or_never().is_none(), "the group takes one slot, whole");
        drop(group);
        assert!((&mut next).now_or_never().is_some());
    }

    #[test]
    fn a_small_proposal_does_not_wait_for_all_large_ones() {
        let gate = GroupCommit::default();
        let mut slots: Vec<_> = (0..SLOTS).map(|_| gate.enter(9).now_or_never().unwrap()).collect();
        let mut large: Vec<_> = (0..9).map(|_| Box::pin(gate.enter(GROUP_BYTES / 2))).collect();
        let mut small = Box::pin(gate.enter(SMALL_BYTES));
        assert!(large.iter_mut().all(|permit| permit.now_or_never().is_none()));
        assert!((&mut small).now_or_never().is_none());
        drop(slots.pop());
        assert!((&mut small).now_or_never().is_some());
        let passed: Vec<_> = large.iter_mut().filter_map(|permit| permit.now_or_never()).collect();
        assert_eq!(passed.len(), 2, "the others wait for the next group");
    }

    #[test]
    fn a_group_of_proposals_that_were_given_up_frees_its_slot() {
        let gate = GroupCommit::default();
        let slots: Vec<_> = (0..SLOTS).map(|_| gate.enter(9).now_or_never().unwrap()).collect();
        for _ in 0..3 {
            assert!(gate.enter(9).now_or_never().is_none());
        }
        drop(slots);
        assert!(gate.enter(9).now_or_never().is_some());
        assert_eq!(lock(&gate.0).slots_taken, 0);
    }
}
