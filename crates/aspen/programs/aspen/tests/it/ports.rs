//! All TCP ports of a node under crowds: of outsiders, and of clients with credentials.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tempfile::TempDir;

use crate::cli::Cli;
use crate::http::{ask, certificate};
use crate::process::{Node, until};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const PORTS: [&str; 4] = ["http", "etcd", "s3", "vault"];

/// A node with all ports that requires tokens, and its root token.
fn start(folder: &TempDir, more: &[&str]) -> (Node, String) {
    let root = folder.path().join("root.token");
    let seal_key = folder.path().join("seal.key");
    let flags = [
        &["--etcd-port", "0", "--s3-port", "0", "--vault-port", "0", "--require-token-auth"][..],
        &["--output-root-token", root.to_str().unwrap()],
        &["--seal-key-file", seal_key.to_str().unwrap()],
        more,
    ];
    let node = Node::start(&folder.path().join("node"), &flags.concat()).unwrap();
    (node, std::fs::read_to_string(root).unwrap().trim().to_owned())
}

/// Lets this process open as many files as the system allows.
fn allow_files(needed: u64) {
    let most = getrlimit(Resource::Nofile).maximum;
    assert!(most.is_none_or(|most| most >= needed), "raise `ulimit -Hn` to {needed}");
    setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most }).unwrap();
}

/// Connections that have sent `bytes`, or as many of them as the node takes.
fn crowd(addr: &str, count: usize, bytes: &[u8]) -> Vec<TcpStream> {
    let open = |_| {
        let mut tcp = TcpStream::connect(addr).unwrap();
        tcp.set_nonblocking(true).unwrap();
        // The node may wait with reading, or close the connection.
        let _ = tcp.write_all(bytes);
        tcp
    };
    (0..count).map(open).collect()
}

/// The status line of the next answer on a connection that stays open.
fn status(tcp: &mut TcpStream) -> String {
    tcp.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let mut answer = [0; 4_096];
    let len = tcp.read(&mut answer).unwrap_or(0);
    String::from_utf8_lossy(&answer[..len]).lines().next().unwrap_or_default().to_owned()
}

/// A frame of HTTP/2 (RFC 9113).
fn frame(kind: u8, flags: u8, stream: u32, body: &[u8]) -> Vec<u8> {
    let len = (body.len() as u32).to_be_bytes();
    [&len[1..], &[kind, flags], &stream.to_be_bytes(), body].concat()
}

/// HTTP/2 requests whose answers can never leave, since the window is 0.
fn requests_without_a_window(count: u32) -> Vec<u8> {
    let mut bytes = PREFACE.to_vec();
    bytes.extend([frame(4, 0, 0, &[0, 4, 0, 0, 0, 0]), frame(4, 1, 0, &[])].concat());
    bytes.extend(frame(1, 5, 1, b"\x82\x86\x44\x08/version\x41\x09localhost"));
    // Later requests name the headers of the first by their index.
    bytes.extend((1..count).flat_map(|n| frame(1, 5, 2 * n + 1, b"\x82\x86\xbf\xbe")));
    bytes
}

/// HTTP/2 requests with more headers than the port allows, in 17 bytes each.
fn requests_with_too_many_headers(count: u32) -> Vec<u8> {
    let mut bytes = requests_without_a_window(1);
    // A header of 4,000 bytes enters the table, and each request names it five times.
    let header = [&b"\x83\x86\x84\x40\x01x\x7f\xa1\x1e"[..], &[b'a'; 4_000]].concat();
    bytes.extend(frame(1, 4, 3, &header));
    bytes.extend(
        (2..count).flat_map(|n| frame(1, 4, 2 * n + 1, b"\x83\x86\x84\xbe\xbe\xbe\xbe\xbe")),
    );
    bytes
}

#[test]
#[ignore = "cargo xtask test systems"]
fn outsiders_on_all_ports_hold_128_mib_at_most_and_keep_no_client_out() {
    allow_files(8_000);
    let folder = TempDir::new().unwrap();
    let (node, root) = start(&folder, &[]);
    let before = node.peak_memory_mib();
    let head = format!("GET / HTTP/1.1\r\nx: {}", "a".repeat(60_000));
    let login =
        "POST /v1/auth/approle/login HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1000000";
    let login = format!("{login}\r\n\r\n{}", " ".repeat(990_000));
    let mut crowds = vec![
        crowd(&node.field("etcd"), 30, &requests_without_a_window(9_999)),
        crowd(&node.field("etcd"), 100, &requests_with_too_many_headers(9_000)),
        crowd(&node.field("vault"), 200, login.as_bytes()),
    ];
    for port in PORTS {
        let sent = [(300, &b""[..]), (300, b"G"), (300, head.as_bytes())];
        crowds.extend(sent.map(|(count, bytes)| crowd(&node.field(port), count, bytes)));
    }
    for port in PORTS {
        let answer = ask(&node.field(port), "/version");
        assert!(answer.starts_with("HTTP/1.1 "), "{port}: {answer}");
    }
    assert_eq!(Cli::of(&node).run(&["--token", &root, "kv", "set", "a", "1"]).code, 0);
    until("closed outsiders", || {
        let metrics = ask(&node.field("http"), "/metrics");
        let mut evicted =
            metrics.lines().filter(|line| line.starts_with("net_listener_evicted_total"));
        evicted.any(|line| !line.ends_with(" 0")).then_some(())
    });
    let held = node.peak_memory_mib() - before;
    assert!(held <= 128, "outsiders held {held} MiB");
}

#[test]
#[ignore = "cargo xtask test systems"]
fn a_port_keeps_ten_thousand_known_clients() {
    allow_files(17_000);
    let folder = TempDir::new().unwrap();
    let node = Node::start(folder.path(), &["--etcd-port", "0"]).unwrap();
    let request = b"GET /healthz HTTP/1.1\r\nhost: localhost\r\n\r\n";
    let addr = node.field("http");
    let ask = |clients: &mut [TcpStream]| {
        clients.iter_mut().for_each(|tcp| tcp.write_all(request).unwrap());
        clients.iter_mut().for_each(|tcp| assert_eq!(status(tcp), "HTTP/1.1 200 OK"));
    };
    // They arrive in groups: in one crowd, the first ones would wait too long on a busy machine.
    let mut clients = Vec::new();
    for first in (0..10_000).step_by(500) {
        clients.extend((0..500).map(|_| TcpStream::connect(&addr).unwrap()));
        ask(&mut clients[first..]);
    }
    ask(&mut clients);
}

#[test]
fn a_token_gives_a_lasting_slot_and_a_full_port_closes_its_idle_client() {
    let folder = TempDir::new().unwrap();
    let (node, root) = start(&folder, &["--max-connections", "1"]);
    let vault = std::fs::read_to_string(node.folder().join("secrets-root-token")).unwrap();
    let bearer = format!("authorization: Bearer {root}");
    let range = format!("{bearer}\r\ncontent-length: 14");
    for (port, line, headers, body) in [
        ("http", "GET /healthz", &*bearer, ""),
        ("etcd", "POST /v3/kv/range", &range, r#"{"key":"YQ=="}"#),
        (
            "vault",
            "GET /v1/auth/token/lookup-self",
            &format!("x-vault-token: {}", vault.trim()),
            "",
        ),
    ] {
        let client = |headers: &str| {
            let mut tcp = TcpStream::connect(node.field(port)).unwrap();
            write!(tcp, "{line} HTTP/1.1\r\nhost: localhost\r\n{headers}\r\n\r\n{body}").unwrap();
            (status(&mut tcp), tcp)
        };
        let (first, mut idle) = client(headers);
        let (second, _busy) = client(headers);
        assert_eq!([first, second], ["HTTP/1.1 200 OK"; 2], "{port}");
        until("the end of the idle connection", || status(&mut idle).is_empty().then_some(()));
        let evicted = format!("net_listener_evicted_total{{listener=\"{port}\"}} 1");
        let scrape = ask(&node.field("http"), "/metrics");
        assert!(scrape.contains(&evicted), "{port}");
    }
    let too_many = Node::start(folder.path(), &["--max-connections", "99999999"]);
    assert!(too_many.err().unwrap().1.contains("the limit of open files"));
}

#[test]
fn a_burst_of_large_writes_with_a_vault_token_is_not_cut() {
    let folder = TempDir::new().unwrap();
    let (node, _) = start(&folder, &[]);
    let token = std::fs::read_to_string(node.folder().join("secrets-root-token")).unwrap();
    let body = format!("{{}}{}", " ".repeat(900_000));
    let head = format!(
        "POST /v1/auth/token/create HTTP/1.1\r\nhost: localhost\r\nx-vault-token: {}\r\ncontent-length: {}\r\n\r\n",
        token.trim(),
        body.len()
    );
    let (most, last) = body.split_at(body.len() - 1);
    let begin = |_| {
        let mut tcp = TcpStream::connect(node.field("vault")).unwrap();
        write!(tcp, "{head}{most}").unwrap();
        tcp
    };
    for mut tcp in (0..60).map(begin).collect::<Vec<_>>() {
        tcp.write_all(last.as_bytes()).unwrap();
        assert_eq!(status(&mut tcp), "HTTP/1.1 200 OK");
    }
}

#[test]
fn an_answer_before_the_end_of_an_http2_request_does_not_reset_its_stream() {
    let folder = TempDir::new().unwrap();
    let (node, _) = start(&folder, &[]);
    let mut tcp = TcpStream::connect(node.field("etcd")).unwrap();
    tcp.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let head = |stream| frame(1, 4, stream, b"\x83\x86\x04\x0a/v3/kv/put\x01\x09localhost");
    tcp.write_all(&[PREFACE, &frame(4, 0, 0, &[])].concat()).unwrap();
    // A reset of the first stream would come before the answer on the second.
    for stream in [1, 3] {
        tcp.write_all(&head(stream)).unwrap();
        loop {
            let mut start = [0; 9];
            tcp.read_exact(&mut start).unwrap();
            let mut body = vec![0; u32::from_be_bytes([0, start[0], start[1], start[2]]) as usize];
            tcp.read_exact(&mut body).unwrap();
            assert_ne!(start[3], 3, "RST_STREAM");
            if String::from_utf8_lossy(&body).contains("user name is empty") {
                break;
            }
        }
        tcp.write_all(&frame(0, 1, stream, b"{}")).unwrap();
    }
}

#[test]
fn an_etcd_client_certificate_has_the_capabilities_that_the_node_names() {
    let folder = TempDir::new().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    for name in ["ours", "other"] {
        let mut authority = CertificateParams::default();
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap());
        let authority = authority.unwrap();
        let key = KeyPair::generate().unwrap();
        let client = CertificateParams::default().signed_by(&key, &authority).unwrap();
        std::fs::write(path(&format!("{name}.ca")), authority.pem()).unwrap();
        std::fs::write(path(name), client.pem() + &key.serialize_pem()).unwrap();
    }
    certificate(folder.path());
    let cert = path("cert.pem");
    let key = path("key.pem");
    let authority = path("ours.ca");
    let flags = [
        &["--etcd-port", "0", "--etcd-host", "127.0.0.2", "--etcd-client-ca", &authority][..],
        &["--http-tls-cert", &cert, "--http-tls-key", &key],
        &["--etcd-client-capability", "full:a"],
        &["--enable-token-auth"],
    ];
    let data = folder.path().join("node");
    for (parts, advice) in [(2, "say what the clients may do"), (3, "--enable-token-auth")] {
        let (_, log) = Node::start(&data, &flags[..parts].concat()).err().unwrap();
        assert!(log.contains(advice), "{log}");
    }
    let node = Node::start(&data, &flags.concat()).unwrap();
    assert!(node.field("etcd").starts_with("127.0.0.2:"));
    let put = |client: Option<&str>, key: &str| {
        let mut curl = Command::new("curl");
        curl.args(["-q", "-sSk", "--noproxy", "*", "-d", &format!(r#"{{"key": "{key}"}}"#)]);
        curl.args(client.iter().flat_map(|name| ["--cert".to_owned(), path(name)]));
        let output =
            curl.arg(format!("https://{}/v3/kv/put", node.field("etcd"))).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    let a = "YQ==";
    let b = "Yg==";
    assert!(put(Some("ours"), a).contains("revision"));
    assert!(put(Some("ours"), b).contains("permission denied"));
    let refused = put(None, a);
    assert!(refused.contains("user name is empty"), "{refused}");
    assert_eq!(put(Some("other"), a), "", "the handshake fails");
    let protected = || Cli::of(&node).json(&["kv", "protect"]).json();
    until("the protection", || (protected()["items"][0]["prefix"] == "a").then_some(()));
}
