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
        &["--s3-port", "0", "--s3-names", "s3.example.com"],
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
fn buckets_in_host_names_are_served() {
    let python = python();
    let folder = TempDir::new().unwrap();
    let (_node, url, key) = start(&folder);
    succeeds(Command::new(&python).arg(tests().join("addresses.py")).arg(url).envs(key));
}

#[test]
#[ignore = "cargo xtask test s3"]
fn applications_and_browsers_find_the_features_that_they_use() {
    let folder = TempDir::new().unwrap();
    let (node, url, key) = start(&folder);
    let cli = Cli::of(&node);
    let limited = ["s3", "key", "create", "--capability", "write:", "--capability", "delete:"];
    let limited = cli.json(&limited).json();
    let mut program = Command::new(python());
    program.args(["-B", "-m", "unittest", "applications", "web"]).current_dir(tests());
    program.envs(key).env("AWS_ENDPOINT_URL", url);
    program.env("LIMITED_ID", limited["access_key_id"].as_str().unwrap());
    program.env("LIMITED_SECRET", limited["secret_access_key"].as_str().unwrap());
    succeeds(&mut program);
    assert!(cli.run(&["admin", "audit"]).text().contains("s3 put-bucket-policy b-"));
}

#[test]
#[ignore = "cargo xtask test s3"]
fn old_versions_outlast_collections_and_restores() {
    let folder = TempDir::new().unwrap();
    let (node, url, key) = start(&folder);
    let cli = Cli::of(&node);
    let run = |program: &str| {
        let mut command = Command::new(python());
        succeeds(command.args(["-c", &format!("{CLIENT}{program}"), &url]).envs(key.clone()));
    };
    let aspen = |line: &str| {
        let ran = cli.run(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(ran.code, 0, "{line}: {}", ran.stderr);
    };
    let backup = folder.path().join("backup").display().to_string();
    run("s3.create_bucket(Bucket='films', ObjectLockEnabledForBucket=True)\n\
         s3.put_object(Bucket='films', Key='a', Body='1' * 99999)");
    aspen(&format!("backup create {backup}"));
    run("s3.put_object(Bucket='films', Key='a', Body='2' * 99999, ObjectLockLegalHoldStatus='ON')");
    aspen(&format!("restore {backup} --only bucket:films --force"));
    aspen(&format!("restore {backup} --only bucket:films --as copy"));
    aspen("blob gc --yes --older-than 0s");
    assert_ne!(cli.run(&["kv", "rm", "_system:s3:o:films/a"]).code, 0);
    run("for bucket, expected in [('films', b'121'), ('copy', b'1')]:
    ids = [it['VersionId'] for it in s3.list_object_versions(Bucket=bucket)['Versions']]
    found = bytes(s3.get_object(Bucket=bucket, Key='a', VersionId=it)['Body'].read()[-1] for it in ids)
    assert found == expected, found");
}

#[test]
#[ignore = "cargo xtask test s3"]
fn objects_around_the_limits_of_small_uploads_are_copied_collected_and_restored() {
    let folder = TempDir::new().unwrap();
    let (node, url, key) = start(&folder);
    let run = |program: &str| {
        let each = "for n in [0, 1, 2048, 2049, 65536, 65537]:
    body = bytes(at % 251 for at in range(n))";
        let program = format!("{CLIENT}{each}\n    {program}");
        succeeds(Command::new(python()).args(["-c", &program, &url]).envs(key.clone()));
    };
    let aspen = |words: &[&str]| Cli::of(&node).json(words).json();
    run("if n == 0: s3.create_bucket(Bucket='films')
    s3.put_object(Bucket='films', Key=f'first{n}', Body=body)
    s3.copy_object(Bucket='films', Key=str(n), CopySource=f'films/first{n}')
    s3.delete_object(Bucket='films', Key=f'first{n}')");
    aspen(&["blob", "gc", "--yes", "--older-than", "0s"]);
    let backup = folder.path().join("backup").display().to_string();
    aspen(&["backup", "create", &backup]);
    aspen(&["restore", &backup, "--only", "bucket:films", "--as", "copy"]);
    run("for bucket in ['films', 'copy']:
        assert s3.head_object(Bucket=bucket, Key=str(n))['ContentLength'] == n
        assert s3.get_object(Bucket=bucket, Key=str(n))['Body'].read() == body
        if n > 9: assert s3.get_object(Bucket=bucket, Key=str(n), Range='bytes=3-8')['Body'].read() == body[3:9]");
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
    run(
        "s3.create_bucket(Bucket='films')\ns3.put_object(Bucket='films', Key='a', Body=b'a' * 9999)",
    );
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
