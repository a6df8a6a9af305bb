//! Two processes that call each other for minutes hold no more memory at the end than at the beginning.

use std::time::Duration;

use bytes::Bytes;
use net_node::{CallOptions, MeshNode, NodeId};
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::pair::node;
use crate::stopped::{echo, start};

const MINUTE: Duration = Duration::from_secs(60);
const CALLERS: u64 = 32;
/// What the allocator may hold beyond the memory of the second minute.
const MARGIN_KIB: u64 = 2 << 10;

/// KiB that a process has in memory.
fn resident_kib(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.trim().trim_end_matches(" kB").parse().unwrap()
}

/// Calls two hundred times a second with bodies of all sizes, and gives a tenth of the calls up.
async fn call(node: MeshNode, peer: NodeId, number: u64) -> u64 {
    let name = echo();
    let end = Instant::now() + MINUTE * 5;
    let mut answered = 0;
    let mut pace = interval(Duration::from_millis(5));
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for count in number.. {
        if pace.tick().await >= end {
            break;
        }
        let body = Bytes::from(vec![7; 1 << (count % 15)]);
        let reply = node.call(peer, &name, body.clone(), CallOptions::default());
        if count % 10 == 0 {
            // One look sends the request.
            tokio::select! { biased; _ = reply => {} () = async {} => {} }
        } else {
            assert_eq!(reply.await.unwrap().body, body);
            answered += 1;
        }
    }
    answered
}

#[tokio::test]
#[ignore = "cargo xtask test endurance"]
async fn five_minutes_of_calls_leave_the_memory_of_two_processes_as_it_was() {
    let (other, addr) = start();
    let a = node(1, "mesh");
    let peer = a.connect(&addr).await.unwrap();
    let callers: Vec<_> = (0..CALLERS).map(|i| tokio::spawn(call(a.clone(), peer, i))).collect();
    let start = Instant::now();
    let mut second = interval(Duration::from_secs(1));
    let mut most = [[0; 2]; 5];
    while let minute = start.elapsed().as_secs() as usize / 60
        && minute < most.len()
    {
        second.tick().await;
        for (most, pid) in most[minute].iter_mut().zip([std::process::id(), other.pid()]) {
            *most = resident_kib(pid).max(*most);
        }
    }
    let mut answered = 0;
    for caller in callers {
        answered += caller.await.unwrap();
    }
    println!("{answered} calls; KiB in memory by minute: {most:?}");
    assert!(answered > 100_000);
    for (second, last) in most[1].into_iter().zip(most[4]) {
        assert!(last <= second + MARGIN_KIB, "{most:?}");
    }
}
