//! Ends subscriptions and their event streams.

use std::collections::{BTreeMap, BTreeSet};

use net_types::{Instant, NodeId, SessionId, StreamId};

use super::{LostFeed, State, Subscribing, SubscriptionId};
use crate::early_streams::EarlyStreams;
use crate::links::StreamKey;
use crate::work::Reach;
use crate::{Delivery, Membership, Reader, Reason};

/// Forgets the ended subscriptions of which a publisher knows.
pub(super) fn forget_ended(
    ended: &mut BTreeMap<(NodeId, u64), Instant>,
    reach: &Reach<'_, '_>,
    node: NodeId,
    session: SessionId,
) {
    if reach.links.has_told_all(reach.cx, session) {
        ended.extract_if((node, 0)..=(node, u64::MAX), |_, _| true).for_each(drop);
    }
}

impl<R: Reader> Subscribing<R> {
    /// A publisher's permission has ended.
    pub(super) fn revoke(&mut self, reach: &mut Reach<'_, '_>, stream_key: StreamKey) {
        let Some(id) = self.feeds.get(&stream_key).map(|feed| feed.id) else { return };
        reach.counts.revoked += 1;
        self.leave(reach, stream_key, Some(Reason::Revoked));
        reach.links.tell(
            reach.cx,
            stream_key.0,
            Membership::Unsubscribe { id, stream: stream_key.1 },
        );
    }

    /// A peer ended a stream, on purpose if there is no reason. If the answer that says what it is
    /// has not come, the end waits for it.
    pub(crate) fn on_end(
        &mut self,
        reach: &mut Reach<'_, '_>,
        stream_key: StreamKey,
        why: Option<Reason>,
    ) {
        if !self.early.end(stream_key, why) {
            self.leave(reach, stream_key, why);
            reach.cx.finish_stream(stream_key.0, stream_key.1);
        }
    }

    /// A stream of events has ended: the publisher closed it if there is no reason.
    pub(crate) fn leave(
        &mut self,
        reach: &mut Reach<'_, '_>,
        stream_key: StreamKey,
        reason: Option<Reason>,
    ) {
        self.early.remove(stream_key);
        let Some(mut feed) = self.feeds.remove(&stream_key) else { return };
        let Some(subscription) = self.subscriptions.get_mut(&feed.id) else { return };
        let key = feed.key();
        subscription.feeds.remove(&key);
        let is_last = !subscription.has_feeds(key.0);
        if reason.is_some() {
            let epoch = feed.epoch;
            let seen = core::mem::take(&mut feed.seen);
            subscription.remember(key, LostFeed { epoch, seen, lost_at: reach.cx.now() });
        }
        feed.say_lost(&mut subscription.reader, true);
        subscription.reader.take(Delivery::Left(feed.source, reason));
        let is_announced = self.announced.get(&feed.node);
        let may_have = is_announced.is_some_and(|a| a.may_have(subscription.pattern.hash()));
        if is_last {
            let state = State::Refused(reason.unwrap_or(Reason::UnknownChannel));
            subscription.nodes.insert(feed.node, state);
        }
        // A channel that was closed may be open again under the same announcement.
        if reason.map_or(may_have, Reason::is_transient) {
            self.retry(reach, feed.node);
        }
        if let Some(accepted) = feed.reopened {
            self.on_accepted(reach, stream_key.0, *accepted);
        }
        self.end_stopped(feed.id);
    }

    /// The reader wants nothing more than what publishers send before they hear of this, since they may count
    /// that as received. It is dropped then.
    pub(crate) fn stop(&mut self, reach: &mut Reach<'_, '_>, id: SubscriptionId) {
        if let Some(subscription) = self.subscriptions.get_mut(&id.0) {
            subscription.is_stopping = true;
            self.tell_end(reach, id.0);
            self.end_stopped(id.0);
        }
    }

    /// Drops the reader of a subscription that is stopping, once no publisher sends to it.
    fn end_stopped(&mut self, id: u64) {
        if self.subscriptions.get(&id).is_some_and(|s| s.is_stopping && s.feeds.is_empty()) {
            self.subscriptions.remove(&id);
        }
    }

    /// The reader is gone.
    pub(crate) fn unsubscribe(
        &mut self,
        reach: &mut Reach<'_, '_>,
        id: SubscriptionId,
    ) -> Option<R> {
        let SubscriptionId(id) = id;
        self.tell_end(reach, id);
        let subscription = self.subscriptions.remove(&id)?;
        for stream_key in subscription.feeds.values() {
            if let Some(reopened) = self.feeds.remove(stream_key).and_then(|feed| feed.reopened) {
                // It is refused now.
                self.on_accepted(reach, stream_key.0, *reopened);
            }
        }
        Some(subscription.reader)
    }

    /// Tells all publishers that a subscription has ended.
    fn tell_end(&mut self, reach: &mut Reach<'_, '_>, id: u64) {
        let Some(subscription) = self.subscriptions.get(&id) else { return };
        let publishers = subscription.feeds.keys().chain(subscription.left_at.keys());
        let publishers: BTreeSet<NodeId> = publishers.map(|(entity, _)| entity.node_id()).collect();
        for node in publishers {
            if let Some(session) = reach.links.session_of(reach.cx, node) {
                forget_ended(&mut self.ended, reach, node, session);
            }
            self.ended.insert((node, id), reach.cx.now());
        }
        for (node, state) in &subscription.nodes {
            let session = match state {
                State::Asked(at) | State::Joined(at) | State::Partial(at) => Some(*at),
                // One that refused a prefix would offer channels below it that come later.
                State::Refused(_) => reach.links.session_of(reach.cx, *node),
                State::Away => None,
            };
            if let Some(session) = session {
                let message = Membership::Unsubscribe { id, stream: StreamId(0) };
                reach.links.tell(reach.cx, session, message);
            }
        }
    }

    /// The node stops: the readers end with their subscriptions.
    pub(crate) fn close(&mut self) {
        self.subscriptions.clear();
        self.feeds.clear();
        self.early = EarlyStreams::default();
    }

    /// Ends the feeds whose publishers lost their permission.
    pub(crate) fn end_revoked(&mut self, reach: &mut Reach<'_, '_>) {
        let now = reach.cx.now();
        let revoked = self.feeds.iter_mut().filter_map(|(stream_key, feed)| {
            (!reach.guard.holds(now, &mut feed.pass)).then_some(*stream_key)
        });
        let mut revoked: Vec<StreamKey> = revoked.collect();
        revoked.sort_unstable();
        for stream_key in revoked {
            self.revoke(reach, stream_key);
        }
    }
}
