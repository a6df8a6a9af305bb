//! TCP connections through nodes: `aspen service proxy` on real nodes.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Stdio};

use tempfile::TempDir;

use crate::cli::{Cli, program};
use crate::cluster::{join_with, start};
use crate::process::{Node, signal, ticket_path};
use crate::ran::isolated;

/// A target that sends back what it gets, behind its name, and ends when its client does.
fn echo(name: &'static str) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for connection in listener.incoming() {
            let mut connection = connection.unwrap();
            std::thread::spawn(move || {
                let mut got = Vec::new();
                // The whole request first: the end of one direction leaves the other open.
                connection.read_to_end(&mut got).unwrap();
                connection.write_all(name.as_bytes()).unwrap();
                connection.write_all(&got).unwrap();
            });
        }
    });
    addr
}

/// A running `aspen service proxy`.
struct Tunnel {
    child: Child,
    addr: String,
}

impl Tunnel {
    fn start(node: &Node, args: &[&str]) -> Self {
        let mut command = isolated(program());
        command
            .arg("--ticket")
            .arg(ticket_path(node.folder()))
            .args(["service", "proxy"])
            .args(args);
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        let addr = line.trim().strip_prefix("listening on ").unwrap_or_else(|| panic!("{line}"));
        Self { addr: addr.to_owned(), child }
    }

    fn ask(&self, text: &[u8]) -> Vec<u8> {
        let mut connection = TcpStream::connect(&self.addr).unwrap();
        connection.write_all(text).unwrap();
        connection.shutdown(std::net::Shutdown::Write).unwrap();
        let mut answer = Vec::new();
        connection.read_to_end(&mut answer).unwrap();
        answer
    }
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        signal(&self.child, "INT");
        self.child.wait().unwrap();
    }
}

#[test]
fn scenario_14_tunnels_outlive_the_leader() {
    let folder = TempDir::new().unwrap();
    let allow = ["--proxy-allow", "loopback"];
    let first = start(&folder, "1", &[&["--node-id", "1"], &allow[..]].concat());
    let cli = Cli::of(&first);
    let (second, two) = join_with(&folder, "2", &cli, &first, &allow, &[]);
    let (_third, three) = join_with(&folder, "3", &cli, &first, &allow, &[]);
    let two = two.to_string();
    let three = three.to_string();
    assert_eq!(cli.run(&["cluster", "change-membership", "1", &two, &three]).code, 0);
    let targets = [echo("a"), echo("b")].map(|target| target.to_string());
    let tunnel = |target: &str, node: &str| {
        Tunnel::start(&second, &["start", "--target", target, "--node", node])
    };
    // Two of them lead to two targets of one node.
    let tunnels = [tunnel(&targets[0], "1"), tunnel(&targets[1], &two), tunnel(&targets[0], &two)];
    let large = vec![b'x'; 1 << 20];
    let check = |tunnel: &Tunnel, name: &[u8]| {
        let answer = tunnel.ask(&large);
        assert!(answer[..1] == *name && answer[1..] == large, "{} bytes", answer.len());
    };
    std::thread::scope(|scope| {
        for (tunnel, name) in tunnels.iter().zip([b"a", b"b", b"a"]) {
            (0..3).for_each(|_| drop(scope.spawn(move || check(tunnel, name))));
        }
        (0..20).for_each(|n| assert_eq!(cli.run(&["kv", "set", "k", &n.to_string()]).code, 0));
    });
    check(&tunnel(&targets[1], &three), b"b");
    // A tunnel that may take any node finds another when its own is gone, while there is no leader yet.
    let any = Tunnel::start(&second, &["start", "--target", &targets[1]]);
    check(&any, b"b");
    first.kill();
    check(&tunnels[1], b"b");
    check(&any, b"b");
}

#[test]
fn a_node_connects_only_to_what_it_allows() {
    let folder = TempDir::new().unwrap();
    let target = echo("a").to_string();
    let closed = Node::start(&folder.path().join("closed"), &[]).unwrap();
    let start = ["service", "proxy", "start", "--target", &target];
    assert_eq!(Cli::of(&closed).json(&start).refusal().1, "FEATURE_DISABLED");
    let open = Node::start(&folder.path().join("open"), &["--proxy-allow", &target]).unwrap();
    let other = echo("b").to_string();
    let refused = Cli::of(&open).json(&["service", "proxy", "start", "--target", &other]);
    assert_eq!(refused.refusal().1, "FORBIDDEN");
    let proxy = Tunnel::start(&open, &["forward"]);
    let head = |request: &str| {
        let answer = proxy.ask(request.as_bytes());
        String::from_utf8_lossy(&answer).into_owned()
    };
    let connected = head(&format!("CONNECT {target} HTTP/1.1\r\n\r\nhello"));
    assert!(
        connected.starts_with("HTTP/1.1 200") && connected.ends_with("\r\n\r\nahello"),
        "{connected}"
    );
    let get = head(&format!("GET http://{target}/x HTTP/1.1\r\nHost: x\r\n\r\n"));
    assert_eq!(get, "aGET /x HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    assert!(head(&format!("CONNECT {other} HTTP/1.1\r\n\r\n")).starts_with("HTTP/1.1 403"));
    assert!(head("GET / HTTP/1.1\r\n\r\n").starts_with("HTTP/1.1 400"));
}
