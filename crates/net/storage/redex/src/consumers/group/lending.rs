//! The part of a group's state machine that lends events, and keeps their timeouts.

use super::Group;
use crate::consumers::protocol::{Batch, Loan, Outcome, Verdict};
use crate::consumers::state::{Header, Row, Stage};
use crate::limits::{MAX_DEAD_LETTERS, MAX_FETCH_BYTES};

const DEFAULT_ACK_TIMEOUT_MS: u64 = 30_000;

fn lent(header: &Header, attempt: u32, now_ms: u64) -> Stage {
    let timeouts = &header.ack_timeouts_ms;
    let timeout = timeouts.get(attempt.saturating_sub(1) as usize).or(timeouts.last());
    Stage::Lent { until_ms: now_ms.saturating_add(*timeout.unwrap_or(&DEFAULT_ACK_TIMEOUT_MS)) }
}

impl Group {
    pub(in crate::consumers) fn has_loans(&self) -> bool {
        !self.lent.is_empty()
    }

    /// How many events it can lend now.
    pub(in crate::consumers) fn lendable(&self) -> usize {
        self.ready.len().min(self.max_pending().saturating_sub(self.lent.len() + self.held.len()))
    }

    /// Lends up to `count` ready events, without their data.
    pub(in crate::consumers) fn lend(&mut self, count: usize, now_ms: u64) -> Batch {
        let mut bytes = 0;
        let fits = |row: &&Row| {
            let fits = bytes < MAX_FETCH_BYTES as u64;
            bytes += row.bytes;
            fits
        };
        let ready = self.ready.iter().take(count.min(self.lendable()));
        let count = ready.filter_map(|seq| self.rows.get(seq)).take_while(fits).count();
        let events = self.deliver(count, |header, attempt| lent(header, attempt, now_ms));
        Batch { number: self.header.deliveries, lost: 0, events }
    }

    pub(in crate::consumers) fn settle_loan(&mut self, loan: Loan, verdict: Verdict, now_ms: u64) {
        let Loan { seq, attempt } = loan;
        let is_current =
            |row: &Row| matches!(row.stage, Stage::Lent { .. }) && row.attempts == attempt;
        let is_current = self.rows.get(&seq).is_some_and(is_current);
        match verdict {
            Verdict::Ack => {
                let first = if self.header.acks_earlier { 0 } else { seq };
                let delivered = self.rows.range(first..=seq).filter(|(_, row)| row.attempts > 0);
                for seq in delivered.map(|(seq, _)| *seq).collect::<Vec<_>>() {
                    self.end_attempt(seq, Outcome::Ack, now_ms);
                }
            }
            Verdict::Retry(_) | Verdict::Extend | Verdict::Release | Verdict::Trimmed
                if !is_current => {}
            Verdict::Retry(delay_ms) => {
                self.fail_loan(seq, delay_ms, "its consumer asked for a retry", now_ms);
            }
            Verdict::Release => self.end_attempt(seq, Outcome::Release, now_ms),
            Verdict::Trimmed => self.end_attempt(seq, Outcome::Trimmed, now_ms),
            Verdict::Extend => {
                let Some(row) = self.take(seq) else { return };
                self.insert(Row { stage: lent(&self.header, attempt, now_ms), ..row });
            }
        }
    }

    /// Fails the events whose loans are over. Returns when the next loan ends.
    pub(super) fn end_loans(&mut self, now_ms: u64) -> Option<u64> {
        loop {
            let (until_ms, seq) = *self.lent.first()?;
            if until_ms > now_ms {
                return Some(until_ms);
            }
            self.fail_loan(seq, 0, "not acknowledged in time", now_ms);
        }
    }

    fn fail_loan(&mut self, seq: u64, delay_ms: u64, reason: &str, now_ms: u64) {
        self.end_attempt(
            seq,
            Outcome::Retry { delay_ms: Some(delay_ms), reason: reason.to_owned() },
            now_ms,
        );
        // Borrowers have no way to clear dead letters, so their number must not stop the group.
        if self.dead.len() >= MAX_DEAD_LETTERS {
            self.clear_dead(self.dead.first().copied(), false);
        }
    }
}
