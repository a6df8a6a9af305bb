//! A server over a store in memory.

use std::net::SocketAddr;
use std::sync::Arc;

use aspen_api::cluster::{GetRaftMetrics, RaftMetricsResult, RaftState};
use aspen_api::service::{Caller, Family, Origin, Registry, Routes, Service, Services, Tier};
use aspen_api::testing::OpenGuard;
use aspen_api::{ApiError, MemberId, family};
use aspen_etcd::EtcdListener;
use aspen_kv::{KvService, LeaseService, MemoryStore};
use aspen_part::TokenPolicy;
use net_listener::{Hosts, ListenerConfig, ListenerLimits, Listeners};
use serde_json::Value;

use crate::http::{Stream, ask};

/// Tells what the headers of answers are made of.
struct Node(Arc<MemoryStore>);

async fn metrics(
    store: Arc<MemoryStore>,
    _: Caller,
    _: GetRaftMetrics,
) -> Result<RaftMetricsResult, ApiError> {
    let applied = Some(store.header()?.applied_revision.0);
    Ok(RaftMetricsResult {
        node_id: MemberId(1),
        state: RaftState::Leader,
        leader: Some(MemberId(1)),
        term: 1,
        last_log_index: applied,
        last_applied_index: applied,
        snapshot_index: None,
        purged_index: None,
        replication: Vec::new(),
    })
}

impl Service for Node {
    fn family(&self) -> Family {
        Family { number: family::NODE, name: "node", tier: Tier::Core }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default().on(&self.0, metrics)
    }
}

/// An open server and its store.
pub(crate) struct Server {
    pub(crate) store: Arc<MemoryStore>,
    _listeners: Listeners,
    pub(crate) addr: SocketAddr,
}

impl Server {
    pub(crate) async fn start() -> Self {
        Self::with(TokenPolicy::Ignored).await
    }

    /// A server for which these callers need a token.
    pub(crate) async fn with(tokens: TokenPolicy) -> Self {
        let store = Arc::new(MemoryStore::new());
        let registry = Registry::new(Arc::new(OpenGuard))
            .with(Node(store.clone()))
            .and_then(|all| all.with(KvService { clients: store.clone(), services: store.clone() }))
            .and_then(|all| all.with(LeaseService(store.clone())));
        let services = Services::new(Arc::new(registry.unwrap()), Origin::Process);
        let server = EtcdListener {
            judged: services.clone(),
            own: services,
            tokens,
            certified: None,
            url: Box::new(|addr| format!("http://{addr}")),
        };
        let limits = ListenerLimits { idle: None, ..ListenerLimits::default() };
        let addr = "127.0.0.1:0".parse().unwrap();
        let config = ListenerConfig {
            limits,
            hosts: Hosts::new(["known".to_owned()]),
            ..ListenerConfig::new(addr)
        };
        let mut listeners = Listeners::new();
        let addr = listeners.open(server, config).await.unwrap();
        Self { store, _listeners: listeners, addr }
    }

    /// The status and the answer of a call.
    pub(crate) async fn ask(&self, call: &str, request: Value) -> (u16, Value) {
        ask(self.addr, call, &request).await
    }

    /// The answer of a call that succeeds.
    pub(crate) async fn answer(&self, call: &str, request: Value) -> Value {
        let (status, answer) = self.ask(call, request).await;
        assert_eq!(status, 200, "{answer}");
        answer
    }

    /// The text of the error of a call that fails.
    pub(crate) async fn error(&self, call: &str, request: Value) -> String {
        let (status, answer) = self.ask(call, request).await;
        assert_ne!(status, 200, "{answer}");
        answer["message"].as_str().unwrap().to_owned()
    }

    /// Sets a key and returns the revision.
    pub(crate) async fn put(&self, key: &str, value: &str) -> i64 {
        let put = serde_json::json!({ "key": text(key), "value": text(value) });
        revision(&self.answer("kv/put", put).await["header"]["revision"])
    }

    /// Opens a stream with a first message.
    pub(crate) async fn open(&self, call: &str, request: Value) -> Stream {
        Stream::open(self.addr, call, &request).await
    }
}

/// Text as JSON has bytes.
pub(crate) fn text(text: &str) -> String {
    data_encoding::BASE64.encode(text.as_bytes())
}

/// Bytes of an answer as text.
pub(crate) fn plain(value: &Value) -> String {
    let bytes = data_encoding::BASE64.decode(value.as_str().unwrap_or("").as_bytes());
    String::from_utf8(bytes.unwrap()).unwrap()
}

/// A 64-bit number of an answer; an absent one is 0.
pub(crate) fn revision(value: &Value) -> i64 {
    value.as_str().map_or(0, |number| number.parse().unwrap())
}
