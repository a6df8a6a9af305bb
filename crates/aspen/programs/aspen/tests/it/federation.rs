//! Clusters that follow each other. `crates/aspen/systems/federation/server/tests/run` adds networks that fail.

use aspen_api::kv::ReadKey;
use aspen_client::{Client, ClientOptions};
use aspen_federation::Invitation;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::start;
use crate::process::{Node, ticket, until};

/// A cluster of one node.
pub(crate) struct Peer {
    name: &'static str,
    pub(crate) node: Node,
    pub(crate) cli: Cli,
}

impl Peer {
    pub(crate) fn start(folder: &TempDir, name: &'static str) -> Self {
        let node = start(folder, name, &[]);
        Self { name, cli: Cli::of(&node), node }
    }

    /// The JSON of a command that succeeds.
    pub(crate) fn run(&self, line: &str) -> Value {
        self.cli.json(&Vec::from_iter(line.split_whitespace())).json()
    }

    fn metrics(&self) -> String {
        crate::http::ask(&self.node.field("http"), "/metrics")
    }

    pub(crate) fn invite(&self, follower: &Self, options: &str) -> String {
        let shared = self.run(&format!("federation share {} {options}", follower.name));
        shared["invitation"].as_str().unwrap().to_owned()
    }

    /// Has `source` share with these options, and waits for the first copy.
    pub(crate) fn follow(&self, source: &Self, options: &str) -> Value {
        self.run(&format!(
            "federation follow {} --as {}",
            source.invite(self, options),
            source.name
        ))
    }

    /// Waits until the JSON of a command has a value at a pointer.
    pub(crate) fn wait_for(&self, line: &str, pointer: &str, value: Value) {
        let words = Vec::from_iter(line.split_whitespace());
        until(line, || {
            // The command fails while the thing has not arrived.
            let found: Value = serde_json::from_slice(&self.cli.json(&words).stdout).ok()?;
            (found.pointer(pointer) == Some(&value)).then_some(())
        });
    }
}

#[test]
fn two_clusters_follow_each_other_and_keep_their_own_values() {
    let folder = TempDir::new().unwrap();
    let [paris, berlin] = ["paris", "berlin"].map(|name| Peer::start(&folder, name));
    paris.run("kv batch-write config/a=paris config/both=paris private=1");
    berlin.run("kv batch-write config/b=berlin config/both=berlin");
    let large = vec![7; 2 << 20];
    paris.cli.run_with(&["--json", "kv", "set", "config/large", "--file", "-"], &large).json();
    assert_eq!(berlin.follow(&paris, "--keys config/")["conflicts"], 1);
    assert_eq!(paris.follow(&berlin, "--keys config/")["keys"], 2);
    assert!(berlin.cli.run(&["kv", "get", "config/large"]).stdout == large);
    assert_eq!(berlin.cli.run(&["kv", "get", "private"]).code, 3);
    assert_eq!(berlin.run("kv get -v config/both")["origin"], "local");
    assert_eq!(berlin.run("federation conflicts")["items"][0]["what"], "key config/both");
    berlin.run("kv rm config/both");
    berlin.wait_for("kv get -v config/both", "/origin", json!("paris"));
    paris.wait_for("federation conflicts", "/count", json!(0));

    berlin.run("federation pause paris");
    paris.run("kv rm config/a");
    paris.run("kv set config/c paris");
    paris.run(&format!("kv compact --yes {}", paris.run("kv get config/c")["mod_revision"]));
    berlin.run("federation resume paris");
    berlin.wait_for("kv get config/c", "/value", json!("paris"));
    assert_eq!(berlin.cli.run(&["kv", "get", "config/a"]).code, 3);

    paris.run("federation unshare berlin");
    paris.run("kv set config/c later");
    berlin.wait_for("federation status", "/sources/0/state", json!("ended"));
    assert_eq!(berlin.run("kv get config/c")["value"], "paris");
    paris.run("federation unfollow berlin --delete-keys --yes");
    assert_eq!(paris.cli.run(&["kv", "get", "config/b"]).code, 3);
    assert_eq!(berlin.run("federation status")["followers"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invitation_through_a_relay_works_once_and_opens_no_cluster() {
    let folder = TempDir::new().unwrap();
    let [hub, shop, office] = ["hub", "shop", "office"].map(|name| Peer::start(&folder, name));
    shop.follow(&hub, "--relay");
    shop.run("kv set sales/today 7");
    shop.run("doc create notes");
    office.follow(&shop, "--keys sales/ --doc notes --via hub");
    assert_eq!(office.run("kv get sales/today")["value"], "7");
    shop.run("doc set notes title Plan");
    office.wait_for("doc get notes title", "/value", json!("Plan"));
    shop.run("doc rm notes --yes");
    shop.run("doc create notes");
    office.wait_for("federation status", "/sources/0/state", json!("incomplete"));
    assert_eq!(office.run("doc get notes title")["value"], "Plan");
    office.run("doc rm notes --yes");
    office.wait_for("doc get notes", "/value", json!({}));
    office.wait_for("federation status", "/sources/0/state", json!("current"));

    let text = shop.invite(&office, "");
    assert!(
        hub.cli.run(&["federation", "follow", &text]).stderr.contains("used by another cluster")
    );
    let mut forged = ticket(hub.node.folder());
    forged.mesh_key.0.copy_from_slice(&text.parse::<Invitation>().unwrap().contact.guest_key);
    let guest = Client::connect(&forged, ClientOptions::default()).unwrap();
    guest.node().connect(&forged.peers()[0]).await.unwrap();
    guest.send_to(&forged.peers()[0], ReadKey::newest("a".parse().unwrap())).await.unwrap_err();
    assert_eq!(hub.cli.run(&["federation", "share", "x", "--keys", ""]).code, 2);
}

#[test]
fn documents_with_a_shared_prefix_merge_both_ways() {
    let folder = TempDir::new().unwrap();
    let [paris, berlin] = ["paris", "berlin"].map(|name| Peer::start(&folder, name));
    paris.run("doc create team/old");
    paris.run("doc create teammate");
    berlin.follow(&paris, "--doc team/");
    paris.follow(&berlin, "--doc team/");
    berlin.run("doc set team/old city Berlin");
    berlin.run("doc create team/new");
    paris.wait_for("doc get team/old city", "/value", json!("Berlin"));
    paris.wait_for("doc get team/new", "/value", json!({}));
    paris.run("doc set team/new city Paris");
    berlin.wait_for("doc get team/new city", "/value", json!("Paris"));
    assert_eq!(berlin.cli.run(&["doc", "get", "teammate"]).code, 3);
    paris.wait_for("federation status", "/followers/0/state", json!("current"));
    assert_eq!(paris.run("federation status")["followers"][0]["lag_bytes"], 0);
    for row in ["lag_bytes{source=\"berlin\"} 0", "follower_current{follower=\"berlin\"} 1"] {
        until(row, || paris.metrics().contains(&format!("aspen_federation_{row}")).then_some(()));
    }

    // A removed document does not return from the other cluster, which has a later change for it.
    paris.run("doc rm team/old --yes");
    berlin.run("doc set team/old city Bonn");
    berlin.run("doc set team/new city Bonn");
    paris.wait_for("doc get team/new city", "/value", json!("Bonn"));
    paris.wait_for("federation status", "/sources/0/state", json!("current"));
    assert_eq!(paris.cli.run(&["doc", "get", "team/old"]).code, 3);

    paris.run("doc compact team/new --yes");
    berlin.wait_for("federation status", "/sources/0/state", json!("incomplete"));
    assert!(berlin.run("federation conflicts").to_string().contains("compacted"));
    berlin.run("doc rm team/new --yes");
    berlin.wait_for("doc show team/new", "/url", paris.run("doc show team/new")["url"].clone());
}

#[test]
fn a_source_calls_no_follower_current_that_lacks_a_change() {
    let folder = TempDir::new().unwrap();
    let [paris, berlin] = ["paris", "berlin"].map(|name| Peer::start(&folder, name));
    berlin.follow(&paris, "--keys config/ --doc team/");
    let is_current = || paris.run("federation status")["followers"][0]["state"] == "current";
    for write in ["kv set config/color red", "doc create team/plan"] {
        until("the receipts", || is_current().then_some(()));
        berlin.run("federation pause paris");
        paris.run(write);
        assert!(!is_current(), "{write}");
        berlin.run("federation resume paris");
    }
}

#[test]
fn a_hub_says_that_it_withholds_keys_and_a_share_can_lose_a_prefix() {
    let folder = TempDir::new().unwrap();
    let [paris, hub, shop] = ["paris", "hub", "shop"].map(|name| Peer::start(&folder, name));
    paris.run("kv batch-write a/key=1 b/key=1");
    hub.follow(&paris, "--keys a/ --keys b/");
    let shared = hub.cli.run(&["federation", "share", "shop", "--keys", "a/"]);
    assert!(shared.stderr.contains("not passed on"), "{}", shared.stderr);
    assert_eq!(shop.follow(&hub, "")["withheld"][0]["name"], "a/");

    paris.run("federation unshare hub --keys a/");
    paris.run("kv batch-write a/key=2 b/key=2");
    hub.wait_for("kv get b/key", "/value", json!("2"));
    let kept = hub.run("kv get -v a/key");
    assert_eq!([&kept["value"], &kept["origin"]], ["1", "local"]);
    shop.wait_for("kv get a/key", "/value", json!("1"));

    // A paused follower cannot tell how far it is behind.
    hub.run("federation pause paris");
    let source = &hub.run("federation status")["sources"][0];
    assert_eq!([&source["lag_revisions"], &source["lag_bytes"]], [&Value::Null; 2]);
    until("metrics without a lag", || {
        let metrics = hub.metrics();
        let has = |row: &str| metrics.contains(&format!("aspen_federation_{row}{{source"));
        (has("current") && !has("lag_bytes")).then_some(())
    });
}
