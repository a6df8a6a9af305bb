//! What nodes say that they can do, and how people look for it.

use serde_json::json;

use crate::mesh::program::{Running, answer, run, until};

#[test]
fn tags_that_an_operator_gives_to_a_node_are_found_from_others_and_survive_its_restart() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let first = Running::start(folder, "first", None);
    let second = Running::start(folder, "second", Some(&first));
    let announce = ["--node", "second", "mesh", "cap", "announce", "region:eu", "rack=7"];
    let said = answer(folder, &announce);
    assert_eq!(said, json!({ "node": second.node, "tags": ["rack:7", "region:eu"] }));
    for (tag, tags) in [
        ("hardware.memory_gb=16", ["hardware.memory_gb=16", "rack:7", "region:eu"]),
        ("memory_gb=7", ["memory_gb:7", "rack:7", "region:eu"]),
    ] {
        let said = answer(folder, &["--node", "second", "mesh", "cap", "announce", tag]);
        assert_eq!(said["tags"], json!(tags), "the newer amount replaces the older");
    }
    let find = [
        "--node",
        "first",
        "mesh",
        "cap",
        "find",
        "--where",
        "region:eu and rack >= 5 and memory_gb = 7",
    ];
    let id = second.node.clone();
    let is_found = |rows: &serde_json::Value| rows[0]["node"] == id.as_str();
    until(folder, &find, is_found);
    drop(second);
    let again = Running::start(folder, "second", Some(&first));
    assert_eq!(again.node, id);
    until(folder, &find, is_found);
    let explain =
        ["--node", "first", "mesh", "cap", "explain", "--where", "region:us", id.as_str()];
    let why = answer(folder, &explain);
    assert_eq!((&why["holds"], &why["parts"][0]["holds"]), (&json!(false), &json!(false)));
    for (args, code) in [
        (&["--node", "first", "mesh", "cap", "find", "--where", "region:eu and"][..], 2),
        (&["--node", "first", "mesh", "cap", "announce", "nrpc:echo"], 2),
        (&["--node", "first", "mesh", "cap", "announce", "--remove", "none"], 3),
        (&["--node", "first", "mesh", "cap", "ls", "zz"], 3),
    ] {
        assert_eq!(run(folder, args).status.code(), Some(code), "{args:?}");
    }
}
