//! One channel of a publisher: takes events from the application and sends them to subscribers.
//!
//! Invariants: every event is in the open frame, in the queue, or was given to every reader. A frame is encoded
//! once, unless it waited and has a deadline, or is split for a group. A slow reader does not delay the others.
//! Frames stay in the queue while an offline subscriber may return for them. Events that a group member did not
//! read go to the other members. Every event of a reliable channel that a subscriber does not get is counted as
//! missed.

mod sending;

use core::ops::Range;
use core::time::Duration;
use core::{iter, mem};

use net_crypto::EntityKeypair;
use net_mesh_core::ResetReason;
use net_types::limits::{BASE_DATAGRAM_BYTES, MAX_CHANNEL_EVENT_BYTES, TAG_BYTES};
use net_types::{ChannelHash, Instant};
use net_wire::limits::{HEADER_BYTES, MAX_PAYLOAD_BYTES};

use crate::frame::{Chain, FrameBuilder};
use crate::limits::{CHANNEL_HISTORY, CHANNEL_OFFLINE_RETENTION, MAX_CHANNEL_QUEUE_BYTES};
use crate::links::{OWN_SESSION, StreamKey};
use crate::missed::Missed;
use crate::queue::{Queue, Queued};
use crate::roster::{Member, Reader, ReaderId};
use crate::work::Work;
use crate::{ChannelConfig, Membership, PublishError, Reason};

/// Length of a frame until the packets of the subscribers' paths are known.
const FIRST_FRAME_BYTES: usize = BASE_DATAGRAM_BYTES - HEADER_BYTES - TAG_BYTES - 64;

/// What became of an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Published {
    /// Subscribers that it is for; a queue group counts as one.
    pub subscribers: usize,
    /// Those among them that are too far behind: they lose events.
    pub refused: usize,
}

pub(crate) struct Channel {
    pub(crate) config: ChannelConfig,
    /// Its name's hash and those of the prefixes that it is below.
    pub(crate) hashes: Vec<ChannelHash>,
    pub(crate) epoch: u64,
    /// Sequence of the next event.
    sequence: u64,
    open: FrameBuilder,
    /// When the first event of the open frame was published.
    opened: Instant,
    /// The end of [`ChannelConfig::join_window`].
    new_until: Instant,
    chain: Option<Chain>,
    queue: Queue,
    readers: Vec<Reader>,
    missed: Missed,
    /// Readers with members. The others wait for a subscriber that was cut off.
    present: usize,
    /// Readers that lost something when the queue was last full.
    refused: usize,
    /// Bytes that a frame may have: those of one packet to any subscriber.
    frame_bytes: usize,
    /// Whether frames stay in the queue after they were sent.
    keeps_sent: bool,
    /// Whether none has read it since it aged last who could come back.
    is_left: bool,
    /// Index below which subscribers had read everything then.
    aged: u64,
    /// Bytes of sent frames that the node counts for it.
    pub(crate) charged: usize,
    /// Whether it is in the list of those that have something to do.
    pub(crate) is_dirty: bool,
    /// Whether it is in the list of those whose subscribers have no credit.
    pub(crate) is_waiting: bool,
    /// Whether its publisher is gone, and it ends when its readers have everything.
    is_closing: bool,
}

impl Channel {
    pub(crate) fn new(
        now: Instant,
        config: ChannelConfig,
        epoch: u64,
        keys: &EntityKeypair,
    ) -> Self {
        let chain = config.is_causal.then(|| Chain {
            keys: keys.clone(),
            channel: config.name.hash(),
            previous: [0; 32],
        });
        Self {
            hashes: config.name.hashes(),
            epoch,
            sequence: 0,
            open: FrameBuilder::new(config.is_causal),
            opened: Instant::ZERO,
            new_until: now + config.join_window.min(CHANNEL_HISTORY),
            chain,
            queue: Queue::default(),
            readers: Vec::new(),
            missed: Missed::default(),
            present: 0,
            refused: 0,
            frame_bytes: FIRST_FRAME_BYTES,
            keeps_sent: !config.join_window.is_zero(),
            is_left: false,
            aged: 0,
            charged: 0,
            is_dirty: false,
            is_waiting: false,
            is_closing: false,
            config,
        }
    }

    /// Takes an event into the open frame.
    #[inline]
    pub(crate) fn publish(
        &mut self,
        now: Instant,
        event: &[u8],
        queue_limit: usize,
    ) -> Result<Published, PublishError> {
        if event.len() > MAX_CHANNEL_EVENT_BYTES {
            return Err(PublishError::TooLarge { len: event.len() });
        }
        let sequence = self.sequence;
        self.sequence += 1;
        if self.readers.is_empty() && !self.keeps_sent {
            return Ok(Published::default());
        }
        if !self.open.push(sequence, event, self.frame_bytes) {
            self.seal(queue_limit);
            self.open.push(sequence, event, self.frame_bytes);
            self.opened = now;
        } else if self.open.len() == 1 {
            self.opened = now;
        }
        Ok(Published { subscribers: self.present, refused: self.refused })
    }

    /// Moves the open frame to the queue.
    pub(crate) fn seal(&mut self, queue_limit: usize) {
        if self.open.is_empty() {
            return;
        }
        let first = self.open.first();
        let count = self.open.len().into();
        let lifetime_ms = self.config.lifetime.map_or(0, whole_millis);
        let bytes = self.open.seal(lifetime_ms, self.chain.as_mut());
        self.queue.push(Queued { bytes, first, count, published: self.opened });
        if self.queue.shrink(queue_limit) {
            self.refused = losing(&self.readers, &self.queue);
        }
    }

    /// The publisher is gone.
    pub(crate) fn close(&mut self) {
        self.is_closing = true;
        self.seal(MAX_CHANNEL_QUEUE_BYTES);
        self.drop_empty();
    }

    /// Adds a member of a group, or a subscriber on its own; returns the sequence of its next event. A
    /// subscriber that was here before and `may_resume` continues at the event `left_at`, if that is still
    /// here.
    pub(crate) fn join(
        &mut self,
        now: Instant,
        id: ReaderId,
        member: Member,
        left_at: Option<u64>,
        may_resume: bool,
    ) -> u64 {
        // What was published before is not for a new one.
        self.seal(MAX_CHANNEL_QUEUE_BYTES);
        let known = self.readers.iter().position(|reader| reader.id == id);
        let known = known.map(|at| self.readers.remove(at));
        let mut reader = match (id, known) {
            (ReaderId::Group(_), Some(group)) => group,
            (id, known) => {
                let next = left_at.filter(|_| may_resume).map(|sequence| self.queue.find(sequence));
                let is_early = now < self.new_until && left_at.is_none();
                let next =
                    next.unwrap_or(if is_early { self.queue.start() } else { self.queue.end() });
                let sequence = self.queue.get(next).map_or(self.sequence, |frame| frame.first);
                let left_at = left_at.or(known.map(|reader| reader.sequence));
                self.missed.add(left_at.unwrap_or(sequence)..sequence);
                Reader::new(id, next, sequence)
            }
        };
        reader.offline_since = None;
        reader.members.push(member);
        if reader.is_remote_subscriber() && self.config.delivery.is_reliable {
            (self.keeps_sent, self.is_left) = (true, false);
        }
        let sequence = reader.sequence;
        self.readers.push(reader);
        self.drop_empty();
        sequence
    }

    fn members(&self) -> impl Iterator<Item = &Member> {
        self.readers.iter().flat_map(|reader| &reader.members)
    }

    /// Subscriptions, each member of a group counted.
    pub(crate) fn subscriptions(&self) -> usize {
        self.members().count()
    }

    /// Events that some subscriber has yet to acknowledge, where `left` tells the bytes that are unacknowledged
    /// on a stream. Events for subscribers that were cut off are among them, missed ones are not.
    pub(crate) fn unacknowledged(&self, left: impl Fn(StreamKey) -> usize) -> u64 {
        let left =
            |stream_key: StreamKey| if stream_key.0 == OWN_SESSION { 0 } else { left(stream_key) };
        let pending = self
            .readers
            .iter()
            .flat_map(|reader| reader.unacknowledged(left).chain(self.waiting_for(reader)));
        self.missed.count_others(pending)
    }

    /// The events that a reader's members were not given.
    fn waiting_for(&self, reader: &Reader) -> impl Iterator<Item = Range<u64>> {
        reader.returned.newest(usize::MAX).chain(iter::once(reader.sequence..self.sequence))
    }

    /// Events that some subscriber missed, since the last call.
    pub(crate) fn take_missed(&mut self) -> u64 {
        // Who loses which events of others is not known.
        let missed = self.missed.take();
        if self.config.delivery.is_reliable { missed } else { 0 }
    }

    /// Removes the members on these streams. If they `may_return`, their readers wait for them, and a
    /// subscriber on its own for all that it has not acknowledged: `left` tells the bytes of that on a stream.
    pub(crate) fn remove(
        &mut self,
        now: Instant,
        is_gone: impl Fn(&StreamKey) -> bool,
        may_return: bool,
        left: impl Fn(StreamKey) -> usize,
    ) {
        for reader in &mut self.readers {
            if !reader.members.iter().any(|member| is_gone(&member.stream_key)) {
                continue;
            }
            let waits = may_return && (reader.is_group() || reader.is_remote_subscriber());
            if waits && !reader.is_group() {
                let first = reader.unacknowledged(&left).map(|events| events.start).min();
                reader.sequence = first.unwrap_or(reader.sequence);
                // It may not have read all that it acknowledged.
                reader.next = self.queue.start();
            }
            self.missed.add_count(reader.remove(&is_gone));
            reader.offline_since = (waits && reader.members.is_empty()).then_some(now);
        }
        self.drop_empty();
        while self.readers.len() - self.present > self.config.max_subscribers {
            let offline = self.readers.iter().enumerate();
            let oldest = offline.filter_map(|(at, reader)| Some((reader.offline_since?, at))).min();
            let Some((_, at)) = oldest else { break };
            let oldest = self.readers.remove(at);
            self.give_up(&oldest);
        }
    }

    /// A subscription ended while its node was cut off.
    pub(crate) fn forget(&mut self, id: &ReaderId) {
        self.readers.retain(|reader| reader.offline_since.is_none() || reader.id != *id);
        self.drop_empty();
    }

    /// A subscriber that was cut off is not waited for any more.
    fn give_up(&mut self, reader: &Reader) {
        let waiting: Vec<Range<u64>> = self.waiting_for(reader).collect();
        waiting.into_iter().for_each(|events| self.missed.add(events));
    }

    /// Drops readers that wait for no member, and what is of no use to any.
    fn drop_empty(&mut self) {
        // A member of a group does not come back for a channel that was closed.
        let waits = |reader: &Reader| {
            let is_over = self.is_closing && reader.is_group();
            reader.offline_since.is_some() && self.config.delivery.is_reliable && !is_over
        };
        self.readers.retain(|reader| !reader.members.is_empty() || waits(reader));
        let present = self.readers.iter().filter(|reader| !reader.members.is_empty());
        self.present = present.clone().count();
        let slowest = present.map(|reader| reader.next).min();
        self.queue.pass(slowest.unwrap_or(u64::MAX));
        if self.present == 0 {
            self.refused = 0;
        }
        if !self.keeps() {
            self.queue.shrink_passed(0);
            if self.readers.is_empty() {
                self.open.clear();
            }
        }
    }

    /// Forgets what subscribers had read at the last call, and those that were cut off long ago; called in
    /// intervals of [`CHANNEL_HISTORY`].
    pub(crate) fn age(&mut self, now: Instant, unread: impl Fn(StreamKey) -> usize) {
        let mut remote = self.readers.iter().filter(|reader| reader.is_remote_subscriber());
        let has_any = remote.any(|reader| !reader.members.is_empty());
        self.keeps_sent &= has_any || !self.is_left;
        self.is_left = !has_any;
        let is_over = |reader: &mut Reader| {
            reader.offline_since.is_some_and(|since| now.since(since) >= CHANNEL_OFFLINE_RETENTION)
        };
        let gone: Vec<Reader> = self.readers.extract_if(.., is_over).collect();
        gone.iter().for_each(|reader| self.give_up(reader));
        self.queue.trim_passed(self.aged);
        let read = self.readers.iter().map(|reader| {
            if reader.is_remote_subscriber() {
                let unread = reader.unacknowledged(&unread).map(|events| events.start).min();
                unread.map_or(reader.next, |first| self.queue.find(first).min(reader.next))
            } else {
                reader.next
            }
        });
        self.aged = read.min().unwrap_or(self.queue.end());
        self.drop_empty();
    }

    /// Whether frames stay after they were sent.
    pub(crate) fn keeps(&self) -> bool {
        self.keeps_sent || self.present < self.readers.len()
    }

    /// Bytes of frames that stay although they were sent.
    pub(crate) fn kept_bytes(&self) -> usize {
        let groups = self.readers.iter().filter(|reader| reader.is_group());
        self.queue.passed_bytes() + groups.map(Reader::handed_cost).sum::<usize>()
    }

    /// Forgets the oldest of them above `limit` bytes.
    pub(crate) fn shrink_kept(&mut self, limit: usize) {
        let groups = self.readers.iter().filter(|reader| reader.is_group());
        // Their members, and what came back from others.
        let holders = groups.map(|group| group.members.len() + 1).sum::<usize>();
        let of_queue = if holders == 0 { limit } else { limit / 2 };
        self.queue.shrink_passed(of_queue);
        let each = (limit - of_queue) / holders.max(1);
        let groups = self.readers.iter_mut().filter(|reader| reader.is_group());
        self.missed.add_count(groups.map(|group| group.shrink_handed(each)).sum());
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.present == 0
    }

    /// Whether a reader has not been given everything, or the open frame is to be closed.
    pub(crate) fn is_behind(&self) -> bool {
        !self.open.is_empty() || self.readers.iter().any(|reader| reader.has_work(&self.queue))
    }

    /// Bytes that wait for the reader that is furthest behind.
    pub(crate) fn waiting_bytes(&self) -> usize {
        if self.readers.is_empty() { 0 } else { self.open.bytes() + self.queue.waiting_bytes() }
    }

    /// Bytes that wait for the reader that is least behind, even if it was cut off.
    pub(crate) fn backlog(&self) -> usize {
        let next = |reader: &Reader| match reader.offline_since {
            Some(_) => self.queue.find(reader.sequence),
            None => reader.next,
        };
        self.readers.iter().map(next).max().map_or(0, |next| self.queue.bytes_from(next))
    }

    /// Forgets what members of groups have read.
    pub(crate) fn confirm(&mut self, work: &mut Work<'_, '_>) {
        self.readers.iter_mut().for_each(|reader| reader.confirm(work));
    }

    /// Gives readers what they have credit for; true if anything was given.
    pub(crate) fn dispatch(&mut self, work: &mut Work<'_, '_>, queue_limit: usize) -> bool {
        self.seal(queue_limit);
        self.queue.shrink(queue_limit);
        let mut readers = mem::take(&mut self.readers);
        let mut missed = mem::take(&mut self.missed);
        let mut has_sent = false;
        let mut packet_bytes = usize::MAX;
        for reader in &mut readers {
            if reader.has_work(&self.queue) {
                missed.add_count(self.end_revoked(work, reader));
                reader.confirm(work);
                has_sent |= self.serve_again(work, reader, &mut missed);
                has_sent |= self.serve(work, reader, &mut packet_bytes, &mut missed);
            }
            if self.is_closing && !reader.is_behind(&self.queue) {
                self.finish(work, reader);
            }
        }
        if packet_bytes != usize::MAX {
            self.frame_bytes = packet_bytes.min(MAX_PAYLOAD_BYTES);
        }
        if has_sent {
            self.refused = losing(&readers, &self.queue);
        }
        (self.readers, self.missed) = (readers, missed);
        self.drop_empty();
        has_sent
    }

    /// Ends the streams of a reader that was given everything, and forgets the members that have it.
    fn finish(&self, work: &mut Work<'_, '_>, reader: &mut Reader) {
        let is_reliable = self.config.delivery.is_reliable;
        reader.members.retain(|member| {
            let (session, stream) = member.stream_key;
            work.links.finish(work.cx, member.stream_key);
            // A subscriber that is cut off before it acknowledges may return for the rest.
            let is_waiting = is_reliable && work.cx.unacknowledged_bytes(session, stream) > 0;
            if is_waiting {
                work.counts.blocked += 1;
            } else {
                work.ended.push(member.stream_key);
            }
            is_waiting
        });
    }

    /// Ends the subscriptions whose permission does not hold any more; returns how many events are lost.
    fn end_revoked(&self, work: &mut Work<'_, '_>, reader: &mut Reader) -> u64 {
        let now = work.cx.now();
        let mut gone = Vec::new();
        for member in &mut reader.members {
            let holds = work.guard.holds(now, &mut member.pass);
            if !holds {
                work.counts.revoked += 1;
                let (session, stream) = member.stream_key;
                let reason = Reason::Revoked;
                let refused = Membership::Refused { id: member.id, stream, reason };
                work.links.tell(work.cx, session, refused);
                // Either of the two may come first.
                work.links.reset(work.cx, member.stream_key, ResetReason::Refused);
                work.ended.push(member.stream_key);
                gone.push(member.stream_key);
            }
        }
        if gone.is_empty() {
            return 0;
        }
        let lost = reader.remove(|stream_key| gone.contains(stream_key));
        // Another member of the group may come.
        let waits = reader.is_group() && reader.members.is_empty();
        reader.offline_since = waits.then_some(now);
        lost
    }

    /// Ends the subscriptions whose permission does not hold any more, whether there are events for them or
    /// not.
    pub(crate) fn end_all_revoked(&mut self, work: &mut Work<'_, '_>) {
        let mut readers = mem::take(&mut self.readers);
        let lost = readers.iter_mut().map(|reader| self.end_revoked(work, reader)).sum();
        self.readers = readers;
        self.missed.add_count(lost);
        self.drop_empty();
    }

    pub(crate) fn check_invariants(&self) {
        self.queue.check_invariants();
        let is_in_line = self.is_dirty || self.is_waiting;
        assert!(is_in_line || !self.is_behind(), "{} is not in line", self.config.name);
        for reader in &self.readers {
            assert!(reader.is_group() || reader.members.len() <= 1);
            assert_eq!(reader.members.is_empty(), reader.offline_since.is_some());
            assert!(reader.next <= self.queue.end());
        }
        let present = self.readers.iter().filter(|reader| !reader.members.is_empty());
        assert_eq!(present.count(), self.present);
    }
}

/// Readers for which events fell out of the queue and that do not know yet.
fn losing(readers: &[Reader], queue: &Queue) -> usize {
    let present = readers.iter().filter(|reader| !reader.members.is_empty());
    present.filter(|reader| reader.lost > 0 || reader.next < queue.start()).count()
}

/// Milliseconds, 1 at least.
fn whole_millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX).max(1)
}
