//! The etcd listener of real nodes: what tokens allow, on the leader and on a member that passes requests on.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::{join_with, start};
use crate::process::{Node, until};

const FLAGS: [&str; 3] = ["--require-token-auth", "--etcd-port", "0"];

fn text(text: &str) -> String {
    data_encoding::BASE64.encode(text.as_bytes())
}

/// The first answer of a call of the JSON gateway, with its HTTP status.
fn post(node: &Node, token: &str, call: &str, body: &Value) -> (String, Value) {
    let mut stream = TcpStream::connect(node.field("etcd")).unwrap();
    let body = body.to_string();
    let token = match token {
        "" => String::new(),
        token => format!("Authorization: {token}\r\n"),
    };
    let len = body.len();
    let head = format!(
        "POST /v3/{call} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{token}Content-Length: {len}\r\n\r\n"
    );
    stream.write_all((head + &body).as_bytes()).unwrap();
    let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
    let status = lines.next().unwrap().split(' ').nth(1).unwrap().to_owned();
    let answer = lines.find(|line| line.starts_with('{')).unwrap();
    (status, serde_json::from_str(&answer).unwrap())
}

/// What each call needs that a token for reading the key `a` does not have.
fn beyond_reading_a() -> Vec<(&'static str, Value)> {
    let a = text("a");
    let b = text("b");
    let put = json!({ "request_put": { "key": a } });
    let all = json!({ "key": text("\0"), "range_end": text("\0") });
    let leader = json!({ "name": a, "key": b, "rev": "1", "lease": "1" });
    vec![
        ("kv/range", json!({ "key": b })),
        ("kv/range", json!({ "key": a, "range_end": text("c") })),
        ("kv/range", all.clone()),
        ("kv/put", json!({ "key": a })),
        ("kv/put", json!({ "key": a, "ignore_value": true })),
        ("kv/deleterange", json!({ "key": a })),
        ("kv/deleterange", all),
        ("kv/txn", json!({ "success": [{ "request_txn": { "success": [put] } }] })),
        ("kv/txn", json!({ "compare": [{ "key": b, "target": "VALUE", "value": b }] })),
        ("kv/txn", json!({ "failure": [{ "request_range": { "key": b } }, put] })),
        ("kv/compaction", json!({ "revision": 2 })),
        ("lease/grant", json!({ "TTL": 60 })),
        ("lease/revoke", json!({ "ID": 7 })),
        ("lease/timetolive", json!({ "ID": 7, "keys": true })),
        ("lock/lock", json!({ "name": a, "lease": 7 })),
        ("lock/unlock", json!({ "key": a })),
        ("election/campaign", json!({ "name": a, "lease": 7 })),
        ("election/proclaim", json!({ "leader": leader })),
        ("election/leader", json!({ "name": b })),
        ("election/resign", json!({ "leader": leader })),
        ("maintenance/hash", json!({})),
        ("maintenance/hashkv", json!({})),
        ("maintenance/defragment", json!({})),
        ("maintenance/transfer-leadership", json!({ "targetID": 2 })),
    ]
}

#[test]
fn a_token_allows_the_same_on_every_member_and_by_every_call() {
    let folder = TempDir::new().unwrap();
    let root = folder.path().join("root.token").display().to_string();
    let first = start(&folder, "1", &[&FLAGS[..], &["--output-root-token", &root]].concat());
    let cli = Cli::of(&first);
    let (second, _) = join_with(&folder, "2", &cli, &first, &FLAGS, &["--token", &root]);
    let root = std::fs::read_to_string(&root).unwrap().trim().to_owned();
    let key = first.folder().join("node_key").display().to_string();
    let reader = cli.run(&["token", "create", "--capability", "read:a", "--key-file", &key]);
    let reader = reader.text().trim().to_owned();

    until("the learner to know the keys of tokens", || {
        let read = json!({ "key": text("a") });
        (post(&second, &root, "kv/range", &read).0 == "200").then_some(())
    });
    let lease = json!({ "ID": 7, "TTL": 600 });
    assert_eq!(post(&second, &root, "lease/grant", &lease).0, "200");
    assert_eq!(post(&first, &root, "kv/put", &json!({ "key": text("a") })).0, "200");
    let leased = json!({ "key": text("b"), "value": text("secret"), "lease": 7 });
    assert_eq!(post(&second, &root, "kv/put", &leased).0, "200");
    for node in [&first, &second] {
        let read = json!({ "key": text("a") });
        assert_eq!(post(node, &reader, "kv/range", &read).0, "200");
        let (_, refused) = post(node, "", "kv/range", &read);
        assert_eq!(refused["message"], "etcdserver: user name is empty");
        let (status, refused) = post(node, "nonsense", "kv/range", &read);
        assert_eq!(
            (&*status, &refused["message"]),
            ("401", &json!("etcdserver: invalid auth token"))
        );
        for (call, request) in beyond_reading_a() {
            let (status, refused) = post(node, &reader, call, &request);
            assert_eq!(status, "403", "{call} {request}: {refused}");
            assert_eq!(refused["message"], "etcdserver: permission denied");
        }
        let watch = json!({ "create_request": { "key": text("a"), "range_end": text("\0") } });
        let (_, refused) = post(node, &reader, "watch", &watch);
        assert_eq!(refused["result"]["canceled"], true, "{refused}");
    }
    let shown = json!({ "name": "anyone", "password": root });
    assert_eq!(post(&first, "", "auth/authenticate", &shown).1["token"], root.as_str());
}

#[test]
fn members_tell_clients_where_their_listeners_are() {
    let folder = TempDir::new().unwrap();
    let first = start(&folder, "1", &["--etcd-port", "0"]);
    let advertised = "https://node-2.example:2379";
    let flags = ["--etcd-port", "0", "--etcd-advertise", advertised];
    let (second, _) = join_with(&folder, "2", &Cli::of(&first), &first, &flags, &[]);
    let own = format!("http://{}", first.field("etcd"));
    until("the URLs of both members", || {
        let (_, answer) = post(&second, "", "cluster/member/list", &json!({}));
        assert_eq!(answer["header"].get("revision"), None);
        let members = answer["members"].as_array().into_iter().flatten();
        let mut urls: Vec<_> = members.filter_map(|m| m["clientURLs"][0].as_str()).collect();
        urls.sort_unstable();
        (urls == [&*own, advertised]).then_some(())
    });
}

#[test]
fn a_member_has_what_it_answers() {
    let folder = TempDir::new().unwrap();
    let first = start(&folder, "1", &["--etcd-port", "0"]);
    let (second, _) = join_with(&folder, "2", &Cli::of(&first), &first, &["--etcd-port", "0"], &[]);
    let number = |value: &Value| value.as_str().unwrap_or("0").parse::<u64>().unwrap();
    for node in [&first, &second] {
        let ask = |call: &str, body: Value| {
            let (status, answer) = post(node, "", call, &body);
            assert_eq!(status, "200", "{call}: {answer}");
            answer
        };
        for n in 0..20 {
            let key = text("mine");
            let value = text(&n.to_string());
            ask("kv/put", json!({ "key": key, "value": value }));
            let read = ask("kv/range", json!({ "key": key, "serializable": true }));
            assert_eq!(read["kvs"][0]["value"], value, "a stale read sees the caller's own write");

            let held = ask("lock/lock", json!({ "name": text("gate") }));
            let read = ask("kv/range", json!({ "key": held["key"] }));
            let made = number(&read["kvs"][0]["create_revision"]);
            assert!(number(&held["header"]["revision"]) >= made, "{held} {read}");
            ask("lock/unlock", json!({ "key": held["key"] }));

            let lease = ask("lease/grant", json!({ "TTL": 60 }))["ID"].clone();
            let put = ask("kv/put", json!({ "key": text("leased"), "lease": lease }));
            let revoked = ask("lease/revoke", json!({ "ID": lease }));
            let revisions = [&put, &revoked].map(|answer| number(&answer["header"]["revision"]));
            assert!(revisions[0] < revisions[1], "the deletion has a revision of its own");
        }
    }
}

#[test]
fn a_web_page_reaches_no_call_whatever_it_pretends() {
    let folder = TempDir::new().unwrap();
    let advertised = "http://etcd.example:2379";
    let node = start(&folder, "1", &["--etcd-port", "0", "--etcd-advertise", advertised]);
    let status = |path: &str, headers: &str| {
        let mut stream = TcpStream::connect(node.field("etcd")).unwrap();
        let head = format!(
            "POST {path} HTTP/1.1\r\nConnection: close\r\n{headers}Content-Length: 2\r\n\r\n{{}}"
        );
        stream.write_all(head.as_bytes()).unwrap();
        BufReader::new(stream)
            .lines()
            .next()
            .unwrap()
            .unwrap()
            .split(' ')
            .nth(1)
            .unwrap()
            .to_owned()
    };
    let grpc = "Content-Type: application/grpc\r\n";
    for path in ["/v3/maintenance/status", "/etcdserverpb.Maintenance/Status", "/health"] {
        for kind in ["", grpc] {
            let foreign = status(path, &format!("Host: evil.example\r\n{kind}"));
            let page = format!("Host: localhost\r\nOrigin: http://evil.example\r\n{kind}");
            assert_eq!((&*foreign, &*status(path, &page)), ("403", "403"), "{path} {kind}");
        }
    }
    for host in ["", "Host: localhost\r\n", "Host: 127.0.0.1:1\r\n", "Host: etcd.example:2379\r\n"]
    {
        assert_eq!(status("/v3/maintenance/status", host), "200", "{host}");
    }
}
