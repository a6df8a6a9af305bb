//! The subscriptions of this node, and their state at each publisher.
//!
//! Invariants: a subscription is active at every node that announces a matching channel. An unreachable
//! publisher is retried with backoff. An answer counts only if it comes from the session that was asked.

mod ending;

use core::ops::RangeInclusive;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use net_crypto::Scope;
use net_mesh_core::{DropReason, Verb};
use net_types::limits::MAX_PEER_STREAMS;
use net_types::{Backoff, ChannelHash, EntityId, Instant, NodeId, SessionId, StreamId};

use crate::early_streams::EarlyStreams;
use crate::feed::{Accepted, Feed};
use crate::guard::Pass;
use crate::limits::{
    CHANNEL_OFFLINE_RETENTION, CHANNEL_RETRY, CHANNEL_RETRY_MAX, MAX_ANNOUNCING_NODES,
    MAX_CHANNELS_PER_NODE, MAX_CHANNELS_PER_PEER, MAX_GROUP_NAME_BYTES,
};
use crate::links::{Links, OWN_SESSION, StreamKey};
use crate::seen::Seen;
use crate::work::Reach;
use crate::{
    Access, Announcement, ChannelName, Credit, Delivery, Mark, Membership, Pattern, Reader, Reason,
    Source, SubscribeError, SubscribeOptions,
};

/// A subscription of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SubscriptionId(pub(crate) u64);

/// How a subscription stands with a publisher's node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Away,
    Asked(SessionId),
    Joined(SessionId),
    /// It accepted some channels below a prefix, and is to be asked for the others.
    Partial(SessionId),
    Refused(Reason),
}

/// How a subscription stands with all publishers that are known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SubscriptionStatus {
    /// Publishers that accepted it.
    pub joined: usize,
    /// Those that did not answer yet.
    pub asked: usize,
    /// Why one refuses, if any does.
    pub refused: Option<Reason>,
}

struct Subscription<R> {
    pattern: Pattern,
    options: SubscribeOptions,
    reader: R,
    nodes: BTreeMap<NodeId, State>,
    /// Where events come from, by publisher and channel.
    feeds: BTreeMap<(EntityId, ChannelHash), StreamKey>,
    /// The newest feeds that were lost, [`MAX_CHANNELS_PER_PEER`] at most.
    left_at: BTreeMap<(EntityId, ChannelHash), LostFeed>,
    /// Whether it only waits for what was sent before the publishers heard of its end.
    is_stopping: bool,
}

/// Where a feed broke off.
struct LostFeed {
    epoch: u64,
    seen: Seen,
    lost_at: Instant,
}

impl<R> Subscription<R> {
    /// Whether events come from a publisher.
    fn has_feeds(&self, publisher: EntityId) -> bool {
        self.feeds.range(of_publisher(publisher)).next().is_some()
    }

    /// Keeps where a feed broke off, in place of the oldest one if there are too many.
    fn remember(&mut self, key: (EntityId, ChannelHash), lost: LostFeed) {
        if self.left_at.len() >= MAX_CHANNELS_PER_PEER {
            let oldest = self.left_at.iter().min_by_key(|(_, lost)| lost.lost_at);
            let oldest = oldest.map(|(key, _)| *key);
            oldest.and_then(|key| self.left_at.remove(&key));
        }
        self.left_at.insert(key, lost);
    }
}

fn of_publisher(publisher: EntityId) -> RangeInclusive<(EntityId, ChannelHash)> {
    (publisher, ChannelHash(0))..=(publisher, ChannelHash(u64::MAX))
}

/// Attempts to reach a node.
#[derive(Clone, Copy, Default)]
struct Attempts {
    count: u32,
    at: Option<Instant>,
}

pub(crate) struct Subscribing<R> {
    subscriptions: BTreeMap<u64, Subscription<R>>,
    next_id: u64,
    announced: BTreeMap<NodeId, Announcement>,
    feeds: BTreeMap<StreamKey, Feed>,
    early: EarlyStreams,
    attempts: BTreeMap<NodeId, Attempts>,
    due: BTreeSet<(Instant, NodeId)>,
    /// Subscriptions that ended, and when, by publishers that may not know and wait for them.
    ended: BTreeMap<(NodeId, u64), Instant>,
}

impl<R: Reader> Subscribing<R> {
    pub(crate) fn new() -> Self {
        Self {
            subscriptions: BTreeMap::new(),
            next_id: 1,
            announced: BTreeMap::new(),
            feeds: BTreeMap::new(),
            early: EarlyStreams::default(),
            attempts: BTreeMap::new(),
            due: BTreeSet::new(),
            ended: BTreeMap::new(),
        }
    }

    pub(crate) fn subscribe(
        &mut self,
        reach: &mut Reach<'_, '_>,
        pattern: Pattern,
        options: SubscribeOptions,
        reader: R,
    ) -> Result<SubscriptionId, SubscribeError> {
        if options.group.len() > MAX_GROUP_NAME_BYTES {
            return Err(SubscribeError::Group);
        }
        if self.subscriptions.len() >= MAX_CHANNELS_PER_NODE {
            return Err(SubscribeError::TooMany);
        }
        let id = self.next_id;
        let hash = pattern.hash();
        self.next_id += 1;
        let nodes = BTreeMap::new();
        let feeds = BTreeMap::new();
        let left_at = BTreeMap::new();
        let is_stopping = false;
        let subscription =
            Subscription { pattern, options, reader, nodes, feeds, left_at, is_stopping };
        self.subscriptions.insert(id, subscription);
        let publishers = self.announced.iter().filter(|(_, a)| a.may_have(hash));
        let publishers: Vec<NodeId> = publishers.map(|(node, _)| *node).collect();
        publishers.into_iter().for_each(|node| self.ask(reach, id, node));
        Ok(SubscriptionId(id))
    }

    /// Asks a node for its events, or dials it first.
    fn ask(&mut self, reach: &mut Reach<'_, '_>, id: u64, node: NodeId) {
        let subscription = self.subscriptions.get_mut(&id).filter(|s| !s.is_stopping);
        let Some(subscription) = subscription else { return };
        if subscription.options.skips_own && node == reach.cx.node_id() {
            return;
        }
        let session = reach.links.session_of(reach.cx, node);
        let state = session.map_or(State::Away, State::Asked);
        subscription.nodes.insert(node, state);
        let Some(session) = session else { return self.dial(reach, node) };
        let pattern = subscription.pattern.as_str().to_owned();
        let SubscribeOptions { group, chain, .. } = subscription.options.clone();
        // A member of a group does not know what was meant for it.
        let peer = reach.links.peer(session).filter(|_| group.is_empty());
        let entity = peer.map(|peer| peer.entity);
        let marks = entity.map(|entity| self.marks(id, entity)).unwrap_or_default();
        let message = Membership::Subscribe { id, pattern, group, marks, chain };
        reach.links.tell(reach.cx, session, message);
    }

    /// Where a subscription is with the channels of a publisher, or was when it lost them.
    fn marks(&self, id: u64, publisher: EntityId) -> BTreeMap<ChannelHash, Mark> {
        let Some(subscription) = self.subscriptions.get(&id) else { return BTreeMap::new() };
        let left = subscription.left_at.range(of_publisher(publisher));
        let left = left.map(|((_, channel), lost)| (*channel, lost.epoch, &lost.seen));
        let feeds = subscription.feeds.range(of_publisher(publisher));
        let feeds = feeds.filter_map(|((_, channel), stream_key)| {
            self.feeds.get(stream_key).map(|feed| (*channel, feed.epoch, &feed.seen))
        });
        let mark =
            |(channel, epoch, seen): (_, _, &Seen)| (channel, Mark { epoch, next: seen.floor() });
        left.chain(feeds).map(mark).collect()
    }

    fn dial(&mut self, reach: &mut Reach<'_, '_>, node: NodeId) {
        // A session that is not reported yet is about to be.
        let is_waiting = reach.cx.live_session(node).is_some()
            || self.attempts.get(&node).is_some_and(|attempts| attempts.at.is_some());
        if !is_waiting && reach.cx.dial(node).is_err() {
            self.retry(reach, node);
        }
    }

    /// Plans another attempt to reach a node that a subscription wants. Half of the time is drawn, so that the
    /// subscribers of a node that returns do not all come at once.
    pub(crate) fn retry(&mut self, reach: &mut Reach<'_, '_>, node: NodeId) {
        let is_wanted = self.subscriptions.values().any(|s| s.nodes.contains_key(&node));
        if !is_wanted {
            return;
        }
        let attempts = self.attempts.entry(node).or_default();
        if attempts.at.is_some() {
            return;
        }
        let mut backoff = Backoff::new((CHANNEL_RETRY, CHANNEL_RETRY_MAX)).after(attempts.count);
        let at = reach.cx.now() + backoff.jittered(reach.cx.random());
        (attempts.count, attempts.at) = (attempts.count + 1, Some(at));
        self.due.insert((at, node));
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        self.due.first().map(|(at, _)| *at)
    }

    pub(crate) fn on_timeout(&mut self, reach: &mut Reach<'_, '_>) {
        while let Some(&(at, node)) = self.due.first().filter(|(at, _)| *at <= reach.cx.now()) {
            self.due.remove(&(at, node));
            if let Some(attempts) = self.attempts.get_mut(&node) {
                attempts.at = None;
            }
            self.ask_again(reach, node);
        }
    }

    /// Asks a node for everything that is wanted of it and missing.
    fn ask_again(&mut self, reach: &mut Reach<'_, '_>, node: NodeId) {
        let session = reach.links.session_of(reach.cx, node);
        let is_missing = |state: &State| match state {
            State::Asked(at) | State::Joined(at) => Some(*at) != session,
            State::Away | State::Partial(_) => true,
            State::Refused(reason) => reason.is_transient() || *reason == Reason::UnknownChannel,
        };
        let wanted =
            self.subscriptions.iter().filter(|(_, s)| s.nodes.get(&node).is_some_and(is_missing));
        let wanted: Vec<u64> = wanted.map(|(id, _)| *id).collect();
        wanted.into_iter().for_each(|id| self.ask(reach, id, node));
    }

    /// A session with a node is up, maybe in place of another one.
    pub(crate) fn on_up(&mut self, reach: &mut Reach<'_, '_>, node: NodeId, session: SessionId) {
        if reach.links.session_of(reach.cx, node) != Some(session) {
            return;
        }
        if let Some(attempts) = self.attempts.remove(&node)
            && let Some(at) = attempts.at
        {
            self.due.remove(&(at, node));
        }
        let ended = self.ended.range((node, 0)..=(node, u64::MAX)).rev();
        // Before the subscriptions, or the publisher may close the session for too many messages.
        for ((_, id), _) in ended.take(MAX_CHANNELS_PER_PEER) {
            let message = Membership::Unsubscribe { id: *id, stream: StreamId(0) };
            reach.links.tell(reach.cx, session, message);
        }
        self.ask_again(reach, node);
    }

    /// A session is over.
    pub(crate) fn on_down(&mut self, reach: &mut Reach<'_, '_>, node: NodeId, session: SessionId) {
        let of_session = (session, StreamId(0))..=(session, StreamId(u64::MAX));
        let stream_keys: Vec<StreamKey> =
            self.feeds.range(of_session).map(|(stream_key, _)| *stream_key).collect();
        for stream_key in stream_keys {
            if let Some(feed) = self.feeds.get_mut(&stream_key) {
                feed.reopened = None;
            }
            self.leave(reach, stream_key, Some(Reason::Interrupted));
        }
        self.early.forget(session);
        ending::forget_ended(&mut self.ended, reach, node, session);
        let now = reach.cx.now();
        self.ended.retain(|_, at| now.since(*at) < CHANNEL_OFFLINE_RETENTION);
        let is_over = |state: &State| match state {
            State::Asked(at) | State::Joined(at) | State::Partial(at) => *at == session,
            State::Away | State::Refused(_) => false,
        };
        let mut is_lost = false;
        for state in self.subscriptions.values_mut().filter_map(|s| s.nodes.get_mut(&node)) {
            if is_over(state) {
                *state = State::Away;
                is_lost = true;
            }
        }
        match reach.links.session_of(reach.cx, node) {
            // Another session has replaced it, such as that of a dial in the other direction.
            Some(other) if other != session => self.ask_again(reach, node),
            _ if is_lost => self.retry(reach, node),
            _ => {}
        }
    }

    /// A node says which channels it publishes.
    pub(crate) fn on_announced(&mut self, reach: &mut Reach<'_, '_>, node: NodeId, body: &[u8]) {
        let Ok(announcement) = Announcement::decode(body) else {
            return reach.cx.count_dropped(DropReason::Malformed);
        };
        if announcement.is_empty() {
            return self.forget(node);
        }
        if self.announced.len() >= MAX_ANNOUNCING_NODES && !self.announced.contains_key(&node) {
            return reach.cx.count_dropped(DropReason::QueueFull);
        }
        let mut wanted = Vec::new();
        for (id, subscription) in &mut self.subscriptions {
            let has = announcement.may_have(subscription.pattern.hash());
            match subscription.nodes.get(&node) {
                None | Some(State::Refused(_)) if has => wanted.push(*id),
                Some(State::Away | State::Refused(_)) if !has => {
                    subscription.nodes.remove(&node);
                }
                _ => {}
            }
        }
        self.announced.insert(node, announcement);
        wanted.into_iter().for_each(|id| self.ask(reach, id, node));
    }

    /// A node publishes nothing any more, or is not heard of. What it has accepted ends with its stream.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.announced.remove(&node);
        for subscription in self.subscriptions.values_mut() {
            let is_idle = |state: &State| matches!(state, State::Away | State::Refused(_));
            if subscription.nodes.get(&node).is_some_and(is_idle) {
                subscription.nodes.remove(&node);
            }
        }
        if let Some(Attempts { at: Some(at), .. }) = self.attempts.remove(&node) {
            self.due.remove(&(at, node));
        }
    }

    /// A publisher accepts a subscription for one channel.
    pub(crate) fn on_accepted(
        &mut self,
        reach: &mut Reach<'_, '_>,
        session: SessionId,
        accepted: Accepted,
    ) {
        let stream_key = (session, accepted.stream);
        let Some((node, publisher)) = reach.links.peer(session).map(|p| (p.node, p.entity)) else {
            return;
        };
        let judged = self.judge(reach, session, node, publisher, &accepted);
        let (name, pass) = match judged {
            Ok(judged) => judged,
            Err(reason) => {
                if self.early.remove(stream_key).is_some_and(|early| early.end.is_some()) {
                    self.on_end(reach, stream_key, None);
                }
                let message = Membership::Unsubscribe { id: accepted.id, stream: accepted.stream };
                let why = reason.unwrap_or(Reason::Malformed);
                reach.links.refuse(reach.cx, session, message, why);
                if let Some(reason) = reason {
                    self.on_refused(reach, session, accepted.id, StreamId(0), reason);
                }
                return;
            }
        };
        if self.feeds.contains_key(&stream_key) {
            return reach.cx.count_dropped(DropReason::Malformed);
        }
        let source = Source { publisher, channel: name };
        let key = (publisher, source.channel.hash());
        let subscription = self.subscriptions.get(&accepted.id);
        if let Some(known) = subscription.and_then(|s| s.feeds.get(&key)).copied() {
            let is_reopened = |feed: &&mut Feed| known.0 == session && feed.epoch != accepted.epoch;
            if let Some(feed) = self.feeds.get_mut(&known).filter(is_reopened) {
                feed.reopened = Some(Box::new(accepted));
                return;
            }
            // The publisher has moved the subscription here from another session.
            self.leave(reach, known, Some(Reason::Interrupted));
        }
        let Some(subscription) = self.subscriptions.get_mut(&accepted.id) else { return };
        subscription.nodes.insert(node, State::Joined(session));
        subscription.feeds.insert(key, stream_key);
        subscription.reader.take(Delivery::Joined(source.clone()));
        let is_group = !subscription.options.group.is_empty();
        let Accepted { id, epoch, next, is_reliable, .. } = accepted;
        let left_at = subscription.left_at.remove(&key);
        let left_at = left_at.filter(|lost| lost.epoch == epoch && !is_group);
        let mut seen = left_at.map_or_else(|| Seen::below(next), |lost| lost.seen);
        // What the publisher does not have any more.
        let missing = seen.add(0, next);
        let mut feed = Feed {
            id,
            source,
            node,
            epoch,
            seen,
            is_reliable,
            is_group,
            pass,
            unsaid: 0,
            reopened: None,
        };
        feed.lose(reach, missing);
        feed.say_lost(&mut subscription.reader, true);
        self.feeds.insert(stream_key, feed);
        if let Some(early) = self.early.remove(stream_key) {
            for (bytes, credit) in early.frames {
                self.on_data(reach, stream_key, bytes, credit);
            }
            if let Some(reason) = early.end {
                self.on_end(reach, stream_key, reason);
            }
        }
    }

    /// Whether an acceptance was asked for, and whether its sender may publish; `Err(None)` if it is of no use.
    fn judge(
        &self,
        reach: &mut Reach<'_, '_>,
        session: SessionId,
        node: NodeId,
        publisher: EntityId,
        accepted: &Accepted,
    ) -> Result<(ChannelName, Pass), Option<Reason>> {
        let subscription = self.subscriptions.get(&accepted.id).ok_or(None)?;
        // One that refused has a channel since that it does not.
        let is_asked = match subscription.nodes.get(&node) {
            Some(State::Asked(at) | State::Joined(at) | State::Partial(at)) => *at == session,
            Some(State::Refused(_)) => true,
            Some(State::Away) | None => false,
        };
        let of_session = (session, StreamId(0))..=(session, StreamId(u64::MAX));
        if session != OWN_SESSION && self.feeds.range(of_session).count() >= MAX_PEER_STREAMS {
            return Err(Some(Reason::TooManyChannels));
        }
        let name = ChannelName::new(&accepted.channel).map_err(|_| None)?;
        if !is_asked || !subscription.pattern.covers(&name) {
            return Err(None);
        }
        // Not a refusal: a publisher without the right must not make the subscription fail.
        reach.cx.check_right(publisher, Verb::Publish, name.as_str()).map_err(|_| None)?;
        let roots = &subscription.options.publisher_roots;
        let access = Access { require_token: !roots.is_empty(), token_roots: roots.clone() };
        let claim = (publisher, Scope::PUBLISH, &name);
        let chain = accepted.chain.as_ref();
        let pass = reach.guard.authorize(reach.cx.now(), reach.counts, &access, claim, chain);
        pass.map(|pass| (name, pass)).map_err(Some)
    }

    /// A publisher refuses a subscription, or ends one.
    pub(crate) fn on_refused(
        &mut self,
        reach: &mut Reach<'_, '_>,
        session: SessionId,
        id: u64,
        stream: StreamId,
        reason: Reason,
    ) {
        if self.feeds.get(&(session, stream)).is_some_and(|feed| feed.id == id) {
            return self.leave(reach, (session, stream), Some(reason));
        }
        let Some((node, entity)) = reach.links.peer(session).map(|p| (p.node, p.entity)) else {
            return;
        };
        let Some(subscription) = self.subscriptions.get_mut(&id) else { return };
        // Only a node that may publish all of these channels can make the subscription fail.
        let right = reach.cx.check_right(entity, Verb::Publish, subscription.pattern.as_str());
        let reason =
            if right.is_ok() || reason.is_transient() { reason } else { Reason::UnknownChannel };
        let has_feeds = subscription.has_feeds(entity);
        match subscription.nodes.get_mut(&node) {
            Some(state) if has_feeds && reason.is_transient() => *state = State::Partial(session),
            Some(state @ State::Asked(_)) if has_feeds => *state = State::Joined(session),
            Some(state @ State::Asked(_)) => {
                *state = State::Refused(reason);
                // These two are no rejections: the publisher has just closed the channel or the session, or its
                // announcement only suggested that it has the channel.
                if !matches!(reason, Reason::UnknownChannel | Reason::Interrupted) {
                    subscription.reader.take(Delivery::Refused(entity, reason));
                }
            }
            _ => {}
        }
        if reason.is_transient() {
            self.retry(reach, node);
        }
    }

    /// A peer opened a stream, for events of a channel whose name is on its way or known.
    pub(crate) fn on_opened(&mut self, stream_key: StreamKey, is_reliable: bool) {
        if !self.feeds.contains_key(&stream_key) {
            self.early.open(stream_key, is_reliable);
        }
    }

    /// A message came on a stream of events.
    #[inline]
    pub(crate) fn on_data(
        &mut self,
        reach: &mut Reach<'_, '_>,
        stream_key: StreamKey,
        bytes: Bytes,
        credit: u32,
    ) {
        let Some(feed) = self.feeds.get_mut(&stream_key) else {
            return self.early.push(stream_key, bytes, credit);
        };
        if !reach.guard.holds(reach.cx.now(), &mut feed.pass) {
            return self.revoke(reach, stream_key);
        }
        let Some(subscription) = self.subscriptions.get_mut(&feed.id) else { return };
        let (session, stream) = stream_key;
        let credit = Credit { session, stream, bytes: credit };
        if !feed.take(reach, &mut subscription.reader, bytes, credit) {
            reach.links.consume(reach.cx, credit);
        }
    }

    /// The nodes that announce channels.
    pub(crate) fn publishing_nodes(&self) -> Vec<NodeId> {
        self.announced.keys().copied().collect()
    }

    pub(crate) fn subscription_status(&self, id: SubscriptionId) -> SubscriptionStatus {
        let mut standing = SubscriptionStatus::default();
        let subscription = self.subscriptions.get(&id.0);
        for state in subscription.into_iter().flat_map(|s| s.nodes.values()) {
            match state {
                State::Joined(_) | State::Partial(_) => standing.joined += 1,
                State::Asked(_) | State::Away | State::Refused(Reason::Interrupted) => {
                    standing.asked += 1;
                }
                State::Refused(Reason::UnknownChannel) => {}
                State::Refused(reason) => standing.refused = Some(*reason),
            }
        }
        standing
    }

    pub(crate) fn check_invariants(&self, links: &Links) {
        for (stream_key, feed) in &self.feeds {
            assert!(links.peer(stream_key.0).is_some(), "a feed of a session that is over");
            let subscription = self.subscriptions.get(&feed.id);
            assert!(subscription.is_some_and(|s| s.feeds.get(&feed.key()) == Some(stream_key)));
        }
        let feeds = self.subscriptions.values().map(|s| s.feeds.len()).sum::<usize>();
        assert_eq!(feeds, self.feeds.len());
        let planned = self.attempts.iter().filter_map(|(node, a)| Some((a.at?, *node)));
        assert!(planned.collect::<BTreeSet<_>>() == self.due);
    }
}
