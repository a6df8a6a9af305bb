//! What one team's commands cannot take from other teams: space on the disk, jobs, and schedules.

use serde_json::json;
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::start;
use crate::jobs::{Worker, words};
use crate::tokens::{issued, key_file};

#[test]
fn a_team_keeps_its_output_and_its_schedules_within_its_quota() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &words("--enable-token-auth --job-storage-mib 1"));
    let cli = Cli::of(&node);
    let key = key_file(&node);
    let [a, b] = ["a", "b"].map(|name| {
        let line = format!("token create --key-file {key} --name {name} --capability shell");
        issued(&folder, &cli, &words(&line))
    });
    let _worker = Worker(cli.start(&words("-q job worker start --allow-shell --sandbox none")));
    let run = |token: &str, line: &str, last: &[&str]| {
        cli.run(&[&["-q", "--token", token], &words(line)[..], last].concat())
    };
    let has = |text: &str, part: &str| assert!(text.contains(part), "{text}");

    let loud = run(&a, "job run -- sh -c", &["yes | head -c 900000; echo the end"]);
    assert_eq!(loud.code, 0, "{}", loud.stderr);
    let log = run(&a, "job logs shell-1", &[]);
    assert!(log.text().len() < 512 << 10 && log.text().ends_with("the end\n"));
    has(&log.stderr, "--job-storage-mib");

    let large = run(&a, "job run -- sh -c", &["yes | head -c 600000 > $ASPEN_RESULT"]);
    has(&large.stderr, "cannot store its result: the team a would exceed its quota");

    let args = ["sh", "-c", "yes | head -c 600000 > file"];
    let packing = json!({ "args": args, "pack": { "out": { "paths": ["file"] } } }).to_string();
    let packed = run(&a, "job submit shell --wait --data", &[&packing]);
    has(&packed.stderr, "cannot store its artifacts: the team a would exceed its quota");

    let data = "x".repeat(80_000);
    assert_eq!(run(&a, "job schedule create one --every 1h -- echo", &[&data]).code, 0);
    has(
        &run(&a, "job schedule create two --every 1h -- echo", &[&data]).stderr,
        "would exceed its quota",
    );
    for line in
        ["create one --every 1h -- true", "show one", "pause one", "run one", "rm one --yes"]
    {
        has(&run(&b, &format!("job schedule {line}"), &[]).stderr, "belongs to the team a");
    }
    assert!(!run(&b, "job schedule ls", &[]).text().contains("one"));
    assert_eq!(run(&b, "job run --order-key schedule/one -- true", &[]).code, 5);
    assert_eq!(run(&b, "job schedule create two --every 1h -- true", &[]).code, 0);
    assert_eq!(run(&b, "job run -- echo hello", &[]).text(), "hello\n");
    assert_eq!(run(&a, "job schedule rm one --yes", &[]).code, 0);
}

#[test]
fn a_team_reaches_only_its_own_commands_and_a_worker_runs_those_of_all() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &words("--enable-token-auth --job-storage-mib 8"));
    let cli = Cli::of(&node);
    let key = key_file(&node);
    let [a, b, w] = [("a", "shell"), ("b", "shell"), ("w", "worker:shell")].map(|(name, right)| {
        let line = format!("token create --key-file {key} --name {name} --capability {right}");
        issued(&folder, &cli, &words(&line))
    });
    let worker = [&["--token", &w][..], &words("-q job worker start --allow-shell --sandbox none")];
    let _worker = Worker(cli.start(&worker.concat()));
    let run =
        |token: &str, line: &str| cli.run(&[&["-q", "--token", token], &words(line)[..]].concat());

    assert_eq!(run(&a, "job run --idempotency-key k -- echo a").text(), "a\n");
    run(&a, "job run --detach --order-key o --delay 9d -- true");
    cli.run(&words("job run --detach --delay 9d -- true"));
    assert_eq!(run(&b, "job run --idempotency-key k --order-key o -- echo b").text(), "b\n");
    for verb in ["show", "logs", "wait", "cancel", "retry", "rm --yes", "submit shell --after"] {
        for id in ["shell-1", "shell-3"] {
            let refused = run(&b, &format!("job {verb} {id}"));
            assert!(refused.stderr.contains("does not belong to the team b"), "{}", refused.stderr);
        }
    }
    assert_eq!(run(&w, "job show shell-1").code, 5);
    let listed = run(&b, "job ls").text().to_owned();
    assert_eq!(
        (listed.matches("shell-").count(), listed.contains("shell-4")),
        (1, true),
        "{listed}"
    );
    for (token, count) in [(&b, 0), (&a, 1)] {
        assert_eq!(run(token, "--json job cancel --status scheduled --yes").json()["count"], count);
    }
    assert_eq!(cli.run(&words("job logs shell-1")).text(), "a\n");

    // Neither a job without space nor a duplicate leaves a blob behind.
    let script = folder.path().join("large.sh");
    std::fs::write(&script, "#".repeat(5 << 20)).unwrap();
    let line = format!("job run --detach --file {}", script.display());
    assert!(run(&a, &line).stderr.contains("would exceed its quota"));
    assert_eq!(run(&a, &format!("{line} --idempotency-key k")).text().trim(), "shell-1");
    assert_eq!(cli.json(&words("blob ls")).json()["items"], json!([]));
}
