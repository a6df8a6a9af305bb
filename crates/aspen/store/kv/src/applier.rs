//! Applies log entries to the tables, in order and deterministically.
//!
//! Invariants:
//! - The same entries on the same tables give the same bytes, on every backend.
//! - A rejected command changes nothing.
//! - Every change of an entry is listed in that entry's row of changes, in the history of its key.
//! - Log time never goes back. An entry with an older timestamp is applied at the newest one.
//! - Cleanup is bounded. An entry removes at most [`EXPIRED_PER_ENTRY`] expired rows, and a [`Command::Tick`]
//!   at most [`REMOVED_PER_TICK`] rows. Both remove at most [`ENDED_PER_ENTRY`] keys of ended leases.
//!
//! Ordinary entries remove expired rows, so a busy store needs no extra entries. In an idle store, the leader
//! proposes a tick when a deadline passes (see [`crate::maintenance`]). Removal does not affect readers: log
//! time alone decides whether a key has expired.

use aspen_api::codec::Wire;
use aspen_api::kv::{CompactResult, Lifetime};
use aspen_api::limits::{ENDED_PER_ENTRY, EXPIRED_PER_ENTRY, MAX_TIME_TO_LIVE};
use aspen_api::{ApiError, ErrorCode, Level, Revision, UnixMillis};

use crate::layout::{Damaged, HEADER_KEY, LAYOUT_VERSION, decode_record, put_stamp};
use crate::lifetime::load_lease;
use crate::limits::{MAX_LEASE_KEYS, MAX_LOG_TIME_MS, REMOVED_PER_TICK};
use crate::quotas::Ledger;
use crate::{
    Command, Fault, Header, HistoryKind, Proposal, ReadTables, Reply, Rows, StateError, StepResult,
    TableId, TickResult, WriteTables,
};

/// The feature level from which on a lease ends with all its keys in one entry.
const ATOMIC_LEASE_EXPIRY: Level = Level::LEASE_OWNERS;

/// Reads the header; that of an empty store if there is none.
pub fn load_header<T: ReadTables>(tables: &T) -> Result<Header, Fault<T>> {
    let Some(row) = tables.row(TableId::Meta, HEADER_KEY)? else {
        return Ok(Header::default());
    };
    Ok(decode_header(row.as_ref())?)
}

pub(crate) fn decode_header(row: &[u8]) -> Result<Header, Damaged> {
    let header: Header = decode_record(TableId::Meta, row)?;
    if header.layout_version == LAYOUT_VERSION { Ok(header) } else { Err(Damaged(TableId::Meta)) }
}

/// Applies a batch of entries to tables.
///
/// The header is read once by [`Applier::open`] and written once by [`Applier::finish`]; the
/// backend must make everything between the two durable together. After an error the batch must be
/// given up, not finished.
pub struct Applier<'t, T> {
    pub(crate) tables: &'t mut T,
    pub(crate) header: Header,
    /// The entry being applied.
    pub(crate) revision: Revision,
    /// A key being composed.
    pub(crate) key_scratch: Vec<u8>,
    /// A row being composed.
    pub(crate) row_scratch: Vec<u8>,
    /// What the entry has changed so far, as its rows of changes will have it, by [`HistoryKind`].
    pub(crate) changes: [Vec<u8>; 2],
    /// Bytes of these changes that do not count towards the entry's transaction.
    pub(crate) removed_bytes: usize,
    /// Keys of ended leases that the entry may still delete beside its budget. `None` below the feature level
    /// that ends leases at once.
    pub(crate) lease_budget: Option<usize>,
    /// The entry's changes of quotas.
    pub(crate) ledger: Ledger,
}

/// The state before a command that may still be refused.
pub(crate) struct Savepoint<T> {
    tables: T,
    header: Header,
    changes: [usize; 2],
    ledger: Ledger,
}

impl<'t, T: WriteTables> Applier<'t, T> {
    /// Begins a batch.
    pub fn open(tables: &'t mut T) -> Result<Self, Fault<T>> {
        let header = load_header(tables)?;
        Ok(Self {
            revision: header.applied_revision,
            tables,
            header,
            key_scratch: Vec::new(),
            row_scratch: Vec::new(),
            changes: Default::default(),
            removed_bytes: 0,
            lease_budget: None,
            ledger: Ledger::default(),
        })
    }

    /// The header as of the newest entry applied.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// The tables as the entries so far have left them, but for the header.
    pub fn tables(&self) -> &T {
        self.tables
    }

    /// Applies the entry at log index `revision`.
    ///
    /// The proposal must have passed [`Command::admit`] where it was proposed.
    pub fn apply(&mut self, revision: Revision, proposal: &Proposal) -> Result<Reply, Fault<T>> {
        self.begin(revision)?;
        let stamp_ms = proposal.log_time_ms.min(MAX_LOG_TIME_MS);
        self.header.log_time_ms = self.header.log_time_ms.max(stamp_ms);
        let mut budget = match proposal.command {
            Command::Tick {} => REMOVED_PER_TICK,
            Command::Transact { .. }
            | Command::LeaseGrant { .. }
            | Command::LeaseRevoke { .. }
            | Command::KeepAlive { .. }
            | Command::Compact { .. }
            | Command::Trim { .. }
            | Command::Step { .. } => EXPIRED_PER_ENTRY,
        };
        let ends_whole_leases = self.header.level >= ATOMIC_LEASE_EXPIRY;
        self.lease_budget = ends_whole_leases.then_some(ENDED_PER_ENTRY);
        self.remove_due(&mut budget)?;
        self.removed_bytes = if ends_whole_leases { self.changed_bytes() } else { 0 };
        let reply = self.answer(proposal, &mut budget)?;
        for kind in HistoryKind::ALL {
            self.put_changes(*kind, proposal.wall)?;
        }
        self.put_usage()?;
        Ok(reply)
    }

    fn answer(&mut self, proposal: &Proposal, budget: &mut usize) -> Result<Reply, Fault<T>> {
        if let Some(id) = proposal.request_id
            && let Some(reply) = self.recorded(id)?
        {
            return Ok(reply);
        }
        let reply = match &proposal.quota {
            None => self.execute(proposal, budget)?,
            Some(quota) => match self.execute_in_quota(quota, proposal, budget)? {
                Ok(reply) => reply,
                Err(error) => return Ok(Reply::Refused { error }),
            },
        };
        if let Some(id) = proposal.request_id {
            self.record(id, &reply)?;
        }
        Ok(reply)
    }

    pub(crate) fn savepoint(&self) -> Savepoint<T> {
        let tables = self.tables.clone();
        let header = self.header.clone();
        let changes = self.changes.each_ref().map(Vec::len);
        Savepoint { tables, header, changes, ledger: self.ledger.clone() }
    }

    pub(crate) fn roll_back(&mut self, to: Savepoint<T>) {
        (*self.tables, self.header, self.ledger) = (to.tables, to.header, to.ledger);
        for (changes, len) in self.changes.iter_mut().zip(to.changes) {
            changes.truncate(len);
        }
    }

    /// Bytes of the entry's changes so far.
    pub(crate) fn changed_bytes(&self) -> usize {
        self.changes.iter().map(Vec::len).sum()
    }

    /// Writes the entry's row of changes in one history, if it has changed keys of that history.
    fn put_changes(&mut self, kind: HistoryKind, wall: Option<UnixMillis>) -> Result<(), Fault<T>> {
        let changes = &mut self.changes[kind as usize];
        if changes.is_empty() {
            return Ok(());
        }
        let log_time_ms = self.header.log_time_ms;
        let history = self.header.history_mut(kind);
        history.written_rows += 1;
        history.last_row = self.revision;
        self.row_scratch.clear();
        put_stamp(log_time_ms, wall, history.written_rows, &mut self.row_scratch);
        self.row_scratch.append(changes);
        let row_key = self.revision.0.to_be_bytes();
        history.bytes += (row_key.len() + self.row_scratch.len()) as u64;
        self.tables.put_row(kind.table(), &row_key, &self.row_scratch)
    }

    /// Passes over the entry at log index `revision`, which holds no command.
    pub fn skip(&mut self, revision: Revision) -> Result<(), Fault<T>> {
        self.begin(revision)
    }

    /// Ends the batch: writes the header and returns it.
    pub fn finish(self) -> Result<Header, Fault<T>> {
        let row = self.header.to_bytes();
        self.tables.put_row(TableId::Meta, HEADER_KEY, &row)?;
        Ok(self.header)
    }

    fn begin(&mut self, revision: Revision) -> Result<(), Fault<T>> {
        let applied = self.header.applied_revision;
        if revision <= applied {
            return Err(StateError::OutOfOrder { applied, revision });
        }
        self.header.applied_revision = revision;
        self.revision = revision;
        Ok(())
    }

    pub(crate) fn execute(
        &mut self,
        proposal: &Proposal,
        budget: &mut usize,
    ) -> Result<Reply, Fault<T>> {
        let reach = proposal.reach.as_ref();
        match &proposal.command {
            Command::Transact { request } => self.transact(request, reach),
            Command::LeaseGrant { request } => {
                self.grant_lease(request.lease_id, request.ttl_seconds, reach)
            }
            Command::LeaseRevoke { request } => self.revoke_lease(request.lease_id, reach, budget),
            Command::KeepAlive { leases } => self.keep_alive(leases, reach),
            Command::Compact { request } => Ok(self.compact(request.revision)),
            Command::Trim { history, through } => Ok(self.trim(*history, *through)),
            Command::Step { level } => Ok(self.step_to(*level)),
            Command::Tick {} => self.tick(budget),
        }
    }

    /// Raises the feature level. A level that is already reached stays.
    fn step_to(&mut self, level: Level) -> Reply {
        self.header.level = self.header.level.max(level);
        Reply::Step { result: StepResult { level: self.header.level } }
    }

    fn compact(&mut self, oldest: Revision) -> Reply {
        if oldest > self.revision {
            let message = "a revision that is not reached yet cannot be compacted to";
            return refused(ErrorCode::InvalidRequest, message);
        }
        for kind in HistoryKind::ALL {
            self.header.history_mut(*kind).compact(oldest, oldest);
        }
        Reply::Compact {
            result: CompactResult { oldest_revision: self.header.users.oldest_revision },
        }
    }

    fn trim(&mut self, kind: HistoryKind, through: Revision) -> Reply {
        if through >= self.revision {
            let message = "a revision that is not reached yet cannot be trimmed";
            return refused(ErrorCode::InvalidRequest, message);
        }
        let history = self.header.history_mut(kind);
        history.compact(through, Revision(through.0 + 1));
        Reply::Compact { result: CompactResult { oldest_revision: history.oldest_revision } }
    }

    fn tick(&mut self, budget: &mut usize) -> Result<Reply, Fault<T>> {
        for kind in HistoryKind::ALL {
            self.sweep(*kind, budget)?;
        }
        let removed = (REMOVED_PER_TICK - *budget) as u32;
        let is_more = self.is_backlogged() || self.header.is_sweeping();
        Ok(Reply::Tick { result: TickResult { removed, is_more } })
    }

    /// Why a value cannot have this lifetime; `None` if it can.
    pub(crate) fn refuse_lifetime(
        &self,
        lifetime: &Lifetime,
    ) -> Result<Option<ApiError>, Fault<T>> {
        match lifetime {
            Lifetime::Forever {} => Ok(None),
            Lifetime::Ttl { ttl_ms } if (1..=MAX_TTL_MS).contains(ttl_ms) => Ok(None),
            Lifetime::Ttl { .. } => {
                let message = "a time to live is from 1 ms to ten years";
                Ok(Some(ApiError::new(ErrorCode::InvalidRequest, message)))
            }
            Lifetime::Lease { lease_id } => {
                let lease = load_lease(self.tables, *lease_id)?;
                Ok(match lease.filter(|lease| lease.is_alive(self.header.log_time_ms)) {
                    None => Some(no_lease()),
                    Some(lease) => (lease.key_count >= MAX_LEASE_KEYS).then(|| {
                        let text = format!("a lease has at most {MAX_LEASE_KEYS} keys");
                        ApiError::new(ErrorCode::TooLarge, text)
                    }),
                })
            }
        }
    }
}

/// [`MAX_TIME_TO_LIVE`] in milliseconds.
pub(crate) const MAX_TTL_MS: u64 = MAX_TIME_TO_LIVE.as_secs() * 1_000;

/// A reply that says why nothing was done.
pub(crate) fn refused(code: ErrorCode, message: &str) -> Reply {
    Reply::Refused { error: ApiError::new(code, message) }
}

/// The error for a lease that is not there.
pub(crate) fn no_lease() -> ApiError {
    ApiError::new(ErrorCode::NotFound, "the lease does not exist or has ended")
}
