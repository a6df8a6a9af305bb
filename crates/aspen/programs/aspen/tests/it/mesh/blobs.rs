//! `blob`, with processes that are killed.

use std::path::Path;
use std::time::Duration;

use crate::mesh::program::{Killed, Running, answer, command, run, until};

fn three(folder: &Path) -> Vec<Running> {
    let mut nodes = vec![Running::start(folder, "0", None)];
    for name in ["1", "2"] {
        nodes.push(Running::start(folder, name, nodes.first()));
    }
    until(folder, &["--node", "0", "blob", "status"], |nodes| {
        nodes.as_array().is_some_and(|nodes| nodes.len() == 3)
    });
    nodes
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

#[test]
fn a_node_compresses_files_unless_that_is_turned_off() {
    for (flag, compresses) in [("--compress-blobs", true), ("--compress-blobs=false", false)] {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let start = ["--identity", "0", "mesh", "start", "--listen", "127.0.0.1:0", flag];
        let _node = Running::spawn(&mut command(folder, &start));
        let file = folder.join("file");
        std::fs::write(&file, "a text ".repeat(10_000)).unwrap();
        answer(folder, &["--node", "0", "blob", "put", text(&file)]);
        let status = &answer(folder, &["--node", "0", "blob", "status"])[0];
        assert_eq!(status["size_bytes"], 70_000);
        assert_eq!(status["stored_bytes"].as_u64() < Some(70_000), compresses, "{status}");
    }
}

#[test]
fn a_policy_needs_enough_machines_and_a_running_node_is_not_forgotten() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let _nodes = three(folder);
    let refusal = |words: &[&str]| {
        let output = run(folder, &[&["--node", "0"], words].concat());
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    assert!(refusal(&["blob", "policy", "a/", "--erasure", "4+2"]).contains("needs 6 machines"));
    assert!(refusal(&["blob", "policy", "a/", "--remove"]).contains("no policy"));
    let status = answer(folder, &["--node", "0", "blob", "status"]);
    assert!(
        refusal(&["mesh", "forget", status[0]["node"].as_str().unwrap()]).contains("still lists")
    );
}

#[test]
fn a_node_starts_without_a_cache() {
    let folder = tempfile::tempdir().unwrap();
    let start = ["mesh", "start", "--listen", "127.0.0.1:0", "--blob-cache", "0"];
    assert_eq!(Running::spawn(&mut command(folder.path(), &start)).end("-TERM"), Some(0));
}

#[test]
fn scenario_24_a_file_survives_the_node_that_took_it() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut nodes = three(folder);
    let file = folder.join("big.iso");
    let copy = folder.join("copy.iso");
    std::fs::write(&file, vec![7; 5_000_000]).unwrap();
    let stored = answer(folder, &["--node", "0", "blob", "put", text(&file), "--replicas", "3"]);
    let hash = stored["hash"].as_str().unwrap();
    nodes.remove(0);
    answer(folder, &["--node", "1", "blob", "get", hash, "--out", text(&copy)]);
    assert!(std::fs::read(&copy).unwrap() == std::fs::read(&file).unwrap());
    let again = run(folder, &["--node", "1", "blob", "get", hash, "--out", text(&copy)]);
    assert_eq!(again.status.code(), Some(4));
    let missing = "0".repeat(64);
    let missing = run(folder, &["--node", "2", "blob", "get", &missing, "--out", "-"]);
    assert!(matches!(missing.status.code(), Some(3 | 6)), "{missing:?}");
    assert!(run(folder, &["--node", "2", "blob", "unpin", hash]).status.success());
    // The dead node may have it, so that the others cannot tell.
    let again = run(folder, &["--node", "2", "blob", "unpin", hash]);
    assert!(matches!(again.status.code(), Some(3 | 6)), "{again:?}");
}

#[test]
fn scenario_25_a_folder_arrives_whole_or_not_at_all() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let _nodes = three(folder);
    let photos = folder.join("photos");
    let out = folder.join("out");
    std::fs::create_dir(&photos).unwrap();
    for number in 0..500 {
        std::fs::write(photos.join(number.to_string()), vec![number as u8; 20_000]).unwrap();
    }
    let sent = answer(folder, &["--node", "0", "blob", "send-dir", text(&photos), "--store"]);
    let reference = sent["reference"].as_str().unwrap();
    let args = ["--node", "2", "blob", "recv-dir", reference, "--dest", text(&out)];
    for time in [20, 50, 100] {
        let receiving = Killed(command(folder, &args).spawn().unwrap());
        std::thread::sleep(Duration::from_millis(time));
        drop(receiving);
        assert!(!out.exists() || std::fs::read_dir(&out).unwrap().count() == 500);
    }
    if !out.exists() {
        assert_eq!(answer(folder, &args)["files"], 500);
    }
    for number in 0..500 {
        let name = number.to_string();
        assert!(
            std::fs::read(out.join(&name)).unwrap() == std::fs::read(photos.join(&name)).unwrap()
        );
    }
    std::os::unix::fs::symlink("/etc/passwd", photos.join("link")).unwrap();
    let refused = run(folder, &["--node", "0", "blob", "send-dir", text(&photos)]);
    assert_eq!(refused.status.code(), Some(2));
}

#[test]
fn an_encrypted_node_starts_only_with_its_key_file() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let [data, key, moved, file] = ["data", "key", "moved", "file"].map(|name| folder.join(name));
    let start =
        ["--identity", "0", "mesh", "start", "--listen", "127.0.0.1:0", "--data-dir", text(&data)];
    let with = |key| [&start[..], &["--disk-key-file", text(key)]].concat();
    let node = Running::spawn(&mut command(folder, &with(&key)));
    std::fs::write(&file, "swordfish").unwrap();
    answer(folder, &["--node", "0", "blob", "put", text(&file)]);
    assert_eq!(node.end("-TERM"), Some(0));
    let grep = std::process::Command::new("grep").args(["-rq", "swordfish", text(&data)]).status();
    assert_eq!(grep.unwrap().code(), Some(1));
    std::fs::rename(&key, &moved).unwrap();
    assert_eq!(run(folder, &start).status.code(), Some(1));
    assert_eq!(Running::spawn(&mut command(folder, &with(&moved))).end("-TERM"), Some(0));
}
