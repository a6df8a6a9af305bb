//! What bulk streams get of long and lossy paths, what they leave to each other, and how long they let others
//! wait.

use std::time::Duration;

use bytes::Bytes;
use net_mesh_core::StreamConfig;
use net_sim::{HostId, LinkConfig};
use net_types::StreamId;
use net_types::limits::DEFAULT_STREAM_WINDOW_BYTES;

use crate::node::addr;
use crate::relay::{RELAYS, join, relayed};
use crate::world::{A, B, Net, act, connected, millis, node, ordered, secs};

const MESSAGE_BYTES: usize = 32 << 10;
/// Messages that a flow has waiting or under way: more than fits on any of the paths.
const AHEAD: usize = 1_000;
const STEP: Duration = Duration::from_millis(10);

/// A stream with the default window to node 2 that always has something to send.
struct Flow {
    from: HostId,
    stream: StreamId,
    message: Bytes,
    sent: usize,
    received: usize,
}

impl Flow {
    fn new(net: &mut Net, from: HostId) -> Self {
        Self::with_config(net, from, StreamConfig::default())
    }

    fn with_config(net: &mut Net, from: HostId, config: StreamConfig) -> Self {
        let stream = act(net, from, |n, now| n.send_all(now, 2, config, &[]));
        Self { from, stream, message: vec![7; MESSAGE_BYTES].into(), sent: 0, received: 0 }
    }

    fn step(&mut self, net: &mut Net) {
        let session = node(net, self.from).session_with(2).unwrap();
        let got = act(net, B, |n, _| n.by_stream.remove(&(session, self.stream)));
        self.received += got.map_or(0, |messages| messages.len());
        act(net, self.from, |n, now| {
            while self.sent < self.received + AHEAD
                && n.endpoint.send(now, session, self.stream, self.message.clone()).is_ok()
            {
                self.sent += 1;
            }
        });
    }
}

/// Lets flows send for a time; returns what node 2 got of each, Mbit/s.
fn run<const N: usize>(net: &mut Net, flows: &mut [Flow; N], time: Duration) -> [f64; N] {
    let before = flows.each_ref().map(|flow| flow.received);
    let end = net.now() + time;
    while net.now() < end {
        flows.iter_mut().for_each(|flow| flow.step(net));
        act(net, B, |n, _| n.messages.clear());
        net.run_for(STEP).unwrap();
    }
    std::array::from_fn(|i| {
        let bytes = (flows[i].received - before[i]) * flows[i].message.len();
        bytes as f64 * 8e-6 / time.as_secs_f64()
    })
}

/// A path with a queue of half of what fits on it.
fn path(mbit_per_s: u64, rtt_ms: u64, loss_ppm: u32) -> LinkConfig {
    let rate = mbit_per_s * 125_000;
    LinkConfig {
        rate_bytes_per_s: Some(rate),
        queue_bytes: (rate * rtt_ms / 2_000).max(32 << 10),
        loss_ppm,
        mtu_bytes: if mbit_per_s > 50 { 8_210 } else { 1_472 },
        ..LinkConfig::with_latency(millis(rtt_ms) / 2)
    }
}

/// Rate in Mbit/s, round trip in ms, losses per million, and the least that a stream gets in its first twenty
/// round trips and a second, Mbit/s.
const POINTS: [(u64, u64, u32, f64); 12] = [
    (2, 600, 10_000, 1.0),
    (10, 20, 0, 7.0),
    (10, 100, 10_000, 6.0),
    (20, 300, 5_000, 10.0),
    (50, 50, 0, 35.0),
    (50, 50, 10_000, 35.0),
    (100, 20, 1_000, 70.0),
    (100, 50, 30_000, 50.0),
    (100, 100, 50_000, 40.0),
    (100, 200, 1_000, 50.0),
    (500, 50, 1_000, 300.0),
    (500, 200, 100, 180.0),
];

#[test]
fn a_stream_gets_most_of_a_long_and_lossy_path() {
    for (rate, rtt_ms, loss_ppm, least) in POINTS {
        let mut net = connected(1, path(rate, rtt_ms, loss_ppm));
        let mut flow = [Flow::new(&mut net, A)];
        let [got] = run(&mut net, &mut flow, secs(1) + millis(rtt_ms) * 20);
        println!("{rate} Mbit/s, {rtt_ms} ms, {loss_ppm} lost per million: {got:.1} Mbit/s");
        assert!(got >= least, "less than {least}");
    }
}

#[test]
fn a_stream_that_waits_for_each_lost_packet_gets_as_much() {
    let mut net = connected(1, path(20, 50, 10_000));
    let config = ordered(DEFAULT_STREAM_WINDOW_BYTES);
    let mut flow = [Flow::with_config(&mut net, A, config)];
    run(&mut net, &mut flow, secs(2));
    let [got] = run(&mut net, &mut flow, secs(4));
    assert!(got >= 14.0, "{got:.1} of 20 Mbit/s");
}

#[test]
fn two_streams_share_a_link_fairly() {
    // Both pass the relay, and so its link to node 2.
    let mut net = relayed(1, LinkConfig::with_latency(millis(10)), &[3]);
    join(&mut net, RELAYS[1], 3);
    net.network().set_link(addr(3), addr(2), path(20, 40, 0));
    let mut first = [Flow::new(&mut net, A)];
    run(&mut net, &mut first, secs(2));
    let [first] = first;
    let mut flows = [first, Flow::new(&mut net, RELAYS[1])];
    run(&mut net, &mut flows, secs(12));
    let [a, b] = run(&mut net, &mut flows, secs(4));
    assert!(a.min(b) >= 0.7 * a.max(b) && a + b > 14.0, "{a:.1} and {b:.1} of 20 Mbit/s");
}

#[test]
fn a_deep_queue_is_not_filled() {
    let link = LinkConfig { queue_bytes: 64 << 20, ..path(50, 40, 0) };
    let mut net = connected(1, link);
    let mut flow = [Flow::new(&mut net, A)];
    let worst_rtt = |net: &mut Net, flow: &mut [Flow; 1]| {
        let rtts = (0..20).map(|_| {
            run(net, flow, millis(100));
            let session = node(net, A).session_with(2).unwrap();
            node(net, A).endpoint.session_stats(session).unwrap().rtt
        });
        rtts.max().unwrap()
    };
    let first = worst_rtt(&mut net, &mut flow);
    let later = worst_rtt(&mut net, &mut flow);
    assert!(first <= millis(120), "a search for the rate waits {first:?} instead of 40 ms");
    assert!(later <= millis(60), "{later:?} instead of 40 ms");
}

#[test]
fn a_policer_costs_little_of_what_it_lets_through() {
    // What is above the rate is dropped at once but for a burst of 24 packets.
    let link = LinkConfig { queue_bytes: 32 << 10, ..path(20, 60, 0) };
    let mut net = connected(1, link);
    let mut flow = [Flow::new(&mut net, A)];
    let [got] = run(&mut net, &mut flow, secs(4));
    let c = node(&net, A).counters();
    assert!(got >= 14.0, "{got:.1} of 20 Mbit/s");
    assert!(c.retransmits_nack * 5 <= c.packets_out, "{} resends", c.retransmits_nack);
}

#[test]
fn the_rate_is_back_soon_after_a_blackout() {
    let mut net = connected(1, path(20, 50, 0));
    let mut flow = [Flow::new(&mut net, A)];
    run(&mut net, &mut flow, secs(2));
    let [before] = run(&mut net, &mut flow, secs(1));
    net.network().isolate(addr(2));
    run(&mut net, &mut flow, secs(3));
    net.network().rejoin(addr(2));
    // A timeout of this path is its round trip and the longest wait of an acknowledgement, at least.
    run(&mut net, &mut flow, millis(75) * 10);
    let [after] = run(&mut net, &mut flow, millis(500));
    assert!(after >= before / 2.0, "{before:.1} Mbit/s before, {after:.1} after");
}

#[test]
fn a_narrow_window_does_not_wait_for_delayed_acknowledgements() {
    for message_bytes in [900, 3_000, 8_000] {
        let link = |mbit_per_s, queue_bytes| LinkConfig {
            mtu_bytes: 8_210,
            queue_bytes,
            ..path(mbit_per_s, 0, 0)
        };
        let slow = link(4, 32 << 10);
        let fast = link(400, 1 << 20);
        let mut net = connected(1, fast);
        let mut flow = Flow::with_config(&mut net, A, ordered(4 << 20));
        flow.message = vec![7; message_bytes].into();
        let mut flow = [flow];
        run(&mut net, &mut flow, millis(300));
        // The window shrinks to what fits on the path: two packets.
        net.network().set_default_link(slow);
        run(&mut net, &mut flow, secs(30));
        net.network().set_default_link(fast);
        run(&mut net, &mut flow, millis(500));
        let [got] = run(&mut net, &mut flow, millis(200));
        assert!(got > 300.0, "messages of {message_bytes} bytes: {got:.1} of 400 Mbit/s");
    }
}
