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

    fn invite(&self, follower: &Self, options: &str) -> String {
        let shared = self.run(&format!("federation share --with {} {options}", follower.name));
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
    office.run("federation resume shop");
    office.wait_for(
        "federation conflicts",
        "/items/0/why",
        json!("the source has removed it, and the copy stays"),
    );

    let text = shop.invite(&office, "");
    assert!(
        hub.cli.run(&["federation", "follow", &text]).stderr.contains("used by another cluster")
    );
    let mut forged = ticket(hub.node.folder());
    forged.mesh_key.0.copy_from_slice(&text.parse::<Invitation>().unwrap().contact.guest_key);
    let guest = Client::connect(&forged, ClientOptions::default()).unwrap();
    guest.node().connect(&forged.peers()[0]).await.unwrap();
    guest.send_to(&forged.peers()[0], ReadKey::newest("a".parse().unwrap())).await.unwrap_err();
    assert_eq!(hub.cli.run(&["federation", "share", "--with", "x", "--keys", ""]).code, 2);
}
