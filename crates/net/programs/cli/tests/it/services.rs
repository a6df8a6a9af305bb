//! Services of a program, called from the command line.

use std::path::Path;

use net_node::{
    CallContext, Callers, EntityKeypair, Group, MeshConfig, MeshNode, MeshSecret, NodeId,
    RpcFailure, RpcSender, Served,
};
use serde_json::json;

use crate::program::{Running, answer, command, run, until};

/// A program's node, which joins one that runs.
pub(crate) async fn join(folder: &Path, other: &Running) -> MeshNode {
    let secret = std::fs::read_to_string(folder.join("secret")).unwrap();
    let secret = MeshSecret::from_cookie(secret.trim());
    let identity = EntityKeypair::from_seed([9; 32]);
    let config = MeshConfig::new(identity, secret, ([127, 0, 0, 1], 0).into());
    let node = MeshNode::bind(MeshConfig { discovers: true, ..config }).unwrap();
    let (id, addr) = other.place.split_once('@').unwrap();
    let peer = net_node::PeerAddr::direct(id.parse().unwrap(), addr.parse().unwrap());
    node.connect(&peer).await.unwrap();
    node
}

fn serve(node: &MeshNode) -> [Served; 2] {
    let greeter = node
        .service("greeter")
        .unary("hello", async |_: CallContext, name: String| match name.as_str() {
            "" => Err(RpcFailure::refused("no_name", "\u{1b}[2Jwhom shall \u{9b}31mI greet?")),
            name => Ok(format!("Hello, {name}!")),
        })
        .server_stream("countdown", async |_, from: u32, mut out: RpcSender<u32>| {
            for number in (1..=from).rev() {
                out.send(&number).await?;
            }
            Ok(())
        });
    let callers = Callers::only([NodeId(1)], []);
    let hidden = node.service("vault").callers(callers).unary("open", async |_, (): ()| Ok(()));
    [greeter.start().unwrap(), hidden.start().unwrap()]
}

#[test]
fn health_names_nodes_that_are_too_old_to_share_logs() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let running = Running::start(folder, "first", None);
    crate::program::wait_until_healthy(folder, &[]);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let node = runtime.block_on(join(folder, &running));
    let older = node.service("net.storage").unary("logs", async |_, (): ()| Ok(()));
    let _served = runtime.block_on(async { older.start().unwrap() });
    let health = loop {
        let output = run(folder, &["node", "health"]);
        let health: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        if health["status"] != "healthy" {
            break health;
        }
    };
    let fault = health["faults"][0]["text"].as_str().unwrap();
    assert!(
        fault.contains("older version") && fault.contains(&node.node_id().to_string()),
        "{fault}"
    );
}

#[test]
fn services_are_listed_and_called_with_json() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let running = Running::start(folder, "first", None);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let node = runtime.block_on(join(folder, &running));
    let _served = runtime.block_on(async { serve(&node) });
    let id = node.node_id().to_string();
    let rows = until(folder, &["rpc", "ls"], |rows| rows.as_array().unwrap().len() == 3);
    let row = |service: &str, callers: &str| json!({ "service": service, "nodes": [id], "callers": callers });
    let expected = [("greeter.countdown", "all"), ("greeter.hello", "all"), ("vault.open", "some")];
    assert_eq!(rows, json!(expected.map(|(service, callers)| row(service, callers))));
    assert_eq!(answer(folder, &["rpc", "call", "greeter.hello", "Ann"]), "Hello, Ann!");
    let on = ["rpc", "call", "greeter.hello", "\"Ann\"", "--on", &id[..6]];
    assert_eq!(answer(folder, &on), "Hello, Ann!");
    let output = command(folder, &["rpc", "stream", "greeter.countdown", "3"]).output().unwrap();
    assert_eq!(String::from_utf8(output.stdout).unwrap(), "3\n2\n1\n");
    for (method, request, code) in [
        ("greeter.hello", "", 1),
        ("greeter.hello", "7", 2),
        ("greeter.none", "", 3),
        ("vault.open", "null", 5),
        ("greeter", "", 2),
    ] {
        let output = run(folder, &["rpc", "call", method, request]);
        let errors = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(code), "{method} {request:?}: {errors}");
        let drives_terminal = |character: char| character.is_control() && character != '\n';
        assert!(!errors.contains(drives_terminal), "{errors:?}");
    }
    runtime.block_on(node.shutdown());
}

#[test]
fn a_service_admits_members_by_what_their_authority_signed_elsewhere() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let ann = answer(folder, &["identity", "create", "ann"]);
    answer(folder, &["identity", "create", "bob"]);
    let ann = ann["identity"].as_str().unwrap();
    let admit = ["--identity", "authority", "cap", "admit", ann, "--group", "ops"];
    let admitted = answer(folder, &admit);
    let (group, token) = (admitted["group"].as_str().unwrap(), admitted["token"].as_str().unwrap());
    let group: Group = group.parse().unwrap();

    let running = Running::start(folder, "first", None);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let node = runtime.block_on(join(folder, &running));
    let callers = Callers::only([], [group]);
    let printer = node.service("printer").callers(callers);
    let printer = printer.unary("clear", async |_, (): ()| Ok("cleared"));
    let _served = runtime.block_on(async { printer.start().unwrap() });
    until(folder, &["rpc", "ls"], |rows| rows[0]["service"] == "printer.clear");
    let call = |identity: &str, shown: &[&str]| {
        let call = ["--identity", identity, "rpc", "call", "printer.clear"];
        let output = run(folder, &[&call, shown].concat());
        (output.status.code(), String::from_utf8(output.stdout).unwrap())
    };
    let member = ["--member", token];
    for (identity, shown) in [("ann", &[][..]), ("bob", &member)] {
        assert_eq!(call(identity, shown).0, Some(5), "{identity} {shown:?}");
    }
    assert_eq!(call("ann", &member), (Some(0), "\"cleared\"\n".to_owned()));
    runtime.block_on(node.shutdown());
}
