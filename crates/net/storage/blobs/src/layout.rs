//! Decides the next change to the holders of a blob. A pure function, without clock or network.
//!
//! A whole copy can replace any shard. So `data + parity` holders survive the loss of `parity` nodes, whether
//! they have whole copies or different shards. A blob changes its layout one holder at a time.
//!
//! Invariants:
//! - A copy or shard is removed only if the layout is complete without it.
//! - Shards replace a whole copy only if the blob then survives the loss of any zone and any machine.

use std::collections::BTreeSet;

use net_node::{NodeId, sort_by_rank};
use net_placement::{Move, Standing, Topology};
use serde::{Deserialize, Serialize};

use crate::policy::{Policies, Tier};
use crate::record::Record;
use crate::{BlobError, BlobHash, Erasure, Shard};

/// How a blob is to be stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Layout {
    /// Whole, on so many nodes.
    Copies(usize),
    /// As one shard on each node.
    Shards(Erasure),
}

/// A node with a blob, or with a shard of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Holder {
    pub(crate) node: NodeId,
    pub(crate) shard: Option<Shard>,
}

fn nodes(holders: &[Holder]) -> Vec<NodeId> {
    holders.iter().map(|holder| holder.node).collect()
}

/// How many holders may be lost until a blob cannot be read. `None` if it cannot be read now.
pub(crate) fn margin(holders: &[Holder]) -> Option<usize> {
    let copies = Layout::Copies(0).useful(holders).len();
    let codes = holders.iter().filter_map(|holder| Some(holder.shard?.code));
    let spare =
        |code: Erasure| Layout::Shards(code).useful(holders).len().checked_sub(code.data as usize);
    codes.map(spare).fold(copies.checked_sub(1), Option::max)
}

impl Layout {
    pub(crate) fn needed(self) -> usize {
        match self {
            Self::Copies(count) => count,
            Self::Shards(code) => code.total(),
        }
    }

    /// The holders that count: whole copies, and the first holder of each shard of the code.
    pub(crate) fn useful(self, holders: &[Holder]) -> Vec<Holder> {
        let mut seen = BTreeSet::new();
        let counts = |holder: &Holder| {
            holder.shard.is_none_or(|shard| self == Self::Shards(shard.code) && seen.insert(shard))
        };
        holders.iter().copied().filter(counts).collect()
    }

    /// The layout of a blob now, and the time at which its age changes that, Unix milliseconds.
    pub(crate) fn of(
        (record, wanted): (&Record, usize),
        holders: &[Holder],
        (policies, topology): (&Policies, &Topology),
        now_ms: u64,
    ) -> (Self, Option<u64>) {
        let copies = Self::Copies(wanted);
        let Some((Tier::Shards(code), due_ms)) = policies.of(record) else { return (copies, None) };
        let codes: BTreeSet<Erasure> =
            holders.iter().filter_map(|it| Some(it.shard?.code)).collect();
        let all: Vec<NodeId> = topology.nodes.keys().copied().collect();
        let is_coded = match codes.len() {
            0 if now_ms < due_ms => return (copies, Some(due_ms)),
            0 => check_fit(code, topology).is_ok(),
            // The way from one code to another leads through whole copies.
            1 => codes.contains(&code) && topology.count_machines(&all) >= code.total(),
            _ => false,
        };
        (if is_coded { Self::Shards(code) } else { copies }, None)
    }
}

/// Refuses a code whose shards would not survive the loss of a machine or a zone as well as it promises.
pub(crate) fn check_fit(code: Erasure, topology: &Topology) -> Result<(), BlobError> {
    let mut steady = topology.clone();
    steady.nodes.retain(|_, node| node.standing == Standing::Steady);
    let total = code.total();
    let chosen = steady.complete(b"", &[], code.total());
    let machines = steady.count_machines(&chosen);
    let zones = steady.zones_of(&chosen);
    let most = zones.values().max().copied().unwrap_or(0);
    let text = if machines < total {
        format!(
            "{code} needs {total} machines, one for each shard, but the nodes that take blobs now would put \
             them on {machines}. Add machines, or choose fewer shards. Nodes with the same host name count as \
             one machine unless they have --machine"
        )
    } else if zones.len() > 1 && most > code.parity as usize {
        format!(
            "{code} would put {most} shards into one zone, so the blobs would be lost with that zone. Add \
             zones, or choose more parity shards"
        )
    } else {
        return Ok(());
    };
    Err(BlobError::Invalid(text))
}

/// One step towards a blob's layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// A node gets a copy or a shard. A whole copy replaces the shard that the node has.
    Add(Holder),
    /// A node gives its copy or its shard up.
    Remove(NodeId),
    /// A node gets a shard in place of what it has.
    Convert(NodeId, Shard),
    /// A copy or a shard changes its node.
    Move(Move),
}

/// A blob and its holders.
#[derive(Clone, Debug)]
pub(crate) struct Placed {
    pub(crate) hash: BlobHash,
    /// Bytes of a whole copy.
    pub(crate) bytes: u64,
    /// Copies that its names ask for.
    pub(crate) wanted: usize,
    pub(crate) layout: Layout,
    /// The nodes with a sound copy or shard.
    pub(crate) holders: Vec<Holder>,
    /// The same for nodes that are being removed. They are sources for copies, and count for nothing else.
    pub(crate) leaving: Vec<Holder>,
    /// Nodes that are not to get a copy or a shard.
    pub(crate) excluded: Vec<NodeId>,
}

impl Placed {
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        nodes(&self.holders)
    }

    /// All nodes from which the blob can be read.
    pub(crate) fn sources(&self) -> Vec<Holder> {
        [&self.holders[..], &self.leaving].concat()
    }

    pub(crate) fn shard_at(&self, node: NodeId) -> Option<Shard> {
        self.holders.iter().find(|holder| holder.node == node)?.shard
    }

    /// Bytes of a shard, or of a whole copy.
    pub(crate) fn bytes_of(&self, shard: Option<Shard>) -> u64 {
        self.bytes / shard.map_or(1, |shard| shard.code.data.max(1).into())
    }

    /// The holder that changes the others, so that they do not all do so at once.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        let mut nodes = self.nodes();
        sort_by_rank(&mut nodes, &self.hash.0);
        nodes.first().copied()
    }

    /// The copies or shards that the blob lacks to be safe in some layout, among so many nodes.
    pub(crate) fn missing(&self, nodes: usize) -> usize {
        let codes =
            self.holders.iter().filter_map(|holder| Some(Layout::Shards(holder.shard?.code)));
        let lack = |it: Layout| it.needed().saturating_sub(it.useful(&self.holders).len());
        codes.map(lack).fold(lack(Layout::Copies(self.wanted.min(nodes))), usize::min)
    }

    /// The shards of the layout that no node has.
    fn absent_shards(&self) -> Vec<Shard> {
        let Layout::Shards(code) = self.layout else { return Vec::new() };
        code.shards()
            .filter(|shard| self.holders.iter().all(|it| it.shard != Some(*shard)))
            .collect()
    }

    /// The next step towards the layout, with the least risk. `None` if nothing better can be had.
    pub(crate) fn next_change(&self, topology: &Topology) -> Option<Change> {
        margin(&self.sources())?;
        let key = &self.hash.0[..];
        let useful = self.layout.useful(&self.holders);
        let useless = self.holders.iter().find(|holder| !useful.contains(holder));
        let absent = self.absent_shards();
        let held = nodes(&useful);
        if useful.len() < self.layout.needed() {
            if let (Some(holder), Some(shard)) = (useless, absent.last()) {
                return Some(Change::Convert(holder.node, *shard));
            }
            let node = topology.next(key, &held, |node| !self.excluded.contains(&node))?;
            return Some(Change::Add(Holder { node, shard: absent.last().copied() }));
        }
        if let Some(holder) = useless {
            return Some(Change::Remove(holder.node));
        }
        let whole = nodes(&Layout::Copies(0).useful(&useful));
        let is_safe = |change: &Change| self.is_safe(*change, topology);
        let spare = whole.iter().copied().filter(|node| is_safe(&Change::Remove(*node)));
        if useful.len() > self.layout.needed()
            && let Some(node) = topology.surplus(&held, &spare.collect::<Vec<_>>(), |_| 0)
        {
            return Some(Change::Remove(node));
        }
        let bytes = useful.iter().map(|holder| self.bytes_of(holder.shard)).max()?;
        let spread = topology.spread(key, &held, bytes);
        let spread = spread.filter(|change| !self.excluded.contains(&change.to));
        let converts =
            whole.iter().filter_map(|node| Some(Change::Convert(*node, *absent.first()?)));
        let mut changes = spread.map(Change::Move).into_iter().chain(converts);
        changes.find(is_safe).or_else(|| self.reinforce(topology))
    }

    /// A zone or a machine of the present holders, with whose loss `holders` could not restore the blob.
    fn weak_spot(&self, holders: &[Holder], topology: &Topology) -> Option<Vec<NodeId>> {
        let has_zones = topology.zones_of(&self.nodes()).len() > 1;
        topology.domains(&nodes(holders), has_zones).into_iter().find(|lost| {
            let left = holders.iter().copied().filter(|holder| !lost.contains(&holder.node));
            margin(&left.collect::<Vec<_>>()).is_none()
        })
    }

    /// Whether shards and the remaining copies survive as much after a change as the code promises. A node
    /// without space may have left them closer together than [`check_fit`] has planned.
    fn is_safe(&self, change: Change, topology: &Topology) -> bool {
        if matches!(self.layout, Layout::Copies(_)) {
            return true;
        }
        let mut after = self.clone();
        after.note(change, &mut Topology::default());
        let survives = |holders| self.weak_spot(holders, topology).is_none();
        match change {
            Change::Add(_) | Change::Move(_) => {
                survives(&after.holders) || !survives(&self.holders)
            }
            Change::Remove(_) | Change::Convert(..) => {
                survives(&after.holders)
                    && topology.count_machines(&after.nodes()) >= self.layout.needed()
            }
        }
    }

    /// A whole copy in place of a shard, if one zone or machine has too many shards. Not while a zone is away:
    /// that would need space for most blobs at once.
    fn reinforce(&self, topology: &Topology) -> Option<Change> {
        let weak = self.weak_spot(&self.holders, topology).filter(|_| !topology.lacks_zone())?;
        let can = |it: &&Holder| {
            it.shard.is_some()
                && !weak.contains(&it.node)
                && !self.excluded.contains(&it.node)
                && topology.welcomes(it.node, self.bytes)
        };
        Some(Change::Add(Holder { node: self.holders.iter().find(can)?.node, shard: None }))
    }

    /// A move of the copy on an overloaded node, if the blob needs no other change.
    pub(crate) fn relief(&self, topology: &Topology, from: NodeId) -> Option<Change> {
        let change = topology.balance(&self.nodes(), from, self.bytes_of(self.shard_at(from)))?;
        self.may_move(topology, change).then_some(Change::Move(change))
    }

    /// Whether a move is allowed that the layout does not ask for.
    pub(crate) fn may_move(&self, topology: &Topology, change: Move) -> bool {
        let held = self.nodes();
        let bytes = self.bytes_of(self.shard_at(change.from));
        held.contains(&change.from)
            && held.len() == self.layout.needed()
            && !self.excluded.contains(&change.to)
            && topology.allows(&held, change, bytes)
            && self.is_safe(Change::Move(change), topology)
            && self.next_change(topology).is_none()
    }

    /// Notes a change here and in the loads.
    pub(crate) fn note(&mut self, change: Change, topology: &mut Topology) {
        let (gone, new) = match change {
            Change::Add(holder) => (holder.node, Some(holder)),
            Change::Remove(node) => (node, None),
            Change::Convert(node, shard) => (node, Some(Holder { node, shard: Some(shard) })),
            Change::Move(Move { from, to }) => {
                (from, Some(Holder { node: to, shard: self.shard_at(from) }))
            }
        };
        if let Some(at) = self.holders.iter().position(|holder| holder.node == gone) {
            let old = self.holders.remove(at);
            topology.note_removed(gone, self.bytes_of(old.shard));
        }
        if let Some(new) = new {
            topology.note_added(new.node, self.bytes_of(new.shard));
            self.holders.push(new);
        }
    }
}
