//! The SDK's operations for publish and subscribe.
//!
//! Invariants: events of one program on one channel arrive in the order in which they were published; events
//! that a subscriber misses are counted in the next one that it gets.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use net_node::{
    ChannelConfig, EntityId, Item, MeshNode, Publisher, RegisterError, SubscribeOptions,
};
use net_types::lock;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use crate::limits::MAX_OPEN_CHANNELS;
use crate::{Error, ErrorKind, Node, WeakNode};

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
    /// Larger for channels that were used later. A clock would cost as much as publishing.
    used: AtomicU64,
}

impl Channel {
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
}

/// Receives events until it is dropped.
pub struct Subscription {
    events: net_node::Subscription,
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
                Item::Event { publisher, channel, sequence, payload, .. } => {
                    let channel = channel.to_string();
                    let lost = std::mem::take(&mut self.lost);
                    return Ok(Some(Event { channel, publisher, sequence, data: payload, lost }));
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
    /// Publishes an event and returns how many subscribers it goes to.
    ///
    /// The first event on a channel waits until the subscribers have joined: some tenths of a second, or two
    /// seconds if no other node subscribes. Later events wait only if all subscribers are far behind.
    pub async fn publish(&self, channel: &str, event: &[u8]) -> Result<usize, Error> {
        let known = self.known_channel(channel).await?;
        known.publisher.ready().await;
        Ok(known.publisher.publish(event)?.subscribers)
    }

    /// Publishes several events, as [`Node::publish`] does one.
    pub async fn publish_many(&self, channel: &str, events: &[Bytes]) -> Result<usize, Error> {
        let known = self.known_channel(channel).await?;
        let mut subscribers = known.publisher.subscribers();
        for part in events.chunks(EVENTS_AT_ONCE) {
            known.publisher.ready().await;
            subscribers = known.publisher.publish_many(part)?.subscribers;
        }
        Ok(subscribers)
    }

    /// A channel whose subscribers have had time to join.
    async fn known_channel(&self, channel: &str) -> Result<Arc<Channel>, Error> {
        let known = lock(self.channels()).get(channel).cloned();
        let known = match known {
            Some(known) => known,
            None => self.open_channel(channel)?,
        };
        known.used.store(next_use(), Ordering::Relaxed);
        let mesh = self.mesh()?;
        known.is_known.get_or_init(|| known.wait_for_subscribers(mesh)).await;
        Ok(known)
    }

    fn open_channel(&self, name: &str) -> Result<Arc<Channel>, Error> {
        let mesh = self.mesh()?;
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
        if channels.len() >= MAX_OPEN_CHANNELS {
            // Programs may use a name once, such as that of a request.
            let idle =
                channels.iter().min_by_key(|(_, channel)| channel.used.load(Ordering::Relaxed));
            let idle = idle.map(|(name, _)| name.clone());
            idle.and_then(|idle| channels.remove(&idle));
        }
        let publisher = mesh.publisher(config).map_err(|error| match error {
            RegisterError::Taken(_) => Error::new(ErrorKind::Conflict, error.to_string()),
            RegisterError::NoRight(_) => Error::new(ErrorKind::Denied, error.to_string()),
            RegisterError::TooMany => Error::new(ErrorKind::Unavailable, error.to_string()),
        })?;
        let channel = Arc::new(Channel {
            publisher,
            is_known: OnceCell::new(),
            used: AtomicU64::new(next_use()),
        });
        channels.insert(key, channel.clone());
        Ok(channel)
    }

    /// Subscribes to a channel at all nodes that publish it, also at those that come later. With a slash at the
    /// end of the name, subscribes to all channels below it.
    #[net_task::boxed]
    pub async fn subscribe(&self, channel: &str) -> Result<Subscription, Error> {
        // Publishers may come later: there is nothing to wait for.
        let options = SubscribeOptions { wait: Duration::ZERO, ..SubscribeOptions::default() };
        let events = self.mesh()?.subscribe(channel, options).await?;
        Ok(Subscription { events, node: self.downgrade(), lost: 0, joined: 0 })
    }
}
