//! Exchanges events with the programs of the cluster, which use channels.
//!
//! The first word of a subject is its channel: a message for `heat.roof` is an event of the channel `heat`
//! with that subject. Each server is one program in the roster. It publishes the messages of its own clients,
//! and subscribes to the channels that they need.
//!
//! Invariants: requests and replies stay among NATS clients, so they create no channel; the subject of an
//! event always lies below its channel, so a program reaches no subject beyond its rights.

use std::collections::HashMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use aspen_api::cluster::GetClusterState;
use aspen_api::{ApiError, ErrorCode, NamedRight, Scope};
use aspen_auth::{Audience, Claims, Token};
use aspen_client::{Client, ClientOptions};
use aspen_part::{Site, TokenPolicy};
use aspen_roster::{Program, ProgramRights};
use bytes::Bytes;
use futures_util::future::join_all;
use net_node::{ChannelConfig, Item, MeshNode, Metadata, Publisher, SubscribeOptions};
use net_task::WeakMap;
use net_types::{Backoff, lock};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::limits::{MAX_CHANNEL_FEEDS, MAX_PUBLISHED_CHANNELS};
use crate::message::{Headers, Message, is_inbox};
use crate::server::Server;

/// Time in which subscribers hear of a new channel. They get its events from the first one on.
const JOIN_WINDOW: Duration = Duration::from_secs(2);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const RETRY_PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(60));

#[derive(Default)]
pub(crate) struct Channels {
    /// The server's node in the roster, while it has one.
    node: watch::Sender<Option<MeshNode>>,
    /// By the first words of their subjects, in lower case.
    published: Mutex<HashMap<String, Arc<Channel>>>,
    feeds: WeakMap<FeedKey, Feed>,
    feed_count: Arc<AtomicUsize>,
}

struct Channel {
    publisher: Publisher,
    opened: Instant,
    /// Set once the join window was seen to be over, which saves a look at the clock.
    is_known: AtomicBool,
}

impl Channel {
    fn is_wanted(&self) -> bool {
        if !self.is_known.load(Relaxed) {
            self.is_known.store(self.opened.elapsed() > JOIN_WINDOW, Relaxed);
            return true;
        }
        self.publisher.subscribers() > 0
    }
}

/// The channel of a connection's last message, and the first word of that message's subject.
#[derive(Default)]
pub(crate) struct LastChannel(String, Weak<Channel>);

/// A first word in lower case, or nothing for all; and the name of a queue group among programs, or nothing.
type FeedKey = (String, String);

/// Subscribes to channels for all subscriptions with one [`FeedKey`], until the last of them ends.
pub(crate) struct Feed {
    id: u64,
    _task: JoinSet<()>,
    count: Arc<AtomicUsize>,
}

impl Drop for Feed {
    fn drop(&mut self) {
        self.count.fetch_sub(1, Relaxed);
    }
}

/// The first word of a subject, if a channel can have it as its name.
fn channel_of(subject: &str) -> Option<&str> {
    let word = &subject[..subject.bytes().position(|byte| byte == b'.').unwrap_or(subject.len())];
    word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-:".contains(&byte)).then_some(word)
}

/// The subject that NATS clients see for an event of a channel.
fn subject_of(channel: &str, metadata: Option<&Metadata>) -> String {
    let base = channel.replace('/', ".");
    let own = metadata.map_or("", |it| &it.subject);
    let is_below = own.split_at_checked(base.len()).is_some_and(|(start, rest)| {
        start.eq_ignore_ascii_case(&base) && (rest.is_empty() || rest.starts_with('.'))
    });
    if is_below {
        own.to_owned()
    } else if own.is_empty() {
        base
    } else {
        format!("{base}.{own}")
    }
}

impl Channels {
    /// Passes a client's message on to the programs that subscribe to its channel.
    pub(crate) fn publish(&self, server: &Server, message: Message<'_>, last: &mut LastChannel) {
        let Some(word) = channel_of(message.subject) else { return };
        let known = last.1.upgrade().filter(|_| last.0 == word);
        let Some(channel) = known.or_else(|| self.open(word, last)) else { return };
        if !channel.is_wanted() {
            return;
        }
        let events = [Bytes::copy_from_slice(message.payload)];
        if !message
            .metadata()
            .is_ok_and(|metadata| channel.publisher.publish_with(&metadata, &events).is_ok())
        {
            server.counters.not_bridged.fetch_add(1, Relaxed);
        }
    }

    fn open(&self, word: &str, last: &mut LastChannel) -> Option<Arc<Channel>> {
        let name = word.to_ascii_lowercase();
        let mut published = lock(&self.published);
        if !published.contains_key(&name) {
            if published.len() >= MAX_PUBLISHED_CHANNELS {
                return None;
            }
            let config =
                ChannelConfig { join_window: JOIN_WINDOW, ..ChannelConfig::new(&name).ok()? };
            let publisher = self.node.borrow().as_ref()?.publisher(config).ok()?;
            let channel =
                Channel { publisher, opened: Instant::now(), is_known: AtomicBool::new(false) };
            published.insert(name.clone(), Arc::new(channel));
        }
        let channel = published.get(&name)?;
        *last = LastChannel(word.to_owned(), Arc::downgrade(channel));
        Some(channel.clone())
    }

    /// Makes space for new channels, if the clients use many first words.
    fn close_unwanted(&self) {
        let mut published = lock(&self.published);
        if published.len() > MAX_PUBLISHED_CHANNELS / 2 {
            published.retain(|_, channel| channel.is_wanted());
        }
    }

    /// The feed for a subscription; `None` if no channel has its subjects.
    pub(crate) fn feed(
        &self,
        server: &Arc<Server>,
        filter: &str,
        queue: &str,
    ) -> Option<Arc<Feed>> {
        let word = match filter.split('.').next() {
            Some("*" | ">") => "",
            Some(_) | None => channel_of(filter).filter(|_| !is_inbox(filter))?,
        };
        // The SDKs name their groups in the same way, so both kinds of members share a group.
        let group = if queue.is_empty() { String::new() } else { format!("{queue} {filter}") };
        let key = (word.to_ascii_lowercase(), group);
        Some(self.feeds.get_or_insert_with(key.clone(), || {
            let id = server.router.next_id();
            let mut task = JoinSet::new();
            if self.feed_count.fetch_add(1, Relaxed) < MAX_CHANNEL_FEEDS {
                task.spawn(feed(server.clone(), id, key));
            } else {
                server.counters.not_bridged.fetch_add(1, Relaxed);
            }
            Feed { id, _task: task, count: self.feed_count.clone() }
        }))
    }
}

async fn feed(server: Arc<Server>, id: u64, (word, group): FeedKey) {
    let below = format!("{word}/");
    let patterns = [below, word];
    let mut nodes = server.channels.node.subscribe();
    loop {
        let node = nodes.borrow_and_update().clone();
        if let Some(node) = node {
            let patterns = patterns.iter().filter(|pattern| !pattern.is_empty());
            join_all(patterns.map(|pattern| receive(&server, id, &node, pattern, &group))).await;
        }
        if nodes.changed().await.is_err() {
            return;
        }
    }
}

/// Delivers the events of some channels to the subscriptions of a feed, until the node ends.
async fn receive(server: &Server, feed: u64, node: &MeshNode, pattern: &str, group: &str) {
    let options = SubscribeOptions {
        group: group.to_owned(),
        wait: Duration::ZERO,
        skips_own: true,
        ..SubscribeOptions::default()
    };
    let Ok(mut events) = node.subscribe(pattern, options).await else { return };
    while let Some(item) = events.next().await {
        match item {
            Item::Event { channel, payload, metadata, .. } => {
                let subject = &subject_of(channel.as_str(), metadata.as_deref());
                let headers = &Headers::of(metadata.as_deref()).into_bytes();
                let message = Message { subject, reply: "", headers, payload: &payload };
                server.router.route(subject, message, false, |it| {
                    it.local()
                        .and_then(|local| local.feed.as_ref())
                        .is_some_and(|own| own.id == feed)
                });
            }
            Item::Lost { count, .. } => drop(server.counters.not_bridged.fetch_add(count, Relaxed)),
            Item::Joined { .. } | Item::Left { .. } | Item::Refused { .. } => {}
        }
    }
}

/// Keeps the server in the roster. Never returns.
pub(crate) async fn keep(server: Arc<Server>) {
    let channels = &server.channels;
    let mut backoff = Backoff::new(RETRY_PAUSES);
    loop {
        let change = server.site.member.members_change();
        let key = guest_key(&server.site);
        match join(&server.site, key.clone()).await {
            Ok(program) => {
                channels.node.send_replace(Some(program.node().clone()));
                // A node that has just joined may get the cluster's secret only after its first rows.
                while timeout(CHECK_INTERVAL, program.ended()).await.is_err()
                    && guest_key(&server.site) == key
                {
                    channels.close_unwanted();
                }
                program.node().shutdown().await;
                if let Some(error) = program.refusal() {
                    tracing::warn!(%error, "programs and NATS clients cannot exchange events");
                }
                channels.node.send_replace(None);
                lock(&channels.published).clear();
            }
            Err(error) => tracing::debug!(%error, "the NATS server cannot enter the roster"),
        }
        // A new node can enter once it is a member.
        let _ = timeout(backoff.pause(), change).await;
    }
}

/// The key for the handshakes of programs, unless they use the mesh secret.
fn guest_key(site: &Site) -> Option<Bytes> {
    let key = || Bytes::copy_from_slice(site.mesh.secrets().guest_key().as_bytes());
    (site.ports.tokens == TokenPolicy::Required).then(key)
}

async fn join(site: &Site, guest_key: Option<Bytes>) -> Result<Program, ApiError> {
    let failed =
        |error: &dyn std::error::Error| ApiError::new(ErrorCode::InternalError, error.to_string());
    let rights = [Scope::Publish, Scope::Subscribe, Scope::Consume].map(NamedRight::whole);
    // The token has no end, and never leaves the members.
    let claims = Claims::root(
        site.mesh.entity_id(),
        Audience::Bearer {},
        rights.clone().map(Into::into).into(),
        0,
        u64::MAX,
    );
    let token =
        claims.named("nats-server").and_then(|claims| Token::sign_with(claims, &*site.sign));
    let token = token.map_err(|error| failed(&error))?.record().clone();
    let token = (site.ports.tokens != TokenPolicy::Ignored).then_some(token);
    let members =
        site.others.ask(&GetClusterState {}).await?.nodes.into_iter().map(|it| it.addr).collect();
    let client = Client::over(
        site.mesh.clone(),
        members,
        ClientOptions { token, ..ClientOptions::default() },
    );

    let granted = ProgramRights { rights: rights.into(), guest_key };
    let program = Program::gateway(&client.map_err(|error| failed(&error))?, &granted)?;
    program.enter();
    Ok(program)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_stays_below_its_channel() {
        for (channel, subject, expected) in [
            ("heat/roof", "", "heat.roof"),
            ("heat", "Heat.roof", "Heat.roof"),
            ("heat", "heater.on", "heat.heater.on"),
            ("heat/roof", "heat.cellar", "heat.roof.heat.cellar"),
        ] {
            let metadata = Metadata { subject: subject.to_owned(), ..Metadata::default() };
            assert_eq!(subject_of(channel, Some(&metadata)), expected);
        }
    }
}
