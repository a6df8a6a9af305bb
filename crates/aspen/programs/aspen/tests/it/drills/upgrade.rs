//! The drill with two builds: this one, and the one that `releases/next.patch` makes of it. That build has a
//! migrated table and a new request.

use std::os::unix::fs::symlink;
use std::path::Path;

use aspen_api::{ApiError, ErrorCode, Kind, Needs, family, request};
use aspen_client::{Client, ClientOptions};
use tempfile::TempDir;

use super::cluster::{Cluster, NODES, Shells};
use super::harness::Drill;
use super::retry;
use crate::cli::program;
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

pub(super) const NEXT: &str = "next-version/aspen";

/// The values of that field: the stored row has the old layout, or the new one.
const CONVERTED: u8 = 1;
const STORED: u8 = 2;

fn client(cluster: &Cluster) -> Client {
    let token = aspen_client::token_from(&cluster.root_token()).unwrap().record().clone();
    let options = ClientOptions { token: Some(token), ..ClientOptions::default() };
    Client::connect(&ticket(&cluster.data(1)), options).unwrap()
}

fn cursor_origin(cluster: &Cluster) -> Result<u8, ApiError> {
    tokio::runtime::Runtime::new()
        .unwrap()
        .block_on(async { client(cluster).send(GetCursorOrigin { name: "probe".into() }).await })
}

/// Makes a program the one that a node starts next, as the installation of a package does.
fn install(link: &Path, program: &Path) {
    let _ = std::fs::remove_file(link);
    symlink(program, link).unwrap();
}

/// Three nodes from `init`, each of which starts the program that is installed for it.
pub(super) fn form(folder: &TempDir, flags: Vec<String>) -> Cluster {
    let link = |id| folder.path().join(format!("{id}.program"));
    NODES.into_iter().for_each(|id| install(&link(id), program()));
    let nodes = NODES.map(|id| (id, format!("exec {} \"$@\"", link(id).display()))).into();
    Cluster::init(folder.path(), flags, Shells { nodes, ..Shells::default() })
}

/// Restarts a node with a program, as the guide says.
pub(super) fn restart_with(cluster: &Cluster, id: u64, program: &Path) {
    install(&cluster.data(id).with_extension("program"), program);
    cluster.admin(&format!("cluster health --without {id}"));
    cluster.stop(id);
    cluster.restart(id);
    cluster.wait_for_health("healthy");
}

/// Restarts each node during a round of all probes. The restarted node then leads, so each build reads what the
/// other has written.
fn roll(drill: &Drill, program: &Path) {
    for id in NODES {
        std::thread::scope(|scope| {
            scope.spawn(|| drill.write_all());
            restart_with(&drill.cluster, id, program);
        });
        drill.cluster.make_leader(id);
    }
    drill.write_all();
}

fn wait_for_state(cluster: &Cluster, state: &str, version: &str) {
    retry(&format!("the upgrade's state {state}"), || {
        let status = cluster.admin("cluster status");
        let has_version =
            status["items"].as_array().unwrap().iter().all(|it| it["version"] == version);
        (status["upgrade"] == state && has_version).then_some(()).ok_or_else(|| status.to_string())
    });
}

/// All clients stay at the older build.
#[test]
#[ignore = "cargo xtask test upgrade"]
fn a_cluster_is_upgraded_taken_back_and_upgraded_for_good() {
    let folder = TempDir::new().unwrap();
    let drill = Drill::start_on(&folder, |flags| form(&folder, flags));
    let cluster = &drill.cluster;
    let next = &installed(NEXT);
    roll(&drill, next);
    wait_for_state(cluster, "unfinished", "99.0.0");
    let refusal = cursor_origin(cluster).unwrap_err();
    assert!(refusal.message.contains("upgrade finish"), "{refusal}");

    roll(&drill, program());
    wait_for_state(cluster, "none", env!("CARGO_PKG_VERSION"));
    assert_eq!(cursor_origin(cluster).unwrap_err().code, ErrorCode::Unsupported);
    drill.check();

    roll(&drill, next);
    assert_eq!(cluster.admin("cluster upgrade finish")["has_changed"], true);
    wait_for_state(cluster, "none", "99.0.0");
    drill.write_all();
    retry("a row in the new layout", || match cursor_origin(cluster) {
        Ok(STORED) => Ok(()),
        Ok(CONVERTED) => Err("it has the old layout".to_owned()),
        other => Err(format!("{other:?}")),
    });
    drill.check();
}
