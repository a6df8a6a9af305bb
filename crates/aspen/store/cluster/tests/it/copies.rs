//! Old copies of a data folder, and the members that stop them.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::MemberId;
use aspen_cluster::disk::MemoryDisk;
use aspen_cluster::{CheckTokens, ClusterConfig, ClusterNode, Refused};

use crate::client::{get, put};
use crate::mesh::{TestCluster, addr, config};
use crate::restart::copy;

/// The members greet each other and note what they heard.
async fn settle() {
    tokio::time::sleep(Duration::from_secs(30)).await;
}

/// Voters 1 to 3, of which 1 is stopped, and a copy of its folder from when it ran alone.
async fn grown() -> (TestCluster, MemoryDisk) {
    let mut cluster = TestCluster::unformed(4).await;
    let first = cluster.nodes[&1].clone();
    first.init().await.unwrap();
    settle().await;
    let old = copy(&cluster.disks[&1]);
    for n in [2, 3] {
        first.add_learner(MemberId(n), addr(n)).await.unwrap();
    }
    first.change_membership(&[1, 2, 3].map(MemberId)).await.unwrap();
    settle().await;
    cluster.stop(1).await;
    (cluster, old)
}

/// A node with the need for tokens. It believes no unknown node.
async fn start_guarded(cluster: &TestCluster, n: u64, disk: &MemoryDisk) -> ClusterNode {
    let authorizer = Arc::new(CheckTokens::new(Vec::new(), true));
    let guarded = ClusterConfig { authorizer, ..config(n, Arc::new(disk.clone())) };
    let node = ClusterNode::start(guarded, cluster.mesh.end(n)).await.unwrap();
    cluster.mesh.attach(n, &node);
    node
}

async fn expect_no_refusal(node: &ClusterNode) {
    let refused = tokio::time::timeout(Duration::from_secs(30), node.refused()).await;
    assert!(refused.is_err(), "{refused:?}");
}

fn expect_reason(node: &ClusterNode, text: &str) {
    let reasons = node.health().reasons;
    assert!(reasons.iter().any(|it| it.text.contains(text)), "{reasons:?}");
}

async fn expect_refusal(node: &ClusterNode) {
    let refused = tokio::time::timeout(Duration::from_secs(30), node.refused()).await.unwrap();
    assert!(matches!(refused, Refused::Outdated(_)), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn a_founders_copy_is_refused_by_its_receipt_whatever_it_has_done_alone() {
    let (mut cluster, old) = grown().await;
    cluster.stop(2).await;
    cluster.stop(3).await;
    cluster.disks.insert(1, old.clone());
    let alone = cluster.start(1).await.clone();
    settle().await;
    for n in 0..50 {
        put(&alone, &format!("k{n}"), "v").await.unwrap();
    }
    alone.add_learner(MemberId(4), addr(4)).await.unwrap();
    settle().await;
    cluster.stop(1).await;
    let alone = start_guarded(&cluster, 1, &old).await;
    cluster.start(3).await;
    expect_refusal(&alone).await;
}

#[tokio::test(start_paused = true)]
async fn a_founders_copy_reports_a_member_that_has_no_receipt() {
    let (mut cluster, old) = grown().await;
    settle().await;
    let leader = cluster.leader().await;
    cluster.nodes[&leader].add_learner(MemberId(4), addr(4)).await.unwrap();
    settle().await;
    cluster.stop(2).await;
    cluster.stop(3).await;
    let alone = start_guarded(&cluster, 1, &old).await;
    settle().await;
    expect_reason(&alone, "node 4 calls as a member");
}

#[tokio::test(start_paused = true)]
async fn a_former_member_that_has_missed_its_removal_harms_no_health() {
    let mut cluster = TestCluster::formed(3).await;
    cluster.nodes[&1].record_token_keys().await.unwrap();
    settle().await;
    cluster.stop(3).await;
    cluster.nodes[&1].remove(MemberId(3)).await.unwrap();
    cluster.start(3).await;
    settle().await;
    for n in [1, 2] {
        assert_eq!(cluster.nodes[&n].health().reasons, []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_voters_copy_that_waits_for_a_welcome_is_refused_by_a_later_voter() {
    let mut cluster = TestCluster::unformed(4).await;
    let first = cluster.nodes[&1].clone();
    first.init().await.unwrap();
    first.add_learner(MemberId(2), addr(2)).await.unwrap();
    first.change_membership(&[1, 2].map(MemberId)).await.unwrap();
    settle().await;
    let old = copy(&cluster.disks[&2]);
    for n in [3, 4] {
        first.add_learner(MemberId(n), addr(n)).await.unwrap();
    }
    first.change_membership(&[1, 2, 3, 4].map(MemberId)).await.unwrap();
    settle().await;
    for n in [4, 2, 1] {
        cluster.stop(n).await;
    }
    cluster.disks.insert(2, old);
    expect_refusal(cluster.start(2).await).await;
}

#[tokio::test(start_paused = true)]
async fn restarts_make_no_copy_newer_and_its_refusal_leaves_space_for_the_true_folder() {
    let mut cluster = TestCluster::formed(3).await;
    settle().await;
    cluster.stop(3).await;
    let old = copy(&cluster.disks[&3]);
    // Only node 1 sees the next start, and the log stays as long as it is.
    cluster.stop(2).await;
    cluster.start(3).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    cluster.stop(1).await;
    cluster.stop(3).await;
    let newest = cluster.disks.insert(3, old).unwrap();
    for _ in 0..5 {
        cluster.start(3).await;
        cluster.stop(3).await;
    }
    cluster.start(1).await;
    cluster.start(2).await;
    expect_refusal(cluster.start(3).await).await;
    cluster.stop(3).await;
    cluster.disks.insert(3, newest);
    expect_no_refusal(cluster.start(3).await).await;
}

#[tokio::test(start_paused = true)]
async fn a_copy_without_a_majority_leaves_no_trace() {
    let mut cluster = TestCluster::formed(5).await;
    settle().await;
    cluster.stop(3).await;
    let old = copy(&cluster.disks[&3]);
    // Node 2 misses the next start.
    cluster.stop(2).await;
    cluster.start(3).await;
    settle().await;
    for n in [1, 3, 4, 5] {
        cluster.stop(n).await;
    }
    let newest = cluster.disks.insert(3, old).unwrap();
    cluster.start(2).await;
    expect_no_refusal(cluster.start(3).await).await;
    cluster.stop(3).await;
    cluster.disks.insert(3, newest);
    cluster.start(1).await;
    expect_no_refusal(cluster.start(3).await).await;
    put(&cluster.nodes[&cluster.leader().await], "k", "v").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_voters_of_a_copy_do_not_end_the_true_folder() {
    let (mut cluster, old) = grown().await;
    cluster.stop(2).await;
    cluster.stop(3).await;
    let newest = cluster.disks.insert(1, old).unwrap();
    let alone = cluster.start(1).await.clone();
    settle().await;
    for n in 0..50 {
        put(&alone, &format!("k{n}"), "v").await.unwrap();
    }
    alone.add_learner(MemberId(4), addr(4)).await.unwrap();
    alone.change_membership(&[1, 4].map(MemberId)).await.unwrap();
    settle().await;
    cluster.stop(1).await;
    cluster.disks.insert(1, newest);
    let first = cluster.start(1).await.clone();
    expect_no_refusal(&first).await;
    expect_reason(&first, "node 4 has followed another copy");
    cluster.start(2).await;
    expect_no_refusal(&first).await;
    put(&cluster.nodes[&cluster.leader().await], "k", "v").await.unwrap();
    // No majority is left to deny node 4, and its log is the longer one.
    cluster.stop(2).await;
    expect_no_refusal(&first).await;
    assert!(!cluster.nodes[&4].is_leader());
}

/// Node 2 is a learner of the copy, and a voter of the true folder. Nodes 3 and 4 are the reverse.
#[tokio::test(start_paused = true)]
async fn the_leader_of_a_copy_is_not_followed_by_the_learners_that_it_lists() {
    for was_larger in [false, true] {
        let mut cluster = TestCluster::unformed(4).await;
        let first = cluster.nodes[&1].clone();
        first.init().await.unwrap();
        for n in [2, 3, 4] {
            first.add_learner(MemberId(n), addr(n)).await.unwrap();
        }
        if was_larger {
            cluster.change_voters(&[1, 2].map(MemberId)).await;
            cluster.change_voters(&[MemberId(1)]).await;
            first.add_learner(MemberId(2), addr(2)).await.unwrap();
        }
        settle().await;
        cluster.stop(3).await;
        cluster.stop(4).await;
        let old = copy(&cluster.disks[&1]);
        cluster.change_voters(&[1, 2].map(MemberId)).await;
        put(&first, "k", "true").await.unwrap();
        cluster.stop(2).await;
        cluster.stop(1).await;

        let newest = cluster.disks.insert(1, old).unwrap();
        for n in [1, 3, 4] {
            cluster.start(n).await;
        }
        put(&cluster.nodes[&cluster.leader().await], "k", "copy").await.unwrap();
        // It draws more numbers than the true folder has.
        cluster.change_voters(&[MemberId(3)]).await;
        settle().await;
        cluster.change_voters(&[3, 4].map(MemberId)).await;
        settle().await;
        cluster.stop(1).await;
        cluster.disks.insert(1, newest);
        for n in [2, 1] {
            expect_no_refusal(cluster.start(n).await).await;
        }
        let leader = [1, 2].map(|n| &cluster.nodes[&n]).into_iter().find(|it| it.is_leader());
        assert_eq!(get(leader.unwrap(), "k").await.unwrap().as_deref(), Some("true"));
        expect_reason(&cluster.nodes[&2], "has followed another copy");
    }
}

#[tokio::test(start_paused = true)]
async fn a_learner_with_tokens_follows_the_next_leader_before_it_has_caught_up() {
    let mut cluster = TestCluster::unformed(3).await;
    let first = cluster.nodes[&1].clone();
    first.init().await.unwrap();
    // Several messages long, and the founder is the only member in all of them.
    for n in 0..8 {
        put(&first, &format!("k{n}"), &"v".repeat(16 << 10)).await.unwrap();
    }
    for n in [2, 3] {
        first.add_learner(MemberId(n), addr(n)).await.unwrap();
    }
    first.change_membership(&[1, 2, 3].map(MemberId)).await.unwrap();
    let disk = MemoryDisk::new();
    let mesh = cluster.mesh.clone();
    let new = ClusterNode::start(config(4, Arc::new(disk.clone())), mesh.end(4)).await.unwrap();
    mesh.attach(4, &new);
    let interrupt = async {
        while !new.is_initialized() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        mesh.cut(1, 4);
    };
    tokio::join!(first.add_learner(MemberId(4), addr(4)), interrupt).0.unwrap();
    assert_eq!(new.cluster_state().nodes.len(), 1, "it has only the first entries");
    new.shutdown().await;
    cluster.stop(1).await;
    let new = start_guarded(&cluster, 4, &disk).await;
    settle().await;
    assert_eq!(new.applied(), cluster.nodes[&cluster.leader().await].applied());
}

#[tokio::test(start_paused = true)]
async fn a_new_node_with_the_founders_number_does_not_take_the_founders_place() {
    let mut cluster = TestCluster::unformed(2).await;
    let first = cluster.nodes[&1].clone();
    first.init().await.unwrap();
    // Several messages long, and the founder is the only voter in all of them.
    for n in 0..8 {
        put(&first, &format!("k{n}"), &"v".repeat(16 << 10)).await.unwrap();
    }
    first.add_learner(MemberId(2), addr(2)).await.unwrap();
    cluster.change_voters(&[MemberId(2)]).await;
    cluster.stop(1).await;
    let leader = cluster.nodes[&cluster.leader().await].clone();
    let disk = MemoryDisk::new();
    let settings = || ClusterConfig { addr: addr(9), ..config(1, Arc::new(disk.clone())) };
    let new = ClusterNode::start(settings(), cluster.mesh.end(9)).await.unwrap();
    cluster.mesh.attach(9, &new);
    let interrupt = async {
        while !new.is_initialized() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        cluster.mesh.cut(2, 9);
    };
    tokio::join!(leader.add_learner(MemberId(1), addr(9)), interrupt).0.unwrap();
    settle().await;
    assert_eq!(new.cluster_state().nodes[0].addr, addr(1), "it has only the first entries");
    assert!(!new.is_leader());
    // No member in its log can vouch for the leader, and with tokens the secret is not enough.
    new.shutdown().await;
    let authorizer = Arc::new(CheckTokens::new(Vec::new(), true));
    let guarded = ClusterConfig { authorizer, ..settings() };
    let new = ClusterNode::start(guarded, cluster.mesh.end(9)).await.unwrap();
    cluster.mesh.attach(9, &new);
    cluster.mesh.heal();
    settle().await;
    assert_eq!(new.applied(), leader.applied());
}
