//! The service registry on real nodes: instances that are found from every node, and servers that are
//! registered while they run.

use serde_json::{Value, json};

use crate::cli::Cli;
use crate::cluster::only;
use crate::process::{signal, until};
use crate::shared;

fn ids(cli: &Cli, args: &[&str]) -> Vec<Value> {
    let found = cli.json(&[&["service", "discover"], args].concat()).json();
    found["items"].as_array().unwrap().iter().map(|found| found["instance_id"].clone()).collect()
}

#[test]
fn scenario_11_instances_of_two_services_are_found_from_every_node() {
    let shared = shared::three();
    let nodes = &shared.nodes;
    let [a, b, c] = nodes.each_ref().map(|node| Cli::with(&only(node)));
    let register = |cli: &Cli, service: &str, address: &str, version: &str| {
        let args = ["service", "register", service, "--address", address, "--version", version];
        cli.json(&[&args[..], &["--ttl", "1h"]].concat()).json()["fencing_token"].to_string()
    };
    register(&a, "api", "10.0.0.1:80", "1.4.2");
    let token = register(&b, "api", "10.0.0.2:80", "2.0.0");
    register(&c, "mail", "10.0.0.3:25", "1.0.0");
    for cli in [&a, &b, &c] {
        assert_eq!(cli.run(&["service", "ls"]).text(), "NAME\napi\nmail\n");
        assert_eq!(ids(cli, &["api"]), ["10.0.0.1:80", "10.0.0.2:80"]);
        assert_eq!(ids(cli, &["api", "--version", "2."]), ["10.0.0.2:80"]);
    }
    let health = ["service", "health", "api", "10.0.0.2:80", &token, "unhealthy"];
    assert_eq!(c.run(&health).code, 0);
    assert_eq!(ids(&a, &["api", "--healthy"]), ["10.0.0.1:80"]);
    assert_eq!(a.json(&["service", "show", "api", "10.0.0.2:80"]).json()["health"], "unhealthy");
    let update =
        ["service", "update", "api", "10.0.0.2:80", &token, "--tag", "eu", "--meta", "zone=b"];
    assert_eq!(b.run(&update).code, 0);
    assert_eq!(ids(&c, &["api", "--tag", "eu"]), ["10.0.0.2:80"]);
    assert_eq!(b.run(&["service", "heartbeat", "api", "10.0.0.2:80", &token]).code, 0);

    // An instance whose owner is gone can be removed from any node.
    assert_eq!(a.run(&["service", "deregister", "api", "10.0.0.2:80", "1"]).code, 3);
    assert_eq!(a.run(&["service", "deregister", "api", "10.0.0.2:80", "--force"]).code, 0);
    assert_eq!(ids(&b, &["api"]), ["10.0.0.1:80"]);
}

#[test]
fn a_server_is_registered_while_it_runs() {
    let shared = shared::single();
    let cli = Cli::of(&shared.nodes[0]);
    let register = |ttl: &'static str, script: &'static str| {
        let args = ["service", "register", "api", "--address", "10.0.0.1:80", "--ttl", ttl];
        cli.start(&[&args[..], &["--", "sh", "-c", script]].concat())
    };
    let server = register("1s", "trap 'exit 9' TERM; while true; do sleep 0.05; done");
    until("the registration", || (ids(&cli, &["api"]).len() == 1).then_some(()));
    let deadline =
        || cli.json(&["service", "show", "api", "10.0.0.1:80"]).json()["deadline_ms"].clone();
    let first = deadline();
    until("a heartbeat", || (deadline() != first).then_some(()));
    // It comes back if it was removed.
    assert_eq!(cli.run(&["service", "deregister", "api", "10.0.0.1:80", "--force"]).code, 0);
    until("the next registration", || (ids(&cli, &["api"]).len() == 1).then_some(()));
    signal(&server, "TERM");
    assert_eq!(server.wait_with_output().unwrap().status.code(), Some(9), "the server's exit code");
    assert_eq!(cli.json(&["service", "discover", "api"]).json()["count"], json!(0));
}
