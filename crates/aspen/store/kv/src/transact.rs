//! Applies a transaction atomically.
//!
//! Invariants:
//! - A rejected transaction changes nothing.
//! - Comparisons see the state before the first write.
//! - Each step sees the effects of earlier steps.

use aspen_api::kv::{
    Item, KeyValue, NumberRange, Order, Transact, TransactResult, TransactionOperation,
    TransactionOutcome, WriteOperation,
};
use aspen_api::limits::{
    MAX_DELETED_KEYS, MAX_REPLACED_BYTES, MAX_TRANSACTION_READ_KEYS, MAX_VALUE_BYTES,
};
use aspen_api::{ApiError, ErrorCode, Key, KeyRange, KeySet};

use crate::applier::Applier;
use crate::compare::{Visible, number_of, signed};
use crate::limits::{MAX_CHANGES_BYTES, MAX_SCAN_PAGE_BYTES, MAX_TRANSACTION_READ_BYTES};
use crate::versions::Deadline;
use crate::{Fault, Reply, View, WriteTables};

/// What a step did, or why the transaction is refused.
type Outcome = Result<TransactionOutcome, ApiError>;

/// Steps that together replace less than [`MAX_REPLACED_BYTES`], ranges apart.
const LIGHT_STEPS: usize = MAX_REPLACED_BYTES / (2 * MAX_VALUE_BYTES);

/// What the steps of a transaction have used of its limits.
#[derive(Default)]
struct TxnUsage {
    /// Bytes of keys and values that it returns.
    bytes: usize,
    /// Keys that its range reads return.
    read_keys: usize,
    /// Keys that its range deletions removed.
    deleted_keys: usize,
}

impl<T: WriteTables> Applier<'_, T> {
    pub(crate) fn transact(
        &mut self,
        request: &Transact,
        reach: Option<&KeySet>,
    ) -> Result<Reply, Fault<T>> {
        if request.is_too_long() {
            let text = "a transaction has at most 1000 comparisons, and 1000 steps in each branch";
            return Ok(Reply::Refused { error: ApiError::new(ErrorCode::TooLarge, text) });
        }
        let failed_compare = match self.first_failed(&request.compares)? {
            Ok(failed) => failed,
            Err(error) => return Ok(Reply::Refused { error }),
        };
        let branch = match failed_compare {
            None => &request.then,
            Some(_) => &request.otherwise,
        };
        if let Some(error) = self.refuse_lifetimes(branch)? {
            return Ok(Reply::Refused { error });
        }
        if let Some(error) = self.refuse_leases(branch, reach)? {
            return Ok(Reply::Refused { error });
        }
        let before = is_refused_late(branch).then(|| self.savepoint());
        let history_bytes = self.header.history_bytes();
        let mut used = TxnUsage::default();
        let mut outcomes = Vec::with_capacity(branch.len());
        for step in branch {
            let outcome = self.step(step, &mut used)?;
            let replaced = self.header.history_bytes() - history_bytes;
            match outcome.and_then(|outcome| self.weigh(replaced).map(|()| outcome)) {
                Ok(outcome) => outcomes.push(outcome),
                Err(error) => {
                    if let Some(before) = before {
                        self.roll_back(before);
                    }
                    return Ok(Reply::Refused { error });
                }
            }
        }
        let result = TransactResult { failed_compare, outcomes, revision: self.revision };
        Ok(Reply::Transact { result })
    }

    /// Refuses a transaction that has replaced so many bytes, or changed so many keys, that it is too much
    /// for one entry.
    fn weigh(&self, replaced: u64) -> Result<(), ApiError> {
        let is_light = replaced <= MAX_REPLACED_BYTES as u64;
        let changes = self.changed_bytes() - self.removed_bytes;
        (is_light && changes <= MAX_CHANGES_BYTES).then_some(()).ok_or_else(too_heavy)
    }

    /// Why a value of a branch cannot live as it should; `None` if all can.
    fn refuse_lifetimes(
        &self,
        branch: &[TransactionOperation],
    ) -> Result<Option<ApiError>, Fault<T>> {
        for step in branch {
            if let TransactionOperation::Write {
                operation: WriteOperation::Set { lifetime, .. },
                ..
            } = step
                && let Some(error) = self.refuse_lifetime(lifetime)?
            {
                return Ok(Some(error));
            }
        }
        Ok(None)
    }

    fn step(
        &mut self,
        step: &TransactionOperation,
        used: &mut TxnUsage,
    ) -> Result<Outcome, Fault<T>> {
        match step {
            TransactionOperation::Write { operation, should_return_previous } => {
                let previous =
                    if *should_return_previous { self.newest(operation.key())? } else { None };
                if let Err(error) = used.take(previous.as_ref()) {
                    return Ok(Err(error));
                }
                Ok(Ok(match operation {
                    WriteOperation::Delete { key } => {
                        let was_deleted = self.delete(key.as_bytes())?;
                        TransactionOutcome::Deleted { was_deleted, previous }
                    }
                    WriteOperation::Set { key, value, lifetime } => {
                        self.set(key, value, lifetime)?;
                        TransactionOutcome::Set { previous }
                    }
                }))
            }
            TransactionOperation::Read { key } => {
                let item = self.newest(key)?;
                Ok(used.take(item.as_ref()).map(|()| TransactionOutcome::Read { item }))
            }
            TransactionOperation::Add { key, amount, is_subtraction, range } => {
                self.add(key, signed(*amount, *is_subtraction), *range)
            }
            TransactionOperation::ReadRange { range, order, limit, is_keys_only } => {
                let limit = (*limit as usize).min(MAX_TRANSACTION_READ_KEYS - used.read_keys);
                let limits = (limit, MAX_SCAN_PAGE_BYTES);
                let (entries, is_truncated) =
                    self.view().newest_of(range, *order, limits, *is_keys_only)?;
                used.read_keys += entries.len();
                let taken = used.take_all(&entries);
                Ok(taken.map(|()| TransactionOutcome::Range { entries, is_truncated }))
            }
            TransactionOperation::DeleteRange { range, should_return_previous } => {
                self.delete_range(range, *should_return_previous, used)
            }
        }
    }

    fn delete_range(
        &mut self,
        range: &KeyRange,
        should_return_previous: bool,
        used: &mut TxnUsage,
    ) -> Result<Outcome, Fault<T>> {
        let limit = MAX_DELETED_KEYS - used.deleted_keys;
        let limits = (limit, MAX_REPLACED_BYTES);
        let (found, is_truncated) =
            self.view().newest_of(range, Order::Ascending, limits, !should_return_previous)?;
        if is_truncated && found.len() < limit {
            return Ok(Err(too_heavy()));
        }
        if is_truncated {
            let text = format!(
                "a transaction deletes at most {MAX_DELETED_KEYS} keys by range; delete them in parts"
            );
            return Ok(Err(ApiError::new(ErrorCode::TooLarge, text)));
        }
        used.deleted_keys += found.len();
        if should_return_previous && let Err(error) = used.take_all(&found) {
            return Ok(Err(error));
        }
        for entry in &found {
            self.delete(entry.key.as_bytes())?;
        }
        let count = found.len() as u64;
        let previous = if should_return_previous { found } else { Vec::new() };
        Ok(Ok(TransactionOutcome::RangeDeleted { count, previous }))
    }

    fn add(&mut self, key: &Key, amount: i128, range: NumberRange) -> Result<Outcome, Fault<T>> {
        let look = |found: Option<Visible<'_>>| {
            let deadline = found.as_ref().map_or(Deadline::NONE, |found| found.meta.deadline());
            (number_of(found.as_ref()), deadline)
        };
        let (before, deadline) = self.with_value(key, look)?;
        let bounds = bounds(range);
        let Some(before) = before.filter(|number| bounds.contains(number)) else {
            let text = format!("the key {key:?} holds no number of this range");
            return Ok(Err(ApiError::new(ErrorCode::Conflict, text)));
        };
        // The sum, or the end of the range that it passes.
        let after = (before + amount).clamp(*bounds.start(), *bounds.end());
        self.put(key.as_bytes(), after.to_string().as_bytes(), deadline)?;
        let magnitude = u64::try_from(after.unsigned_abs()).unwrap_or(u64::MAX);
        Ok(Ok(TransactionOutcome::Added { magnitude, is_negative: after < 0 }))
    }

    /// The state as the steps so far have left it.
    fn view(&self) -> View<'_, T> {
        View::with_header(&*self.tables, self.header.clone(), 0)
    }

    fn newest(&self, key: &Key) -> Result<Option<Item>, Fault<T>> {
        self.view().item(key, self.revision)
    }
}

impl TxnUsage {
    fn take(&mut self, item: Option<&Item>) -> Result<(), ApiError> {
        self.take_bytes(item.map_or(0, |item| item.value.len()))
    }

    fn take_all(&mut self, entries: &[KeyValue]) -> Result<(), ApiError> {
        let bytes = |entry: &KeyValue| entry.key.as_bytes().len() + entry.item.value.len();
        self.take_bytes(entries.iter().map(bytes).sum())
    }

    fn take_bytes(&mut self, bytes: usize) -> Result<(), ApiError> {
        self.bytes += bytes;
        if self.bytes <= MAX_TRANSACTION_READ_BYTES {
            return Ok(());
        }
        let text = format!(
            "the transaction returns more than {MAX_TRANSACTION_READ_BYTES} bytes; read them \
             outside it and compare their revisions in it"
        );
        Err(ApiError::new(ErrorCode::TooLarge, text))
    }
}

/// Why a transaction that changes too much at once is refused.
fn too_heavy() -> ApiError {
    let text = format!(
        "a transaction replaces or deletes values of at most {} MiB, and keys of 2 MiB; use several, \
         each with fewer keys",
        MAX_REPLACED_BYTES >> 20
    );
    ApiError::new(ErrorCode::TooLarge, text)
}

/// Whether a branch may be refused after it has changed something.
fn is_refused_late(branch: &[TransactionOperation]) -> bool {
    let is_write = |step: &TransactionOperation| match step {
        TransactionOperation::Write { .. }
        | TransactionOperation::Add { .. }
        | TransactionOperation::DeleteRange { .. } => true,
        TransactionOperation::Read { .. } | TransactionOperation::ReadRange { .. } => false,
    };
    let is_sure = |step: &TransactionOperation| {
        matches!(step, TransactionOperation::Write { should_return_previous: false, .. })
    };
    let is_range = |step| matches!(step, &TransactionOperation::DeleteRange { .. });
    let may_be_heavy = branch.len() > LIGHT_STEPS || branch.iter().any(is_range);
    let Some(first_write) = branch.iter().position(is_write) else { return false };
    let last_doubt = branch.iter().rposition(|step| !is_sure(step));
    may_be_heavy || last_doubt.is_some_and(|doubt| first_write < doubt)
}

fn bounds(range: NumberRange) -> core::ops::RangeInclusive<i128> {
    match range {
        NumberRange::Unsigned => 0..=i128::from(u64::MAX),
        NumberRange::Signed => i128::from(i64::MIN)..=i128::from(i64::MAX),
    }
}
