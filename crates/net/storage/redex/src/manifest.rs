//! A log's manifest: its identity, settings and members. Every replica stores a copy.
//!
//! Invariants:
//! - A replica stores the manifest before it reports that it has the log.
//! - Afterwards only the members change, through the log's own consensus.

use std::collections::BTreeSet;
use std::time::Duration;

use net_node::{ChannelName, NodeId};
use net_replica::{Epoch, Members, Stage};
use serde::{Deserialize, Serialize};

use crate::LogsError;
use crate::limits::MAX_LOG_REPLICAS;

/// How many nodes keep a log, and for how long.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// Nodes that keep the log, 1 to 16. With 0, the log gets three, or as many as there are if they are fewer.
    pub replicas: usize,
    /// Replicas that must have stored an event before it is acknowledged; 0 stands for a majority. With fewer
    /// than a majority, an acknowledged event can be lost when the leader fails.
    #[serde(default)]
    pub min_in_sync: usize,
    /// Events that are kept, the newest; 0 for all.
    #[serde(default)]
    pub keep_events: u64,
    /// Bytes that are kept, as they are on disk; 0 for all.
    #[serde(default)]
    pub keep_bytes: u64,
    /// Milliseconds for which events are kept; 0 for ever.
    #[serde(default)]
    pub keep_ms: u64,
    /// Milliseconds after which events are on the medium; 0 means before they are acknowledged. A power failure
    /// of a majority of the replicas can take what is younger. A crash of the program takes nothing.
    #[serde(default)]
    pub sync_ms: u64,
}

impl Settings {
    /// A log that so many nodes keep, with all events, and with each event on the medium of a majority before
    /// it is acknowledged.
    pub fn replicas(replicas: usize) -> Self {
        Self { replicas, ..Self::default() }
    }

    /// Drops events once they are that old.
    pub fn keep(self, time: Duration) -> Self {
        Self { keep_ms: u64::try_from(time.as_millis()).unwrap_or(u64::MAX).max(1), ..self }
    }

    /// Acknowledges events before they are on the medium, where they are after this time.
    pub fn sync_after(self, time: Duration) -> Self {
        Self { sync_ms: u64::try_from(time.as_millis()).unwrap_or(u64::MAX).max(1), ..self }
    }

    pub(crate) fn check(&self) -> Result<(), LogsError> {
        if self.replicas > MAX_LOG_REPLICAS {
            let text = format!("a log has 1 to {MAX_LOG_REPLICAS} replicas, not {}", self.replicas);
            return Err(LogsError::Settings(text));
        }
        if self.replicas > 0 && self.min_in_sync > self.replicas {
            let needed = self.min_in_sync;
            let all = self.replicas;
            let text =
                format!("{needed} replicas in sync are more than the {all} that the log has");
            return Err(LogsError::Settings(text));
        }
        Ok(())
    }
}

/// The definition of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Version of this form.
    pub format: u32,
    /// Tells a log from another one that had its name before.
    pub id: String,
    /// The name.
    pub name: String,
    /// Node ids of the replicas. The first one leads at first.
    pub members: Vec<u64>,
    /// When it was created, Unix milliseconds. Of two logs with one name, which nodes can create that do not
    /// see each other, the older one counts.
    #[serde(default)]
    pub created_ms: u64,
    /// The number of replicas, and how long events are kept.
    pub settings: Settings,
    /// The id of the list of names in which it was created.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub list: String,
    /// The team that created it, whose quota of each replica's disk it uses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    /// Nodes that are to keep the log once there are so many; 0 if its creator has chosen the number.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub wanted: usize,
    /// How the members have changed, unless they are the first ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<Change>,
}

/// How the members of a log have changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// Generation, term and version; the greater is newer.
    pub epoch: [u64; 3],
    /// The number of the [`Stage`].
    pub stage: u8,
    /// Node ids of the next replicas, while the log is handed to them.
    pub next: Vec<u64>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &usize) -> bool {
    *number == 0
}

/// The present [`Manifest::format`].
pub(crate) const FORMAT: u32 = 2;

impl Manifest {
    /// Whether a node may hold the log. What others send may name anything.
    pub(crate) fn check(&self, own: NodeId) -> Result<(), LogsError> {
        self.settings.check()?;
        let members: BTreeSet<u64> = self.members.iter().copied().collect();
        let count = self.members.len();
        let next = self.change.as_ref().map(|change| &change.next);
        let is_new = self.change.is_none();
        let is_right = ChannelName::new(&self.name)?.as_str() == self.name
            && members.len() == count
            && (1..=MAX_LOG_REPLICAS).contains(&count)
            && next.is_none_or(|next| next.len() <= MAX_LOG_REPLICAS)
            && (!is_new || count == self.settings.replicas)
            && self.members().any(|member| member == own);
        is_right.then_some(()).ok_or_else(|| LogsError::Settings("invalid manifest".to_owned()))
    }

    /// The replicas, and the nodes that get one.
    pub fn members(&self) -> impl Iterator<Item = NodeId> {
        let next = self.change.iter().flat_map(|change| &change.next);
        let new = next.filter(|node| !self.members.contains(node));
        self.members.iter().chain(new).copied().map(NodeId)
    }

    /// Replicas that must have stored an event before it is acknowledged.
    pub fn needed(&self) -> usize {
        match self.settings.min_in_sync {
            0 => self.members.len() / 2 + 1,
            needed => needed.min(self.members.len()),
        }
    }

    /// Whether other nodes are about to take the log.
    pub fn is_changing(&self) -> bool {
        matches!(self.replicas().stage, Stage::Joining | Stage::Joint)
    }

    /// Whether the log takes no events any more, since it is being removed.
    pub(crate) fn has_ended(&self) -> bool {
        self.replicas().stage == Stage::Ended
    }

    /// How new the members are. See [`Change::epoch`].
    pub(crate) fn epoch(&self) -> [u64; 3] {
        self.change.as_ref().map_or([0; 3], |change| change.epoch)
    }

    pub(crate) fn replicas(&self) -> Members {
        let voters = self.members.iter().copied().map(NodeId);
        let Some(Change { epoch: [generation, term, version], stage, next }) = &self.change else {
            return Members::new(voters);
        };
        let stage = Stage::ALL.iter().find(|known| **known as u8 == *stage);
        Members {
            epoch: Epoch { generation: *generation, term: *term, version: *version },
            stage: stage.copied().unwrap_or(Stage::Settled),
            voters: voters.collect(),
            next: next.iter().copied().map(NodeId).collect(),
        }
    }

    /// The manifest with other members.
    pub(crate) fn with(&self, members: &Members) -> Self {
        let Epoch { generation, term, version } = members.epoch;
        let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
        let change = Change {
            epoch: [generation, term, version],
            stage: members.stage as u8,
            next: ids(&members.next),
        };
        Self { members: ids(&members.voters), change: Some(change), ..self.clone() }
    }
}
