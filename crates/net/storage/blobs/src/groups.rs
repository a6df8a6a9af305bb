//! Finds the placement groups whose blobs need a look, so that a quiet node does no work for each blob.
//!
//! Each node has a digest of its records in each group. A group needs no look if all nodes that answer have the
//! same digest, or if no digest has changed since a look found nothing to do. Digests need not be equal, since
//! blobs of one group may have different holders and numbers of copies.

use std::collections::BTreeMap;

use net_node::NodeId;
use xxhash_rust::xxh3::Xxh3;

use crate::totals::Totals;

/// Looks in which copies are missing before others are made. A node that starts again is not replaced.
pub(crate) const PATIENCE: u32 = 3;
/// Looks after which a group is tried again that could not be repaired, unless it changes earlier.
const RETRY_LOOKS: u32 = 15;

/// One number for a list of numbers.
pub(crate) fn fingerprint(numbers: impl IntoIterator<Item = u64>) -> u64 {
    let mut hasher = Xxh3::new();
    numbers.into_iter().for_each(|number| hasher.update(&number.to_le_bytes()));
    hasher.digest()
}

/// The result of a look at a group, the worst last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Finding {
    /// This node has nothing to do.
    Settled,
    /// Something could not be done.
    Failed,
    /// The next look decides.
    Pending,
}

/// A group that needs a look.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Due {
    pub(crate) group: u32,
    fingerprint: u64,
    /// Whether it has been pending for so long that missing copies are made now.
    pub(crate) is_overdue: bool,
}

#[derive(Clone, Copy)]
struct Memory {
    fingerprint: u64,
    finding: Finding,
    /// Looks since the group has had this finding.
    looks: u32,
}

/// What this node remembers of its looks.
#[derive(Default)]
pub(crate) struct Groups(BTreeMap<u32, Memory>);

impl Groups {
    /// Begins a look. `others` has the digests of the nodes that answer, and `context` changes with the nodes
    /// that take copies.
    pub(crate) fn due(
        &mut self,
        own: &Totals,
        others: &BTreeMap<NodeId, Vec<u64>>,
        context: u64,
    ) -> Vec<Due> {
        let mut due = Vec::new();
        self.0.retain(|group, _| own.digests.contains_key(group));
        for (&group, digest) in &own.digests {
            let of = |digests: &Vec<u64>| digests.get(group as usize).copied().unwrap_or(0);
            // Nodes that have all noted damage may still have different sound pieces.
            let may_repair = own.damaged.contains_key(&group) && !others.is_empty();
            if !may_repair && others.values().all(|digests| of(digests) == *digest) {
                self.0.remove(&group);
                continue;
            }
            let theirs = others.iter().flat_map(|(node, digests)| [node.0, of(digests)]);
            let fingerprint = fingerprint([context, *digest].into_iter().chain(theirs));
            let known = self.0.get_mut(&group).map(|known| {
                known.looks = known.looks.saturating_add(1);
                *known
            });
            let (is_due, is_overdue) = known.map_or((true, false), |known| {
                let has_changed = known.fingerprint != fingerprint;
                match known.finding {
                    Finding::Settled => (has_changed, false),
                    Finding::Failed => (has_changed || known.looks >= RETRY_LOOKS, !has_changed),
                    Finding::Pending => (true, known.looks + 1 >= PATIENCE),
                }
            });
            due.extend(is_due.then_some(Due { group, fingerprint, is_overdue }));
        }
        due
    }

    /// Ends the look at a group.
    pub(crate) fn note(&mut self, due: Due, finding: Finding) {
        let waits =
            |known: &&Memory| known.finding == Finding::Pending && finding == Finding::Pending;
        let looks = self.0.get(&due.group).filter(waits).map_or(0, |known| known.looks);
        self.0.insert(due.group, Memory { fingerprint: due.fingerprint, finding, looks });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The digest of a group with a damaged blob.
    const DAMAGED: u64 = 13;

    /// Looks at one group with these digests. Returns whether it is overdue, if it is due.
    fn look(groups: &mut Groups, own: u64, others: &[u64], finding: Finding) -> Option<bool> {
        let others = others.iter().zip(0..).map(|(digest, node)| (NodeId(node), vec![*digest]));
        let digests = [(0, own)].into_iter().filter(|_| own != 0).collect();
        let damaged = [(0, 1)].into_iter().filter(|_| own == DAMAGED).collect();
        let own = Totals { digests, damaged, ..Totals::default() };
        let due = groups.due(&own, &others.collect(), 0).pop()?;
        groups.note(due, finding);
        Some(due.is_overdue)
    }

    #[test]
    fn a_quiet_group_needs_at_most_one_look() {
        let groups = &mut Groups::default();
        let mut is_due =
            |own, others: &[u64]| look(groups, own, others, Finding::Settled).is_some();
        assert!(!is_due(5, &[]) && !is_due(5, &[5, 5]) && !is_due(0, &[5]));
        assert!(is_due(5, &[5, 6]) && !is_due(5, &[5, 6]));
        assert!(is_due(5, &[5, 0]), "a node has lost its disk");
        assert!(is_due(5, &[0]) && !is_due(5, &[0]), "a node is silent");
        assert!(is_due(DAMAGED, &[DAMAGED]));
    }

    #[test]
    fn missing_copies_wait_for_some_looks_and_a_failure_for_more() {
        let groups = &mut Groups::default();
        let waited = [6, 7, 8].map(|other| look(groups, 5, &[other], Finding::Pending));
        assert_eq!(waited, [Some(false), Some(false), Some(true)]);
        look(groups, 5, &[8], Finding::Failed);
        let skipped =
            (0..).take_while(|_| look(groups, 5, &[8], Finding::Failed).is_none()).count();
        assert_eq!(skipped, RETRY_LOOKS as usize - 1);
        assert!(look(groups, 5, &[9], Finding::Failed).is_some());
    }
}
