//! The channel protocol of a node, for its publishers and its subscribers.
//!
//! Invariants:
//! - Local messages are handled before a call returns.
//! - If [`Channels::flush`] sends nothing, every waiting event is blocked by flow control, or is retried at the
//!   next timeout.

use net_crypto::{EntityKeypair, TokenChain};
use net_mesh_core::{
    CloseReason, Cx, DropReason, Message, PeerEvent, Protocol, ResetReason, StreamEvent, StreamRef,
    Topic, Verb,
};
use net_types::{ChannelHash, EntityId, Instant, NodeId, SessionId, StreamId, UnixMillis};

use crate::feed::Accepted;
use crate::guard::Guard;
use crate::limits::MAX_LISTED_CHANNELS;
use crate::links::{Links, OWN_SESSION, OwnEvent, StreamKey, is_membership};
use crate::publishing::Publishing;
use crate::subscribing::Subscribing;
use crate::work::{Reach, Work};
use crate::{
    Access, ChannelConfig, ChannelCounts, ChannelName, Credit, Membership, Pattern, PublishError,
    Published, Reader, Reason, RegisterError, SubscribeError, SubscribeOptions, SubscriptionId,
    SubscriptionStatus,
};

/// The channels that a node publishes or subscribes to. `R` gets what comes for a subscription.
pub struct Channels<R> {
    own: EntityId,
    links: Links,
    guard: Guard,
    counts: ChannelCounts,
    publishing: Publishing,
    subscribing: Subscribing<R>,
    /// Kept for its allocation.
    ended: Vec<StreamKey>,
    /// What the node announces as its generation, if it is not 0.
    generation: u32,
}

impl<R: Reader> Channels<R> {
    /// A node without channels. `clock` is the wall clock at `now`; see [`Channels::set_clock`].
    pub fn new(keys: EntityKeypair, now: Instant, clock: UnixMillis) -> Self {
        let own = keys.entity_id();
        Self {
            own,
            links: Links::new(own),
            guard: Guard::new(now, clock),
            counts: ChannelCounts::default(),
            publishing: Publishing::new(keys),
            subscribing: Subscribing::new(),
            ended: Vec::new(),
            generation: 0,
        }
    }

    /// Sets the wall clock, by which tokens are judged. Between two calls it continues by the monotonic one.
    pub fn set_clock(&mut self, now: Instant, clock: UnixMillis) {
        self.guard.set_clock(now, clock);
    }

    /// The counters.
    pub fn counts(&self) -> ChannelCounts {
        ChannelCounts { dropped_by_generation: self.guard.dropped_by_generation, ..self.counts }
    }

    fn publishing<'a, 'c>(&'a mut self, cx: &'a mut Cx<'c>) -> (&'a mut Publishing, Work<'a, 'c>) {
        let Self { links, guard, counts, publishing, ended, .. } = self;
        (publishing, Work { cx, links, guard, counts, ended })
    }

    fn subscribing<'a, 'c>(
        &'a mut self,
        cx: &'a mut Cx<'c>,
    ) -> (&'a mut Subscribing<R>, Reach<'a, 'c>) {
        let Self { links, guard, counts, subscribing, .. } = self;
        (subscribing, Reach { cx, links, guard, counts })
    }

    /// Sets who may subscribe to channels below a prefix that have no access of their own, from now on.
    pub fn set_access(&mut self, prefix: &Pattern, access: Access) {
        self.publishing.set_access(prefix, access);
    }

    /// Sets up a channel of this node. It is announced by the next [`Channels::flush`].
    pub fn register(
        &mut self,
        cx: &mut Cx<'_>,
        config: ChannelConfig,
    ) -> Result<ChannelHash, RegisterError> {
        cx.check_own_right(Verb::Publish, config.name.as_str())?;
        let (publishing, mut work) = self.publishing(cx);
        let registered = publishing.register(&mut work, config);
        self.settle(cx);
        registered
    }

    /// Closes a channel. Its subscribers still get what was published.
    pub fn unregister(&mut self, channel: ChannelHash) {
        self.publishing.unregister(channel);
    }

    /// Takes an event; the time matters only to a channel whose events have a lifetime. It leaves with the next
    /// [`Channels::flush`], or waits for each subscriber that has no credit.
    #[inline]
    pub fn publish(
        &mut self,
        now: Instant,
        channel: ChannelHash,
        event: &[u8],
    ) -> Result<Published, PublishError> {
        let published = self.publishing.publish(now, channel, event)?;
        self.counts.published += 1;
        Ok(published)
    }

    /// Bytes that wait for the subscriber of a channel that is least behind.
    pub fn backlog(&self, channel: ChannelHash) -> usize {
        self.publishing.backlog(channel)
    }

    /// Subscribers of a channel, this node's own among them.
    pub fn subscribers(&self, channel: ChannelHash) -> usize {
        self.publishing.subscribers(channel)
    }

    /// Events that some subscriber of a channel has yet to acknowledge, where `left` tells the bytes that are
    /// unacknowledged on a stream. Events for a subscriber that was cut off count as long as it may return.
    pub fn unacknowledged(
        &self,
        channel: ChannelHash,
        left: impl Fn(SessionId, StreamId) -> usize,
    ) -> u64 {
        let left = |(session, stream)| left(session, stream);
        self.publishing.channel(channel).map_or(0, |c| c.unacknowledged(left))
    }

    /// Events of a reliable channel that some subscriber missed, since this was asked last: it was too slow, or
    /// cut off for too long. Each event counts once.
    pub fn take_missed(&mut self, channel: ChannelHash) -> u64 {
        self.publishing.channel_mut(channel).map_or(0, |c| c.take_missed())
    }

    /// Bytes of events that wait for subscribers.
    pub fn waiting_bytes(&self) -> usize {
        self.publishing.waiting_bytes()
    }

    /// Memory of events that were sent and that others, or the same subscribers, may get again.
    pub fn kept_bytes(&self) -> usize {
        self.publishing.kept_bytes
    }

    /// Subscribes to a channel or a prefix at every node that announces it.
    pub fn subscribe(
        &mut self,
        cx: &mut Cx<'_>,
        pattern: Pattern,
        options: SubscribeOptions,
        reader: R,
    ) -> Result<SubscriptionId, SubscribeError> {
        let verb = if options.group.is_empty() { Verb::Subscribe } else { Verb::Consume };
        cx.check_own_right(verb, pattern.as_str().trim_start_matches('/'))?;
        let (subscribing, mut reach) = self.subscribing(cx);
        let id = subscribing.subscribe(&mut reach, pattern, options, reader);
        self.settle(cx);
        id
    }

    /// Ends a subscription, but for what publishers send before they hear of it. Its reader gets that and is
    /// dropped then.
    pub fn stop(&mut self, cx: &mut Cx<'_>, id: SubscriptionId) {
        let (subscribing, mut reach) = self.subscribing(cx);
        subscribing.stop(&mut reach, id);
        self.settle(cx);
    }

    /// Ends a subscription; gives its reader back.
    pub fn unsubscribe(&mut self, cx: &mut Cx<'_>, id: SubscriptionId) -> Option<R> {
        let (subscribing, mut reach) = self.subscribing(cx);
        let reader = subscribing.unsubscribe(&mut reach, id);
        self.settle(cx);
        reader
    }

    /// How a subscription stands with the publishers that are known.
    pub fn subscription_status(&self, id: SubscriptionId) -> SubscriptionStatus {
        self.subscribing.subscription_status(id)
    }

    /// The nodes that announce channels, this one among them.
    pub fn publishing_nodes(&self) -> Vec<NodeId> {
        self.subscribing.publishing_nodes()
    }

    /// Names of this node's channels that come after `after`, [`MAX_LISTED_CHANNELS`] at most: those that a
    /// peer may subscribe to without a token.
    pub fn names(&self, cx: &Cx<'_>, peer: EntityId, after: &str) -> Vec<ChannelName> {
        let session = self.links.session_of(cx, peer.node_id());
        let listener = session.and_then(|session| cx.subnet_of(session)).unwrap_or(cx.subnet());
        let open = self.publishing.open_to(cx.subnet(), listener);
        let open = open.filter(|name| cx.check_right(peer, Verb::Subscribe, name.as_str()).is_ok());
        open.filter(|name| name.as_str() > after).take(MAX_LISTED_CHANNELS).cloned().collect()
    }

    /// Returns the memory of events that were read, for others to come.
    #[inline]
    pub fn consume(&mut self, cx: &mut Cx<'_>, credit: Credit) {
        self.links.consume(cx, credit);
    }

    /// Counts events whose time was over before their reader took them.
    pub fn count_expired(&mut self, count: u64) {
        self.counts.expired += count;
    }

    /// Takes back all permission tokens that this node signed under earlier generations, and all that were made
    /// from them, in the whole mesh.
    pub fn raise_generation(&mut self, cx: &mut Cx<'_>, generation: u32) {
        if generation > self.generation {
            self.generation = generation;
            self.announce(cx, Topic::GENERATION, generation.to_le_bytes().to_vec());
            self.raise(cx, self.own, generation);
        }
    }

    /// Takes a generation that is known from elsewhere, such as a file: tokens of the issuer hold from it on.
    pub fn raise(&mut self, cx: &mut Cx<'_>, issuer: EntityId, generation: u32) {
        if self.guard.raise(issuer, generation) {
            let (publishing, mut work) = self.publishing(cx);
            publishing.end_revoked(&mut work);
            let (subscribing, mut reach) = self.subscribing(cx);
            subscribing.end_revoked(&mut reach);
            self.settle(cx);
        }
    }

    /// Whether `subject` is a member of the group that an authority keeps under a name, by a chain of tokens
    /// that it shows now or showed before. Services that only members may call ask this, since the same issuers
    /// and generations count for them.
    pub fn is_member(
        &mut self,
        now: Instant,
        subject: EntityId,
        group: (EntityId, ChannelHash),
        chain: Option<&TokenChain>,
    ) -> bool {
        self.guard.is_member(now, subject, group, chain)
    }

    /// Says something to the mesh, and to the peers at once.
    fn announce(&mut self, cx: &mut Cx<'_>, topic: Topic, body: Vec<u8>) {
        for session in self.links.sessions() {
            if session != OWN_SESSION {
                let message = Membership::Announcement { topic, body: body.clone() };
                self.links.tell(cx, session, message);
            }
        }
        cx.announce(topic, body.into());
    }

    /// Sends what was published since the last call, and what waited for credit; true if there was anything.
    /// The driver calls it before it collects packets, and again after, as long as it gives something.
    #[inline]
    pub fn flush(&mut self, cx: &mut Cx<'_>) -> bool {
        if let Some(body) = self.publishing.take_announcement(cx.now()) {
            self.announce(cx, Topic::CHANNELS, body);
        }
        let (publishing, mut work) = self.publishing(cx);
        publishing.age(&mut work);
        if publishing.is_idle(work.cx.now()) {
            return false;
        }
        let has_sent = publishing.flush(&mut work);
        self.settle(cx);
        has_sent
    }

    /// Handles what this node said to itself.
    fn settle(&mut self, cx: &mut Cx<'_>) {
        while let Some(event) = self.links.next_own() {
            match event {
                OwnEvent::Membership(message) => self.on_membership(cx, OWN_SESSION, message),
                OwnEvent::Data(stream, bytes) => {
                    let (subscribing, mut reach) = self.subscribing(cx);
                    let credit = bytes.len() as u32;
                    subscribing.on_data(&mut reach, (OWN_SESSION, stream), bytes, credit);
                }
                OwnEvent::Finished(stream) => {
                    let (subscribing, mut reach) = self.subscribing(cx);
                    subscribing.leave(&mut reach, (OWN_SESSION, stream), None);
                    self.links.forget(stream);
                }
                OwnEvent::Reset(stream, reason) => self.on_reset(cx, (OWN_SESSION, stream), reason),
            }
        }
    }

    fn on_membership(&mut self, cx: &mut Cx<'_>, session: SessionId, message: Membership) {
        match message {
            Membership::Subscribe { id, pattern, group, marks, chain } => {
                let (publishing, mut work) = self.publishing(cx);
                publishing.subscribe(&mut work, session, id, (&pattern, group, &marks), chain);
            }
            Membership::Unsubscribe { id, stream } => {
                let (publishing, mut work) = self.publishing(cx);
                publishing.unsubscribe(&mut work, session, id, stream);
            }
            Membership::Accepted { id, stream, epoch, next, is_reliable, channel, chain } => {
                let accepted = Accepted { id, stream, epoch, next, is_reliable, channel, chain };
                let (subscribing, mut reach) = self.subscribing(cx);
                subscribing.on_accepted(&mut reach, session, accepted);
            }
            Membership::Refused { id, stream, reason } => {
                let (subscribing, mut reach) = self.subscribing(cx);
                subscribing.on_refused(&mut reach, session, id, stream, reason);
            }
            Membership::Announcement { topic, body } => {
                let peer = self.links.peer(session).map(|peer| (peer.node, peer.entity));
                if let Some((node, entity)) = peer {
                    self.on_announced(cx, node, entity, topic, &body);
                }
            }
        }
    }

    /// A node says something of itself, in person or through the mesh.
    fn on_announced(
        &mut self,
        cx: &mut Cx<'_>,
        node: NodeId,
        entity: EntityId,
        topic: Topic,
        body: &[u8],
    ) {
        match topic {
            Topic::CHANNELS => {
                let (subscribing, mut reach) = self.subscribing(cx);
                subscribing.on_announced(&mut reach, node, body);
            }
            Topic::GENERATION => match body.try_into().map(u32::from_le_bytes) {
                Ok(generation) => self.raise(cx, entity, generation),
                // Generations only rise: one that is taken back still counts.
                Err(_) if body.is_empty() => {}
                Err(_) => cx.count_dropped(DropReason::Malformed),
            },
            _ => {}
        }
    }

    /// A stream of events ended by force, at either end.
    fn on_reset(&mut self, cx: &mut Cx<'_>, stream_key: StreamKey, reason: ResetReason) {
        let (publishing, mut work) = self.publishing(cx);
        publishing.end(&mut work, stream_key, true);
        let reason = match reason {
            ResetReason::Refused => Reason::Revoked,
            ResetReason::TooMany => Reason::TooManyChannels,
            ResetReason::Closed | ResetReason::GaveUp | ResetReason::Protocol => {
                Reason::Interrupted
            }
        };
        let (subscribing, mut reach) = self.subscribing(cx);
        subscribing.on_end(&mut reach, stream_key, Some(reason));
    }

    fn on_up(&mut self, cx: &mut Cx<'_>, node: NodeId, session: SessionId) {
        let channels = self.publishing.announcement();
        let generation = match self.generation {
            0 => Vec::new(),
            generation => generation.to_le_bytes().to_vec(),
        };
        for (topic, body) in [(Topic::GENERATION, generation), (Topic::CHANNELS, channels)] {
            if !body.is_empty() {
                self.links.tell(cx, session, Membership::Announcement { topic, body });
            }
        }
        let (subscribing, mut reach) = self.subscribing(cx);
        subscribing.on_up(&mut reach, node, session);
    }
}

impl<R: Reader> Protocol for Channels<R> {
    #[inline]
    fn on_message(&mut self, cx: &mut Cx<'_>, stream: StreamRef, message: Message) {
        if !is_membership(stream.id) {
            let (subscribing, mut reach) = self.subscribing(cx);
            let stream_key = (stream.session, stream.id);
            return subscribing.on_data(&mut reach, stream_key, message.bytes, message.credit);
        }
        cx.consume(stream.session, stream.id, message.credit);
        let is_in_pace = self.links.is_in_pace(cx, stream.session);
        if !is_in_pace {
            cx.count_dropped(DropReason::RateLimited);
        }
        match Membership::decode(&message.bytes) {
            Ok(message) if is_in_pace => self.on_membership(cx, stream.session, message),
            Ok(Membership::Subscribe { id, .. }) => {
                let none = StreamId(0);
                let reason = Reason::RateLimited;
                let refused = Membership::Refused { id, stream: none, reason };
                self.links.tell(cx, stream.session, refused);
            }
            // Something would be missing if the rest of the session were used.
            Ok(_) => cx.close_session(stream.session, CloseReason::Overloaded),
            Err(_) => cx.count_dropped(DropReason::Malformed),
        }
        self.settle(cx);
    }

    fn on_stream(&mut self, cx: &mut Cx<'_>, stream: StreamRef, event: StreamEvent) {
        let stream_key = (stream.session, stream.id);
        if is_membership(stream.id) {
            if event == StreamEvent::Writable {
                self.links.tell_waiting(cx, stream.session);
            }
            return;
        }
        match event {
            StreamEvent::Finished => {
                let (subscribing, mut reach) = self.subscribing(cx);
                subscribing.on_end(&mut reach, stream_key, None);
            }
            StreamEvent::Reset { reason, .. } => self.on_reset(cx, stream_key, reason),
            StreamEvent::Opened { mode } => {
                self.subscribing.on_opened(stream_key, mode.is_reliable);
            }
            // What waits is offered again each turn.
            StreamEvent::Flushed | StreamEvent::Writable => {}
        }
    }

    fn on_peer(&mut self, cx: &mut Cx<'_>, event: &PeerEvent) {
        match event {
            PeerEvent::Up { peer, entity, session, is_initiator } => {
                self.links.add(*session, *peer, *entity, *is_initiator);
                self.on_up(cx, *peer, *session);
            }
            PeerEvent::Down { peer, session } => {
                let (publishing, mut work) = self.publishing(cx);
                publishing.end_session(&mut work, *session);
                let (subscribing, mut reach) = self.subscribing(cx);
                subscribing.on_down(&mut reach, *peer, *session);
                self.links.remove(*session);
            }
            PeerEvent::DialFailed { peer, .. } => {
                let (subscribing, mut reach) = self.subscribing(cx);
                subscribing.retry(&mut reach, *peer);
            }
            PeerEvent::Announced { peer, entity, topic, body } => {
                self.on_announced(cx, *peer, *entity, *topic, body);
            }
            PeerEvent::Forgotten { peer } => self.subscribing.forget(*peer),
            PeerEvent::PathNarrow { .. }
            | PeerEvent::Dialling { .. }
            | PeerEvent::Parted { .. }
            | PeerEvent::Displaced { .. } => {}
        }
        self.settle(cx);
    }

    fn next_timeout(&self) -> Option<Instant> {
        // What is due then is done by the flush that follows.
        self.subscribing.next_timeout().into_iter().chain(self.publishing.next_timeout()).min()
    }

    fn on_timeout(&mut self, cx: &mut Cx<'_>) {
        let (subscribing, mut reach) = self.subscribing(cx);
        subscribing.on_timeout(&mut reach);
        self.settle(cx);
    }

    fn on_close(&mut self, _cx: &mut Cx<'_>) {
        self.subscribing.close();
    }

    fn check_invariants(&self) {
        self.publishing.check_invariants(&self.links);
        self.subscribing.check_invariants(&self.links);
    }
}
