//! [`Session`]: a connected client, as other tasks see it, with its subscriptions.

use std::collections::HashMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, OnceLock};

use aspen_api::ApiError;
use net_types::lock;
use tokio::sync::{Notify, SetOnce, watch};

use crate::access::Access;
use crate::jetstream::{self, ClientState};
use crate::limits::{MAX_CLIENT_SUBSCRIPTIONS, MAX_PENDING_BYTES};
use crate::message::{Headers, Message};
use crate::outbox::Outbox;
use crate::protocol::{Connect, is_filter};
use crate::resumption::Resumption;
use crate::router::{Local, Location, Subscription, inbox_of};
use crate::server::Server;

pub(crate) struct Session {
    pub(crate) id: u64,
    pub(crate) server: Arc<Server>,
    pub(crate) options: Connect,
    pub(crate) outbox: Outbox,
    pub(crate) access: watch::Sender<Arc<Access>>,
    /// By the ids that the client has given them.
    subscriptions: Mutex<HashMap<Box<str>, Arc<Subscription>>>,
    /// Hears of each new subscription.
    pub(crate) subscribed: Notify,
    /// Set once its first ping was answered.
    pub(crate) pinged: SetOnce<()>,
    pub(crate) jetstream: ClientState,
}

impl Session {
    pub(crate) fn new(id: u64, server: Arc<Server>, options: Connect, access: Access) -> Self {
        Self {
            id,
            outbox: Outbox::new(MAX_PENDING_BYTES, server.pending_bytes.clone()),
            server,
            options,
            access: watch::Sender::new(Arc::new(access)),
            subscriptions: Mutex::default(),
            subscribed: Notify::new(),
            pinged: SetOnce::new(),
            jetstream: ClientState::default(),
        }
    }

    pub(crate) fn access(&self) -> Arc<Access> {
        self.access.borrow().clone()
    }

    /// Checks the token again, and takes over new rights. Returns false if it has lost a right.
    pub(crate) async fn refresh_access(&self) -> Result<bool, ApiError> {
        let earlier = self.access();
        let Some(record) = earlier.record() else { return Ok(true) };
        let now = Access::verify(&self.server.site, record.clone()).await?;
        let is_kept = !now.has_lost(&earlier);
        if is_kept {
            self.access.send_replace(Arc::new(now));
        }
        Ok(is_kept)
    }

    /// Whether the token allows something. A right that was granted a moment ago counts.
    pub(crate) async fn is_allowed(&self, allows: impl Fn(&Access) -> bool) -> bool {
        allows(&self.access()) || (self.refresh_access().await.is_ok() && allows(&self.access()))
    }

    /// Sends an error that does not end the connection.
    pub(crate) fn error(&self, text: &str) {
        self.outbox.write_bytes(format!("-ERR '{text}'\r\n").as_bytes());
    }

    /// Refuses something, such as `Publish to "orders.new"`, with the words that clients recognize.
    pub(crate) fn deny(&self, what: &str) {
        self.server.counters.denied.fetch_add(1, Relaxed);
        self.error(&format!("Permissions Violation for {what}"));
    }

    pub(crate) fn deliver(&self, sid: &str, mut message: Message<'_>) {
        if !self.options.headers {
            message.headers = &[];
        }
        self.outbox.write(|out| message.encode(sid, out));
    }

    fn owns(&self, subscription: &Subscription) -> bool {
        subscription.local().is_some_and(|local| local.session.id == self.id)
    }

    /// Sends a message to this client's own subscribers of `to`. Returns whether it has any.
    pub(crate) fn send(&self, to: &str, message: Message<'_>) -> bool {
        !to.is_empty()
            && self.server.router.route(to, message, false, |it| self.owns(it)).has_receivers
    }

    pub(crate) fn reply(&self, to: &str, payload: &[u8]) {
        self.send(to, Message { subject: to, payload, ..Message::default() });
    }

    pub(crate) fn reply_status(&self, to: &str, status: Headers) {
        self.send(to, Message { subject: to, headers: &status.into_bytes(), ..Message::default() });
    }

    /// Tells the client that its request has no receiver, if it wants to know.
    pub(crate) fn no_responders(&self, to: &str) {
        if self.options.no_responders {
            self.reply_status(to, Headers::status("503"));
        }
    }

    pub(crate) fn is_subscribed(&self, subject: &str) -> bool {
        !self.server.router.find(subject, |it| self.owns(it)).is_empty()
    }

    /// Lets its subscriptions to exactly this subject resume a consumer.
    pub(crate) fn set_resumption(&self, subject: &str, resumption: &Resumption) {
        let router = &self.server.router;
        for subscription in router.find(subject, |it| self.owns(it) && *it.filter == *subject) {
            router.set_resumption(&subscription, resumption);
        }
    }

    /// Adds a subscription. Returns false after it has told the client why not.
    pub(crate) async fn subscribe(self: &Arc<Self>, filter: &str, queue: &str, sid: &str) -> bool {
        let server = &self.server;
        if !is_filter(filter) {
            self.error("Invalid Subject");
            return false;
        }
        // Such a subscription would stay empty, and its client would take that for good news.
        if ["$JS.", "$KV.", "$SYS."].iter().any(|start| filter.starts_with(start)) {
            self.deny(&format!("Subscription to {filter:?}: Aspen sends no messages there"));
            return false;
        }
        let owner = self.access().owner;
        let is_visible = match inbox_of(filter) {
            Some(inbox) => {
                !matches!(inbox, "*" | ">") && !server.router.is_foreign_inbox(filter, owner)
            }
            None => self.is_allowed(|access| access.may_subscribe(filter, !queue.is_empty())).await,
        };
        // The messages of a push consumer need the rights of that consumer, and none for their subject.
        if !is_visible && !jetstream::may_receive_pushes(self, filter) {
            let group =
                if queue.is_empty() { String::new() } else { format!(" using queue {queue:?}") };
            self.deny(&format!("Subscription to {filter:?}{group}"));
            return false;
        }
        if lock(&self.subscriptions).contains_key(sid) {
            return true;
        }
        let local = Local {
            session: self.clone(),
            sid: sid.into(),
            is_hidden: !is_visible,
            feed: is_visible.then(|| server.channels.feed(server, filter, queue)).flatten(),
            delivered: AtomicU64::new(0),
            limit: AtomicU64::new(u64::MAX),
        };
        let id = server.router.next_id();
        let new = Subscription {
            id,
            filter: filter.into(),
            queue: queue.into(),
            owner,
            location: Location::Local(local),
            resumption: OnceLock::new(),
        };
        let new = Arc::new(new);
        if lock(&self.subscriptions).len() >= MAX_CLIENT_SUBSCRIPTIONS
            || !server.router.subscribe(&new)
        {
            self.error("Maximum Subscriptions Exceeded");
            return false;
        }
        lock(&self.subscriptions).insert(sid.into(), new);
        self.subscribed.notify_waiters();
        jetstream::start_pushes(self, filter);
        true
    }

    /// Ends a subscription now, or once it has had `after` messages.
    pub(crate) fn unsubscribe(&self, sid: &str, after: Option<u64>) {
        let Some(subscription) = lock(&self.subscriptions).get(sid).cloned() else { return };
        let Some(local) = subscription.local() else { return };
        let limit = after.unwrap_or(0);
        local.limit.store(if limit == 0 { u64::MAX } else { limit }, Relaxed);
        if local.delivered.load(Relaxed) >= limit {
            self.server.router.unsubscribe(subscription.id);
        }
    }

    /// Notes that the router has removed a subscription.
    pub(crate) fn forget(&self, sid: &str, id: u64) {
        let mut subscriptions = lock(&self.subscriptions);
        if subscriptions.get(sid).is_some_and(|it| it.id == id) {
            subscriptions.remove(sid);
        }
    }

    /// Ends all subscriptions and consumers. Publishes and acknowledgements that are under way continue.
    pub(crate) fn close(&self) {
        let subscriptions = std::mem::take(&mut *lock(&self.subscriptions));
        subscriptions.into_values().for_each(|it| self.server.router.unsubscribe(it.id));
        self.outbox.close();
        self.jetstream.close();
    }
}
