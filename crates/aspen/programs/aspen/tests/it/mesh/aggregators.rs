//! Scenario 30: summaries of subnets, as an operator and others ask for them.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::mesh::program::{Killed, Running, answer, run, until};

/// The program of another package, which `cargo test` builds too.
fn program() -> PathBuf {
    let program = Path::new(env!("CARGO_BIN_EXE_aspen")).with_file_name("net-aggregator-daemon");
    assert!(program.exists(), "{} is missing. Run `cargo build` first", program.display());
    program
}

/// An aggregator, and the address that it prints.
fn start(
    program: &Path,
    folder: &Path,
    name: &str,
    join: &Running,
    operators: &Value,
) -> (Killed, String) {
    let settings = format!(
        "key_file = '{name}.key'\nsecret_file = 'secret'\nlisten = '127.0.0.1:0'\njoin = ['{}']\n\
         operators = {operators}\n[templates.all]\ninterval_s = 1\n",
        join.address
    );
    std::fs::write(folder.join(name), settings).unwrap();
    let mut command = Command::new(program);
    command.args(["--config", name, "--print-bootstrap"]).current_dir(folder);
    let mut child = Killed(command.stdout(Stdio::piped()).spawn().unwrap());
    let address = BufReader::new(child.0.stdout.take().unwrap()).lines().next().unwrap().unwrap();
    (child, address)
}

#[test]
fn scenario_30_an_operator_creates_scales_and_reads_a_group() {
    let folder = tempfile::tempdir().unwrap();
    let program = program();
    let folder = folder.path();
    let key = |name: &str, seed| {
        let found = net_crypto::load_or_create(&folder.join(name), || [seed; 32]).unwrap();
        found.keypair.entity_id().to_string()
    };
    let operator = answer(folder, &["mesh", "identity", "create", "ops"])["identity"].clone();
    let operators = json!([operator, key("one.key", 1), key("two.key", 2)]);
    let running = Running::start(folder, "first", None);
    let [(_one, one), (_two, two)] =
        ["one", "two"].map(|name| start(&program, folder, name, &running, &operators));
    let at = |address: &str, line: &str| {
        let ran = run(
            folder,
            &format!("--node {address} mesh aggregator {line}").split(' ').collect::<Vec<_>>(),
        );
        (
            ran.status.code().unwrap(),
            serde_json::from_slice::<Value>(&ran.stdout).unwrap_or_default(),
        )
    };
    until(folder, &["rpc", "ls", "aggregator.own"], |rows| rows[0]["nodes"][1].is_string());
    assert_eq!(at(&one, "create mesh --template all").0, 5);
    assert_eq!(at(&one, "create mesh --template none --identity ops").0, 3);
    assert_eq!(at(&one, "create mesh --template all --identity ops").1["group"], "mesh");
    assert_eq!(at(&one, "create mesh --template all --identity ops").0, 4);
    until(folder, &["rpc", "ls"], |_| at(&one, "scale mesh --replicas 2 --identity ops").0 == 0);
    until(folder, &["--node", &two, "mesh", "aggregator", "ls"], |rows| {
        rows[0]["aggregators"][1].is_string()
    });
    let tells = ["mesh", "cap", "find", "--where", "metadata.summary.mesh.nodes = 3"];
    until(folder, &tells, |rows| rows[1].is_object());
    assert_eq!(at(&two, "show mesh").1["nodes"], 3);
    assert_eq!(at("first", "show mesh").0, 3);

    let wrong = folder.join("wrong");
    std::fs::copy(folder.join("secret"), &wrong).unwrap();
    std::fs::write(&wrong, "0123456789abcdef".repeat(4)).unwrap();
    assert_eq!(at(&one, &format!("ls --timeout 1s --secret-file {}", wrong.display())).0, 6);
    assert_eq!(at(&two, "rm mesh --identity ops").1, json!({ "group": "mesh", "removed": true }));
    assert_eq!(at(&one, "ls").1, json!({ "count": 0, "items": [] }));
}
