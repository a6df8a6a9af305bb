//! The state machine of one consumer group: which consumer gets which event, and when. It has no I/O and no
//! clock.
//!
//! A retry travels alone. If a consumer dies with a whole batch, it is unknown which event has killed it, so
//! none of them becomes a dead letter. The next attempts show it.
//!
//! Invariant: each row is in exactly one of `ready`, `delayed`, `held`, `lent`, `blocked` and `dead`.

mod lending;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use net_types::Backoff;

use super::protocol::{Batch, DeadLetter, GroupOptions, GroupStatus, Outcome, Receipt, Stored};
use super::state::{Change, Header, Row, Stage};
use crate::limits::{MAX_DEAD_LETTERS, MAX_FETCH_BYTES, MAX_REASON_BYTES, MAX_UNACKNOWLEDGED};

/// One consumer group.
#[derive(Default)]
pub(super) struct Group {
    pub(super) header: Header,
    rows: BTreeMap<u64, Row>,
    ready: BTreeSet<u64>,
    /// By the time of the retry.
    delayed: BTreeSet<(u64, u64)>,
    /// By member and batch.
    held: BTreeSet<(u64, u64, u64)>,
    /// By the end of the loan.
    lent: BTreeSet<(u64, u64)>,
    /// For each key, the event that its other events wait for.
    owners: BTreeMap<u64, u64>,
    /// By key.
    blocked: BTreeSet<(u64, u64)>,
    dead: BTreeSet<u64>,
    /// The header as it is stored. `None` if the stored rows do not count either.
    saved: Option<Header>,
    dirty: Vec<u64>,
}

impl Group {
    /// A group with the default settings.
    pub(super) fn new(next: u64, now_ms: u64) -> Self {
        // Receipts of an earlier group with this name must not count.
        let last_batch = now_ms * 1_000;
        let header = Header {
            max_attempts: 10,
            backoff_ms: 1_000,
            max_backoff_ms: 60_000,
            last_batch,
            created_ms: now_ms,
            ..Header::default()
        };
        let mut group = Self { header, ..Self::default() };
        group.reset(next);
        group
    }

    pub(super) fn restore(header: Header, rows: BTreeMap<u64, Row>) -> Self {
        let mut group = Self { saved: Some(header.clone()), header, ..Self::default() };
        let mut rows: Vec<Row> = rows.into_values().collect();
        // An event that has begun owns its key, even before a retried dead letter.
        rows.sort_by_key(|row| row.stage == Stage::Ready {});
        rows.into_iter().for_each(|row| group.insert(row));
        group.dirty.clear();
        group
    }

    /// Continues at an event. Dead letters before it stay.
    pub(super) fn reset(&mut self, next: u64) {
        let header = Header {
            next,
            start: next,
            delivered_until: next,
            reset_batch: self.header.last_batch,
            trimmed: 0,
            unreported: 0,
            ..self.header.clone()
        };
        let mut rows = std::mem::take(&mut self.rows);
        rows.retain(|seq, _| *seq < next && self.dead.contains(seq));
        *self = Self { saved: None, ..Self::restore(header, rows) };
    }

    fn insert(&mut self, row: Row) {
        let seq = row.seq;
        match (&row.stage, row.key) {
            (Stage::Dead { .. }, _) => self.dead.insert(seq),
            (_, Some(key)) if *self.owners.entry(key).or_insert(seq) != seq => {
                self.blocked.insert((key, seq))
            }
            (Stage::Ready {}, _) => self.ready.insert(seq),
            (Stage::Delayed { until_ms }, _) => self.delayed.insert((*until_ms, seq)),
            (Stage::Held { member, batch, .. }, _) => self.held.insert((*member, *batch, seq)),
            (Stage::Lent { until_ms }, _) => self.lent.insert((*until_ms, seq)),
        };
        self.dirty.push(seq);
        self.rows.insert(seq, row);
    }

    /// Takes a row out. It still owns its key.
    fn take(&mut self, seq: u64) -> Option<Row> {
        let row = self.rows.remove(&seq)?;
        match row.stage {
            Stage::Dead { .. } => self.dead.remove(&seq),
            Stage::Ready {} => {
                self.ready.remove(&seq)
                    || row.key.is_some_and(|key| self.blocked.remove(&(key, seq)))
            }
            Stage::Delayed { until_ms } => self.delayed.remove(&(until_ms, seq)),
            Stage::Held { member, batch, .. } => self.held.remove(&(member, batch, seq)),
            Stage::Lent { until_ms } => self.lent.remove(&(until_ms, seq)),
        };
        Some(row)
    }

    /// Lets the next event of a row's key begin.
    fn finish(&mut self, row: &Row) {
        self.dirty.push(row.seq);
        let Some(key) = row.key.filter(|key| self.owners.get(key) == Some(&row.seq)) else {
            return;
        };
        self.owners.remove(&key);
        let next = self.blocked.range((key, 0)..=(key, u64::MAX)).next().copied();
        if let Some(next) = next.and_then(|(_, seq)| self.take(seq)) {
            self.insert(next);
        }
    }

    pub(super) fn has_capacity(&self) -> bool {
        self.rows.len() - self.dead.len() < self.max_pending() && self.dead.len() < MAX_DEAD_LETTERS
    }

    fn max_pending(&self) -> usize {
        match self.header.max_pending {
            0 => MAX_UNACKNOWLEDGED,
            count => MAX_UNACKNOWLEDGED.min(count as usize),
        }
    }

    /// All its events before this one are acknowledged.
    pub(super) fn acknowledged(&self) -> u64 {
        self.rows.keys().next().copied().unwrap_or(self.header.next)
    }

    /// The events that it has read, and that are not acknowledged.
    pub(super) fn unacknowledged(&self) -> BTreeSet<u64> {
        self.rows.keys().copied().collect()
    }

    /// The ready events that have had no attempt.
    pub(super) fn undelivered(&self) -> u64 {
        let is_new = |seq: &&u64| self.rows.get(seq).is_some_and(|row| row.attempts == 0);
        (self.ready.iter().filter(is_new).count() + self.blocked.len()) as u64
    }

    pub(super) fn ready(&self) -> usize {
        self.ready.len()
    }

    /// Adds an event that was read from the log.
    pub(super) fn add(&mut self, seq: u64, key: Option<u64>, bytes: usize) {
        self.insert(Row { seq, key, bytes: bytes as u64, attempts: 0, stage: Stage::Ready {} });
    }

    /// Gives up all events before one, and counts those that were unfinished.
    pub(super) fn skip(&mut self, before: u64) {
        for seq in self.rows.range(..before).map(|(seq, _)| *seq).collect::<Vec<_>>() {
            self.end_attempt(seq, Outcome::Trimmed, 0);
        }
        self.count_trimmed(before.saturating_sub(self.header.next));
        self.header.next = self.header.next.max(before);
    }

    pub(super) fn count_trimmed(&mut self, count: u64) {
        self.header.trimmed += count;
        self.header.unreported += count;
    }

    /// Ends the loans and the delays whose time has come. Returns when the next one ends.
    pub(super) fn wake(&mut self, now_ms: u64) -> Option<u64> {
        let loan_ends = self.end_loans(now_ms);
        self.end_delays(now_ms).into_iter().chain(loan_ends).min()
    }

    fn end_delays(&mut self, now_ms: u64) -> Option<u64> {
        loop {
            let (until_ms, seq) = *self.delayed.first()?;
            if until_ms > now_ms {
                return Some(until_ms);
            }
            let row = self.take(seq)?;
            self.insert(Row { stage: Stage::Ready {}, ..row });
        }
    }

    /// Gives a consumer up to `count` ready events, without their data.
    pub(super) fn assign(&mut self, member: u64, count: usize) -> Batch {
        let mut bytes = 0;
        let is_first_attempt = |row: &&Row| {
            let fits = bytes < MAX_FETCH_BYTES as u64;
            bytes += row.bytes;
            fits && row.attempts == 0
        };
        let rows = self.ready.iter().take(count).filter_map(|seq| self.rows.get(seq));
        let count = rows.take_while(is_first_attempt).count().max(1);
        self.header.last_batch += 1;
        let batch = self.header.last_batch;
        let events =
            self.deliver(count, |_, _| Stage::Held { member, batch, is_alone: count == 1 });
        Batch { number: batch, lost: std::mem::take(&mut self.header.unreported), events }
    }

    /// Begins the next attempt of the first ready events. `stage` gets the number of that attempt.
    fn deliver(
        &mut self,
        count: usize,
        stage: impl Fn(&Header, u32) -> Stage,
    ) -> Vec<(u64, u32, Option<Stored>)> {
        let mut events = Vec::with_capacity(count);
        while events.len() < count
            && let Some(row) = self.ready.first().copied().and_then(|seq| self.take(seq))
        {
            let attempts = row.attempts.saturating_add(1);
            events.push((row.seq, attempts, None));
            self.header.deliveries += 1;
            self.header.delivered_until = self.header.delivered_until.max(row.seq + 1);
            self.insert(Row { attempts, stage: stage(&self.header, attempts), ..row });
        }
        events
    }

    pub(super) fn settle(&mut self, receipt: Receipt, outcome: Outcome, now_ms: u64) {
        let is_current =
            |row: &Row| matches!(row.stage, Stage::Held { batch, .. } if batch == receipt.batch);
        // A late acknowledgement counts, since the work is done.
        let counts = if outcome == Outcome::Ack {
            receipt.batch > self.header.reset_batch
        } else {
            self.rows.get(&receipt.seq).is_some_and(is_current)
        };
        if counts {
            self.end_attempt(receipt.seq, outcome, now_ms);
        }
    }

    fn end_attempt(&mut self, seq: u64, outcome: Outcome, now_ms: u64) {
        let Some(row) = self.take(seq) else { return };
        let Header { max_attempts, backoff_ms, max_backoff_ms, .. } = self.header;
        match outcome {
            Outcome::Ack => self.finish(&row),
            Outcome::Trimmed => {
                self.count_trimmed(1);
                self.finish(&row);
            }
            Outcome::Release => {
                self.insert(Row {
                    attempts: row.attempts.saturating_sub(1),
                    stage: Stage::Ready {},
                    ..row
                });
            }
            Outcome::Retry { delay_ms, .. } if max_attempts == 0 || row.attempts < max_attempts => {
                let range = [backoff_ms, max_backoff_ms.max(backoff_ms)].map(Duration::from_millis);
                let backoff =
                    Backoff::new(range.into()).after(row.attempts.saturating_sub(1)).pause();
                let until_ms =
                    now_ms.saturating_add(delay_ms.unwrap_or(backoff.as_millis() as u64));
                self.insert(Row { stage: Stage::Delayed { until_ms }, ..row });
            }
            Outcome::Retry { reason, .. } | Outcome::Reject(reason) => {
                let reason = reason[..reason.floor_char_boundary(MAX_REASON_BYTES)].to_owned();
                self.finish(&row);
                self.insert(Row { stage: Stage::Dead { reason }, ..row });
            }
        }
    }

    /// The events of a consumer that came after a batch.
    pub(super) fn held_after(&self, member: u64, batch: u64) -> Vec<Receipt> {
        let held = self.held.range((member, batch, u64::MAX)..=(member, u64::MAX, u64::MAX));
        held.map(|&(_, batch, seq)| Receipt { seq, batch }).collect()
    }

    /// The consumers that have events, with repetitions.
    pub(super) fn holders(&self) -> impl Iterator<Item = u64> {
        self.held.iter().map(|(member, ..)| *member)
    }

    /// Gives the events of a lost consumer to the others.
    pub(super) fn expire(&mut self, member: u64, now_ms: u64) {
        for receipt in self.held_after(member, 0) {
            let stage = self.rows.get(&receipt.seq).map(|row| &row.stage);
            if matches!(stage, Some(Stage::Held { is_alone: true, .. })) {
                let reason = "its consumer died or was cut off".to_owned();
                self.settle(receipt, Outcome::Retry { delay_ms: Some(0), reason }, now_ms);
            } else if let Some(row) = self.take(receipt.seq) {
                self.insert(Row { stage: Stage::Ready {}, ..row });
            }
        }
    }

    pub(super) fn dead_letters(&self) -> Vec<DeadLetter> {
        let letter = |row: &Row| {
            let Stage::Dead { reason } = &row.stage else { return None };
            Some(DeadLetter { sequence: row.seq, attempts: row.attempts, reason: reason.clone() })
        };
        self.rows.values().filter_map(letter).collect()
    }

    /// Retries or drops one dead letter, or all. Returns how many.
    pub(super) fn clear_dead(&mut self, only: Option<u64>, should_retry: bool) -> u64 {
        let chosen: Vec<u64> =
            self.dead.range(only.unwrap_or(0)..=only.unwrap_or(u64::MAX)).copied().collect();
        for seq in &chosen {
            match self.take(*seq) {
                Some(row) if should_retry => {
                    self.insert(Row { attempts: 0, stage: Stage::Ready {}, ..row });
                }
                _ => self.dirty.push(*seq),
            }
        }
        chosen.len() as u64
    }

    /// The status, without the events that the group has not read.
    pub(super) fn status(&self, name: &str, consumers: usize) -> GroupStatus {
        let Header { subject, max_attempts, backoff_ms, max_backoff_ms, next, trimmed, .. } =
            self.header.clone();
        let due =
            self.ready.iter().filter(|seq| self.rows.get(seq).is_some_and(|row| row.attempts > 0));
        GroupStatus {
            group: name.to_owned(),
            options: GroupOptions {
                subject: Some(subject).filter(|subject| !subject.is_empty()),
                max_attempts: Some(max_attempts),
                backoff_ms: Some(backoff_ms),
                max_backoff_ms: Some(max_backoff_ms),
                max_pending: Some(self.max_pending() as u64),
                ack_timeouts_ms: Some(self.header.ack_timeouts_ms.clone()),
                acks_earlier: Some(self.header.acks_earlier),
                idle_timeout_ms: Some(self.header.idle_timeout_ms),
                notes: Some(self.header.notes.clone()),
            },
            position: self
                .rows
                .keys()
                .copied()
                .find(|seq| !self.dead.contains(seq))
                .unwrap_or(next),
            next,
            lag: (self.rows.len() - self.dead.len()) as u64,
            consumers: consumers as u64,
            in_flight: (self.held.len() + self.lent.len()) as u64,
            retrying: (self.delayed.len() + due.count()) as u64,
            dead_letters: self.dead.len() as u64,
            trimmed,
            undelivered: self.undelivered(),
            redelivered: self
                .rows
                .values()
                .filter(|row| row.attempts > 1 && !self.dead.contains(&row.seq))
                .count() as u64,
            deliveries: self.header.deliveries,
            delivered_until: self.header.delivered_until,
            created_ms: self.header.created_ms,
        }
    }

    /// What has changed since the last call, or the whole group.
    pub(super) fn take_change(&mut self, name: &str, is_snapshot: bool) -> Option<Change> {
        let is_snapshot = is_snapshot || self.saved.is_none();
        if !is_snapshot && self.dirty.is_empty() && self.saved.as_ref() == Some(&self.header) {
            return None;
        }
        self.saved = Some(self.header.clone());
        let mut change = Change {
            group: name.to_owned(),
            header: self.saved.clone(),
            is_snapshot,
            ..Change::default()
        };
        if is_snapshot {
            self.dirty = self.rows.keys().copied().collect();
        }
        self.dirty.sort();
        self.dirty.dedup();
        for seq in self.dirty.drain(..) {
            match self.rows.get(&seq) {
                Some(row) => change.rows.push(row.clone()),
                None => change.removed.push(seq),
            }
        }
        Some(change)
    }
}
