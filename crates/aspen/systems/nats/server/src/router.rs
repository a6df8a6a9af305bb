//! The subscriptions of all servers, and the way of a message to them.
//!
//! The server of a publisher chooses all receivers, also the member of each queue group. It sends another
//! server one copy with the ids of its subscriptions.
//!
//! Invariant: each link has been sent exactly the visible subscriptions of this server, in the order of their
//! changes. So a request never overtakes the subscription for its reply.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use net_node::NodeId;
use tokio::time::Instant;

use crate::channels::Feed;
use crate::index::Index;
use crate::limits::{LINK_PENDING_BYTES, MAX_SUBSCRIPTIONS};
use crate::links::{Frame, Link, Target};
use crate::message::{Message, is_inbox};
use crate::resumption::{Resumption, Resumptions};
use crate::session::Session;

pub(crate) struct Subscription {
    /// Unique in this process.
    pub(crate) id: u64,
    pub(crate) filter: Box<str>,
    /// Empty outside a queue group.
    pub(crate) queue: Box<str>,
    /// Stands for the holder of its client's token.
    pub(crate) owner: u64,
    pub(crate) location: Location,
    pub(crate) resumption: OnceLock<Resumption>,
}

pub(crate) enum Location {
    Local(Local),
    /// At another server, under this id.
    Remote(Arc<Link>, u64),
}

pub(crate) struct Local {
    pub(crate) session: Arc<Session>,
    pub(crate) sid: Box<str>,
    /// Whether it gets only the messages of its own connection's consumers.
    pub(crate) is_hidden: bool,
    /// Brings it the events of programs.
    pub(crate) feed: Option<Arc<Feed>>,
    pub(crate) delivered: AtomicU64,
    /// It ends after so many messages.
    pub(crate) limit: AtomicU64,
}

impl Subscription {
    pub(crate) fn local(&self) -> Option<&Local> {
        match &self.location {
            Location::Local(local) => Some(local),
            Location::Remote(..) => None,
        }
    }

    fn is_visible(&self) -> bool {
        self.local().is_none_or(|local| !local.is_hidden)
    }

    fn announcement(&self) -> Frame<'_> {
        Frame::Subscribe {
            id: self.id,
            owner: self.owner,
            filter: &self.filter,
            queue: &self.queue,
        }
    }
}

/// The word that names the inbox of a subject or a filter.
pub(crate) fn inbox_of(subject: &str) -> Option<&str> {
    is_inbox(subject).then(|| subject.split('.').nth(1))?
}

/// What became of a message.
#[derive(Default)]
pub(crate) struct Routed {
    pub(crate) has_receivers: bool,
    /// A link on which so much waits that the publisher should pause.
    pub(crate) congested: Option<Arc<Link>>,
    /// Subscriptions that have had their last message.
    ended: Vec<u64>,
}

impl Routed {
    fn deliver(&mut self, id: u64, local: &Local, message: Message<'_>) {
        let count = local.delivered.fetch_add(1, Relaxed) + 1;
        let limit = local.limit.load(Relaxed);
        if count <= limit {
            local.session.deliver(&local.sid, message);
        }
        if count >= limit {
            self.ended.push(id);
        }
    }
}

#[derive(Default)]
struct Routes {
    index: Index<Arc<Subscription>>,
    local: HashMap<u64, Arc<Subscription>>,
    /// The owner of each inbox, and the number of its subscriptions.
    inboxes: HashMap<Box<str>, (u64, usize)>,
    links: BTreeMap<NodeId, Arc<Link>>,
    ended: Resumptions,
}

impl Routes {
    fn add(&mut self, subscription: &Arc<Subscription>) {
        if let Some(inbox) = inbox_of(&subscription.filter).filter(|_| subscription.is_visible()) {
            self.inboxes.entry(inbox.into()).or_insert((subscription.owner, 0)).1 += 1;
        }
        self.index.insert(&subscription.filter, subscription.id, subscription.clone());
    }

    fn remove(&mut self, subscription: &Subscription) {
        if let Some(inbox) = inbox_of(&subscription.filter).filter(|_| subscription.is_visible())
            && let Entry::Occupied(mut entry) = self.inboxes.entry(inbox.into())
        {
            entry.get_mut().1 -= 1;
            if entry.get().1 == 0 {
                entry.remove();
            }
        }
        if let Some(resumption) = subscription.resumption.get() {
            self.ended.insert(&subscription.filter, resumption.clone(), Instant::now());
        }
        self.index.remove(&subscription.filter, subscription.id);
    }
}

#[derive(Default)]
pub(crate) struct Router {
    routes: RwLock<Routes>,
    last_id: AtomicU64,
    /// Chooses the members of queue groups.
    draws: AtomicU64,
}

impl Router {
    fn read(&self) -> RwLockReadGuard<'_, Routes> {
        self.routes.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Routes> {
        self.routes.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn next_id(&self) -> u64 {
        self.last_id.fetch_add(1, Relaxed) + 1
    }

    pub(crate) fn local_count(&self) -> usize {
        self.read().local.len()
    }

    pub(crate) fn links(&self) -> Vec<Arc<Link>> {
        self.read().links.values().cloned().collect()
    }

    /// Whether a subject or a filter lies in the inbox of another owner.
    pub(crate) fn is_foreign_inbox(&self, subject: &str, owner: u64) -> bool {
        let Some(inbox) = inbox_of(subject) else { return false };
        self.read().inboxes.get(inbox).is_some_and(|(known, _)| *known != owner)
    }

    /// Adds a subscription, and tells the other servers of a local one. False if the server has too many.
    pub(crate) fn subscribe(&self, subscription: &Arc<Subscription>) -> bool {
        let mut routes = self.write();
        if let Some(local) = subscription.local() {
            if routes.local.len() >= MAX_SUBSCRIPTIONS {
                return false;
            }
            routes.local.insert(subscription.id, subscription.clone());
            for link in routes.links.values().filter(|_| !local.is_hidden) {
                link.send(&subscription.announcement());
            }
        }
        routes.add(subscription);
        true
    }

    /// Removes a subscription of this server, if it is still there.
    pub(crate) fn unsubscribe(&self, id: u64) {
        let mut routes = self.write();
        let Some(subscription) = routes.local.remove(&id) else { return };
        routes.remove(&subscription);
        for link in routes.links.values().filter(|_| subscription.is_visible()) {
            link.send(&Frame::Unsubscribe { id });
        }
        drop(routes);
        if let Some(local) = subscription.local() {
            local.session.forget(&local.sid, id);
        }
    }

    pub(crate) fn set_resumption(&self, subscription: &Subscription, resumption: &Resumption) {
        let routes = self.read();
        if subscription.resumption.set(resumption.clone()).is_ok() {
            let frame = Frame::Resumable { id: subscription.id, resumption };
            routes.links.values().for_each(|link| link.send(&frame));
        }
    }

    /// How to resume the consumer of an earlier subscription. Its server may not know yet that it has ended.
    pub(crate) fn resumption(&self, subject: &str) -> Option<Resumption> {
        let routes = self.read();
        let mut found = routes.ended.get(subject);
        routes
            .index
            .visit(subject, &mut |it| found = it.resumption.get().cloned().or(found.take()));
        found
    }

    pub(crate) fn forget_remote(&self, subscription: &Subscription) {
        self.write().remove(subscription);
    }

    /// Begins to use a link, and sends it all subscriptions. It closes an earlier link to the same server.
    pub(crate) fn add_link(&self, link: &Arc<Link>) {
        let mut routes = self.write();
        for subscription in routes.local.values().filter(|it| it.is_visible()) {
            link.send(&subscription.announcement());
            if let Some(resumption) = subscription.resumption.get() {
                link.send(&Frame::Resumable { id: subscription.id, resumption });
            }
        }
        if let Some(replaced) = routes.links.insert(link.node, link.clone()) {
            replaced.outbox.close();
        }
    }

    pub(crate) fn remove_link(&self, link: &Arc<Link>) {
        self.write().links.retain(|_, known| !Arc::ptr_eq(known, link));
    }

    /// The subscriptions that match a subject and are `wanted`.
    pub(crate) fn find(
        &self,
        subject: &str,
        wanted: impl Fn(&Subscription) -> bool,
    ) -> Vec<Arc<Subscription>> {
        let mut found = Vec::new();
        self.read().index.visit(subject, &mut |it| found.extend(wanted(it).then(|| it.clone())));
        found
    }

    /// Sends a message to all subscribers of the cluster, except those of the session `skipped`.
    pub(crate) fn publish(&self, message: Message<'_>, skipped: Option<u64>) -> Routed {
        let is_wanted = |it: &Subscription| {
            it.local().is_none_or(|local| !local.is_hidden && Some(local.session.id) != skipped)
        };
        self.route(message.subject, message, true, is_wanted)
    }

    /// Sends a message to the `wanted` subscribers of `to`, and to one such member of each queue group.
    pub(crate) fn route(
        &self,
        to: &str,
        message: Message<'_>,
        may_reroute: bool,
        wanted: impl Fn(&Subscription) -> bool,
    ) -> Routed {
        let routes = self.read();
        let mut routed = Routed::default();
        let mut remote: Vec<(&Arc<Link>, Target<'_>)> = Vec::new();
        let mut members: Vec<&Subscription> = Vec::new();
        routes.index.visit(to, &mut |it| match (wanted(it), it.queue.is_empty()) {
            (true, true) => choose(it, message, &mut routed, &mut remote),
            (true, false) => members.push(it),
            (false, _) => {}
        });
        members.sort_by_key(|it| &it.queue);
        for group in members.chunk_by(|a, b| a.queue == b.queue) {
            // A plain rotation would keep step with other groups, and then always choose the same member.
            let draw = self.draws.fetch_add(1, Relaxed).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32;
            choose(
                group[((draw * group.len() as u64) >> 32) as usize],
                message,
                &mut routed,
                &mut remote,
            );
        }
        remote.sort_by_key(|(link, _)| link.node);
        for targets in remote.chunk_by(|a, b| Arc::ptr_eq(a.0, b.0)) {
            let link = targets[0].0;
            if link.forward(message, may_reroute, targets.iter().map(|it| it.1))
                > LINK_PENDING_BYTES
            {
                routed.congested = Some(link.clone());
            }
        }
        drop(routes);
        routed.ended.drain(..).for_each(|id| self.unsubscribe(id));
        routed
    }

    /// Delivers a message from another server. If a member of a queue group has left meanwhile, another member
    /// gets the message.
    pub(crate) fn receive<'a>(
        &self,
        message: Message<'_>,
        may_reroute: bool,
        targets: impl Iterator<Item = Target<'a>>,
    ) {
        let mut routed = Routed::default();
        let mut orphaned = Vec::new();
        let routes = self.read();
        for Target { id, queue } in targets {
            match routes.local.get(&id).and_then(|it| it.local()) {
                Some(local) => routed.deliver(id, local, message),
                None if queue.is_empty() => {}
                None => orphaned.push(queue),
            }
        }
        drop(routes);
        routed.ended.into_iter().for_each(|id| self.unsubscribe(id));
        if !orphaned.is_empty() {
            self.route(message.subject, message, false, |it| {
                orphaned.contains(&&*it.queue)
                    && it.is_visible()
                    && (may_reroute || it.local().is_some())
            });
        }
    }
}

/// Delivers a message to a local subscription, or notes a remote one.
fn choose<'a>(
    subscription: &'a Subscription,
    message: Message<'_>,
    routed: &mut Routed,
    remote: &mut Vec<(&'a Arc<Link>, Target<'a>)>,
) {
    routed.has_receivers = true;
    match &subscription.location {
        Location::Local(local) => routed.deliver(subscription.id, local, message),
        Location::Remote(link, id) => {
            remote.push((link, Target { id: *id, queue: &subscription.queue }));
        }
    }
}
