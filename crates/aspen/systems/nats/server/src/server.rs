//! [`Server`]: the state that all connections of a node share.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use aspen_api::Prefix;
use aspen_api::kv::Consistency;
use aspen_api::service::Services;
use aspen_auth::REVOCATIONS;
use aspen_part::{Site, TokenPolicy};
use aspen_table::Watch;
use net_metrics::Families;
use serde_json::json;
use tokio::sync::{Semaphore, SetOnce, watch};

use crate::channels::Channels;
use crate::connection::Peer;
use crate::jetstream::Catalog;
use crate::limits::{MAX_PAYLOAD_BYTES, MAX_REQUEST_BYTES};
use crate::links::Dials;
use crate::router::Router;

/// The version of NATS that the server reports. Clients choose their requests by it, and 2.11 is the first
/// with a time to live for single keys.
const VERSION: &str = "2.11.0";

/// Where clients reach a server, without a scheme.
pub(crate) struct Addresses {
    pub(crate) tcp: String,
    pub(crate) websocket: String,
}

/// What is known once the port is open.
pub(crate) struct Opened {
    pub(crate) addresses: Addresses,
    /// The node's services with all rights.
    pub(crate) services: Services,
}

#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) connections: AtomicU64,
    pub(crate) published: AtomicU64,
    pub(crate) denied: AtomicU64,
    pub(crate) slow_consumers: AtomicU64,
    pub(crate) not_stored: AtomicU64,
    pub(crate) not_bridged: AtomicU64,
}

pub(crate) struct Server {
    pub(crate) site: Site,
    pub(crate) tokens: TokenPolicy,
    pub(crate) opened: SetOnce<Opened>,
    /// Set once it knows the streams, and the subscriptions of the other servers.
    pub(crate) ready: SetOnce<()>,
    pub(crate) stopping: SetOnce<()>,
    pub(crate) router: Router,
    pub(crate) dials: Dials,
    pub(crate) links_changed: watch::Sender<()>,
    pub(crate) rights_changed: watch::Sender<()>,
    pub(crate) channels: Arc<Channels>,
    pub(crate) catalog: Catalog,
    /// One permit for each byte of JetStream requests that are under way.
    pub(crate) request_memory: Arc<Semaphore>,
    /// The memory of the outboxes of all clients.
    pub(crate) pending_bytes: Arc<AtomicUsize>,
    pub(crate) counters: Counters,
    /// The second in which a refused token was last logged.
    pub(crate) refused_at: AtomicU64,
}

impl Server {
    pub(crate) fn new(site: Site, tokens: TokenPolicy) -> Self {
        Self {
            site,
            tokens,
            opened: SetOnce::new(),
            ready: SetOnce::new(),
            stopping: SetOnce::new(),
            router: Router::default(),
            dials: Dials::default(),
            links_changed: watch::Sender::default(),
            rights_changed: watch::Sender::default(),
            channels: Arc::default(),
            catalog: Catalog::default(),
            request_memory: Arc::new(Semaphore::new(MAX_REQUEST_BYTES)),
            pending_bytes: Arc::default(),
            counters: Counters::default(),
            refused_at: AtomicU64::new(0),
        }
    }

    /// The line `INFO` for a client, with all servers that run.
    pub(crate) fn info(&self, peer: &Peer) -> Vec<u8> {
        let links = self.router.links();
        let own = self.opened.get().map(|opened| &opened.addresses);
        let all = own.into_iter().chain(links.iter().filter_map(|link| link.addresses.get()));
        let urls: Vec<_> =
            all.map(|it| if peer.is_websocket { &it.websocket } else { &it.tcp }).collect();
        let (host, port) = own.and_then(|own| own.tcp.rsplit_once(':')).unwrap_or_default();
        let info = json!({
            "server_id": self.site.mesh.node_id().to_string(),
            "server_name": format!("aspen-{}", self.site.member.id()),
            "version": VERSION,
            "go": "",
            "proto": 1,
            "host": host,
            "port": port.parse::<u16>().unwrap_or(0),
            "headers": true,
            "jetstream": true,
            "api_lvl": 1,
            "max_payload": MAX_PAYLOAD_BYTES,
            "auth_required": peer.tokens == TokenPolicy::Required,
            "tls_required": self.site.ports.has_tls && !peer.is_websocket,
            "client_id": peer.id,
            "client_ip": peer.client.peer().ip().to_canonical().to_string(),
            "cluster": self.site.member.short_cluster_id().unwrap_or_default(),
            "connect_urls": urls,
        });
        format!("INFO {info}\r\n").into_bytes()
    }

    /// Has all connections check their tokens whenever a token is revoked or a right changes. Never returns.
    pub(crate) async fn follow_rights(&self) {
        let all = Prefix::new(REVOCATIONS).expect("shorter than a key");
        let watch = Watch::new(self.site.store.clone(), all.into(), |_, item| item.map(drop));
        let mut watch = watch.consistency(Consistency::Stale);
        loop {
            watch.changed().await;
            self.rights_changed.send_replace(());
        }
    }

    pub(crate) fn collect(&self, families: &mut Families) {
        let Counters { connections, published, denied, slow_consumers, not_stored, not_bridged } =
            &self.counters;
        for (name, help, value) in [
            ("connections", "Clients of NATS at this node.", connections.load(Relaxed) as usize),
            ("subscriptions", "Subscriptions of these clients.", self.router.local_count()),
            (
                "links",
                "Other servers that this node exchanges messages with.",
                self.router.links().len(),
            ),
            (
                "pending_bytes",
                "Memory of messages that wait for clients.",
                self.pending_bytes.load(Relaxed),
            ),
        ] {
            families.gauge(&format!("aspen_nats_{name}"), help, value as f64);
        }
        for (name, help, counter) in [
            ("published", "Messages from clients of NATS.", published),
            ("denied", "Messages and subscriptions that a token did not allow.", denied),
            (
                "slow_consumers",
                "Clients that were disconnected because they read too slowly.",
                slow_consumers,
            ),
            (
                "not_stored",
                "Messages for a stream or a bucket that were refused or have failed.",
                not_stored,
            ),
            (
                "not_bridged",
                "Messages that were lost between NATS and the channels of programs.",
                not_bridged,
            ),
        ] {
            families.counter(&format!("aspen_nats_{name}_total"), help, counter.load(Relaxed));
        }
    }
}
