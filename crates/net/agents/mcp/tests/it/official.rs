//! The official clients, which `crates/net/agents/mcp/tests/clients` installs.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::installed::installed;
use crate::support::program;

/// Runs a script of `tests/official` with a program from the folder of the clients.
fn run(interpreter: &str, script: &str) {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let clients = installed("clients");
    let interpreter =
        if interpreter == "node" { PathBuf::from(interpreter) } else { clients.join(interpreter) };
    let script = here.join("tests/official").join(script);
    let output = Command::new(interpreter)
        .arg(script)
        .arg(program())
        .arg(clients)
        .output()
        .expect("it starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn python_shakes_hands() {
    run("old/bin/python", "old.py");
}

#[test]
fn python_needs_no_handshake() {
    run("new/bin/python", "new.py");
}

#[test]
fn javascript_keeps_every_digit() {
    run("node", "client.mjs");
}
