//! Sends the frames of a channel to its readers.
//!
//! Invariants: a frame goes to a reader whole, or divided among the members of a group. Expired events are not
//! sent, but reported as lost.

use bytes::Bytes;
use net_types::Instant;

use super::{Channel, whole_millis};
use crate::Packet;
use crate::frame::{FrameBuilder, again, lost_note, with_lifetime};
use crate::missed::Missed;
use crate::queue::Queued;
use crate::roster::{Member, Reader};
use crate::unread::UnreadFrame;
use crate::work::Work;

impl Channel {
    /// Gives members of a group what others had not read when they left; true if anything was given.
    pub(super) fn serve_again(
        &self,
        work: &mut Work<'_, '_>,
        reader: &mut Reader,
        missed: &mut Missed,
    ) -> bool {
        let mut has_sent = false;
        while let Some(given) = reader.returned.front() {
            let count = given.count;
            let Some(lifetime_ms) = self.lifetime_left(work.cx.now(), given.published) else {
                (reader.lost, work.counts.expired) =
                    (reader.lost + count, work.counts.expired + count);
                missed.add(given.events());
                reader.returned.pop();
                continue;
            };
            let bytes = again(&given.bytes, lifetime_ms);
            let ready =
                reader.next_members(1, |member| work.links.space(work.cx, member.stream_key));
            let Some(&(at, _)) = ready.first() else { break };
            if !work.links.send(work.cx, reader.members[at].stream_key, bytes.clone()) {
                break;
            }
            if let Some(given) = reader.returned.pop() {
                reader.members[at].handed.add(UnreadFrame { bytes, ..given });
            }
            work.counts.group_redelivered += count;
            has_sent = true;
        }
        has_sent
    }

    pub(super) fn serve(
        &self,
        work: &mut Work<'_, '_>,
        reader: &mut Reader,
        packet_bytes: &mut usize,
        missed: &mut Missed,
    ) -> bool {
        let now = work.cx.now();
        let mut has_sent = false;
        while reader.is_behind(&self.queue) && !reader.members.is_empty() {
            let dropped = reader.skip_dropped(&self.queue, self.sequence);
            work.counts.slow_consumer += dropped.end - dropped.start;
            missed.add(dropped);
            let frame = self.queue.get(reader.next);
            let bytes = match frame.map(|frame| self.with_time_left(now, frame)) {
                Some(None) => {
                    let frame = frame.expect("it was judged");
                    (reader.lost, work.counts.expired) =
                        (reader.lost + frame.count, work.counts.expired + frame.count);
                    missed.add(frame.events());
                    reader.advance(frame.events().end);
                    continue;
                }
                Some(Some(bytes)) => Some(bytes),
                None => None,
            };
            // Signed frames stay whole, and what has one event does anyway.
            let is_split = reader.members.len() > 1 && !self.config.is_causal;
            let parts = frame.filter(|_| is_split && reader.lost == 0).map_or(1, |f| f.count);
            let parts = usize::try_from(parts).unwrap_or(usize::MAX);
            let ready =
                reader.next_members(parts, |member| work.links.space(work.cx, member.stream_key));
            let Some(&(at, _)) = ready.first() else {
                work.counts.blocked += 1;
                break;
            };
            ready.iter().for_each(|(_, bytes)| *packet_bytes = (*packet_bytes).min(*bytes));
            let stream_key = reader.members[at].stream_key;
            if reader.lost > 0 {
                // Without a group, subscribers of such a channel see gaps by the sequence.
                let sees_gaps = !self.config.delivery.is_reliable && !reader.is_group();
                let first = reader.sequence - reader.lost;
                let published = now;
                let note = lost_note(first, reader.lost);
                let len = note.len();
                if !sees_gaps && !work.links.send(work.cx, stream_key, note) {
                    break;
                }
                if !sees_gaps && !reader.is_group() {
                    let note = UnreadFrame { bytes: Bytes::new(), len, first, count: 0, published };
                    reader.members[at].handed.add(note);
                }
                reader.lost = 0;
                continue;
            }
            let (Some(frame), Some(bytes)) = (frame, bytes) else { break };
            let len = bytes.len();
            let first = frame.first;
            let count = frame.count;
            let given = UnreadFrame { bytes, len, first, count, published: frame.published };
            let is_group = reader.is_group();
            let is_sent = match ready.len() {
                1 => self.hand(work, &mut reader.members[at], given, is_group),
                _ => self.share(work, reader, &ready, &given),
            };
            if !is_sent {
                break;
            }
            reader.advance(frame.events().end);
            has_sent = true;
        }
        has_sent
    }

    /// Sends a frame; false if the member does not take it after all.
    fn hand(
        &self,
        work: &mut Work<'_, '_>,
        member: &mut Member,
        given: UnreadFrame,
        is_group: bool,
    ) -> bool {
        let is_sent = work.links.send(work.cx, member.stream_key, given.bytes.clone());
        if is_sent && (self.config.delivery.is_reliable || !is_group) {
            // A subscriber on its own gets frames again from the queue.
            let bytes = if is_group { given.bytes } else { Bytes::new() };
            member.handed.add(UnreadFrame { bytes, ..given });
        }
        is_sent
    }

    /// Divides the events of a frame among members of a group.
    fn share(
        &self,
        work: &mut Work<'_, '_>,
        reader: &mut Reader,
        ready: &[(usize, usize)],
        given: &UnreadFrame,
    ) -> bool {
        let Ok(Packet::Events(frame)) = Packet::decode(given.bytes.clone()) else { return false };
        let lifetime_ms = frame.lifetime.map_or(0, whole_millis);
        let count = usize::from(frame.count);
        let mut events = frame.events();
        for (i, (at, _)) in ready.iter().enumerate() {
            // The first ones take what does not divide evenly.
            let share = (count + ready.len() - 1 - i) / ready.len();
            let mut part = FrameBuilder::new(false);
            for (sequence, event) in events.by_ref().take(share) {
                part.push(sequence, &event, given.bytes.len() + 2 * count);
            }
            let first = part.first();
            let count = part.len().into();
            let bytes = part.seal(lifetime_ms, None);
            let part =
                UnreadFrame { len: bytes.len(), bytes, first, count, published: given.published };
            if !self.hand(work, &mut reader.members[*at], part.clone(), true) {
                reader.returned.add(part);
            }
        }
        true
    }

    /// The frame with the time that is left of its events' life, or `None` if that is over.
    fn with_time_left(&self, now: Instant, frame: &Queued) -> Option<Bytes> {
        let lifetime_ms = self.lifetime_left(now, frame.published)?;
        // Most frames leave in the turn in which they were made.
        if lifetime_ms == self.config.lifetime.map_or(0, whole_millis) {
            Some(frame.bytes.clone())
        } else {
            Some(with_lifetime(&frame.bytes, lifetime_ms))
        }
    }

    /// Milliseconds that events of then are still of use, 0 for ever; `None` if that is over.
    fn lifetime_left(&self, now: Instant, published: Instant) -> Option<u32> {
        let Some(lifetime) = self.config.lifetime else { return Some(0) };
        let left = lifetime.checked_sub(now.since(published)).filter(|left| !left.is_zero())?;
        Some(whole_millis(left))
    }
}
