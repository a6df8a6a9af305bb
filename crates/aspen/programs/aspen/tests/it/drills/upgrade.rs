//! The drill with two builds: this one, and the one that `releases/next.patch` makes of it. That build has a
//! migrated table and a new request.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use aspen_api::{ApiError, ErrorCode, KeyValueStore, Kind, Needs, family, request};
use aspen_client::{Client, ClientOptions};
use tempfile::TempDir;

use super::cluster::{Cluster, NODES, Shells};
use super::harness::{Drill, StopOnDrop};
use super::retry;
use crate::installed::installed;
use crate::process::ticket;

request! {
    /// The request of the next build. It returns the new field of a hook's cursor.
    pub struct GetCursorOrigin {
        /// The hook.
        pub name: String [64],
    }
    number: family::HOOK, 63;
    reply: u8;
    kind: |_| Kind::Local;
    needs: |_| Needs::Admin("test an upgrade");
}

/// The values of that field: the stored row has the old layout, or the new one.
const CONVERTED: u8 = 1;
const STORED: u8 = 2;

fn client(cluster: &Cluster) -> Client {
    let token = aspen_client::token_from(&cluster.root_token()).unwrap().record().clone();
    let options = ClientOptions { token: Some(token), ..ClientOptions::default() };
    Client::connect(&ticket(&cluster.data(1)), options).unwrap()
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Runtime::new().unwrap().block_on(work)
}

fn cursor_origin(cluster: &Cluster) -> Result<u8, ApiError> {
    block_on(async { client(cluster).send(GetCursorOrigin { name: "probe".into() }).await })
}

/// Writes and reads with one client of the SDK. No request may fail. Returns the longest write.
async fn keep_writing(cluster: &Cluster, stop: &AtomicBool) -> (u64, Duration) {
    let client = client(cluster);
    let mut longest = Duration::ZERO;
    let mut count = 0_u64;
    while !stop.load(SeqCst) {
        count += 1;
        let begun = Instant::now();
        client.set("steady".parse().unwrap(), count.to_string()).await.unwrap();
        longest = longest.max(begun.elapsed());
        let read = client.get("steady".parse().unwrap()).await.unwrap();
        assert_eq!(read.item.unwrap().value, count.to_string());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    (count, longest)
}

/// Makes a program the one that a node starts next, as the installation of a package does.
fn install(link: &Path, program: &Path) {
    let _ = std::fs::remove_file(link);
    symlink(program, link).unwrap();
}

/// Restarts each node with a program, as the guide says. Each restarted node leads for a round of all probes, so
/// that each build reads what the other has written.
fn roll(drill: &Drill, program: &Path) {
    for id in NODES {
        install(&drill.cluster.data(id).with_extension("program"), program);
        drill.cluster.admin(&format!("cluster health --without {id}"));
        drill.cluster.stop(id);
        drill.cluster.restart(id);
        drill.cluster.wait_for_health("healthy");
        drill.cluster.make_leader(id);
        drill.wait_for_writes();
    }
}

fn wait_for_state(cluster: &Cluster, state: &str, version: &str) {
    retry(&format!("the upgrade's state {state}"), || {
        let status = cluster.admin("cluster status");
        let has_version =
            status["items"].as_array().unwrap().iter().all(|it| it["version"] == version);
        (status["upgrade"] == state && has_version).then_some(()).ok_or_else(|| status.to_string())
    });
}

fn upgrade_go_back_and_finish(drill: &Drill, this: &Path, next: &Path) {
    let cluster = &drill.cluster;
    roll(drill, next);
    wait_for_state(cluster, "unfinished", "99.0.0");
    let refusal = cursor_origin(cluster).unwrap_err();
    assert!(refusal.message.contains("upgrade finish"), "{refusal}");

    roll(drill, this);
    wait_for_state(cluster, "none", env!("CARGO_PKG_VERSION"));
    assert_eq!(cursor_origin(cluster).unwrap_err().code, ErrorCode::Unsupported);
    assert!(drill.losses(super::WAIT_TIMEOUT).is_empty());

    roll(drill, next);
    assert_eq!(cluster.admin("cluster upgrade finish")["has_changed"], true);
    wait_for_state(cluster, "none", "99.0.0");
    retry("a row in the new layout", || match cursor_origin(cluster) {
        Ok(STORED) => Ok(()),
        Ok(CONVERTED) => Err("it has the old layout".to_owned()),
        other => Err(format!("{other:?}")),
    });
}

/// All clients stay at the older build.
#[test]
#[ignore = "cargo xtask test upgrade"]
fn a_cluster_is_upgraded_taken_back_and_upgraded_for_good() {
    let folder = TempDir::new().unwrap();
    let this = crate::cli::program();
    let next = installed("next-version/aspen");
    let link = |id| folder.path().join(format!("{id}.program"));
    NODES.into_iter().for_each(|id| install(&link(id), this));
    let nodes = NODES.map(|id| (id, format!("exec {} \"$@\"", link(id).display()))).into();
    let shells = Shells { nodes, ..Shells::default() };
    let drill = Drill::start_on(&folder, |flags| Cluster::init(folder.path(), flags, shells));
    let stop = AtomicBool::new(false);
    let (count, longest) = std::thread::scope(|scope| {
        let writer = scope.spawn(|| block_on(keep_writing(&drill.cluster, &stop)));
        let guard = StopOnDrop(&stop);
        drill.while_writing(|| upgrade_go_back_and_finish(&drill, this, &next));
        drop(guard);
        writer.join().unwrap()
    });
    println!("the SDK: {count} writes and reads, none failed; the longest write took {longest:?}");
    drill.check();
}
