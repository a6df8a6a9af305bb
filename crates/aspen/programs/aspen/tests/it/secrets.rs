//! Secrets, encryption and certificates, with the real programs.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use serde_json::json;
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::{join, start};
use crate::process::{Node, ticket, until};

/// The first node of a cluster with secrets. Its command line finds the first token by itself.
pub(crate) fn keeper(folder: &TempDir, flags: &[&str]) -> Node {
    let key = folder.path().join("seal-key").display().to_string();
    start(folder, "1", &[&["--seal-key-file", &key], flags].concat())
}

#[test]
fn scenario_10_secrets_have_versions() {
    let folder = TempDir::new().unwrap();
    let node = keeper(&folder, &[]);
    let cli = Cli::of(&node);
    let secret = |args: &[&str]| cli.run(&[&["secret"], args].concat());
    let file = folder.path().join("password.txt");
    fs::write(&file, "hunter2\n").unwrap();
    let password = format!("password=@{}", file.display());
    assert_eq!(secret(&["put", "app/db", "user=app", &password]).text(), "version 1\n");
    assert_eq!(cli.run_with(&["secret", "patch", "app/db", "user=-"], b"web").code, 0);
    assert_eq!(secret(&["get", "app/db"]).text(), "password=hunter2\nuser=web\n");
    assert_eq!(secret(&["get", "app/db", "--field", "user", "--version", "1"]).text(), "app");
    assert_eq!(secret(&["ls"]).text(), "app/\n");
    let stale = cli.json(&["secret", "put", "app/db", "a=b", "--if-version", "1"]);
    assert_eq!(stale.refusal(), (1, "CONFLICT".to_owned()));

    assert_eq!(secret(&["delete", "app/db"]).code, 0);
    let deleted = secret(&["get", "app/db"]);
    assert!(deleted.code == 3 && deleted.stderr.contains("secret undelete"), "{}", deleted.stderr);
    assert_eq!(secret(&["undelete", "app/db", "--versions", "2"]).code, 0);
    assert_eq!(secret(&["get", "app/db"]).code, 0);
    assert_eq!(secret(&["destroy", "app/db", "--versions", "1,2", "--yes"]).code, 0);
    assert_eq!(secret(&["get", "app/db", "--version", "1"]).code, 3);
    let about = cli.json(&["secret", "metadata", "app/db"]).json();
    assert_eq!(about["versions"]["1"]["destroyed"], true);
    assert_eq!(secret(&["rm", "app/db"]).code, 2, "it asks, and has no terminal");
    assert_eq!(secret(&["rm", "app/db", "--yes"]).code, 0);
    assert_eq!(cli.json(&["secret", "get", "app/db"]).refusal(), (3, "NOT_FOUND".to_owned()));
    // A ticket alone opens nothing.
    let outsider = Cli::with(&ticket(node.folder())).json(&["secret", "ls"]);
    assert_eq!(outsider.refusal(), (5, "UNAUTHORIZED".to_owned()));
}

#[test]
fn a_command_gets_secrets_as_variables() {
    let folder = TempDir::new().unwrap();
    let node = keeper(&folder, &[]);
    let cli = Cli::of(&node);
    assert_eq!(cli.run(&["secret", "put", "app/db", "api-key=k", "user=u"]).code, 0);
    let script = "echo $API_KEY $USER; exit 7";
    let ran = cli.run(&["secret", "run", "--secrets", "app/db", "--", "sh", "-c", script]);
    assert_eq!((ran.code, ran.text()), (7, "k u\n"));
    let missing = cli.run(&["secret", "run", "--secrets", "none", "--", "touch", "no"]);
    assert_eq!(missing.code, 3, "{}", missing.stderr);
}

#[test]
fn certificates_are_files_that_servers_read() {
    let folder = TempDir::new().unwrap();
    let node = keeper(&folder, &[]);
    let cli = Cli::of(&node);
    let pki = |args: &[&str]| cli.run(&[&["secret", "pki"], args].concat());
    let root = pki(&["root", "--name", "Team CA"]);
    assert_eq!(pki(&["ca"]).text(), root.text());
    assert_eq!(pki(&["role", "web", "--allow", "example.com", "--ips"]).code, 0);
    let tls = folder.path().join("tls");
    let out = tls.display().to_string();
    let issued =
        cli.json(&["secret", "pki", "issue", "web", "api.example.com", "10.0.0.5", "--out", &out]);
    let serial = issued.json()["serial_number"].as_str().unwrap().to_owned();
    assert_eq!(fs::read_to_string(tls.join("ca.pem")).unwrap(), root.text());
    assert!(fs::read_to_string(tls.join("cert.pem")).unwrap().contains("BEGIN CERTIFICATE"));
    let key = tls.join("key.pem");
    assert!(fs::read_to_string(&key).unwrap().contains("BEGIN PRIVATE KEY"));
    assert_eq!(fs::metadata(&key).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(pki(&["show", &serial]).text().contains("BEGIN CERTIFICATE"));
    let listed = pki(&["ls"]);
    assert!(listed.text().contains(&serial) && listed.text().lines().count() == 2, "with the root");
    assert_eq!(pki(&["issue", "web", "10.0.0.6"]).code, 0);
    assert_eq!(pki(&["issue", "web", "example.org"]).code, 2);
    assert_eq!(pki(&["issue", "web", "*.example.com"]).code, 2);
    assert_eq!(cli.json(&["secret", "pki", "revoke", &serial]).json()["state"], json!("revoked"));
}

#[test]
fn scenario_10_a_rotated_key_survives_the_death_of_the_leader() {
    let folder = TempDir::new().unwrap();
    let first = keeper(&folder, &["--node-id", "1"]);
    let cli = Cli::of(&first);
    let (second, two) = join(&folder, "2", &cli, &first);
    let (third, three) = join(&folder, "3", &cli, &first);
    let voters = ["cluster", "change-membership", "1", &two.to_string(), &three.to_string()];
    assert_eq!(cli.run(&voters).code, 0);
    until("the ticket with all members", || {
        (ticket(first.folder()).peers().len() == 3).then_some(())
    });
    let transit =
        |verb: &str, input: &[u8]| cli.run_with(&["secret", "transit", verb, "orders"], input);
    let old = transit("encrypt", b"text");
    assert!(old.text().starts_with("vault:v1:"), "{}", old.stderr);
    assert_eq!(transit("rotate", b"").code, 0);
    first.kill();
    let new = until("encryption without the old leader", || {
        Some(transit("encrypt", b"text")).filter(|ran| ran.code == 0)
    });
    assert!(new.text().starts_with("vault:v2:"), "{}", new.text());
    for ciphertext in [&old, &new] {
        assert_eq!(transit("decrypt", &ciphertext.stdout).text(), "text");
    }
    drop((second, third));
}

#[test]
fn scenario_10_keys_sign_and_wrap_data_keys() {
    let folder = TempDir::new().unwrap();
    let node = keeper(&folder, &[]);
    let cli = Cli::of(&node);
    cli.json(&["secret", "transit", "create", "releases", "--type", "ed25519"]).json();
    let signature = cli.run_with(&["secret", "transit", "sign", "releases"], b"text");
    let verify = ["secret", "transit", "verify", "releases", signature.text().trim()];
    assert_eq!([b"text", b"next"].map(|text| cli.run_with(&verify, text).code), [0, 1]);

    cli.json(&["secret", "transit", "create", "orders"]).json();
    let key = cli.json(&["secret", "transit", "datakey", "orders"]).json();
    let part = |name: &str| key[name].as_str().unwrap().as_bytes();
    let opened =
        cli.run_with(&["secret", "transit", "decrypt", "orders"], part("ciphertext")).stdout;
    assert_eq!(opened.len(), 32);
    assert_eq!(opened, data_encoding::BASE64.decode(part("plaintext")).unwrap());

    // The text that derives a key is not the global option --context.
    cli.json(&["secret", "transit", "create", "rows", "--derived"]).json();
    cli.json(&["secret", "transit", "datakey", "rows", "--derive-from", "row-1"]).json();
    cli.json(&["secret", "transit", "rm", "rows", "--yes"]).json();
    assert_eq!(cli.run(&["secret", "transit", "show", "rows"]).code, 3);
}
