//! Which team's quota of the space for blobs each way of storing uses.

use std::collections::BTreeSet;
use std::process::Command;

use aspen_blobs::large::{self, Reference};
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::start;
use crate::forge::APP;
use crate::forge_cluster::noise;
use crate::git::{Work, token, url};
use crate::jobs::{Worker, words};
use crate::process::{Node, client};
use crate::s3::{CLIENT, python};

/// The teams of all blobs; `-` for none.
fn teams(cli: &Cli) -> BTreeSet<String> {
    let listed = cli.json(&["blob", "ls"]).json();
    let blobs = listed["items"].as_array().unwrap().iter();
    blobs.map(|blob| blob["team"].as_str().unwrap_or("-").to_owned()).collect()
}

/// Stores an object with a new S3 key. Returns what the client says.
pub(crate) fn put_object(node: &Node, name: &str, bytes: usize) -> String {
    let key = Cli::of(node).run(&["s3", "key", "create", "--name", name]);
    let script = format!(
        "{CLIENT}import os\ns3.create_bucket(Bucket='of-{name}')\n\
         s3.put_object(Bucket='of-{name}', Key='k', Body=os.urandom({bytes}))"
    );
    let mut command = Command::new(python());
    command.args(["-c", &script, &format!("http://{}", node.field("s3"))]);
    let output = command.envs(key.text().lines().filter_map(|line| line.split_once('='))).output();
    String::from_utf8_lossy(&output.unwrap().stderr).into_owned()
}

#[test]
#[ignore = "cargo xtask test s3"]
fn each_way_of_storing_counts_for_the_team_that_caused_it() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &words("--enable-token-auth --s3-port 0"));
    let cli = Cli::of(&node);
    let run = |(name, right), line: &str, input: &[u8]| {
        let token = token(&node, name, &[right]);
        let ran = cli.run_with(&[&["--token", &token], &words(line)[..]].concat(), input);
        assert_eq!(ran.code, 0, "{line}: {}", ran.stderr);
    };
    run(("root", "admin"), "blob put - --name a", b"of an administrator");
    run(("files", "job:a."), "blob put - --name b", b"of a team");
    run(("values", "write:a/"), "kv set a/b --file -", &noise(1, 2_000_000));

    // The worker is an administrator, and stores for the team of each job.
    let _worker = Worker(cli.start(&words("-q job worker start --allow-shell --sandbox none")));
    let artifact = r#"{"args":["touch","f"],"pack":{"out":{"paths":["f"]}}}"#;
    run(("artifacts", "shell"), &format!("job submit shell --wait --data {artifact}"), b"");
    let result = r#"{"args":["sh","-c","printf\t__blob:>$ASPEN_RESULT"]}"#;
    run(("results", "shell"), &format!("job submit shell --wait --data {result}"), b"");

    cli.json(&["repo", "create", APP]).json();
    let work =
        Work::init(&folder, "work", &url(&node, APP, &token(&node, "git", &["repo-write:"])));
    work.commit(
        ".aspen/ci.json",
        r#"{"stages":[{"name":"s","jobs":[{"name":"j","script":"id"}]}]}"#,
    );
    work.git(&["push", "-o", "ci=skip", "origin", "main"]);
    assert_eq!(cli.run(&["ci", "run", APP, "main", "--follow"]).code, 0);
    work.git(&["switch", "--create", "side"]);
    work.commit("file", "text");
    work.git(&["push", "-o", "patch=Side", "origin", "side"]);
    run(("merger", "repo-write:"), &format!("repo patch merge 1 --repo {APP}"), b"");

    run(("events", "log-write:a"), "log append a", b"an event");
    let log = cli.json(&["log", "show", "a"]).json();
    assert_eq!(log["team"], "events", "{log}");

    put_object(&node, "objects", 9_999);

    let mut expected = vec!["-", "files", "values", "artifacts", "results", "git", "objects"];
    expected.extend(["pipelines of team", "repositories of team"]);
    assert_eq!(teams(&cli), expected.into_iter().map(str::to_owned).collect());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reference_that_understates_its_blob_cannot_be_read() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let stored = Cli::of(&node).run_with(&words("blob put - --name a"), b"seven b");
    let client = client(node.folder());
    let hash = stored.text().trim().parse().unwrap();
    let load = |bytes| large::loaded(&client, Reference { hash, bytes }.to_value());
    assert_eq!(load(7).await.unwrap(), "seven b");
    assert!(load(6).await.unwrap_err().to_string().contains("has 7 bytes"));
}
