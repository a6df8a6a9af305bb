//! Data folders that come back from a backup, or run twice.

use std::fs;
use std::time::Duration;

use net_redex::{Manifest, Position, Settings, Storage};
use serde_json::Value;

use crate::mesh::{Mesh, copy_folder, read, texts, until};

fn starts(mesh: &Mesh, at: usize) -> Value {
    serde_json::from_slice(&fs::read(mesh.folder(at).join("starts")).unwrap()).unwrap()
}

fn own_mark(mesh: &Mesh, at: usize) -> Value {
    starts(mesh, at)["own"].as_array().unwrap().last().unwrap().clone()
}

/// Waits until a node has written down a mark of another one, or a later mark.
async fn remembers(mesh: &Mesh, at: usize, of: usize, mark: &Value) {
    until("a greeting", async || {
        let known = &starts(mesh, at)["peers"][mesh.id(of).to_string()][0];
        known["run"] == mark["run"] && known["step"].as_u64() >= mark["step"].as_u64()
    })
    .await;
}

async fn three() -> Mesh {
    let mesh = Mesh::start(3).await;
    mesh.logs(0).create("x", Settings::replicas(3)).await.unwrap().append("a").await.unwrap();
    mesh.wait_for_replicas(0, "x", 3).await;
    mesh.wait_for_replicas(0, "sys/names", 3).await;
    mesh
}

async fn content(mesh: &Mesh, at: usize) -> String {
    texts(&read(&mesh.log(at, "x").await, Position::Start).await).join(",")
}

/// Nodes 0 and 1 acknowledge an event. Node 1 then comes back from a backup, and meets node 2 first.
async fn pay_and_restore(mut mesh: Mesh) {
    mesh.stop(2).await;
    mesh.log(0, "x").await.append("paid").await.unwrap();
    mesh.stop(0).await;
    mesh.stop(1).await;
    copy_folder(&mesh.folder(9), &mesh.folder(1));
    mesh.start_member(1).await;
    mesh.start_member(2).await;
    until("the warning", async || mesh.has_fault(1, "is older than the node")).await;
    // The mark stays across a restart.
    mesh.stop(1).await;
    mesh.start_member(1).await;
    let logs = mesh.logs(2).clone().with_timeout(Duration::from_secs(4));
    assert!(logs.open("x").await.unwrap().append("other").await.is_err());
    mesh.start_member(0).await;
    mesh.wait_for_replicas(0, "x", 3).await;
    for at in 0..3 {
        assert!(content(&mesh, at).await.ends_with("paid"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_a_stopped_node_does_not_vote_until_it_has_caught_up() {
    let mut mesh = three().await;
    mesh.stop(1).await;
    copy_folder(&mesh.folder(1), &mesh.folder(9));
    mesh.start_member(1).await;
    remembers(&mesh, 2, 1, &own_mark(&mesh, 1)).await;
    pay_and_restore(mesh).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nor_does_a_backup_of_a_running_node() {
    let mut mesh = three().await;
    // The copy has the node's present run, at its first step. Only the steps tell that it is old.
    mesh.stop(1).await;
    copy_folder(&mesh.folder(1), &mesh.folder(9));
    mesh.start_member(1).await;
    fs::copy(mesh.folder(1).join("starts"), mesh.folder(9).join("starts")).unwrap();
    let copied = own_mark(&mesh, 9);
    mesh.log(0, "x").await.append("b").await.unwrap();
    until("a step", async || own_mark(&mesh, 1) != copied).await;
    remembers(&mesh, 2, 1, &own_mark(&mesh, 1)).await;
    pay_and_restore(mesh).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_from_before_a_log_had_grown_does_not_continue_alone() {
    let mut mesh = Mesh::start(1).await;
    mesh.logs(0).create("x", Settings::default()).await.unwrap().append("a").await.unwrap();
    mesh.stop(0).await;
    copy_folder(&mesh.folder(0), &mesh.folder(9));
    for at in 0..3 {
        mesh.start_member(at).await;
    }
    mesh.wait_for_replicas(0, "x", 3).await;
    mesh.wait_for_replicas(0, "sys/names", 3).await;
    mesh.log(0, "x").await.append("paid").await.unwrap();
    mesh.stop(0).await;
    copy_folder(&mesh.folder(9), &mesh.folder(0));
    mesh.start_alone(0).await;
    mesh.log(0, "x").await.append("other").await.unwrap();
    for at in 1..3 {
        mesh.member(0).node.connect(&mesh.address(at)).await.unwrap();
    }
    until("the warning", async || mesh.has_fault(0, "diverged/x-")).await;
    mesh.wait_for_replicas(1, "x", 3).await;
    for at in 0..3 {
        assert_eq!(content(&mesh, at).await, "a,paid");
    }
}

/// Without the memories of peers, two leaders can write different events in one term.
#[tokio::test(flavor = "multi_thread")]
async fn replicas_that_differ_in_the_same_term_find_out() {
    let mut mesh = Mesh::start(1).await;
    mesh.logs(0).create("x", Settings::replicas(1)).await.unwrap();
    mesh.stop(0).await;
    copy_folder(&mesh.folder(0), &mesh.folder(9));
    for (at, text) in [(8, "paid"), (7, "other")] {
        copy_folder(&mesh.folder(9), &mesh.folder(0));
        mesh.start_member(0).await;
        mesh.log(0, "x").await.append(text).await.unwrap();
        mesh.stop(0).await;
        copy_folder(&mesh.folder(0).join("logs/x"), &mesh.folder(at));
    }
    let members = [0, 1, 2].map(|at| mesh.id(at));
    for (at, copy) in [(0, 7), (1, 7), (2, 8)] {
        let address = mesh.folder(at).join("logs/x");
        fs::create_dir_all(&address).unwrap();
        copy_folder(&mesh.folder(copy), &address);
        let manifest = address.join("log.json");
        let mut log: Value = serde_json::from_slice(&fs::read(&manifest).unwrap()).unwrap();
        (log["members"], log["settings"]["replicas"]) = (members.to_vec().into(), 3.into());
        fs::write(manifest, log.to_string()).unwrap();
    }
    mesh.start_member(0).await;
    mesh.start_member(1).await;
    mesh.log(0, "x").await.append("last").await.unwrap();
    mesh.start_member(2).await;
    until("the warning", async || mesh.has_fault(2, "differed from the others")).await;
    assert_eq!(content(&mesh, 2).await, "other,last");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_copy_of_the_only_replica_waits_for_a_recovery() {
    let mut mesh = three().await;
    let log = mesh.logs(0).create("one", Settings::replicas(1)).await.unwrap();
    log.append("a").await.unwrap();
    let holder = mesh.logs(0).holders("one").await.unwrap()[0];
    let at = (0..3).find(|at| mesh.id(*at) == holder.0).unwrap();
    let other = (at + 1) % 3;
    mesh.stop(at).await;
    copy_folder(&mesh.folder(at), &mesh.folder(9));
    mesh.start_member(at).await;
    mesh.log(other, "one").await.append("paid").await.unwrap();
    remembers(&mesh, other, at, &own_mark(&mesh, at)).await;
    mesh.stop(at).await;
    copy_folder(&mesh.folder(9), &mesh.folder(at));
    mesh.start_member(at).await;
    until("the advice", async || mesh.has_fault(at, "aspen log recover one")).await;
    let log = mesh.log(other, "one").await;
    assert!(log.append("other").await.unwrap_err().to_string().contains("log recover one"));
    mesh.logs(other).recover("one", holder).await.unwrap();
    assert!(log.append("other").await.unwrap() > 1_000_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_replica_of_a_log_that_syncs_later_continues_after_a_crash() {
    let mut mesh = Mesh::start(1).await;
    let settings = Settings::replicas(1).sync_after(Duration::from_millis(100));
    mesh.logs(0).create("x", settings).await.unwrap().append("a").await.unwrap();
    mesh.stop(0).await;
    fs::write(mesh.folder(0).join("logs/x/open"), "").unwrap();
    mesh.start_member(0).await;
    assert_eq!(mesh.log(0, "x").await.append("b").await, Ok(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_of_an_older_version_is_refused_before_any_file_changes() {
    let mesh = Mesh::start(1).await;
    let folder = tempfile::tempdir().unwrap();
    let address = folder.path().join("logs/x");
    fs::create_dir_all(&address).unwrap();
    let manifest = Manifest { format: 1, id: "11".repeat(16), ..Manifest::default() };
    fs::write(address.join("log.json"), serde_json::to_vec(&manifest).unwrap()).unwrap();
    let refused = Storage::start(&mesh.member(0).node, folder.path()).await.err().unwrap();
    assert!(refused.to_string().contains("an older version"), "{refused}");
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
}
