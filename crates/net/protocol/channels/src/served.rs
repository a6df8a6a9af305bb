//! The subscriptions that a node serves, indexed by stream and by subscriber.
//!
//! Invariant: both indexes hold the same subscriptions, each on one stream.

use std::collections::BTreeMap;

use net_types::{ChannelHash, EntityId, Instant, SessionId, StreamId};

use crate::limits::{CHANNEL_OFFLINE_RETENTION, MAX_CHANNELS_PER_NODE};
use crate::links::StreamKey;

/// A subscription of one channel, while that has one publisher.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Subscriber {
    pub(crate) entity: EntityId,
    /// Its number of the subscription.
    pub(crate) id: u64,
    pub(crate) channel: ChannelHash,
    pub(crate) epoch: u64,
}

#[derive(Default)]
pub(crate) struct Served {
    streams: BTreeMap<SessionId, BTreeMap<StreamId, Subscriber>>,
    stream_keys: BTreeMap<Subscriber, StreamKey>,
    /// Those that were cut off, and when: their channels may wait for them.
    offline: BTreeMap<Subscriber, Instant>,
}

impl Served {
    /// How many there are.
    pub(crate) fn len(&self) -> usize {
        self.stream_keys.len()
    }

    /// How many a session has.
    pub(crate) fn of_session(&self, session: SessionId) -> usize {
        self.streams.get(&session).map_or(0, BTreeMap::len)
    }

    pub(crate) fn stream_key(&self, subscriber: &Subscriber) -> Option<StreamKey> {
        self.stream_keys.get(subscriber).copied()
    }

    pub(crate) fn get(&self, (session, stream): StreamKey) -> Option<Subscriber> {
        self.streams.get(&session)?.get(&stream).copied()
    }

    /// Adds a subscription that has no stream.
    pub(crate) fn add(&mut self, (session, stream): StreamKey, subscriber: Subscriber) {
        self.streams.entry(session).or_default().insert(stream, subscriber);
        self.stream_keys.insert(subscriber, (session, stream));
        self.offline.remove(&subscriber);
    }

    /// Notes that a subscriber was cut off.
    pub(crate) fn add_offline(&mut self, subscriber: Subscriber, now: Instant) {
        if self.offline.len() < MAX_CHANNELS_PER_NODE {
            self.offline.insert(subscriber, now);
        }
    }

    /// Takes what was noted of a subscription, one entry for each channel.
    pub(crate) fn take_offline(&mut self, entity: EntityId, id: u64) -> Vec<Subscriber> {
        let of = |channel, epoch| Subscriber { entity, id, channel: ChannelHash(channel), epoch };
        let range = of(0, 0)..=of(u64::MAX, u64::MAX);
        self.offline.extract_if(range, |_, _| true).map(|(subscriber, _)| subscriber).collect()
    }

    /// Forgets those for which no channel waits any more.
    pub(crate) fn age(&mut self, now: Instant) {
        self.offline.retain(|_, since| now.since(*since) < CHANNEL_OFFLINE_RETENTION);
    }

    pub(crate) fn remove(&mut self, (session, stream): StreamKey) -> Option<Subscriber> {
        let streams = self.streams.get_mut(&session)?;
        let subscriber = streams.remove(&stream)?;
        if streams.is_empty() {
            self.streams.remove(&session);
        }
        self.stream_keys.remove(&subscriber);
        Some(subscriber)
    }

    /// The streams of a subscription, one for each channel.
    pub(crate) fn streams(&self, session: SessionId, id: u64) -> Vec<StreamKey> {
        let streams = self.streams.get(&session).into_iter().flatten();
        let streams = streams.filter(|(_, subscriber)| subscriber.id == id);
        streams.map(|(stream, _)| (session, *stream)).collect()
    }

    /// Removes everything of a session.
    pub(crate) fn remove_session(&mut self, session: SessionId) -> Vec<Subscriber> {
        let streams = self.streams.remove(&session).unwrap_or_default();
        let removed: Vec<Subscriber> = streams.into_values().collect();
        for subscriber in &removed {
            self.stream_keys.remove(subscriber);
        }
        removed
    }

    pub(crate) fn check_invariants(&self) {
        let all = self.streams.iter().flat_map(|(session, streams)| {
            streams.iter().map(|(stream, subscriber)| (*subscriber, (*session, *stream)))
        });
        assert!(all.collect::<BTreeMap<_, _>>() == self.stream_keys);
        assert!(self.streams.values().all(|streams| !streams.is_empty()));
        assert_eq!(self.stream_keys.len(), self.streams.values().map(BTreeMap::len).sum::<usize>());
    }

    pub(crate) fn sessions(&self) -> impl Iterator<Item = SessionId> {
        self.streams.keys().copied()
    }
}
