//! Stopping and starting again, on disks that kept everything or were damaged.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aspen_api::cluster::HealthCheck;
use aspen_api::kv::{Consistency, ReadKey, ReadResult};
use aspen_api::{ErrorCode, KeyValueStore, MemberId, RequestFrame, RequestId, Response};
use aspen_auth::{Audience, Capability, Claims, Token, revocation_key};
use aspen_cluster::disk::{Disk, FolderLock, FsDisk, LockError, MemoryDisk};
use aspen_cluster::log::{LogError, WriterDrive};
use aspen_cluster::{
    Blocking, CheckTokens, CheckpointPolicy, ClusterConfig, ClusterNode, Refused, StartError,
};
use bytes::Bytes;
use net_node::EntityKeypair;

use crate::client::{answer, get, key, keys, put};
use crate::mesh::{Mesh, TestCluster, addr, config, entity, until};

#[tokio::test(start_paused = true)]
async fn a_restarted_node_holds_what_it_held_and_leads_again() {
    let mut cluster = TestCluster::formed(1).await;
    for n in 0..40 {
        put(&cluster.nodes[&1], &format!("k{n:02}"), "v").await.unwrap();
    }
    for round in 0..3 {
        cluster.stop(1).await;
        cluster.start(1).await;
        assert_eq!(cluster.leader().await, 1);
        let node = cluster.nodes[&1].clone();
        until(|| node.can(HealthCheck::Readable).then_some(())).await;
        assert_eq!(keys(&node, Consistency::Linearizable).await.len(), 40 + round);
        put(&node, &format!("round{round}"), "v").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_restarts_has_to_be_elected_again() {
    for count in [1, 3] {
        let mut cluster = TestCluster::formed(count).await;
        put(&cluster.nodes[&1], "a", "1").await.unwrap();
        let term = cluster.nodes[&1].raft_metrics().term;
        for n in 1..=count {
            cluster.stop(n).await;
        }
        // The leader starts before anyone else could be elected.
        for n in 1..=count {
            cluster.start(n).await;
        }
        assert!(!cluster.nodes[&1].is_leader());
        let leader = cluster.leader().await;
        assert!(cluster.nodes[&leader].raft_metrics().term > term);
    }
}

#[tokio::test(start_paused = true)]
async fn a_whole_cluster_restarts() {
    let mut cluster = TestCluster::formed(3).await;
    put(&cluster.nodes[&1], "a", "1").await.unwrap();
    for n in 1..=3 {
        cluster.stop(n).await;
    }
    for n in 1..=3 {
        cluster.start(n).await;
    }
    let leader = cluster.leader().await;
    assert_eq!(get(&cluster.nodes[&leader], "a").await.unwrap().as_deref(), Some("1"));
}

#[tokio::test(start_paused = true)]
async fn rows_in_memory_are_written_out_once_they_are_many_bytes() {
    let checkpoint = CheckpointPolicy { memory_bytes: 32 << 10, ..CheckpointPolicy::default() };
    let disk = Arc::new(MemoryDisk::default());
    let settings = ClusterConfig { checkpoint, ..config(1, disk.clone()) };
    let mesh = Mesh::default();
    let node = ClusterNode::start(settings.clone(), mesh.end(1)).await.unwrap();
    node.init().await.unwrap();
    let value = "v".repeat(1_000);
    for _ in 0..3 {
        let before = node.raft_metrics().last_applied_index;
        for n in 0..40 {
            put(&node, &format!("k{n:02}"), &value).await.unwrap();
        }
        until(|| (node.raft_metrics().snapshot_index > before).then_some(())).await;
    }
    let text = crate::client::metrics(&node);
    let begun = text.lines().find_map(|line| line.strip_prefix("aspen_checkpoints_total "));
    let begun: u64 = begun.unwrap().parse().unwrap();
    assert!((3..=9).contains(&begun), "one for each 32 KiB, not one for each write: {begun}");
    node.shutdown().await;
    drop(node);
    let node = ClusterNode::start(settings, mesh.end(1)).await.unwrap();
    assert_eq!(keys(&node, Consistency::Stale).await.len(), 40);
}

#[tokio::test(start_paused = true)]
async fn a_restart_reads_a_bounded_part_of_the_log() {
    let checkpoint = CheckpointPolicy {
        memory_bytes: 32 << 10,
        kept_bytes: 8 << 10,
        ..CheckpointPolicy::default()
    };
    let settings = ClusterConfig { checkpoint, ..config(1, Arc::new(MemoryDisk::default())) };
    let node = ClusterNode::start(settings, Mesh::default().end(1)).await.unwrap();
    node.init().await.unwrap();
    for n in 0..40 {
        put(&node, &format!("k{n:02}"), &"v".repeat(1_000)).await.unwrap();
    }
    // Entries have a kilobyte each, and ten thousand would be kept by number.
    until(|| (node.raft_metrics().purged_index > Some(20)).then_some(())).await;
}

#[tokio::test(start_paused = true)]
async fn rolling_restarts_lose_nothing_that_was_acknowledged() {
    let mut cluster = TestCluster::formed(3).await;
    let mut written = 0;
    for round in 0..6 {
        let leader = cluster.leader().await;
        for _ in 0..10 {
            put(&cluster.nodes[&leader], &format!("k{written:03}"), "v").await.unwrap();
            written += 1;
        }
        let n = round % 3 + 1;
        cluster.stop(n).await;
        cluster.leader().await;
        cluster.start(n).await;
        cluster.settle().await;
    }
    for node in cluster.nodes.values() {
        assert_eq!(keys(node, Consistency::Stale).await.len(), written);
    }
}

fn content(disk: &dyn Disk, name: &str) -> Vec<u8> {
    let file = disk.open(name).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    file.read_at(&mut bytes, 0).unwrap();
    bytes
}

fn copy_files(from: &dyn Disk, to: &dyn Disk) {
    for name in from.list().unwrap() {
        let bytes = content(from, &name);
        to.create(&name, bytes.len() as u64).unwrap().write_at(&bytes, 0).unwrap();
    }
}

/// What the disk of a node holds now.
pub(crate) fn copy(disk: &MemoryDisk) -> MemoryDisk {
    let copied = MemoryDisk::new();
    copy_files(disk, &copied);
    for name in ["log", "state"] {
        copy_files(&*disk.folder(name).unwrap(), &*copied.folder(name).unwrap());
    }
    copied
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_a_folder_is_refused_though_its_node_had_not_restarted_since() {
    for does_the_other_restart in [false, true] {
        let mut cluster = TestCluster::formed(3).await;
        let backup = copy(&cluster.disks[&2]);
        cluster.stop(3).await;
        for n in 0..10 {
            put(&cluster.nodes[&1], &format!("k{n}"), "v").await.unwrap();
        }
        // The members greet each other and note what they heard.
        tokio::time::sleep(Duration::from_secs(30)).await;
        cluster.stop(2).await;
        if does_the_other_restart {
            cluster.stop(1).await;
            cluster.start(1).await;
        }
        let disk = cluster.disks.insert(2, backup).unwrap();
        let refused = cluster.start(2).await.refused().await;
        assert!(matches!(refused, Refused::Outdated(_)), "{refused}");
        cluster.stop(2).await;
        cluster.disks.insert(2, disk);
        cluster.start(2).await;
        let leader = cluster.leader().await;
        assert_eq!(get(&cluster.nodes[&leader], "k9").await.unwrap().as_deref(), Some("v"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_without_its_log_elects_no_voter_that_never_met_it() {
    for has_joined in [false, true] {
        let mut cluster = TestCluster::unformed(3).await;
        let first = cluster.nodes[&1].clone();
        let disk = cluster.disks[&2].clone();
        first.init().await.unwrap();
        let before = content(&disk, "member");
        let early_copy = async {
            while has_joined && content(&disk, "member") == before {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            copy(&disk)
        };
        let (empty, added) =
            tokio::join!(biased; early_copy, first.add_learner(MemberId(2), addr(2)));
        added.unwrap();
        cluster.stop(2).await;
        first.add_learner(MemberId(3), addr(3)).await.unwrap();
        first.change_membership(&[1, 2, 3].map(MemberId)).await.unwrap();
        cluster.stop(3).await;
        cluster.start(2).await;
        while put(&first, "k", "v").await.is_err() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        cluster.stop(2).await;
        cluster.stop(1).await;
        cluster.disks.insert(2, empty);
        cluster.start(3).await;
        cluster.start(2).await;
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert!(!cluster.nodes[&3].is_leader() && !cluster.nodes[&2].is_initialized());
        cluster.start(1).await;
        let refused = cluster.nodes[&2].refused().await;
        assert!(matches!(refused, Refused::Outdated(_)), "{refused}");
        let leader = cluster.leader().await;
        assert_eq!(get(&cluster.nodes[&leader], "k").await.unwrap().as_deref(), Some("v"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_former_member_returns_only_with_its_folder() {
    let mut cluster = TestCluster::formed(3).await;
    let first = cluster.nodes[&1].clone();
    first.remove(MemberId(3)).await.unwrap();
    cluster.stop(3).await;
    let disk = cluster.disks.remove(&3).unwrap();
    cluster.start(3).await;
    let error = first.add_learner(MemberId(3), addr(3)).await.unwrap_err();
    assert!(error.message.contains("key of a former member"), "{error}");
    cluster.stop(3).await;
    cluster.disks.insert(3, disk);
    cluster.start(3).await;
    first.add_learner(MemberId(3), addr(3)).await.unwrap();
    assert!(first.has_caught_up(MemberId(3)).await);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_has_not_applied_a_revocation_yet_does_not_accept_the_token() {
    let issuer = EntityKeypair::from_seed([5; 32]);
    let audience = Audience::Bearer {};
    let may = vec![Capability::ClusterAdmin {}];
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let claims = Claims::root(issuer.entity_id(), audience, may, now, now + 3_600);
    let token = Token::sign(&issuer, claims).unwrap();
    let start = async |disk: &MemoryDisk| {
        let settings = ClusterConfig {
            authorizer: Arc::new(CheckTokens::new(vec![issuer.entity_id()], true)),
            // A new leader needs some time for its first entry.
            writer: WriterDrive::Task(Arc::new(|| Duration::from_millis(50))),
            ..config(1, Arc::new(disk.clone()))
        };
        ClusterNode::start(settings, Mesh::default().end(1)).await.unwrap()
    };
    let read = async |node: &ClusterNode| {
        let request = ReadKey::newest(key("k"));
        let frame = RequestFrame::of(&request, RequestId::NONE, Some(token.record()));
        let answer = answer(node, entity(99), frame).await;
        Response::<ReadResult>::decode(answer).unwrap().result.map_err(|error| error.code)
    };
    let disk = MemoryDisk::new();
    let node = start(&disk).await;
    node.init().await.unwrap();
    assert!(read(&node).await.is_ok());
    node.store().set(revocation_key(&token.id()), Bytes::new()).await.unwrap();
    // As a loss of power leaves it: the log holds what the state's files do not.
    let disk = copy(&disk);
    node.shutdown().await;
    let node = start(&disk).await;
    loop {
        match read(&node).await {
            Err(ErrorCode::Unauthorized) => break,
            refused => assert!(refused.is_err(), "it was revoked"),
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// What a node says to the token of an administrator that a key has signed.
async fn verdict(node: &ClusterNode, issuer: &EntityKeypair) -> Result<(), ErrorCode> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let all = vec![Capability::ClusterAdmin {}];
    let claims = Claims::root(issuer.entity_id(), Audience::Bearer {}, all, now, now + 3_600);
    let token = Token::sign(issuer, claims).unwrap();
    let origin = aspen_api::service::Origin::Listener("http");
    node.verify_token(origin, token.record().clone()).await.map(drop).map_err(|error| error.code)
}

#[tokio::test(start_paused = true)]
async fn a_member_without_a_quorum_accepts_the_keys_that_it_has_and_refuses_no_others() {
    let [former, outsider] = [5, 6].map(|seed| EntityKeypair::from_seed([seed; 32]));
    let mut cluster = TestCluster::formed(2).await;
    let leader = cluster.leader().await;
    let row = key(&format!("_sys:token-key/{}", former.entity_id()));
    // The key of node 9, added at time 0 by no other key, and without a name.
    cluster.nodes[&leader].store().set(row, Bytes::from_static(&[9, 0, 0, 0])).await.unwrap();
    cluster.stop(3 - leader).await;
    cluster.stop(leader).await;
    cluster.start(leader).await;
    let node = cluster.nodes[&leader].clone();
    assert_eq!(verdict(&node, &former).await, Err(ErrorCode::ServiceUnavailable));
    tokio::spawn(node.clone().follow_token_keys());
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!(verdict(&node, &former).await, Ok(()));
    assert_eq!(verdict(&node, &outsider).await, Err(ErrorCode::ServiceUnavailable));
    cluster.start(3 - leader).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!(verdict(&node, &outsider).await, Err(ErrorCode::Unauthorized));
}

/// Settings of a node on the file system, in real time.
fn real(path: &std::path::Path) -> ClusterConfig {
    ClusterConfig {
        writer: WriterDrive::Thread,
        blocking: Blocking::Pool,
        ..config(1, Arc::new(FsDisk::open(path).unwrap()))
    }
}

async fn start_real(path: &std::path::Path) -> Result<ClusterNode, StartError> {
    ClusterNode::start(real(path), Mesh::default().end(1)).await
}

async fn filled(path: &std::path::Path) {
    let node = start_real(path).await.unwrap();
    node.init().await.unwrap();
    for n in 0..20 {
        put(&node, &format!("k{n:02}"), "v").await.unwrap();
    }
    node.shutdown().await;
}

#[tokio::test]
async fn a_node_on_the_file_system_keeps_its_data() {
    let dir = tempfile::tempdir().unwrap();
    filled(dir.path()).await;
    let node = start_real(dir.path()).await.unwrap();
    assert_eq!(keys(&node, Consistency::Stale).await.len(), 20);
    node.shutdown().await;
}

#[tokio::test]
async fn a_second_user_of_a_data_folder_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let _held = FolderLock::acquire(dir.path()).unwrap();
    assert!(matches!(FolderLock::acquire(dir.path()), Err(LockError::Held)));
}

#[tokio::test]
async fn a_damaged_log_is_refused_by_name() {
    let dir = tempfile::tempdir().unwrap();
    filled(dir.path()).await;
    let log = FsDisk::open(dir.path().join("log")).unwrap();
    let first = log.list().unwrap().into_iter().filter(|n| n.ends_with(".seg")).min().unwrap();
    log.open(&first).unwrap().write_at(b"damage", 400).unwrap();
    let refused = start_real(dir.path()).await.err().unwrap();
    assert!(matches!(refused, StartError::Log(LogError::Corrupt { .. })), "{refused}");
}

#[tokio::test]
async fn a_log_without_its_newest_file_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_real(dir.path()).await.unwrap();
    node.init().await.unwrap();
    let log = FsDisk::open(dir.path().join("log")).unwrap();
    let segments = || log.list().unwrap().into_iter().filter(|name| name.ends_with(".seg"));
    while segments().count() < 3 {
        put(&node, "k", &"v".repeat(10_000)).await.unwrap();
    }
    put(&node, "k", "v").await.unwrap();
    node.shutdown().await;
    log.remove(&segments().max().unwrap()).unwrap();
    let refused = start_real(dir.path()).await.err().unwrap();
    assert!(matches!(refused, StartError::Log(LogError::Outdated { .. })), "{refused}");
}

#[tokio::test]
async fn the_log_of_another_node_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    filled(dir.path()).await;
    let other = ClusterConfig { addr: addr(2), ..real(dir.path()) };
    let refused = ClusterNode::start(other, Mesh::default().end(2)).await.err().unwrap();
    assert!(matches!(refused, StartError::Log(LogError::Foreign)), "{refused}");
}

#[tokio::test]
async fn damaged_state_is_refused_by_name() {
    let dir = tempfile::tempdir().unwrap();
    filled(dir.path()).await;
    let disk = FsDisk::open(dir.path()).unwrap();
    let file = disk.folder("state").unwrap().open("manifest").unwrap();
    file.write_at(&[0x55; 9], 12).unwrap();
    let refused = start_real(dir.path()).await.err().unwrap();
    assert!(refused.to_string().contains("manifest is damaged at byte 12"), "{refused}");
}
