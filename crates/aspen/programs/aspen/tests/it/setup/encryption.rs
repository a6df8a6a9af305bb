//! `aspen init --encrypt` and `aspen cluster disk-key`.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use super::Machine;
use crate::process::until;
use crate::ran::Ran;

const MARKER: &str = "swordfish-4711";

impl Machine {
    fn disk_key(&self, line: &str) -> Value {
        self.json(&format!("cluster disk-key {line} --data-dir {}", self.data().display()))
    }

    fn shows(&self, text: &str) -> bool {
        Command::new("grep").args(["-rqsF", text]).arg(self.data()).status().unwrap().success()
    }

    fn cannot_start(&self, why: &str) {
        let ran = Ran::finish(self.node(&[]), b"");
        assert!(ran.code == 1 && ran.stderr.contains(why), "{}: {}", ran.code, ran.stderr);
    }
}

#[test]
fn machines_that_join_or_restore_encrypt_too() {
    let [mut first, mut second, mut restored] = [(); 3].map(|()| Machine::new());
    let [invitation, ..] = first.init(&["--encrypt"]);
    first.give_key(&[&restored]);
    second.spawn(&["join", &invitation, "--cache-dir", "caches"]);
    second.printed();
    first.json(&format!("kv set password {MARKER}"));
    first.json(&format!("log append events {MARKER}"));
    let backups = restored.path("backups").display().to_string();
    first.eventually(&format!("backup create {backups}"));
    restored.init(&["--restore", "backups", "--recovery-key-file", "key"]);
    assert_eq!(restored.text("kv get password", "value"), MARKER);

    for machine in [&first, &second, &restored] {
        let status = machine.disk_key("status");
        let key_file = Path::new(status["key_file"].as_str().unwrap());
        assert!(key_file.starts_with(machine.path(".config")) && key_file.exists(), "{status}");
        assert_eq!(status["is_key_on_same_disk"], true);
        assert!(!machine.shows(MARKER) && !machine.shows("PRIVATE KEY"));
        for secret in ["node_key", "mesh_key"] {
            let path = machine.data().join(secret);
            let printed = machine.cli(&format!("cluster disk-key cat {}", path.display()));
            assert!(!machine.shows(printed.text().lines().next().unwrap()), "{secret}");
        }
    }
    let caches = second.disk_key("status")["plain_caches"][0].clone();
    assert!(Path::new(caches.as_str().unwrap()).starts_with(second.path("caches")), "{caches}");
    let key = first.data().join("node_key");
    let token = first.cli(&format!("token create --key-file {} --capability admin", key.display()));
    assert_eq!(first.cli(&format!("--token {} kv get password", token.text().trim())).code, 0);
}

/// Terraform's S3 backend asks for this with each upload.
#[test]
fn s3_accepts_server_side_encryption_only_on_encrypted_disks() {
    for (encrypt, status) in [("--encrypt=true", "200"), ("--encrypt=false", "501")] {
        let mut machine = Machine::new();
        machine.init(&[encrypt, "--s3-port", "9000"]);
        let key = machine.cli("s3 key create --capability full:state");
        let field = |name| key.text().split_once(name).unwrap().1.lines().next().unwrap();
        let user = format!("{}:{}", field("AWS_ACCESS_KEY_ID="), field("AWS_SECRET_ACCESS_KEY="));
        let send = |method: &str, path: &str, header: &str| {
            let mut curl = machine.command(Path::new("curl"));
            curl.args([
                "-sk",
                "-X",
                method,
                "-o/dev/null",
                "-w%{http_code}",
                "-u",
                &user,
                "-H",
                header,
            ]);
            curl.args(["--aws-sigv4", "aws:amz:us-east-1:s3"]);
            curl.args(["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]);
            curl.arg(format!("https://{}:9000/{path}", machine.host));
            String::from_utf8(curl.output().unwrap().stdout).unwrap()
        };
        until("a bucket", || (send("PUT", "state", "x-amz-acl: private") == "200").then_some(()));
        assert_eq!(send("PUT", "state/prod", "x-amz-server-side-encryption: AES256"), status);
        assert_eq!(send("GET", "state?encryption=", "accept: */*"), status.replace("501", "404"));
        // A bare name in a capability is one bucket.
        assert_eq!(send("PUT", "state-backups", "x-amz-acl: private"), "403");
    }
}

#[test]
fn a_node_starts_only_with_its_current_key() {
    let mut machine = Machine::new();
    machine.init(&["--disk-key-file", "first.key"]);
    machine.json(&format!("kv set password {MARKER}"));
    assert_eq!(machine.disk_key("rotate --to second.key")["rotations"], 1);
    machine.json("kv set during rotation");

    fs::create_dir(machine.path("credentials")).unwrap();
    fs::rename(machine.path("second.key"), machine.path("credentials/disk-key")).unwrap();
    for line in ["cluster health".to_owned(), format!("cluster health --without {}", machine.host)]
    {
        until(&line, || machine.cli(&line).text().contains("without its disk key").then_some(()));
    }
    machine.kill();
    machine.cannot_start("second.key: No such file");
    fs::rename(machine.path("first.key"), machine.path("second.key")).unwrap();
    machine.cannot_start("has another key");

    let mut start = machine.node(&[]);
    start.env("CREDENTIALS_DIRECTORY", machine.path("credentials"));
    machine.node =
        Some(start.stderr(fs::File::create(machine.path("log")).unwrap()).spawn().unwrap());
    assert_eq!(machine.eventually("kv get password")["value"], MARKER);
    assert_eq!(machine.text("kv get during", "value"), "rotation");
}

#[test]
fn a_plain_node_is_never_taken_for_an_encrypted_one() {
    let mut machine = Machine::new();
    machine.init(&[]);
    machine.refuses(&["init", "--encrypt"], "only a new folder");
    machine.json("cluster settings set encrypt=true");
    let is_reported = |machine: &Machine| {
        machine.cli("cluster health").text().contains("data folder is plain").then_some(())
    };
    until("a fault", || is_reported(&machine));
    machine.kill();
    machine.refuses(&["--encrypt"], "only a new folder");
    machine.spawn(&[]);
    until("a fault after the restart", || is_reported(&machine));
    assert_eq!(machine.disk_key("status")["is_encrypted"], false);
}
