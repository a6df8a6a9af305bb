//! Nodes that stop, start, split and join while all of them create logs and write: what was acknowledged stays
//! readable by its log's name, or its log is listed beside the one that has the name.

use std::collections::BTreeMap;
use std::time::Duration;

use net_redex::{Log, Position, Settings};
use net_sim::SimRng;

use crate::mesh::{Mesh, read, texts};

const NODES: usize = 5;
const NAMES: [&str; 4] = ["a", "b", "c", "d"];
/// Time that a writer has for an event.
const WAIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Events that were acknowledged, by the ids of their logs.
type Written = BTreeMap<String, Vec<String>>;

/// Appends an event to a log of a name, which is created if there is none.
async fn write(mesh: &Mesh, at: usize, name: &str, event: String, written: &mut Written) {
    let logs = mesh.member(at).storage.logs().clone().with_timeout(WAIT_TIMEOUT);
    let appended = async {
        let log: Log = logs.open_or_create(name, Settings::default()).await.ok()?;
        log.append(event.clone()).await.ok()?;
        Some(log.id().to_owned())
    };
    if let Some(id) = appended.await {
        written.entry(id).or_default().push(event);
    }
}

async fn storm(seed: u64) {
    let mut rng = SimRng::new(seed, "storm");
    let mut mesh = Mesh::start(2).await;
    let mut written = Written::new();
    for number in 0..40 {
        let at = rng.below(NODES as u64) as usize;
        let is_running = mesh.members.get(at).is_some_and(Option::is_some);
        match rng.below(10) {
            0 if is_running && mesh.members.iter().flatten().count() > 1 => mesh.stop(at).await,
            1..4 if !is_running => mesh.start_member(at).await,
            _ if is_running => {
                let name = NAMES[rng.below(NAMES.len() as u64) as usize];
                write(&mesh, at, name, format!("{number}"), &mut written).await;
            }
            _ => {}
        }
    }
    for at in 0..NODES {
        if mesh.members.get(at).is_none_or(Option::is_none) {
            mesh.start_member(at).await;
        }
    }
    assert!(!written.is_empty());
    for (id, events) in written {
        let log = loop {
            let logs = mesh.member(0).storage.logs();
            match logs.open(&id).await {
                Ok(log) if log.end().await.is_ok() => break log,
                _ => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        };
        let found = read(&log, Position::Start).await;
        let found = texts(&found);
        assert!(events.iter().all(|event| found.contains(&&event[..])), "{events:?} {found:?}");
        let (listed, _) = mesh.member(0).storage.logs().list().await.unwrap();
        let log = listed.iter().find(|log| log.manifest.id == id).unwrap();
        let named = mesh.member(0).storage.logs().open(&log.manifest.name).await.unwrap();
        let faults = mesh.member(0).storage.faults().join(" ");
        assert!(named.id() == id || faults.contains("two meshes have met"), "{faults}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_acknowledged_disappears_in_a_mesh_that_comes_and_goes() {
    storm(1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test mesh-storms"]
async fn nor_with_other_seeds() {
    for seed in 2..30 {
        storm(seed).await;
    }
}
