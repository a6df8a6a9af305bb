//! Subscribers that move from one session to another while events flow.

use std::collections::BTreeSet;
use std::time::Duration;

use net_channels::{ChannelConfig, Item, SubscribeOptions};
use net_mesh_core::{CloseReason, StreamMode};
use net_sim::{HostId, LinkConfig, World};
use net_types::PeerAddr;

use crate::node::{Node, P, act, addr, check_repeats, entity, node_id, star};
use crate::outages::{take_missed, unacknowledged};

const SUBSCRIBER: HostId = HostId(1);
const MINUTES: Duration = Duration::from_secs(120);

/// Does something to the session between the two, or to the way between them.
fn disturb(net: &mut World<Node>, (id, i): (HostId, u8)) {
    match net.rng().below(5) {
        // A dial beside the session that is there, and sometimes one in the other direction.
        0 | 1 => {
            for (id, i) in [(id, i), (HostId(2 - usize::from(i)), 3 - i)] {
                let other = PeerAddr::direct(entity(3 - i), addr(3 - i));
                act(net, id, |node, now| {
                    // One may be under way.
                    let _ = node.mesh.endpoint_mut().dial(now, &other);
                    node.work(now);
                });
                if net.rng().below(2) == 0 {
                    break;
                }
            }
        }
        2 => act(net, id, |node, now| {
            node.with(now, |_, cx| {
                if let Some(session) = cx.live_session(node_id(3 - i)) {
                    cx.close_session(session, CloseReason::Overloaded);
                }
            });
        }),
        3 if net.network().is_cut(addr(1), addr(2)) => net.network().heal_all(),
        3 => net.network().isolate(addr(2)),
        _ => net.network().cut_one_way(addr(i), addr(3 - i)),
    }
}

#[test]
fn a_subscriber_that_moves_between_sessions_gets_every_event_once() {
    net_sim::seeds!(30, |seed| {
        for (delivery, group) in
            [(StreamMode::ORDERED, ""), (StreamMode::RELIABLE, ""), (StreamMode::ORDERED, "group")]
        {
            let link = LinkConfig { jitter: Duration::from_millis(5), ..LinkConfig::default() };
            let mut net = star(seed, link, 2);
            let config = ChannelConfig { delivery, ..ChannelConfig::new("news").unwrap() };
            let channel = act(&mut net, P, |node, now| node.publisher(now, config));
            let options =
                SubscribeOptions { group: group.to_owned(), ..SubscribeOptions::default() };
            act(&mut net, SUBSCRIBER, |node, now| node.subscribe(now, "news", options));
            net.run_until(MINUTES, |net| net.host(SUBSCRIBER).programs[0].has_joined()).unwrap();
            let mut published = 0;
            for _ in 0..1 + net.rng().below(12) {
                for _ in 0..net.rng().below(60) {
                    let events = net.rng().below(4);
                    act(&mut net, P, |node, now| {
                        for _ in 0..events {
                            node.publish(now, channel, &[7; 300]);
                        }
                        node.work(now);
                    });
                    published += events;
                    let pause = Duration::from_micros(net.rng().below(3_000));
                    net.run_for(pause).unwrap();
                }
                let side = [(P, 1), (SUBSCRIBER, 2)][net.rng().below(2) as usize];
                disturb(&mut net, side);
                // Rarely as long as it takes a session to end by itself.
                let pause = [1, 10, 100, 1_000, 20_000][net.rng().below(5) as usize];
                let pause = Duration::from_millis(net.rng().below(pause));
                net.run_for(pause).unwrap();
                if net.rng().below(2) == 0 || pause > Duration::from_secs(5) {
                    net.network().heal_all();
                }
            }
            net.network().heal_all();
            let is_refused = |item: &Item| matches!(item, Item::Refused { .. });
            let items = &net.host(SUBSCRIBER).programs[0].items;
            assert!(!items.iter().any(is_refused), "{items:?}");
            if !group.is_empty() {
                let has_all = |net: &mut World<Node>| {
                    let sequences = net.host(SUBSCRIBER).programs[0].sequences();
                    sequences.into_iter().collect::<BTreeSet<_>>().len() as u64 >= published
                };
                net.run_until(MINUTES, has_all).unwrap();
                assert_eq!(net.host(SUBSCRIBER).programs[0].lost(), 0);
                check_repeats(net.host(SUBSCRIBER).programs.iter());
                continue;
            }
            let is_done =
                |net: &mut World<Node>| net.host(SUBSCRIBER).programs[0].accounted() >= published;
            net.run_until(MINUTES, is_done).unwrap();
            net.run_for(Duration::from_secs(1)).unwrap();
            let program = &net.host(SUBSCRIBER).programs[0];
            let mut sequences = program.sequences();
            if delivery == StreamMode::RELIABLE {
                sequences.sort_unstable();
            }
            assert_eq!((sequences, program.lost()), ((0..published).collect(), 0));
        }
    });
}

#[test]
fn a_publisher_never_takes_events_for_acknowledged_that_a_subscriber_lacks() {
    net_sim::seeds!(10, |seed| {
        let link = LinkConfig { jitter: Duration::from_millis(5), ..LinkConfig::default() };
        let mut net = star(seed, link, 2);
        let config = ChannelConfig::new("news").unwrap();
        let channel = act(&mut net, P, |node, now| node.publisher(now, config));
        let options = SubscribeOptions::default();
        act(&mut net, SUBSCRIBER, |node, now| node.subscribe(now, "news", options));
        net.run_until(MINUTES, |net| net.host(SUBSCRIBER).programs[0].has_joined()).unwrap();
        let mut published = 0;
        let mut missed = 0;
        for _ in 0..6 {
            for _ in 0..3 {
                let side = [(P, 1), (SUBSCRIBER, 2)][net.rng().below(2) as usize];
                disturb(&mut net, side);
                let pause = Duration::from_micros(net.rng().below(20_000));
                net.run_for(pause).unwrap();
            }
            let pause = Duration::from_secs(net.rng().below(40));
            net.run_for(pause).unwrap();
            net.network().heal_all();
            for _ in 0..net.rng().below(500) {
                act(&mut net, P, |node, now| {
                    node.publish(now, channel, b"event");
                    node.work(now);
                });
                published += 1;
                let pause = Duration::from_micros(net.rng().below(4_000));
                net.run_for(pause).unwrap();
                missed += take_missed(&mut net, channel);
                let told = unacknowledged(&net, channel) + missed;
                let node = net.host(SUBSCRIBER);
                let standing =
                    node.mesh.get(node.channels).subscription_status(node.programs[0].id);
                let lacking = published - node.programs[0].accounted();
                // Events that come before the answer to the subscription wait for it in the subscriber's node.
                let is_told = told >= lacking || standing.joined == 0;
                assert!(is_told, "{lacking} events are missing, the publisher says {told}");
            }
        }
        net.run_until(MINUTES, |net| net.host(SUBSCRIBER).programs[0].accounted() == published)
            .unwrap();
        assert_eq!((missed, net.host(SUBSCRIBER).programs[0].lost()), (0, 0));
    });
}

#[test]
fn a_subscriber_gets_the_rest_of_a_channel_that_closed_while_it_moved() {
    net_sim::seeds!(20, |seed| {
        let mut net = star(seed, LinkConfig::with_latency(Duration::from_millis(5)), 2);
        let config = || ChannelConfig::new("news").unwrap();
        let channel = act(&mut net, P, |node, now| node.publisher(now, config()));
        let pattern = if seed % 2 == 0 { "news" } else { "news/" };
        let name = if seed % 2 == 0 { "news" } else { "news/late" };
        let options = SubscribeOptions::default();
        act(&mut net, SUBSCRIBER, |node, now| node.subscribe(now, pattern, options));
        let channel = match seed % 2 {
            0 => channel,
            _ => act(&mut net, P, |n, now| n.publisher(now, ChannelConfig::new(name).unwrap())),
        };
        net.run_until(MINUTES, |net| net.host(SUBSCRIBER).programs[0].has_joined()).unwrap();
        for _ in 0..100 {
            act(&mut net, P, |node, now| {
                node.publish(now, channel, &[7; 300]);
                node.work(now);
            });
            net.run_for(Duration::from_micros(100)).unwrap();
        }
        let is_reopened = net.rng().below(2) == 0;
        act(&mut net, P, |node, now| {
            node.with(now, |channels, _| channels.unregister(channel));
            if is_reopened {
                node.publisher(now, ChannelConfig::new(name).unwrap());
            }
        });
        let pause = Duration::from_micros(net.rng().below(10_000));
        net.run_for(pause).unwrap();
        let side = [(P, 2), (SUBSCRIBER, 1)][net.rng().below(2) as usize];
        act(&mut net, side.0, |node, now| {
            node.with(now, |_, cx| {
                let session = cx.live_session(node_id(side.1)).unwrap();
                cx.close_session(session, CloseReason::Overloaded);
            });
        });
        let has_ended = |net: &mut World<Node>| {
            let items = &net.host(SUBSCRIBER).programs[0].items;
            items.iter().any(|item| matches!(item, Item::Left { reason: None, .. }))
        };
        net.run_until(MINUTES, has_ended).unwrap();
        let program = &net.host(SUBSCRIBER).programs[0];
        assert_eq!((program.sequences(), program.lost()), ((0..100).collect(), 0));
    });
}
