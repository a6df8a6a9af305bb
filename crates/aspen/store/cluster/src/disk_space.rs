//! Classifies the free space on the data disks, and decides which commands to reject when space is low.
//!
//! Invariants:
//! - Commands that free space are rejected last.
//! - A disk leaves the low state only when it has twice the threshold free, and its reserve is complete.

use std::sync::Mutex;

use aspen_api::codec::Wire;
use aspen_api::kv::{TransactionOperation, WriteOperation};
use aspen_api::{ApiError, ErrorCode, Key};
use aspen_kv::Command;
use net_disk::limits::DISK_RESERVE_PIECES;
use net_disk::{DiskUsage, RowLimit};
use net_types::lock;

use crate::condition::ensure;
use crate::limits::SPENT_DISK_COMMAND_BYTES;

/// The writes that a disk still has space for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DiskSpace {
    /// Everything.
    #[default]
    Ample,
    /// What adds no data: it takes from the reserve what it needs.
    Scarce,
    /// Small commands that free space. The rest of the reserve is for starting and voting.
    Spent,
    /// Nothing: even the log waits.
    Full,
}

/// The remainder of a disk's reserve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReserveLevel {
    /// All of it.
    Whole,
    /// A part.
    Part,
    /// The last piece at most.
    Last,
}

impl DiskSpace {
    /// The next state of a disk whose state was `self`.
    pub(crate) fn next(self, usage: DiskUsage, kept: ReserveLevel, is_log_waiting: bool) -> Self {
        let needed = if self == Self::Ample { 1 } else { 2 } * usage.low_bytes();
        match kept {
            _ if is_log_waiting => Self::Full,
            ReserveLevel::Last
                if usage.available_bytes < usage.reserve_bytes() / DISK_RESERVE_PIECES =>
            {
                Self::Spent
            }
            ReserveLevel::Whole if usage.available_bytes >= needed => Self::Ample,
            ReserveLevel::Whole | ReserveLevel::Part | ReserveLevel::Last => Self::Scarce,
        }
    }
}

/// The space on this node's disk, and on the disks that a majority needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct QuorumSpace {
    /// On this node.
    pub(crate) own: DiskSpace,
    /// Whether so many other voters lack space that no majority has any.
    pub(crate) is_majority_full: bool,
}

fn full(text: &str) -> ApiError {
    ApiError::new(ErrorCode::DiskFull, text)
}

/// What frees space, in the words of the command line.
const FREE_SPACE_HINT: &str = "what frees space still works: \"aspen kv rm PREFIX --prefix --yes\", \
                       \"aspen kv lease revoke ID\", \"aspen kv compact REVISION --yes\"; so does \
                       removing other files. Writes are accepted again as soon as there is space";

impl QuorumSpace {
    /// Whether commands that add data are refused.
    pub(crate) fn is_low(&self) -> bool {
        *self != Self::default()
    }

    /// `DISK_FULL` for a command that there is no space for.
    pub(crate) fn ensure_for(&self, command: &Command) -> Result<(), ApiError> {
        let fits = match self.own {
            DiskSpace::Ample | DiskSpace::Scarce => true,
            DiskSpace::Spent => command.size_hint() <= SPENT_DISK_COMMAND_BYTES,
            DiskSpace::Full => false,
        };
        ensure(fits, || {
            full(
                "the data disk of the leader is full, and its reserve is used up: remove other files \
                 from it or make it larger. Writes are accepted again as soon as there is space",
            )
        })?;
        if self.is_low() && adds_data(command) { self.ensure_ample(true) } else { Ok(()) }
    }

    /// `DISK_FULL` while writes that add data are refused. Listeners of a follower ask this too.
    pub(crate) fn ensure_ample(&self, leads: bool) -> Result<(), ApiError> {
        ensure(!self.is_low(), || {
            let whose = match self.own {
                DiskSpace::Ample => "the data disks of too many voters are",
                _ if !leads => "other members may have space, but the data disk of this member is",
                DiskSpace::Scarce | DiskSpace::Spent | DiskSpace::Full => {
                    "the data disk of the leader is"
                }
            };
            full(&format!(
                "{whose} almost full, so writes that add data are refused; {FREE_SPACE_HINT}"
            ))
        })
    }

    /// Whether a follower takes entries of so many bytes.
    pub(crate) fn fits_append(&self, bytes: usize) -> bool {
        match self.own {
            DiskSpace::Ample | DiskSpace::Scarce => true,
            DiskSpace::Spent => bytes <= SPENT_DISK_COMMAND_BYTES,
            DiskSpace::Full => bytes == 0,
        }
    }
}

/// Whether a command may make the state larger. What the cluster notes of its members and tokens is let
/// through: it is small, and both may be what helps.
fn adds_data(command: &Command) -> bool {
    let is_own = |key: &Key| key.as_bytes().starts_with(b"_sys:");
    match command {
        Command::Transact { request } => {
            request.then.iter().chain(&request.otherwise).any(|step| match step {
                TransactionOperation::Write {
                    operation: WriteOperation::Set { key, .. }, ..
                }
                | TransactionOperation::Add { key, .. } => !is_own(key),
                TransactionOperation::Write {
                    operation: WriteOperation::Delete { .. }, ..
                }
                | TransactionOperation::Read { .. }
                | TransactionOperation::ReadRange { .. }
                | TransactionOperation::DeleteRange { .. } => false,
            })
        }
        Command::LeaseGrant { .. } => true,
        // Without renewals, leases would end whose holders live.
        Command::KeepAlive { .. }
        | Command::LeaseRevoke { .. }
        | Command::Compact { .. }
        | Command::Trim { .. }
        | Command::Step { .. }
        | Command::Tick {} => false,
    }
}

/// Bytes that the rows of teams may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RowLimits {
    /// On this node's disk.
    pub(crate) own: RowLimit,
    /// On the disks of a majority.
    pub(crate) quorum: RowLimit,
}

impl Default for RowLimits {
    /// Until the first look at the disk.
    fn default() -> Self {
        Self { own: RowLimit::NONE, quorum: RowLimit::NONE }
    }
}

/// The result of the last look at the disks.
#[derive(Default)]
pub(crate) struct Known<T>(Mutex<T>);

impl<T: Copy> Known<T> {
    pub(crate) fn get(&self) -> T {
        *lock(&self.0)
    }

    pub(crate) fn set(&self, value: T) {
        *lock(&self.0) = value;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use aspen_api::kv::{Compact, Transact};
    use aspen_api::lease::{LeaseGrant, LeaseRevoke};
    use aspen_api::{KeyRange, LeaseId, Level, Revision};
    use net_disk::limits::DISK_LOW_BYTES;

    use super::*;

    #[test]
    fn a_disk_has_space_again_only_when_it_has_clearly_more_and_its_reserve_is_whole() {
        use DiskSpace::{Ample, Full, Scarce, Spent};
        use ReserveLevel::{Last, Part, Whole};
        for (before, available_bytes, kept, after) in [
            (Ample, 5_000, Whole, Ample),
            (Ample, 4_999, Whole, Scarce),
            (Ample, 90_000, Part, Scarce),
            (Scarce, 9_999, Whole, Scarce),
            (Scarce, 10_000, Whole, Ample),
            (Scarce, 10_000, Part, Scarce),
            (Scarce, 1_561, Last, Spent),
            (Scarce, 1_562, Last, Scarce),
            (Spent, 1_562, Last, Scarce),
            (Spent, 0, Part, Scarce),
            (Full, 50_000, Whole, Ample),
        ] {
            let usage = DiskUsage { total_bytes: 100_000, available_bytes };
            let found = before.next(usage, kept, false);
            assert_eq!(found, after, "{before:?} {available_bytes} {kept:?}");
            assert_eq!(before.next(usage, kept, true), Full);
        }
        let large = DiskUsage { total_bytes: 1 << 50, available_bytes: DISK_LOW_BYTES };
        let free_space = Ample.next(large, Whole, false);
        assert_eq!(free_space, Ample, "a large disk may be used up to the last GiB");
    }

    fn transact(step: TransactionOperation) -> Command {
        let request = Transact { compares: vec![], then: vec![], otherwise: vec![step] };
        Command::Transact { request }
    }

    fn set(key: &'static str) -> Command {
        let operation = WriteOperation::set(Key::new(key).unwrap(), "v");
        transact(TransactionOperation::Write { operation, should_return_previous: false })
    }

    #[test]
    fn what_adds_no_data_is_refused_last() {
        let range = KeyRange::new("a", None).unwrap();
        let lease_id = LeaseId(1);
        let helps = [
            transact(TransactionOperation::DeleteRange { range, should_return_previous: false }),
            set("_sys:expunged/1"),
            Command::LeaseRevoke { request: LeaseRevoke { lease_id } },
            Command::KeepAlive { leases: vec![lease_id] },
            Command::Compact { request: Compact { revision: Revision(1) } },
            Command::Step { level: Level::FIRST },
            Command::Tick {},
        ];
        let grows = [
            set("a"),
            Command::LeaseGrant {
                request: LeaseGrant { lease_id: Some(lease_id), ttl_seconds: 1 },
            },
        ];
        let ample = QuorumSpace::default();
        let scarce = QuorumSpace { own: DiskSpace::Scarce, ..ample };
        let others = QuorumSpace { is_majority_full: true, ..ample };
        let spent = QuorumSpace { own: DiskSpace::Spent, ..ample };
        let gone = QuorumSpace { own: DiskSpace::Full, ..ample };
        for command in &helps {
            for disk_space in [ample, scarce, others, spent] {
                assert_eq!(disk_space.ensure_for(command), Ok(()), "{disk_space:?}");
            }
            assert!(gone.ensure_for(command).is_err());
        }
        for command in &grows {
            assert_eq!(ample.ensure_for(command), Ok(()));
            for disk_space in [scarce, others, spent, gone] {
                assert!(disk_space.ensure_for(command).is_err(), "{disk_space:?} {command:?}");
            }
        }
        let leases = vec![lease_id; SPENT_DISK_COMMAND_BYTES];
        assert!(spent.ensure_for(&Command::KeepAlive { leases }).is_err(), "too large");
        assert!(spent.fits_append(100) && !spent.fits_append(1 << 20) && !gone.fits_append(100));
        let text = scarce.ensure_for(&grows[0]).unwrap_err().message;
        assert!(text.contains("aspen kv rm"), "{text}");
    }
}
