//! Deduplicates retried writes: stores each reply, and returns it when the request id comes again.
//!
//! Each client has 128 slots. The reply to request `n` is in slot `n mod 128`. If the slot holds a later
//! number, the request id has expired and the request is rejected.
//!
//! The store evicts a client that has been idle for long in log time, or when there are too many clients. It
//! remembers the newest revision whose reply it has evicted. Each request id names the revision after which it
//! was issued. An older id without a stored reply is rejected, because it may have been applied. So a request
//! never runs twice, however many clients come, however far log time jumps and however late a duplicate
//! arrives. At worst, the client loses the reply.
//!
//! Refusals and failed comparisons are recorded as well: a copy of the request may still be on its
//! way, and must not be carried out once its sender was told that it failed. The exception is
//! `QUOTA_EXCEEDED`, which clients do not take as final.
//!
//! A client's last activity is rounded to the minute, so a busy client does not rewrite its row in the age
//! table with each write. Eviction comes a minute later to make up for that.
//!
//! Invariants:
//! - A request is applied at most once.
//! - A slot holds the reply with the largest number that maps to it.
//! - Each client has one row in the age table.

use aspen_api::codec::{Wire, put_varint};
use aspen_api::{ClientId, ErrorCode, RequestId, Revision};
use bytes::Bytes;

use crate::applier::{Applier, refused};
use crate::layout::{Damaged, client_age, reply_key, split_be, split_client_age, take_varint};
use crate::limits::{DEDUP_WINDOW_AGE, MAX_DEDUP_CLIENTS, MAX_RECORDED_REPLY_BYTES};
use crate::quotas::{Owner, Usage};
use crate::{Fault, Header, ReadTables, Reply, Rows, StateError, TableId, View, WriteTables};

/// Steps in which a client's age is kept.
const AGE_STEP_MS: u64 = 60_000;
/// Silence after which a client is forgotten.
const FORGET_AFTER_MS: u64 = DEDUP_WINDOW_AGE.as_millis() as u64 + AGE_STEP_MS;

/// A row of the answers.
struct Recorded<'r> {
    counter: u64,
    /// The entry that was answered.
    revision: Revision,
    reply: &'r [u8],
}

fn split_reply(row: &[u8]) -> Result<Recorded<'_>, Damaged> {
    let mut reply = row;
    let mut number = || take_varint(&mut reply).ok_or(Damaged(TableId::Replies));
    let counter = number()?;
    let revision = Revision(number()?);
    Ok(Recorded { counter, revision, reply })
}

/// The answer to a request that was applied before, or a refusal if that cannot be known; `None` if
/// the request is to be applied.
fn recorded<T: ReadTables>(
    tables: &T,
    header: &Header,
    id: RequestId,
) -> Result<Option<Reply>, Fault<T>> {
    let row_key = reply_key(id.client, id.counter);
    let row = tables.row(TableId::Replies, &row_key)?;
    let recorded = row.as_ref().map(|row| split_reply(row.as_ref())).transpose()?;
    let is_too_old = match recorded {
        Some(found) if found.counter == id.counter => {
            let reply = Reply::from_bytes(Bytes::copy_from_slice(found.reply));
            return reply.map(Some).map_err(|_| StateError::Corrupt(TableId::Replies));
        }
        Some(found) if found.counter > id.counter => true,
        Some(_) | None => id.since < header.forgotten_revision,
    };
    let message = "the request is older than the answers that are remembered";
    Ok(is_too_old.then(|| refused(ErrorCode::SessionExpired, message)))
}

/// A row of the clients.
#[derive(Clone, Copy)]
pub(crate) struct Client {
    /// When it wrote last, to the minute.
    pub(crate) last_ms: u64,
    /// The team that its replies count for: that of its first write.
    pub(crate) owner: Option<Owner>,
}

pub(crate) fn load_client<T: ReadTables>(
    tables: &T,
    client: ClientId,
) -> Result<Option<Client>, Fault<T>> {
    let Some(row) = tables.row(TableId::Clients, &client.0)? else { return Ok(None) };
    let (last_ms, rest) = split_be(row.as_ref()).ok_or(Damaged(TableId::Clients))?;
    let owner = match split_be(rest) {
        Some((team, [])) => Some(Owner(team)),
        None if rest.is_empty() => None,
        Some(_) | None => return Err(StateError::Corrupt(TableId::Clients)),
    };
    Ok(Some(Client { last_ms, owner }))
}

/// Whether a client's age stays as it is if it writes at `now_ms`.
pub(crate) fn has_written_lately<T: ReadTables>(
    tables: &T,
    client: ClientId,
    now_ms: u64,
) -> Result<bool, Fault<T>> {
    Ok(load_client(tables, client)?.is_some_and(|known| is_recent(known.last_ms, now_ms)))
}

fn is_recent(last_ms: u64, now_ms: u64) -> bool {
    now_ms.saturating_sub(last_ms) < AGE_STEP_MS
}

impl<T: ReadTables> View<'_, T> {
    /// What applying a request with this name would answer without doing anything, as far as this view knows:
    /// the recorded answer, or a refusal of a name that is too old. A request that is answered here needs no
    /// entry in the log.
    pub fn recorded(&self, id: RequestId) -> Result<Option<Reply>, Fault<T>> {
        recorded(self.tables, &self.header, id)
    }
}

impl<T: WriteTables> Applier<'_, T> {
    /// See [`View::recorded`].
    pub(crate) fn recorded(&self, id: RequestId) -> Result<Option<Reply>, Fault<T>> {
        recorded(&*self.tables, &self.header, id)
    }

    /// Records the answer to a request.
    pub(crate) fn record(&mut self, id: RequestId, reply: &Reply) -> Result<(), Fault<T>> {
        let owner = self.touch_client(id.client)?;
        let row_key = reply_key(id.client, id.counter);
        self.row_scratch.clear();
        put_varint(id.counter, &mut self.row_scratch);
        put_varint(self.revision.0, &mut self.row_scratch);
        if self.ledger.drops_values || reply.size_hint() > MAX_RECORDED_REPLY_BYTES {
            reply.without_values().put(&mut self.row_scratch);
        } else {
            reply.put(&mut self.row_scratch);
        }
        if owner.is_some() {
            let old = self.tables.row(TableId::Replies, &row_key)?.map(|row| row.as_ref().len());
            self.refund(owner, old.map(Usage::of_reply).unwrap_or_default())?;
            self.charge(owner, Usage::of_reply(self.row_scratch.len()))?;
        }
        self.tables.put_row(TableId::Replies, &row_key, &self.row_scratch)
    }

    /// Notes that a client writes now. Returns the owner of its replies.
    fn touch_client(&mut self, client: ClientId) -> Result<Option<Owner>, Fault<T>> {
        let now_ms = self.header.log_time_ms;
        let owner = match load_client(self.tables, client)? {
            Some(Client { last_ms, owner }) if is_recent(last_ms, now_ms) => return Ok(owner),
            Some(Client { last_ms, owner }) => {
                self.tables.delete_row(TableId::ClientAges, &client_age(last_ms, client))?;
                owner
            }
            None => {
                if self.header.client_count >= MAX_DEDUP_CLIENTS {
                    let mut unlimited = usize::MAX;
                    self.forget_oldest_client(&mut unlimited)?;
                }
                self.header.client_count += 1;
                self.ledger.payer
            }
        };
        self.header.oldest_client_ms = self.header.oldest_client_ms.min(now_ms);
        let row: Vec<_> = [now_ms.to_be_bytes()].into_iter().chain(owner.map(Owner::key)).collect();
        self.tables.put_row(TableId::Clients, &client.0, row.as_flattened())?;
        self.tables.put_row(TableId::ClientAges, &client_age(now_ms, client), &[])?;
        Ok(owner)
    }

    /// Forgets clients that were silent for longer than the window.
    pub(crate) fn forget_silent_clients(&mut self, budget: &mut usize) -> Result<(), Fault<T>> {
        while *budget > 0
            && self.header.oldest_client_ms.saturating_add(FORGET_AFTER_MS)
                <= self.header.log_time_ms
        {
            let Some(age) = self.first_key(TableId::ClientAges)? else {
                self.header.oldest_client_ms = u64::MAX;
                break;
            };
            let (last_ms, _) = split_client_age(&age)?;
            self.header.oldest_client_ms = last_ms;
            if last_ms.saturating_add(FORGET_AFTER_MS) <= self.header.log_time_ms {
                self.forget_oldest_client(budget)?;
            }
        }
        Ok(())
    }

    /// Forgets the client that was silent longest: at most 128 answers and two rows.
    fn forget_oldest_client(&mut self, budget: &mut usize) -> Result<(), Fault<T>> {
        let Some(age) = self.first_key(TableId::ClientAges)? else { return Ok(()) };
        let (_, client) = split_client_age(&age)?;
        let mut end = [0xff; 17];
        end[..16].copy_from_slice(&client.0);
        let mut answers = Vec::new();
        let mut newest = self.header.forgotten_revision;
        for row in self.tables.rows(TableId::Replies, &client.0, Some(&end))? {
            let (row_key, row) = row?;
            newest = newest.max(split_reply(row.as_ref())?.revision);
            answers.push((row_key.as_ref().to_vec(), Usage::of_reply(row.as_ref().len())));
        }
        self.header.forgotten_revision = newest;
        *budget = budget.saturating_sub(answers.len() + 1);
        let owner = load_client(self.tables, client)?.and_then(|known| known.owner);
        for (row_key, usage) in answers {
            self.refund(owner, usage)?;
            self.tables.delete_row(TableId::Replies, &row_key)?;
        }
        self.tables.delete_row(TableId::ClientAges, &age)?;
        self.tables.delete_row(TableId::Clients, &client.0)?;
        self.header.client_count = self.header.client_count.saturating_sub(1);
        Ok(())
    }
}
