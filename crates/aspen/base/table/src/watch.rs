//! Watches a table: delivers all rows first, then each change.
//!
//! Invariant: a reader that applies all updates in order has the rows of the last [`Update::Current`].

use core::time::Duration;

use aspen_api::kv::{Consistency, Item, ReadChanges, ScanKeys};
use aspen_api::limits::MAX_WATCH_WAIT;
use aspen_api::{ApiError, ErrorCode, Key, KeyRange, KeyValueStore, Request, Revision};
use net_types::Backoff;
use tokio::time::{Instant, sleep_until};

use crate::any_store::AnyStore;
use crate::limits::WATCH_PAUSES;

/// The next step of a [`Watch`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Update<T> {
    /// All rows follow, so forget the known rows. This comes first, and again if the store has discarded
    /// changes that the watch had not read. To serve the old rows meanwhile, replace them at the next
    /// `Current`.
    Reset,
    /// Some of all rows, or rows that have changed.
    Rows(Vec<T>),
    /// All changes up to this revision were delivered.
    Current(Revision),
    /// The store cannot be read, so the known rows may be old. The watch tries again by itself.
    Failed(ApiError),
}

enum Stage {
    Start,
    Scanning(ScanKeys),
    /// The rows up to this revision were delivered, and `Current` is due.
    Delivered(Revision),
    Following(Revision),
}

type Decode<T> = Box<dyn Fn(Key, Option<Item>) -> Option<T> + Send + Sync>;

/// Follows a range of keys, through changes of the leader, outages and compactions.
/// [`Scan::watch`](crate::Scan::watch) makes one for the rows of a table.
pub struct Watch<T> {
    reader: Reader,
    decode: Decode<T>,
    /// Whether [`Watch::changed`] has seen a change that it has not reported yet.
    has_news: bool,
}

struct Reader {
    store: AnyStore,
    first: ScanKeys,
    stage: Stage,
    backoff: Backoff,
    wait: Duration,
    paused_until: Option<Instant>,
    /// Whether the last wait for changes was cancelled, or has failed.
    was_interrupted: bool,
}

impl<T> Watch<T> {
    /// Follows any keys, such as those of several tables that change together. `decode` gets no item for a
    /// deleted key, and returns `None` to skip a key.
    pub fn new(
        store: AnyStore,
        range: KeyRange,
        decode: impl Fn(Key, Option<Item>) -> Option<T> + Send + Sync + 'static,
    ) -> Self {
        let first = ScanKeys::newest(range);
        let backoff = Backoff::new(WATCH_PAUSES);
        let reader = Reader {
            store,
            first,
            stage: Stage::Start,
            backoff,
            wait: MAX_WATCH_WAIT,
            paused_until: None,
            was_interrupted: false,
        };
        Self { reader, decode: Box::new(decode), has_news: false }
    }

    /// How fresh the rows after a [`Update::Reset`] must be; linearizable unless it is set. Changes always come
    /// from the nearest member.
    #[must_use]
    pub fn consistency(mut self, consistency: Consistency) -> Self {
        self.reader.first.consistency = consistency;
        self
    }

    /// Delivers an [`Update::Current`] this often while no row changes, instead of once a minute.
    #[must_use]
    pub fn progress_every(mut self, interval: Duration) -> Self {
        self.reader.wait = interval.min(MAX_WATCH_WAIT);
        self
    }

    /// Begins with the changes after a revision, for a reader that has kept the rows up to it.
    #[must_use]
    pub fn after(mut self, revision: Revision) -> Self {
        self.reader.stage = Stage::Following(revision);
        self
    }

    /// Waits until the rows may have changed, for a reader that then reads them itself. The first call returns
    /// once the store answers. It is safe to cancel.
    pub async fn changed(&mut self) {
        loop {
            match self.next().await {
                Update::Reset => self.has_news = true,
                Update::Rows(rows) => self.has_news |= !rows.is_empty(),
                Update::Current(_) if core::mem::take(&mut self.has_news) => return,
                Update::Current(_) => {}
                Update::Failed(error) => tracing::debug!(%error, "cannot follow rows; retrying"),
            }
        }
    }

    /// Waits for the next update. It is safe to cancel.
    pub async fn next(&mut self) -> Update<T> {
        match self.reader.next().await {
            Update::Reset => Update::Reset,
            Update::Rows(rows) => {
                let rows = rows.into_iter().filter_map(|(key, item)| (self.decode)(key, item));
                Update::Rows(rows.collect())
            }
            Update::Current(revision) => Update::Current(revision),
            Update::Failed(error) => Update::Failed(error),
        }
    }
}

impl Reader {
    async fn next(&mut self) -> Update<(Key, Option<Item>)> {
        if let Some(end) = self.paused_until {
            sleep_until(end).await;
            self.paused_until = None;
        }
        let error = match self.step().await {
            Ok(update) => return update,
            Err(error) => error,
        };
        // The token of a scan ends with its revision, and may be unknown to another member.
        let is_begun = matches!(&self.stage, Stage::Scanning(scan) if *scan != self.first);
        if error.code == ErrorCode::Compacted && matches!(self.stage, Stage::Following(_)) {
            self.stage = Stage::Scanning(self.first.clone());
            return Update::Reset;
        } else if is_begun {
            self.stage = Stage::Start;
        }
        self.paused_until = Some(Instant::now() + self.backoff.pause());
        Update::Failed(error)
    }

    /// Moves past the changes of other keys. An interrupted wait loses its progress, so a watch that is
    /// interrupted often would read all changes of the store again each time.
    async fn skip_foreign_changes(&mut self) -> Result<(), ApiError> {
        while self.was_interrupted
            && let Stage::Following(revision) = self.stage
        {
            let read = ReadChanges::since(self.first.range.clone(), Revision(revision.0 + 1));
            let page = self.store.changes(ReadChanges { limit: Some(1), ..read }).await?;
            if page.changes.is_empty() {
                self.stage = Stage::Following(page.up_to.max(revision));
            }
            self.was_interrupted = page.changes.is_empty() && page.up_to < page.revision;
        }
        Ok(())
    }

    /// The stage changes only after the last `await`, so that a cancelled step is simply repeated.
    async fn step(&mut self) -> Result<Update<(Key, Option<Item>)>, ApiError> {
        self.skip_foreign_changes().await?;
        let (stage, update) = match &self.stage {
            Stage::Start => (Stage::Scanning(self.first.clone()), Update::Reset),
            Stage::Scanning(scan) => {
                let page = self.store.scan(scan.clone()).await?;
                let stage =
                    scan.next(&page).map_or(Stage::Delivered(page.revision), Stage::Scanning);
                let rows = page.entries.into_iter().map(|entry| (entry.key, Some(entry.item)));
                (stage, Update::Rows(rows.collect()))
            }
            Stage::Delivered(revision) => {
                self.backoff.reset();
                (Stage::Following(*revision), Update::Current(*revision))
            }
            Stage::Following(revision) => {
                let read = ReadChanges::since(self.first.range.clone(), Revision(revision.0 + 1));
                let wait_ms = self.wait.as_millis() as u64;
                self.was_interrupted = true;
                let page = self.store.changes(ReadChanges { wait_ms, ..read }).await?;
                self.was_interrupted = false;
                let rows = page.changes.into_iter().map(|change| (change.key, change.item));
                // A member that lags has not reached the known revision yet.
                (Stage::Delivered(page.up_to.max(*revision)), Update::Rows(rows.collect()))
            }
        };
        self.stage = stage;
        Ok(update)
    }
}
