//! Nodes that talk while everything goes wrong: whatever was promised is delivered, or its loss is told.

use std::collections::BTreeSet;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use bytes::Bytes;
use net_mesh_core::{CloseReason, PeerEvent, ResetReason, StreamConfig, StreamEvent, StreamMode};
use net_rpc::CallResult;
use net_sim::{HostId, LinkConfig, SimRng, World};

use crate::node::{Key, Node, RECORDED, act, add_nodes, node_id, peer};

const NODES: u8 = 3;

/// What one node sent another on a stream.
struct Sent {
    from: HostId,
    to: HostId,
    key: Key,
    is_ordered: bool,
    messages: Vec<Bytes>,
}

struct Chaos {
    net: World<Node>,
    rng: SimRng,
    stopped: BTreeSet<HostId>,
    sent: Vec<Sent>,
    calls: Vec<Receiver<CallResult>>,
}

impl Chaos {
    fn new(seed: u64) -> Self {
        let mut net = World::new(seed, LinkConfig::with_latency(Duration::from_millis(5)));
        add_nodes(&mut net, NODES);
        for (from, to) in [(0, 2), (0, 3), (1, 3), (1, 1), (2, 1), (2, 2)] {
            act(&mut net, HostId(from), |n, now| {
                n.mesh.endpoint_mut().add_peer(peer(to)).unwrap();
                n.mesh.endpoint_mut().dial(now, &peer(to)).unwrap();
            });
        }
        net.run_for(Duration::from_secs(1)).unwrap();
        let rng = SimRng::new(seed, "chaos");
        Self { net, rng, stopped: BTreeSet::new(), sent: Vec::new(), calls: Vec::new() }
    }

    fn one_of<T: Copy>(&mut self, list: &[T]) -> T {
        list[self.rng.below(list.len() as u64) as usize]
    }

    /// A node that runs and another one, with the number of the latter.
    fn pair(&mut self) -> Option<(HostId, HostId, u8)> {
        let from = self.rng.below(NODES.into());
        let to = self.rng.below(NODES.into());
        let from = HostId(from as usize);
        let to = HostId(to as usize);
        (from != to && !self.stopped.contains(&from)).then_some((from, to, to.0 as u8 + 1))
    }

    fn message(&mut self) -> Bytes {
        let len = self.one_of(&[0, 10, 900, 5_000, 60_000]) + self.rng.below(100) as usize;
        let number = self.rng.next_u64().to_le_bytes();
        number.iter().copied().cycle().take(len + number.len()).collect()
    }

    fn send(&mut self) {
        let Some((from, to, i)) = self.pair() else { return };
        let messages: Vec<_> = (0..self.rng.below(20)).map(|_| self.message()).collect();
        let is_ordered = self.rng.chance(500_000);
        let is_finished = self.rng.chance(800_000);
        let mode = if is_ordered { StreamMode::ORDERED } else { StreamMode::RELIABLE };
        let window_bytes = self.one_of(&[1_000, 64 << 10, 1 << 20]);
        let key = act(&mut self.net, from, |n, now| {
            let endpoint = n.mesh.endpoint_mut();
            let of = endpoint.live_session(node_id(i))?;
            let config = StreamConfig {
                mode,
                window_bytes,
                subprotocol: RECORDED,
                ..StreamConfig::default()
            };
            let stream = endpoint.open_stream(now, of, config).ok()?;
            for message in &messages {
                endpoint.send(now, of, stream, message.clone()).unwrap();
            }
            if is_finished {
                endpoint.finish_stream(now, of, stream);
            }
            Some((of, stream))
        });
        self.sent.extend(key.map(|key| Sent { from, to, key, is_ordered, messages }));
    }

    fn call(&mut self) {
        let Some((from, _, i)) = self.pair() else { return };
        let body = self.message();
        self.calls.extend(act(&mut self.net, from, |n, now| n.call(now, node_id(i), &body)));
    }

    fn reset(&mut self) {
        let at = self.rng.below(self.sent.len() as u64 + 1) as usize;
        let Some(Sent { from, to, key: (of, stream), .. }) = self.sent.get(at) else { return };
        let id = if self.rng.chance(500_000) { *from } else { *to };
        if !self.stopped.contains(&id) {
            act(&mut self.net, id, |n, now| {
                n.mesh.endpoint_mut().reset_stream(now, *of, *stream, ResetReason::Closed);
            });
        }
    }

    fn close(&mut self) {
        let Some((from, _, i)) = self.pair() else { return };
        act(&mut self.net, from, |n, now| {
            let endpoint = n.mesh.endpoint_mut();
            if let Some(of) = endpoint.live_session(node_id(i)) {
                endpoint.close_session(now, of, CloseReason::Disconnected);
            }
            endpoint.dial(now, &peer(i)).unwrap();
        });
    }

    fn stop_or_resume(&mut self) {
        let id = HostId(self.rng.below(NODES.into()) as usize);
        if self.stopped.remove(&id) {
            let has_clock_run = self.rng.chance(500_000);
            self.net.resume(id, has_clock_run);
        } else {
            self.stopped.insert(id);
            self.net.stop(id);
        }
    }

    fn change_links(&mut self) {
        let link = LinkConfig {
            loss_ppm: self.one_of(&[0, 10_000, 200_000]),
            duplicate_ppm: self.one_of(&[0, 50_000]),
            reorder_ppm: self.one_of(&[0, 50_000]),
            mtu_bytes: self.one_of(&[548, 1_000, 1_232, 1_472, 9_000]),
            ..LinkConfig::with_latency(Duration::from_millis(self.one_of(&[1, 5, 100])))
        };
        self.net.network().set_default_link(link);
    }

    fn cut_or_heal(&mut self) {
        let ids = [0, 1, 2].map(|i| self.net.addr(HostId(i)));
        let from = self.one_of(&ids);
        let to = self.one_of(&ids);
        match self.rng.below(4) {
            0 => self.net.network().cut_one_way(from, to),
            1 => self.net.network().isolate(from),
            _ => self.net.network().heal_all(),
        }
    }

    fn step(&mut self) {
        match self.rng.below(16) {
            0..=5 => self.send(),
            6..=8 => self.call(),
            9 => self.reset(),
            10 => self.close(),
            11 | 12 => self.stop_or_resume(),
            13 | 14 => self.change_links(),
            _ => self.cut_or_heal(),
        }
        let pause = self.one_of(&[0, 1, 20, 300, 3_000]);
        self.net.run_for(Duration::from_millis(pause)).unwrap();
    }

    /// Everything works again, for as long as the longest wait.
    fn settle(&mut self) {
        for id in core::mem::take(&mut self.stopped) {
            self.net.resume(id, true);
        }
        self.net.network().heal_all();
        let link = LinkConfig::with_latency(Duration::from_millis(5));
        self.net.network().set_default_link(link);
        self.net.run_for(Duration::from_secs(90)).unwrap();
    }

    fn check(&self) {
        for (i, call) in self.calls.iter().enumerate() {
            assert!(call.try_recv().is_ok(), "call {i} has no result");
        }
        self.sent.iter().for_each(|sent| self.check_stream(sent));
    }

    fn check_stream(&self, sent: &Sent) {
        let record = |id| self.net.host(id).record();
        let events = record(sent.from).events.get(&sent.key).cloned().unwrap_or_default();
        let is_down =
            |e: &PeerEvent| matches!(e, PeerEvent::Down { session, .. } if *session == sent.key.0);
        let is_reset = |e: &StreamEvent| matches!(e, StreamEvent::Reset { .. });
        let is_flushed = events.contains(&StreamEvent::Flushed);
        let is_told = events.iter().any(is_reset) || record(sent.from).peers.iter().any(is_down);
        let got = record(sent.to).messages.get(&sent.key).cloned().unwrap_or_default();
        let what = format!("{:?} from {} to {}: {events:?}", sent.key, sent.from, sent.to);
        if is_flushed || !is_told {
            assert_eq!(got.len(), sent.messages.len(), "{what}");
        }
        if sent.is_ordered {
            assert!(got.iter().eq(&sent.messages[..got.len()]), "{what}");
        }
        let unique: BTreeSet<_> = got.iter().collect();
        assert_eq!(unique.len(), got.len(), "a message came twice, {what}");
        assert!(unique.iter().all(|message| sent.messages.contains(message)), "{what}");
    }
}

#[test]
fn what_was_promised_is_delivered_or_its_loss_is_told() {
    net_sim::seeds!(20, |seed| {
        let mut chaos = Chaos::new(seed);
        (0..150).for_each(|_| chaos.step());
        chaos.settle();
        chaos.check();
        assert!(!chaos.sent.is_empty());
    });
}
