//! Subscribes nodes to the channels that this node publishes.
//!
//! Invariants: a subscription of a prefix joins every channel below it that admits the subscriber. A subscriber
//! that returns continues where it stopped, on a new stream, even if the channel was closed in the meantime.

use std::collections::BTreeSet;

use net_crypto::{Scope, TokenChain};
use net_mesh_core::{OpenError, ResetReason, Verb};
use net_types::{ChannelHash, SessionId, StreamId};

use super::{Marks, Publishing, SubscribeRequest};
use crate::channel::Channel;
use crate::limits::{MAX_CHANNELS_PER_NODE, MAX_CHANNELS_PER_PEER, MAX_GROUP_NAME_BYTES};
use crate::links::OWN_SESSION;
use crate::roster::{Member, ReaderId};
use crate::served::Subscriber;
use crate::unread::UnreadFrames;
use crate::work::Work;
use crate::{ChannelName, Mark, Membership, Pattern, Reason};

impl Publishing {
    /// A node wants to subscribe.
    pub(crate) fn subscribe(
        &mut self,
        work: &mut Work<'_, '_>,
        session: SessionId,
        id: u64,
        (pattern, group, marks): (&str, String, &Marks),
        chain: Option<TokenChain>,
    ) {
        let Some(entity) = work.links.peer(session).map(|peer| peer.entity) else { return };
        let refused = match Pattern::new(pattern) {
            Ok(pattern) if group.len() <= MAX_GROUP_NAME_BYTES => self.admit(
                work,
                SubscribeRequest { session, entity, id, pattern, group, chain },
                marks,
            ),
            _ => Err(Reason::Malformed),
        };
        if let Err(reason) = refused {
            let refused = Membership::Refused { id, stream: StreamId(0), reason };
            work.links.refuse(work.cx, session, refused, reason);
        }
    }

    fn admit(
        &mut self,
        work: &mut Work<'_, '_>,
        ask: SubscribeRequest,
        marks: &Marks,
    ) -> Result<(), Reason> {
        if !ask.pattern.is_prefix() {
            return self.join(work, &ask, ask.pattern.hash(), marks);
        }
        let covered = ask.pattern.select(&self.names).map(ChannelName::hash);
        let mut covered: BTreeSet<ChannelHash> = covered.collect();
        let closed = marks.iter().filter(|(hash, mark)| self.has_closed(**hash, mark));
        covered.extend(closed.map(|(hash, _)| *hash));
        self.standing.remove(&(ask.entity, ask.id));
        let of_peer = self.standing.range((ask.entity, 0)..=(ask.entity, u64::MAX)).count();
        if of_peer >= MAX_CHANNELS_PER_PEER || self.standing.len() >= MAX_CHANNELS_PER_NODE {
            return Err(Reason::TooManyChannels);
        }
        self.standing.insert((ask.entity, ask.id), ask.clone());
        let mut answer = Err(Reason::UnknownChannel);
        for hash in covered {
            match self.join(work, &ask, hash, marks) {
                Ok(()) => answer = Ok(()),
                // Asked again, the subscriber gets what is missing.
                Err(reason) if reason.is_transient() => return Err(reason),
                Err(reason) if answer.is_err() => answer = Err(reason),
                Err(_) => {}
            }
        }
        answer
    }

    /// Whether a subscriber left off at a channel that was closed since.
    fn has_closed(&self, hash: ChannelHash, mark: &Mark) -> bool {
        self.closed.contains_key(&(hash, mark.epoch)) || self.closing_at(hash, mark).is_some()
    }

    fn closing_at(&self, hash: ChannelHash, mark: &Mark) -> Option<usize> {
        let is_meant =
            |channel: &Channel| (channel.config.name.hash(), channel.epoch) == (hash, mark.epoch);
        self.closing.iter().position(is_meant)
    }

    /// Subscribes a node to one channel. If the channel was closed while the node was away, the node first gets
    /// the remaining events of the closed channel.
    pub(super) fn join(
        &mut self,
        work: &mut Work<'_, '_>,
        ask: &SubscribeRequest,
        hash: ChannelHash,
        marks: &Marks,
    ) -> Result<(), Reason> {
        let Some(mark) = marks.get(&hash).filter(|mark| self.has_closed(hash, mark)) else {
            return self.join_open(work, ask, hash, marks);
        };
        let closing = self.closing_at(hash, mark).map(|at| self.closing.swap_remove(at));
        let Some(closed) = closing.or_else(|| self.closed.remove(&(hash, mark.epoch))) else {
            return Err(Reason::UnknownChannel);
        };
        // The closed channel replaces the open channel of the same name while the node joins it.
        let open = self.channels.insert(hash, closed);
        let joined = self.join_open(work, ask, hash, marks);
        self.closing.extend(self.channels.remove(&hash));
        let is_reopened = open.is_some();
        self.channels.extend(open.map(|open| (hash, open)));
        self.retry_at = None;
        self.retire();
        if !is_reopened || joined.is_err_and(Reason::is_transient) {
            return joined;
        }
        // The subscriber turns to it when the closed one ends.
        self.join_open(work, ask, hash, &Marks::new())
    }

    fn join_open(
        &mut self,
        work: &mut Work<'_, '_>,
        ask: &SubscribeRequest,
        hash: ChannelHash,
        marks: &Marks,
    ) -> Result<(), Reason> {
        let session = ask.session;
        let id = ask.id;
        let entity = ask.entity;
        let channel = self.channels.get(&hash).filter(|c| ask.pattern.covers(&c.config.name));
        let channel = channel.ok_or(Reason::UnknownChannel)?;
        let subscriber = Subscriber { entity, id, channel: hash, epoch: channel.epoch };
        let known = self.served.stream_key(&subscriber);
        if known.is_some_and(|stream_key| stream_key.0 == session) {
            return Ok(());
        }
        let config = &channel.config;
        // This node hears itself wherever it is.
        let listener = work.cx.subnet_of(session).unwrap_or(work.cx.subnet());
        if !config.visibility.reaches(work.cx.subnet(), listener) {
            return Err(Reason::OutOfReach);
        }
        let verb = if ask.group.is_empty() { Verb::Subscribe } else { Verb::Consume };
        let right = work.cx.check_right(entity, verb, config.name.as_str());
        right.map_err(|_| Reason::Unauthorized)?;
        let access = self.access(config);
        let claim = (entity, Scope::SUBSCRIBE, &config.name);
        let now = work.cx.now();
        let chain = ask.chain.as_ref();
        let pass = work.guard.authorize(now, work.counts, &access, claim, chain)?;
        // The subscriber moved to another session.
        if let Some(stream_key) = known {
            self.end(work, stream_key, true);
            work.links.reset(work.cx, stream_key, ResetReason::Closed);
        }
        let others = self.served.of_session(session);
        let is_full = session != OWN_SESSION && others >= MAX_CHANNELS_PER_PEER;
        if is_full || self.served.len() >= MAX_CHANNELS_PER_NODE {
            return Err(Reason::TooManyChannels);
        }
        let channel = self.channels.get_mut(&hash).ok_or(Reason::UnknownChannel)?;
        if channel.subscriptions() >= channel.config.max_subscribers {
            return Err(Reason::TooManySubscribers);
        }
        let config = &channel.config;
        let stream = work
            .links
            .open(work.cx, session, config.delivery_to(&ask.group), config.class, others)
            .map_err(|error| match error {
                // Another session replaces it, or the subscriber dials again.
                OpenError::Closed => Reason::Interrupted,
                OpenError::TooManyStreams | OpenError::Config { .. } => Reason::TooManyChannels,
            })?;
        let mark = marks.get(&hash).filter(|mark| mark.epoch == channel.epoch);
        let may_resume = mark.is_some() && work.links.may_resume(now, session);
        let member =
            Member { stream_key: (session, stream), id, pass, handed: UnreadFrames::default() };
        let reader = if ask.group.is_empty() {
            ReaderId::Subscriber(entity, id)
        } else {
            ReaderId::Group(ask.group.clone())
        };
        let next = channel.join(now, reader, member, mark.map(|mark| mark.next), may_resume);
        let config = &channel.config;
        let accepted = Membership::Accepted {
            id,
            stream,
            epoch: channel.epoch,
            next,
            is_reliable: config.delivery.is_reliable,
            channel: config.name.as_str().to_owned(),
            chain: config.chain.clone(),
        };
        work.links.tell(work.cx, session, accepted);
        self.served.add((session, stream), subscriber);
        self.reschedule(hash, now);
        Ok(())
    }
}
