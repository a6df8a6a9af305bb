//! Unpacks the event batches and notices that a channel subscription receives (`Delivery`) into single items
//! for the subscriber.
//!
//! Invariants: items keep the order in which they were received. An expired event is reported as lost.

use std::sync::Arc;

use bytes::Bytes;
use net_types::{EntityId, Instant};
use net_wire::envelope::{self, Metadata};

use crate::history::Histories;
use crate::{ChannelName, Delivery, Events, History, Reason, Source};

/// An event or a notice that a subscription has received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    /// An event.
    Event {
        /// The publisher of the event.
        publisher: EntityId,
        /// The channel.
        channel: ChannelName,
        /// The event's sequence number on this publisher's channel.
        sequence: u64,
        /// What was published. It keeps the memory of the packet that it came in, up to 8 KiB: copy what is
        /// kept for long.
        payload: Bytes,
        /// Its subject and headers, if it has any.
        metadata: Option<Arc<Metadata>>,
        /// Whether another member of the queue group was given it before, and left without saying that it is
        /// done.
        is_again: bool,
    },
    /// Events of a publisher do not come: this side was too slow or away, they were too old, or the channel
    /// does not send again what the network loses.
    Lost {
        /// Who published them.
        publisher: EntityId,
        /// How many.
        count: u64,
    },
    /// A publisher has accepted the subscription; its events follow.
    Joined {
        /// The publisher.
        publisher: EntityId,
        /// The channel.
        channel: ChannelName,
    },
    /// Nothing more comes of a publisher, or nothing until it is reached again.
    Left {
        /// The publisher.
        publisher: EntityId,
        /// The channel.
        channel: ChannelName,
        /// Why; `None` if it closed the channel.
        reason: Option<Reason>,
    },
    /// A publisher refuses the subscription.
    Refused {
        /// The publisher.
        publisher: EntityId,
        /// Why.
        reason: Reason,
    },
}

/// Turns deliveries into items.
#[derive(Default)]
pub struct Unpacked {
    current: Option<(Source, Events, Option<Instant>)>,
    histories: Histories,
}

impl Unpacked {
    /// Takes a delivery once [`Unpacked::next_event`] has nothing left; events wait there.
    pub fn take(&mut self, delivery: Delivery) -> Option<Item> {
        match delivery {
            Delivery::Events(batch) => {
                self.histories.add(&batch.source, &batch.frame);
                self.current = Some((batch.source, batch.frame.events(), batch.ends));
                None
            }
            Delivery::Lost(source, count) => {
                Some(Item::Lost { publisher: source.publisher, count })
            }
            Delivery::Joined(Source { publisher, channel }) => {
                Some(Item::Joined { publisher, channel })
            }
            Delivery::Left(Source { publisher, channel }, reason) => {
                Some(Item::Left { publisher, channel, reason })
            }
            Delivery::Refused(publisher, reason) => Some(Item::Refused { publisher, reason }),
        }
    }

    /// The next event of the last delivery. `now` is asked only if events have a deadline.
    #[inline]
    pub fn next_event(&mut self, now: impl Fn() -> Instant) -> Option<Item> {
        let (source, events, ends) = self.current.as_mut()?;
        let publisher = source.publisher;
        if ends.is_some_and(|ends| ends <= now()) {
            let count = events.left();
            self.current = None;
            return (count > 0).then_some(Item::Lost { publisher, count });
        }
        let Some((sequence, payload)) = events.next() else {
            self.current = None;
            return None;
        };
        let channel = source.channel.clone();
        let is_again = events.is_redelivery();
        let (metadata, payload) = envelope::open(payload);
        Some(Item::Event { publisher, channel, sequence, payload, metadata, is_again })
    }

    /// What came of causal channels, and whether it is proved.
    pub fn histories(&self) -> Vec<History> {
        self.histories.all()
    }
}
