//! Monitors free space on the data disk, maintains the disk's reserve, and transfers leadership when the disk
//! fills.
//!
//! [`crate::disk_space`] makes the decisions. The next check notices freed space, so an operator need not
//! restart anything.

use std::sync::Arc;
use std::time::Duration;

use net_disk::{DiskUsage, RowLimit};

use super::Maintenance;
use crate::disk_space::{DiskSpace, QuorumSpace, ReserveLevel, RowLimits};
use crate::node::consensus::Consensus;
use crate::types::Membership;

/// Time between two looks at the disk. What takes from the reserve brings the next look forward.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Looks that a leader without space waits for, since the disks of members often fill together.
const POLLS_BEFORE_TRANSFER: u32 = 3;

/// Whether the voters that say that they lack space leave no majority that has any. A silent member counts as
/// full once another member reports a full disk.
fn is_majority_full(members: &Membership, has_space: impl Fn(u64) -> Option<bool>) -> bool {
    let is_one_full = members.voter_ids().any(|id| has_space(id) == Some(false));
    is_one_full
        && members.get_joint_config().iter().any(|voters| {
            let roomy = voters.iter().filter(|id| has_space(**id) == Some(true)).count();
            roomy <= voters.len() / 2
        })
}

/// The highest limit that a majority of voters has reported, so that neither one large nor one full disk
/// decides. `None` without such a majority.
fn majority_limit(members: &Membership, limit_of: impl Fn(u64) -> Option<u64>) -> Option<u64> {
    let of_majority = members.get_joint_config().iter().map(|voters| {
        let mut limits: Vec<_> = voters.iter().filter_map(|id| limit_of(*id)).collect();
        limits.sort_unstable();
        limits.into_iter().nth_back(voters.len() / 2)
    });
    of_majority.min().flatten()
}

impl Maintenance {
    /// Monitors the disk's free space.
    pub(super) async fn watch_disk(self: Arc<Self>) {
        loop {
            self.check_disk().await;
            tokio::select! {
                biased;
                () = self.reserve.taken() => {}
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
        }
    }

    async fn check_disk(&self) {
        let Consensus { config, log, store, applied, peers, .. } = &*self.consensus;
        if log.is_waiting() {
            log.retry();
        }
        let kept = self.keep_reserve().await;
        let Ok(usage) = config.disk.usage() else { return };
        let row_limit = self.row_limit(usage).await;
        let before = self.condition.disk_space.get();
        let own = before.own.next(usage, kept, log.is_waiting());
        peers.note_report(config.member_id.0, config.top_level, own == DiskSpace::Ample, row_limit);
        let of_majority = |bytes: fn(RowLimit) -> u64| {
            let reported = |id| peers.row_limit(id).map(bytes);
            self.consensus.members(|all| majority_limit(all, reported)).unwrap_or(bytes(row_limit))
        };
        let quorum = RowLimit {
            all_bytes: of_majority(|limit| limit.all_bytes),
            least_bytes: of_majority(|limit| limit.least_bytes),
        };
        self.condition.row_limits.set(RowLimits { own: row_limit, quorum });
        let is_majority_full = self.consensus.is_leader()
            && self
                .consensus
                .members(|members| is_majority_full(members, |id| peers.has_space(id)));
        let now = QuorumSpace { own, is_majority_full };
        self.condition.disk_space.set(now);
        log.set_small_segments(own != DiskSpace::Ample);
        store.set_low(now.is_low() && config.history.is_automatic);
        applied.set_available(usage.available_bytes);
        applied.set_low(now.is_low());
        if now.is_low() && !before.is_low() {
            // What memory holds is written while there is space for it: the reserve may be taken by others.
            applied.checkpoint.announce();
            store.check_files();
        }
        if before.own != own {
            report(own);
        }
    }

    /// Bytes of rows that teams may have on this disk. The last value if the state cannot be read.
    async fn row_limit(&self, usage: DiskUsage) -> RowLimit {
        let Consensus { config, store, .. } = &*self.consensus;
        let last = self.condition.row_limits.get().own;
        if !config.disk_quotas.has_quotas() {
            return last;
        }
        let Ok(view) = store.view() else { return last };
        let stored = config.blocking.run(move || view.view().team_bytes().ok()).await;
        stored.ok().flatten().map_or(last, |stored| config.disk_quotas.row_limit(usage, stored))
    }

    /// Frees what nothing reads any more, and makes what is missing of the reserve, unless the log needs the
    /// space.
    async fn keep_reserve(&self) -> ReserveLevel {
        let Consensus { config, log, store, .. } = &*self.consensus;
        let store = store.clone();
        let reserve = self.reserve.clone();
        let is_log_first = log.is_waiting();
        let restore = move || {
            store.free_files();
            Ok(!is_log_first && reserve.restore()?)
        };
        match config.blocking.run(restore).await.and_then(|restored| restored) {
            Ok(true) => return ReserveLevel::Whole,
            Ok(false) => {}
            Err(error) => {
                // Not for lack of space: writes do without.
                tracing::debug!(%error, "the disk has no reserve");
                return ReserveLevel::Whole;
            }
        }
        if self.reserve.is_spent() { ReserveLevel::Last } else { ReserveLevel::Part }
    }

    /// While the disk lacks space, lets a voter lead that has some.
    pub(super) async fn yield_leadership(self: Arc<Self>) {
        let mut looks = 0;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let QuorumSpace { own, is_majority_full } = self.condition.disk_space.get();
            // Without a majority that has space, another leader could do no more.
            let is_of_use = match own {
                DiskSpace::Ample => false,
                DiskSpace::Scarce => !is_majority_full,
                DiskSpace::Spent | DiskSpace::Full => true,
            };
            looks = if is_of_use && self.consensus.is_leader() { looks + 1 } else { 0 };
            if looks < POLLS_BEFORE_TRANSFER {
                continue;
            }
            looks = 0;
            // A damaged one hands leadership back.
            let healthy = self.healthy_voters().await;
            let has_space = |id| self.consensus.peers.has_space(id) == Some(true);
            match self.members.transfer_to_any(|id| healthy.contains(&id) && has_space(id)).await {
                Ok(()) => {
                    tracing::warn!("another node leads, since the data disk here lacks space");
                }
                Err(error) => {
                    tracing::debug!(%error, "this node stays leader although its disk is full");
                }
            }
        }
    }
}

fn report(disk_quotas: DiskSpace) {
    match disk_quotas {
        DiskSpace::Ample => tracing::info!("the data disk has space again; writes are accepted"),
        DiskSpace::Scarce => tracing::error!(
            "the data disk is almost full: writes that add data are refused until there is space; \
             delete keys or other files, or make it larger"
        ),
        DiskSpace::Spent => tracing::error!(
            "the data disk is full and its reserve nearly used up: remove other files or make it larger"
        ),
        DiskSpace::Full => tracing::error!(
            "the data disk is full and its reserve is used up: this node stores nothing until there is \
             space; remove other files or make it larger"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{members, voters};

    #[test]
    fn the_limit_of_rows_fits_a_majority() {
        let limit = |known: &[u64]| {
            majority_limit(&voters(&[1, 2, 3]), |id| known.get(id as usize - 1).copied())
        };
        assert_eq!([limit(&[900, 10, 20]), limit(&[0, 50, 60])], [Some(20), Some(50)]);
        assert_eq!([limit(&[900, 10]), limit(&[900])], [Some(10), None]);
    }

    #[test]
    fn a_majority_is_full_when_those_with_space_are_none() {
        let is_full = |members: &Membership, known: &[(u64, bool)]| {
            is_majority_full(members, |id| {
                known.iter().find(|(known, _)| *known == id).map(|(_, has_space)| *has_space)
            })
        };
        let three = voters(&[1, 2, 3]);
        for (known, expected) in [
            (&[(1, true)][..], false),
            (&[(1, true), (2, true), (3, false)], false),
            (&[(1, true), (3, false)], true),
            (&[(1, true), (2, false), (3, false)], true),
            (&[(1, false)], true),
        ] {
            assert_eq!(is_full(&three, known), expected, "{known:?}");
        }
        let joint = members(&[1, 2, 3], &[&[1, 2], &[3]]);
        assert!(is_full(&joint, &[(1, true), (2, true), (3, false)]));
    }
}
