//! Outages and wrong wall clocks: dates stay right, credentials end, and work neither starts nor stops.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::{TIMING, join_with, only};
use crate::fake_clock::FakeClock;
use crate::http::certificate;
use crate::process::{Node, until};
use crate::s3;
use crate::three::formed;

const DAY_MS: u64 = 86_400_000;

/// Whole days from now until a date in Unix milliseconds, rounded.
fn days_until(date: &Value) -> i64 {
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as f64;
    ((date.as_f64().unwrap() - now_ms) / DAY_MS as f64).round() as i64
}

fn run(cli: &Cli, line: &str) -> Value {
    cli.json(&line.split(' ').collect::<Vec<_>>()).json()
}

/// The body of an HTTP answer as JSON, and its status.
fn curl(url: &str, token: &str, more: &[&str]) -> (Value, u16) {
    let mut curl = Command::new("curl");
    curl.args(["-q", "-s", "--noproxy", "*", "-w", "\n%{http_code}", url]).args(more);
    let output = curl.args(["-H", &format!("X-Vault-Token: {token}")]).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let (body, status) = text.rsplit_once('\n').unwrap();
    (serde_json::from_str(body).unwrap_or_default(), status.parse().unwrap())
}

#[test]
#[ignore = "cargo xtask test clocks"]
fn after_a_week_without_power_credentials_have_ended_and_dates_are_right() {
    let folder = TempDir::new().unwrap();
    let clock = FakeClock::new(&folder, "-7d");
    let data = folder.path().join("node");
    let seal_key = folder.path().join("seal.key");
    let flags = ["--seal-key-file", seal_key.to_str().unwrap(), "--webhook-allow", "loopback"];
    let node = clock.start(&data, &flags);
    let cli = Cli::of(&node);
    let http = format!("http://{}", node.field("http"));
    let root = std::fs::read_to_string(data.join("secrets-root-token")).unwrap();
    let hour = ["-d", r#"{"policies": ["default"], "ttl": "1h"}"#];
    let token = curl(&format!("{http}/v1/auth/token/create"), root.trim(), &hour).0;
    let token = token["auth"]["client_token"].as_str().unwrap();
    run(&cli, "hook create h --url http://127.0.0.1:1/");
    let url = run(&cli, "hook create-url h --expires 1h");
    let hook = url["url"].as_str().unwrap().split_once("/hooks/").unwrap().1;
    run(&cli, "kv set early 1 --ttl 2days");
    assert!(node.stop().0.success());

    let node = Node::start(&data, &flags).unwrap();
    let cli = Cli::of(&node);
    let http = format!("http://{}", node.field("http"));
    run(&cli, "kv set late 1");
    assert_eq!(curl(&format!("{http}/v1/auth/token/lookup-self"), token, &[]).1, 403);
    assert_eq!(curl(&format!("{http}/hooks/{hook}"), "", &["-d", "1"]).1, 404);
    let health = curl(&format!("{http}/v1/sys/health"), "", &[]).0;
    assert_eq!(days_until(&json!(health["server_time_utc"].as_u64().unwrap() * 1_000)), 0);
    // The outage does not count for the key, so it has two more days.
    assert_eq!(days_until(&run(&cli, "kv get early")["expires_at_ms"]), 2);
    let changed = |key| {
        let history = run(&cli, &format!("kv changes {key} --since 1"));
        days_until(&history["items"][0]["committed_at_ms"])
    };
    assert_eq!((changed("early"), changed("late")), (-7, 0));
    run(&cli, "lock acquire l --holder me --ttl 1h");
    assert_eq!(days_until(&run(&cli, "lock show l")["deadline_ms"]), 0);
}

#[test]
#[ignore = "cargo xtask test clocks"]
fn a_leader_whose_clock_is_a_day_ahead_starts_and_stops_no_work_and_is_named() {
    let folder = TempDir::new().unwrap();
    let clock = FakeClock::new(&folder, "+0");
    let [first, second, _third] = formed(&folder);
    let data = first.folder().to_owned();
    first.kill();
    let first = clock.start(&data, &TIMING);
    let cli = Cli::of(&second);
    until("node 1 as the leader", || {
        cli.run(&["cluster", "transfer-leader", "--to", "1"]);
        let status = cli.json(&["cluster", "status"]).json();
        let leads = |node: &Value| node["is_leader"] == true && node["node_id"] == 1;
        status["items"].as_array()?.iter().any(leads).then_some(())
    });
    run(&cli, "job schedule create s --every 1s --type tick --overlap allow");
    let later = run(&cli, "job submit later --delay 12h")["id"].as_str().unwrap().to_owned();
    let runs_again = || {
        let runs = || run(&cli, "job schedule show s")["runs"].as_u64().unwrap();
        let before = runs();
        until("two more runs", || (runs() >= before + 2).then_some(()));
    };
    let health = || {
        let ran = cli.run(&["cluster", "health"]);
        format!("{}{}", ran.text(), ran.stderr)
    };
    clock.set("+1d");
    let named =
        until("the odd clock", || Some(health()).filter(|text| text.contains("24 h ahead")));
    assert!(named.contains("/1 is 24 h ahead"), "{named}");
    runs_again();
    assert_eq!(days_until(&run(&cli, "job schedule show s")["next_ms"]), 0);
    let own = Cli::with(&only(&first));
    run(&own, "log create events --replicas 3");
    run(&own, "log append events a");
    assert_eq!(days_until(&run(&own, "log tail events --from 0 --count 1")["time_ms"]), 0);
    clock.set("+0");
    until("equal clocks", || (!health().contains("clock")).then_some(()));
    runs_again();
    assert_eq!(run(&cli, &format!("job show {later}"))["status"], "scheduled");
}

/// Writes an authority `ca.pem`, and two client certificates: `valid` ends in an hour, and `ended` has ended
/// an hour ago.
fn client_certificates(folder: &Path) {
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
    std::fs::write(folder.join("ca.pem"), authority.pem()).unwrap();
    let now = SystemTime::now();
    let hour = Duration::from_secs(3_600);
    for (name, from, to) in
        [("valid", now - hour, now + hour), ("ended", now - 48 * hour, now - hour)]
    {
        let mut client = CertificateParams::default();
        let key = KeyPair::generate().unwrap();
        (client.not_before, client.not_after) = (from.into(), to.into());
        let client = client.signed_by(&key, &authority).unwrap();
        std::fs::write(folder.join(name), client.pem() + &key.serialize_pem()).unwrap();
    }
}

/// Runs `check` while node 1 of three has a clock that is a day ahead, and again a day behind.
fn with_wrong_clocks(folder: &TempDir, flags: &[&str], check: impl Fn(&Node, &Cli, &str)) {
    let clock = FakeClock::new(folder, "+0");
    let [first, second, _third] = formed(folder);
    let data = first.folder().to_owned();
    first.kill();
    let first = clock.start(&data, &[&TIMING, flags].concat());
    let cli = Cli::of(&second);
    for (offset, word) in [("+1d", "ahead"), ("-1d", "behind")] {
        clock.set(offset);
        until("the odd clock", || {
            let ran = cli.run(&["cluster", "health"]);
            format!("{}{}", ran.text(), ran.stderr).contains(&format!("24 h {word}")).then_some(())
        });
        check(&first, &cli, word);
    }
}

#[test]
#[ignore = "cargo xtask test clocks"]
fn a_member_with_a_wrong_clock_checks_client_certificates_by_the_clusters_time() {
    let folder = TempDir::new().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    certificate(folder.path());
    client_certificates(folder.path());
    let cert = path("cert.pem");
    let key = path("key.pem");
    let authority = path("ca.pem");
    let flags = [
        &["--etcd-port", "0", "--etcd-client-ca", &authority, "--enable-token-auth"][..],
        &["--http-tls-cert", &cert, "--http-tls-key", &key, "--etcd-client-capability", "full:"],
    ];
    with_wrong_clocks(&folder, &flags.concat(), |node, _, _| {
        let url = format!("https://{}/version", node.field("etcd"));
        let status = |name| curl(&url, "", &["-k", "--cert", &path(name)]).1;
        until("the cluster's time", || (["valid", "ended"].map(status) == [200, 0]).then_some(()));
    });
}

#[test]
#[ignore = "cargo xtask test clocks"]
fn a_member_with_a_wrong_clock_checks_s3_signatures_by_the_clusters_time() {
    let python = s3::python();
    let folder = TempDir::new().unwrap();
    with_wrong_clocks(&folder, &["--s3-port", "0"], |node, cli, bucket| {
        let key = run(cli, "s3 key create");
        let id = key["access_key_id"].as_str();
        let secret = key["secret_access_key"].as_str();
        // The node has the key and the others' time once it has read its own write.
        run(&Cli::with(&only(node)), "kv set a 1");
        run(&Cli::with(&only(node)), "kv get a");
        let mut script = Command::new(&python);
        script.arg(s3::tests().join("dates.py"));
        script.args([&format!("http://{}", node.field("s3")), bucket]);
        script.env("AWS_ACCESS_KEY_ID", id.unwrap()).env("AWS_SECRET_ACCESS_KEY", secret.unwrap());
        s3::succeeds(&mut script);
    });
}

#[test]
#[ignore = "cargo xtask test clocks"]
fn a_member_that_cannot_tell_the_time_issues_no_token_that_lasts_too_long() {
    let folder = TempDir::new().unwrap();
    let clock = FakeClock::new(&folder, "+365d");
    let seal_key = folder.path().join("seal.key");
    let flags = [&TIMING[..], &["--seal-key-file", seal_key.to_str().unwrap()]].concat();
    let first = Node::start(&folder.path().join("1"), &[&flags[..], &["--node-id", "1"]].concat());
    let first = first.unwrap();
    let cli = Cli::of(&first);
    let data = first.folder().to_owned();
    let (second, id) = join_with(&folder, "2", &cli, &first, &flags[TIMING.len()..], &[]);
    run(&cli, &format!("cluster change-membership 1 {id}"));
    let root = std::fs::read_to_string(data.join("secrets-root-token")).unwrap();
    first.kill();
    let first = clock.start(&data, &flags);
    until("the two clocks", || {
        let ran = Cli::with(&only(&first)).run(&["cluster", "health"]);
        format!("{}{}", ran.text(), ran.stderr).contains("the clock of ").then_some(())
    });
    let vault = |node: &Node, verb, token: &str, more: &[&str]| {
        let url = format!("http://{}/v1/auth/token/{verb}", node.field("http"));
        until("an answer", || Some(curl(&url, token, more)).filter(|(_, status)| *status < 500)).0
    };
    let hour = ["-d", r#"{"policies": ["default"], "ttl": "1h"}"#];
    let token = vault(&first, "create", root.trim(), &hour)["auth"]["client_token"].clone();
    let shown = vault(&second, "lookup-self", token.as_str().unwrap(), &[]);
    assert!(shown["data"]["ttl"].as_u64().unwrap() <= 3_600, "{shown}");
}

#[test]
#[ignore = "cargo xtask test clocks"]
fn a_member_that_restarts_alone_does_not_go_back_in_time() {
    let folder = TempDir::new().unwrap();
    let clock = FakeClock::new(&folder, "-1d");
    let nodes = formed(&folder);
    let data = nodes[0].folder().to_owned();
    let day = |node: &Node| {
        let health = curl(&format!("http://{}/v1/sys/health", node.field("http")), "", &[]).0;
        days_until(&json!(health["server_time_utc"].as_u64().unwrap() * 1_000))
    };
    let [first, others @ ..] = nodes;
    first.kill();
    let first = clock.start(&data, &TIMING);
    until("the cluster's time", || (day(&first) == 0).then_some(()));
    assert!(first.stop().0.success());
    others.into_iter().for_each(Node::kill);
    assert_eq!(day(&clock.start(&data, &TIMING)), 0);
}

#[test]
#[ignore = "cargo xtask test clocks"]
fn a_single_node_continues_its_schedules_and_removes_old_jobs_after_its_clock_was_ahead() {
    let folder = TempDir::new().unwrap();
    let clock = FakeClock::new(&folder, "+1d");
    let node = clock.start(&folder.path().join("node"), &["--job-retention", "1s"]);
    let cli = Cli::of(&node);
    let cancelled_job = || {
        let id = run(&cli, "job submit unwanted")["id"].as_str().unwrap().to_owned();
        run(&cli, &format!("job cancel {id}"));
        id
    };
    run(&cli, "job schedule create s --every 1h --type tick");
    cancelled_job();
    clock.set("+0");
    let next = || days_until(&run(&cli, "job schedule show s")["next_ms"]);
    until("a run within an hour", || (next() == 0).then_some(()));
    let id = cancelled_job();
    until("the removal of the job", || (cli.run(&["job", "show", &id]).code == 3).then_some(()));
}
