//! Evicts (*parks*) jobs from the leader's memory after each batch of requests. `backlog.rs` loads them again.
//!
//! A type with few jobs parks none, so it pays for no index.
//!
//! Invariants: a running job is loaded; counts and quotas include parked jobs; a job is parked behind another
//! job only while that job is unfinished, so the end of that job loads it again.

use aspen_jobs::{JobStatus, JobType};
use aspen_table::Hex;
use bytes::Bytes;

use super::{JobTable, Open, lane_of, storage};
use crate::indexes::{ENTRIES, Head, Index, LOADED, PARKED, Parked, Parking, Position, entries};
use crate::rows::{self, OPEN, Row};

/// What to do about a job that has changed.
enum Verdict {
    Keep,
    /// The next turn reads what the decision needs.
    Later,
    /// Park this job: the changed job, or a job that it has pushed out of a head.
    Park(u64, Parking),
}

fn add(sum: &mut u64, amount: u64, is_added: bool) {
    *sum = if is_added { sum.saturating_add(amount) } else { sum.saturating_sub(amount) };
}

impl JobTable {
    /// Parks the jobs that are not needed soon. Returns false if the transaction had no space for all of them.
    pub(crate) fn park_surplus(&mut self) -> bool {
        let mut later = Vec::new();
        while let Some(&number) = self.backlog.changed.last() {
            match self.verdict(number).unwrap_or(Verdict::Keep) {
                Verdict::Keep => _ = self.backlog.changed.pop_last(),
                Verdict::Later => later.extend(self.backlog.changed.pop_last()),
                Verdict::Park(..) if !self.draft.can_park() => break,
                Verdict::Park(number, parking) => self.park(number, parking),
            }
        }
        let is_done = self.backlog.changed.is_empty();
        self.backlog.changed.extend(later);
        self.forget_empty_lines();
        is_done
    }

    fn verdict(&self, number: u64) -> Option<Verdict> {
        let open = self.open.get(&number)?;
        let row = &open.row;
        let status = open.row.job.status;
        if self.queues.get(&row.job.id.job_type)?.loaded(status) <= self.backlog.head_jobs as u64 {
            return None;
        }
        let park = Verdict::Park(number, Parking::Ready);
        match status {
            JobStatus::Pending => self.verdict_on_pending(row),
            JobStatus::Waiting if row.awaited.iter().any(|job| self.unsettled.contains(job)) => {
                Some(Verdict::Later)
            }
            JobStatus::Waiting => Some(park),
            // The correction for a clock that was set back is in memory alone.
            JobStatus::Scheduled | JobStatus::Retrying => {
                (open.early_ms == 0 && open.due_ms() > self.now_ms).then_some(park)
            }
            _ => None,
        }
    }

    fn verdict_on_pending(&self, row: &Row) -> Option<Verdict> {
        let queue = self.queues.get(&row.job.id.job_type)?;
        let number = row.job.id.number;
        if let Some(line) = row.order_key().and_then(|key| queue.lines.get(&*key)) {
            if line.oldest_known().is_some_and(|oldest| oldest < number) {
                return Some(Verdict::Park(number, Parking::Line));
            }
            if !line.is_exact {
                return Some(Verdict::Later);
            }
        }
        // A lane with an index keeps its head. Otherwise all its jobs would move to the other index.
        let may_leave = |number: &u64| {
            let lane = self.open.get(number).and_then(|open| Index::lane(&open.row));
            lane.is_none_or(|lane| !self.backlog.heads.contains_key(&lane))
        };
        let surplus = queue.team_queues.get(&row.team)?.candidates.iter().flat_map(|candidates| {
            candidates.iter().rev().take(candidates.len().saturating_sub(self.backlog.head_jobs))
        });
        if let Some(last) = surplus.map(|(_, number)| *number).find(may_leave) {
            return Some(Verdict::Park(last, Parking::Ready));
        }
        let mut lane = queue.ready_in_lane(&lane_of(row)?)?;
        let is_long = lane.len() > self.backlog.lane_jobs();
        lane.next_back().filter(|_| is_long).map(|(_, last)| Verdict::Park(last, Parking::Lane))
    }

    fn park(&mut self, number: u64, parking: Parking) {
        let Some(mut open) = self.take_out(number) else { return };
        open.row.parking = parking;
        open.bytes = self.draft.set(&OPEN, &Hex(number), &open.row);
        self.draft.delete(&LOADED, &Hex(number), 0);
        for (index, position) in entries(&open.row) {
            self.add_entry(index, position);
        }
        self.sum_parked(&open, true);
    }

    /// Takes a parked job into memory. Its row has so many bytes.
    pub(super) fn unpark(&mut self, row: Row, bytes: usize) {
        let early_ms = row.delayed_ms.saturating_sub(self.now_ms);
        let open = Box::new(Open { bytes, early_ms, ..Open::new(row) });
        self.list_as_loaded(open.row.job.id.number);
        for (index, position) in entries(&open.row) {
            self.remove_entry(index, position);
        }
        self.sum_parked(&open, false);
        self.enter(open);
    }

    /// Has the next leader load a job.
    pub(super) fn list_as_loaded(&mut self, number: u64) {
        self.draft.set(&LOADED, &Hex(number), &Bytes::new());
    }

    fn add_entry(&mut self, index: Index, position: Position) {
        self.draft.set(&ENTRIES, &index.entry(position), &Bytes::new());
        self.change_line(&index, |line| line.parked_from = line.parked_from.min(position.1));
        let new = index.is_counted().then(|| Head::at(position, 0));
        if let Some(head) = self.backlog.heads.get(&index).copied().or(new) {
            let jobs = head.jobs + u64::from(index.is_counted());
            self.set_head(index, Some(Head::at(head.position().min(position), jobs)));
        }
    }

    fn remove_entry(&mut self, index: Index, position: Position) {
        self.draft.delete(&ENTRIES, &index.entry(position), 0);
        self.change_line(&index, |line| line.is_exact &= line.parked_from != position.1);
        if let Some(&head) = self.backlog.heads.get(&index).filter(|_| index.is_counted()) {
            if matches!(index, Index::Age { .. }) && head.position() == position {
                self.backlog.unchecked.insert(index.clone());
            }
            self.set_head(index, (head.jobs > 1).then(|| Head { jobs: head.jobs - 1, ..head }));
        }
    }

    /// Takes over the sums of parked jobs from the store, before the loaded jobs.
    pub(crate) fn load_parked(&mut self, job_type: JobType, parked: Parked) {
        self.count_parked(&job_type, &parked, true);
        self.backlog.sums.insert((job_type, rows::team_name(&parked.team)), parked);
    }

    /// Adds a job to the stored sums, or removes it from them.
    fn sum_parked(&mut self, Open { row, bytes, .. }: &Open, is_in: bool) {
        let one = Parked {
            team: row.team.clone(),
            counts: JobStatus::ALL.iter().map(|it| u64::from(*it == row.job.status)).collect(),
            row_bytes: *bytes as u64,
            stored_bytes: storage::open_bytes(row, *bytes) as u64,
        };
        self.count_parked(&row.job.id.job_type, &one, is_in);
        let key = (row.job.id.job_type.clone(), rows::team_name(&row.team));
        let sums = &mut self.backlog.sums;
        let sum = sums.remove(&key).map(|mut sum| {
            sum.counts.iter_mut().zip(&one.counts).for_each(|(sum, one)| add(sum, *one, is_in));
            add(&mut sum.row_bytes, one.row_bytes, is_in);
            add(&mut sum.stored_bytes, one.stored_bytes, is_in);
            sum
        });
        match sum.or(is_in.then_some(one)).filter(|sum| sum.counts.iter().any(|jobs| *jobs > 0)) {
            Some(sum) => {
                self.draft.set(&PARKED, &key, &sum);
                sums.insert(key, sum);
            }
            None => self.draft.delete(&PARKED, &key, 0),
        }
    }

    fn count_parked(&mut self, job_type: &JobType, parked: &Parked, is_in: bool) {
        let Parked { team, counts, row_bytes, stored_bytes } = parked;
        self.quotas.jobs.count(team, counts.iter().sum::<u64>() as usize, is_in);
        self.quotas.bytes.count(team, *row_bytes as usize, is_in);
        self.quotas.stored.count(team, *stored_bytes as usize, is_in);
        let waiting = counts.get(JobStatus::Waiting as usize).copied().unwrap_or(0);
        add(&mut self.backlog.dependents, waiting, is_in);
        let queue = self.queue_of(job_type, team);
        for sums in [&mut queue.counts, &mut queue.parked] {
            sums.iter_mut().zip(counts).for_each(|(sum, jobs)| add(sum, *jobs, is_in));
        }
    }
}
