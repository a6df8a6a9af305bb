//! Remembers the ids of recent appends, so that a retried append is applied only once.
//!
//! Invariant: every successful append that was first tried after [`Recent::since`] is in the table.

use std::collections::{BTreeMap, VecDeque};

use net_types::UnixMillis;
use net_wire::EntryId;

use crate::batch::{AppendId, Head};

/// Maximum number of appends that are remembered; about 150 bytes each.
const MAX_RECENT: usize = 65_536;

/// The ids of the newest appends, to recognize a repetition.
#[derive(Default)]
pub(crate) struct Recent {
    by_id: BTreeMap<AppendId, (EntryId, Head)>,
    order: VecDeque<(u64, AppendId)>,
    since: UnixMillis,
}

impl Recent {
    /// Knows appends from a time on.
    pub(crate) fn starting(since: UnixMillis) -> Self {
        Self { since, ..Self::default() }
    }

    pub(crate) fn add(&mut self, entry: EntryId, head: Head) {
        if head.id == AppendId::default() {
            return;
        }
        self.by_id.insert(head.id, (entry, head));
        self.order.push_back((entry.index, head.id));
        if self.order.len() > MAX_RECENT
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
