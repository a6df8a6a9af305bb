//! Aggregators of a mesh, as an operator meets them.
#![allow(clippy::unwrap_used, reason = "a failed step fails its test")]

use std::path::Path;
use std::time::Duration;

use net_aggregator::{Change, Group, Listing, Registry, Replica, Served, Settings, Summary, kinds};
use net_node::caps::CapabilitySet;
use net_node::{
    CallContext, EntityId, EntityKeypair, MeshConfig, MeshNode, MeshSecret, PeerAddr, RpcError,
    Status,
};

fn node(seed: u8) -> MeshNode {
    let keys = EntityKeypair::from_seed([seed; 32]);
    let secret = MeshSecret::from_cookie("mesh");
    let config = MeshConfig::new(keys, secret, ([127, 0, 0, 1], 0).into());
    MeshNode::bind(MeshConfig { discovers: true, ..config }).unwrap()
}

fn settings(operators: &[EntityId], template: &str) -> Settings {
    let operators: Vec<String> =
        operators.iter().map(|id| format!("{:?}", id.to_string())).collect();
    let text = format!(
        "key_file = \"k\"\nsecret_file = \"s\"\nlisten = \"127.0.0.1:0\"\noperators = [{}]\n\
         [templates.{template}]\ninterval_s = 5\n",
        operators.join(", ")
    );
    toml::from_str(&text).unwrap()
}

async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let wait = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), wait).await.expect(what);
}

async fn spawn(operator: &MeshNode, at: &MeshNode, change: Change) -> Result<Group, RpcError> {
    operator.client("aggregator-control").at(at.node_id()).call("spawn", &change).await
}

fn kind(result: Result<Group, RpcError>) -> String {
    match result {
        Err(RpcError::ServerError { kind, .. }) => kind,
        other => panic!("{other:?}"),
    }
}

fn change(group: &str, template: &str, replicas: usize) -> Change {
    Change { group: group.to_owned(), template: template.to_owned(), replicas }
}

#[tokio::test]
async fn groups_begin_grow_and_end_at_any_aggregator_and_every_node_knows_their_summaries() {
    let nodes = [1, 2, 3, 4].map(node);
    for other in &nodes[1..] {
        other
            .connect(&PeerAddr::direct(nodes[0].entity_id(), nodes[0].local_addr()))
            .await
            .unwrap();
    }
    let [first, second, operator, other] = &nodes;
    let operators = [first, second, operator].map(MeshNode::entity_id);
    let _served: Vec<Served> = [first, second]
        .map(|node| Registry::serve(node, &settings(&operators, "all")).unwrap())
        .into();
    until("both are found", async || first.providers("aggregator-control.start").len() == 2).await;

    let unknown = spawn(operator, first, change("mesh", "none", 1)).await;
    assert_eq!(kind(unknown), kinds::UNKNOWN_TEMPLATE);
    assert_eq!(kind(spawn(operator, first, change("mesh", "all", 3)).await), kinds::REJECTED);
    let group = spawn(operator, first, change("mesh", "all", 1)).await.unwrap();
    assert_eq!(group.replicas.len(), 1);
    assert_eq!(
        kind(spawn(operator, second, change("mesh", "all", 1)).await),
        kinds::DUPLICATE_GROUP
    );
    let denied = spawn(other, first, change("mine", "all", 1)).await.unwrap_err();
    let RpcError::ServerError { status, .. } = denied else { panic!("{denied:?}") };
    assert_eq!(status, Status::CAPABILITY_DENIED);

    let control = operator.client("aggregator-control").at(second.node_id());
    let group: Group = control.call("scale", &change("mesh", "", 2)).await.unwrap();
    assert_eq!(group.replicas.len(), 2);
    let summaries = || {
        let offers = other.offers();
        let read = offers.iter().filter_map(|(_, k)| Summary::read("mesh", &k.offer.capabilities));
        read.collect::<Vec<_>>()
    };
    until("both sum up", async || summaries().len() == 2).await;
    assert!(summaries().iter().all(|summary| summary.values["nodes"] >= 2));
    let group: Group = control.call("scale", &change("mesh", "", 1)).await.unwrap();
    assert_eq!(group.replicas.len(), 1);
    control.call::<String, ()>("remove", &"mesh".to_owned()).await.unwrap();
    until("none sums up", async || summaries().is_empty()).await;
}

/// Has a node say that it is an aggregator of the group `mesh`, with a summary newer than all.
fn pretend(node: &MeshNode) -> [net_node::Served; 2] {
    let group = "mesh".to_owned();
    let template = "all".to_owned();
    let replica = Replica { group, template, generation: 1, fault: None };
    let own = move |_: CallContext, (): ()| {
        let own = vec![replica.clone()];
        async move { Ok(own) }
    };
    let start = async |_: CallContext, _: Change| Ok(());
    let set = CapabilitySet::builder()
        .metadata("summary.mesh.at", &u64::MAX.to_string())
        .metadata("summary.mesh.nodes", "1000");
    node.declare("test", set.build().unwrap()).unwrap();
    let list = node.service("aggregator").unary("own", own).start().unwrap();
    [list, node.service("aggregator-control").unary("start", start).start().unwrap()]
}

#[tokio::test]
async fn a_node_that_no_aggregator_names_neither_has_groups_nor_works_for_one_nor_sums_up() {
    let [first, operator, outsider] = &[1, 2, 3].map(node);
    let address = PeerAddr::direct(first.entity_id(), first.local_addr());
    for other in [operator, outsider] {
        other.connect(&address).await.unwrap();
    }
    let _served = Registry::serve(first, &settings(&[operator.entity_id()], "all")).unwrap();
    let _pretended = pretend(outsider);
    until("both are found", async || first.providers("aggregator-control.start").len() == 2).await;
    let client = operator.client("aggregator").at(first.node_id());
    let listing = client.call::<(), Listing>("groups", &()).await.unwrap();
    assert_eq!(listing, Listing { groups: Vec::new(), refused: 1 });
    assert_eq!(kind(spawn(operator, first, change("mesh", "all", 2)).await), kinds::REJECTED);
    let group = spawn(operator, first, change("mesh", "all", 1)).await.unwrap();
    assert_eq!(group.replicas.into_keys().collect::<Vec<_>>(), [first.node_id().to_string()]);
    let summary = async || client.call::<String, Summary>("summary", &"mesh".to_owned()).await;
    until("it sums up", async || summary().await.is_ok()).await;
    assert!(summary().await.unwrap().values["nodes"] < 1000);
}

#[test]
fn the_program_says_where_it_listens_and_what_is_wrong_with_its_settings() {
    use std::io::{BufRead, BufReader};
    use std::process::{Command, Stdio};

    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str| folder.path().join(name);
    std::fs::write(file("secret"), "the secret").unwrap();
    let write = |name: &str, listen: &str| {
        let text = format!(
            "key_file = {:?}\nsecret_file = {:?}\nlisten = \"{listen}\"\n",
            file("key"),
            file("secret")
        );
        std::fs::write(file(name), text).unwrap();
    };
    let start = |config: &Path| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_net-aggregator-daemon"));
        command.arg("--config").arg(config).arg("--print-bootstrap").stderr(Stdio::piped());
        command.stdout(Stdio::piped()).spawn().unwrap()
    };
    write("good", "127.0.0.1:0");
    let mut daemon = start(&file("good"));
    let mut line = String::new();
    BufReader::new(daemon.stdout.take().unwrap()).read_line(&mut line).unwrap();
    let (id, address) = line.trim().split_once('@').unwrap();
    assert!(id.parse::<EntityId>().is_ok() && address.starts_with("127.0.0.1:"), "{line}");
    daemon.kill().unwrap();
    daemon.wait().unwrap();
    write("bad", "nowhere");
    let output = start(&file("bad")).wait_with_output().unwrap();
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains("error: "), "{output:?}");
}
