//! Programs that use a cluster of one member, whose store is in memory, over the network.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod surface;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use aspen_api::cluster::{ClusterMember, ClusterStateResult, GetMembers, MembersResult};
use aspen_api::codec::Wire;
use aspen_api::service::{self, BoxFuture, CLIENT, Origin, Registry, WAITS, WATCH_METHOD};
use aspen_api::testing::OpenGuard;
use aspen_api::{
    ClusterId, ClusterTicket, EncodedReply, Level, MemberId, MeshKey, MeshTicket, Request,
    RequestFrame, Response, Revision,
};
use aspen_coordination_server::CoordinationService;
use aspen_kv::{KvService, MemoryStore, Store, serve_watches};
use aspen_sdk::{Cluster, EnqueueOptions, LockOptions};
use bytes::Bytes;
use futures_util::{sink, stream};
use net_node::{
    EntityKeypair, HandlerFuture, MeshConfig, MeshNode, MeshSecret, PeerAddr, RpcContext,
    RpcSender, RpcStream, ServeHandle, Served, ServiceName,
};
use net_sdk::ErrorKind;

struct Leader(Arc<MemoryStore>);

impl service::Member for Leader {
    fn id(&self) -> MemberId {
        MemberId(1)
    }

    fn leader_id(&self) -> Option<MemberId> {
        Some(MemberId(1))
    }

    fn log_time(&self) -> aspen_api::LogTime {
        aspen_api::LogTime(self.0.log_time_ms())
    }

    fn wall(&self) -> aspen_api::UnixMillis {
        aspen_api::UnixMillis(self.0.log_time_ms())
    }

    fn leadership(&self, _: Option<u64>) -> BoxFuture<'static, Option<u64>> {
        Box::pin(std::future::pending())
    }
}

/// A cluster of one member. Every request but those about members goes to its real services.
struct Member {
    ticket: String,
    _node: MeshNode,
    _serves: [ServeHandle; 2],
    _watches: Served,
}

impl Member {
    fn start() -> Self {
        let mesh_key = [7; 32];
        let bind = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let identity = EntityKeypair::from_seed([1; 32]);
        let node = MeshNode::bind(MeshConfig::new(identity, MeshSecret::new(mesh_key), bind));
        let node = node.unwrap();
        let addr = PeerAddr::direct(node.entity_id(), node.local_addr());

        let memory = Arc::new(MemoryStore::new());
        let store = Store(memory.clone());
        let kv = KvService { clients: memory.clone(), services: memory.clone() };
        let locks = CoordinationService::new(store, Arc::new(Leader(memory)));
        let registry = Registry::new(Arc::new(OpenGuard)).with(kv).unwrap().with(locks).unwrap();
        let registry = Arc::new(registry);
        let watches = watches(&node, registry.clone());
        let itself = members(&addr);
        let answer = move |_: RpcContext, body: Bytes| {
            if RequestFrame::decode(body.clone()).unwrap().number == GetMembers::NUMBER {
                return HandlerFuture::ready(Ok(itself.clone()));
            }
            let answer = registry.dispatch(Origin::Process, body);
            HandlerFuture::later(async move { Ok(answer.await) })
        };
        let answer = Arc::new(answer);
        let serve = |name| node.serve(ServiceName::new(name).unwrap(), answer.clone()).unwrap();
        let serves = [CLIENT, WAITS].map(serve);
        let mesh = MeshTicket { label: "test".into(), peers: vec![addr] };
        let ticket = ClusterTicket {
            cluster_id: ClusterId([1; 32]),
            identity: None,
            mesh_key: MeshKey(mesh_key),
            mesh,
        };
        Self {
            ticket: ticket.to_text().expose().to_owned(),
            _node: node,
            _serves: serves,
            _watches: watches,
        }
    }

    async fn connect(&self) -> Cluster {
        Cluster::connect(Some(&self.ticket), None).await.unwrap()
    }
}

fn watches(node: &MeshNode, registry: Arc<Registry>) -> Served {
    let serve = move |_, commands: RpcStream<Bytes>, pages: RpcSender<Bytes>| {
        let registry = registry.clone();
        let pages = sink::unfold(pages, |mut pages, batch: Vec<Bytes>| async move {
            pages.send_all(stream::iter(batch)).await.map(|()| pages)
        });
        async move {
            serve_watches(move |frame| registry.dispatch(Origin::Process, frame), commands, pages)
                .await;
            Ok(())
        }
    };
    node.service(CLIENT).unlisted().duplex(WATCH_METHOD, serve).start().unwrap()
}

/// The answer of a member that is alone.
fn members(addr: &PeerAddr) -> Bytes {
    let node = ClusterMember {
        node_id: MemberId(1),
        addr: addr.clone(),
        is_voter: true,
        is_learner: false,
        is_leader: true,
        top_level: None,
        is_disk_full: false,
    };
    let state = ClusterStateResult { nodes: vec![node], level: Level::FIRST };
    let since = Revision(0);
    let told_by = MemberId(1);
    let age_ms = 0;
    let is_removed = false;
    let machines = Vec::new();
    let result = MembersResult { state, since, told_by, age_ms, is_removed, machines };
    Response { applied: Revision(0), result: Ok(EncodedReply(result.to_bytes())) }.encode()
}

#[tokio::test]
async fn keys_are_written_read_and_listed() {
    let member = Member::start();
    let kv = member.connect().await;
    assert_eq!(kv.get("app/a", None).await.unwrap(), None);
    let revision = kv.set("app/a", "1".into(), None).await.unwrap();
    let entry = kv.get("app/a", None).await.unwrap().unwrap();
    assert_eq!((&entry.key[..], &entry.value[..], entry.revision), ("app/a", &b"1"[..], revision));

    assert!(!kv.compare_and_swap("app/a", None, "2".into()).await.unwrap());
    assert!(kv.compare_and_swap("app/a", Some("1".into()), "2".into()).await.unwrap());
    kv.set("app/b", "3".into(), Some(Duration::from_secs(60))).await.unwrap();
    kv.set("other", "4".into(), None).await.unwrap();
    let mut scan = kv.scan("app/").unwrap();
    let mut found = Vec::new();
    while let Some(entry) = scan.next().await.unwrap() {
        found.push((entry.key, entry.value));
    }
    assert_eq!(found, [("app/a".to_owned(), Bytes::from("2")), ("app/b".to_owned(), "3".into())]);
    assert!(kv.delete("app/a").await.unwrap() && !kv.delete("app/a").await.unwrap());
    assert_eq!(kv.get("", None).await.unwrap_err().kind, ErrorKind::InvalidArgument);
}

#[tokio::test]
async fn changes_come_in_order() {
    let member = Member::start();
    let kv = member.connect().await;
    kv.set("app/a", "before".into(), None).await.unwrap();
    let mut changes = kv.watch("app/", None, true).await.unwrap();
    kv.set("other", "x".into(), None).await.unwrap();
    kv.set("app/a", "1".into(), None).await.unwrap();
    kv.delete("app/a").await.unwrap();
    let before = Bytes::from("before");
    let after = Bytes::from("1");
    for (kind, value, previous) in
        [("set", Some(after.clone()), Some(before)), ("deleted", None, Some(after))]
    {
        let change = changes.next().await.unwrap().unwrap();
        assert_eq!((change.kind, &change.key[..]), (kind, "app/a"));
        assert_eq!((change.value, change.previous), (value, previous));
    }
}

#[tokio::test]
async fn a_worker_needs_one_write_for_each_message() {
    let member = Member::start();
    let kv = member.connect().await;
    let queue = kv.queue("mail").unwrap();
    for data in ["a", "b", "c", "d"] {
        queue.enqueue(data.into(), EnqueueOptions::default()).await.unwrap();
    }
    let mut worker = queue.worker(Some(Duration::from_secs(3_600)));
    assert_eq!(worker.next().await.unwrap().data, "a");
    let before = kv.set("mark", "".into(), None).await.unwrap();
    worker.acknowledge_and_next().await.unwrap();
    let third = worker.acknowledge_and_next().await.unwrap();
    assert_eq!(kv.set("mark", "".into(), None).await.unwrap() - before, 2 + 1);
    queue.acknowledge(&third.receipt).await.unwrap();
    assert_eq!(worker.acknowledge_and_next().await.unwrap_err().kind, ErrorKind::Conflict);
    assert_eq!(worker.next().await.unwrap().data, "d");
}

#[tokio::test]
async fn one_program_at_a_time_holds_a_lock() {
    let member = Member::start();
    let kv = member.connect().await;
    let other = member.connect().await;
    let once = LockOptions { timeout: Some(Duration::ZERO), ..LockOptions::default() };
    let lock = kv.lock("deploy", LockOptions::default()).await.unwrap();
    assert_eq!(other.lock("deploy", once).await.unwrap_err().kind, ErrorKind::TimedOut);

    let first = lock.fencing_token();
    let lost = lock.lost();
    // A lock that is dropped is released soon.
    drop(lock);
    assert_eq!(lost.await.kind, ErrorKind::Conflict);
    let lock = other.lock("deploy", LockOptions::default()).await.unwrap();
    assert!(lock.fencing_token() > first);
    lock.release().await.unwrap();
    kv.lock("deploy", once).await.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn closing_a_connection_ends_all_that_waits() {
    let member = Member::start();
    let kv = member.connect().await;
    let mut changes = kv.watch("", None, false).await.unwrap();
    let lock = kv.lock("a", LockOptions::default()).await.unwrap();
    let wanted = kv.lock("a", LockOptions::default());
    let (change, wanted, ()) = tokio::join!(changes.next(), wanted, kv.close());
    assert_eq!((change, wanted.unwrap_err().kind), (Ok(None), ErrorKind::Closed));
    assert_eq!(lock.release().await.unwrap_err().kind, ErrorKind::Closed);
    assert_eq!(kv.get("a", None).await.unwrap_err().kind, ErrorKind::Closed);
}

#[tokio::test]
async fn a_bad_ticket_is_refused_without_showing_it() {
    let error = Cluster::connect(Some("aspenrubbish"), None).await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::InvalidArgument);
    assert!(!error.to_string().contains("rubbish"), "{error}");
}
