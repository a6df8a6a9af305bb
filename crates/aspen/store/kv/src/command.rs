//! The content of a Raft log entry: one command with its timestamp, feature level and request id.
//!
//! The set of commands is closed. Services build on transactions and leases; they add none.
//!
//! The encoding is part of the log's format. Numbers are never reused; a change of a body is a new
//! number, at a new feature level.
//!
//! ```text
//! proposal  version u8 = 1 · feature level LEB128 · log time LEB128 ms · what follows u8
//!           · request id (if 1 is set: client [16] · counter LEB128 · since LEB128)
//!           · reach (if 2 is set: a key set) · wall clock (if 4 is set: LEB128 ms)
//!           · quota (if 8 is set: team · limit LEB128 · least LEB128) · command number u8 · body
//! ```
//!
//! The level stands before everything that depends on it, so a node that does not understand it
//! says so instead of misreading the rest.

use aspen_api::codec::{DecodeError, Input, Wire, put_varint, within};
use aspen_api::kv::{Compact, Lifetime, Transact, TransactionOperation, WriteOperation};
use aspen_api::lease::{LeaseGrant, LeaseRevoke};
use aspen_api::limits::MAX_KEPT_ALIVE;
use aspen_api::{ApiError, KeySet, LeaseId, Level, Request, RequestId, Revision, choice};
use bytes::Bytes;
use net_types::UnixMillis;
use net_types::limits::MAX_COMMAND_BYTES;
use thiserror::Error;

use crate::{HistoryKind, Reply, TeamQuota};

const PROPOSAL_VERSION: u8 = 1;

/// What a proposal has before its command.
const HAS_REQUEST_ID: u8 = 1;
const HAS_REACH: u8 = 2;
const HAS_WALL: u8 = 4;
const HAS_QUOTA: u8 = 8;

choice! {
    /// A change of the store, as it stands in the log.
    pub enum Command {
        /// Runs a transaction.
        Transact {
            /// Comparisons and branches.
            request: Transact,
        } = 1,
        /// Grants a lease.
        LeaseGrant {
            /// Its id and time to live.
            request: LeaseGrant,
        } = 2,
        /// Ends a lease and its keys.
        LeaseRevoke {
            /// The lease.
            request: LeaseRevoke,
        } = 3,
        /// Renews leases.
        KeepAlive {
            /// The leases.
            leases: Vec<LeaseId> [MAX_KEPT_ALIVE],
        } = 4,
        /// Gives up both histories before a revision.
        Compact {
            /// The oldest revision to keep.
            request: Compact,
        } = 5,
        /// Raises the feature level of the cluster.
        Step {
            /// The new level.
            level: Level,
        } = 6,
        /// Moves log time and removes a bounded number of expired keys and compacted versions.
        Tick {} = 7,
        /// Gives up the oldest changes of one history, and the versions that they superseded.
        Trim {
            /// The history.
            history: HistoryKind,
            /// The last revision whose changes are given up. The state after it stays readable.
            through: Revision,
        } = 8,
    }
}

/// A request that one command carries out.
pub trait Mutation: Request {
    /// The command.
    fn into_command(self) -> Command;

    /// The reply to the request in the reply to the command.
    fn reply(reply: Reply) -> Option<Self::Reply>;
}

macro_rules! mutations {
    ($($request:ident),*) => { $(
        impl Mutation for $request {
            fn into_command(self) -> Command {
                Command::$request { request: self }
            }

            fn reply(reply: Reply) -> Option<Self::Reply> {
                match reply {
                    Reply::$request { result } => Some(result),
                    _ => None,
                }
            }
        }
    )* };
}

mutations!(Transact, LeaseGrant, LeaseRevoke, Compact);

impl Command {
    /// Checks a command before it is proposed: every limit of the log's format, and the size that
    /// one append to a follower carries.
    pub fn admit(&self) -> Result<(), ApiError> {
        self.check()?;
        within("command", self.size_hint(), MAX_COMMAND_BYTES)?;
        Ok(())
    }

    /// The feature level that every member needs to read it.
    pub fn level(&self) -> Level {
        match self {
            Self::Step { level } => *level,
            Self::Transact { .. }
            | Self::LeaseGrant { .. }
            | Self::LeaseRevoke { .. }
            | Self::KeepAlive { .. }
            | Self::Compact { .. }
            | Self::Trim { .. }
            | Self::Tick {} => Level::FIRST,
        }
    }

    /// Whether it may give something a deadline.
    pub fn brings_deadline(&self) -> bool {
        match self {
            Self::Transact { request } => {
                request.then.iter().chain(&request.otherwise).any(|step| match step {
                    TransactionOperation::Write {
                        operation: WriteOperation::Set { lifetime, .. },
                        ..
                    } => !matches!(lifetime, Lifetime::Forever {}),
                    TransactionOperation::Write {
                        operation: WriteOperation::Delete { .. },
                        ..
                    }
                    | TransactionOperation::Read { .. }
                    | TransactionOperation::Add { .. }
                    | TransactionOperation::ReadRange { .. }
                    | TransactionOperation::DeleteRange { .. } => false,
                })
            }
            Self::LeaseGrant { .. } | Self::KeepAlive { .. } => true,
            Self::LeaseRevoke { .. }
            | Self::Compact { .. }
            | Self::Trim { .. }
            | Self::Step { .. }
            | Self::Tick {} => false,
        }
    }
}

/// Why the content of a log entry cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ProposalError {
    /// It needs a newer program.
    #[error("it needs feature level {level}, and this program understands {top}")]
    TooNew {
        /// The entry's level.
        level: Level,
        /// The highest level that the reader understands.
        top: Level,
    },
    /// It cannot be decoded.
    #[error(transparent)]
    Malformed(#[from] DecodeError),
}

/// The content of one log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// The leader's log time when it proposed, in milliseconds.
    pub log_time_ms: u64,
    /// The wall clock at that moment; `None` if log time agrees with it.
    pub wall: Option<UnixMillis>,
    /// The id of the write; `None` if it need not be de-duplicated.
    pub request_id: Option<RequestId>,
    /// The keys of leases that the caller may touch; `None` for all.
    pub reach: Option<KeySet>,
    /// The team that pays for its rows; `None` for administrators and the cluster.
    pub quota: Option<TeamQuota>,
    /// What to do.
    pub command: Command,
}

impl Proposal {
    /// The encoding.
    pub fn encode(&self) -> Bytes {
        let reach_hint = self.reach.as_ref().map_or(0, Wire::size_hint);
        let quota_hint = self.quota.as_ref().map_or(0, Wire::size_hint);
        let mut out = Vec::with_capacity(40 + reach_hint + quota_hint + self.command.size_hint());
        out.push(PROPOSAL_VERSION);
        self.command.level().put(&mut out);
        put_varint(self.log_time_ms, &mut out);
        let has = |part: bool, flag: u8| if part { flag } else { 0 };
        out.push(
            has(self.request_id.is_some(), HAS_REQUEST_ID)
                | has(self.reach.is_some(), HAS_REACH)
                | has(self.wall.is_some(), HAS_WALL)
                | has(self.quota.is_some(), HAS_QUOTA),
        );
        self.request_id.iter().for_each(|id| id.put(&mut out));
        self.reach.iter().for_each(|reach| reach.put(&mut out));
        self.wall.iter().for_each(|wall| wall.0.put(&mut out));
        self.quota.iter().for_each(|quota| quota.put(&mut out));
        self.command.put(&mut out);
        out.into()
    }

    /// Reads a proposal that a program which understands levels up to `top` can carry out.
    pub fn decode(bytes: Bytes, top: Level) -> Result<Self, ProposalError> {
        let mut input = Input::new(bytes);
        match input.u8()? {
            PROPOSAL_VERSION => {}
            other => return Err(DecodeError::UnknownVersion(other).into()),
        }
        let level = Level::take(&mut input)?;
        if level > top {
            return Err(ProposalError::TooNew { level, top });
        }
        let log_time_ms = u64::take(&mut input)?;
        let parts = input.u8()?;
        if parts & !(HAS_REQUEST_ID | HAS_REACH | HAS_WALL | HAS_QUOTA) != 0 {
            return Err(DecodeError::BadValue("proposal").into());
        }
        let has = |flag| parts & flag != 0;
        let request_id = has(HAS_REQUEST_ID).then(|| RequestId::take(&mut input)).transpose()?;
        let reach = has(HAS_REACH).then(|| KeySet::take(&mut input)).transpose()?;
        let wall = has(HAS_WALL).then(|| u64::take(&mut input)).transpose()?.map(UnixMillis);
        let quota = has(HAS_QUOTA).then(|| TeamQuota::take(&mut input)).transpose()?;
        let command = Command::take(&mut input)?;
        let request_id = request_id.and_then(RequestId::some);
        let proposal = Self { log_time_ms, wall, request_id, reach, quota, command };
        input.finish()?;
        if proposal.command.level() == level {
            Ok(proposal)
        } else {
            Err(DecodeError::BadValue("feature level").into())
        }
    }
}
