//! The links between the servers of a cluster. A link is one streaming call of the mesh.
//!
//! Either server may dial. If both do at once, the call of the lower node id stays.
//!
//! Invariants: only members are linked; the subscriptions of a server are known only while its link lives; the
//! task that reads a link waits for no client.

mod frame;

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use aspen_api::Revision;
use bytes::Bytes;
use frame::{Fields, Received};
pub(crate) use frame::{Frame, Target};
use futures_util::future::join_all;
use net_node::{CallContext, NodeId, RpcFailure, RpcSender, RpcStream, ServeError, Served};
use net_types::{Backoff, lock};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::limits::{MAX_LINK_BYTES, SYNC_TIMEOUT};
use crate::message::Message;
use crate::outbox::Outbox;
use crate::router::{Location, Subscription};
use crate::server::{Addresses, Server};

const SERVICE: &str = "aspen.nats";
const LINK: &str = "link";
/// Returns once the server knows the streams of a revision.
const AWAIT_STREAMS: &str = "await-streams";
/// Bytes in one item of the call. A frame may span several.
const CHUNK_BYTES: usize = 64 << 10;
/// Pauses between two dials of a member. A server that starts dials the others itself.
const DIAL_PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));

pub(crate) struct Link {
    pub(crate) node: NodeId,
    pub(crate) outbox: Outbox,
    /// Where the other server's clients connect.
    pub(crate) addresses: OnceLock<Addresses>,
    asked: AtomicU64,
    synced: watch::Sender<u64>,
}

impl Link {
    pub(crate) fn send(&self, frame: &Frame<'_>) {
        self.outbox.write(|out| frame.encode(out));
    }

    /// Sends a message, and returns how many bytes wait now.
    pub(crate) fn forward<'a>(
        &self,
        message: Message<'_>,
        may_reroute: bool,
        targets: impl Iterator<Item = Target<'a>>,
    ) -> usize {
        self.outbox.write(|out| frame::encode_message(message, may_reroute, targets, out))
    }

    async fn sync(&self) {
        let mut number = 0;
        self.outbox.write(|out| {
            // Under the lock of the outbox, so that the numbers leave in their order.
            number = self.asked.fetch_add(1, Relaxed) + 1;
            Frame::Sync(number).encode(out);
        });
        let mut synced = self.synced.subscribe();
        tokio::select! {
            _ = synced.wait_for(|synced| *synced >= number) => {}
            () = self.outbox.closed() => {}
        }
    }
}

/// Waits until the other servers know all subscriptions of this one, but not for a server that is silent.
pub(crate) async fn sync(server: &Server) {
    let links = server.router.links();
    let _ = timeout(SYNC_TIMEOUT, join_all(links.iter().map(|link| link.sync()))).await;
}

/// The same for the streams of a revision, which this server must know too.
pub(crate) async fn await_streams(server: &Server, revision: Revision) {
    let ask = async |link: Arc<Link>| {
        let client = server.site.mesh.client(SERVICE).at(link.node).deadline(SYNC_TIMEOUT);
        let _: Result<(), _> = client.call(AWAIT_STREAMS, &revision.0).await;
    };
    tokio::join!(
        server.catalog.reached(revision),
        join_all(server.router.links().into_iter().map(ask))
    );
}

/// The members that this server dials, or has a link with that it has dialled.
#[derive(Default)]
pub(crate) struct Dials(Mutex<BTreeSet<NodeId>>);

/// Answers the calls of other servers until the result is dropped.
pub(crate) fn serve(server: &Arc<Server>) -> Result<Served, ServeError> {
    let linking = server.clone();
    let waiting = server.clone();
    let service = server.site.mesh.service(SERVICE).unlisted().on(Some(server.site.pool.clone()));
    let service = service.duplex(LINK, move |context: CallContext, input, output| {
        let server = linking.clone();
        async move {
            let is_member = server.site.member.member_entities().contains(&context.entity);
            let is_preferred = context.peer < server.site.mesh.node_id();
            if is_member && (is_preferred || !lock(&server.dials.0).contains(&context.peer)) {
                run(&server, context.peer, Bytes::new(), input, output).await;
            }
            Ok::<(), RpcFailure>(())
        }
    });
    let service = service.unary(AWAIT_STREAMS, move |_, revision: u64| {
        let server = waiting.clone();
        async move {
            server.catalog.reached(Revision(revision)).await;
            Ok::<(), RpcFailure>(())
        }
    });
    service.start()
}

/// Keeps a link to each member that serves NATS. Never returns.
pub(crate) async fn keep(server: Arc<Server>) {
    let mut tasks = JoinSet::new();
    let mut known = HashMap::new();
    loop {
        let change = server.site.member.members_change();
        let mut members = server.site.member.member_nodes();
        members.retain(|node| *node != server.site.mesh.node_id());
        for node in &members {
            known.entry(*node).or_insert_with(|| tasks.spawn(keep_one(server.clone(), *node)));
        }
        for (node, task) in known.extract_if(|node, _| !members.contains(node)) {
            task.abort();
            lock(&server.dials.0).remove(&node);
        }
        let removed =
            server.router.links().into_iter().filter(|link| !members.contains(&link.node));
        removed.for_each(|link| link.outbox.close());
        change.await;
        while tasks.try_join_next().is_some() {}
    }
}

/// Returns once this server knows the subscriptions of all members, or has waited for long enough. A client
/// that came earlier would publish to too few subscribers.
pub(crate) async fn established(server: &Server) {
    let mut changes = server.links_changed.subscribe();
    let all = async {
        while server.router.links().len() + 1 < server.site.member.member_nodes().len() {
            let _ = changes.changed().await;
        }
    };
    let _ = timeout(SYNC_TIMEOUT, all).await;
    sync(server).await;
}

async fn keep_one(server: Arc<Server>, node: NodeId) {
    let mut backoff = Backoff::new(DIAL_PAUSES);
    loop {
        if let Some(link) = server.router.links().into_iter().find(|link| link.node == node) {
            link.outbox.closed().await;
            backoff.reset();
        } else {
            lock(&server.dials.0).insert(node);
            if dial(&server, node).await.is_some() {
                backoff.reset();
            }
            lock(&server.dials.0).remove(&node);
        }
        sleep(backoff.pause()).await;
    }
}

/// Runs a link until it ends. `None` if the member has not accepted one.
async fn dial(server: &Arc<Server>, node: NodeId) -> Option<()> {
    let mesh = &server.site.mesh;
    let accepted = async {
        let (output, mut input) = mesh.client(SERVICE).at(node).duplex(LINK).await.ok()?;
        Some((input.next().await?.ok()?, input, output))
    };
    let (first, input, output) = mesh.while_alive(node, accepted).await??;
    run(server, node, first, input, output).await;
    Some(())
}

/// The state of a link that only its reader has. Dropping it ends the link.
struct Reader<'a> {
    server: &'a Server,
    link: Arc<Link>,
    /// By their ids at the other server.
    subscriptions: HashMap<u64, Arc<Subscription>>,
}

impl Drop for Reader<'_> {
    fn drop(&mut self) {
        self.link.outbox.close();
        self.server.router.remove_link(&self.link);
        self.subscriptions.values().for_each(|it| self.server.router.forget_remote(it));
        self.server.links_changed.send_replace(());
    }
}

async fn run(
    server: &Server,
    node: NodeId,
    first: Bytes,
    mut input: RpcStream<Bytes>,
    mut output: RpcSender<Bytes>,
) {
    let link = Arc::new(Link {
        node,
        outbox: Outbox::new(MAX_LINK_BYTES, Arc::default()),
        addresses: OnceLock::new(),
        asked: AtomicU64::new(0),
        synced: watch::Sender::new(0),
    });
    let Addresses { tcp, websocket } = &server.opened.wait().await.addresses;
    link.send(&Frame::Hello { tcp, websocket });
    let mut reader = Reader { server, link: link.clone(), subscriptions: HashMap::new() };
    server.router.add_link(&link);

    let receive = async {
        let mut buffer = first.to_vec();
        loop {
            let mut frames = Fields(&buffer);
            while let Some(frame) = frames.bytes() {
                reader.handle(frame);
            }
            buffer.drain(..buffer.len() - frames.0.len());
            let Some(Ok(chunk)) = input.next().await else { return };
            buffer.extend_from_slice(&chunk);
        }
    };
    let send = async {
        loop {
            let bytes = Bytes::from(std::mem::take(&mut link.outbox.take().await.bytes));
            for chunk in bytes.chunks(CHUNK_BYTES) {
                if output.send(&bytes.slice_ref(chunk)).await.is_err() {
                    return;
                }
            }
        }
    };
    // A task of its own, since each poll of this wait would take the lock of the mesh.
    let mesh = server.site.mesh.clone();
    let mut absence = JoinSet::new();
    absence.spawn(async move { mesh.while_alive(node, std::future::pending::<()>()).await });
    tokio::select! {
        biased;
        () = receive => {}
        () = send => {}
        () = link.outbox.closed() => {}
        _ = absence.join_next() => {}
    }
}

impl Reader<'_> {
    fn handle(&mut self, frame: &[u8]) {
        let router = &self.server.router;
        match frame::decode(frame) {
            Some(Received::Message { message, may_reroute, targets }) => {
                router.receive(message, may_reroute, targets.targets());
            }
            Some(Received::Control(Frame::Hello { tcp, websocket })) => {
                let _ = self
                    .link
                    .addresses
                    .set(Addresses { tcp: tcp.to_owned(), websocket: websocket.to_owned() });
                self.server.links_changed.send_replace(());
            }
            Some(Received::Control(Frame::Subscribe { id, owner, filter, queue })) => {
                let location = Location::Remote(self.link.clone(), id);
                let new = Subscription {
                    id: router.next_id(),
                    filter: filter.into(),
                    queue: queue.into(),
                    owner,
                    location,
                    resumption: OnceLock::new(),
                };
                router.subscribe(self.subscriptions.entry(id).insert_entry(Arc::new(new)).get());
            }
            Some(Received::Control(Frame::Unsubscribe { id })) => {
                self.subscriptions.remove(&id).inspect(|it| router.forget_remote(it));
            }
            Some(Received::Control(Frame::Resumable { id, resumption })) => {
                self.subscriptions.get(&id).map(|it| it.resumption.set(resumption.into()));
            }
            Some(Received::Control(Frame::Sync(number))) => self.link.send(&Frame::Synced(number)),
            Some(Received::Control(Frame::Synced(number))) => {
                self.link.synced.send_replace(number);
            }
            // A newer version may have further kinds.
            None => tracing::debug!(node = %self.link.node, "ignored a frame of a NATS server"),
        }
    }
}
