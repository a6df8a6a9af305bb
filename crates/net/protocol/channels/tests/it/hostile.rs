//! Nodes that hold the mesh's secret and say what they please.

use std::time::Duration;

use net_channels::limits::MEMBERSHIP_INTERVAL;
use net_channels::{ChannelConfig, Item, Membership, SubscribeOptions};
use net_mesh_core::{StreamConfig, StreamMode, Subprotocol};
use net_sim::{HostId, LinkConfig, World};
use net_types::StreamId;
use net_types::limits::MAX_PEER_STREAMS;

use crate::node::{Node, P, act, node_id, star};

const VICTIM: HostId = HostId(1);

/// Says something to the victim, which has dialled the hostile node.
fn say(net: &mut World<Node>, message: &Membership) {
    act(net, P, |node, now| {
        node.with(now, |_, cx| {
            let session = cx.live_session(node_id(2)).unwrap();
            // The answering side's stream of membership messages.
            let stream = StreamId(8);
            let mode = StreamMode::ORDERED;
            let subprotocol = Subprotocol::CHANNELS;
            let config = StreamConfig { mode, subprotocol, ..StreamConfig::default() };
            cx.ensure_stream(session, stream, config).unwrap();
            let mut bytes = Vec::new();
            message.encode(&mut bytes);
            cx.send(session, stream, bytes.into()).unwrap();
        });
    });
    net.run_for(MEMBERSHIP_INTERVAL).unwrap();
}

fn accepted(stream: u64, channel: String) -> Membership {
    let id = 1;
    let stream = StreamId(stream);
    let epoch = 1;
    let next = 0;
    Membership::Accepted { id, stream, epoch, next, is_reliable: true, channel, chain: None }
}

/// The victim subscribes to everything below "a/", of which the hostile node has one channel.
fn victim() -> World<Node> {
    let mut net = star(1, LinkConfig::with_latency(Duration::from_millis(1)), 2);
    act(&mut net, P, |node, now| node.publisher(now, ChannelConfig::new("a/real").unwrap()));
    act(&mut net, VICTIM, |node, now| node.subscribe(now, "a/", SubscribeOptions::default()));
    let has_joined = |net: &mut World<Node>| net.host(VICTIM).programs[0].has_joined();
    net.run_until(Duration::from_secs(5), has_joined).unwrap();
    net
}

fn joined(net: &World<Node>) -> usize {
    let items = &net.host(VICTIM).programs[0].items;
    items.iter().filter(|item| matches!(item, Item::Joined { .. })).count()
}

#[test]
fn a_stream_belongs_to_one_channel() {
    let mut net = victim();
    say(&mut net, &accepted(1_000, "a/first".to_owned()));
    say(&mut net, &accepted(1_000, "a/second".to_owned()));
    assert_eq!(joined(&net), 2);
    net.host(VICTIM).mesh.check_invariants();
}

#[test]
fn a_publisher_has_as_many_channels_at_a_subscriber_as_a_session_has_streams() {
    let mut net = victim();
    for i in 0..MAX_PEER_STREAMS as u64 + 100 {
        say(&mut net, &accepted(1_000 + 2 * i, format!("a/{i}")));
    }
    assert_eq!(joined(&net), MAX_PEER_STREAMS);
}
