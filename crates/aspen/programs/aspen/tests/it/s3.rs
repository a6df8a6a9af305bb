//! The S3 listener, with programs that speak S3.

use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::cli::Cli;
use crate::installed::installed;
use crate::process::Node;

/// A node with the listener open, and an access key as variables.
fn start(folder: &TempDir) -> (Node, String, Vec<(String, String)>) {
    let node = Node::start(
        &folder.path().join("node"),
        &[
            "--s3-port",
            "0",
            "--s3-names",
            "s3.example.com",
            "--s3-origins",
            "https://app.example.com",
        ],
    )
    .unwrap();
    let url = format!("http://{}", node.field("s3"));
    let key = Cli::of(&node).run(&["s3", "key", "create", "--name", "test"]);
    assert_eq!(key.code, 0, "{}", key.stderr);
    let pairs = key.text().lines().map(|line| line.split_once('=').unwrap());
    (node, url, pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

pub(crate) fn tests() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../systems/s3/server/tests")
}

pub(crate) fn succeeds(command: &mut Command) {
    let output = command.output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&text));
}

/// The Python that has boto3.
pub(crate) fn python() -> PathBuf {
    installed("s3-clients/bin/python")
}

#[test]
#[ignore = "cargo xtask test s3"]
fn stalled_transfers_hold_bounded_memory_and_keep_no_other_client_out() {
    let python = python();
    let folder = TempDir::new().unwrap();
    let (node, url, key) = start(&folder);
    let before = node.peak_memory_mib();
    succeeds(Command::new(&python).arg(tests().join("stalls.py")).arg(url).envs(key));
    let held = node.peak_memory_mib() - before;
    assert!(held <= 512, "the transfers held {held} MiB");
}

#[test]
#[ignore = "cargo xtask test s3"]
fn boto3_finds_what_it_expects() {
    let python = python();
    let folder = TempDir::new().unwrap();
    let (node, url, key) = start(&folder);
    let limits = ["--capability", "read:films/lo", "--capability", "full:films/own/"];
    let limited = Cli::of(&node).json(&[&["s3", "key", "create"], &limits[..]].concat()).json();
    let mut program = Command::new(&python);
    program.arg(tests().join("boto.py")).arg(&url).envs(key.clone());
    program.env("LIMITED_ID", limited["access_key_id"].as_str().unwrap());
    program.env("LIMITED_SECRET", limited["secret_access_key"].as_str().unwrap());
    succeeds(&mut program);
    // Objects outlive the collection of what deleted ones needed.
    let collected = Cli::of(&node).json(&["blob", "gc", "--yes", "--older-than", "0s"]).json();
    assert!(collected["items"][0]["bytes"].as_u64() > Some(0), "{collected}");
    let read = format!(
        "{CLIENT}assert len(s3.get_object(Bucket='films', Key='parts')['Body'].read()) > 1e7"
    );
    succeeds(Command::new(&python).args(["-c", &read, &url]).envs(key));
}

#[test]
#[ignore = "cargo xtask test s3"]
fn buckets_in_host_names_and_pages_of_other_sites_are_served() {
    let python = python();
    let folder = TempDir::new().unwrap();
    let (_node, url, key) = start(&folder);
    succeeds(Command::new(&python).arg(tests().join("addresses.py")).arg(url).envs(key));
}

#[test]
#[ignore = "cargo xtask test s3"]
fn collections_beside_uploads_lose_no_object() {
    let python = python();
    let folder = TempDir::new().unwrap();
    let (node, url, key) = start(&folder);
    let upload = format!(
        "{CLIENT}s3.create_bucket(Bucket='films')
for n in range(100): s3.put_object(Bucket='films', Key=str(n), Body=str(n) * 9999)
for n in range(100): s3.get_object(Bucket='films', Key=str(n))['Body'].read()"
    );
    std::thread::scope(|scope| {
        let uploading =
            scope.spawn(|| succeeds(Command::new(&python).args(["-c", &upload, &url]).envs(key)));
        while !uploading.is_finished() {
            Cli::of(&node).json(&["blob", "gc", "--yes", "--older-than", "0s"]).json();
        }
    });
}

#[test]
#[ignore = "cargo xtask test s3"]
fn rclone_and_restic_sync_and_restore() {
    let folder = TempDir::new().unwrap();
    let (_node, url, key) = start(&folder);
    succeeds(Command::new(tests().join("tools")).arg(url).arg(folder.path()).envs(key));
}

#[test]
fn revoked_and_restricted_keys_are_refused() {
    let folder = TempDir::new().unwrap();
    let (node, _, key) = start(&folder);
    let cli = Cli::of(&node);
    let made = cli.json(&["s3", "key", "create", "--capability", "read:films/"]).json();
    let listed = cli.json(&["s3", "key", "ls"]).json();
    let keys = listed["items"].as_array().unwrap();
    assert_eq!(keys.len(), 2);
    let restricted = keys.iter().find(|found| found["access_key_id"] == made["access_key_id"]);
    assert_eq!(restricted.unwrap()["capabilities"][0], "read:films/");
    assert!(!listed.to_string().contains(made["secret_access_key"].as_str().unwrap()));
    assert_eq!(cli.run(&["s3", "key", "revoke", &key[0].1]).code, 0);
    assert_eq!(cli.run(&["s3", "key", "revoke", &key[0].1]).code, 3);
}

/// The beginning of programs that get the address of the listener.
pub(crate) const CLIENT: &str = "\
import boto3, sys
from botocore.config import Config
from botocore.exceptions import ClientError
s3 = boto3.client('s3', endpoint_url=sys.argv[1], region_name='us-east-1', config=Config(retries={'max_attempts': 0}))
";

#[test]
#[ignore = "cargo xtask test s3"]
fn an_object_whose_contents_are_lost_is_an_error_before_the_answer_begins() {
    let python = python();
    let folder = TempDir::new().unwrap();
    let (_node, url, key) = start(&folder);
    let run = |program: &str| {
        let mut command = Command::new(&python);
        command.args(["-c", &format!("{CLIENT}{program}"), &url]).envs(key.clone());
        succeeds(&mut command);
    };
    run("s3.create_bucket(Bucket='films')\ns3.put_object(Bucket='films', Key='a', Body=b'a')");
    let files = std::fs::read_dir(folder.path().join("node/blobs")).unwrap();
    for path in files.map(|file| file.unwrap().path()) {
        if path.extension().is_some_and(|ending| ending == "seg") {
            std::fs::remove_file(path).unwrap();
        }
    }
    run("try: s3.get_object(Bucket='films', Key='a')\n\
         except ClientError as error: assert error.response['ResponseMetadata']['HTTPStatusCode'] == 410\n\
         else: raise AssertionError('an answer without contents')");
}
