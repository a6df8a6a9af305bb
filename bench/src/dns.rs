//! DNS queries for one name, beside dnsmasq.

use std::net::{Ipv4Addr, UdpSocket};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::bus::free_port;
use crate::measure::{Outcome, Plan, Series};
use crate::peers::node_program;

/// Clients, each with a socket.
const CLIENTS: usize = 4;
/// Queries that a client has under way.
const WINDOW: usize = 32;
const ADDRESS: &str = "10.0.0.5";

/// A DNS server that knows `api.example.com`.
struct Server {
    child: Child,
    port: u16,
    _folder: TempDir,
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A query for the address of `api.example.com`.
fn query() -> Vec<u8> {
    [&b"\0\0\x01\0\0\x01\0\0\0\0\0\0"[..], b"\x03api\x07example\x03com\0\0\x01\0\x01"].concat()
}

impl Server {
    fn start(command: &mut Command, folder: TempDir, port: &str) -> Self {
        let child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let child = child.expect("install the Debian package dnsmasq-base first");
        Self { child, port: port.parse().unwrap(), _folder: folder }
    }

    fn ours() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let port = free_port();
        let ticket = folder.path().join("cluster-ticket.txt");
        let mut node = Command::new(node_program());
        node.arg("start");
        node.args(["--http-port", "0", "--dns-port", &port, "--data-dir"]).arg(folder.path());
        let server = Self::start(&mut node, folder, &port);
        while !ticket.exists() {
            std::thread::sleep(Duration::from_millis(20));
        }
        let mut set = Command::new(node_program());
        set.args(["dns", "set", "api.example.com", "A", ADDRESS, "--ticket"]).arg(ticket);
        assert!(set.status().unwrap().success());
        server
    }

    fn dnsmasq() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let port = free_port();
        let mut dnsmasq = Command::new(crate::paths::peer_program("dnsmasq"));
        dnsmasq.args([
            "--keep-in-foreground",
            "--conf-file=/dev/null",
            "--no-resolv",
            "--no-hosts",
        ]);
        dnsmasq.args(["--listen-address=127.0.0.1", "--bind-interfaces", "--pid-file="]);
        dnsmasq
            .arg(format!("--port={port}"))
            .arg(format!("--host-record=api.example.com,{ADDRESS}"));
        Self::start(&mut dnsmasq, folder, &port)
    }

    fn connect(&self) -> UdpSocket {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.connect(("127.0.0.1", self.port)).unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
        socket
    }

    /// Waits until the server answers.
    fn wait_until_ready(&self) {
        let socket = self.connect();
        let mut answer = [0; 512];
        loop {
            let _ = socket.send(&query());
            match socket.recv(&mut answer) {
                Ok(len) if is_good(&answer[..len]) => return,
                _ => std::thread::sleep(Duration::from_millis(20)),
            }
        }
    }

    /// Answers per second, and how many there were.
    fn load(&self, time: Duration) -> (f64, u64) {
        let start = Instant::now();
        let client = || {
            let socket = self.connect();
            let query = query();
            let mut answer = [0; 512];
            let mut done = 0_u64;
            while start.elapsed() < time {
                (0..WINDOW).for_each(|_| drop(socket.send(&query)));
                // A lost packet costs the rest of its window.
                for _ in 0..WINDOW {
                    let Ok(len) = socket.recv(&mut answer) else { break };
                    assert!(is_good(&answer[..len]));
                    done += 1;
                }
            }
            done
        };
        let done: u64 = std::thread::scope(|scope| {
            let clients: Vec<_> = (0..CLIENTS).map(|_| scope.spawn(client)).collect();
            clients.into_iter().map(|client| client.join().unwrap()).sum()
        });
        (done as f64 / start.elapsed().as_secs_f64(), done)
    }
}

/// Whether an answer has the address.
fn is_good(answer: &[u8]) -> bool {
    let address: Ipv4Addr = ADDRESS.parse().unwrap();
    answer.get(3).is_some_and(|code| code & 0xf == 0) && answer.ends_with(&address.octets())
}

pub(crate) fn hot_name(plan: &Plan) -> Outcome {
    let ours = Server::ours();
    let base = Server::dnsmasq();
    [&ours, &base].into_iter().for_each(Server::wait_until_ready);
    let mut mine = Series::default();
    let mut theirs = Series::default();
    let mut n = 0;
    for _ in 0..plan.rounds {
        let (rate, done) = ours.load(plan.round_time);
        mine.push(rate);
        n += done;
        theirs.push(base.load(plan.round_time).0);
    }
    Outcome { ours: mine, base: theirs, base_name: "dnsmasq", unit: "/s", n, notes: Vec::new() }
}
