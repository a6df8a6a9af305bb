//! A mesh whose nodes all start in one instant, and call each other at once.
//!
//! `NET_SIM_NODES=120 cargo test --release -p net-rpc --test it cold_start::` is the full size.

use std::sync::mpsc::Receiver;
use std::time::Duration;

use bytes::Bytes;
use net_rpc::CallResult;
use net_sim::{HostId, LinkConfig, World};
use net_types::{NodeId, PeerAddr};

use crate::node::{Node, act, add_nodes, node_id, peer};

/// Time between two checks of a caller that has no answer yet.
const LOOK: Duration = Duration::from_millis(100);

/// A node that wants an answer of another one.
struct Pair {
    from: HostId,
    to: NodeId,
    addr: PeerAddr,
    call: Option<Receiver<CallResult>>,
}

impl Pair {
    /// Calls, dials where there is no session, and calls again after a failure. Whether there is an answer.
    fn is_answered(&mut self, net: &mut World<Node>) -> bool {
        let result = self.call.as_ref().map(Receiver::try_recv);
        match result {
            Some(Ok(Ok(_))) => return true,
            Some(Ok(Err(_)) | Err(std::sync::mpsc::TryRecvError::Disconnected)) => self.call = None,
            Some(Err(std::sync::mpsc::TryRecvError::Empty)) | None => {}
        }
        if self.call.is_none() {
            self.call = act(net, self.from, |node, now| {
                let call = node.call(now, self.to, &Bytes::from_static(b"hello"));
                if call.is_none() {
                    node.mesh.endpoint_mut().dial(now, &self.addr).unwrap();
                }
                call
            });
        }
        false
    }
}

#[test]
fn each_two_of_many_nodes_that_start_at_once_answer_each_other() {
    let count =
        std::env::var("NET_SIM_NODES").ok().and_then(|text| text.parse().ok()).unwrap_or(12);
    let peers: Vec<(NodeId, PeerAddr)> = (1..=count).map(|i| (node_id(i), peer(i))).collect();
    net_sim::seeds!(3, |seed| {
        let link = LinkConfig { loss_ppm: 10_000, ..LinkConfig::with_latency(LOOK / 10) };
        let mut net = World::new(seed, link);
        net.set_budget(u64::MAX);
        net.trace().stop();
        add_nodes(&mut net, count);
        let mut left = Vec::new();
        for from in net.ids() {
            let others = peers.iter().enumerate().filter(|(at, _)| *at != from.0);
            left.extend(others.map(|(_, (to, addr))| Pair {
                from,
                to: *to,
                addr: addr.clone(),
                call: None,
            }));
        }
        while !left.is_empty() {
            left.retain_mut(|pair| !pair.is_answered(&mut net));
            net.run_for(LOOK).unwrap();
            let time = net.now().since(net_types::Instant::ZERO);
            assert!(time <= Duration::from_secs(30), "{} pairs without an answer", left.len());
        }
    });
}
