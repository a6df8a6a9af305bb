//! Partitions the input events among the replicas of a daemon.
//!
//! Events are assigned by sequence number or by a key. When the number of replicas changes, all replicas pause.
//! The new partitioning applies from the furthest position that any replica has reached. So no event is handled
//! twice or skipped.
//!
//! Invariant: the assignment of an event never changes after a replica has passed it.

use std::ops::Range;

use crate::history::History;
use crate::partition_key;
use crate::program::Input;
use crate::record::{DaemonCommand, Group, MAX_PARTITIONINGS, Partitioning};

/// Maximum number of replicas per group.
pub(crate) const MAX_REPLICAS: u32 = 255;
/// Maximum number of nodes that have the state of a daemon beside its host.
pub(crate) const MAX_STANDBYS: u32 = 8;

impl Default for Group {
    fn default() -> Self {
        Self {
            index: 0,
            replicas: 1,
            standbys: 0,
            change: 0,
            applied: 0,
            held: None,
            held_at: Vec::new(),
            is_over: false,
            partitionings: Vec::new(),
        }
    }
}

fn at(positions: &[u64], input: usize) -> u64 {
    positions.get(input).copied().unwrap_or(0)
}

/// The name of a replica.
pub(crate) fn replica(group: &str, index: u32) -> String {
    match index {
        0 => group.to_owned(),
        index => format!("{group}/{index}"),
    }
}

/// The group and the index of a replica, as its name says them.
pub fn group_of(name: &str) -> (&str, u32) {
    let parts = name.rsplit_once('/');
    let parsed = parts.and_then(|(group, index)| Some((group, index.parse::<u32>().ok()?)));
    // No other spelling of the number names the same replica.
    let found = parsed.filter(|(group, index)| *index > 0 && replica(group, *index) == name);
    found.unwrap_or((name, 0))
}

impl Group {
    /// Takes note of what is asked, in the record with this number. Returns whether that has an effect.
    pub(crate) fn apply(&mut self, at: u64, ask: DaemonCommand) -> bool {
        match ask {
            DaemonCommand::Scale { replicas, standbys } => {
                if self.index == 0 && replicas != self.replicas {
                    self.change = at;
                }
                (self.replicas, self.standbys) = (replicas, standbys);
            }
            DaemonCommand::Hold { change } => {
                if change <= self.applied || self.held >= Some(change) {
                    return false;
                }
                self.held = Some(change);
            }
            DaemonCommand::Partition { change, partitionings } => {
                if self.held != Some(change) {
                    return false;
                }
                // One that has ended has passed the last position that it knew.
                let passed =
                    self.partitionings.last().map(|last| last.from.clone()).unwrap_or_default();
                let is_needed = |partitioning: &Partitioning| {
                    partitioning.from >= passed && partitioning.count > self.index
                };
                self.is_over &= !partitionings.iter().any(is_needed);
                (self.partitionings, self.applied) = (partitionings, change);
                (self.held, self.held_at) = (None, Vec::new());
            }
            DaemonCommand::Start {}
            | DaemonCommand::Stop {}
            | DaemonCommand::Program { .. }
            | DaemonCommand::Stay {}
            | DaemonCommand::Move { .. }
            | DaemonCommand::Unpin {}
            | DaemonCommand::Skip { .. } => {
                return false;
            }
        }
        true
    }

    /// Whether a resize waits for this replica to say how far it has read.
    pub(crate) fn awaits_position(&self) -> bool {
        self.held.is_some() && self.held_at.is_empty()
    }

    /// Whether the number of replicas has changed after events were read.
    pub(crate) fn has_positions(&self) -> bool {
        self.partitionings
            .iter()
            .flat_map(|partitioning| &partitioning.from)
            .any(|position| *position > 0)
    }

    /// How many replicas share an event.
    fn count_at(&self, input: usize, sequence: u64) -> u32 {
        let partitioning = self
            .partitionings
            .iter()
            .rev()
            .find(|partitioning| at(&partitioning.from, input) <= sequence);
        partitioning.map_or(1, |partitioning| partitioning.count.max(1))
    }

    /// Whether this replica gets an event without a key.
    pub(crate) fn gets(&self, input: usize, sequence: u64) -> bool {
        sequence % u64::from(self.count_at(input, sequence)) == u64::from(self.index)
    }

    /// Whether this replica gets an event, by the value of a field if the event has it.
    pub(crate) fn gets_by(&self, field: &str, event: &Input) -> bool {
        let input = event.input as usize;
        let sequence = event.sequence;
        match partition_key::replica(field, &event.data, self.count_at(input, sequence)) {
            Some(index) => index == self.index,
            None => self.gets(input, sequence),
        }
    }

    /// Whether this replica may get any event of a range, whatever their keys are.
    pub(crate) fn may_get_any(&self, input: usize, events: &Range<u64>) -> bool {
        let positions = self
            .partitionings
            .iter()
            .map(|partitioning| at(&partitioning.from, input))
            .chain([events.start]);
        positions
            .filter(|position| events.contains(position))
            .any(|position| self.count_at(input, position) > self.index)
    }

    /// Whether this replica gets any event of a range.
    pub(crate) fn gets_any(&self, input: usize, events: &Range<u64>) -> bool {
        // From each of these positions on, the replicas get the events round robin.
        let positions = self.partitionings.iter().map(|partitioning| at(&partitioning.from, input));
        let positions =
            positions.chain([events.start]).filter(|position| events.contains(position));
        let mut rotations =
            positions.flat_map(|position| (position..events.end).take(MAX_REPLICAS as usize));
        rotations.any(|sequence| self.gets(input, sequence))
    }

    /// The first event at a position or after it that this replica may get.
    pub(crate) fn next_from(&self, input: usize, position: u64) -> u64 {
        let takes_part = |partitioning: &Partitioning| partitioning.count > self.index;
        let present = self
            .partitionings
            .iter()
            .rposition(|partitioning| at(&partitioning.from, input) <= position);
        if present.map_or(self.index == 0, |present| takes_part(&self.partitionings[present])) {
            return position;
        }
        let mut later = self.partitionings.iter().skip(present.map_or(0, |present| present + 1));
        later
            .find(|partitioning| takes_part(partitioning))
            .map_or(position, |partitioning| at(&partitioning.from, input))
    }

    /// Whether this replica has read so far that it gets no more events.
    pub(crate) fn has_passed_all(&self, read: &[u64]) -> bool {
        let is_passed = |partitioning: &Partitioning| {
            (0..read.len()).all(|input| at(&partitioning.from, input) <= read[input])
        };
        self.partitionings.last().is_some_and(|last| last.count <= self.index && is_passed(last))
    }
}

/// What a replica knows while it is held, and how far its saved state is: it may read again from there on.
#[derive(Clone)]
pub(crate) struct Part {
    pub(crate) group: Group,
    saved: Vec<u64>,
}

impl From<History> for Part {
    fn from(history: History) -> Self {
        let saved = history.saved.map(|saved| saved.read);
        // One that has ended has passed the last position that it knows.
        let last = history.group.partitionings.last().filter(|_| history.group.is_over);
        let saved = last.map(|last| last.from.clone()).or(saved).unwrap_or_default();
        Self { saved, group: history.group }
    }
}

/// The partitionings after a `change` to `count` replicas, of replicas that are held: what they know already,
/// and a new partitioning from the furthest position on. `None` if that would be too many partitionings.
pub(crate) fn partitioning(parts: &[Part], count: u32, change: u64) -> Option<Vec<Partitioning>> {
    let known = || parts.iter().flat_map(|part| part.group.partitionings.clone());
    // A replica that has ended may have been further than all others are now.
    let held_at = parts.iter().map(|part| part.group.held_at.clone());
    let positions: Vec<Vec<u64>> =
        held_at.chain(known().map(|partitioning| partitioning.from)).collect();
    let inputs = positions.iter().map(Vec::len).max().unwrap_or(0);
    let furthest = |input| positions.iter().map(|position| at(position, input)).max().unwrap_or(0);
    let from: Vec<u64> = (0..inputs).map(furthest).collect();
    // Another node may have begun this, and told some replicas.
    let is_begun = known().any(|partitioning| partitioning.change == change);
    let new = (!is_begun).then_some(Partitioning { from, count, change });
    let mut partitionings: Vec<Partitioning> = known().chain(new).collect();
    partitionings.sort_by(|one, other| (&one.from, other.change).cmp(&(&other.from, one.change)));
    partitionings.dedup_by(|later, kept| later.from == kept.from);
    // No replica reads events again from before these positions.
    let has_passed = |part: &Part, partitioning: &Partitioning| {
        let mut positions = partitioning.from.iter().enumerate();
        positions.all(|(input, from)| *from <= at(&part.saved, input))
    };
    let is_passed =
        |partitioning: &Partitioning| parts.iter().all(|part| has_passed(part, partitioning));
    let passed =
        partitionings.iter().skip(1).take_while(|partitioning| is_passed(partitioning)).count();
    partitionings.drain(..passed);
    (partitionings.len() <= MAX_PARTITIONINGS).then_some(partitionings)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(index: u32, partitionings: &[(u64, u32)]) -> Group {
        let partitioning = |(from, count): &(u64, u32)| Partitioning {
            from: vec![*from],
            count: *count,
            change: *from,
        };
        let partitionings = partitionings.iter().map(partitioning);
        Group { index, partitionings: partitionings.collect(), ..Group::default() }
    }

    #[test]
    fn each_event_goes_to_one_replica_however_often_their_number_changes() {
        let partitionings = [(10, 3), (25, 5), (40, 1), (41, 2)];
        for sequence in 0..100 {
            let gets = |index: &u32| group(*index, &partitionings).gets(0, sequence);
            assert_eq!((0..5).filter(gets).count(), 1, "event {sequence}");
        }
        assert!((0..10).all(|sequence| group(0, &partitionings).gets(0, sequence)));
        assert_eq!(
            [0, 30, 41, 90].map(|from| group(4, &partitionings).next_from(0, from)),
            [25, 30, 41, 90]
        );
        assert_eq!(
            [0, 40, 41].map(|from| group(1, &partitionings).next_from(0, from)),
            [10, 41, 41]
        );
        let gets_any = |events| group(4, &partitionings).gets_any(0, &events);
        assert_eq!([0..29, 0..30, 40..u64::MAX].map(gets_any), [false, true, false]);
    }

    #[test]
    fn the_new_number_counts_from_the_furthest_place() {
        let held = |index, at: u64, saved: u64, partitionings: &[(u64, u32)]| {
            let group = Group { held_at: vec![at], ..group(index, partitionings) };
            Part { group, saved: vec![saved] }
        };
        let counts = |parts: &[Part], count, change| -> Vec<(u64, u32)> {
            let partitionings = partitioning(parts, count, change).unwrap();
            partitionings
                .iter()
                .map(|partitioning| (partitioning.from[0], partitioning.count))
                .collect()
        };
        let parts = [held(0, 30, 9, &[(10, 2)]), held(1, 34, 20, &[(10, 2)]), held(2, 0, 0, &[])];
        assert_eq!(counts(&parts, 3, 34), [(10, 2), (34, 3)]);
        // Both have saved states from behind the first position.
        let late = [held(0, 34, 34, &[(10, 2), (34, 5)]), held(1, 34, 34, &[(10, 2)])];
        assert_eq!(counts(&late, 1, 40), [(34, 1)]);
        // Another node has told the first replica of this change.
        let begun = [held(0, 50, 34, &[(34, 2), (45, 3)]), held(1, 44, 34, &[(34, 2)])];
        assert_eq!(counts(&begun, 3, 45), [(34, 2), (45, 3)]);
    }

    #[test]
    fn names_say_the_group() {
        assert_eq!(group_of("resize"), ("resize", 0));
        assert_eq!(group_of("team/resize/3"), ("team/resize", 3));
        for name in ["team/resize", "resize/0", "resize/03", "resize/-1", "resize/+1"] {
            assert_eq!(group_of(name), (name, 0));
        }
    }
}
