//! What operators control about jobs: limits, pauses, the quotas of teams, and the end of a token.

use aspen_jobs::limits::MAX_JOB_TYPES;
use aspen_jobs::requests::SubmitJobs;
use aspen_jobs::{NewJob, Team};
use serde_json::Value;
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::start;
use crate::http::ask;
use crate::jobs::Worker;
use crate::process::until;
use crate::tokens::{guarded, issued, key_file};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn a_type_is_limited_paused_emptied_and_measured() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    let text = |line: &str| cli.run(&words(line)).text().trim().to_owned();
    text("job limit mail --rate 100/min");
    assert_eq!(text("job limit mail --running 10"), "mail: 10 running, 100/1m");
    text("job limit mail --per-key --running 2");
    assert_eq!(text("job pause mail"), "mail: paused, 10 running, 100/1m, 2 running per key");
    assert!(cli.run(&words("job pause mail")).stderr.contains("no job or worker of the type mail"));
    for line in
        ["job limit mail --rate 0/s", "job limit mail --per-key", "job cancel --status failed"]
    {
        assert_eq!(cli.run(&words(line)).code, 2, "{line}");
    }
    let start = words("-q job worker start --type mail -- sh -c");
    let _worker = Worker(cli.start(&[&start[..], &["echo $ASPEN_SCHEDULED_AT"]].concat()));
    assert!(cli.run(&words("job submit mail --limit-key a")).stderr.contains("job resume mail"));
    text("job submit mail --tag wrong");
    text("job submit mail --tag wrong");
    text("job schedule create mails --every 1h --type mail");
    assert_eq!(
        cli.json(&words("job cancel --status pending --tag wrong --yes")).json()["count"],
        2
    );
    let has_metrics = |lines: &[&str]| {
        until("the metrics", || {
            let metrics = ask(&node.field("http"), "/metrics");
            lines.iter().all(|line| metrics.contains(line)).then_some(())
        });
    };
    has_metrics(&[
        "aspen_jobs_paused{type=\"mail\"} 1",
        "aspen_jobs_pending{type=\"mail\"} 1",
        "aspen_jobs_oldest_pending_seconds{type=\"mail\"} ",
        "aspen_schedules{state=\"active\"} 1",
    ]);
    text("job resume mail");
    assert!(text("job logs mail-1 --follow").ends_with('Z'));
    has_metrics(&["aspen_jobs_run_seconds_count{type=\"mail\"} 1"]);
    text("job limit mail --none");
    let status = &cli.json(&words("job status")).json()["items"][0];
    assert_eq!(
        [&status["limit"]["rate"], &status["limit_per_key"]["running"]],
        [&Value::Null, &Value::Null]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_team_at_its_quota_is_refused_alone_with_its_schedules() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &["--enable-token-auth"]);
    let cli = Cli::of(&node);
    let key = key_file(&node);
    let token = |name: &str| {
        let line = format!("token create --key-file {key} --name {name} --capability job:{name}.");
        issued(&folder, &cli, &words(&line))
    };
    let client = crate::process::client(node.folder());
    let types: Vec<usize> = (0..MAX_JOB_TYPES / 2).collect();
    for numbers in types.chunks(50) {
        let job = |number| NewJob {
            team: Some(Team::Named { name: "a".to_owned() }),
            ..NewJob::new(format!("a.{number}").parse().unwrap(), "")
        };
        client.send(SubmitJobs { jobs: numbers.iter().map(job).collect() }).await.unwrap();
    }
    let run = |token: &str, line: &str| cli.run(&[&["--token", token], &words(line)[..]].concat());
    let [a, b] = ["a", "b"].map(token);
    assert_eq!(run(&a, "job schedule create s --every 1h --type a.new").code, 0);
    for refused in [
        run(&a, "job submit a.new"),
        run(&a, "job pause a.new"),
        cli.run(&words("job schedule run s")),
    ] {
        assert!(refused.stderr.contains("the team a would exceed its quota"), "{}", refused.stderr);
    }
    assert_eq!([run(&b, "job submit b.new").code, cli.run(&words("job submit new")).code], [0, 0]);
    assert_eq!(run(&b, "job pause a.0").code, 5);
    assert_eq!(run(&b, "--json job cancel --status pending --yes").json()["count"], 1);
}

#[test]
fn a_revoked_token_ends_its_waits_and_gets_no_job() {
    let folder = TempDir::new().unwrap();
    let (node, cli, root) = guarded(&folder);
    let line = format!(
        "token create --key-file {} --capability worker:pay --capability read:",
        key_file(&node)
    );
    let token = issued(&folder, &cli, &words(&line));
    let with = |token, line| [&["--token", token], &words(line)[..]].concat();
    let mut waiters = ["-q job worker start --type pay -- true", "-q kv watch a"]
        .map(|line| Worker(cli.start(&with(token.as_str(), line))));
    until("the worker", || {
        cli.run(&with(&root, "job worker ls")).text().contains("pay").then_some(())
    });
    assert_eq!(cli.run(&["--token", &root, "token", "revoke", &token]).code, 0);
    cli.run(&with(&root, "job submit pay"));
    cli.run(&with(&root, "kv set a secret"));
    for waiter in &mut waiters {
        assert_eq!(until("the end of the wait", || waiter.0.try_wait().unwrap()).code(), Some(5));
    }
    assert_eq!(cli.json(&with(&root, "job show pay-1")).json()["attempts"], 0);
}
