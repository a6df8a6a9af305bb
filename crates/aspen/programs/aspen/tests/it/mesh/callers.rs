//! Scenario 18: who may call a service. The tests of discovery have its forged announcement.

use std::path::Path;

use net_node::{Callers, Description, EntityId, Group, MeshNode, Served};
use serde_json::json;

use crate::mesh::program::{Running, answer, run, until};
use crate::mesh::services::join;

fn serve(node: &MeshNode, name: &str, callers: Callers) -> Served {
    let description = Description { request: json!({ "type": "null" }), ..Description::default() };
    let service = node.service(name).callers(callers).describe("run", description);
    service.unary("run", async |_, (): ()| Ok(())).start().unwrap()
}

/// A group, and the token of a member.
fn admit(folder: &Path, authority: &str, member: EntityId, group: &str) -> (Group, String) {
    let signed = answer(
        folder,
        &["--identity", authority, "mesh", "cap", "admit", &member.to_string(), "--group", group],
    );
    (
        signed["group"].as_str().unwrap().parse().unwrap(),
        signed["token"].as_str().unwrap().to_owned(),
    )
}

#[test]
fn scenario_18_a_service_runs_only_for_the_callers_that_it_admits() {
    let folder = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let folder = folder.path();
    let _entered = runtime.enter();
    let [ann, bob] = ["ann", "bob"].map(|name| -> EntityId {
        answer(folder, &["mesh", "identity", "create", name])["identity"]
            .as_str()
            .unwrap()
            .parse()
            .unwrap()
    });
    let (ops, of_ops) = admit(folder, "authority", ann, "ops");
    let (subnet, of_subnet) = admit(folder, "authority", bob, "subnet-3");
    let (_, self_made) = admit(folder, "bob", bob, "ops");
    let running = Running::start(folder, "first", None);
    let node = runtime.block_on(join(folder, &running));
    let by_node = serve(&node, "by-node", Callers::only([ann.node_id()], []));
    let _served = [
        serve(&node, "open", Callers::ALL),
        serve(&node, "by-group", Callers::only([], [ops])),
        serve(&node, "by-subnet", Callers::only([], [subnet])),
    ];
    until(folder, &["rpc", "ls"], |rows| rows[3].is_object());
    let expect = |code: i32, line: &str| {
        let ran = run(folder, &format!("--identity {line}").split(' ').collect::<Vec<_>>());
        assert_eq!(ran.status.code(), Some(code), "{line}: {ran:?}");
    };
    expect(0, "bob rpc call open");
    expect(0, "ann rpc call by-node");
    expect(5, "bob rpc call by-node");
    expect(0, &format!("bob rpc call by-subnet --member {of_subnet}"));
    expect(5, &format!("ann rpc call by-subnet --member {of_ops}"));
    expect(5, "ann rpc call by-group");
    expect(0, &format!("ann rpc call by-group --member {of_ops}"));
    expect(5, &format!("bob rpc call by-group --member {of_ops}"));
    expect(5, &format!("bob rpc call by-group --member {self_made}"));
    expect(0, &format!("ann rpc show by-group --member {of_ops}"));
    expect(5, "bob rpc show by-group");
    // A caller that ignores announcements, and a node that announces a service without having it.
    expect(5, &format!("bob rpc call by-node.run --on {}", node.node_id()));
    expect(2, "first mesh cap announce nrpc:by-node.run");
    // A shorter list counts before any caller hears of it.
    node.wait_for("news");
    drop(by_node);
    let _by_node = serve(&node, "by-node", Callers::only([node.node_id()], []));
    expect(5, "ann rpc call by-node");
}
