//! Folds on real logs.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use net_db::{DbError, Fold, FoldError, FoldOptions, Folded, NetDb, OnError, WriteToken};
use net_node::{EntityKeypair, MeshConfig, MeshNode, MeshSecret, PeerAddr};
use net_redex::{Event, Logs, LogsError, Settings, Storage};
use serde::{Deserialize, Serialize};

const LONG: Duration = Duration::from_secs(30);

/// How often each text was appended; the version is that of the program.
#[derive(Default, Serialize, Deserialize)]
struct Counts<const VERSION: u32>(BTreeMap<String, u64>);

impl<const VERSION: u32> Fold for Counts<VERSION> {
    const NAME: &str = "counts";
    const VERSION: u32 = VERSION;

    fn apply(&mut self, event: &Event) -> Result<(), FoldError> {
        let text = String::from_utf8_lossy(&event.data).into_owned();
        if text == "bad" {
            return Err(FoldError("it is bad".to_owned()));
        }
        *self.0.entry(text).or_default() += 1;
        Ok(())
    }
}

async fn join(seed: u8, other: Option<&MeshNode>) -> MeshNode {
    let bind = SocketAddr::new(Ipv4Addr::LOCALHOST.into(), 0);
    let keys = EntityKeypair::from_seed([seed; 32]);
    let config = MeshConfig::new(keys, MeshSecret::from_cookie("folds"), bind);
    let node = MeshNode::bind(MeshConfig { discovers: true, ..config }).unwrap();
    if let Some(other) = other {
        let position = PeerAddr::direct(other.entity_id(), other.local_addr());
        node.connect(&position).await.unwrap();
    }
    node
}

async fn node(seed: u8, folder: &Path, other: Option<&MeshNode>) -> (MeshNode, Storage) {
    let node = join(seed, other).await;
    let storage = match other {
        None => Storage::start_first(&node, &folder.join(seed.to_string())).await.unwrap(),
        Some(_) => Storage::start(&node, &folder.join(seed.to_string())).await.unwrap(),
    };
    (node, storage)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fold_continues_from_its_file_and_refuses_what_it_cannot_know() {
    let folder = tempfile::tempdir().unwrap();
    let (_node, storage) = node(1, folder.path(), None).await;
    let log = storage.logs().create("x", Settings::replicas(1)).await.unwrap();
    let file = Some(folder.path().join("counts"));
    let options = FoldOptions { file, ..FoldOptions::default() };
    let counts = Folded::<Counts<1>>::open(&log, options.clone()).await.unwrap();
    for _ in 0..3 {
        log.append(vec![b'a'; 3 << 20]).await.unwrap();
        log.append("a").await.unwrap();
    }
    counts.refresh().await.unwrap();
    counts.save().await.unwrap();
    drop(counts);
    log.append("a").await.unwrap();
    let again = Folded::<Counts<1>>::open(&log, options.clone()).await.unwrap();
    again.refresh().await.unwrap();
    assert_eq!(again.read(|counts| counts.0["a"]), 4);

    // A program with another form builds the state again while the log has all events, and says so otherwise.
    let newer = Folded::<Counts<2>>::open(&log, options.clone()).await.unwrap();
    newer.refresh().await.unwrap();
    assert_eq!(newer.read(|counts| counts.0["a"]), 4);
    log.trim(5).await.unwrap();
    let newer = loop {
        let newer = Folded::<Counts<2>>::open(&log, options.clone()).await.unwrap();
        match newer.refresh().await {
            Ok(()) => tokio::time::sleep(Duration::from_millis(20)).await,
            Err(error) => break error.to_string(),
        }
    };
    assert!(newer.contains("counts version 1") && newer.contains("counts version 2"), "{newer}");
    assert!(newer.contains("were dropped"), "{newer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_that_cannot_be_applied_stops_a_fold_or_is_listed() {
    let folder = tempfile::tempdir().unwrap();
    let (_node, storage) = node(1, folder.path(), None).await;
    let log = storage.logs().create("x", Settings::replicas(1)).await.unwrap();
    let strict = Folded::<Counts<1>>::open(&log, FoldOptions::default()).await.unwrap();
    let options = FoldOptions { on_error: OnError::Skip, ..FoldOptions::default() };
    let lenient = Folded::<Counts<1>>::open(&log, options).await.unwrap();
    for text in ["a", "bad", "a"] {
        log.append(text).await.unwrap();
    }
    let token = |seq| WriteToken::new(&log, seq);
    assert!(matches!(strict.wait_for(token(2), LONG).await, Err(DbError::Stopped { at: 1, .. })));
    assert!(matches!(lenient.wait_for(token(1), LONG).await, Err(DbError::Skipped(1))));
    lenient.wait_for(token(2), LONG).await.unwrap();
    let late = lenient.wait_for(token(3), Duration::ZERO).await;
    assert!(matches!(late, Err(DbError::Timeout { wanted: 3, reached: 3 })));
    let y = storage.logs().create("y", Settings::replicas(1)).await.unwrap();
    let other = lenient.wait_for(WriteToken::new(&y, 0), LONG).await;
    assert!(matches!(other, Err(DbError::WrongLog)));
    assert_eq!([&strict, &lenient].map(|fold| fold.read(|counts| counts.0["a"])), [1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn scenario_21_a_token_shows_a_write_on_another_node() {
    let folder = tempfile::tempdir().unwrap();
    let (first, one) = node(1, folder.path(), None).await;
    let (second, other) = node(2, folder.path(), Some(&first)).await;
    let one = NetDb::new(one.logs(), &first.entity_id());
    let other = NetDb::new(other.logs(), &second.entity_id());
    for number in 1..50 {
        let write = one.tasks().await.unwrap().create("ship it").await.unwrap();
        other.wait_for(write.token(), LONG).await.unwrap();
        let task = other.tasks().await.unwrap().find_unique(number).unwrap();
        assert_eq!((write.id, &task.title[..]), (number, "ship it"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_collections_are_restored_and_unknown_changes_harm_none() {
    let folder = tempfile::tempdir().unwrap();
    let (node, storage) = node(1, folder.path(), None).await;
    let db = NetDb::new(storage.logs(), &node.entity_id());
    let users = db.records::<String>("users").await.unwrap();
    for number in 0..10 {
        users.put(&number.to_string(), &"x".repeat(1_000_000)).await.unwrap();
    }
    let bundle = db.snapshot().await.unwrap();
    users.delete("3").await.unwrap();
    db.restore(&bundle).await.unwrap();
    assert_eq!(users.list("").unwrap().len(), 10);

    db.tasks().await.unwrap().create("a").await.unwrap();
    let log = storage.logs().open("db/tasks").await.unwrap();
    log.append_batch(vec!["?".into(); 5_000]).await.unwrap();
    db.tasks().await.unwrap().create("b").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_forgets_a_log_that_was_removed() {
    let folder = tempfile::tempdir().unwrap();
    let (_node, storage) = node(1, folder.path(), None).await;
    let logs = storage.logs();
    let file = Some(folder.path().join("counts"));
    let options = FoldOptions { file, ..FoldOptions::default() };
    for (text, count) in [("old", 5), ("new", 7)] {
        let log = logs.create("x", Settings::replicas(1)).await.unwrap();
        for _ in 0..count {
            log.append(text).await.unwrap();
        }
        let fold = Folded::<Counts<1>>::open(&log, options.clone()).await.unwrap();
        fold.refresh().await.unwrap();
        fold.save().await.unwrap();
        let expected = BTreeMap::from([(text.to_owned(), count)]);
        assert_eq!(fold.read(|counts| counts.0.clone()), expected);
        logs.remove("x").await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_collection_continues_after_its_nodes_were_away() {
    let folder = tempfile::tempdir().unwrap();
    let (first, on_first) = node(1, folder.path(), None).await;
    NetDb::new(on_first.logs(), &first.entity_id())
        .tasks()
        .await
        .unwrap()
        .create("a")
        .await
        .unwrap();
    let (second, on_second) = node(2, folder.path(), Some(&first)).await;
    let logs = on_second.logs().clone().with_timeout(Duration::from_millis(500));
    let db = NetDb::new(&logs, &second.entity_id());
    db.tasks().await.unwrap().create("b").await.unwrap();
    on_first.stop().await;
    first.shutdown().await;
    assert!(db.tasks().await.unwrap().create("meanwhile").await.is_err());
    let (_first, _on_first) = node(1, folder.path(), Some(&second)).await;
    while db.tasks().await.unwrap().refresh().await.is_err() {}
    assert_eq!(db.tasks().await.unwrap().create("c").await.unwrap().id, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn folds_and_collections_continue_after_a_recovery() {
    let folder = tempfile::tempdir().unwrap();
    let stop = async |(node, storage): (MeshNode, Storage)| {
        storage.stop().await;
        node.shutdown().await;
    };
    let left = node(1, folder.path(), None).await;
    let lost =
        [node(2, folder.path(), Some(&left.0)).await, node(3, folder.path(), Some(&left.0)).await];
    lost[0]
        .0
        .connect(&PeerAddr::direct(lost[1].0.entity_id(), lost[1].0.local_addr()))
        .await
        .unwrap();
    let names = ["sys/names", "x", "db/records/users"];
    for name in &names[1..] {
        left.1.logs().create(name, Settings::replicas(3)).await.unwrap();
    }
    // This node stores no logs, and reads more than the last copy has.
    let reader = join(4, Some(&lost[0].0)).await;
    let logs = Logs::new(&reader);
    let db = NetDb::new(&logs, &reader.entity_id());
    let users = db.records::<u32>("users").await.unwrap();
    let log = logs.open("x").await.unwrap();
    let options =
        FoldOptions { file: Some(folder.path().join("counts")), ..FoldOptions::default() };
    let counts = Folded::<Counts<1>>::open(&log, options.clone()).await.unwrap();
    users.put("ann", &1).await.unwrap();
    log.append("kept").await.unwrap();
    let is_whole = async |name| {
        let status = left.1.logs().status(name).await.unwrap();
        let whole = status.reachable().filter(|replica| replica.next == status.log.next);
        whole.count() == 3 && !status.log.manifest.is_changing()
    };
    let wait = async {
        while !(is_whole(names[0]).await && is_whole(names[1]).await && is_whole(names[2]).await) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(LONG, wait).await.unwrap();
    stop(left).await;
    let token = users.put("bob", &2).await.unwrap().token();
    log.append("lost").await.unwrap();
    counts.refresh().await.unwrap();
    counts.save().await.unwrap();
    for node in lost {
        stop(node).await;
    }

    let (left, on_left) = node(1, folder.path(), Some(&reader)).await;
    for name in names {
        on_left.logs().recover(name, left.node_id()).await.unwrap();
    }
    let from_file = Folded::<Counts<1>>::open(&log, options).await.unwrap();
    for fold in [counts, from_file] {
        fold.refresh().await.unwrap();
        assert_eq!(fold.read(|counts| counts.0.keys().cloned().collect::<Vec<_>>()), ["kept"]);
    }
    users.put("cy", &3).await.unwrap();
    let new = NetDb::new(on_left.logs(), &left.entity_id());
    for users in [&users, &new.existing_records::<u32>("users").await.unwrap()] {
        users.refresh().await.unwrap();
        let keys: Vec<String> = users.list("").unwrap().into_iter().map(|(key, _)| key).collect();
        assert_eq!(keys, ["ann", "cy"]);
    }
    let waited = db.wait_for(token, LONG).await;
    assert!(matches!(waited, Err(DbError::Log(LogsError::Lost { .. }))), "{waited:?}");
}
