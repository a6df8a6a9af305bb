//! Caches recent replies, for clients that retry after a lost reply.

use std::collections::{HashMap, VecDeque};

use aspen_api::Revision;

use crate::limits::MAX_REMEMBERED_ANSWERS;
use crate::record::PendingOperation;

/// The newest answers of one primitive. The oldest is forgotten first.
pub(crate) struct ReplyCache<A> {
    by_request: HashMap<PendingOperation, A>,
    /// With the revision that the answer is of.
    order: VecDeque<(PendingOperation, Revision)>,
    /// The newest revision of which an answer was forgotten.
    forgotten: Revision,
}

impl<A> Default for ReplyCache<A> {
    fn default() -> Self {
        Self { by_request: HashMap::new(), order: VecDeque::new(), forgotten: Revision(0) }
    }
}

impl<A: Clone> ReplyCache<A> {
    pub(crate) fn get(&self, asked: &PendingOperation) -> Option<A> {
        self.by_request.get(asked).cloned()
    }

    /// The newest revision of which an answer was forgotten.
    pub(crate) fn forgotten(&self) -> Revision {
        self.forgotten
    }

    pub(crate) fn note(&mut self, asked: PendingOperation, answer: A, revision: Revision) {
        if self.by_request.insert(asked, answer).is_none() {
            self.order.push_back((asked, revision));
        }
        if self.order.len() > MAX_REMEMBERED_ANSWERS
            && let Some((oldest, revision)) = self.order.pop_front()
        {
            self.by_request.remove(&oldest);
            self.forgotten = self.forgotten.max(revision);
        }
    }
}
