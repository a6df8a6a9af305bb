//! Counts the files of a replica against its team's disk quota on this node.
//!
//! A log counts for the team that created it. All logs of administrators have one quota together, because any
//! team may get the right to append to them. The same rule then limits each of these logs to a part of that
//! quota. Files grow by whole segments, so only the first append to each segment is checked.
//!
//! Invariant: the mesh's own logs count for no team, and are never rejected.

use net_disk::limits::TEAM_RESERVE_PARTS;
use net_disk::{Account, Growth, Pending, Room, ShareFull};
use net_log::Log;
use net_node::NodeId;

use super::disk::Done;
use crate::limits::{LOG_SEGMENT_BYTES, MAX_LOGS};
use crate::{LogsError, Manifest};

/// A new segment takes at most one of so many parts of the rest of a quota, so that other logs find space too.
const SEGMENT_PARTS: u64 = 4;

/// The quota of all logs without a team.
const ADMINISTRATORS: &str = "logs of administrators";

/// The name of the quota that a log counts for.
fn owner(log: &Manifest) -> Option<String> {
    match &log.team {
        _ if log.name.starts_with("sys/") => None,
        Some(team) => Some(team.clone()),
        None => Some(ADMINISTRATORS.to_owned()),
    }
}

/// Fails unless a team has space for one more replica, if the node has `all` replicas, and the team has `own`.
pub(super) fn check_new(
    (room, node): (&Room, NodeId),
    log: &Manifest,
    growth: Growth,
    (own, all): (usize, usize),
) -> Result<(), LogsError> {
    let Some(team) = log.team.as_ref().filter(|_| room.has_shares()) else { return Ok(()) };
    let most = MAX_LOGS as u64;
    let free = (most - most / TEAM_RESERVE_PARTS).saturating_sub(all as u64);
    if growth.left(own as u64, free) == 0 {
        return Err(LogsError::ShareFull(format!(
            "node {node} takes no more logs of {team}, which has {own} there. Remove logs with `log rm`"
        )));
    }
    room.account(team)
        .check(LOG_SEGMENT_BYTES, growth)
        .map(drop)
        .map_err(|full| refusal(node, &full))
}

fn refusal(node: NodeId, full: &ShareFull) -> LogsError {
    LogsError::ShareFull(format!(
        "a share of the disk of node {node} is full: {full}. Drop events with `log trim`, remove logs or blobs of \
         the team, or enlarge the disk"
    ))
}

/// Counts the files of one replica.
pub(crate) struct ReplicaQuota {
    account: Option<Account>,
    node: NodeId,
    /// The name of the log, if it has only a part of its quota.
    part: Option<String>,
    /// The segments that the log may fill. Votes and trims begin further segments, and are never refused.
    granted: u64,
    /// The segments that the log had begun at the last count.
    segments: u64,
    /// Growth that the disk does not show until the entry with this index is written.
    pending: Vec<(u64, Pending)>,
}

impl ReplicaQuota {
    pub(super) fn new(room: &Room, node: NodeId, manifest: &Manifest, log: &Log<Done>) -> Self {
        let account = owner(manifest).map(|team| room.account(&team));
        let part = manifest.team.is_none().then(|| manifest.name.clone());
        let mut share = Self { account, node, part, granted: 0, segments: 0, pending: Vec::new() };
        share.count(log);
        share.pending.clear();
        share
    }

    /// Fails if entries with these payloads begin to fill a segment, and the quota has no space for them.
    pub(super) fn check(
        &mut self,
        log: &Log<Done>,
        payload_bytes: impl Iterator<Item = usize>,
        growth: Growth,
    ) -> Result<(), LogsError> {
        let Some(account) = &self.account else { return Ok(()) };
        let overflow = log.overflow(payload_bytes);
        let segments = log.counters().segments;
        if overflow.is_none() && segments <= self.granted {
            return Ok(());
        }
        let bytes = overflow.unwrap_or(1);
        let left = account.check(bytes, growth).and_then(|free_bytes| {
            let (Some(name), used_bytes) = (&self.part, account.bytes()) else {
                return Ok(free_bytes);
            };
            let full = || ShareFull { team: format!("the log {name}"), used_bytes, free_bytes };
            Some(growth.left(used_bytes, free_bytes)).filter(|left| *left >= bytes).ok_or_else(full)
        });
        log.limit_segments(left.as_ref().map_or(0, |left| left / SEGMENT_PARTS));
        left.map_err(|full| refusal(self.node, &full))?;
        self.granted = segments + u64::from(overflow.is_some());
        Ok(())
    }

    /// Counts the files, if the log has begun a segment.
    pub(super) fn count_growth(&mut self, log: &Log<Done>) {
        if log.counters().segments != self.segments {
            self.count(log);
        }
    }

    /// Counts the files.
    pub(super) fn count(&mut self, log: &Log<Done>) {
        self.segments = log.counters().segments;
        let Some(account) = &mut self.account else { return };
        let before = account.bytes();
        let now = log.disk_bytes();
        let growth = account.set(now);
        if now > before {
            self.pending.push((log.last().map_or(0, |id| id.index), growth));
        }
    }

    /// Notes that the entries up to an index are written.
    pub(super) fn note_written(&mut self, index: u64) {
        self.pending.retain(|(needed, _)| *needed > index);
    }
}
