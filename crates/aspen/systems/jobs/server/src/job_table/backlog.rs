//! Loads parked jobs back into the leader's memory. A parked job exists only in the store.
//!
//! The job table does no I/O. At the start of a turn it names the parts of indexes that it needs, and the
//! engine reads them: first the jobs to load, and then the first entries of lines.
//!
//! Invariant: a job does not start while a parked job of its team, its lane or its line may come before it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use aspen_api::ApiError;
use aspen_api::codec::Wire;
use aspen_jobs::JobType;
use aspen_table::Hex;

use super::queue::Line;
use super::{JobTable, Rank, seconds};
use crate::indexes::{END, HEADS, Head, Index, Parked, Position, by_priority};
use crate::limits::JOB_HEAD_JOBS;
use crate::rows::{OPEN, Row};

/// What the leader knows of parked jobs.
pub(super) struct Backlog {
    /// [`JOB_HEAD_JOBS`], or fewer in tests.
    pub(super) head_jobs: usize,
    pub(super) heads: BTreeMap<Index, Head>,
    pub(super) sums: BTreeMap<(JobType, String), Parked>,
    /// Parked jobs that wait for other jobs.
    pub(super) dependents: u64,
    /// Loaded jobs that may have to be parked.
    pub(super) changed: BTreeSet<u64>,
    /// Lines and ages whose first entry may be unknown, and lines that may be empty.
    pub(super) unchecked: BTreeSet<Index>,
    /// The index that was read last. Indexes take turns, so that no team's backlog holds up another.
    last_read: Option<Index>,
}

impl Default for Backlog {
    fn default() -> Self {
        let (heads, sums, dependents, changed, unchecked, last_read) = Default::default();
        Self { head_jobs: JOB_HEAD_JOBS, heads, sums, dependents, changed, unchecked, last_read }
    }
}

impl Backlog {
    /// Ready jobs with one limit key that stay in memory.
    pub(super) fn lane_jobs(&self) -> usize {
        self.head_jobs.div_ceil(4)
    }
}

/// Asks for the first parked jobs of an index.
pub(crate) struct IndexRead {
    pub(crate) index: Index,
    pub(crate) from: Position,
    /// Jobs to load. The answer has one more if there is one, which tells where the index continues.
    pub(crate) jobs: usize,
    /// Jobs with a greater first half of their position stay parked.
    until: u64,
}

/// A job that was found in an index, and the bytes of its row.
pub(crate) type Entry = (Position, Row, usize);

fn position((Reverse(priority), number): Rank) -> Position {
    by_priority(priority, number)
}

/// How many of these ascending ranks are before a head.
fn count_ahead(
    ranks: impl DoubleEndedIterator<Item = Rank> + ExactSizeIterator,
    head: Head,
) -> usize {
    ranks.len() - ranks.rev().take_while(|rank| position(*rank) >= head.position()).count()
}

impl JobTable {
    /// Takes over a watched index from the store.
    pub(crate) fn load_head(&mut self, index: Index, head: Head) {
        if matches!(index, Index::Age { .. }) {
            self.backlog.unchecked.insert(index.clone());
        }
        self.backlog.heads.insert(index, head);
    }

    /// Changes the head of an index, or stops watching the index.
    pub(super) fn set_head(&mut self, index: Index, head: Option<Head>) {
        if let Some(head) = head {
            self.draft.set(&HEADS, &index, &head);
            self.backlog.heads.insert(index, head);
        } else if self.backlog.heads.remove(&index).is_some() {
            self.draft.delete(&HEADS, &index, 0);
        }
    }

    pub(crate) fn is_loaded(&self, number: u64) -> bool {
        self.open.contains_key(&number)
    }

    /// Whether a job is known to be unfinished: it is loaded, or its row was read.
    pub(super) fn is_open(&self, number: u64) -> bool {
        self.is_loaded(number) || self.draft.has(&OPEN, &Hex(number))
    }

    /// Loads a job if it is parked. Its row was read.
    pub(super) fn fetch(&mut self, number: u64) -> Result<(), ApiError> {
        if !self.is_loaded(number)
            && let Some(row) = self.draft.get(&OPEN, &Hex(number))?
        {
            let bytes = row.to_bytes().len();
            self.unpark(row, bytes);
        }
        Ok(())
    }

    /// The loaded jobs that start before the parked jobs of a team or a lane.
    fn ahead_of(&self, index: &Index, head: Head) -> usize {
        let count = || match index {
            Index::Ready { job_type, team, is_suspect } => {
                let team_queue = self.queues.get(job_type)?.team_queues.get(team)?;
                Some(count_ahead(
                    team_queue.candidates[usize::from(*is_suspect)].iter().copied(),
                    head,
                ))
            }
            Index::Lane { job_type, key } => {
                Some(count_ahead(self.queues.get(job_type)?.ready_in_lane(key)?, head))
            }
            _ => None,
        };
        count().unwrap_or(0)
    }

    /// The indexes with parked jobs that compete with a job.
    fn rivals(&self, number: u64) -> impl Iterator<Item = (&Index, &Head)> {
        let heads = &self.backlog.heads;
        let row = self.open.get(&number).filter(|_| !heads.is_empty()).map(|open| &open.row);
        let indexes = row.map(|row| [Some(Index::ready(row)), Index::lane(row)]);
        indexes.into_iter().flatten().filter_map(|index| heads.get_key_value(&index?))
    }

    /// Whether a ready job comes before all parked jobs of its team and its lane.
    pub(super) fn is_ahead(&self, rank: Rank) -> bool {
        self.rivals(rank.1).all(|(_, head)| position(rank) < head.position())
    }

    /// Whether a job that has started was the last of a head.
    pub(super) fn has_emptied_head(&self, number: u64) -> bool {
        self.rivals(number).any(|(index, head)| self.ahead_of(index, *head) == 0)
    }

    /// Has the next turn load the parked jobs that have waited for a finished job.
    pub(super) fn wake_successors(&mut self, row: &Row) {
        if self.backlog.dependents > 0 {
            self.set_head(Index::After { number: row.job.id.number }, Some(Head::at((0, 0), 0)));
        }
        if let Some(index) = Index::line(row)
            && let Some(line) = self.line(&index).filter(|line| line.parked_from < u64::MAX)
        {
            self.set_head(index, Some(Head::at((0, line.parked_from), 0)));
        }
    }

    /// Whether the next turn may make jobs ready that have waited for a finished job.
    pub(crate) fn has_successors_to_wake(&self) -> bool {
        let is_woken = |index: &Index| matches!(index, Index::After { .. } | Index::Line { .. });
        !self.unsettled.is_empty() || self.backlog.heads.keys().any(is_woken)
    }

    /// When the next parked job is due.
    pub(super) fn next_parked_ms(&self) -> Option<u64> {
        let due = self.backlog.heads.iter().filter(|(index, _)| matches!(index, Index::Due { .. }));
        due.map(|(_, head)| head.order).min()
    }

    /// The indexes from which jobs are to be loaded.
    pub(crate) fn wanted_indexes(&self, now_ms: u64) -> Vec<Index> {
        let wanted = self.backlog.heads.keys().filter_map(|index| self.refill_of(index, now_ms));
        let mut wanted: Vec<Index> = wanted.map(|read| read.index).collect();
        let served = wanted.partition_point(|index| Some(index) <= self.backlog.last_read.as_ref());
        wanted.rotate_left(served);
        wanted
    }

    /// The jobs to load from an index. A head is filled once it is half empty.
    pub(crate) fn refill_of(&self, index: &Index, now_ms: u64) -> Option<IndexRead> {
        let head = *self.backlog.heads.get(index)?;
        let batch = self.backlog.head_jobs.div_ceil(2);
        let below = |half| (self.ahead_of(index, head) < half).then_some((half, u64::MAX));
        let (jobs, until) = match index {
            Index::Ready { .. } => below(batch)?,
            Index::Lane { .. } => below(self.backlog.lane_jobs().div_ceil(2))?,
            Index::Due { .. } => (batch, now_ms),
            Index::Delayed {} => (batch, (u64::MAX - self.now_ms).checked_sub(1)?),
            Index::Line { .. } => (1, 0),
            Index::After { number } if seconds(&self.dependents, *number).nth(batch).is_none() => {
                (batch, 0)
            }
            Index::After { .. } | Index::Age { .. } => return None,
        };
        let from = head.position();
        let is_wanted = head.order <= until && head.position() < END;
        is_wanted.then(|| IndexRead { index: index.clone(), from, jobs, until })
    }

    /// Loads the jobs that were read, as far as the transaction has space, and at least one wanted job.
    pub(crate) fn refill(&mut self, read: IndexRead, found: Vec<Entry>) {
        let IndexRead { index, jobs, until, .. } = read;
        let mut next = END;
        for (count, (position, row, bytes)) in found.into_iter().enumerate() {
            if count == jobs || position.0 > until || count > 0 && !self.draft.can_load() {
                next = position;
                break;
            }
            self.unpark(row, bytes);
        }
        self.note_first(&index, next);
        let is_watched = index.is_counted() || next < END && matches!(index, Index::After { .. });
        let head = self.backlog.heads.get(&index).filter(|_| is_watched);
        self.set_head(index.clone(), head.map(|head| Head::at(next, head.jobs)));
        self.backlog.last_read = Some(index);
    }

    /// The indexes whose first entry has to be read.
    pub(crate) fn wanted_firsts(&self) -> impl Iterator<Item = IndexRead> {
        self.backlog.unchecked.iter().filter_map(|index| {
            let from = match index {
                Index::Age { .. } => self.backlog.heads.get(index)?.position(),
                _ => (0, self.line(index).filter(|line| !line.is_exact)?.parked_from),
            };
            Some(IndexRead { index: index.clone(), from, jobs: 0, until: 0 })
        })
    }

    /// Notes the first entry of a line or an age. That needs no write.
    pub(crate) fn note_first(&mut self, index: &Index, first: Position) {
        self.change_line(index, |line| (line.parked_from, line.is_exact) = (first.1, true));
        if let (Index::Age { .. }, Some(head)) = (index, self.backlog.heads.get_mut(index)) {
            *head = Head::at(first, head.jobs);
            self.backlog.unchecked.remove(index);
        }
    }

    /// Has this turn read the first entry of a line, although it may have no loaded job.
    pub(crate) fn want_line(&mut self, index: &Index) {
        self.change_line(index, |_| ());
    }

    fn line(&self, index: &Index) -> Option<&Line> {
        let Index::Line { job_type, key } = index else { return None };
        self.queues.get(job_type)?.lines.get(key)
    }

    /// Changes what is known of the parked jobs of a line. Ignores other indexes.
    pub(super) fn change_line(&mut self, index: &Index, change: impl FnOnce(&mut Line)) {
        let Index::Line { job_type, key } = index else { return };
        self.mark_first(job_type, Some(key), false);
        if let Some(queue) = self.queues.get_mut(job_type) {
            change(queue.line(key));
        }
        self.mark_first(job_type, Some(key), true);
        self.backlog.unchecked.insert(index.clone());
    }

    pub(super) fn forget_empty_lines(&mut self) {
        let Backlog { unchecked, heads, .. } = &mut self.backlog;
        let queues = &mut self.queues;
        unchecked.retain(|index| {
            let Index::Line { job_type, key } = index else { return heads.contains_key(index) };
            let Some(queue) = queues.get_mut(job_type) else { return false };
            if queue.lines.get(key).is_some_and(|line| line.jobs.is_empty()) {
                queue.lines.remove(key);
            }
            queue.lines.get(key).is_some_and(|line| !line.is_exact)
        });
    }

    /// Whether the next turn has rows to read, even without a request.
    pub(crate) fn wants_rows(&self) -> bool {
        !self.unsettled.is_empty()
            || self.wanted_firsts().next().is_some()
            || !self.wanted_indexes(self.now_ms).is_empty()
    }
}
