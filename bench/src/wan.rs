//! One stream over a long and lossy path, beside QUIC on the same path in the same run.
//!
//! `net-lab` joins two network namespaces. A thread in each has a runtime, and its sockets stay where they were
//! made.

mod quic;

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::process::{Child, Command, Stdio};

use net_node::PeerAddr;
use net_types::limits::DEFAULT_STREAM_WINDOW_BYTES;
use quic::Control;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::measure::{Outcome, Plan, Series};
use crate::rpc::node_at;
use crate::stream::{on_its_thread, spawn_reader, transfer};

const NAME: &str = "bench";
const A: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 1);
const B: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 2);

/// A running `net-lab`, which ends with its input.
struct Lab(Child);

impl Lab {
    /// 100 Mbit/s, 50 ms there and back, 1 % loss. `None` where there is no right to make namespaces.
    fn start() -> Option<Self> {
        if std::fs::metadata("/proc/self").unwrap().uid() != 0 {
            return None;
        }
        let program = std::env::current_exe().unwrap().with_file_name("net-lab");
        let mut lab = Command::new(&program)
            .args(["--name", NAME, "--rate", "100", "--delay", "25", "--loss", "1"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap_or_else(|e| {
                panic!("{program:?}: {e}; build it: cargo build --release -p net-lab")
            });
        let mut line = String::new();
        BufReader::new(lab.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        assert!(line.contains("are joined"), "{line}");
        Some(Self(lab))
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        let _ = self.0.wait();
    }
}

/// Moves this thread to one end of the link.
fn enter(side: char) {
    let namespace = File::open(format!("/run/netns/{NAME}-{side}")).unwrap();
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
}

/// 1 MiB messages on one stream with the default settings, beside quinn with the better of its controls.
pub(crate) fn bulk(plan: &Plan) -> Outcome {
    let Some(_lab) = Lab::start() else {
        println!("skipped: it needs root, to make network namespaces");
        std::process::exit(0);
    };
    let (receiver, server) = on_its_thread(|| async {
        enter('b');
        let node = node_at(2, SocketAddr::from((B, 0)));
        spawn_reader(&node);
        (node, quic::serve(B))
    });
    let to = PeerAddr::direct(receiver.entity_id(), receiver.local_addr());
    std::thread::scope(|scope| scope.spawn(|| measure(plan, &to, &server)).join().unwrap())
}

fn measure(plan: &Plan, to: &PeerAddr, server: &quic::Server) -> Outcome {
    enter('a');
    crate::rpc::runtime().block_on(async {
        let node = node_at(1, SocketAddr::from((A, 0)));
        let peer = node.connect(to).await.unwrap();
        let time = plan.round_time * 2;
        let window = DEFAULT_STREAM_WINDOW_BYTES;
        transfer(&node, peer, window, time).await;
        // A first round says which control is the better one here.
        let mut others = Vec::new();
        for (name, control) in [("quinn, BBR", Control::Bbr), ("quinn, CUBIC", Control::Cubic)] {
            let connection = quic::connect(A, server, control).await;
            others.push((quic::transfer(&connection, time).await, name, connection));
        }
        others.sort_by(|a, b| b.0.total_cmp(&a.0));
        let mut ours = Series::default();
        let mut base = Series::default();
        let mut n = 0;
        for _ in 0..plan.rounds {
            let (sent, rate) = transfer(&node, peer, window, time).await;
            n += sent;
            ours.push(rate);
            base.push(quic::transfer(&others[0].2, time).await);
        }
        let notes = vec![(format!("{}, one round", others[1].1), others[1].0, "MB/s")];
        Outcome { ours, base, base_name: others[0].1, unit: "MB/s", n, notes }
    })
}
