//! Logs within the quotas of their teams.

use bytes::Bytes;
use net_disk::{DiskQuotas, TeamId};
use net_redex::{LogsError, Position, Settings};

use crate::mesh::{Mesh, read, until};

/// More than any quota of any disk.
const ALL: u64 = 1 << 60;

/// Starts a member again with disk quotas.
async fn with_quotas(mesh: &mut Mesh, at: usize) -> DiskQuotas {
    mesh.stop(at).await;
    mesh.options.disk_quotas = DiskQuotas::with_quotas(mesh.folder(at));
    mesh.start_member(at).await;
    std::mem::take(&mut mesh.options.disk_quotas)
}

/// Needs a segment of its own.
fn large_event() -> Bytes {
    vec![7; 5 << 20].into()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_quota_refuses_events_and_logs_of_its_team_alone() {
    let mut mesh = Mesh::start(1).await;
    let disk_quotas = with_quotas(&mut mesh, 0).await;
    let create =
        async |team, name| mesh.logs(0).for_team(team).create(name, Settings::replicas(1)).await;
    let own = create(Some("a"), "own").await.unwrap();
    let team = TeamId::of("a");
    own.append(large_event()).await.unwrap();
    assert!(disk_quotas.used(team) > 5 << 20, "{}", disk_quotas.used(team));

    disk_quotas.count(team, 0, ALL);
    assert!(matches!(own.append(large_event()).await, Err(LogsError::QuotaExceeded(_))));
    assert!(matches!(create(Some("a"), "more").await, Err(LogsError::QuotaExceeded(_))));
    assert_eq!(read(&own, Position::Start).await.len(), 1);
    for (team, name) in [(Some("b"), "other"), (None, "of-no-team")] {
        create(team, name).await.unwrap().append(large_event()).await.unwrap();
    }
    assert!(disk_quotas.used(TeamId::of("logs of administrators")) > 5 << 20);

    // A restart begins a segment, as a vote or a trim can. The team must not fill it.
    mesh.stop(0).await;
    mesh.options.disk_quotas = disk_quotas.clone();
    mesh.start_member(0).await;
    let own = mesh.log(0, "own").await;
    assert!(matches!(own.append("small").await, Err(LogsError::QuotaExceeded(_))));

    disk_quotas.count(team, ALL, 0);
    assert_eq!(own.append(large_event()).await, Ok(1));
    mesh.logs(0).remove("own").await.unwrap();
    until("the space of a removed log returns", async || disk_quotas.used(team) == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_with_a_full_quota_stays_behind_says_so_and_catches_up() {
    let mut mesh = Mesh::start(3).await;
    let logs = mesh.logs(0).for_team(Some("a"));
    logs.create("x", Settings::replicas(3)).await.unwrap();
    mesh.wait_for_replicas(0, "x", 3).await;
    // A restart leaves the lead to another member.
    mesh.stop(2).await;
    let log = mesh.log(0, "x").await;
    log.append(large_event()).await.unwrap();
    mesh.options.disk_quotas = DiskQuotas::with_quotas(mesh.folder(2));
    let disk_quotas = mesh.options.disk_quotas.clone();
    let team = TeamId::of("a");
    disk_quotas.count(team, 0, ALL);
    mesh.start_member(2).await;
    until("the fault", async || mesh.has_fault(2, "this replica stays behind")).await;
    let status = log.status().await.unwrap();
    assert!(status.replicas.iter().any(|replica| replica.role == "quota full"), "{status:?}");
    assert_eq!(read(&mesh.log(2, "x").await, Position::Start).await.len(), 1);

    disk_quotas.count(team, ALL, 0);
    let has_all =
        async || log.status().await.is_ok_and(|it| it.replicas.iter().all(|it| it.next == 1));
    until("the replica has caught up", has_all).await;
    until("the fault ends", async || !mesh.has_fault(2, "stays behind")).await;
}
