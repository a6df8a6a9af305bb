//! Remembers the ids of recent appends, so that a retried append is applied only once.
//!
//! Invariant: every successful append that was first tried after [`Recent::since`] is in the table.

use std::collections::{BTreeMap, VecDeque};

use net_types::UnixMillis;
use net_wire::EntryId;

use crate::batch::{AppendId, Head};
use crate::consumers::STATE_PREFIX;

/// Maximum number of appends that are remembered; about 150 bytes each.
const MAX_RECENT: usize = 65_536;
/// The same for the state of consumer groups. Its one writer names the position of each append, so the log
/// itself shows a repetition.
const MAX_RECENT_OF_STATE: usize = 1_024;

/// The ids of the newest appends, to recognize a repetition.
pub(crate) struct Recent {
    by_id: BTreeMap<AppendId, (EntryId, Head)>,
    order: VecDeque<(u64, AppendId)>,
    since: UnixMillis,
    capacity: usize,
}

impl Recent {
    /// Knows the appends to a log from a time on.
    pub(crate) fn starting(log: &str, since: UnixMillis) -> Self {
        let capacity = if log.starts_with(STATE_PREFIX) { MAX_RECENT_OF_STATE } else { MAX_RECENT };
        Self { by_id: BTreeMap::new(), order: VecDeque::new(), since, capacity }
    }

    pub(crate) fn add(&mut self, entry: EntryId, head: Head) {
        if head.id == AppendId::default() {
            return;
        }
        self.by_id.insert(head.id, (entry, head));
        self.order.push_back((entry.index, head.id));
        if self.order.len() > self.capacity
            && let Some((index, old)) = self.order.pop_front()
            // The id may have been used again after its window.
            && self.get(&old).is_some_and(|(entry, _)| entry.index == index)
            && let Some((_, head)) = self.by_id.remove(&old)
        {
            self.since = self.since.max(head.time);
        }
    }

    pub(crate) fn get(&self, id: &AppendId) -> Option<(EntryId, Head)> {
        self.by_id.get(id).copied()
    }

    /// Whether the append of an event would be here.
    pub(crate) fn reaches(&self, event: u64) -> bool {
        let oldest = self.order.front().and_then(|(_, id)| self.get(id));
        oldest.is_some_and(|(_, head)| head.first <= event)
    }

    /// The time from which on all appends are known.
    pub(crate) fn since(&self) -> UnixMillis {
        self.since
    }

    /// Forgets the appends from an index on, which were set aside.
    pub(crate) fn truncate(&mut self, from: u64) {
        while let Some((_, id)) = self.order.pop_back_if(|(index, _)| *index >= from) {
            self.by_id.remove(&id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consumers::state_log;

    #[test]
    fn the_state_of_groups_remembers_fewer_ids_than_other_logs() {
        let remembered = |log: &str| {
            let mut recent = Recent::starting(log, UnixMillis::default());
            for index in 1..=2_000 {
                let head = Head { id: u128::from(index).to_be_bytes(), ..Head::default() };
                recent.add(EntryId { term: 1, index }, head);
            }
            recent.by_id.len()
        };
        assert_eq!(remembered("orders"), 2_000);
        assert_eq!(remembered(&state_log("0f")), MAX_RECENT_OF_STATE);
    }
}
