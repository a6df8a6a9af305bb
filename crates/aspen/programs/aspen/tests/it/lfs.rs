//! Git LFS: the API with curl, and whole repositories with git-lfs.

use std::process::Command;

use data_encoding::HEXLOWER;
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::start;
use crate::forge::rows;
use crate::git::{three, token, url};
use crate::http::certificate;
use crate::process::{Node, until};
use crate::ran::Ran;
use crate::reviews::Person;

const ROWS: &str = "forge:lfs/";

pub(crate) fn oid(bytes: &[u8]) -> String {
    HEXLOWER.encode(digest(&SHA256, bytes).as_ref())
}

/// Bytes in which no piece repeats.
fn noise(bytes: usize) -> Vec<u8> {
    let mut noise = vec![0; bytes];
    blake3::Hasher::new().update(&bytes.to_le_bytes()).finalize_xof().fill(&mut noise);
    noise
}

/// The objects of a repository, as the holder of a token reaches them.
pub(crate) struct Objects(String);

impl Objects {
    pub(crate) fn of(node: &Node, repo: &str, token: &str) -> Self {
        Self(format!("{}/info/lfs/objects", url(node, repo, token)))
    }

    /// The status and the body of an answer. A refusal must have the type from which git-lfs reads a message.
    pub(crate) fn ask(&self, method: &str, path: &str, body: &[u8]) -> (u16, Vec<u8>) {
        let mut curl = Command::new("curl");
        curl.args(["-q", "-sS", "--noproxy", "*", "-X", method]);
        curl.args(["-w", "%{stderr}%{http_code} %{content_type}"]);
        curl.args(["-H", "Content-Type: application/vnd.git-lfs+json", "--data-binary", "@-"]);
        curl.arg(format!("{}/{path}", self.0));
        let ran = Ran::finish(curl, body);
        let (status, kind) = ran.stderr.split_once(' ').expect(&ran.stderr);
        let status = status.parse().expect(&ran.stderr);
        assert!(status == 200 || kind == "application/vnd.git-lfs+json", "{}", ran.stderr);
        (status, ran.stdout)
    }

    /// The status of a batch with one object, and what it says of the object.
    pub(crate) fn batch(&self, operation: &str, oid: &str, size: u64) -> (u16, Value) {
        let batch = json!({ "operation": operation, "objects": [{ "oid": oid, "size": size }] });
        let (status, body) = self.ask("POST", "batch", batch.to_string().as_bytes());
        (status, serde_json::from_slice::<Value>(&body).unwrap()["objects"][0].clone())
    }
}

#[test]
fn an_object_has_its_hash_and_belongs_to_one_repository() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &["--node-id", "1"]);
    let cli = Cli::of(&node);
    for repo in ["team/app", "team/other"] {
        cli.json(&["repo", "create", repo]).json();
    }
    let writes = token(&node, "w", &["repo-write:team/"]);
    let reads = token(&node, "r", &["repo-read:team/app"]);
    let [writer, reader, visitor] =
        [&*writes, &reads, ""].map(|token| Objects::of(&node, "team/app", token));
    let bytes = noise(300_000);
    let id = oid(&bytes);
    let size = bytes.len() as u64;

    let forger = Objects::of(&node, "team/app", "nonsense");
    for (outsider, status) in [(&reader, 403), (&visitor, 401), (&forger, 403)] {
        assert_eq!(outsider.batch("upload", &id, size).0, status);
        assert_eq!(outsider.ask("PUT", &id, b"x").0, status);
    }
    assert_eq!(writer.batch("upload", "../../ref/x", 1).0, 400);
    assert_eq!(writer.batch("upload", &id, 1 << 40).1["error"]["code"], 422);
    assert_eq!(writer.ask("PUT", &id, &bytes[1..]).0, 400);
    assert_eq!(reader.batch("download", &id, size).1["error"]["code"], 404);
    assert_eq!((rows(&node, ROWS), cli.run(&["blob", "ls"]).text().contains("git")), (0, false));

    let link = format!("{}/{id}", visitor.0);
    assert_eq!(writer.batch("upload", &id, size).1["actions"]["upload"]["href"], link);
    assert_eq!(writer.ask("PUT", &id, &bytes).0, 200);
    assert!(cli.run(&["blob", "ls"]).text().contains("git"));
    assert_eq!(writer.batch("upload", &id, size).1, json!({ "oid": id, "size": size }));
    assert_eq!(reader.batch("download", &id, size).1["actions"]["download"]["href"], link);
    assert!(reader.ask("GET", &id, b"") == (200, bytes));
    assert_eq!(writer.ask("PUT", &oid(b""), b"").0, 200);
    assert_eq!(reader.ask("GET", &oid(b""), b""), (200, Vec::new()));

    let other = Objects::of(&node, "team/other", &writes);
    assert_eq!(other.ask("GET", &id, b"").0, 404);
    assert!(other.batch("upload", &id, size).1["actions"]["upload"].is_object());
    assert_eq!(Objects::of(&node, "team/other", &reads).ask("GET", &id, b"").0, 403);
    cli.json(&["repo", "rm", "team/app", "--yes"]).json();
    until("the rows are deleted", || (rows(&node, ROWS) == 0).then_some(()));
}

/// Pushes large and small files with git-lfs, calls `between`, and compares a clone. Both get an address.
fn round_trip(people: [Person; 2], addresses: [&str; 2], between: impl FnOnce()) {
    for person in &people {
        person.cli(&["repo", "login"]);
        person.git(&["lfs", "install", "--skip-repo"]);
    }
    let [alice, bob] = people;
    alice.cli(&["repo", "create", "team/app"]);
    alice.git(&["init", "--initial-branch=main"]);
    alice.git(&["lfs", "track", "*.bin"]);
    let files: Vec<_> =
        (1..=20).chain([20 << 20]).map(|size| (format!("{size}.bin"), noise(size))).collect();
    for (name, bytes) in &files {
        std::fs::write(alice.work.join(name), bytes).unwrap();
    }
    alice.commit("README", "hello\n");
    alice.git(&["remote", "add", "origin", addresses[0]]);
    alice.git(&["push", "origin", "main"]);
    between();
    bob.git(&["clone", addresses[1], "."]);
    assert!(bob.git(&["show", "HEAD:20971520.bin"]).starts_with("version https://git-lfs"));
    for (name, bytes) in &files {
        assert!(std::fs::read(bob.work.join(name)).unwrap() == *bytes, "{name}");
    }
}

#[test]
#[ignore = "cargo xtask test forge"]
fn large_files_survive_the_node_that_they_were_pushed_to() {
    let folder = TempDir::new().unwrap();
    let ([first, second, _third], _) = three(&folder);
    let people = ["alice", "bob"].map(|name| Person::new(&folder, &second, name));
    let [from, to] = [&first, &second].map(|node| url(node, "team/app", ""));
    round_trip(people, [&from, &to], || first.kill());
}

#[test]
#[ignore = "cargo xtask test forge"]
fn large_files_need_no_setting_behind_tls() {
    let folder = TempDir::new().unwrap();
    let (certificate, key) = certificate(folder.path());
    let [certificate, key] = [&certificate, &key].map(|path| path.to_str().unwrap());
    let flags = ["--http-host", "0.0.0.0", "--http-tls-cert", certificate, "--http-tls-key", key];
    let node = start(&folder, "1", &[&flags[..], &["--http-port", "0"]].concat());
    let people = ["alice", "bob"].map(|name| Person::new(&folder, &node, name));
    for person in &people {
        person.git(&["config", "--global", "http.sslCAInfo", certificate]);
    }
    let address = url(&node, "team/app", "").replace("http://0.0.0.0", "https://127.0.0.1");
    round_trip(people, [&address, &address], || {});
}
