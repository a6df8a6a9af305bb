//! The leader's replication status for one source. It stays in memory, since it changes with each response.
//!
//! Invariant: a failure is shown until the failed work has succeeded, not merely until it is tried again.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use aspen_api::service::Member;
use aspen_api::{ApiError, ErrorCode};
use aspen_federation::limits::MAX_LISTED_CONFLICTS;
use aspen_federation::{Item, ItemKind, SourceState};
use net_types::lock;
use tokio::time::Instant;

use crate::limits::{MAX_STALE_TIME, SAVE_INTERVAL};
use crate::link::Link;
use crate::{Result, items};

/// The conflicts of a repository or a document, or why it was not copied.
pub(crate) type Outcome = Result<Vec<String>>;

pub(crate) struct Progress {
    member: Arc<dyn Member>,
    state: Mutex<State>,
}

pub(crate) struct State {
    pub(crate) link: Weak<Link>,
    /// Absent if the share has none.
    keys: Option<SourceState>,
    item_source: Option<SourceState>,
    error: Option<ApiError>,
    pub(crate) outcomes: BTreeMap<String, Outcome>,
    pub(crate) contact_ms: Option<u64>,
    pub(crate) current_ms: Option<u64>,
    /// When it began to fail.
    pub(crate) failing_since: Option<Instant>,
}

impl State {
    pub(crate) fn error(&self) -> Option<String> {
        let of_item = |(item, outcome): (_, &Outcome)| {
            outcome.as_ref().err().map(|it| format!("{item}: {}", it.message))
        };
        self.error
            .as_ref()
            .map(|it| it.message.clone())
            .or_else(|| self.outcomes.iter().find_map(of_item))
    }

    pub(crate) fn summary(&self) -> SourceState {
        match &self.error {
            Some(error) if error.code == ErrorCode::Unauthorized => SourceState::Ended,
            _ if self.error().is_some() => SourceState::Failing,
            _ => self.work(),
        }
    }

    fn work(&self) -> SourceState {
        let link = if self.link.strong_count() > 0 {
            SourceState::Current
        } else {
            SourceState::Connecting
        };
        [self.keys, self.item_source, Some(link)]
            .into_iter()
            .flatten()
            .max_by_key(|it| *it as u32)
            .unwrap_or(link)
    }
}

impl Progress {
    pub(crate) fn new(member: Arc<dyn Member>, items: &[Item]) -> Self {
        let state = State {
            link: Weak::new(),
            keys: items
                .iter()
                .any(|it| it.kind == ItemKind::Keys)
                .then_some(SourceState::Connecting),
            item_source: items.iter().find_map(items::scope_of).map(|_| SourceState::Connecting),
            error: None,
            outcomes: BTreeMap::new(),
            contact_ms: None,
            current_ms: None,
            failing_since: None,
        };
        Self { member, state: Mutex::new(state) }
    }

    pub(crate) fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&lock(&self.state))
    }

    /// Keeps a new leader from restarting the timeout of a source that has long been silent.
    pub(crate) fn continue_from(&self, contact_ms: u64) {
        if self.member.wall().0.saturating_sub(contact_ms)
            > (SAVE_INTERVAL + MAX_STALE_TIME).as_millis() as u64
        {
            lock(&self.state).failing_since = Instant::now().checked_sub(MAX_STALE_TIME);
        }
    }

    /// Notes an answer of the source.
    fn advance(&self, change: impl FnOnce(&mut State)) {
        let mut state = lock(&self.state);
        let now = self.member.wall().0;
        change(&mut state);
        state.contact_ms = Some(now);
        if state.work() != SourceState::Connecting {
            state.error = None;
        }
        state.failing_since =
            state.error().map(|_| state.failing_since.unwrap_or_else(Instant::now));
        if state.summary() == SourceState::Current {
            state.current_ms = Some(now);
        }
    }

    pub(crate) fn set_link(&self, link: &Arc<Link>) {
        self.advance(|state| state.link = Arc::downgrade(link));
    }

    pub(crate) fn set_keys(&self, now: SourceState) {
        self.advance(|state| state.keys = Some(now));
    }

    pub(crate) fn set_items(&self, now: SourceState) {
        self.advance(|state| state.item_source = Some(now));
    }

    pub(crate) fn set_outcome(&self, item: &Item, mut outcome: Outcome) {
        outcome.iter_mut().for_each(|conflicts| conflicts.truncate(MAX_LISTED_CONFLICTS));
        self.advance(|state| drop(state.outcomes.insert(item.to_string(), outcome)));
    }

    /// Notes the end of a link. Returns whether it had worked.
    pub(crate) fn fail(&self, error: ApiError) -> bool {
        let mut state = lock(&self.state);
        state.link = Weak::new();
        state.keys = state.keys.and(Some(SourceState::Connecting));
        state.item_source = state.item_source.and(Some(SourceState::Connecting));
        state.failing_since.get_or_insert_with(Instant::now);
        state.error.replace(error).is_none()
    }
}
