//! `backup` and `mesh start --restore`.

use crate::mesh::program::{Running, answer, command, run};

#[test]
fn a_new_machine_gets_the_logs_and_files_of_a_lost_mesh() {
    let [old, new, far] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let [archive, key, file] =
        ["b", "key", "f"].map(|name| far.path().join(name).display().to_string());
    let old = old.path();
    let new = new.path();
    let key = ["--recovery-key-file", &key];
    let node = Running::start(old, "0", None);
    std::fs::write(&file, "a text").unwrap();
    let hash = answer(old, &["blob", "put", &file])["hash"].as_str().unwrap().to_owned();
    answer(old, &["log", "create", "orders"]);
    answer(old, &["log", "append", "orders", "first"]);
    let made = answer(old, &[&["backup", "create", &archive][..], &key].concat());
    assert_eq!([&made["files"], &made["logs"]], [1, 1]);
    let copy = ["restore", &archive, "--only", "log:orders", "--as", "copy"];
    assert_eq!(answer(old, &[&copy[..], &key].concat())["created"], 1);
    let origin = |folder| {
        answer(folder, &[&["backup", "create", &archive][..], &key].concat())["origin"].take()
    };
    assert!(run(old, &["mesh", "secret", "rotate"]).status.success());
    assert_eq!(origin(old), made["origin"]);
    assert_eq!(node.end("-TERM"), Some(0));

    let start = [
        &["--identity", "1", "mesh", "start", "--listen", "127.0.0.1:0", "--restore", &archive][..],
        &key,
    ]
    .concat();
    assert_eq!(run(old, &start).status.code(), Some(2), "this machine has a mesh");
    assert_eq!(Running::spawn(&mut command(new, &start)).end("-TERM"), Some(0));
    let _node = Running::spawn(&mut command(new, &start));
    let shown = |words: &[&str]| String::from_utf8(run(new, words).stdout).unwrap();
    assert!(shown(&["blob", "get", &hash]).contains("a text"));
    assert!(shown(&["log", "tail", "orders", "--from", "0", "--end"]).contains("first"));
    assert_ne!(origin(new), made["origin"]);
}
