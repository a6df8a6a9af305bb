//! The SDK's operations for publish and subscribe.
//!
//! Invariants: events of one program on one channel arrive in the order in which they were published; events
//! that a subscriber misses are counted in the next one that it gets.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use net_node::{
    ChannelConfig, EntityId, Item, MeshNode, Metadata, Publisher, RegisterError, SubjectFilter,
    SubscribeOptions,
};
use net_types::lock;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use crate::limits::{MAX_EARLY_BYTES, MAX_OPEN_CHANNELS};
use crate::{Error, ErrorKind, Node, Record, Value, WeakNode, metadata};

/// Time in which subscribers hear of a new channel.
const FIRST_SUBSCRIBER_TIME: Duration = Duration::from_secs(2);
/// Longest time between two subscribers that join a new channel.
const NEXT_SUBSCRIBER_TIME: Duration = Duration::from_millis(200);

/// Events that are published before a look at how far subscribers are behind.
const EVENTS_AT_ONCE: usize = 256;

fn next_use() -> u64 {
    static LAST: AtomicU64 = AtomicU64::new(0);
    LAST.fetch_add(1, Ordering::Relaxed)
}

/// A channel that this node publishes.
pub(crate) struct Channel {
    publisher: Publisher,
    /// Set once the subscribers have had time to join.
    is_known: OnceCell<()>,
    /// Bytes that were published before.
    early_bytes: AtomicUsize,
    /// Larger for channels that were used later. A clock would cost as much as publishing.
    used: AtomicU64,
}

impl Channel {
    async fn settle(&self, mesh: &MeshNode) {
        self.is_known.get_or_init(|| self.wait_for_subscribers(mesh)).await;
    }

    async fn wait_for_subscribers(&self, mesh: &MeshNode) {
        let end = Instant::now() + FIRST_SUBSCRIBER_TIME;
        let mut known = 0;
        loop {
            tokio::time::sleep(NEXT_SUBSCRIBER_TIME).await;
            let subscribers = self.publisher.subscribers();
            // Without peers, all subscribers are on this node, and have joined already.
            let is_alone = mesh.peers().is_empty();
            if is_alone || subscribers > 0 && subscribers == known || Instant::now() >= end {
                return;
            }
            known = subscribers;
        }
    }
}

/// An event, as a subscriber gets it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The channel.
    pub channel: String,
    /// The identity of the node that published it.
    pub publisher: EntityId,
    /// Its number among the events of this publisher on this channel.
    pub sequence: u64,
    /// What was published.
    pub data: Bytes,
    /// Events that this subscription missed since the one before, because the program was too slow or cut off.
    pub lost: u64,
    /// Its subject and headers, if it has any.
    pub metadata: Option<Arc<Metadata>>,
}

impl Record for Event {
    const NAME: &str = "Event";
    const FIELDS: &[&str] =
        &["channel", "data", "publisher", "sequence", "lost", "subject", "headers"];
}

impl From<Event> for Value {
    fn from(Event { channel, publisher, sequence, data, lost, metadata }: Event) -> Self {
        let mut fields =
            vec![channel.into(), data.into(), publisher.into(), sequence.into(), lost.into()];
        fields.extend(metadata::fields(metadata.as_deref()).take(2));
        Self::Record(Event::NAME, fields)
    }
}

/// Receives events until it is dropped.
pub struct Subscription {
    events: net_node::Subscription,
    filter: SubjectFilter,
    node: WeakNode,
    lost: u64,
    joined: usize,
}

impl Subscription {
    /// The next event; `None` when the node is closed. Dropping the future loses nothing. Fails if the
    /// publishers refuse the subscription.
    pub async fn next(&mut self) -> Result<Option<Event>, Error> {
        while let Some(item) = self.events.next().await {
            match item {
                Item::Event { metadata, .. } if !self.filter.matches(metadata.as_deref()) => {}
                Item::Event { publisher, channel, sequence, payload, metadata, .. } => {
                    let channel = channel.to_string();
                    let lost = std::mem::take(&mut self.lost);
                    return Ok(Some(Event {
                        channel,
                        publisher,
                        sequence,
                        data: payload,
                        lost,
                        metadata,
                    }));
                }
                Item::Lost { count, .. } => self.lost += count,
                Item::Joined { .. } => self.joined += 1,
                Item::Left { .. } => self.joined = self.joined.saturating_sub(1),
                Item::Refused { publisher, reason, .. } if self.joined == 0 => {
                    let message = format!("{} rejects the subscription: {reason}", publisher);
                    return Err(Error::new(ErrorKind::Denied, message));
                }
                Item::Refused { publisher, reason, .. } => {
                    tracing::warn!(%publisher, %reason, "a publisher rejects the subscription");
                }
            }
        }
        self.node.upgrade().and_then(|node| node.refusal()).map_or(Ok(None), Err)
    }
}

impl Node {
    /// Publishes an event and returns how many subscribers have joined its channel so far.
    ///
    /// A new channel keeps its first events for two seconds, for subscribers that have yet to hear of it. This
    /// waits only if these events are many, or if all subscribers are far behind.
    pub async fn publish(&self, channel: &str, event: &[u8]) -> Result<usize, Error> {
        let known = self.channel(channel, || event.len()).await?;
        known.publisher.ready().await;
        Ok(known.publisher.publish(event)?.subscribers)
    }

    /// Publishes several events, each with this subject and these headers.
    pub async fn publish_with(
        &self,
        channel: &str,
        metadata: &Metadata,
        events: &[Bytes],
    ) -> Result<usize, Error> {
        let is_plain = *metadata == Metadata::default();
        metadata.validate()?;
        let bytes = || {
            let envelope = metadata.wrap(Bytes::new()).len();
            events.iter().map(|event| event.len() + envelope).sum()
        };
        let known = self.channel(channel, bytes).await?;
        let publisher = &known.publisher;
        let mut subscribers = None;
        for part in events.chunks(EVENTS_AT_ONCE) {
            publisher.ready().await;
            let published = if is_plain {
                publisher.publish_many(part)
            } else {
                publisher.publish_with(metadata, part)
            };
            subscribers = Some(published?.subscribers);
        }
        Ok(subscribers.unwrap_or_else(|| publisher.subscribers()))
    }

    /// A channel whose subscribers will get so many further bytes.
    async fn channel(&self, name: &str, bytes: impl Fn() -> usize) -> Result<Arc<Channel>, Error> {
        let known = lock(self.channels()).get(name).cloned();
        let known = match known {
            Some(known) => known,
            None => self.open_channel(name).await?,
        };
        known.used.store(next_use(), Ordering::Relaxed);
        let mesh = self.mesh()?;
        if !known.is_known.initialized() {
            let bytes = bytes() + 1;
            if known.early_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > MAX_EARLY_BYTES {
                known.settle(mesh).await;
            }
        }
        Ok(known)
    }

    /// Closes the channel that was idle longest, while too many are open. Programs may use a name only once.
    async fn close_idle_channels(&self, mesh: &MeshNode) {
        while lock(self.channels()).len() >= MAX_OPEN_CHANNELS {
            let idle = lock(self.channels())
                .values()
                .min_by_key(|it| it.used.load(Ordering::Relaxed))
                .cloned();
            let Some(idle) = idle else { return };
            idle.settle(mesh).await;
            lock(self.channels()).remove(idle.publisher.name().as_str());
        }
    }

    #[net_task::boxed]
    async fn open_channel(&self, name: &str) -> Result<Arc<Channel>, Error> {
        let mesh = self.entered().await?;
        self.close_idle_channels(mesh).await;
        let invalid = |error: &dyn std::error::Error| {
            Error::new(ErrorKind::InvalidArgument, error.to_string())
        };
        let config = ChannelConfig::new(name).map_err(|error| invalid(&error))?;
        // Names do not depend on their case.
        let key = config.name.to_string();
        let mut channels = lock(self.channels());
        if let Some(known) = channels.get(&key) {
            return Ok(known.clone());
        }
        let config = ChannelConfig { join_window: FIRST_SUBSCRIBER_TIME, ..config };
        let publisher = mesh.publisher(config).map_err(|error| match error {
            RegisterError::Taken(_) => Error::new(ErrorKind::Conflict, error.to_string()),
            RegisterError::NoRight(_) => Error::new(ErrorKind::Denied, error.to_string()),
            RegisterError::TooMany => Error::new(ErrorKind::Unavailable, error.to_string()),
        })?;
        let channel = Arc::new(Channel {
            publisher,
            is_known: OnceCell::new(),
            early_bytes: AtomicUsize::new(0),
            used: AtomicU64::new(next_use()),
        });
        channels.insert(key, channel.clone());
        // A program that publishes one event and ends must stay until its subscribers have it.
        let node = self.clone();
        let mesh = mesh.clone();
        let new = channel.clone();
        self.before_close(|_| async move {
            let _node = node;
            new.settle(&mesh).await;
        });
        Ok(channel)
    }

    /// Subscribes to a channel at all nodes that publish it, also at those that come later. With a slash at the
    /// end of the name, subscribes to all channels below it.
    #[net_task::boxed]
    pub async fn subscribe(&self, channel: &str) -> Result<Subscription, Error> {
        self.subscribe_with(channel, None, None).await
    }

    /// The same for events whose subject matches a filter. Subscribers with the same group and filter share
    /// them.
    #[net_task::boxed]
    pub async fn subscribe_with(
        &self,
        channel: &str,
        subject: Option<&str>,
        group: Option<&str>,
    ) -> Result<Subscription, Error> {
        let filter = subject.unwrap_or_default().parse()?;
        // Each subscriber filters for itself, so it would drop the events of a member with another filter.
        let group = match (group.unwrap_or_default(), subject) {
            (group, Some(subject)) if !group.is_empty() => format!("{group} {subject}"),
            (group, _) => group.to_owned(),
        };
        // Publishers may come later: there is nothing to wait for.
        let options =
            SubscribeOptions { group, wait: Duration::ZERO, ..SubscribeOptions::default() };
        let events = self.entered().await?.subscribe(channel, options).await?;
        Ok(Subscription { events, filter, node: self.downgrade(), lost: 0, joined: 0 })
    }
}
