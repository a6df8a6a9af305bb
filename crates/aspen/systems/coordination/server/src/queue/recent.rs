//! The deduplication ids of the last five minutes.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use aspen_api::LogTime;
use aspen_api::record;

record! {
    /// The row of a deduplication id.
    pub struct Seen {
        /// The item that was enqueued with it.
        pub item_id: u64,
        /// The log time at which it is forgotten.
        pub until_ms: LogTime,
    }
}

/// The deduplication ids of the last five minutes. All operations take logarithmic time.
#[derive(Default)]
pub(super) struct Recent {
    seen: HashMap<Arc<str>, Seen>,
    ends: BTreeSet<(LogTime, Arc<str>)>,
}

impl Recent {
    pub(super) fn len(&self) -> usize {
        self.seen.len()
    }

    /// The item that was enqueued with this id.
    pub(super) fn item(&self, id: &str) -> Option<u64> {
        self.seen.get(id).map(|seen| seen.item_id)
    }

    pub(super) fn note(&mut self, id: &str, seen: Seen) {
        let id: Arc<str> = id.into();
        let until_ms = seen.until_ms;
        if let Some(old) = self.seen.insert(id.clone(), seen) {
            self.ends.remove(&(old.until_ms, id.clone()));
        }
        self.ends.insert((until_ms, id));
    }

    pub(super) fn forget_until(&mut self, now_ms: LogTime) {
        while self.ends.first().is_some_and(|(until_ms, _)| *until_ms <= now_ms)
            && let Some((_, id)) = self.ends.pop_first()
        {
            self.seen.remove(&id);
        }
    }
}
