//! Thirty nodes in three zones join, leave, and lose disks and a whole zone. The decisions are those of real
//! nodes; copying is one step without a network.

use std::collections::BTreeMap;

use net_node::NodeId;
use net_placement::{Candidate, Load, Location, Standing, Topology};

use crate::layout::{Change, Holder, Layout, Placed, margin};
use crate::policy::Policies;
use crate::record::{Name, Record};
use crate::{BlobHash, Erasure, Policy};

const ZONES: u64 = 3;
const GIB: u64 = 1 << 30;

#[derive(Default)]
struct World {
    draws: u64,
    topology: Topology,
    policies: Policies,
    /// Each blob with all its holders, offline holders included.
    blobs: Vec<(Record, Vec<Holder>)>,
    next_node: u64,
}

impl World {
    fn below(&mut self, count: u64) -> u64 {
        self.draws += 1;
        crate::groups::fingerprint([self.draws]) % count
    }

    /// Nodes share machines in pairs, and have disks of two sizes.
    fn join(&mut self) {
        let id = self.next_node;
        let capacity_bytes = (1 + self.below(2)) * 100 * GIB;
        let location =
            Location { zone: Some((id % ZONES).to_string()), machine: Some((id / 6).to_string()) };
        let load = Some(Load { used_bytes: 0, free_bytes: capacity_bytes, capacity_bytes });
        self.topology
            .nodes
            .insert(NodeId(id), Candidate { location, standing: Standing::Steady, load });
        self.next_node += 1;
    }

    fn any_node(&mut self) -> NodeId {
        let at = self.below(self.topology.nodes.len() as u64);
        *self.topology.nodes.keys().nth(at as usize).unwrap()
    }

    fn put(&mut self, name: &str) {
        let hash = BlobHash::of(&self.blobs.len().to_le_bytes(), false);
        let bytes = self.below(GIB) + (1 << 20);
        let names = BTreeMap::from([(name.to_owned(), Name { replicas: 3, changed_ms: 0 })]);
        let first = self.any_node();
        let nodes = self.topology.complete(&hash.0, &[first], 3);
        let holders = nodes.into_iter().map(|node| Holder { node, shard: None }).collect();
        self.blobs.push((Record::new(hash, bytes, names), holders));
    }

    fn lose_disk(&mut self, node: NodeId) {
        self.blobs.iter_mut().for_each(|(_, holders)| holders.retain(|holder| holder.node != node));
    }

    fn set_zone(&mut self, zone: u64, standing: Standing) {
        let nodes = self.topology.nodes.iter_mut().filter(|(id, _)| id.0 % ZONES == zone);
        nodes.for_each(|(_, node)| node.standing = standing);
    }

    /// A blob as the nodes that are on see it, and its other holders.
    fn placed(&self, at: usize) -> (Placed, Vec<Holder>) {
        let (record, all) = &self.blobs[at];
        let is_on =
            |holder: &&Holder| self.topology.nodes[&holder.node].standing != Standing::Closed;
        let (holders, off): (Vec<Holder>, _) = all.iter().partition(is_on);
        let (layout, _) = Layout::of((record, 3), &holders, (&self.policies, &self.topology), 1);
        let Record { hash, bytes, .. } = *record;
        (
            Placed {
                hash,
                bytes,
                wanted: 3,
                layout,
                holders,
                leaving: Vec::new(),
                excluded: Vec::new(),
            },
            off,
        )
    }

    fn survey(&mut self) {
        for load in self.topology.nodes.values_mut().filter_map(|node| node.load.as_mut()) {
            (load.used_bytes, load.free_bytes) = (0, load.capacity_bytes);
        }
        for (record, holders) in &self.blobs {
            for holder in holders {
                let parts = holder.shard.map_or(1, |shard| shard.code.data.into());
                self.topology.note_added(holder.node, record.bytes / parts);
            }
        }
    }

    /// Makes all changes of one blob. A crash may stop them anywhere, so none may leave the blob less safe.
    fn maintain(&mut self, at: usize) -> usize {
        let (mut placed, off) = self.placed(at);
        let mut changes = 0;
        let next = |placed: &Placed, topology: &Topology| -> Option<Change> {
            let relief =
                || placed.nodes().into_iter().find_map(|node| placed.relief(topology, node));
            placed.next_change(topology).or_else(relief)
        };
        assert!(margin(&placed.holders).is_some(), "a blob is lost: {placed:?}");
        while let Some(change) = next(&placed, &self.topology) {
            let before = margin(&placed.holders).min(Some(2));
            placed.note(change, &mut self.topology);
            changes += 1;
            assert!(margin(&placed.holders) >= before && changes < 99, "{change:?} of {placed:?}");
        }
        self.blobs[at].1 = [placed.holders, off].concat();
        changes
    }

    fn settle(&mut self) {
        let is_quiet = |_| {
            self.survey();
            (0..self.blobs.len()).map(|at| self.maintain(at)).sum::<usize>() == 0
        };
        assert!((0..20).any(is_quiet), "the moves do not end");
    }

    fn check_spread(&self) {
        for (placed, _) in (0..self.blobs.len()).map(|at| self.placed(at)) {
            let nodes = placed.nodes();
            let needed = placed.layout.needed();
            assert_eq!(
                (nodes.len(), self.topology.count_machines(&nodes)),
                (needed, needed),
                "{placed:?}"
            );
            assert!(
                self.topology.zones_of(&nodes).values().all(|count| *count == needed / 3),
                "{placed:?}"
            );
        }
        for zone in 0..ZONES {
            let loads = self.topology.nodes.iter().filter(|(id, _)| id.0 % ZONES == zone);
            let fills = loads
                .flat_map(|(_, node)| node.load)
                .map(|it| it.used_bytes * 1_000 / it.capacity_bytes);
            let least = fills.clone().min().unwrap();
            let most = fills.max().unwrap();
            assert!(most * 100 <= least * 125, "disks are filled to {least} and {most} per mille");
        }
    }
}

#[test]
fn shards_that_crowd_a_zone_keep_a_whole_copy_elsewhere() {
    let mut world = World::default();
    (0..7).for_each(|_| world.join());
    world.topology.nodes.values_mut().for_each(|node| node.location.machine = None);
    world.put("old");
    let policy = Policy { tier: crate::Tier::Shards(Erasure { data: 4, parity: 2 }), after_ms: 0 };
    world.policies.set("old", Some(policy), 0).unwrap();
    world.settle();
    // Zone 0 has a third node, which takes the shard of a node that leaves zone 1.
    world.lose_disk(NodeId(1));
    world.topology.nodes.remove(&NodeId(1));
    world.settle();
    let holders = &world.blobs[0].1;
    assert_eq!(holders.iter().filter(|holder| holder.shard.is_none()).count(), 1);
    for zone in 0..ZONES {
        let left: Vec<Holder> =
            holders.iter().copied().filter(|it| it.node.0 % ZONES != zone).collect();
        assert!(margin(&left).is_some(), "{holders:?}");
    }
}

#[test]
fn no_blob_is_lost_and_a_quiet_mesh_moves_nothing() {
    let mut world = World::default();
    (0..18).for_each(|_| world.join());
    (0..300).for_each(|at| world.put(if at % 3 == 0 { "old" } else { "new" }));
    let policy = Policy { tier: crate::Tier::Shards(Erasure { data: 4, parity: 2 }), after_ms: 0 };
    world.policies.set("old", Some(policy), 0).unwrap();
    (0..12).for_each(|_| world.join());
    world.settle();
    world.check_spread();
    assert!(world.blobs[0].1.iter().all(|holder| holder.shard.is_some()));
    for zone in 0..ZONES {
        let broken = world.any_node();
        let leaving = world.any_node();
        [broken, leaving].into_iter().for_each(|node| world.lose_disk(node));
        world.topology.nodes.remove(&leaving);
        world.join();
        world.settle();
        world.set_zone(zone, Standing::Closed);
        world.settle();
        // The first zone returns with empty disks, and the others with outdated copies.
        let nodes: Vec<NodeId> = world.topology.nodes.keys().copied().collect();
        nodes
            .into_iter()
            .filter(|id| zone == 0 && id.0 % ZONES == 0)
            .for_each(|id| world.lose_disk(id));
        world.set_zone(zone, Standing::Steady);
        world.settle();
        world.check_spread();
    }
    world.policies.set("old", None, 1).unwrap();
    world.settle();
    world.check_spread();
    assert!(
        world.blobs.iter().all(|(_, holders)| holders.iter().all(|holder| holder.shard.is_none()))
    );
}
