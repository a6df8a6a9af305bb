//! Calls with conditions, and the descriptions of methods.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use net_node::caps::CapabilitySet;
use net_node::{Description, MeshNode, RpcSender, Served, State};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::mesh::program::{Running, answer, run, until};
use crate::mesh::services::join_as;

const LARGE: &str = "gpu.memory_gb >= 40";

fn set_gpu(node: &MeshNode, gb: u32) {
    let set = CapabilitySet::builder().tag(&format!("hardware.gpu.0.vram_gb={gb}"));
    node.declare("test", set.build().unwrap()).unwrap();
}

/// Answers with the size of its GPU, and counts its calls.
fn serve(node: &MeshNode, gb: u32, version: &str, field: &str) -> ([Served; 2], Arc<AtomicU32>) {
    set_gpu(node, gb);
    let request = json!({ "properties": { field: { "type": "string" } } });
    let description =
        Description { version: Some(version.to_owned()), request, response: Value::Null };
    let calls = Arc::new(AtomicU32::new(0));
    let counted = calls.clone();
    let infer =
        node.service("infer").describe("run", description).unary("run", move |_, (): ()| {
            counted.fetch_add(1, Ordering::Relaxed);
            async move { Ok(gb) }
        });
    let words = move |_, (): (), mut out: RpcSender<u32>| async move { Ok(out.send(&gb).await?) };
    let words = node.service("words").server_stream("all", words);
    ([words.start().unwrap(), infer.start().unwrap()], calls)
}

fn code(folder: &Path, args: &[&str]) -> i32 {
    run(folder, &[&["rpc"], args].concat()).status.code().unwrap()
}

#[test]
fn methods_are_found_and_called_by_hardware_version_and_schema() {
    let folder = tempfile::tempdir().unwrap();
    let runtime = Runtime::new().unwrap();
    let folder = folder.path();
    let _entered = runtime.enter();
    let running = Running::start(folder, "first", None);
    let [small, large] = [1, 2].map(|seed| runtime.block_on(join_as(folder, &running, seed)));
    let (_small, calls) = serve(&small, 24, "1.4.0", "text");
    let _large = serve(&large, 80, "2.0.0", "prompt");
    let all = until(folder, &["rpc", "ls", "infer"], |rows| {
        rows[0]["version"] == "1.4.0" && rows[1].is_object()
    });
    let hash = all[1]["schema"].as_str().unwrap();
    for filter in
        [["--where", LARGE], ["--version", "2"], ["--schema", hash], ["--field", "prompt"]]
    {
        assert_eq!(
            answer(folder, &[&["rpc", "ls", "infer"], &filter[..]].concat()),
            json!([all[1]]),
            "{filter:?}"
        );
    }
    let shown = answer(folder, &["rpc", "show", "infer"]);
    assert_eq!(shown[1]["request"]["properties"]["prompt"]["type"], "string");

    assert_eq!(answer(folder, &["rpc", "call", "infer", "--where", LARGE]), 80);
    assert_eq!(answer(folder, &["rpc", "stream", "words", "--where", LARGE]), 80);
    let id = small.node_id().to_string();
    assert_eq!(code(folder, &["call", "infer", "--on", &id, "--where", LARGE]), 3);
    assert_eq!(code(folder, &["stream", "words", "--on", &id, "--where", LARGE]), 3);
    assert_eq!(code(folder, &["call", "infer", "--on", &id, "--version", "2"]), 3);
    assert_eq!(code(folder, &["call", "infer", "--where", "gpu.memory_gb > 80"]), 3);
    assert_eq!(code(folder, &["call", "infer", "--where", "gpu and"]), 2);
    for hostile in ["gpu and", "nrpc =~ /./"] {
        let client = small.client("infer").at(small.node_id()).header("net-where", hostile);
        let error = runtime.block_on(client.call::<(), u32>("run", &())).unwrap_err();
        assert!(error.to_string().contains("bad_condition"), "{error}");
    }
    assert_eq!(calls.load(Ordering::Relaxed), 0);
    assert_eq!(answer(folder, &["rpc", "call", "infer", "--version", "1.2"]), 24);
}

#[test]
fn a_call_leaves_a_node_whose_announcement_is_stale() {
    let folder = tempfile::tempdir().unwrap();
    let runtime = Runtime::new().unwrap();
    let folder = folder.path();
    let _entered = runtime.enter();
    let running = Running::start(folder, "first", None);
    let [stale, good, caller] =
        [1, 2, 3].map(|seed| runtime.block_on(join_as(folder, &running, seed)));
    let (_stale, calls) = serve(&stale, 48, "1", "text");
    let _good = serve(&good, 80, "1", "text");
    until(folder, &["rpc", "ls"], |_| caller.providers("infer.run").len() == 2);
    // It loses its GPU, and holds the news back.
    stale.wait_for("news");
    set_gpu(&stale, 0);
    let client = |service| caller.client(service).only(LARGE.parse().unwrap());
    for _ in 0..4 {
        assert_eq!(runtime.block_on(client("infer").call::<(), u32>("run", &())), Ok(80));
        let mut words =
            runtime.block_on(client("words").server_stream::<(), u32>("all", &())).unwrap();
        assert_eq!(runtime.block_on(words.next()), Some(Ok(80)));
        assert_eq!(answer(folder, &["rpc", "call", "infer", "--where", LARGE]), 80);
    }
    // An idle node without a GPU does not hide a busy node with one.
    stale.declare("news", CapabilitySet::default()).unwrap();
    good.set_state(State::Busy);
    until(folder, &["rpc", "ls"], |_| {
        caller.providers("infer.run").len() == 1 && caller.find(&LARGE.parse().unwrap()).len() == 1
    });
    assert_eq!(runtime.block_on(client("infer").call::<(), u32>("run", &())), Ok(80));
    assert_eq!(calls.load(Ordering::Relaxed), 0);
}
