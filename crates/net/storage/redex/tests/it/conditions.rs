//! What operators want of the nodes, as it counts for logs.

use std::time::Duration;

use net_node::NodeId;
use net_reconcile::{Action, Conditions, Freeze, Outcome, Service};
use net_redex::{ADMIN_LOG, LogsError, Settings};
use net_types::UnixMillis;

use crate::mesh::Mesh;

const FOREVER: UnixMillis = UnixMillis(u64::MAX);

/// Waits until a node has done something as it should, and returns it.
async fn action(mesh: &Mesh, is_meant: impl Fn(&Action) -> bool) -> Action {
    // All nodes of these tests share it.
    let reconciler = &mesh.options.reconciler;
    let mut changes = reconciler.watch_actions();
    loop {
        if let Some(action) = reconciler.actions().into_iter().find(&is_meant) {
            return action;
        }
        changes.changed().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_gets_no_other_replicas_while_the_mesh_is_frozen() {
    let mut mesh = Mesh::start(1).await;
    let log = mesh.member(0).storage.logs().create("x", Settings::default()).await.unwrap();
    let reconciler = mesh.options.reconciler.clone();
    let freeze = Freeze { reason: "test".to_owned(), by: "ann".to_owned(), until: FOREVER };
    reconciler.set_conditions(Conditions { freeze: Some(freeze), ..Conditions::default() });
    mesh.start_member(1).await;
    mesh.start_member(2).await;
    let is_move = |it: &Action| it.what == "move replicas";
    // The node says so of the first of its logs.
    action(&mesh, |it| is_move(it) && it.outcome == Outcome::Frozen).await;
    assert_eq!(log.status().await.unwrap().log.manifest.members.len(), 1);
    reconciler.set_conditions(Conditions::default());
    let is_done = |it: &Action| is_move(it) && it.outcome == Outcome::Done;
    let done = action(&mesh, |it| is_done(it) && it.subject == "log x").await;
    assert_eq!(done.reason, "the log has 1 of 3 replicas, and there are new nodes");
    assert_eq!(log.status().await.unwrap().log.manifest.members.len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_in_maintenance_leads_no_log_that_others_have() {
    let mesh = Mesh::start(3).await;
    let logs = mesh.member(0).storage.logs();
    let mut all = Vec::new();
    for name in ["a", "b", "c", "d"] {
        let log = logs.create(name, Settings::replicas(3)).await.unwrap();
        log.append("1").await.unwrap();
        all.push(log);
    }
    for at in [0, 1, 0] {
        let own = NodeId(mesh.id(at));
        let service = Service::Maintenance { until: FOREVER };
        let nodes = [(own, service)].into();
        mesh.options.reconciler.set_conditions(Conditions { nodes, ..Conditions::default() });
        let undelivered = mesh.member(at).storage.undelivered();
        while !undelivered().is_empty() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        for log in &all {
            log.append("2").await.unwrap();
            assert_ne!(log.status().await.unwrap().log.leader, Some(own.0));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_admin_log_keeps_all_events() {
    let mesh = Mesh::start(1).await;
    let logs = mesh.member(0).storage.logs();
    let short = Settings { keep_events: 1, ..Settings::default() };
    let log = logs.create(ADMIN_LOG, short).await.unwrap();
    log.append_batch(vec!["a".into(), "b".into()]).await.unwrap();
    assert_eq!(log.status().await.unwrap().log.manifest.settings.keep_events, 0);
    assert!(matches!(log.trim(1).await, Err(LogsError::Denied(_))));
    assert!(matches!(logs.remove(ADMIN_LOG).await, Err(LogsError::Denied(_))));
    assert!(matches!(logs.remove(log.id()).await, Err(LogsError::Denied(_))));
    assert_eq!(log.append("c").await, Ok(2));
}
