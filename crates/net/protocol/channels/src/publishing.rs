//! The channels that this node publishes, and their subscribers.
//!
//! Invariants: `Guard::authorize` checks every subscription for every channel. An event stream belongs to one
//! channel. A channel with work to do is queued for the next flush.

mod joining;

use std::collections::{BTreeMap, BTreeSet};

use net_crypto::{EntityKeypair, TokenChain};
use net_mesh_core::ResetReason;
use net_types::{ChannelHash, EntityId, IdMap, Instant, SessionId, StreamId, SubnetPath};

use crate::channel::Channel;
use crate::limits::{
    ANNOUNCE_INTERVAL, CHANNEL_HISTORY, CHANNEL_RETRY_SPACING, FREE_CHANNEL_RETRIES,
    MAX_CHANNEL_HISTORIES_BYTES, MAX_CHANNEL_QUEUE_BYTES, MAX_CHANNEL_QUEUES_BYTES,
    MAX_CHANNELS_PER_NODE,
};
use crate::links::{Links, StreamKey};
use crate::name::prefixes;
use crate::roster::ReaderId;
use crate::served::{Served, Subscriber};
use crate::work::Work;
use crate::{
    Access, Announcement, ChannelConfig, ChannelName, Mark, Pattern, PublishError, Published,
    RegisterError,
};

/// What a subscriber asked for.
#[derive(Clone)]
struct SubscribeRequest {
    session: SessionId,
    entity: EntityId,
    id: u64,
    pattern: Pattern,
    group: String,
    chain: Option<TokenChain>,
}

/// Where a subscriber left off.
type Marks = BTreeMap<ChannelHash, Mark>;

/// Counts what a channel keeps of what was sent.
fn charge(kept_bytes: &mut usize, channel: &mut Channel) {
    let bytes = channel.kept_bytes();
    *kept_bytes = *kept_bytes - channel.charged + bytes;
    channel.charged = bytes;
}

pub(crate) struct Publishing {
    keys: EntityKeypair,
    channels: IdMap<ChannelHash, Channel>,
    names: BTreeSet<ChannelName>,
    /// Channels whose publisher is gone, and which have subscribers that are behind.
    closing: Vec<Channel>,
    /// Those without subscribers, for some that may return, by their epochs.
    closed: BTreeMap<(ChannelHash, u64), Channel>,
    served: Served,
    /// Access below prefixes.
    rules: BTreeMap<String, Access>,
    /// Subscriptions of prefixes, which channels that come later join, by their subscribers' numbers.
    standing: BTreeMap<(EntityId, u64), SubscribeRequest>,
    /// Channels with something to do.
    dirty: Vec<ChannelHash>,
    /// Channels whose subscribers that are behind had no credit.
    waiting: Vec<ChannelHash>,
    /// When these are tried again, and those that are closing; in each turn if there is no time.
    retry_at: Option<Instant>,
    /// Channels that keep what was sent, for subscribers that may return and for others of a group.
    keeping: BTreeSet<ChannelHash>,
    /// Bytes of that.
    pub(crate) kept_bytes: usize,
    /// When it ages next.
    age_at: Instant,
    /// Bytes that each channel may keep for subscribers that are behind.
    queue_limit: usize,
    /// Whether other channels are published than were announced.
    is_changed: bool,
    /// When they may be announced.
    announce_at: Instant,
}

impl Publishing {
    pub(crate) fn new(keys: EntityKeypair) -> Self {
        Self {
            keys,
            channels: IdMap::default(),
            names: BTreeSet::new(),
            closing: Vec::new(),
            closed: BTreeMap::new(),
            served: Served::default(),
            rules: BTreeMap::new(),
            standing: BTreeMap::new(),
            dirty: Vec::new(),
            waiting: Vec::new(),
            retry_at: None,
            keeping: BTreeSet::new(),
            kept_bytes: 0,
            age_at: Instant::ZERO,
            queue_limit: MAX_CHANNEL_QUEUE_BYTES,
            is_changed: false,
            announce_at: Instant::ZERO,
        }
    }

    /// Sets who may subscribe below a prefix, for channels without access of their own.
    pub(crate) fn set_access(&mut self, prefix: &Pattern, access: Access) {
        self.rules.insert(prefix.as_str().to_owned(), access);
    }

    pub(crate) fn register(
        &mut self,
        work: &mut Work<'_, '_>,
        config: ChannelConfig,
    ) -> Result<ChannelHash, RegisterError> {
        let hash = config.name.hash();
        if self.channels.contains_key(&hash) {
            return Err(RegisterError::Taken(config.name));
        }
        if self.channels.len() >= MAX_CHANNELS_PER_NODE {
            return Err(RegisterError::TooMany);
        }
        let epoch = work.cx.random();
        let name = config.name.clone();
        let now = work.cx.now();
        self.channels.insert(hash, Channel::new(now, config, epoch, &self.keys));
        self.reschedule(hash, now);
        self.names.insert(name.clone());
        self.is_changed = true;
        let asks: Vec<SubscribeRequest> =
            self.standing.values().filter(|ask| ask.pattern.covers(&name)).cloned().collect();
        for ask in asks {
            // A subscriber that is refused here was not told of the channel either.
            let _ = self.join(work, &ask, hash, &Marks::new());
        }
        Ok(hash)
    }

    /// The publisher is gone: subscribers get what was published, then the end.
    pub(crate) fn unregister(&mut self, hash: ChannelHash) {
        let Some(mut channel) = self.channels.remove(&hash) else { return };
        self.names.remove(&channel.config.name);
        self.keeping.remove(&hash);
        self.is_changed = true;
        channel.close();
        self.closing.push(channel);
        self.retry_at = None;
        self.retire();
    }

    /// Puts closed channels without subscribers aside.
    fn retire(&mut self) {
        for mut channel in self.closing.extract_if(.., |channel| channel.is_empty()) {
            charge(&mut self.kept_bytes, &mut channel);
            if channel.kept_bytes() > 0 && self.closed.len() < MAX_CHANNELS_PER_NODE {
                self.closed.insert((channel.config.name.hash(), channel.epoch), channel);
            } else {
                self.kept_bytes -= channel.charged;
            }
        }
    }

    #[inline]
    pub(crate) fn publish(
        &mut self,
        now: Instant,
        hash: ChannelHash,
        event: &[u8],
    ) -> Result<Published, PublishError> {
        let channel = self.channels.get_mut(&hash).ok_or(PublishError::Closed)?;
        let published = channel.publish(now, event, self.queue_limit)?;
        if (published.subscribers > 0 || channel.keeps()) && !channel.is_dirty {
            channel.is_dirty = true;
            self.dirty.push(hash);
        }
        Ok(published)
    }

    fn access(&self, config: &ChannelConfig) -> Access {
        let below = || prefixes(config.name.as_str()).find_map(|prefix| self.rules.get(prefix));
        config.access.as_ref().or_else(below).cloned().unwrap_or_default()
    }

    /// Names of the channels to which every node of a subnet may subscribe, in order.
    pub(crate) fn open_to(
        &self,
        own: SubnetPath,
        listener: SubnetPath,
    ) -> impl Iterator<Item = &ChannelName> {
        self.names.iter().filter(move |name| {
            let config = self.channels.get(&name.hash()).map(|channel| &channel.config);
            config.is_some_and(|config| {
                config.visibility.reaches(own, listener) && !self.access(config).require_token
            })
        })
    }

    /// Puts a channel in line whose subscribers have changed.
    fn reschedule(&mut self, hash: ChannelHash, now: Instant) {
        let has_kept = self.has_kept();
        let Some(channel) = self.channels.get_mut(&hash) else { return };
        // What one that left had not read may be for others.
        if channel.is_behind() && !channel.is_dirty {
            channel.is_dirty = true;
            self.dirty.push(hash);
        }
        if channel.keeps() || channel.charged > 0 {
            if !has_kept {
                self.age_at = now + CHANNEL_HISTORY;
            }
            self.keeping.insert(hash);
        }
    }

    /// A node wants no more of a subscription.
    pub(crate) fn unsubscribe(
        &mut self,
        work: &mut Work<'_, '_>,
        session: SessionId,
        id: u64,
        stream: StreamId,
    ) {
        let is_all = stream == StreamId(0);
        if let Some(peer) = work.links.peer(session).filter(|_| is_all)
            && self.standing.get(&(peer.entity, id)).is_some_and(|ask| ask.session == session)
        {
            self.standing.remove(&(peer.entity, id));
        }
        let mut stream_keys = self.served.streams(session, id);
        stream_keys.retain(|stream_key| is_all || stream_key.1 == stream);
        for stream_key in stream_keys {
            let channel =
                self.served.get(stream_key).and_then(|s| self.channels.get_mut(&s.channel));
            if let Some(channel) = channel {
                channel.confirm(work);
            }
            work.links.reset(work.cx, stream_key, ResetReason::Closed);
            self.end(work, stream_key, false);
        }
        if let Some(entity) = work.links.peer(session).map(|peer| peer.entity).filter(|_| is_all) {
            self.forget_offline(entity, id);
        }
    }

    /// Has no channel wait for a subscription any more.
    fn forget_offline(&mut self, entity: EntityId, id: u64) {
        for Subscriber { channel: hash, epoch, .. } in self.served.take_offline(entity, id) {
            let open = self.channels.get_mut(&hash).into_iter().chain(&mut self.closing);
            let mut channels = open.chain(self.closed.get_mut(&(hash, epoch)));
            let is_meant = |c: &&mut Channel| (c.config.name.hash(), c.epoch) == (hash, epoch);
            if let Some(channel) = channels.find(is_meant) {
                channel.forget(&ReaderId::Subscriber(entity, id));
                charge(&mut self.kept_bytes, channel);
            }
        }
    }

    /// A stream has ended; its subscriber `may_return`.
    pub(crate) fn end(&mut self, work: &mut Work<'_, '_>, stream_key: StreamKey, may_return: bool) {
        if let Some(subscriber) = self.served.remove(stream_key) {
            self.leave(work, &subscriber, |other| *other == stream_key, may_return);
        }
    }

    /// Removes the positions of a subscriber that is gone from its channel.
    fn leave(
        &mut self,
        work: &mut Work<'_, '_>,
        subscriber: &Subscriber,
        is_gone: impl Fn(&StreamKey) -> bool,
        may_return: bool,
    ) {
        let hash = subscriber.channel;
        let now = work.cx.now();
        if may_return {
            self.served.add_offline(*subscriber, now);
        }
        let left = |(session, stream): StreamKey| work.cx.unacknowledged_bytes(session, stream);
        let is_open = |channel: &&mut Channel| channel.epoch == subscriber.epoch;
        if let Some(channel) = self.channels.get_mut(&hash).filter(is_open) {
            channel.remove(now, is_gone, may_return, left);
            charge(&mut self.kept_bytes, channel);
            return self.reschedule(hash, now);
        }
        let closing = self.closing.iter_mut().filter(is_open);
        closing.for_each(|channel| channel.remove(now, &is_gone, may_return, left));
        self.retire();
    }

    /// A session has ended.
    pub(crate) fn end_session(&mut self, work: &mut Work<'_, '_>, session: SessionId) {
        let Some(entity) = work.links.peer(session).map(|peer| peer.entity) else { return };
        let of_peer = self.standing.range((entity, 0)..=(entity, u64::MAX));
        let ended = of_peer.filter(|(_, ask)| ask.session == session);
        let ended: Vec<(EntityId, u64)> = ended.map(|(key, _)| *key).collect();
        ended.iter().for_each(|key| drop(self.standing.remove(key)));
        for subscriber in self.served.remove_session(session) {
            self.leave(work, &subscriber, |stream_key| stream_key.0 == session, true);
        }
    }

    /// Whether [`Publishing::flush`] may have something to do.
    #[inline]
    pub(crate) fn is_idle(&self, now: Instant) -> bool {
        let is_early = self.retry_at.is_some_and(|at| now < at);
        self.dirty.is_empty() && (is_early || !self.has_waiting())
    }

    fn has_waiting(&self) -> bool {
        !self.waiting.is_empty() || !self.closing.is_empty()
    }

    /// Puts the channels whose subscribers had no credit in line again.
    fn retry(&mut self) {
        for hash in core::mem::take(&mut self.waiting) {
            let Some(channel) = self.channels.get_mut(&hash) else { continue };
            channel.is_waiting = false;
            if !channel.is_dirty {
                channel.is_dirty = true;
                self.dirty.push(hash);
            }
        }
    }

    /// Gives subscribers what they have credit for; true if anything was given.
    pub(crate) fn flush(&mut self, work: &mut Work<'_, '_>) -> bool {
        let now = work.cx.now();
        let blocked = work.counts.blocked;
        let retries = self.retry_at.is_none_or(|at| at <= now);
        if retries {
            self.retry();
        }
        let mut has_sent = false;
        for hash in core::mem::take(&mut self.dirty) {
            let Some(channel) = self.channels.get_mut(&hash) else { continue };
            let sends = channel.dispatch(work, self.queue_limit);
            let kept = channel.charged;
            charge(&mut self.kept_bytes, channel);
            if kept == 0 && channel.charged > 0 {
                self.keeping.insert(hash);
            }
            has_sent |= sends;
            let is_behind = channel.is_behind();
            channel.is_dirty = is_behind && sends;
            if channel.is_dirty {
                self.dirty.push(hash);
            } else if is_behind && !channel.is_waiting {
                channel.is_waiting = true;
                self.waiting.push(hash);
            }
        }
        if retries {
            for channel in &mut self.closing {
                has_sent |= channel.dispatch(work, self.queue_limit);
                charge(&mut self.kept_bytes, channel);
            }
            self.retire();
            // Those that never read would else cost the node each of its turns.
            let blocked = u32::try_from(work.counts.blocked - blocked).unwrap_or(u32::MAX);
            let pause = CHANNEL_RETRY_SPACING.saturating_mul(blocked);
            self.retry_at = (blocked > FREE_CHANNEL_RETRIES).then(|| now + pause);
        }
        if retries {
            // Those that are left have subscribers that are behind. Many with little do not limit the others.
            let behind = self.dirty.len() + self.waiting.len() + self.closing.len();
            let quota = MAX_CHANNEL_QUEUES_BYTES / behind.max(1);
            let is_scarce = quota < MAX_CHANNEL_QUEUE_BYTES
                && self.waiting_bytes() > MAX_CHANNEL_QUEUES_BYTES / 2;
            self.queue_limit = if is_scarce { quota } else { MAX_CHANNEL_QUEUE_BYTES };
        }
        self.forget(work.ended);
        if self.kept_bytes > MAX_CHANNEL_HISTORIES_BYTES {
            // Half of it, so that this is rare.
            let channels = self.keeping.len() + self.closing.len() + self.closed.len();
            let quota = MAX_CHANNEL_HISTORIES_BYTES / 2 / channels.max(1);
            self.each_keeping(|channel| channel.shrink_kept(quota));
        }
        has_sent
    }

    /// Acts on the channels that keep what was sent, and forgets those that do not any more.
    fn each_keeping(&mut self, act: impl Fn(&mut Channel)) {
        let Self { keeping, channels, closing, closed, kept_bytes, .. } = self;
        let mut has_kept = |channel: &mut Channel| {
            act(channel);
            charge(kept_bytes, channel);
            channel.charged > 0
        };
        closing.iter_mut().for_each(|channel| {
            has_kept(channel);
        });
        closed.retain(|_, channel| has_kept(channel) && channel.keeps());
        keeping.retain(|hash| {
            channels.get_mut(hash).is_some_and(|channel| has_kept(channel) || channel.keeps())
        });
    }

    fn has_kept(&self) -> bool {
        !self.keeping.is_empty() || !self.closed.is_empty()
    }

    /// Forgets what subscribers read long ago, and those that were cut off long ago.
    pub(crate) fn age(&mut self, work: &mut Work<'_, '_>) {
        let now = work.cx.now();
        if self.has_kept() && now >= self.age_at {
            self.age_at = now + CHANNEL_HISTORY;
            self.served.age(now);
            let space = |stream_key| work.links.waiting(work.cx, stream_key);
            let unread = |stream_key| space(stream_key).map_or(0, |space| space.untaken_bytes);
            self.each_keeping(|channel| channel.age(now, unread));
        }
    }

    /// When there is something to do without an event.
    #[inline]
    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        let announce_at = self.is_changed.then_some(self.announce_at);
        let age_at = self.has_kept().then_some(self.age_at);
        let retry_at = self.retry_at.filter(|_| self.has_waiting());
        announce_at.into_iter().chain(age_at).chain(retry_at).min()
    }

    /// The floor of an issuer rose.
    pub(crate) fn end_revoked(&mut self, work: &mut Work<'_, '_>) {
        let channels = self.channels.values_mut().chain(&mut self.closing);
        channels.for_each(|channel| channel.end_all_revoked(work));
        self.forget(work.ended);
    }

    /// Forgets streams whose channels have forgotten them.
    fn forget(&mut self, ended: &mut Vec<StreamKey>) {
        for stream_key in ended.drain(..) {
            self.served.remove(stream_key);
        }
    }

    /// The body that announces the channels.
    pub(crate) fn announcement(&self) -> Vec<u8> {
        let hashes = self.channels.values().flat_map(|channel| &channel.hashes).copied();
        Announcement::encode(&hashes.collect::<BTreeSet<_>>())
    }

    /// The announcement, if it is due.
    pub(crate) fn take_announcement(&mut self, now: Instant) -> Option<Vec<u8>> {
        if !self.is_changed || now < self.announce_at {
            return None;
        }
        (self.is_changed, self.announce_at) = (false, now + ANNOUNCE_INTERVAL);
        Some(self.announcement())
    }

    /// Bytes that wait for the subscriber that is least behind.
    pub(crate) fn backlog(&self, hash: ChannelHash) -> usize {
        self.channels.get(&hash).map_or(0, Channel::backlog)
    }

    pub(crate) fn subscribers(&self, hash: ChannelHash) -> usize {
        self.channels.get(&hash).map_or(0, |channel| channel.subscriptions())
    }

    pub(crate) fn channel(&self, hash: ChannelHash) -> Option<&Channel> {
        self.channels.get(&hash)
    }

    pub(crate) fn channel_mut(&mut self, hash: ChannelHash) -> Option<&mut Channel> {
        self.channels.get_mut(&hash)
    }

    /// Bytes that wait for the subscribers that are furthest behind.
    pub(crate) fn waiting_bytes(&self) -> usize {
        let dirty = self.dirty.iter().filter_map(|hash| self.channels.get(hash));
        let waiting = self.waiting.iter().filter_map(|hash| self.channels.get(hash));
        let behind = dirty.filter(|channel| !channel.is_waiting).chain(waiting);
        behind.chain(&self.closing).map(Channel::waiting_bytes).sum()
    }

    pub(crate) fn check_invariants(&self, links: &Links) {
        self.channels.values().for_each(Channel::check_invariants);
        let channels = self.channels.values().chain(&self.closing);
        let subscriptions: usize = channels.map(Channel::subscriptions).sum();
        assert_eq!(subscriptions, self.served.len());
        let keeping = self.channels.values().chain(&self.closing).chain(self.closed.values());
        assert_eq!(self.kept_bytes, keeping.map(|channel| channel.charged).sum::<usize>());
        self.served.check_invariants();
        assert!(self.served.sessions().all(|session| links.peer(session).is_some()));
    }
}
