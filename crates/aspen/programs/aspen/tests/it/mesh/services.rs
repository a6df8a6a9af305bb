//! Services of a program, called from the command line.

use std::path::Path;

use net_node::{
    CallContext, Callers, EntityKeypair, MeshConfig, MeshNode, MeshSecret, NodeId, RpcFailure,
    RpcSender, Served,
};
use serde_json::json;

use crate::mesh::program::{Running, answer, command, run, until};

/// A program's node, which joins one that runs.
pub(crate) async fn join(folder: &Path, other: &Running) -> MeshNode {
    join_as(folder, other, 9).await
}

pub(crate) async fn join_as(folder: &Path, other: &Running, seed: u8) -> MeshNode {
    let secret = std::fs::read_to_string(folder.join("secret")).unwrap();
    let secret = MeshSecret::from_cookie(secret.trim());
    let identity = EntityKeypair::from_seed([seed; 32]);
    let config = MeshConfig::new(identity, secret, ([127, 0, 0, 1], 0).into());
    let node = MeshNode::bind(MeshConfig { discovers: true, ..config }).unwrap();
    let (id, addr) = other.address.split_once('@').unwrap();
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
    crate::mesh::program::wait_until_healthy(folder, &[]);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let node = runtime.block_on(join(folder, &running));
    let older = node.service("net.storage").unary("logs", async |_, (): ()| Ok(()));
    let _served = runtime.block_on(async { older.start().unwrap() });
    let health = loop {
        let output = run(folder, &["mesh", "health"]);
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
    let row = |(service, shape, callers): (&str, &str, &str)| {
        json!({ "service": service, "shape": shape, "version": null, "schema": null,
                "nodes": [id], "callers": callers })
    };
    let expected = [
        ("greeter.countdown", "server_stream", "all"),
        ("greeter.hello", "unary", "all"),
        ("vault.open", "unary", "some"),
    ];
    assert_eq!(rows, json!(expected.map(row)));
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
