//! Modules that attack the compiler of a node, and a node that cannot start its compiler.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::start;
use crate::process::{Node, until};

/// A number as modules write it.
fn number(value: usize) -> Vec<u8> {
    match value {
        0..128 => vec![value as u8],
        _ => [vec![value as u8 | 128], number(value >> 7)].concat(),
    }
}

fn sized(bytes: &[u8]) -> Vec<u8> {
    [&number(bytes.len()), bytes].concat()
}

/// A job and a plugin in one. Its function has `count` locals and as many blocks, and then does something with
/// each local. Compiling it costs the square of `count`.
fn module(count: usize, block: &[u8], with_local: impl Fn(Vec<u8>) -> Vec<u8>) -> Vec<u8> {
    let section = |id: u8, bytes: &[u8]| [vec![id], sized(bytes)].concat();
    let functions =
        ["aspen_abi_version", "aspen_reserve", "run_job", "plugin_info", "handle_request"];
    let mut exports = b"\x06\x06memory\x02\0".to_vec();
    for (at, name) in (0..).zip(functions) {
        exports.extend([sized(name.as_bytes()), vec![0, at.min(2)]].concat());
    }
    let uses: Vec<u8> = (0..count).map(number).flat_map(with_local).collect();
    let body = [b"\x01", &number(count)[..], b"\x7f", &block.repeat(count), &uses, b"\x42\x01\x0b"];
    let code = [&b"\x03\x04\0\x41\x01\x0b\x04\0\x41\x08\x0b"[..], &sized(&body.concat())].concat();
    [
        b"\0asm\x01\0\0\0".to_vec(),
        section(1, b"\x03\x60\0\x01\x7f\x60\x01\x7f\x01\x7f\x60\x02\x7f\x7f\x01\x7e"),
        section(3, b"\x03\0\x01\x02"),
        section(5, b"\x01\0\x01"),
        section(7, &exports),
        section(10, &code),
    ]
    .concat()
}

/// Needs gigabytes within seconds: empty blocks, and `local.set`.
fn greedy() -> Vec<u8> {
    module(20_000, b"\x02\x40\x0b", |local| [b"\x41\x01\x21", &local[..]].concat())
}

/// Needs minutes: blocks with a branch, and `local.get`.
fn slow() -> Vec<u8> {
    module(10_000, b"\x02\x40\x20\0\x0d\0\x0b", |local| [b"\x20", &local[..], b"\x1a"].concat())
}

#[test]
#[ignore = "cargo xtask test plugins"]
fn a_module_that_attacks_the_compiler_fails_and_the_node_lives() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    let run = |module: &[u8], flags: &[&str]| {
        cli.run_with(&[&["--json", "job", "run", "--file", "-"], flags].concat(), module).document()
    };
    let job = run(&greedy(), &["--retries", "3"]);
    assert!(job["error"].as_str().unwrap().contains("MiB of memory"), "{job}");
    assert!(job["status"] == "failed" && job["attempts"] == 1, "{job}");
    // If the compiler went on, the leader would end the attempt, with another error.
    assert_eq!(run(&slow(), &["--time-limit", "1s"])["error"], "timeout after 1s");

    let file = folder.path().join("greedy.wasm");
    fs::write(&file, greedy()).unwrap();
    let file = file.to_str().unwrap();
    let installed = cli.json(&["plugin", "install", file, "--name", "greedy", "--handles", "Ping"]);
    assert!(
        installed.code != 0 && installed.text().contains("COMPILE_LIMIT"),
        "{}",
        installed.text()
    );
    let daemon = cli.run(&["--timeout", "60s", "daemon", "run", file, "--input", "clicks"]);
    assert!(daemon.stderr.contains("MiB of memory"), "{}", daemon.stderr);
    assert!(node.peak_memory_mib() < 400);
}

#[test]
#[ignore = "cargo xtask test plugins"]
fn a_job_waits_for_a_node_that_cannot_compile_and_runs_during_an_upgrade() {
    let folder = TempDir::new().unwrap();
    let path = folder.path().join("program");
    let copy = format!("cp \"$0\" '{0}' && exec '{0}' \"$@\"", path.display());
    let node = Node::start_after(&folder.path().join("1"), &copy, &[]);
    let cli = Cli::of(&node);
    let running = fs::File::open(&path).unwrap();
    running.set_permissions(Permissions::from_mode(0o600)).unwrap();
    fs::remove_file(&path).unwrap();
    fs::write(&path, "another version").unwrap();

    // Nodes of tests share compiled modules, so this one must be new.
    let name = sized(path.as_os_str().as_encoded_bytes());
    let harmless = [module(0, b"", |local| local), vec![0], sized(&name)].concat();
    let id = cli.run_with(&["job", "run", "--detach", "--file", "-"], &harmless);
    let id = id.text().trim();
    until("the note", || {
        cli.run(&["job", "logs", id]).text().contains("cannot start the compiler").then_some(())
    });
    running.set_permissions(Permissions::from_mode(0o700)).unwrap();
    until("the job", || {
        (cli.json(&["job", "show", id]).json()["status"] == "completed").then_some(())
    });
}
