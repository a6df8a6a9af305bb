//! Finds the placement groups whose blobs need a repair check, so that an idle node does no work per blob.
//!
//! Each node keeps a digest of its records for each group. A group needs no check if its digests are unchanged
//! since the last clean check. The digests need not be equal, because blobs of one group can have different
//! holders and numbers of copies. If every node should hold every blob, equal digests are enough.

use std::collections::BTreeMap;

use net_node::NodeId;
use net_placement::Topology;
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use crate::totals::Totals;

/// Looks in which copies are missing before others are made. A node that starts again is not replaced.
pub(crate) const CHECKS_BEFORE_REPAIR: u32 = 3;
/// Looks after which a group is tried again that could not be repaired, unless it changes earlier. While copies
/// are missing, the wait begins at one look and doubles up to this limit: most failures pass quickly.
const CHECKS_BEFORE_RETRY: u32 = 15;

/// One number for a list of numbers.
pub(crate) fn fingerprint(numbers: impl IntoIterator<Item = u64>) -> u64 {
    let mut hasher = Xxh3::new();
    numbers.into_iter().for_each(|number| hasher.update(&number.to_le_bytes()));
    hasher.digest()
}

/// One number for all that decides where copies belong.
pub(crate) fn context(topology: &Topology) -> u64 {
    fingerprint(topology.nodes.iter().flat_map(|(id, node)| {
        let text = |text: &Option<String>| xxh3_64(text.as_deref().unwrap_or_default().as_bytes());
        let zone = text(&node.location.zone);
        let machine = text(&node.location.machine);
        [id.0, zone, machine, node.standing as u64, topology.welcomes(*id, 0).into()]
    }))
}

/// The result of a look at a blob, the worst last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Finding {
    /// This node has nothing to do.
    #[default]
    Settled,
    /// Something could not be done, or is left to the mover.
    Failed,
    /// The next look decides.
    Pending,
}

/// The result of a look at a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub(crate) finding: Finding,
    /// Copies and shards that are still missing.
    pub(crate) missing: u64,
    /// Blobs of which the nodes that answer have too few shards.
    pub(crate) unreadable: u64,
    /// When some blob is old enough for shards, Unix milliseconds.
    pub(crate) wake_ms: Option<u64>,
}

impl Verdict {
    pub(crate) fn add(&mut self, other: Self) {
        self.finding = self.finding.max(other.finding);
        self.missing += other.missing;
        self.unreadable += other.unreadable;
        self.wake_ms = self.wake_ms.into_iter().chain(other.wake_ms).min();
    }
}

/// The circumstances of a look.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Round {
    /// Changes with the nodes and the policies.
    pub(crate) context: u64,
    /// Whether each node is to have each blob whole, and all nodes answer.
    pub(crate) is_mirror: bool,
    pub(crate) now_ms: u64,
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
    verdict: Verdict,
    /// Looks since the group has had this finding.
    looks: u32,
    /// Looks in a row that have failed to make missing copies.
    failures: u32,
}

impl Memory {
    fn is_retry_due(&self) -> bool {
        let backoff = self.failures.checked_sub(1).and_then(|power| 1_u32.checked_shl(power));
        self.looks >= backoff.unwrap_or(u32::MAX).min(CHECKS_BEFORE_RETRY)
    }
}

/// What this node remembers of its looks.
#[derive(Default)]
pub(crate) struct Groups(BTreeMap<u32, Memory>);

impl Groups {
    /// Begins a look. `others` has the digests of the nodes that answer.
    pub(crate) fn due(
        &mut self,
        own: &Totals,
        others: &BTreeMap<NodeId, Vec<u64>>,
        Round { context, is_mirror, now_ms }: Round,
    ) -> Vec<Due> {
        let mut due = Vec::new();
        self.0.retain(|group, _| own.digests.contains_key(group));
        for (&group, digest) in &own.digests {
            let of = |digests: &Vec<u64>| digests.get(group as usize).copied().unwrap_or(0);
            // Nodes that have all noted damage may still have different sound pieces.
            let may_repair = own.damaged.contains_key(&group) && !others.is_empty();
            if is_mirror && !may_repair && others.values().all(|digests| of(digests) == *digest) {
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
                let has_changed = known.fingerprint != fingerprint
                    || known.verdict.wake_ms.is_some_and(|wake_ms| wake_ms <= now_ms);
                match known.verdict.finding {
                    Finding::Settled => (has_changed, false),
                    Finding::Failed => (has_changed || known.is_retry_due(), !has_changed),
                    Finding::Pending => (true, known.looks + 1 >= CHECKS_BEFORE_REPAIR),
                }
            });
            due.extend(is_due.then_some(Due { group, fingerprint, is_overdue }));
        }
        due
    }

    /// Ends the look at a group.
    pub(crate) fn note(&mut self, due: Due, verdict: Verdict) {
        let waits =
            |known: &&Memory| [known.verdict.finding, verdict.finding] == [Finding::Pending; 2];
        let looks = self.0.get(&due.group).filter(waits).map_or(0, |known| known.looks);
        let has_failed = verdict.finding == Finding::Failed && verdict.missing > 0;
        let earlier = self.0.get(&due.group).map_or(0, |known| known.failures);
        let failures = if has_failed { earlier.saturating_add(1) } else { 0 };
        self.0.insert(due.group, Memory { fingerprint: due.fingerprint, verdict, looks, failures });
    }

    /// The result of the last looks at all groups.
    pub(crate) fn verdict(&self) -> Verdict {
        let mut all = Verdict::default();
        self.0.values().for_each(|known| all.add(known.verdict));
        all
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
        let due = groups
            .due(&own, &others.collect(), Round { is_mirror: true, ..Round::default() })
            .pop()?;
        groups.note(due, Verdict { finding, ..Verdict::default() });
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
    fn a_copy_that_has_failed_is_retried_with_backoff() {
        let mut groups = Groups::default();
        let own = Totals { digests: [(0, 5)].into(), ..Totals::default() };
        let failed = Verdict { finding: Finding::Failed, missing: 1, ..Verdict::default() };
        let tries = (0..50).filter(|_| {
            let due = groups.due(&own, &BTreeMap::new(), Round::default()).pop();
            due.map(|due| groups.note(due, failed)).is_some()
        });
        assert_eq!(tries.collect::<Vec<_>>(), [0, 1, 3, 7, 15, 30, 45]);
    }

    #[test]
    fn missing_copies_wait_for_some_looks_and_a_failure_for_more() {
        let groups = &mut Groups::default();
        let waited = [6, 7, 8].map(|other| look(groups, 5, &[other], Finding::Pending));
        assert_eq!(waited, [Some(false), Some(false), Some(true)]);
        look(groups, 5, &[8], Finding::Failed);
        let skipped =
            (0..).take_while(|_| look(groups, 5, &[8], Finding::Failed).is_none()).count();
        assert_eq!(skipped, CHECKS_BEFORE_RETRY as usize - 1);
        assert!(look(groups, 5, &[9], Finding::Failed).is_some());
    }
}
