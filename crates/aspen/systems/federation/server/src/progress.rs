//! The leader's replication status for one source. It stays in memory, since it changes with each response.
//!
//! Invariants: a number that is not known is absent, never zero; a failure of the link is shown until all work
//! has had an answer again.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, Weak};

use aspen_api::service::Member;
use aspen_api::{ApiError, ErrorCode, Revision};
use aspen_federation::{ConflictList, Item, ItemKind, SourceState};
use net_types::lock;

use crate::catalog::Catalog;
use crate::large::Transfer;
use crate::link::Link;
use crate::listing::KINDS;
use crate::receipts::Receipt;

/// What has yet to arrive of the keys, the repositories or the documents.
#[derive(Clone)]
pub(crate) struct Backlog {
    pub(crate) state: SourceState,
    /// The source's last revision of which everything has arrived.
    pub(crate) through: Option<Revision>,
    /// All changes that the source made before this date have arrived.
    pub(crate) complete_ms: Option<u64>,
    pub(crate) bytes: Option<u64>,
    /// The transfers that run. `bytes` counts them in full.
    pub(crate) transfers: Vec<Arc<Transfer>>,
    pub(crate) error: Option<String>,
}

impl Backlog {
    pub(crate) const UNKNOWN: Self = Self {
        state: SourceState::Connecting,
        through: None,
        complete_ms: None,
        bytes: None,
        transfers: Vec::new(),
        error: None,
    };

    fn bytes_left(&self) -> Option<u64> {
        let received = self.transfers.iter().map(|it| it.meter.received.load(Relaxed)).sum();
        Some(self.bytes?.saturating_sub(received))
    }

    fn error(&self) -> Option<String> {
        self.error.clone().or_else(|| self.transfers.iter().find_map(|it| lock(&it.error).clone()))
    }
}

/// All backlogs of a source together. The default is for a source without a task.
#[derive(Default)]
pub(crate) struct Summary {
    pub(crate) state: Option<SourceState>,
    pub(crate) error: Option<String>,
    pub(crate) contact_ms: Option<u64>,
    pub(crate) complete_ms: Option<u64>,
    pub(crate) lag_revisions: Option<u64>,
    pub(crate) lag_bytes: Option<u64>,
    /// The number of repositories and documents that were left out.
    pub(crate) left_out: u64,
}

pub(crate) struct Progress {
    member: Arc<dyn Member>,
    state: Mutex<State>,
    /// One for each kind that the share has. They outlive links, so that finished work is not repeated.
    pub(crate) catalogs: Vec<(ItemKind, Mutex<Catalog>)>,
}

#[derive(Default)]
struct State {
    link: Weak<Link>,
    /// Absent if the share has none.
    keys: Option<Backlog>,
    /// The source's newest revision, as far as it is known.
    newest: Revision,
    contact_ms: Option<u64>,
    error: Option<ApiError>,
    /// Why the follower has stopped, and what it would lose.
    stopped: Option<(String, ConflictList)>,
}

impl Progress {
    pub(crate) fn new(member: Arc<dyn Member>, items: &[Item]) -> Self {
        let has = |kind: &ItemKind| items.iter().any(|item| item.kind == *kind);
        let state =
            State { keys: has(&ItemKind::Keys).then_some(Backlog::UNKNOWN), ..State::default() };
        let catalogs = KINDS.into_iter().filter(has).map(|kind| (kind, Mutex::default())).collect();
        Self { member, state: Mutex::new(state), catalogs }
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.member.wall().0
    }

    pub(crate) fn link(&self) -> Option<Arc<Link>> {
        lock(&self.state).link.upgrade()
    }

    pub(crate) fn keys_complete_ms(&self) -> Option<u64> {
        lock(&self.state).keys.as_ref()?.complete_ms
    }

    pub(crate) fn receipts(&self) -> Vec<Receipt> {
        let of_keys = lock(&self.state).keys.as_ref().map(|it| (ItemKind::Keys, it.through));
        let of_items =
            self.catalogs.iter().map(|(kind, it)| (*kind, lock(it).backlog(*kind).through));
        let all = of_keys.into_iter().chain(of_items);
        all.map(|(kind, through)| Receipt { kind, through: through.unwrap_or_default() }).collect()
    }

    pub(crate) fn summary(&self) -> Summary {
        let state = lock(&self.state);
        let of_items = self.catalogs.iter().map(|(kind, catalog)| lock(catalog).backlog(*kind));
        let all: Vec<_> = state.keys.clone().into_iter().chain(of_items).collect();
        let is_linked = state.link.strong_count() > 0;
        let of_link = if is_linked { SourceState::Current } else { SourceState::Connecting };
        let work = all.iter().map(|it| it.state).fold(of_link, SourceState::max);
        let error = state
            .error
            .as_ref()
            .map(|it| it.message.clone())
            .or_else(|| all.iter().find_map(Backlog::error));
        let (shown, error) = match (&state.error, &state.stopped) {
            (Some(ended), _) if ended.code == ErrorCode::Unauthorized => {
                (SourceState::Ended, error)
            }
            (_, Some((why, _))) => (SourceState::Stopped, Some(why.clone())),
            _ if error.is_some() => (SourceState::Failing, error),
            _ => (work, None),
        };
        // An absent value is the least, so one unknown backlog makes the whole unknown.
        let behind = || all.iter().filter(|it| it.state != SourceState::Current);
        let through = behind().map(|it| it.through).min().unwrap_or(Some(state.newest));
        let is_known = work != SourceState::Connecting;
        Summary {
            state: Some(shown),
            error,
            contact_ms: state.contact_ms,
            complete_ms: behind().map(|it| it.complete_ms).min().unwrap_or(state.contact_ms),
            lag_revisions: through
                .filter(|_| is_known)
                .map(|it| state.newest.0.saturating_sub(it.0)),
            lag_bytes: behind()
                .try_fold(0, |sum: u64, it| Some(sum.saturating_add(it.bytes_left()?)))
                .filter(|_| is_known),
            left_out: self.catalogs.iter().map(|(_, it)| lock(it).left_out.len() as u64).sum(),
        }
    }

    /// Adds what a stopped follower would lose, and the items that were left out.
    pub(crate) fn list_conflicts(&self, source: &str, list: &mut ConflictList) {
        if let Some((_, losses)) = &lock(&self.state).stopped {
            losses.conflicts.iter().for_each(|loss| list.add(source, &loss.what, &loss.why));
            list.is_truncated |= losses.is_truncated;
        }
        for (kind, catalog) in &self.catalogs {
            for (name, why) in &lock(catalog).left_out {
                list.add(source, &format!("{} {name}", kind.name()), why);
            }
        }
    }

    /// Notes an answer of the source, which has this revision or a later one.
    pub(crate) fn heard(&self, newest: Revision) {
        let mut state = lock(&self.state);
        state.contact_ms = Some(self.now_ms());
        state.newest = state.newest.max(newest);
        let has_keys = state.keys.as_ref().is_none_or(|keys| keys.state != SourceState::Connecting);
        if has_keys && self.catalogs.iter().all(|(_, catalog)| lock(catalog).has_answer) {
            state.error = None;
        }
    }

    pub(crate) fn set_link(&self, link: &Arc<Link>, newest: Revision) {
        let mut state = lock(&self.state);
        state.link = Arc::downgrade(link);
        state.stopped = None;
        drop(state);
        self.heard(newest);
    }

    pub(crate) fn set_keys(&self, backlog: Backlog, newest: Revision) {
        lock(&self.state).keys = Some(backlog);
        self.heard(newest);
    }

    /// Notes that the source has gone back in time. Returns whether that is news.
    pub(crate) fn stop(&self, source: &str, losses: ConflictList) -> bool {
        let count = format!(
            "{}{}",
            losses.conflicts.len(),
            if losses.is_truncated { " or more" } else { "" }
        );
        let why = format!(
            "the source has gone back in time. Keys and refs that would be lost here: {count}. List them with \"aspen \
             federation conflicts {source}\". To accept the loss: aspen federation resume {source} --accept-loss"
        );
        let mut state = lock(&self.state);
        state.contact_ms = Some(self.now_ms());
        state.error = None;
        state.stopped.replace((why, losses)).is_none()
    }

    /// Notes the end of a link. Returns whether it had worked.
    pub(crate) fn fail(&self, error: ApiError) -> bool {
        let mut state = lock(&self.state);
        state.link = Weak::new();
        if let Some(keys) = &mut state.keys {
            *keys = Backlog { complete_ms: keys.complete_ms, ..Backlog::UNKNOWN };
        }
        self.catalogs.iter().for_each(|(_, catalog)| lock(catalog).disconnect());
        state.error.replace(error).is_none() && state.stopped.is_none()
    }
}
