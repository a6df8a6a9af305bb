//! One active lock, queue or other object: its state, and the operations that wait for it.

mod load;
mod payer;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use aspen_api::LogTime;
use aspen_api::codec::Wire;
use aspen_api::kv::{
    Compare, CompareTarget, Consistency, Lifetime, Relation, Transact, TransactionOperation,
    WriteOperation,
};
use aspen_api::team;
use aspen_api::{ApiError, ErrorCode, Key, KeyValueStore, Revision};
use bytes::Bytes;
use net_types::lock;

use self::payer::{Payer, QuotaExceeded};
use crate::executor::{Executor, PendingOperation};
use crate::leader_mark::LeaderMark;
use crate::limits::{
    MAX_GROUPED_BYTES, MAX_GROUPED_FREED_BYTES, MAX_GROUPED_OPERATIONS, MAX_GROUPED_ROWS,
};
use crate::machine::{Machine, Moment, RowChange};
use crate::record::{Record, StoredReply, asked};
use crate::rows::row_key;

/// Attempts at the same operations. Only a change of leader makes one fail.
const ATTEMPTS: usize = 20;
/// Time for which a record without a state is kept for the answers in it.
const KEEP_ANSWERS_MS: u64 = 60_000;

/// An object's state, and the revision of the record that it came from.
struct Loaded<M> {
    machine: M,
    version: Option<Revision>,
    /// Whether it is as new as any acknowledged change.
    is_certain: bool,
    /// The revision of the record when it was read. Answers of older transactions are not known.
    known_since: Option<Revision>,
    /// The mark of this node when it was read.
    mark: Option<Revision>,
}

/// A lock, queue or semaphore in use, with its waiting operations.
pub(crate) struct Object<S, M: Machine> {
    executor: Arc<Executor<S, M>>,
    key: Key,
    loaded: Option<Loaded<M>>,
    /// Operations in the order in which they came.
    pub(crate) waiting: VecDeque<PendingOperation<M>>,
    /// The log time up to which they were looked at.
    looked_ms: LogTime,
    /// Whether the last transaction had no space for all that could be carried out.
    has_more: bool,
    /// Who pays for the last transaction.
    payer: Payer,
    /// The last refusal of a team's data.
    full_quota: Option<QuotaExceeded>,
}

/// Where an answer comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    /// The operation was carried out.
    New,
    /// It was carried out before, and this is its first answer.
    Known,
    /// Its wait timed out.
    Refused,
}

/// What operations came to before it is stored.
struct Outcome<M: Machine> {
    /// Replies, by the index of the operation in the wait list.
    answers: Vec<(usize, M::Reply, Source)>,
    rows: Vec<RowChange>,
    /// Bytes of the keys and new values of the rows.
    new_bytes: usize,
    /// Bytes of the values that they replace or delete.
    freed_bytes: usize,
}

impl<M: Machine> Outcome<M> {
    /// Whether one transaction has space for a further operation.
    fn has_capacity(&self) -> bool {
        self.answers.len() < MAX_GROUPED_OPERATIONS
            && self.rows.len() < MAX_GROUPED_ROWS
            && self.new_bytes < MAX_GROUPED_BYTES
            && self.freed_bytes < MAX_GROUPED_FREED_BYTES
    }

    /// Takes rows of an object whose key has so many bytes.
    fn add(&mut self, rows: Vec<RowChange>, key_bytes: usize) {
        for row in &rows {
            let value = row.value.as_ref().map_or(0, Bytes::len);
            self.new_bytes += key_bytes + 1 + row.name.len() + value;
            self.freed_bytes += row.freed_bytes;
        }
        self.rows.extend(rows);
    }
}

impl<S: KeyValueStore + Clone, M: Machine> Object<S, M> {
    pub(crate) fn new(executor: Arc<Executor<S, M>>, key: Key) -> Self {
        let waiting = VecDeque::new();
        let looked_ms = LogTime(0);
        let has_more = false;
        Self {
            executor,
            key,
            loaded: None,
            waiting,
            looked_ms,
            has_more,
            payer: Payer::default(),
            full_quota: None,
        }
    }

    /// Adds an operation. A repeated operation replaces its first copy.
    pub(crate) fn push(&mut self, asked: PendingOperation<M>) {
        let is_same = |other: &&mut PendingOperation<M>| asked.id.is_some() && other.id == asked.id;
        match self.waiting.iter_mut().find(is_same) {
            Some(first) => *first = asked,
            None => self.waiting.push_back(asked),
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Time until a waiting operation may succeed, or is over.
    pub(crate) fn next_change_in(&self) -> Duration {
        if self.has_more && !self.is_idle() {
            return Duration::ZERO;
        }
        let machine = self.loaded.as_ref();
        let machine = machine.and_then(|loaded| loaded.machine.next_change_ms(self.looked_ms));
        let next = self.waiting.iter().map(|asked| asked.until_ms).chain(machine).min();
        let now = self.executor.member.log_time();
        // Never 0, so that a clock that stands still does not make the task spin.
        Duration::from_millis(next.map_or(u64::MAX, |next| next.ms_since(now).max(1)))
    }

    /// Carries out what can be carried out now.
    pub(crate) async fn turn(&mut self) {
        self.waiting.retain(|asked| !asked.reply.is_closed());
        self.refuse_over_quota();
        if self.waiting.is_empty() {
            return;
        }
        for attempt in 0..ATTEMPTS {
            // Who waits asks another node while this one stops.
            let member = &self.executor.member;
            if !member.is_leader() || member.is_draining() {
                self.loaded = None;
                return self.fail(&ApiError::not_leader(None));
            }
            // The leader's own state is the newest, except just after an election. The comparison finds that.
            let consistency = match attempt {
                0 => Consistency::Stale,
                _ => Consistency::Linearizable,
            };
            match self.attempt(consistency).await {
                Ok(true) => return,
                Ok(false) => self.loaded = None,
                Err(error) => {
                    self.loaded = None;
                    return match error.code {
                        code if code.is_out_of_space() => self.fail_payer(error),
                        _ => self.fail(&error),
                    };
                }
            }
        }
        let text = "the state changes too often; ask again";
        self.fail(&ApiError::new(ErrorCode::ServiceUnavailable, text));
    }

    fn fail(&mut self, error: &ApiError) {
        self.fail_if(error, |_| true);
    }

    /// Applies operations and stores the result; `false` if the state had changed meanwhile.
    async fn attempt(&mut self, consistency: Consistency) -> Result<bool, ApiError> {
        let now_ms = self.executor.member.log_time();
        (self.looked_ms, self.payer) = (now_ms, Payer::default());
        let mut loaded = match self.loaded.take() {
            Some(loaded) => loaded,
            None => {
                // Other leaders may have answered since the answers were looked for.
                self.waiting.iter_mut().for_each(|asked| asked.is_checked = false);
                self.load(consistency).await?
            }
        };
        self.find_answers(loaded.known_since).await?;
        let before = loaded.machine.encode();
        let token = loaded.machine.token();
        let outcome = self.apply(&mut loaded.machine, now_ms);
        let after = loaded.machine.encode();
        if outcome.rows.is_empty() && after == before && loaded.machine.token() == token {
            if !loaded.is_certain
                && !self.is_newest(loaded.version, outcome.answers.is_empty()).await?
            {
                return Ok(false);
            }
            // Certain for the operations that wait now, but not for later operations.
            loaded.is_certain = false;
            self.loaded = Some(loaded);
            self.answer(outcome.answers, None);
            return Ok(true);
        }
        let is_renewed = loaded.version.is_some() && loaded.machine.token() != token;
        let lives_ms = match &after {
            Some(_) => loaded.machine.lives_ms(now_ms),
            None => Some(KEEP_ANSWERS_MS),
        };
        let state = (after, is_renewed, lives_ms);
        let transaction = self.transaction(loaded.version, &outcome, state);
        let Some(revision) = self.commit(transaction, loaded.mark).await? else {
            return Ok(false);
        };
        loaded.machine.committed(revision);
        let version = Some(revision);
        self.loaded = Some(Loaded { version, is_certain: false, ..loaded });
        self.answer(outcome.answers, version);
        Ok(true)
    }

    /// Runs a transaction about a state that was loaded under `mark`. `None` if the record has changed since,
    /// or if another node has taken over.
    async fn commit(
        &self,
        mut transaction: Transact,
        mark: Option<Revision>,
    ) -> Result<Option<Revision>, ApiError> {
        let Executor { store, mark: own, .. } = &*self.executor;
        let claimed = own.claim(store).await?;
        if mark != Some(claimed) {
            return Ok(None);
        }
        transaction.compares.insert(0, LeaderMark::compare(claimed)?);
        let result = team::scope(self.payer.team(), Box::pin(store.transact(transaction))).await?;
        if result.failed_compare == Some(0) {
            own.lose(claimed).await;
        }
        Ok(result.is_success().then_some(result.revision))
    }

    /// Whether the record is unchanged since it was loaded. Answers need certainty. Operations that wait are
    /// looked at again soon, so that what this node has applied is enough for them.
    async fn is_newest(
        &self,
        version: Option<Revision>,
        is_without_answers: bool,
    ) -> Result<bool, ApiError> {
        let store = &self.executor.store;
        let key = self.key.clone();
        let newest =
            if is_without_answers { store.get_local(key).await? } else { store.get(key).await? };
        Ok(newest.item.map(|item| item.mod_revision) == version)
    }

    /// Applies operations in the order in which they came, as many as one transaction has space for.
    fn apply(&mut self, machine: &mut M, now_ms: LogTime) -> Outcome<M> {
        let answers = Vec::new();
        let rows = Vec::new();
        let mut outcome = Outcome { answers, rows, new_bytes: 0, freed_bytes: 0 };
        let mut is_done = vec![false; self.waiting.len()];
        let mut is_closed = false;
        loop {
            let mut is_behind = false;
            let done_before = outcome.answers.len();
            for (at, asked_for) in self.waiting.iter().enumerate() {
                is_closed |= !is_done[at] && !self.payer.covers(asked_for);
                if is_done[at] || is_closed || !outcome.has_capacity() {
                    continue;
                }
                let known = asked_for.id.map(asked);
                let known = known.and_then(|id| lock(&self.executor.answers).get(&id));
                let source = known.as_ref().map_or(Source::New, |_| Source::Known);
                let moment = Moment { now_ms, is_behind };
                match known.or_else(|| machine.apply(&asked_for.operation, moment)) {
                    Some(answer) => {
                        is_done[at] = true;
                        self.payer.add(asked_for);
                        outcome.answers.push((at, answer, source));
                        outcome.add(machine.take_changes(), self.key.as_bytes().len());
                    }
                    None => is_behind |= M::is_in_line(&asked_for.operation),
                }
            }
            // A release may unblock an earlier operation.
            if outcome.answers.len() == done_before {
                break;
            }
        }
        for (at, asked) in self.waiting.iter().enumerate() {
            if !is_done[at] && asked.until_ms <= now_ms && !is_closed && outcome.has_capacity() {
                let answer = machine.refuse(&asked.operation, now_ms);
                outcome.answers.push((at, answer, Source::Refused));
            }
        }
        self.has_more = is_closed || !outcome.has_capacity();
        outcome
    }

    fn transaction(
        &self,
        version: Option<Revision>,
        outcome: &Outcome<M>,
        (state, is_renewed, lives_ms): (Option<Bytes>, bool, Option<u64>),
    ) -> Transact {
        let key = self.key.clone();
        let compare = |relation, target| Compare { key: key.clone(), relation, target };
        let unchanged = match version {
            Some(revision) => compare(Relation::Equal, CompareTarget::ModRevision { revision }),
            None => compare(Relation::Equal, CompareTarget::Exists { exists: false }),
        };
        let new = outcome.answers.iter().filter(|(_, _, source)| *source == Source::New);
        let answered = new.filter_map(|(at, answer, _)| {
            Some(StoredReply::new(asked(self.waiting[*at].id?), answer))
        });
        let record = Record { state, answered: answered.collect() };
        let lifetime = match lives_ms {
            Some(ttl_ms) => Lifetime::Ttl { ttl_ms: ttl_ms.max(1) },
            None => Lifetime::Forever {},
        };
        let rows = outcome.rows.iter().map(|row| self.row_change(row));
        let mut then: Vec<TransactionOperation> = rows.map(Into::into).collect();
        if is_renewed {
            then.push(WriteOperation::Delete { key: key.clone() }.into());
        }
        then.push(WriteOperation::Set { key, value: record.to_bytes(), lifetime }.into());
        Transact { compares: vec![unchanged], then, otherwise: Vec::new() }
    }

    fn row_change(&self, row: &RowChange) -> WriteOperation {
        let key = row_key(&self.key, &row.name);
        let lifetime = match row.lives_ms {
            Some(ttl_ms) => Lifetime::Ttl { ttl_ms },
            None => Lifetime::Forever {},
        };
        match row.value.clone() {
            Some(value) => WriteOperation::Set { key, value, lifetime },
            None => WriteOperation::Delete { key },
        }
    }

    /// Sends answers, and takes their operations off the list.
    fn answer(&mut self, mut answers: Vec<(usize, M::Reply, Source)>, revision: Option<Revision>) {
        answers.sort_unstable_by_key(|(at, ..)| *at);
        let mut answers = answers.into_iter().peekable();
        let waiting = std::mem::take(&mut self.waiting);
        for (at, asked_for) in waiting.into_iter().enumerate() {
            let Some((_, mut answer, source)) = answers.next_if(|(position, ..)| *position == at)
            else {
                self.waiting.push_back(asked_for);
                continue;
            };
            if let Some(revision) = revision.filter(|_| source != Source::Known) {
                M::sign(&mut answer, revision);
            }
            if let Some(id) = asked_for.id.filter(|_| source == Source::New) {
                lock(&self.executor.answers).note(
                    asked(id),
                    answer.clone(),
                    revision.unwrap_or_default(),
                );
            }
            // Its caller may be gone.
            let _ = asked_for.reply.send(Ok(answer));
        }
    }
}

pub(crate) fn damaged(key: &Key) -> ApiError {
    ApiError::new(ErrorCode::InternalError, format!("the state in {key} is damaged"))
}
