//! Publish and subscribe for applications.
//!
//! Invariants: publishing copies an event once. Reading an event returns its flow-control credit to the
//! publisher. A subscription exists until it is dropped. No application code runs while the node's lock is
//! held.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use net_channels::limits::MAX_CHANNEL_QUEUE_BYTES;
use net_channels::{
    Access, ChannelConfig, ChannelName, Channels, Delivery, History, Item, Pattern, PublishError,
    Published, RegisterError, SubscribeError, SubscribeOptions, SubscriptionId, Unpacked,
};
use net_types::limits::MAX_CHANNEL_EVENT_BYTES;
use net_types::{ChannelHash, Instant};
use net_wire::envelope::{self, Metadata};
use tokio::sync::mpsc;

use crate::MeshNode;
use crate::inbox::Inbox;
use crate::shared::Shared;
use crate::state::Core;
use crate::watch::Watch;

/// Publishes on one channel, until it is dropped.
///
/// Events published by then still reach the subscribers, while the node runs.
#[must_use = "the channel closes when its publisher is dropped"]
pub struct Publisher {
    shared: Arc<Shared>,
    name: ChannelName,
    channel: ChannelHash,
    has_deadline: bool,
}

impl Publisher {
    /// The channel.
    pub fn name(&self) -> &ChannelName {
        &self.name
    }

    /// Subscriptions that there are now, each member of a group counted.
    pub fn subscribers(&self) -> usize {
        let core = self.shared.lock();
        core.mesh.get(core.channels).subscribers(self.channel)
    }

    /// Waits until there is a subscriber, or until the node is closed.
    pub async fn subscribed(&self) {
        let is_subscribed = |core: &mut Core| {
            let subscribers = core.mesh.get(core.channels).subscribers(self.channel);
            (core.is_closed || subscribers > 0).then_some(())
        };
        Watch::new(&self.shared).until(is_subscribed).await;
    }

    /// Queues an event for all subscribers, and copies it. It leaves with everything that is published until
    /// the node's next turn, a moment later. A subscriber that is too slow loses events and is told how many;
    /// [`Publisher::ready`] waits instead.
    #[inline]
    pub fn publish(&self, event: impl AsRef<[u8]>) -> Result<Published, PublishError> {
        let event = event.as_ref();
        if envelope::is_marked(event) {
            return self.publish_many(&[Bytes::copy_from_slice(event)]);
        }
        self.act(|channels, now| channels.publish(now, self.channel, event))
    }

    /// Queues several events; all of them, or none if one is too long.
    pub fn publish_many(&self, events: &[Bytes]) -> Result<Published, PublishError> {
        if events.iter().any(|event| envelope::is_marked(event)) {
            return self.publish_with(&Metadata::default(), events);
        }
        self.queue(events)
    }

    /// The same with a subject and headers for each event. They must pass [`Metadata::validate`].
    pub fn publish_with(
        &self,
        metadata: &Metadata,
        events: &[Bytes],
    ) -> Result<Published, PublishError> {
        self.queue(&events.iter().map(|event| metadata.wrap(event.clone())).collect::<Vec<_>>())
    }

    fn queue(&self, events: &[Bytes]) -> Result<Published, PublishError> {
        let too_long = events.iter().map(Bytes::len).find(|len| *len > MAX_CHANNEL_EVENT_BYTES);
        if let Some(len) = too_long {
            return Err(PublishError::TooLarge { len });
        }
        self.act(|channels, now| {
            let mut published = Published::default();
            for event in events {
                published = channels.publish(now, self.channel, event)?;
            }
            Ok(published)
        })
    }

    #[inline]
    fn act(
        &self,
        act: impl FnOnce(&mut Channels<Inbox>, Instant) -> Result<Published, PublishError>,
    ) -> Result<Published, PublishError> {
        // Reading the clock costs as much as the rest, and only a deadline needs it.
        let now = if self.has_deadline { self.shared.now() } else { Instant::ZERO };
        let mut core = self.shared.lock();
        if core.is_ending {
            return Err(PublishError::Closed);
        }
        let entry = core.channels;
        let published = act(core.mesh.get_mut(entry), now)?;
        if published.subscribers > 0 {
            core.wake();
        }
        Ok(published)
    }

    /// Waits while the fastest subscriber is far behind, so that a publisher in a loop overruns none that keeps
    /// up with the others. If all subscribers are cut off, waits until one returns, a new one comes, or ten
    /// minutes are over.
    pub async fn ready(&self) {
        let has_space = |core: &mut Core| {
            let backlog = core.mesh.get(core.channels).backlog(self.channel);
            (core.is_closed || backlog <= MAX_CHANNEL_QUEUE_BYTES / 4).then_some(())
        };
        if has_space(&mut self.shared.lock()).is_none() {
            Watch::new(&self.shared).until(has_space).await;
        }
    }

    /// Waits for `time` at most until the nodes of all subscribers have acknowledged everything that was
    /// published. Returns how many events some subscriber did not get: it has not acknowledged them, or missed
    /// them since the last call, because it was too slow or cut off for longer than ten minutes. An event
    /// counts once, however many subscribers miss it. An event that is not acknowledged may still arrive.
    pub async fn flush(&self, time: Duration) -> u64 {
        let watch = Watch::new(&self.shared);
        let left = |core: &mut Core| {
            let endpoint = core.mesh.endpoint();
            let left = |session, stream| endpoint.undelivered_on(session, stream).bytes;
            core.mesh.get(core.channels).unacknowledged(self.channel, left)
        };
        let is_done = |core: &mut Core| (left(core) == 0).then_some(());
        // What is left after the time is counted below.
        let _ = tokio::time::timeout(time, watch.until(is_done)).await;
        let mut core = self.shared.lock();
        let entry = core.channels;
        left(&mut core) + core.mesh.get_mut(entry).take_missed(self.channel)
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        let now = self.shared.now();
        let mut core = self.shared.lock();
        core.channels(now, |channels, _| channels.unregister(self.channel));
        core.wake();
    }
}

/// Receives the events of a channel, or of all channels below a prefix, from every publisher of the mesh.
pub struct Subscription {
    shared: Arc<Shared>,
    id: SubscriptionId,
    inbox: mpsc::UnboundedReceiver<Delivery>,
    /// What came before the subscription was handed out.
    first: VecDeque<Delivery>,
    unread: Arc<AtomicUsize>,
    unpacked: Unpacked,
}

impl Subscription {
    /// The next event, or what happened to a publisher; `None` when the node is shut down. Dropping the future
    /// loses nothing.
    pub async fn next(&mut self) -> Option<Item> {
        loop {
            if let Some(item) = self.unpacked.next_event(|| self.shared.now()) {
                if let Item::Lost { count, .. } = item {
                    let mut core = self.shared.lock();
                    let entry = core.channels;
                    core.mesh.get_mut(entry).count_expired(count);
                }
                return Some(item);
            }
            let delivery = match self.first.pop_front() {
                Some(delivery) => delivery,
                None => self.inbox.recv().await?,
            };
            self.return_credit(&delivery);
            if let Some(item) = self.unpacked.take(delivery) {
                return Some(item);
            }
        }
    }

    fn return_credit(&self, delivery: &Delivery) {
        self.unread.fetch_sub(delivery.cost(), Ordering::Relaxed);
        let Delivery::Events(batch) = delivery else { return };
        if !batch.credit.is_none() {
            let now = self.shared.now();
            let mut core = self.shared.lock();
            core.channels(now, |channels, cx| channels.consume(cx, batch.credit));
            core.wake();
        }
    }

    /// Ends the subscription. [`Subscription::next`] still gives the events that came before, and those that
    /// come until the publishers hear of the end, since they count them as received; then `None`. Without this,
    /// the events that were not read are lost with the subscription.
    pub fn stop(&mut self) {
        let now = self.shared.now();
        let mut core = self.shared.lock();
        core.channels(now, |channels, cx| channels.stop(cx, self.id));
        core.wake();
    }

    /// What came of channels that are causal, and whether the publishers' signatures prove it.
    pub fn verify(&self) -> Vec<History> {
        self.unpacked.histories()
    }

    /// Waits for the first publisher. Fails if all that are known refuse.
    async fn join(&mut self) -> Result<(), SubscribeError> {
        while let Some(delivery) = self.inbox.recv().await {
            let is_joined = matches!(delivery, Delivery::Joined(_));
            self.first.push_back(delivery);
            if is_joined {
                return Ok(());
            }
            let core = self.shared.lock();
            let standing = core.mesh.get(core.channels).subscription_status(self.id);
            if let Some(reason) = standing.refused.filter(|_| standing.asked == 0) {
                return Err(SubscribeError::Refused(reason));
            }
        }
        Err(SubscribeError::Closed)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let now = self.shared.now();
        let mut core = self.shared.lock();
        core.channels(now, |channels, cx| drop(channels.unsubscribe(cx, self.id)));
        core.wake();
    }
}

impl MeshNode {
    /// Sets up a channel of this node and announces it to the mesh.
    pub fn publisher(&self, config: ChannelConfig) -> Result<Publisher, RegisterError> {
        let now = self.shared.now();
        let name = config.name.clone();
        let has_deadline = config.lifetime.is_some();
        let mut core = self.shared.lock();
        let channel = core.channels(now, |channels, cx| channels.register(cx, config))?;
        core.wake();
        Ok(Publisher { shared: self.shared.clone(), name, channel, has_deadline })
    }

    /// Subscribes to a channel at every node that publishes it, or with a slash at the end of the name to every
    /// channel below it; this node and nodes that come later are among them. Waits for the first publisher, but
    /// no longer than [`SubscribeOptions::wait`].
    #[net_task::boxed]
    pub async fn subscribe(
        &self,
        channel: &str,
        options: SubscribeOptions,
    ) -> Result<Subscription, SubscribeError> {
        let pattern = Pattern::new(channel)?;
        let (deliveries, inbox) = mpsc::unbounded_channel();
        let unread = Arc::new(AtomicUsize::new(0));
        let wait = options.wait;
        let reader = Inbox { deliveries, unread: unread.clone() };
        let id = {
            let now = self.shared.now();
            let mut core = self.shared.lock();
            if core.is_ending {
                return Err(SubscribeError::Closed);
            }
            let id = core.channels(now, |c, cx| c.subscribe(cx, pattern, options, reader))?;
            core.wake();
            id
        };
        let shared = self.shared.clone();
        let first = VecDeque::new();
        let unpacked = Unpacked::default();
        let mut subscription = Subscription { shared, id, inbox, first, unread, unpacked };
        match tokio::time::timeout(wait, subscription.join()).await {
            // Publishers may come later.
            Ok(Ok(())) | Err(_) => Ok(subscription),
            Ok(Err(error)) => Err(error),
        }
    }

    /// Sets who may subscribe to this node's channels below a prefix, unless a channel says so itself.
    pub fn set_channel_access(&self, prefix: &Pattern, access: Access) {
        let now = self.shared.now();
        self.shared.lock().channels(now, |channels, _| channels.set_access(prefix, access));
    }

    /// Takes back, in the whole mesh, the permission tokens that this node's identity signed under generations
    /// below this one, and all that were made from them. Generations only rise; call it after each start, since
    /// the mesh learns it from this node.
    pub fn raise_generation(&self, generation: u32) {
        let now = self.shared.now();
        let mut core = self.shared.lock();
        core.channels(now, |channels, cx| channels.raise_generation(cx, generation));
        core.wake();
    }
}
