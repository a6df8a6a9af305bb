//! Commands that take turns with a resource.

use std::path::Path;
use std::process::Stdio;

use crate::mesh::program::{Killed, Running, command, run, until};
use crate::mesh::services::join;

/// Creates the file `name` in its turn, and holds the resource until its input ends.
fn hold(folder: &Path, node: &str, name: &str) -> Killed {
    let script = format!("touch {name}; cat; exit 42");
    let mut command =
        command(folder, &["--node", node, "mesh", "reserve", "gpu-0", "--", "sh", "-c", &script]);
    Killed(command.current_dir(folder).stdin(Stdio::piped()).spawn().unwrap())
}

#[test]
fn commands_take_turns_and_keep_their_exit_codes() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let _node = Running::start(folder, "a", None);
    let mut first = hold(folder, "a", "one");
    until(folder, &["mesh", "reservations"], |_| folder.join("one").exists());
    let mut second = hold(folder, "a", "two");
    let rows = until(folder, &["mesh", "reservations"], |rows| rows[1]["state"] == "waits");
    assert!(rows[0]["by"].as_str().unwrap().ends_with(&first.0.id().to_string()), "{rows}");
    assert_eq!(
        run(folder, &["mesh", "reserve", "gpu-0", "--wait", "4s", "--", "true"]).status.code(),
        Some(7)
    );
    assert!(!folder.join("two").exists());
    assert_eq!(first.0.wait().unwrap().code(), Some(42));
    until(folder, &["mesh", "reservations"], |_| folder.join("two").exists());
    second.0.wait().unwrap();
    until(folder, &["mesh", "reservations"], |rows| rows[0].is_null());
}

#[test]
fn both_sides_of_a_partition_hold_until_they_meet() {
    let folder = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let folder = folder.path();
    let list = ["--node", "a", "mesh", "reservations"];
    let [a, b] = ["a", "b"].map(|name| Running::start(folder, name, None));
    let holders = std::cell::RefCell::new([hold(folder, "a", "one"), hold(folder, "b", "two")]);
    until(folder, &list, |_| folder.join("one").exists() && folder.join("two").exists());
    let bridge = runtime.block_on(join(folder, &a));
    let (id, addr) = b.address.split_once('@').unwrap();
    let other = net_node::PeerAddr::direct(id.parse().unwrap(), addr.parse().unwrap());
    runtime.block_on(bridge.connect(&other)).unwrap();
    until(folder, &list, |_| {
        holders.borrow_mut().iter_mut().any(|it| it.0.try_wait().unwrap().is_some())
    });
    let mut codes = holders.into_inner().map(|mut it| it.0.wait().unwrap().code());
    codes.sort();
    assert_eq!(codes, [Some(1), Some(42)]);
}
