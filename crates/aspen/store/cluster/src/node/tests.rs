//! Parts of a node alone: one voter on a disk in memory, without a network.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::kv::{Consistency, ReadKey, Transact, WriteOperation};
use aspen_api::{ErrorCode, Key, Level, MemberId};
use aspen_kv::{Command, HistoryPolicy, Reply};
use bytes::Bytes;
use net_disk::{Disk, MemoryDisk};
use net_log::WriterDrive;

use super::config::ClusterConfig;
use super::handle::{ClusterNode, Parts};
use crate::disk_space::{DiskSpace, QuorumSpace};
use crate::runtime::Blocking;
use crate::testing::{HeldDisk, HeldFiles, NullTransport, addr};

fn config(disk: Arc<dyn Disk>) -> ClusterConfig {
    ClusterConfig {
        writer: WriterDrive::Task(Arc::new(|| Duration::ZERO)),
        blocking: Blocking::Inline,
        ..ClusterConfig::new(MemberId(1), addr(1), disk)
    }
}

async fn start(config: ClusterConfig) -> ClusterNode {
    let node = ClusterNode::start(config, Arc::new(NullTransport)).await.unwrap();
    node.init().await.unwrap();
    node
}

async fn alone() -> ClusterNode {
    start(config(Arc::new(MemoryDisk::new()))).await
}

fn set(key: &Key) -> Command {
    let write = WriteOperation::set(key.clone(), Bytes::from_static(b"v"));
    Command::Transact { request: Transact::always([write]) }
}

#[tokio::test(start_paused = true)]
async fn what_a_proposer_refuses_is_not_proposed() {
    let node = alone().await;
    let Parts { replica, condition, .. } = &*node.0;
    let key = Key::new("k").unwrap();
    let proposals = || replica.proposer.proposals.load(std::sync::atomic::Ordering::Relaxed);
    let before = proposals();
    condition.disk_space.set(QuorumSpace { own: DiskSpace::Scarce, is_majority_full: false });
    let refused = replica.proposer.commit(set(&key), None).await.unwrap_err();
    assert_eq!((refused.code, proposals()), (ErrorCode::DiskFull, before));
    condition.disk_space.set(QuorumSpace::default());
    let written = replica.proposer.commit(set(&key), None).await.unwrap();
    assert!(matches!(written, Reply::Transact { .. }), "{written:?}");
    assert_eq!(proposals(), before + 1);
    node.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_reader_confirms_leadership_for_linearizable_reads_alone() {
    let node = alone().await;
    let reader = &node.0.replica.reader;
    let key = Key::new("k").unwrap();
    node.0.replica.proposer.commit(set(&key), None).await.unwrap();
    for (consistency, rounds) in [(Consistency::Stale, 0), (Consistency::Linearizable, 1)] {
        let before = reader.barrier.rounds();
        let found = reader.answer(consistency, &ReadKey::newest(key.clone())).await.unwrap();
        assert!(found.item.is_some());
        assert_eq!(reader.barrier.rounds() - before, rounds, "{consistency:?}");
    }
    node.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_lone_member_raises_the_level_to_its_own() {
    let node = alone().await;
    let consensus = &node.0.consensus;
    while consensus.applied.level() < Level::TOP {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(node.0.members.next_level(), None);
    node.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn upkeep_ends_with_the_node() {
    let node = alone().await;
    let upkeep = Arc::downgrade(&node.0.upkeep);
    node.shutdown().await;
    assert!(net_types::lock(&node.0.upkeep.tasks).is_empty());
    assert_eq!(upkeep.strong_count(), 1, "no task holds it");
}

#[tokio::test(start_paused = true)]
async fn a_read_that_fails_during_maintenance_is_no_damage() {
    let files = HeldFiles::default();
    let history = HistoryPolicy { age: Some(Duration::from_secs(8)), ..HistoryPolicy::default() };
    let disk = Arc::new(HeldDisk::new(files.clone()));
    let node = start(ClusterConfig { history, state_cache_bytes: 0, ..config(disk) }).await;
    let key = Key::new("k").unwrap();
    for _ in 0..2 {
        node.0.replica.proposer.commit(set(&key), None).await.unwrap();
    }
    node.snapshot().await.unwrap();
    let Parts { upkeep, consensus, .. } = &*node.0;
    // Nothing else reads meanwhile.
    let mut tasks = std::mem::take(&mut *net_types::lock(&upkeep.tasks));
    tasks.shutdown().await;
    files.fail(true);
    assert!(upkeep.maintain().await.is_some(), "it is tried again");
    assert!(files.failed() > 0);
    assert_eq!(consensus.store.damage(), None);
    files.fail(false);
    node.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_leader_drops_the_old_versions_of_systems_and_keeps_those_of_users() {
    let node = start(config(Arc::new(MemoryDisk::new()))).await;
    for key in ["k", "k", "_sys:row", "_sys:row"] {
        node.0.replica.proposer.commit(set(&Key::new(key).unwrap()), None).await.unwrap();
    }
    let versions = || {
        let view = node.0.consensus.store.view().unwrap();
        (view.header().users.versions, view.header().systems.versions)
    };
    tokio::time::sleep(aspen_kv::limits::SYSTEM_HISTORY_AGE - Duration::from_secs(1)).await;
    assert_eq!(versions(), (1, 1));
    tokio::time::sleep(aspen_kv::limits::SYSTEM_HISTORY_AGE / 3).await;
    assert_eq!(versions(), (1, 0));
    node.shutdown().await;
}
