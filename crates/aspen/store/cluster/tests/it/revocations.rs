//! Revocations against crashes, and against requests that are on their way.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aspen_api::cluster::{AddLearner, RevokeTokenKey};
use aspen_api::service::Origin;
use aspen_api::{ErrorCode, KeyValueStore, MemberId, Request, RequestFrame, RequestId, Response};
use aspen_auth::{Audience, Capability, Claims, Token, revocation_key};
use aspen_cluster::{CheckTokens, ClusterConfig, ClusterNode};
use bytes::Bytes;
use net_node::EntityKeypair;

use crate::client::answer;
use crate::mesh::{Mesh, TestCluster, addr, config, entity};
use crate::restart::copy;

#[tokio::test(start_paused = true)]
async fn a_member_that_crashes_and_restarts_without_a_quorum_remembers_a_revocation() {
    let issuer = EntityKeypair::from_seed([5; 32]);
    let audience = Audience::Bearer {};
    let may = vec![Capability::ClusterAdmin {}];
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let claims = Claims::root(issuer.entity_id(), audience, may, now, now + 3_600);
    let [revoked, valid] = ["revoked", "valid"]
        .map(|name| Token::sign(&issuer, claims.clone().named(name).unwrap()).unwrap());
    let cluster = TestCluster::formed(3).await;
    for node in cluster.nodes.values() {
        tokio::spawn(node.clone().follow_revocations());
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    let leader = &cluster.nodes[&cluster.leader().await];
    leader.store().set(revocation_key(&revoked.id()), Bytes::new()).await.unwrap();
    // No entry follows, and the age of a change causes a checkpoint only after a minute.
    tokio::time::sleep(Duration::from_secs(1)).await;
    for (n, disk) in &cluster.disks {
        let authorizer = Arc::new(CheckTokens::new(vec![issuer.entity_id()], true));
        let settings = ClusterConfig { authorizer, ..config(*n, Arc::new(copy(disk))) };
        let alone = ClusterNode::start(settings, Mesh::default().end(*n)).await.unwrap();
        tokio::time::sleep(Duration::from_secs(5)).await;
        let verdict = async |token: &Token| {
            let verified =
                alone.verify_token(Origin::Listener("http"), token.record().clone()).await;
            verified.map(drop).map_err(|error| error.code)
        };
        assert_eq!(verdict(&valid).await, Ok(()), "node {n}");
        assert_eq!(verdict(&revoked).await, Err(ErrorCode::Unauthorized), "node {n}");
    }
}

/// A request without a token, from the identity of node `from`.
async fn ask<R: Request>(node: &ClusterNode, from: u64, request: R) -> Result<R::Reply, ErrorCode> {
    let answer = answer(node, entity(from), RequestFrame::of(&request, RequestId::NONE, None));
    Response::<R::Reply>::decode(answer.await).unwrap().result.map_err(|error| error.code)
}

#[tokio::test(start_paused = true)]
async fn a_stolen_member_leaves_no_node_behind_that_it_has_added_or_is_adding() {
    let mut cluster = TestCluster::formed(1).await;
    for n in 2..=5 {
        cluster.start(n).await;
    }
    let leader = &cluster.nodes[&1];
    let add = |from, n| ask(leader, from, AddLearner { node_id: MemberId(n), addr: addr(n) });
    for n in 2..=4 {
        add(n - 1, n).await.unwrap();
    }
    let mut late = Box::pin(add(2, 5));
    let begun = tokio::time::timeout(Duration::from_micros(1), &mut late).await;
    assert!(begun.is_err(), "it waits for the answer of node 5");

    let revoke = RevokeTokenKey {
        keep_keys: vec![],
        should_expunge: false,
        key: entity(2),
        keep_before_ms: 0,
        keep_members: Vec::new(),
        is_dry_run: false,
        accepts_loss: false,
    };
    for n in 2..=4 {
        assert_eq!(ask(leader, 9, revoke.clone()).await, Err(ErrorCode::Conflict), "node {n}");
        leader.remove(MemberId(n)).await.unwrap();
    }
    assert_eq!(ask(leader, 9, revoke).await.unwrap().ended[0].count, 2, "the nodes 3 and 4");
    assert_eq!(late.await, Err(ErrorCode::Unauthorized));
    assert_eq!(add(1, 4).await, Err(ErrorCode::Conflict));
    assert_eq!(leader.cluster_state().nodes.len(), 1);
}
