//! Watches over real sockets, at members that share a store in memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use aspen_api::kv::ReadChanges;
use aspen_api::limits::WATCH_WINDOW_BYTES;
use aspen_api::service::{self, BoxFuture, Caller, Confirmation, Guard, Origin, Registry};
use aspen_api::testing::OpenGuard;
use aspen_api::{
    ApiError, ErrorCode, KeyRange, KeyValueStore, Kind, Level, Needs, Prefix, RequestFrame,
    Revision,
};
use aspen_client::{Client, ClientOptions, Pages};
use aspen_kv::{KvService, MemoryStore, ReplicatedState, Store, serve_watches};
use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::{FutureExt, StreamExt, sink, stream};
use net_node::{
    HandlerFuture, MeshNode, PeerAddr, RpcContext, RpcSender, RpcStream, ServeHandle, Served,
    ServiceName,
};
use tokio::sync::watch;

use crate::members::{mesh_node, ticket};

/// Accepts each token that is not in its list.
struct Revoked(watch::Sender<Vec<Bytes>>);

impl Guard for Revoked {
    fn authorize<'r>(
        &self,
        origin: Origin,
        frame: &RequestFrame,
        kind: Kind,
        needs: &dyn Fn() -> Needs<'r>,
    ) -> Result<(Caller, Option<Confirmation>), ApiError> {
        if self.0.borrow().iter().any(|token| frame.token.as_ref() == Some(token)) {
            return Err(ApiError::new(ErrorCode::Unauthorized, "revoked"));
        }
        let (caller, _) = OpenGuard.authorize(origin, frame, kind, needs)?;
        Ok((caller, Some(Box::pin(async { Ok(()) }))))
    }

    fn token_change(&self, _: Origin, _: &RequestFrame) -> BoxFuture<'static, ()> {
        let mut list = self.0.subscribe();
        Box::pin(async move { list.changed().await.unwrap() })
    }

    fn admit(&self, _: Kind) -> Result<(), ApiError> {
        Ok(())
    }

    fn level(&self) -> Level {
        Level::TOP
    }

    fn applied(&self) -> Revision {
        Revision(0)
    }
}

/// What all members have received and sent.
#[derive(Default)]
struct Counts {
    streams: AtomicUsize,
    /// The number of the member with the newest stream, from 1 on.
    last_member: AtomicUsize,
    commands: AtomicUsize,
    page_bytes: AtomicUsize,
}

struct Member {
    node: MeshNode,
    _services: (ServeHandle, Served),
}

struct Cluster {
    store: Store<Arc<MemoryStore>>,
    revoked: watch::Sender<Vec<Bytes>>,
    counts: Arc<Counts>,
    members: Vec<Member>,
}

fn member(seed: u8, registry: Arc<Registry>, counts: Arc<Counts>) -> Member {
    let node = mesh_node(seed);
    let for_requests = registry.clone();
    let answer = move |_: RpcContext, body| {
        HandlerFuture::later(for_requests.dispatch(Origin::Process, body).map(Ok))
    };
    let requests = node.serve(ServiceName::new(service::CLIENT).unwrap(), Arc::new(answer));
    let serve = move |_, commands: RpcStream<Bytes>, pages: RpcSender<Bytes>| {
        let registry = registry.clone();
        let counts = counts.clone();
        counts.streams.fetch_add(1, Relaxed);
        counts.last_member.store(seed.into(), Relaxed);
        async move {
            let counts = &counts;
            let commands = commands.inspect(|_| _ = counts.commands.fetch_add(1, Relaxed));
            let pages = sink::unfold(pages, |mut pages, batch: Vec<Bytes>| async move {
                counts.page_bytes.fetch_add(batch.iter().map(Bytes::len).sum(), Relaxed);
                pages.send_all(stream::iter(batch)).await.map(|()| pages)
            });
            serve_watches(move |frame| registry.dispatch(Origin::Process, frame), commands, pages)
                .await;
            Ok(())
        }
    };
    let service = node.service(service::CLIENT).unlisted().duplex(service::WATCH_METHOD, serve);
    Member { node, _services: (requests.unwrap(), service.start().unwrap()) }
}

impl Cluster {
    fn start(members: u8) -> Self {
        let memory = Arc::new(MemoryStore::new());
        let revoked = watch::Sender::new(Vec::new());
        let service = KvService { clients: memory.clone(), services: memory.clone() };
        let registry =
            Arc::new(Registry::new(Arc::new(Revoked(revoked.clone()))).with(service).unwrap());
        let counts = Arc::<Counts>::default();
        let members = (1..=members).map(|n| member(n, registry.clone(), counts.clone())).collect();
        Self { store: Store(memory), revoked, counts, members }
    }

    fn client(&self) -> Client {
        let nodes = self.members.iter().map(|member| &member.node);
        let peers = nodes.map(|node| PeerAddr::direct(node.entity_id(), node.local_addr()));
        Client::connect(&ticket(peers.collect()), ClientOptions::default()).unwrap()
    }

    async fn set(&self, bytes: usize) -> Revision {
        self.store.set("app/a".parse().unwrap(), vec![7; bytes]).await.unwrap().revision
    }

    /// Waits until so many reads wait for a change.
    async fn until_waiting(&self, count: usize) {
        let look = async {
            while self.store.0.watchers().len() != count {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), look).await.unwrap();
    }
}

fn watch_range(client: &Client, range: KeyRange) -> Pages<ReadChanges> {
    client.pages(ReadChanges { wait_ms: 60_000, ..ReadChanges::since(range, Revision(1)) })
}

fn watch_app(client: &Client) -> Pages<ReadChanges> {
    watch_range(client, "app/".parse::<Prefix>().unwrap().into())
}

/// Reads pages until they have at least `count` changes, and returns their revisions.
async fn read(pages: &mut Pages<ReadChanges>, count: usize) -> Vec<Revision> {
    let mut revisions = Vec::new();
    while revisions.len() < count {
        let page = pages.next().await.unwrap().unwrap();
        revisions.extend(page.changes.iter().map(|change| change.revision));
    }
    revisions
}

#[tokio::test]
async fn all_watches_share_one_stream_and_an_event_costs_the_client_no_message() {
    let cluster = Cluster::start(1);
    let client = cluster.client();
    // All ranges differ, and each has the key.
    let range = |n| KeyRange::new("app/", Some(format!("b{n}").into())).unwrap();
    let mut watches: Vec<_> = (0..100).map(|n| watch_range(&client, range(n))).collect();
    for _ in 0..20 {
        let revision = cluster.set(1).await;
        let seen = join_all(watches.iter_mut().map(|pages| read(pages, 1))).await;
        assert!(seen.iter().all(|seen| *seen == [revision]));
    }
    let Counts { streams, commands, .. } = &*cluster.counts;
    assert_eq!((streams.load(Relaxed), commands.load(Relaxed)), (1, 100));
    watches.truncate(1);
    cluster.until_waiting(1).await;
    drop(watches);
    cluster.until_waiting(0).await;
}

#[tokio::test]
async fn a_watch_continues_at_another_member_without_a_gap_or_a_duplicate() {
    let cluster = Cluster::start(2);
    let mut pages = watch_app(&cluster.client());
    let mut written = vec![cluster.set(1).await];
    let mut seen = read(&mut pages, 1).await;
    // Some pages are unread or on their way when the member stops, and some are never sent.
    for _ in 0..5 {
        cluster.until_waiting(1).await;
        written.push(cluster.set(1).await);
    }
    let last = cluster.counts.last_member.load(Relaxed);
    cluster.members[last - 1].node.shutdown().await;
    written.extend([cluster.set(1).await, cluster.set(1).await]);
    seen.extend(read(&mut pages, written.len() - 1).await);
    assert!(pages.next().now_or_never().is_none(), "a cancelled wait loses nothing");
    written.push(cluster.set(1).await);
    seen.extend(read(&mut pages, 1).await);
    assert_eq!(seen, written);
}

#[tokio::test]
async fn a_slow_watcher_delays_no_other_watch_of_its_client() {
    const VALUE_BYTES: usize = 8 << 10;
    let cluster = Cluster::start(1);
    let client = cluster.client();
    let mut slow = watch_range(&client, KeyRange::ALL);
    let mut fast = watch_app(&client);
    cluster.set(1).await;
    tokio::join!(read(&mut slow, 1), read(&mut fast, 1));
    let mut written = Vec::new();
    for _ in 0..100 {
        written.push(cluster.set(VALUE_BYTES).await);
        assert_eq!(read(&mut fast, 1).await, written[written.len() - 1..]);
    }
    let for_slow = cluster.counts.page_bytes.load(Relaxed) - written.len() * VALUE_BYTES;
    assert!(for_slow < 2 * WATCH_WINDOW_BYTES as usize, "{for_slow} bytes");
    assert_eq!(read(&mut slow, written.len()).await, written);
    assert_eq!(cluster.counts.streams.load(Relaxed), 1);
}

#[tokio::test]
async fn a_revoked_token_ends_an_idle_watch_unless_the_client_has_a_new_token() {
    let cluster = Cluster::start(1);
    let client = cluster.client();
    let revoke = |token: &'static str| cluster.revoked.send_modify(|all| all.push(token.into()));
    client.set_token("old".into());
    let mut pages = watch_app(&client);
    cluster.set(1).await;
    read(&mut pages, 1).await;
    client.set_token("new".into());
    revoke("old");
    let revision = cluster.set(1).await;
    assert_eq!(read(&mut pages, 1).await, [revision]);
    cluster.until_waiting(1).await;
    revoke("new");
    assert_eq!(pages.next().await.unwrap().unwrap_err().code, ErrorCode::Unauthorized);
    cluster.until_waiting(0).await;
}
