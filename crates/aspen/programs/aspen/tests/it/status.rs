//! The status of real nodes: in a browser's words, as JSON, and for callers who may not see everything.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::{TIMING, only};
use crate::process::{Node, until};
use crate::three::formed;

/// What a node answers to a browser, with one more header.
fn get(node: &Node, path: &str, header: &str) -> String {
    let addr = node.field("http");
    let mut stream = TcpStream::connect(&addr).unwrap();
    let host =
        if header.starts_with("Host:") { String::new() } else { format!("Host: {addr}\r\n") };
    let request = format!("GET {path} HTTP/1.1\r\n{host}Connection: close\r\n{header}\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

fn report(node: &Node, header: &str) -> Value {
    let answer = get(node, "/status.json", header);
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("HTTP/1.1 200 ") && head.contains("application/json"), "{answer}");
    serde_json::from_str(body).unwrap()
}

#[test]
fn the_page_shows_names_as_text_and_no_values() {
    let folder = TempDir::new().unwrap();
    let node = Node::start(folder.path(), &[]).unwrap();
    let cli = Cli::of(&node);
    let hostile = "<script>alert(\"x\")</script>";
    for payload in ["a-payload", "b-payload"] {
        assert_eq!(cli.run(&["queue", "enqueue", hostile, payload]).code, 0);
    }
    let taken = cli.json(&["queue", "dequeue", hostile]).json();
    let receipt = taken["items"][0]["receipt"].as_str().unwrap();
    assert_eq!(cli.run(&["queue", "nack", hostile, receipt, "--reject"]).code, 0);
    assert_eq!(cli.run(&["kv", "set", "app/key", "a-value"]).code, 0);
    assert_eq!(cli.run(&["kv", "get", "app/key"]).code, 0);
    let held = "deploy-job-7";
    let lock = ["lock", "acquire", "deploy", "--holder", held, "--ttl", "60s"];
    assert_eq!(cli.run(&lock).code, 0);
    let register = ["service", "register", "web", "--address", "10.0.0.1:80", "--ttl", "60s"];
    assert_eq!(cli.run(&register).code, 0);

    let report = report(&node, "");
    assert_eq!(report["health"], "healthy");
    assert_eq!(report["members"][0]["role"], "leader");
    assert_eq!(report["members"][0]["address"], node.field("udp"));
    assert_eq!(report["queue_count"], json!({ "count": 1, "has_more": false }));
    let queue = &report["queues"][0];
    assert_eq!(queue["name"], hostile);
    assert_eq!((&queue["ready"], &queue["dead"]), (&json!(1), &json!(1)));
    let lock = &report["lock_holders"][0];
    assert_eq!((&lock["name"], &lock["holder"]), (&json!("deploy"), &json!(held)));
    let service = &report["services"][0];
    assert_eq!((&service["name"], &service["instances"]), (&json!("web"), &json!(1)));
    for latency in report["latencies"].as_array().unwrap() {
        assert!(latency["p99_ms"].as_f64() > Some(0.0), "{latency}");
    }
    let member = &report["members"][0];
    assert_eq!(member["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(member["page"], format!("http://{}/", node.field("http")));
    assert!(member["memory_bytes"].as_u64() > Some(1 << 20), "{member}");

    assert!(get(&node, "/", "").starts_with("HTTP/1.1 401 "));
    let link = cli.json(&["console"]).json();
    let (_, code) = link["url"].as_str().unwrap().split_once('?').unwrap();
    let login = get(&node, &format!("/login?{code}"), "");
    let cookie = login.split([' ', ';']).find(|word| word.starts_with("aspen-session=")).unwrap();
    let page = until("the overview with a chart", || {
        let page = get(&node, "/", &format!("Cookie: {cookie}\r\n"));
        page.contains("Free disk: up to").then_some(page)
    });
    assert!(page.starts_with("HTTP/1.1 200 ") && page.contains("text/html"), "{page}");
    assert!(page.contains("content-security-policy: default-src 'none'"), "{page}");
    assert!(page.contains("&lt;script&gt;alert(&quot;x&quot;)&lt;/script&gt;"), "{page}");
    for hidden in ["<script>alert", "payload", "a-value", "app/key"] {
        assert!(!page.contains(hidden), "{hidden} in {page}");
    }
}

#[test]
fn a_web_site_with_this_machines_address_gets_nothing() {
    let folder = TempDir::new().unwrap();
    let node = Node::start(folder.path(), &["--http-names", "node.example"]).unwrap();
    for path in ["/", "/status.json", "/metrics", "/healthz", "/nothing"] {
        for header in ["Host: evil.example\r\n", "Origin: http://evil.example\r\n"] {
            let answer = get(&node, path, header);
            assert!(answer.starts_with("HTTP/1.1 403 "), "{path} {header}: {answer}");
        }
    }
    for host in ["node.example", "localhost:80", "[::1]"] {
        let answer = get(&node, "/metrics", &format!("Host: {host}\r\n"));
        assert!(answer.starts_with("HTTP/1.1 200 "), "{host}: {answer}");
    }
}

#[test]
fn where_tokens_are_required_names_need_one() {
    let folder = TempDir::new().unwrap();
    let root = folder.path().join("root.token");
    let flags = ["--require-token-auth", "--output-root-token", root.to_str().unwrap()];
    let node = Node::start(&folder.path().join("data"), &flags).unwrap();
    let cli = Cli::of(&node);
    let enqueue = ["--token", root.to_str().unwrap(), "queue", "enqueue", "secret-name", "x"];
    assert_eq!(cli.run(&enqueue).code, 0);
    let open = report(&node, "");
    assert_eq!(
        (&open["are_names_hidden"], &open["queue_count"]["count"]),
        (&json!(true), &json!(1))
    );
    assert!(
        !open.to_string().contains("secret-name") && !get(&node, "/", "").contains("secret-name")
    );
    let token = std::fs::read_to_string(&root).unwrap();
    let shown = report(&node, &format!("Authorization: Bearer {}\r\n", token.trim()));
    assert_eq!(shown["queues"][0]["name"], "secret-name");
}

#[test]
fn every_node_tells_who_leads_and_who_is_silent() {
    let folder = TempDir::new().unwrap();
    let [mut first, second, third] = formed(&folder);
    let log = folder.path().join("log");
    first.log_to(&log);
    let cli = Cli::with(&only(&first));
    let file = folder.path().join("file");
    std::fs::write(&file, "a text").unwrap();
    for line in [
        "log append clicks a",
        "log append orders a",
        "daemon run native:counter --input clicks --output totals",
        &format!("blob put {}", file.display()),
    ] {
        let ran = cli.run(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(ran.code, 0, "{line}: {}", ran.stderr);
    }
    until("all copies", || (cli.run(&["cluster", "health"]).code == 0).then_some(()));
    for node in [&first, &second, &third] {
        until("three members that are up", || {
            let report = report(node, "");
            let summary = report["summary"].as_str()?;
            (summary.starts_with("3 of 3 nodes are up, ") && summary.contains("/1 ")).then_some(())
        });
    }
    let lost: u64 = third.field("node_id").parse().unwrap();
    let path = third.folder().to_owned();
    let read_log = || std::fs::read_to_string(&log).unwrap();
    let before = read_log().len();
    third.kill();
    for node in [&first, &second] {
        until("the silence of a dead member", || {
            let report = report(node, "");
            let members = report["members"].as_array()?;
            let dead = members.iter().find(|member| member["node_id"] == lost)?;
            let is_known = dead["is_up"] == false && dead["silent_seconds"].is_u64();
            // Also the name of a machine that is off.
            let is_named = dead["machine"].is_string();
            (is_known && is_named && report["health"] == "degraded").then_some(())
        });
    }
    let top = until("the advice in a terminal", || {
        let top = Cli::of(&first).run(&["top", "--once"]);
        // The advice may wrap.
        let words: Vec<_> = top.text().split_whitespace().collect();
        words.join(" ").contains("aspen cluster remove").then_some(top)
    });
    assert!(top.text().contains("SILENT") && top.text().contains("LATENCY"), "{}", top.text());
    let json = Cli::of(&second).json(&["top"]).json();
    assert_eq!((&json["health"], &json["member_count"]), (&json!("degraded"), &json!(3)));
    let reason = only_reason(&first, &["Reads and writes still work", "Fewer copies: ", " logs"]);
    assert!(reason.contains(&format!("/{lost}: does not answer")), "{reason}");

    let stopped = format!("/{lost} has stopped answering");
    until("the outage in the log", || read_log()[before..].contains(&stopped).then_some(()));
    let third = Node::start(&path, &TIMING).unwrap();
    let back = format!("/{lost} answers again");
    let said =
        until("its end", || Some(read_log().split_off(before)).filter(|it| it.contains(&back)));
    let counts =
        [&stopped, &back, "failed to send a heartbeat"].map(|text| said.matches(text).count());
    assert_eq!(counts, [1, 1, 0], "{said}");

    second.kill();
    third.kill();
    let reason =
        only_reason(&first, &["2 of 3 voters are offline", "Start them again", "cluster recover"]);
    assert!(!reason.contains("cluster remove"), "{reason}");
}

/// Waits until `cluster health` and the report of `top` and the console each give one reason with these parts.
fn only_reason(node: &Node, parts: &[&str]) -> String {
    let cli = Cli::with(&only(node));
    let single = |document: &Value| match &document["reasons"].as_array()?[..] {
        [Value::String(text)] if parts.iter().all(|part| text.contains(part)) => Some(text.clone()),
        _ => None,
    };
    until("one reason in the report", || single(&report(node, "")));
    until("one reason in the health", || {
        let health: Value =
            serde_json::from_slice(&cli.json(&["cluster", "health"]).stdout).ok()?;
        // JSON keeps the details.
        single(&health).filter(|_| health["faults"][1].is_object())
    })
}

/// Each name in the expressions of the dashboard is a metric, or a word of the query language or a label.
#[test]
fn the_dashboard_uses_metrics_that_exist() {
    const WORDS: &str = "__rate_interval by count dir histogram_quantile instance kind le max min node rate read \
                         request sum topk write";
    let dashboard: Value =
        serde_json::from_str(include_str!("../../../../../../docs/grafana.json")).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    let targets = panels.flat_map(|panel| panel["targets"].as_array().unwrap());
    let expressions: Vec<&str> = targets.map(|it| it["expr"].as_str().unwrap()).collect();
    let folder = TempDir::new().unwrap();
    let nodes = formed(&folder);
    assert_eq!(Cli::of(&nodes[0]).run(&["kv", "get", "nothing"]).code, 3);
    let metrics = nodes.each_ref().map(|node| get(node, "/metrics", "")).concat();
    let known: Vec<&str> =
        metrics.lines().filter_map(|line| line.split(['{', ' ']).next()).collect();
    for expression in &expressions {
        let names = expression.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let names = names.filter(|name| name.starts_with(|c: char| !c.is_ascii_digit()));
        for name in names.filter(|name| !WORDS.split(' ').any(|word| word == *name)) {
            assert!(known.contains(&name), "no metric {name:?}, in {expression}");
        }
    }
    assert!(expressions.len() > 10);
}
