//! The member's end of a watch stream, driven by hand: shared reads, credit, and clients that misbehave.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Wake, Waker};

use aspen_api::codec::Wire;
use aspen_api::kv::{ChangesResult, ReadChanges, ReadKey, WatchCommand, WatchPage};
use aspen_api::limits::{MAX_WATCHES_PER_CLIENT, WATCH_WINDOW_BYTES};
use aspen_api::service::{BoxFuture, Origin, Registry};
use aspen_api::testing::OpenGuard;
use aspen_api::{
    ApiError, ErrorCode, KeyValueStore, Prefix, Request, RequestFrame, RequestId, Response,
    Revision,
};
use aspen_kv::limits::MAX_UNSENT_WATCH_BYTES;
use aspen_kv::{KvService, MemoryStore, ReplicatedState, Store, serve_watches};
use bytes::Bytes;
use futures_channel::mpsc;
use futures_util::{FutureExt, StreamExt};

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

/// A stream over a store in memory. It runs only when it was woken, as a task would.
struct Stream {
    store: Store<Arc<MemoryStore>>,
    reads: Arc<AtomicUsize>,
    commands: mpsc::UnboundedSender<Bytes>,
    batches: mpsc::Receiver<Vec<Bytes>>,
    server: Option<BoxFuture<'static, ()>>,
    woken: Arc<Woken>,
}

impl Stream {
    fn new() -> Self {
        let memory = Arc::new(MemoryStore::new());
        let service = KvService { clients: memory.clone(), services: memory.clone() };
        let registry = Registry::new(Arc::new(OpenGuard)).with(service).unwrap();
        let reads = Arc::new(AtomicUsize::new(0));
        let count = reads.clone();
        let dispatch = move |frame| {
            count.fetch_add(1, Relaxed);
            registry.dispatch(Origin::Process, frame)
        };
        let (commands, received) = mpsc::unbounded();
        let (pages, batches) = mpsc::channel(0);
        let server = Some(serve_watches(dispatch, received.map(Ok::<_, ()>), pages).boxed());
        let woken = Arc::new(Woken(AtomicBool::new(true)));
        Self { store: Store(memory), reads, commands, batches, server, woken }
    }

    fn run(&mut self) {
        let waker = Waker::from(self.woken.clone());
        while self.woken.0.swap(false, Relaxed) {
            self.server.take_if(|it| it.poll_unpin(&mut Context::from_waker(&waker)).is_ready());
        }
    }

    fn send(&mut self, command: &WatchCommand) {
        self.commands.unbounded_send(command.to_bytes()).unwrap();
        self.run();
    }

    fn open(&mut self, id: u64, request: &impl Request, token: &'static str) {
        let request = RequestFrame::of(request, RequestId::NONE, Some(&token.into()));
        self.send(&WatchCommand::Open { id, request });
    }

    fn set(&mut self, key: &str, bytes: usize) -> Revision {
        let set = self.store.set(key.parse().unwrap(), vec![7; bytes]);
        let revision = set.now_or_never().unwrap().unwrap().revision;
        self.run();
        revision
    }

    /// Reads pages until none follow.
    fn pages(&mut self) -> Vec<WatchPage> {
        let mut pages = Vec::new();
        while let Some(Some(batch)) = self.batches.next().now_or_never() {
            pages.extend(batch.into_iter().map(|page| WatchPage::from_bytes(page).unwrap()));
            self.run();
        }
        pages
    }
}

fn watch(prefix: &str) -> ReadChanges {
    let prefix: Prefix = prefix.parse().unwrap();
    ReadChanges { wait_ms: 60_000, ..ReadChanges::since(prefix, Revision(1)) }
}

fn result(page: &WatchPage) -> Result<ChangesResult, ApiError> {
    Response::decode(page.response.clone()).unwrap().result
}

/// The revisions that one watch was told of.
fn revisions(pages: &[WatchPage], id: u64) -> Vec<Revision> {
    let own = pages.iter().filter(|page| page.ids.contains(&id));
    own.flat_map(|page| result(page).unwrap().changes).map(|change| change.revision).collect()
}

#[test]
fn watches_of_the_same_keys_and_token_share_a_read_and_a_message() {
    let mut stream = Stream::new();
    for id in 1..=250 {
        stream.open(id, &ReadChanges { limit: Some(1_000 + id as u32), ..watch("a/") }, "one");
    }
    stream.open(251, &watch("a/"), "another");
    stream.open(252, &watch("b/"), "one");
    stream.send(&WatchCommand::Close { id: 1 });
    assert_eq!(stream.reads.swap(0, Relaxed), 3);
    let revision = stream.set("a/x", 1);
    let pages = stream.pages();
    assert_eq!((pages.len(), stream.reads.load(Relaxed)), (2, 2));
    assert!((2..=251).all(|id| revisions(&pages, id) == [revision]));
    assert!(revisions(&pages, 1).is_empty() && revisions(&pages, 252).is_empty());
    (2..=252).for_each(|id| stream.send(&WatchCommand::Close { id }));
    assert!(stream.store.0.watchers().is_empty(), "a read ends with its last watch");
}

#[test]
fn a_watch_without_credit_pauses_alone_and_catches_up_from_the_history() {
    let mut stream = Stream::new();
    stream.open(1, &watch("a/"), "");
    stream.open(2, &watch("a/"), "");
    let mut written = Vec::new();
    let mut pages = Vec::new();
    for _ in 0..20 {
        written.push(stream.set("a/x", WATCH_WINDOW_BYTES as usize / 4));
        pages.extend(stream.pages());
        stream.send(&WatchCommand::Credit { id: 2, bytes: u32::MAX });
    }
    assert_eq!(
        (revisions(&pages, 1), revisions(&pages, 2)),
        (written[..4].to_vec(), written.clone())
    );
    stream.send(&WatchCommand::Credit { id: 1, bytes: WATCH_WINDOW_BYTES });
    assert_eq!(revisions(&stream.pages(), 1), written[4..]);
}

#[test]
fn a_client_that_does_not_read_holds_little_memory_and_misses_nothing() {
    let mut stream = Stream::new();
    let ids = 1..=12;
    let value_bytes = MAX_UNSENT_WATCH_BYTES / 2;
    ids.clone().for_each(|id| stream.open(id, &watch(&format!("{id}/")), ""));
    let written: Vec<_> =
        ids.clone().map(|id| stream.set(&format!("{id}/x"), value_bytes)).collect();
    assert!(stream.store.0.watchers().is_empty(), "reads end although no page can leave");
    let mut pages = Vec::new();
    while let Some(Some(batch)) = stream.batches.next().now_or_never() {
        assert!(batch.len() <= 2, "{} pages were held", batch.len());
        pages.extend(batch.into_iter().map(|page| WatchPage::from_bytes(page).unwrap()));
        stream.run();
    }
    assert!(ids.zip(written).all(|(id, revision)| revisions(&pages, id) == [revision]));
}

#[test]
fn a_bad_request_ends_its_watch_and_a_bad_command_ends_the_stream() {
    let mut stream = Stream::new();
    stream.open(1, &ReadKey::newest("a".parse().unwrap()), "");
    stream.send(&WatchCommand::Open { id: 2, request: "rubbish".into() });
    let pages = stream.pages();
    assert_eq!(result(&pages[0]).unwrap_err().code, ErrorCode::InvalidRequest);
    assert!(result(&pages[1]).is_err() && stream.server.is_some());
    stream.open(2, &watch("a/"), "");
    assert!(stream.server.is_none(), "a number was used twice");

    let mut stream = Stream::new();
    stream.commands.unbounded_send("rubbish".into()).unwrap();
    stream.run();
    assert!(stream.server.is_none());

    let mut stream = Stream::new();
    (1..=MAX_WATCHES_PER_CLIENT as u64).for_each(|id| stream.open(id, &watch("a/"), ""));
    assert!(stream.server.is_some());
    stream.open(u64::MAX, &watch("a/"), "");
    assert!(stream.server.is_none() && stream.store.0.watchers().is_empty(), "one watch too many");
}
