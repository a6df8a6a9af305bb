//! The events that one subscription gets from one publisher's channel.
//!
//! Invariants: every event of a reliable publisher is delivered once or reported as lost once. A reader that
//! does not read gets loss reports later, so that a publisher cannot fill its memory with them.

use bytes::Bytes;
use net_crypto::TokenChain;
use net_mesh_core::DropReason;
use net_types::limits::MESSAGE_OVERHEAD_BYTES;
use net_types::{ChannelHash, EntityId, Instant, NodeId, SessionId, StreamId};

use crate::guard::Pass;
use crate::limits::MAX_UNREAD_UNRELIABLE_BYTES;
use crate::seen::Seen;
use crate::work::Reach;
use crate::{ChannelName, Frame, Packet, Reason};

/// Where events come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// Who publishes them.
    pub publisher: EntityId,
    /// The channel.
    pub channel: ChannelName,
}

/// What to give to [`crate::Channels::consume`] when a batch is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Credit {
    pub(crate) session: SessionId,
    pub(crate) stream: StreamId,
    pub(crate) bytes: u32,
}

impl Credit {
    /// Whether there is nothing to return.
    pub fn is_none(&self) -> bool {
        self.bytes == 0
    }
}

/// Events that came together.
#[derive(Clone, Debug)]
pub struct Batch {
    /// Where they come from.
    pub source: Source,
    /// The events.
    pub frame: Frame,
    /// When they are of no use any more.
    pub ends: Option<Instant>,
    /// What their memory counts until it is returned.
    pub credit: Credit,
}

/// What a reader gets.
#[derive(Clone, Debug)]
pub enum Delivery {
    /// Events.
    Events(Batch),
    /// As many events of a publisher do not come.
    Lost(Source, u64),
    /// A publisher has accepted the subscription.
    Joined(Source),
    /// A publisher is gone: it closed the channel, or why else it ended.
    Left(Source, Option<Reason>),
    /// A publisher refuses the subscription.
    Refused(EntityId, Reason),
}

impl Delivery {
    /// What it counts while it is not used, bytes.
    #[inline]
    pub fn cost(&self) -> usize {
        let events = match self {
            Self::Events(batch) => batch.frame.payload_bytes(),
            _ => 0,
        };
        4 * MESSAGE_OVERHEAD_BYTES + events
    }
}

/// Gets what comes for a subscription, under the driver's lock: it must neither wait nor call back.
pub trait Reader: Send + 'static {
    /// The next thing that came.
    fn take(&mut self, delivery: Delivery);

    /// The sum of [`Delivery::cost`] of what it was given and has not used.
    fn unread_bytes(&self) -> usize;
}

/// What a publisher says when it accepts.
pub(crate) struct Accepted {
    pub(crate) id: u64,
    pub(crate) stream: StreamId,
    pub(crate) epoch: u64,
    pub(crate) next: u64,
    pub(crate) is_reliable: bool,
    pub(crate) channel: String,
    pub(crate) chain: Option<TokenChain>,
}

/// The events of one publisher's channel for one subscription.
pub(crate) struct Feed {
    pub(crate) id: u64,
    pub(crate) source: Source,
    pub(crate) node: NodeId,
    pub(crate) epoch: u64,
    /// What came or is lost; of no use to a member of a group, which gets parts.
    pub(crate) seen: Seen,
    pub(crate) is_reliable: bool,
    pub(crate) is_group: bool,
    pub(crate) pass: Pass,
    /// Lost events that the reader was not told of.
    pub(crate) unsaid: u64,
    /// The answer for the same channel after it was closed and opened again, which waits for this one's end.
    pub(crate) reopened: Option<Box<Accepted>>,
}

impl Feed {
    /// The publisher and its channel.
    pub(crate) fn key(&self) -> (EntityId, ChannelHash) {
        (self.source.publisher, self.source.channel.hash())
    }

    /// Gives a message of the stream to the reader; false if its memory is free again.
    #[inline]
    pub(crate) fn take<R: Reader>(
        &mut self,
        reach: &mut Reach<'_, '_>,
        reader: &mut R,
        bytes: Bytes,
        credit: Credit,
    ) -> bool {
        match Packet::decode(bytes) {
            Ok(Packet::Events(frame)) => self.take_events(reach, reader, frame, credit),
            Ok(Packet::Lost { first, count }) => {
                let count = if self.is_group { count } else { self.seen.add(first, first + count) };
                self.lose(reach, count);
                self.say_lost(reader, false);
                false
            }
            Err(_) => {
                reach.cx.count_dropped(DropReason::Malformed);
                false
            }
        }
    }

    #[inline]
    fn take_events<R: Reader>(
        &mut self,
        reach: &mut Reach<'_, '_>,
        reader: &mut R,
        frame: Frame,
        credit: Credit,
    ) -> bool {
        if !self.is_reliable {
            // What does not fit, and what is late, is a gap for the next frame.
            let is_late = !self.is_group && frame.first < self.seen.floor();
            if is_late || reader.unread_bytes() > MAX_UNREAD_UNRELIABLE_BYTES {
                reach.cx.count_dropped(DropReason::QueueFull);
                return false;
            }
            if !self.is_group {
                let missing = self.seen.add(0, frame.first);
                self.lose(reach, missing);
            }
        }
        let count = u64::from(frame.count);
        if !self.is_group {
            let new = self.seen.add(frame.first, frame.end());
            if new < count {
                // It came on an earlier session; frames are sent again as they were.
                self.lose(reach, new);
                return false;
            }
            let given_up = self.seen.give_up();
            self.lose(reach, given_up);
        }
        self.say_lost(reader, true);
        reach.counts.received += count;
        let ends = frame.lifetime.map(|lifetime| reach.cx.now() + lifetime);
        reader.take(Delivery::Events(Batch { source: self.source.clone(), frame, ends, credit }));
        true
    }

    /// Events do not come.
    pub(crate) fn lose(&mut self, reach: &mut Reach<'_, '_>, count: u64) {
        self.unsaid = self.unsaid.saturating_add(count);
        reach.counts.lost = reach.counts.lost.saturating_add(count);
    }

    /// Tells the reader what is lost, at the latest before something else.
    #[inline]
    pub(crate) fn say_lost<R: Reader>(&mut self, reader: &mut R, is_due: bool) {
        if self.unsaid > 0 && (is_due || reader.unread_bytes() <= MAX_UNREAD_UNRELIABLE_BYTES) {
            let lost = core::mem::take(&mut self.unsaid);
            reader.take(Delivery::Lost(self.source.clone(), lost));
        }
    }
}
