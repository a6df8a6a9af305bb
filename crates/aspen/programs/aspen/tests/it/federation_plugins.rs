//! A plugin that uses documents, and its calls from another cluster.

use serde_json::json;
use tempfile::TempDir;

use crate::federation::Peer;
use crate::plugins::{install, module};
use crate::process::until;

#[test]
#[ignore = "cargo xtask test plugins"]
fn a_plugin_edits_documents_and_serves_a_cluster_that_lacks_it() {
    let folder = TempDir::new().unwrap();
    let [paris, berlin] = ["paris", "berlin"].map(|name| Peer::start(&folder, name));
    let call = |peer: &Peer, request: &str| {
        peer.run(&format!("plugin call notebook {request}"))["Custom"].clone()
    };
    install(&paris.cli, &module("notebook"), &[]);
    paris.run("doc create diary");
    call(&paris, r#"add {"name":"notes/plan","line":"one"}"#);
    call(&paris, r#"add {"name":"notes/plan","line":"two"}"#);
    assert_eq!(paris.run("doc get notes/plan lines")["value"], json!(["one", "two"]));
    let shown = call(&paris, r#"show {"name":"notes/plan"}"#);
    assert_eq!(shown["lines"], json!(["one", "two"]));
    assert_eq!(shown["history"]["items"][0]["message"], "plugin notebook");
    assert_eq!(call(&paris, r#"ls {"cursor":"a"}"#)["notes"]["items"][0]["name"], "notes/plan");

    let exit_code = || berlin.cli.run(&["plugin", "call", "notebook", "ls"]).code;
    let is_absent = || exit_code() == 3;
    berlin.follow(&paris, "--plugin notebook");
    assert!(is_absent());
    berlin.run("federation set paris --forward true");
    until("the forwarded call", || (exit_code() == 0).then_some(()));
    for existed in [true, false] {
        assert_eq!(call(&berlin, r#"rm {"name":"notes/plan"}"#), existed);
    }

    install(&berlin.cli, &module("notebook"), &[]);
    assert_eq!(call(&berlin, "ls")["sources"][0]["name"], "paris");
    berlin.run("plugin disable notebook");
    until("the end of the plugin", || is_absent().then_some(()));
}
