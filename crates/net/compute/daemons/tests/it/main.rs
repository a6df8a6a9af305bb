//! Daemons on real nodes whose logs others write, remove and create again.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use net_blobs::BlobStorage;
use net_daemon::{DaemonError, Event, MeshDaemon, Outputs};
use net_daemons::{DaemonHost, DaemonInfo, Factory, HostOptions, NewDaemon};
use net_node::{EntityKeypair, MeshConfig, MeshNode, MeshSecret, PeerAddr};
use net_redex::{Position, Settings, Storage};

/// The first program that gets the event `hang` waits for the end of its test.
static HAS_HUNG: AtomicBool = AtomicBool::new(false);
static MAY_CONTINUE: OnceLock<()> = OnceLock::new();

/// Counts events, and panics at some.
#[derive(Default)]
struct Counter(u64);

impl MeshDaemon for Counter {
    fn process(&mut self, event: &Event<'_>, out: &mut Outputs) -> Result<(), DaemonError> {
        assert_ne!(event.data, b"crash");
        match event.data {
            b"error" => return Err("a bug".into()),
            b"junk" => return Err(DaemonError::DropEvent("no order".into())),
            _ => {}
        }
        if event.data == b"hang" && !HAS_HUNG.swap(true, Ordering::Relaxed) {
            MAY_CONTINUE.wait();
        }
        self.0 += 1;
        out.send(self.0.to_string());
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.to_le_bytes().into()
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), DaemonError> {
        self.0 = u64::from_le_bytes(state.try_into().unwrap());
        Ok(())
    }
}

struct Node {
    node: MeshNode,
    storage: Storage,
    _blobs: BlobStorage,
    host: DaemonHost,
}

impl Node {
    async fn start(seed: u8, folder: &Path, other: Option<&Self>) -> Self {
        let bind = SocketAddr::new(Ipv4Addr::LOCALHOST.into(), 0);
        let keys = EntityKeypair::from_seed([seed; 32]);
        let config = MeshConfig::new(keys, MeshSecret::from_cookie("daemons"), bind);
        let node = MeshNode::bind(MeshConfig { discovers: true, ..config }).unwrap();
        if let Some(Self { node: other, .. }) = other {
            let address = PeerAddr::direct(other.entity_id(), other.local_addr());
            node.connect(&address).await.unwrap();
        }
        let folder = folder.join(seed.to_string());
        let storage = match other {
            None => Storage::start_first(&node, &folder).await.unwrap(),
            Some(_) => Storage::start(&node, &folder).await.unwrap(),
        };
        let blobs = BlobStorage::start(&node, &folder.join("blobs")).await.unwrap();
        let factory: Factory = Arc::new(|| Box::new(Counter::default()));
        let natives = [("counter".to_owned(), factory)].into();
        let options = HostOptions { natives, ..HostOptions::default() };
        let host = DaemonHost::start(&node, storage.logs(), blobs.blobs(), options).unwrap();
        Self { node, storage, _blobs: blobs, host }
    }

    async fn run(&self, name: &str, output: &str, requires: Option<&str>) -> Result<(), String> {
        let new = NewDaemon {
            program: "native:counter".to_owned(),
            inputs: vec![format!("in/{name}")],
            output: Some(output.to_owned()),
            requires: requires.map(str::to_owned),
            ..NewDaemon::default()
        };
        self.host.daemons().run(name, new).await.map_err(|error| error.to_string())
    }

    async fn append(&self, log: &str, events: &[&'static str]) {
        let log = self.storage.logs().open(log).await.unwrap();
        log.append_batch(events.iter().map(|event| (*event).into()).collect()).await.unwrap();
    }

    /// Waits for so many events of a log.
    async fn read(&self, log: &str, count: usize) -> Vec<String> {
        let mut tail = self.storage.logs().open(log).await.unwrap().tail(Position::Start);
        let mut texts = Vec::new();
        while texts.len() < count {
            let event = tail.next().await.unwrap().unwrap();
            texts.push(String::from_utf8(event.data.into()).unwrap());
        }
        texts
    }

    async fn until(&self, name: &str, is_true: impl Fn(&DaemonInfo) -> bool) -> DaemonInfo {
        let begun = Instant::now();
        loop {
            assert!(begun.elapsed() < Duration::from_secs(60), "waited in vain for {name}");
            if let Ok(daemon) = self.host.daemons().show(name).await
                && is_true(&daemon)
            {
                return daemon;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn outputs_follow_what_others_append_and_each_daemon_has_a_log_of_its_own() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start(1, folder.path(), None).await;
    node.run("one", "totals", None).await.unwrap();
    assert!(node.run("one", "totals", None).await.unwrap_err().contains("already"));
    let refused = node.run("two", "totals", None).await.unwrap_err();
    assert!(refused.contains("daemon \"one\" writes"), "{refused}");
    node.append("in/one", &["a", "b"]).await;
    node.read("totals", 2).await;
    node.append("totals", &["hello", "3"]).await;
    node.append("in/one", &["c", "d"]).await;
    assert_eq!(node.read("totals", 6).await, ["1", "2", "hello", "3", "3", "4"]);

    node.storage.logs().create("notes", Settings::replicas(1)).await.unwrap();
    node.append("notes", &["hello"]).await;
    let refused = node.run("two", "notes", None).await.unwrap_err();
    assert!(refused.contains("did not write"), "{refused}");
    let refused = node.run("two", "more", Some("region:mars")).await.unwrap_err();
    assert!(refused.contains("requirement `region:mars`"), "{refused}");
    node.run("two", "more", None).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_daemon_stops_when_its_input_is_created_again_and_shows_where_it_crashes() {
    let folder = tempfile::tempdir().unwrap();
    let first = Node::start(1, folder.path(), None).await;
    let second = Node::start(2, folder.path(), Some(&first)).await;
    first.run("one", "totals", None).await.unwrap();
    first.append("in/one", &["a"; 5]).await;
    first.read("totals", 5).await;
    let logs = second.storage.logs();
    logs.remove("in/one").await.unwrap();
    logs.open_or_create("in/one", Settings::default()).await.unwrap();
    second.append("in/one", &["b"; 7]).await;
    let stopped = second.until("one", |daemon| daemon.phase == "stopped").await;
    assert!(stopped.reason.unwrap().contains("in/one was removed and created again"));
    second.host.daemons().start("one").await.unwrap();
    second.read("totals", 12).await;
    let running = first.until("one", |daemon| daemon.phase == "running").await;
    assert_eq!((&running.read, running.output_at), (&vec![7], 12));

    let nodes = [first.node.node_id(), second.node.node_id()];
    let next = nodes.into_iter().find(|node| running.host != Some(node.0)).unwrap();
    first.host.daemons().move_if_unchanged(running.clone(), next).await.unwrap();
    first.until("one", |daemon| daemon.host == Some(next.0) && daemon.phase == "running").await;
    let stale = first.host.daemons().stop_if_unchanged(running).await.unwrap_err();
    assert!(stale.to_string().contains("moved"), "{stale}");
    first.append("in/one", &["c", "crash", "c"]).await;
    let is_meant = |daemon: &DaemonInfo| {
        daemon.reason.as_ref().is_some_and(|reason| reason.starts_with("event 8 of in/one: "))
    };
    first.until("one", is_meant).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn daemons_stop_when_a_merge_gives_their_logs_names_to_other_logs() {
    let folder = tempfile::tempdir().unwrap();
    let server = Node::start(1, folder.path(), None).await;
    let laptop = Node::start(2, folder.path(), None).await;
    server.run("same", "of-server", None).await.unwrap();
    for name in ["in/reads", "in/unread", "out/writes"] {
        server.storage.logs().create(name, Settings::default()).await.unwrap();
    }
    for name in ["reads", "same", "unread", "writes"] {
        laptop.run(name, &format!("out/{name}"), None).await.unwrap();
        laptop.until(name, |daemon| daemon.phase == "running").await;
    }
    for name in ["reads", "writes"] {
        laptop.append(&format!("in/{name}"), &["a"]).await;
        laptop.read(&format!("out/{name}"), 1).await;
    }
    let address = PeerAddr::direct(server.node.entity_id(), server.node.local_addr());
    laptop.node.connect(&address).await.unwrap();
    laptop.storage.logs().merge(server.node.node_id(), false).await.unwrap();

    laptop.append("in/writes", &["b"]).await;
    for (name, log) in [("reads", "in/reads"), ("unread", "in/unread"), ("writes", "out/writes")] {
        let stopped = server.until(name, |daemon| daemon.phase == "stopped").await;
        assert!(stopped.reason.as_ref().unwrap().contains(log), "{stopped:?}");
    }
    let listed = server.host.daemons().list().await.unwrap();
    let names: Vec<&str> = listed.iter().map(|daemon| &*daemon.name).collect();
    assert_eq!(names, ["reads", "same", "unread", "writes"]);
    let output = server.storage.logs().open("out/writes").await.unwrap();
    assert_eq!(output.end().await, Ok(0));
    server.host.daemons().start("writes").await.unwrap();
    server.read("out/writes", 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_end_the_move_from_a_hung_host_either_way() {
    let folder = tempfile::tempdir().unwrap();
    let first = Node::start(1, folder.path(), None).await;
    first.run("one", "totals", None).await.unwrap();
    first.append("in/one", &["hang"]).await;
    first.until("one", |_| HAS_HUNG.load(Ordering::Relaxed)).await;
    let second = Node::start(2, folder.path(), Some(&first)).await;
    let daemons = first.host.daemons();
    let force = first.host.interventions();
    let to = second.node.node_id();
    let results = [
        daemons.move_to("one", to).await,
        force.kill_migration("one", to).await,
        force.force_cutover("one", to).await,
        daemons.move_to("one", to).await,
        force.force_cutover("one", to).await,
    ];
    MAY_CONTINUE.set(()).unwrap();
    assert_eq!(
        results.each_ref().map(Result::is_ok),
        [true, true, false, true, true],
        "{results:?}"
    );
    first.until("one", |daemon| daemon.host == Some(to.0) && first.host.hosted().is_empty()).await;
    first.append("in/one", &["a"]).await;
    assert_eq!(first.read("totals", 2).await, ["1", "2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_named_error_drops_an_event_and_a_rewind_handles_all_events_again() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start(1, folder.path(), None).await;
    let daemons = node.host.daemons();
    node.run("one", "totals", None).await.unwrap();
    node.append("in/one", &["a", "junk", "b"]).await;
    node.until("one", |daemon| daemon.dropped == 1 && daemon.lag == Some(0)).await;
    let refused = daemons.rewind("one", vec![4]).await.unwrap_err();
    assert!(refused.to_string().contains("from 0 to 3"), "{refused}");
    daemons.rewind("one", vec![0]).await.unwrap();
    assert_eq!(node.read("totals", 4).await, ["1", "2", "1", "2"]);

    node.append("in/one", &["error", "c"]).await;
    let crashed = node.until("one", |daemon| daemon.crashes_at == Some(3)).await;
    assert_eq!((crashed.dropped, crashed.read), (1, vec![3]));
    daemons.rewind("one", vec![4]).await.unwrap();
    assert_eq!(node.read("totals", 5).await[4], "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_in_a_crash_loop_halts_no_resize_and_a_group_is_rewound_as_a_whole() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start(1, folder.path(), None).await;
    let daemons = node.host.daemons();
    let scale = async |replicas| {
        daemons.scale("one", replicas, None).await.unwrap();
        node.until("one", |daemon| !daemon.is_scaling).await;
    };
    node.run("one", "totals", None).await.unwrap();
    scale(2).await;
    node.append("in/one", &["a", "error", "a"]).await;
    node.until("one/1", |daemon| daemon.phase == "crash loop").await;
    scale(3).await;
    node.append("in/one", &["a"; 3]).await;
    node.read("totals", 4).await;

    scale(2).await;
    daemons.rewind("one", vec![2]).await.unwrap();
    let mut again = node.read("totals", 8).await.split_off(4);
    again.sort();
    assert_eq!(again, ["1", "1", "2", "2"]);
}
