//! Hooks with real nodes, the command line and a receiver of webhooks.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use aspen_api::KeyValueStore;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::{join_with, start};
use crate::process::{Node, client, ticket, until};
use crate::tokens::{guarded, issued, key_file};

const ALLOW: [&str; 2] = ["--webhook-allow", "loopback"];

/// A request that the receiver has got.
#[derive(Clone)]
struct Received {
    path: String,
    headers: BTreeMap<String, String>,
    body: String,
    status: u16,
}

#[derive(Default)]
struct Inbox {
    requests: Vec<Received>,
    /// Requests with this text get the status 500.
    refused: Option<&'static str>,
    /// Requests to `/hang`, which get no answer.
    hanging: Vec<TcpStream>,
}

/// A web server that keeps what it gets.
struct Receiver {
    address: String,
    inbox: Arc<Mutex<Inbox>>,
}

fn receive(mut stream: TcpStream, inbox: &Mutex<Inbox>) -> Option<()> {
    let mut reader = BufReader::new(&stream);
    let mut lines = (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let path = lines.next()?.split(' ').nth(1)?.to_owned();
    let header =
        |line: String| line.split_once(": ").map(|(name, text)| (name.into(), text.into()));
    let headers: BTreeMap<String, String> = lines.filter_map(header).collect();
    let mut body = vec![0; headers.get("content-length")?.parse().ok()?];
    reader.read_exact(&mut body).ok()?;
    let body = String::from_utf8(body).unwrap();
    let mut inbox = inbox.lock().unwrap();
    if path == "/hang" {
        inbox.hanging.push(stream);
        return None;
    }
    let status = if inbox.refused.is_some_and(|text| body.contains(text)) { 500 } else { 204 };
    inbox.requests.push(Received { path, headers, body, status });
    write!(stream, "HTTP/1.1 {status} Done\r\n\r\n").ok()
}

impl Receiver {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let inbox = Arc::default();
        let shared = Arc::clone(&inbox);
        std::thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                receive(stream, &shared);
            }
        });
        Self { address, inbox }
    }

    /// Adds a hook whose path is its name. Returns its secret.
    fn hook(&self, cli: &Cli, name: &str, options: &[&str]) -> String {
        let url = format!("http://{}/{name}", self.address);
        let added = cli.json(&[&["hook", "create", name, "--url", &url], options].concat()).json();
        added["secret"].as_str().unwrap().to_owned()
    }

    fn refuse(&self, text: Option<&'static str>) {
        self.inbox.lock().unwrap().refused = text;
    }

    fn requests(&self, name: &str, status: u16) -> Vec<Received> {
        let inbox = self.inbox.lock().unwrap();
        let is_wanted =
            |request: &&Received| request.path[1..] == *name && request.status == status;
        inbox.requests.iter().filter(is_wanted).cloned().collect()
    }

    /// Waits for so many different events of a hook, and returns all in the order of their first arrival.
    fn events(&self, name: &str, count: usize) -> Vec<Value> {
        until(&format!("{count} events of {name}"), || {
            let mut requests = self.requests(name, 204);
            let mut ids = BTreeSet::new();
            requests.retain(|request| ids.insert(request.headers["webhook-id"].clone()));
            let events =
                requests.iter().map(|request| serde_json::from_str(&request.body).unwrap());
            (requests.len() >= count).then(|| events.collect())
        })
    }
}

/// The types of events, each with one field of its data.
fn outline(events: &[Value], field: &str) -> Value {
    events.iter().map(|event| json!([event["type"], event["data"][field]])).collect()
}

fn run(cli: &Cli, args: &[&str]) -> String {
    let ran = cli.run(args);
    assert_eq!(ran.code, 0, "{args:?}: {}", ran.stderr);
    ran.text().trim().to_owned()
}

/// Waits until a field of `hook show` has a value.
fn shown(cli: &Cli, name: &str, field: &str, expected: impl Into<Value>) -> Value {
    let expected = expected.into();
    until(&format!("{field} of {name} to be {expected}"), || {
        Some(cli.json(&["hook", "show", name]).document())
            .filter(|hook| hook.pointer(field) == Some(&expected))
    })
}

/// Waits until a hook has delivered so many events, and has no others.
fn delivered(cli: &Cli, name: &str, count: u64) -> Value {
    until(&format!("{count} deliveries of {name}"), || {
        Some(cli.json(&["hook", "show", name]).document())
            .filter(|hook| [&hook["pending"], &hook["delivered"], &hook["failed"]] == [0, count, 0])
    })
}

/// Checks a signature as the specification describes it.
fn assert_signed(request: &Received, secret: &str) {
    let key =
        data_encoding::BASE64.decode(secret.strip_prefix("whsec_").unwrap().as_bytes()).unwrap();
    let header = |name: &str| &request.headers[&format!("webhook-{name}")];
    let signed = format!("{}.{}.{}", header("id"), header("timestamp"), request.body);
    let tag =
        ring::hmac::sign(&ring::hmac::Key::new(ring::hmac::HMAC_SHA256, &key), signed.as_bytes());
    assert_eq!(*header("signature"), format!("v1,{}", data_encoding::BASE64.encode(tag.as_ref())));
}

/// The status of the answer to a POST request.
fn post(url: &str, body: &str) -> u16 {
    let (address, path) = url.strip_prefix("http://").unwrap().split_once('/').unwrap();
    let mut stream = TcpStream::connect(address).unwrap();
    let length = body.len();
    let request = format!(
        "POST /{path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n\r\n{body}"
    );
    stream.write_all(request.as_bytes()).unwrap();
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).unwrap();
    line.split(' ').nth(1).unwrap().parse().unwrap()
}

fn alone(flags: &[&str]) -> (TempDir, Node, Cli, Receiver) {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[&ALLOW, flags].concat());
    let cli = Cli::of(&node);
    (folder, node, cli, Receiver::start())
}

#[test]
fn scenario_11_keys_triggers_and_urls_start_a_signed_webhook() {
    let (_folder, _node, cli, receiver) = alone(&[]);
    let secret = receiver.hook(&cli, "deploy", &["--on", "kv:app/config/*"]);
    receiver.hook(&cli, "other", &["--on", "kv:other"]);
    run(&cli, &["kv", "set", "app/data", "not watched"]);
    run(&cli, &["kv", "set", "app/config/db", "one"]);
    run(&cli, &["kv", "rm", "app/config/db"]);
    let events = receiver.events("deploy", 2);
    assert_eq!(
        outline(&events, "value"),
        json!([["write_committed", "one"], ["delete_committed", null]])
    );
    assert_eq!(
        (&events[0]["data"]["key"], &events[0]["origin"]),
        (&json!("app/config/db"), &json!("cluster"))
    );

    let trigger = |args: &[&str]| cli.json(&[&["hook", "trigger"], args].concat());
    let triggered = trigger(&["write_committed", "--data", r#"{"key": "app/config/x"}"#]).json();
    assert_eq!(
        (&triggered["dispatched_count"], &triggered["items"][0]["name"]),
        (&json!(1), &json!("deploy"))
    );
    assert_eq!(receiver.events("deploy", 3)[2]["origin"], "trigger");
    assert_eq!((trigger(&["job_failed"]).code, trigger(&["unknown"]).code), (3, 3));

    let created = cli.json(&["hook", "create-url", "deploy"]).json();
    let url = created["url"].as_str().unwrap();
    assert_eq!(post(url, r#"{"version": 2}"#), 202);
    let event = &receiver.events("deploy", 4)[3];
    assert_eq!((&event["origin"], &event["data"]), (&json!("url"), &json!({ "version": 2 })));
    assert_eq!(post(&url.replace("deploy", "other"), ""), 404, "the URL is for one hook");
    assert_eq!((post(&format!("{url}0"), ""), post(url, &"x".repeat(65_537))), (404, 413));
    let short = run(&cli, &["hook", "create-url", "other", "--expires", "1ms"]);
    until("the end of the URL", || (post(&short, "") == 404).then_some(()));
    run(&cli, &["hook", "revoke-url", "deploy", created["id"].as_str().unwrap()]);
    assert_eq!(post(url, ""), 404);

    receiver.requests("deploy", 204).iter().for_each(|request| assert_signed(request, &secret));
    let hook = delivered(&cli, "deploy", 4);
    assert_eq!((&hook["event_count"], &hook["urls"]), (&json!(2), &json!([])));
    let listed = run(&cli, &["hook", "ls"]);
    let row: Vec<_> = listed.lines().nth(1).unwrap().split_whitespace().collect();
    let target = format!("http://{}", receiver.address);
    assert_eq!(row, ["deploy", "active", "kv:app/config/*", &target, "0", "4", "0", "0"]);
    let url = run(&cli, &["hook", "create-url", "deploy"]);
    assert_eq!(cli.run(&["hook", "rm", "deploy"]).code, 2, "it asks, and has no terminal");
    run(&cli, &["hook", "rm", "deploy", "--yes"]);
    assert_eq!(cli.run(&["hook", "rm", "deploy", "--yes"]).code, 3);
    assert_ne!(receiver.hook(&cli, "deploy", &[]), secret, "a new hook inherits nothing");
    assert_eq!(post(&url, ""), 404);
}

#[test]
fn a_failing_event_holds_up_only_its_key_and_a_hanging_receiver_only_its_hook() {
    let (_folder, _node, cli, receiver) = alone(&[]);
    receiver.hook(&cli, "hang", &["--on", "kv:*"]);
    let secret = receiver.hook(&cli, "all", &["--on", "kv:*"]);
    receiver.refuse(Some("first"));
    for (key, value) in [("a", "first"), ("a", "second"), ("b", "third")] {
        run(&cli, &["kv", "set", key, value]);
    }
    until("a retry", || (receiver.requests("all", 500).len() >= 2).then_some(()));
    assert_eq!(outline(&receiver.events("all", 1), "value"), json!([["write_committed", "third"]]));
    shown(&cli, "all", "/last_error", "127.0.0.1 answered with status 500");

    // A corrected URL gets the pending events, with the same secret.
    let url = format!("http://{}/fixed", receiver.address);
    assert_eq!(
        cli.json(&["hook", "create", "all", "--on", "kv:*", "--url", &url]).refusal().1,
        "CONFLICT"
    );
    assert_eq!(
        run(&cli, &["hook", "create", "all", "--on", "kv:*", "--url", &url, "--force"]),
        secret
    );
    until("the new URL", || receiver.requests("fixed", 500).pop());
    receiver.refuse(None);
    let expected = json!([["write_committed", "first"], ["write_committed", "second"]]);
    assert_eq!(outline(&receiver.events("fixed", 2), "value"), expected);
    shown(&cli, "hang", "/pending", 3);

    run(&cli, &["hook", "rm", "hang", "--yes"]);
    until("the end of its jobs", || {
        // They are cancelled, and removed some seconds later.
        let jobs = run(&cli, &["job", "ls", "--type", "hook:hang"]);
        jobs.lines()
            .all(|job| !job.contains("hook:hang-") || job.contains("cancelled"))
            .then_some(())
    });
}

#[test]
fn calls_that_hang_let_those_of_other_keys_begin() {
    let (_folder, _node, cli, receiver) = alone(&[]);
    receiver.hook(&cli, "hang", &["--on", "kv:*"]);
    run(&cli, &["hook", "pause", "hang"]);
    for key in 0..9 {
        run(&cli, &["kv", "set", &key.to_string(), "x"]);
    }
    run(&cli, &["hook", "resume", "hang"]);
    until("nine calls", || (receiver.inbox.lock().unwrap().hanging.len() >= 9).then_some(()));
    // No earlier call had to fail for that.
    assert_eq!(cli.json(&["hook", "show", "hang"]).document()["last_error"], Value::Null);
}

#[test]
fn the_store_keeps_the_changes_that_a_waiting_hook_has_not_read() {
    let (_folder, node, cli, _) = alone(&["--job-storage-mib", "1", "--history-revisions", "150"]);
    run(&cli, &["hook", "create", "full", "--on", "kv:a", "--job", "work"]);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let store = runtime.block_on(async { client(node.folder()) });
    let set = |key: &str, bytes| {
        runtime
            .block_on(store.set(key.parse().unwrap(), "x".repeat(bytes)))
            .unwrap()
            .revision
            .to_string()
    };
    let revisions: Vec<_> = (0..40).map(|_| set("a", 4_000)).collect();
    shown(&cli, "full", "/state", "waiting");
    (0..300).for_each(|_| drop(set("other", 1)));
    let read = |revision| cli.json(&["kv", "get", "a", "--revision", revision]);
    until("a compaction", || read("0").stderr.contains("COMPACTED").then_some(()));
    assert_eq!(read(&revisions[39]).code, 0);
}

#[test]
fn a_paused_hook_keeps_its_events_and_sends_them_with_its_header_and_both_secrets() {
    let (_folder, node, cli, receiver) = alone(&[]);
    let old = receiver.hook(&cli, "h", &["--on", "kv:*", "--header", "x-token: Bearer hidden"]);
    run(&cli, &["hook", "pause", "h"]);
    until("the end of its worker", || {
        (!run(&cli, &["job", "worker", "ls"]).contains("hook:h")).then_some(())
    });
    run(&cli, &["kv", "set", "a", "1"]);
    let hook = shown(&cli, "h", "/event_count", 1);
    assert_eq!((&hook["state"], &hook["headers"]), (&json!("paused"), &json!(["x-token"])));
    assert!(!hook.to_string().contains("hidden"));
    let new = run(&cli, &["hook", "rotate-secret", "h"]);
    assert!(new != old && receiver.requests("h", 204).is_empty());
    run(&cli, &["hook", "resume", "h"]);
    let request = until("the delivery", || receiver.requests("h", 204).pop());
    assert_eq!(request.headers["x-token"], "Bearer hidden");
    let (first, second) = request.headers["webhook-signature"].split_once(' ').unwrap();
    for (signature, secret) in [(first, new), (second, old)] {
        let mut alone = request.clone();
        alone.headers.insert("webhook-signature".to_owned(), signature.to_owned());
        assert_signed(&alone, &secret);
    }
    assert!(
        crate::http::ask(&node.field("http"), "/metrics")
            .contains("aspen_hook_gaps_total{hook=\"h\"} 0")
    );
}

#[test]
fn a_dead_letter_is_sent_again_when_a_user_retries_it() {
    let (_folder, _node, cli, receiver) = alone(&["--hook-retry-time", "0s"]);
    receiver.hook(&cli, "ping", &[]);
    receiver.hook(&cli, "alert", &["--on", "job:hook:*", "--only", "job_failed"]);
    receiver.refuse(Some("triggered"));
    let job = cli.json(&["hook", "trigger", "ping"]).json()["items"][0]["job_id"].clone();
    assert_eq!(outline(&receiver.events("alert", 1), "job_id"), json!([["job_failed", job]]));
    shown(&cli, "ping", "/failed", 1);
    receiver.refuse(None);
    run(&cli, &["job", "retry", job.as_str().unwrap()]);
    assert_eq!(
        receiver.events("ping", 1)[0]["id"],
        *receiver.requests("ping", 500)[0].headers["webhook-id"]
    );
}

#[test]
fn logs_and_blobs_start_hooks() {
    let (_folder, _node, cli, receiver) = alone(&[]);
    let put = |name: &str| {
        let ran = cli.run_with(&["blob", "put", "-", "--name", name], name.as_bytes());
        ran.text().trim().to_owned()
    };
    let old = put("photos/old");
    receiver.hook(&cli, "photos", &["--on", "blob:photos/*"]);
    put("films/new");
    let new = put("photos/new");
    run(&cli, &["blob", "unpin", &old]);

    receiver.hook(&cli, "early", &["--on", "log:orders"]);
    shown(&cli, "early", "/state", "waiting");
    run(&cli, &["log", "create", "orders"]);
    run(&cli, &["log", "append", "orders", "one"]);
    receiver.hook(&cli, "late", &["--on", "log:orders"]);
    run(&cli, &["log", "append", "orders", "two"]);
    let [one, two, three] = ["one", "two", "three"].map(|value| json!(["log_appended", value]));
    assert_eq!(outline(&receiver.events("early", 2), "value"), json!([one, two]));
    assert_eq!(outline(&receiver.events("late", 1), "value"), json!([two]));
    run(&cli, &["log", "rm", "orders", "--yes"]);
    run(&cli, &["log", "create", "orders"]);
    run(&cli, &["log", "append", "orders", "three"]);
    assert_eq!(outline(&receiver.events("late", 2), "value"), json!([two, three]));

    let mut events = receiver.events("photos", 2);
    events.sort_by_key(|event| event["type"].to_string());
    assert_eq!(outline(&events, "hash"), json!([["blob_added", new], ["blob_deleted", old]]));
}

#[test]
fn a_hook_follows_its_log_across_a_recovery() {
    let (folder, first, cli, receiver) = alone(&["--node-id", "1"]);
    let [(second, two), (third, three)] =
        ["2", "3"].map(|name| join_with(&folder, name, &cli, &first, &ALLOW, &[]));
    run(&cli, &["cluster", "change-membership", "1", &two.to_string(), &three.to_string()]);
    run(&cli, &["log", "create", "orders", "--replicas", "3"]);
    receiver.hook(&cli, "orders", &["--on", "log:orders"]);
    run(&cli, &["log", "append", "orders", "one"]);
    receiver.events("orders", 1);
    until("the event on all replicas", || {
        let status = cli.json(&["log", "show", "orders"]).json();
        status["replicas"].as_array()?.iter().all(|replica| replica["next"] == 1).then_some(())
    });
    let path = first.folder().to_owned();
    [first, second, third].into_iter().for_each(Node::kill);
    let mut recover = crate::process::aspen();
    recover.args(["cluster", "recover", "--yes", "--data-dir"]).arg(&path);
    assert!(recover.output().unwrap().status.success());
    let survivor = Node::start(&path, &ALLOW).unwrap();
    let cli = Cli::of(&survivor);
    run(&cli, &["log", "recover", "--all", "--yes"]);
    run(&cli, &["log", "append", "orders", "two"]);
    until("the event after the recovery", || {
        let events = receiver.events("orders", 2);
        events.iter().any(|event| event["data"]["value"] == "two").then_some(())
    });
    let hook = cli.json(&["hook", "show", "orders"]).document().to_string();
    assert!(!hook.contains("dropped"), "{hook}");
}

#[test]
#[ignore = "cargo xtask test plugins"]
fn a_script_reads_its_event_literally_and_a_plugin_gets_a_request() {
    let (folder, _node, cli, _) = alone(&[]);
    let script = folder.path().join("hook.sh");
    let seen = folder.path().join("seen");
    std::fs::write(
        &script,
        format!("#!/bin/sh\ncat > {0}.new && mv {0}.new {0}\n", seen.display()),
    )
    .unwrap();
    run(&cli, &["hook", "create", "script", "--on", "kv:*", "--file", script.to_str().unwrap()]);
    crate::plugins::install(&cli, &crate::plugins::module("echo_plugin"), &[]);
    run(
        &cli,
        &["hook", "create", "echo", "--on", "kv:*", "--plugin", "echo-plugin", "--request", "echo"],
    );
    run(&cli, &["hook", "create", "unhandled", "--on", "kv:*", "--plugin", "echo-plugin"]);
    assert_eq!(cli.run(&["hook", "create", "typo", "--plugin", "ecco"]).code, 3);
    let hostile = format!("$(touch {0}/x);'\"\n`touch {0}/x`", folder.path().display());
    run(&cli, &["kv", "set", &hostile, &hostile]);

    let mut worker = cli.start(&["job", "worker", "start", "--allow-shell", "--sandbox=none"]);
    let event: Value =
        until("the script", || serde_json::from_slice(&std::fs::read(&seen).ok()?).ok());
    worker.kill().unwrap();
    worker.wait().unwrap();
    assert_eq!(
        (&event["data"]["key"], &event["data"]["value"]),
        (&json!(hostile), &json!(hostile))
    );
    assert!(!folder.path().join("x").exists());
    shown(&cli, "echo", "/delivered", 1);
    let error = shown(&cli, "unhandled", "/state", "failing")["last_error"].to_string();
    assert!(error.contains("does not handle custom:hook"), "{error}");
}

#[test]
fn hooks_need_an_administrator_and_private_addresses_a_setting() {
    let folder = TempDir::new().unwrap();
    let (node, cli, root) = guarded(&folder);
    let rights = ["full:", "job:", "shell"].map(|right| ["--capability", right]).concat();
    let user = issued(
        &folder,
        &cli,
        &[&["token", "create", "--key-file", &key_file(&node)], &rights[..]].concat(),
    );
    let hook = |token: &str, args: &[&str]| cli.json(&[&["--token", token, "hook"], args].concat());
    hook(&root, &["create", "h", "--job", "work"]).json();
    let commands: [&[&str]; 7] = [
        &["create", "own", "--on", "kv:a", "--job", "work"],
        &["ls"],
        &["show", "h", "--secret"],
        &["rm", "h", "--yes"],
        &["trigger", "h"],
        &["create-url", "h"],
        &["revoke-url", "h", "0"],
    ];
    for command in commands {
        assert_eq!(hook(&user, command).refusal(), (5, "FORBIDDEN".to_owned()), "{command:?}");
    }
    assert_eq!(cli.run(&["--token", &user, "kv", "get", "_sys:hook/hook/h"]).code, 5);
    let url = hook(&root, &["create-url", "h"]).json()["url"].as_str().unwrap().to_owned();
    assert_eq!(post(&url, "a=1"), 202, "a URL needs no token");
    assert!(run(&cli, &["--token", &user, "job", "ls", "--tag", "hook=h"]).contains("work-1"));

    let refused = hook(&root, &["create", "local", "--url", "http://localhost:8080/"]);
    assert_eq!(refused.code, 5);
    assert!(refused.stderr.contains("--webhook-allow loopback"), "{}", refused.stderr);
}

#[test]
fn the_secret_outlasts_a_rotation_and_a_restore() {
    let (folder, node, cli, receiver) = alone(&[]);
    let secret = receiver.hook(&cli, "h", &["--on", "kv:*"]);
    let old = ticket(node.folder()).mesh_key;
    run(&cli, &["cluster", "rotate-secret"]);
    until("a new ticket", || (ticket(node.folder()).mesh_key != old).then_some(()));
    run(&cli, &["cluster", "rotate-secret", "--finish"]);
    node.kill();
    let _node = start(&folder, "1", &ALLOW);
    run(&cli, &["kv", "set", "a", "plain value"]);
    assert_signed(&until("the webhook", || receiver.requests("h", 204).pop()), &secret);
    shown(&cli, "h", "/delivered", 1);

    let path = folder.path().join("backup");
    run(&cli, &["backup", "create", path.to_str().unwrap()]);
    let restored =
        start(&folder, "restored", &[&ALLOW[..], &["--restore", path.to_str().unwrap()]].concat());
    let cli = Cli::of(&restored);
    run(&cli, &["kv", "set", "a", "restored"]);
    run(&cli, &["cluster", "release"]);
    assert_eq!(receiver.events("h", 2)[1]["data"]["value"], "restored");
    assert_signed(&receiver.requests("h", 204).pop().unwrap(), &secret);
}

#[test]
fn events_arrive_in_order_for_each_key_although_the_leader_dies() {
    let (folder, first, cli, receiver) = alone(&["--node-id", "1"]);
    receiver.hook(&cli, "members", &["--on", "members"]);
    let secret = receiver.hook(&cli, "keys", &["--on", "kv:*"]);
    let [(second, two), (third, three)] =
        ["2", "3"].map(|name| join_with(&folder, name, &cli, &first, &ALLOW, &[]));
    run(&cli, &["cluster", "change-membership", "1", &two.to_string(), &three.to_string()]);
    until("the ticket with all members", || {
        (ticket(second.folder()).peers().len() == 3).then_some(())
    });
    let path =
        cli.json(&["hook", "create-url", "members"]).json()["path"].as_str().unwrap().to_owned();
    let cli = Cli::of(&second);

    let runtime = tokio::runtime::Runtime::new().unwrap();
    let mut first = Some(first);
    runtime.block_on(async {
        let client = client(second.folder());
        for number in 0..100 {
            client
                .set(format!("key{}", number % 5).parse().unwrap(), number.to_string())
                .await
                .unwrap();
            if number == 50 {
                first.take().unwrap().kill();
            }
        }
    });
    let mut values = BTreeMap::<String, Vec<u64>>::new();
    for event in receiver.events("keys", 100) {
        let text = |field: &str| event["data"][field].as_str().unwrap();
        values.entry(text("key").to_owned()).or_default().push(text("value").parse().unwrap());
    }
    let expected = (0..5).map(|key| (format!("key{key}"), (key..100).step_by(5).collect()));
    assert_eq!(values, expected.collect());
    receiver.requests("keys", 204).iter().for_each(|request| assert_signed(request, &secret));
    delivered(&cli, "keys", 100);

    run(&cli, &["cluster", "change-membership", &two.to_string(), &three.to_string()]);
    let of_type = |kind: &str| -> Vec<Value> {
        let events =
            receiver.events("members", 0).into_iter().filter(|event| event["type"] == kind);
        events.map(|event| event["data"]["node_id"].clone()).collect()
    };
    until("the removal", || (of_type("node_removed") == [1]).then_some(()));
    assert_eq!(of_type("node_added"), [two, three]);
    assert!(of_type("leader_elected").iter().any(|leader| *leader != 1));
    assert_eq!(post(&format!("http://{}{path}", second.field("http")), ""), 202);
    assert_eq!(post(&format!("http://{}{path}", third.field("http")), ""), 202);
}

#[test]
fn pushes_patches_comments_and_runs_of_a_repository_are_events() {
    use crate::git::{Work, token, url};
    let (folder, node, cli, receiver) = alone(&[]);
    let alice = token(&node, "alice", &["repo-admin:", "pipelines"]);
    let as_alice =
        |line: &str| run(&cli, &[vec!["--token", &alice], line.split(' ').collect()].concat());
    receiver.hook(&cli, "app", &["--on", "repo:team/app"]);
    as_alice("repo create team/app");
    as_alice("repo create team/app2");
    as_alice("repo issue create Other --repo team/app2");
    let work = Work::init(&folder, "work", &url(&node, "team/app", &alice));
    let first = work.commit(".aspen/ci.json", "invalid, so its run ends at once");
    work.git(&["push", "origin", "main"]);
    receiver.events("app", 2);
    work.git(&["rm", "--quiet", ".aspen/ci.json"]);
    work.commit("a", "1");
    work.git(&["push", "-o", "patch=One", "origin", "main:one"]);
    as_alice("repo patch comment 1 Good --repo team/app");
    as_alice("repo patch merge 1 --repo team/app");
    let events = receiver.events("app", 7);
    let main = "refs/heads/main";
    let one = "refs/heads/one";
    assert_eq!(
        outline(&events, "ref"),
        json!([
            ["pushed", main],
            ["run_finished", main],
            ["pushed", one],
            ["patch_opened", null],
            ["commented", null],
            ["patch_merged", null],
            ["pushed", main],
        ])
    );
    let pushed = json!({ "repo": "team/app", "actor": "alice", "ref": main, "before": null, "after": first });
    assert_eq!(events[0]["data"], pushed);
    assert_eq!([&events[1]["data"]["status"], &events[4]["data"]["text"]], ["failed", "Good"]);
    work.commit(".aspen/ci.json", "invalid again");
    work.git(&["push", "-o", "patch=Two", "origin", "main:two"]);
    let finished = &receiver.events("app", 10)[9]["data"];
    assert_eq!([&finished["ref"], &finished["base"]], ["refs/patches/2/head", "main"]);
}
