//! The readers of a channel: single subscribers, and groups whose members share the events.
//!
//! Invariants: a single subscriber is the only member of its reader. A reader without members waits for an
//! offline subscriber. A reader was given every event below its sequence, or told that the event is lost,
//! except events that came back from members that left.

use core::ops::Range;

use net_types::{EntityId, Instant};

use crate::guard::Pass;
use crate::links::{OWN_SESSION, StreamKey};
use crate::queue::Queue;
use crate::unread::UnreadFrames;
use crate::work::Work;

/// One subscription on one channel.
pub(crate) struct Member {
    pub(crate) stream_key: StreamKey,
    /// The subscriber's number of the subscription.
    pub(crate) id: u64,
    pub(crate) pass: Pass,
    /// What it was given of a reliable channel.
    pub(crate) handed: UnreadFrames,
}

/// Who reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ReaderId {
    /// The group with this name, whose members share the events.
    Group(String),
    /// A subscriber that gets all events, and its number of the subscription.
    Subscriber(EntityId, u64),
}

/// A position in the channel's queue.
pub(crate) struct Reader {
    pub(crate) id: ReaderId,
    pub(crate) members: Vec<Member>,
    /// The member that gets the next event.
    rotation: usize,
    /// Index of the next frame.
    pub(crate) next: u64,
    /// Sequence of the next event.
    pub(crate) sequence: u64,
    /// Events that it was not given and is to be told of.
    pub(crate) lost: u64,
    /// What members had not read when they left.
    pub(crate) returned: UnreadFrames,
    /// When its last member was cut off. The member may return, or another one of its group may come.
    pub(crate) offline_since: Option<Instant>,
}

impl Reader {
    /// A reader of what is published from now on.
    pub(crate) fn new(id: ReaderId, next: u64, sequence: u64) -> Self {
        let members = Vec::new();
        let returned = UnreadFrames::default();
        Self { id, members, rotation: 0, next, sequence, lost: 0, returned, offline_since: None }
    }

    pub(crate) fn is_group(&self) -> bool {
        matches!(self.id, ReaderId::Group(_))
    }

    /// Whether it is a subscriber of another node that gets all events.
    pub(crate) fn is_remote_subscriber(&self) -> bool {
        !self.is_group() && self.members.iter().all(|member| member.stream_key.0 != OWN_SESSION)
    }

    /// Whether there is something for it.
    #[inline]
    pub(crate) fn is_behind(&self, queue: &Queue) -> bool {
        self.next < queue.end() || self.lost > 0 || !self.returned.is_empty()
    }

    /// Whether there is something for it, or members of a group have not read what they were given.
    pub(crate) fn has_work(&self, queue: &Queue) -> bool {
        let has_unread =
            || self.is_group() && self.members.iter().any(|member| !member.handed.is_empty());
        !self.members.is_empty() && (self.is_behind(queue) || has_unread())
    }

    /// Forgets what members have read of what they were given.
    pub(crate) fn confirm(&mut self, work: &mut Work<'_, '_>) {
        let is_group = self.is_group();
        for member in self.members.iter_mut().filter(|member| !member.handed.is_empty()) {
            let space = work.links.waiting(work.cx, member.stream_key);
            space.iter().for_each(|space| member.handed.confirm(space.untaken_bytes));
            work.counts.blocked += u64::from(is_group && !member.handed.is_empty());
        }
    }

    /// The events that members were given and have not acknowledged, where `left` tells the bytes that are
    /// unacknowledged on a stream.
    pub(crate) fn unacknowledged(
        &self,
        left: impl Fn(StreamKey) -> usize,
    ) -> impl Iterator<Item = Range<u64>> {
        self.members.iter().flat_map(move |member| member.handed.newest(left(member.stream_key)))
    }

    /// Removes members; what they have not read is for the others. Returns how many events are lost.
    pub(crate) fn remove(&mut self, is_gone: impl Fn(&StreamKey) -> bool) -> u64 {
        let is_group = self.is_group();
        let gone = self.members.extract_if(.., |member| is_gone(&member.stream_key));
        let unread = gone.map(|member| member.handed).filter(|_| is_group);
        let lost = unread.map(|handed| self.returned.append(handed)).sum();
        self.lost += lost;
        lost
    }

    /// Memory that is kept for the case that a member leaves, or since one left.
    pub(crate) fn handed_cost(&self) -> usize {
        let handed = self.members.iter().map(|member| member.handed.cost());
        self.returned.cost() + handed.sum::<usize>()
    }

    /// Forgets the oldest of it above `limit` bytes for each member, and for those that left. Returns how many
    /// events are lost.
    pub(crate) fn shrink_handed(&mut self, limit: usize) -> u64 {
        self.members.iter_mut().for_each(|member| member.handed.shrink(limit));
        self.returned.shrink(limit);
        let lost = self.returned.take_dropped();
        self.lost += lost;
        lost
    }

    /// Skips what fell out of the queue, whose newest event comes before `end`; returns these events.
    pub(crate) fn skip_dropped(&mut self, queue: &Queue, end: u64) -> Range<u64> {
        let oldest = || queue.get(queue.start()).map_or(end, |oldest| oldest.first);
        let has_dropped = self.next < queue.start();
        let dropped = self.sequence..if has_dropped { oldest() } else { self.sequence };
        (self.next, self.sequence) = (self.next.max(queue.start()), dropped.end);
        self.lost += dropped.end - dropped.start;
        dropped
    }

    /// Passes the next frame, which ends before `sequence`.
    pub(crate) fn advance(&mut self, sequence: u64) {
        self.next += 1;
        self.sequence = sequence;
    }

    /// The numbers of the members with credit, the one whose turn it is first; the turn is then that of the one
    /// behind `take` of them.
    pub(crate) fn next_members<T>(
        &mut self,
        take: usize,
        space: impl Fn(&Member) -> Option<T>,
    ) -> Vec<(usize, T)> {
        let count = self.members.len();
        let mut ready = Vec::new();
        for at in (0..count).map(|i| (self.rotation + i) % count) {
            if ready.len() == take {
                break;
            }
            if let Some(found) = space(&self.members[at]) {
                ready.push((at, found));
            }
        }
        if let Some((last, _)) = ready.last() {
            self.rotation = (last + 1) % count;
        }
        ready
    }
}
