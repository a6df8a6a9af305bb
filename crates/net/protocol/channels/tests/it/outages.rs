//! Sessions, nodes and publishers that go and return.

use std::collections::BTreeSet;
use std::time::Duration;

use net_channels::limits::{CHANNEL_OFFLINE_RETENTION, MAX_CHANNELS_PER_PEER};
use net_channels::{ChannelConfig, Item, SubscribeOptions};
use net_mesh_core::StreamMode;
use net_sim::{HostId, LinkConfig, World};
use net_types::limits::MAX_CHANNEL_EVENT_BYTES;
use net_types::{ChannelHash, PeerAddr};

use crate::node::{Node, P, act, addr, entity, star};

const SUBSCRIBER: HostId = HostId(1);
const MINUTES: Duration = Duration::from_secs(120);

fn program(net: &World<Node>) -> &crate::node::Program {
    &net.host(SUBSCRIBER).programs[0]
}

#[test]
fn a_subscriber_that_was_cut_off_returns_by_itself_and_hears_what_it_missed() {
    net_sim::seeds!(6, |seed| {
        let link = LinkConfig::with_latency(Duration::from_millis(5));
        let mut net = star(seed, link, 2);
        let config = ChannelConfig::new("news").unwrap();
        let channel = act(&mut net, P, |node, now| node.publisher(now, config));
        act(&mut net, SUBSCRIBER, |n, now| n.subscribe(now, "news", SubscribeOptions::default()));
        net.run_until(MINUTES, |net| program(net).has_joined()).unwrap();
        let mut published = 0;
        let mut publish_for = |net: &mut World<Node>, time: Duration| {
            for _ in 0..time.as_millis() / 250 {
                published += 1;
                act(net, P, |node, now| {
                    node.publish(now, channel, b"event");
                    node.work(now);
                });
                net.run_for(Duration::from_millis(250)).unwrap();
            }
            published
        };
        publish_for(&mut net, Duration::from_secs(1));
        // Long enough for the session to end at both sides, or not.
        let time = Duration::from_secs(net.rng().below(300));
        net.network().isolate(addr(2));
        publish_for(&mut net, time);
        net.network().rejoin(addr(2));
        let published = publish_for(&mut net, MINUTES);
        net.run_until(MINUTES, |net| program(net).accounted() == published).unwrap();
        assert_eq!(program(&net).sequences(), Vec::from_iter(0..published));
    });
}

#[test]
fn events_are_unacknowledged_until_a_subscriber_that_was_cut_off_has_them_or_is_given_up() {
    let mut net = star(1, LinkConfig::with_latency(Duration::from_millis(5)), 2);
    let config = ChannelConfig::new("news").unwrap();
    let channel = act(&mut net, P, |node, now| node.publisher(now, config));
    act(&mut net, SUBSCRIBER, |n, now| n.subscribe(now, "news", SubscribeOptions::default()));
    net.run_until(MINUTES, |net| program(net).has_joined()).unwrap();
    let publish = |net: &mut World<Node>| {
        for _ in 0..10 {
            act(net, P, |node, now| {
                node.publish(now, channel, b"short");
                node.work(now);
            });
        }
    };
    let unacknowledged = |net: &World<Node>| unacknowledged(net, channel);
    publish(&mut net);
    assert_eq!(unacknowledged(&net), 10);
    net.run_until(MINUTES, |net| unacknowledged(net) == 0).unwrap();
    net.network().isolate(addr(2));
    publish(&mut net);
    for seconds in [1, 30] {
        net.run_for(Duration::from_secs(seconds)).unwrap();
        assert_eq!(unacknowledged(&net), 10, "after {seconds} s");
    }
    net.network().rejoin(addr(2));
    net.run_until(MINUTES, |net| unacknowledged(net) == 0).unwrap();
    assert_eq!(program(&net).accounted(), 20);
    net.network().isolate(addr(2));
    publish(&mut net);
    net.run_for(CHANNEL_OFFLINE_RETENTION + MINUTES).unwrap();
    assert_eq!(unacknowledged(&net), 0, "a subscriber that is gone for good is not waited for");
    assert_eq!(take_missed(&mut net, channel), 10);
}

pub(crate) fn take_missed(net: &mut World<Node>, channel: ChannelHash) -> u64 {
    act(net, P, |node, now| node.with(now, |channels, _| channels.take_missed(channel)))
}

pub(crate) fn unacknowledged(net: &World<Node>, channel: ChannelHash) -> u64 {
    let node = net.host(P);
    let left = |session, id| node.mesh.endpoint().undelivered_on(session, id).bytes;
    node.mesh.get(node.channels).unacknowledged(channel, left)
}

/// Publishes `count` events, one in each `pause`.
fn publish(net: &mut World<Node>, channel: ChannelHash, event: &[u8], count: u64, pause: Duration) {
    for _ in 0..count {
        act(net, P, |node, now| {
            node.publish(now, channel, event);
            node.work(now);
        });
        net.run_for(pause).unwrap();
    }
}

/// A publisher of `news`, and a subscriber beside it.
fn news(seed: u64, delivery: StreamMode) -> (World<Node>, ChannelHash) {
    let mut net = star(seed, LinkConfig::with_latency(Duration::from_millis(5)), 2);
    let config = ChannelConfig { delivery, ..ChannelConfig::new("news").unwrap() };
    let channel = act(&mut net, P, |node, now| node.publisher(now, config));
    act(&mut net, SUBSCRIBER, |n, now| n.subscribe(now, "news", SubscribeOptions::default()));
    net.run_until(MINUTES, |net| program(net).has_joined()).unwrap();
    (net, channel)
}

#[test]
fn outages_of_minutes_lose_nothing_however_many_there_are() {
    net_sim::seeds!(8, |seed| {
        let delivery = [StreamMode::ORDERED, StreamMode::RELIABLE][seed as usize % 2];
        let (mut net, channel) = news(seed, delivery);
        let pause = Duration::from_millis(500);
        let mut published = 0;
        for _ in 0..5 {
            // The subscriber may be cut off again before it has everything.
            for (is_cut, most) in [(true, 700), (false, 140)] {
                let count = 1 + net.rng().below(most);
                // Outages add up if no retry falls between them, and a channel waits only for so long.
                let absence = pause * (published + count - program(&net).accounted()) as u32;
                if is_cut && absence + MINUTES > CHANNEL_OFFLINE_RETENTION {
                    net.run_until(MINUTES, |net| program(net).accounted() == published).unwrap();
                }
                if is_cut {
                    net.network().isolate(addr(2));
                } else {
                    net.network().rejoin(addr(2));
                }
                publish(&mut net, channel, b"event", count, pause);
                published += count;
            }
        }
        net.run_until(MINUTES, |net| program(net).accounted() == published).unwrap();
        let mut sequences = program(&net).sequences();
        sequences.sort_unstable();
        assert_eq!(sequences, Vec::from_iter(0..published));
        net.run_until(MINUTES, |net| unacknowledged(net, channel) == 0).unwrap();
        assert_eq!(take_missed(&mut net, channel), 0);
    });
}

#[test]
fn both_sides_count_the_same_events_that_an_outage_was_too_long_for() {
    let slow = Duration::from_secs(1);
    let quick = Duration::from_millis(5);
    // More than the channel keeps, and longer than it waits.
    for (event, count, pause) in [(vec![7; 20_000], 1_000, quick), (vec![7; 10], 800, slow)] {
        net_sim::seeds!(4, |seed| {
            let (mut net, channel) = news(seed, StreamMode::ORDERED);
            publish(&mut net, channel, b"before", 10, quick);
            let mut published = 10;
            for _ in 0..2 {
                // A publisher cannot know of events that arrived without an acknowledgement.
                net.run_until(MINUTES, |net| unacknowledged(net, channel) == 0).unwrap();
                net.network().isolate(addr(2));
                publish(&mut net, channel, &event, count, pause);
                net.run_for(Duration::from_secs(20)).unwrap();
                net.network().rejoin(addr(2));
                publish(&mut net, channel, b"after", 10, quick);
                published += count + 10;
                let is_done = |net: &mut World<Node>| {
                    program(net).accounted() == published && unacknowledged(net, channel) == 0
                };
                net.run_until(MINUTES, is_done).unwrap();
            }
            let lost = program(&net).lost();
            assert!(lost > 0 && lost < published);
            assert_eq!(take_missed(&mut net, channel), lost);
        });
    }
}

#[test]
fn a_subscriber_that_is_too_slow_is_not_forgotten_by_the_count() {
    let (mut net, channel) = news(1, StreamMode::ORDERED);
    net.host_mut(SUBSCRIBER).programs[0].is_resting = true;
    publish(&mut net, channel, &[7; 50_000], 400, Duration::from_millis(1));
    act(&mut net, SUBSCRIBER, |node, now| {
        node.programs[0].is_resting = false;
        node.work(now);
    });
    net.run_until(MINUTES, |net| program(net).accounted() == 400).unwrap();
    let lost = program(&net).lost();
    assert!(lost > 0);
    assert_eq!(take_missed(&mut net, channel), lost);
}

#[test]
fn a_publisher_waits_for_its_only_subscriber_while_that_is_cut_off() {
    let (mut net, channel) = news(1, StreamMode::ORDERED);
    net.network().isolate(addr(2));
    net.run_for(MINUTES).unwrap();
    let backlog = |net: &World<Node>| {
        let node = net.host(P);
        node.mesh.get(node.channels).backlog(channel)
    };
    assert_eq!(backlog(&net), 0);
    publish(&mut net, channel, &[7; 10_000], 100, Duration::ZERO);
    assert!(backlog(&net) >= 1_000_000, "{}", backlog(&net));
    net.network().rejoin(addr(2));
    net.run_until(MINUTES, |net| program(net).accounted() == 100).unwrap();
    assert_eq!((backlog(&net), program(&net).lost()), (0, 0));
}

#[test]
fn a_publisher_does_not_wait_for_a_subscription_that_ended_while_it_was_cut_off() {
    net_sim::seeds!(20, |seed| {
        let (mut net, channel) = news(seed, StreamMode::ORDERED);
        // This one keeps the nodes in touch.
        act(&mut net, SUBSCRIBER, |n, now| n.subscribe(now, "news", SubscribeOptions::default()));
        net.run_until(MINUTES, |net| net.host(SUBSCRIBER).programs[1].has_joined()).unwrap();
        net.network().isolate(addr(2));
        publish(&mut net, channel, b"event", 10, Duration::ZERO);
        // The nodes may notice the outage before that, after it or never.
        let pause = Duration::from_secs(net.rng().below(60));
        net.run_for(pause).unwrap();
        act(&mut net, SUBSCRIBER, |node, now| {
            let id = node.programs[0].id;
            node.with(now, |channels, cx| drop(channels.unsubscribe(cx, id)));
        });
        let pause = Duration::from_secs(net.rng().below(60));
        net.run_for(pause).unwrap();
        assert_eq!(unacknowledged(&net, channel), 10);
        net.network().rejoin(addr(2));
        net.run_until(MINUTES, |net| unacknowledged(net, channel) == 0).unwrap();
        assert_eq!(net.host(SUBSCRIBER).programs[1].sequences(), Vec::from_iter(0..10));
        assert_eq!(take_missed(&mut net, channel), 0);
    });
}

#[test]
fn what_killed_members_of_a_group_had_not_read_reaches_the_others_or_is_counted() {
    net_sim::seeds!(10, |seed| {
        let mut net = star(seed, LinkConfig::with_latency(Duration::from_millis(5)), 4);
        let config = ChannelConfig::new("jobs").unwrap();
        let channel = act(&mut net, P, |node, now| node.publisher(now, config));
        for i in 1..4 {
            let group = "workers".to_owned();
            let options = SubscribeOptions { group, ..SubscribeOptions::default() };
            act(&mut net, HostId(i), |node, now| node.subscribe(now, "jobs", options));
            net.run_until(MINUTES, |net| net.host(HostId(i)).programs[0].has_joined()).unwrap();
        }
        let read = |net: &World<Node>| -> BTreeSet<u64> {
            (1..4).flat_map(|i| net.host(HostId(i)).programs[0].sequences()).collect()
        };
        let pause = Duration::from_millis(10);
        publish(&mut net, channel, b"job", 100, pause);
        net.run_until(MINUTES, |net| unacknowledged(net, channel) == 0).unwrap();
        net.network().isolate(addr(3));
        publish(&mut net, channel, b"job", 100, pause);
        net.run_for(Duration::from_secs(1)).unwrap();
        let missing = 200 - read(&net).len() as u64;
        assert!(missing > 20);
        assert_eq!(unacknowledged(&net, channel), missing);
        let is_done = |net: &mut World<Node>| unacknowledged(net, channel) == 0;
        net.run_until(MINUTES, is_done).unwrap();
        assert_eq!(read(&net).len(), 200);
        // What they have read is known by then.
        net.run_for(Duration::from_secs(1)).unwrap();
        // No one is left, until one returns or is given up.
        (1..4).for_each(|i| net.network().isolate(addr(i + 1)));
        publish(&mut net, channel, b"job", 100, pause);
        net.run_for(MINUTES).unwrap();
        assert_eq!(unacknowledged(&net, channel), 100);
        if seed % 2 == 0 {
            net.network().rejoin(addr(2));
            net.run_until(MINUTES, |net| read(net).len() == 300).unwrap();
            net.run_until(MINUTES, |net| unacknowledged(net, channel) == 0).unwrap();
            assert_eq!(take_missed(&mut net, channel), 0);
        } else {
            net.run_for(CHANNEL_OFFLINE_RETENTION).unwrap();
            assert_eq!((unacknowledged(&net, channel), take_missed(&mut net, channel)), (0, 100));
        }
    });
}

#[test]
fn a_group_that_was_offline_is_told_of_events_that_found_no_memory() {
    let mut net = star(1, LinkConfig::with_latency(Duration::from_millis(5)), 2);
    // So many that none keeps an event of this size when memory is short.
    let names = (0..20).map(|i| ChannelConfig::new(&format!("jobs/{i}")).unwrap());
    let channels: Vec<ChannelHash> =
        names.map(|config| act(&mut net, P, |node, now| node.publisher(now, config))).collect();
    let options = SubscribeOptions { group: "workers".to_owned(), ..Default::default() };
    act(&mut net, SUBSCRIBER, |node, now| node.subscribe(now, "jobs/", options));
    let joined = |net: &World<Node>| {
        program(net).items.iter().filter(|item| matches!(item, Item::Joined { .. })).count()
    };
    net.run_until(MINUTES, |net| joined(net) == 20).unwrap();
    net.network().isolate(addr(2));
    net.run_for(MINUTES).unwrap();
    let kept = |net: &World<Node>| net.host(P).mesh.get(net.host(P).channels).kept_bytes();
    let event = vec![7; MAX_CHANNEL_EVENT_BYTES];
    let mut lost = 0;
    while lost == 0 || kept(&net) > 0 {
        publish(&mut net, channels[lost % 20], &event, 1, Duration::ZERO);
        lost += 1;
    }
    net.network().rejoin(addr(2));
    net.run_until(MINUTES, |net| joined(net) == 40).unwrap();
    channels.iter().for_each(|channel| publish(&mut net, *channel, b"job", 1, Duration::ZERO));
    net.run_until(MINUTES, |net| program(net).sequences().len() == 20).unwrap();
    assert_eq!(program(&net).lost(), lost as u64);
    let missed = channels.iter().map(|channel| take_missed(&mut net, *channel)).sum::<u64>();
    assert_eq!(missed, lost as u64);
}

#[test]
fn a_second_after_a_full_link_is_free_again_nothing_is_dropped() {
    let link = LinkConfig::with_latency(Duration::from_millis(5));
    let mut net = star(1, link, 2);
    let config = ChannelConfig::new("news").unwrap();
    let channel = act(&mut net, P, |node, now| node.publisher(now, config));
    act(&mut net, SUBSCRIBER, |n, now| n.subscribe(now, "news", SubscribeOptions::default()));
    net.run_until(MINUTES, |net| program(net).has_joined()).unwrap();
    // 2 MB/s.
    let publish_for = |net: &mut World<Node>, time: Duration| {
        let mut refused = 0;
        for _ in 0..time.as_millis() / 10 {
            refused += act(net, P, |node, now| {
                let published = node.publish(now, channel, &[7; 20_000]);
                node.work(now);
                published.refused
            });
            net.run_for(Duration::from_millis(10)).unwrap();
        }
        refused
    };
    assert_eq!(publish_for(&mut net, Duration::from_secs(1)), 0);
    net.network().set_default_link(LinkConfig { loss_ppm: net_sim::PPM, ..link });
    assert!(publish_for(&mut net, Duration::from_secs(10)) > 0);
    net.network().set_default_link(link);
    publish_for(&mut net, Duration::from_secs(1));
    assert_eq!(publish_for(&mut net, Duration::from_secs(5)), 0);
    net.run_until(MINUTES, |net| program(net).accounted() == 1_700).unwrap();
    assert!(program(&net).lost() < 1_200, "{}", program(&net).lost());
}

#[test]
fn a_publisher_that_starts_again_is_found_again() {
    let mut net = star(1, LinkConfig::with_latency(Duration::from_millis(5)), 2);
    let config = || ChannelConfig::new("news").unwrap();
    act(&mut net, P, |node, now| node.publisher(now, config()));
    act(&mut net, SUBSCRIBER, |n, now| n.subscribe(now, "news", SubscribeOptions::default()));
    net.run_until(MINUTES, |net| program(net).has_joined()).unwrap();
    net.crash(P);
    net.run_for(Duration::from_secs(40)).unwrap();
    let now = net.now();
    net.restart(P, Node::new(now, 1));
    let channel = act(&mut net, P, |node, now| node.publisher(now, config()));
    let joined = |net: &mut World<Node>| {
        program(net).items.iter().filter(|item| matches!(item, Item::Joined { .. })).count() == 2
    };
    net.run_until(MINUTES, joined).unwrap();
    act(&mut net, P, |node, now| {
        node.publish(now, channel, b"event");
        node.work(now);
    });
    net.run_until(MINUTES, |net| program(net).sequences() == [0]).unwrap();
    assert_eq!(program(&net).lost(), 0, "the events of another start are not compared");
}

#[test]
fn a_subscriber_resumes_however_many_other_channels_it_lost_before() {
    let mut net = star(1, LinkConfig::with_latency(Duration::from_millis(5)), 2);
    let open = |net: &mut World<Node>, name: &str| {
        act(net, P, |node, now| node.publisher(now, ChannelConfig::new(name).unwrap()))
    };
    for i in 0..MAX_CHANNELS_PER_PEER {
        open(&mut net, &format!("news/{i}"));
    }
    act(&mut net, SUBSCRIBER, |n, now| n.subscribe(now, "news/", SubscribeOptions::default()));
    let joined = |net: &World<Node>| {
        program(net).items.iter().filter(|item| matches!(item, Item::Joined { .. })).count()
    };
    net.run_until(MINUTES, |net| joined(net) == MAX_CHANNELS_PER_PEER).unwrap();
    net.crash(P);
    net.run_for(Duration::from_secs(40)).unwrap();
    let now = net.now();
    net.restart(P, Node::new(now, 1));
    let channel = open(&mut net, "news/late");
    net.run_until(MINUTES, |net| joined(net) == MAX_CHANNELS_PER_PEER + 1).unwrap();
    net.network().isolate(addr(2));
    publish(&mut net, channel, b"event", 10, Duration::ZERO);
    net.run_for(MINUTES).unwrap();
    net.network().rejoin(addr(2));
    net.run_until(MINUTES, |net| program(net).sequences().len() == 10).unwrap();
}

#[test]
fn a_channel_that_closes_delivers_what_was_published_and_may_open_again() {
    let mut net = star(1, LinkConfig::with_latency(Duration::from_millis(5)), 2);
    let config = || ChannelConfig::new("news").unwrap();
    let mut channel = act(&mut net, P, |node, now| node.publisher(now, config()));
    act(&mut net, SUBSCRIBER, |n, now| n.subscribe(now, "news", SubscribeOptions::default()));
    for round in 1..=3 {
        let count = |net: &World<Node>, is_meant: fn(&Item) -> bool| {
            program(net).items.iter().filter(|item| is_meant(item)).count()
        };
        let has_joined =
            |net: &mut World<Node>| count(net, |item| matches!(item, Item::Joined { .. })) == round;
        net.run_until(MINUTES, has_joined).unwrap();
        channel = act(&mut net, P, |node, now| {
            node.publish(now, channel, b"last words");
            node.with(now, |channels, _| channels.unregister(channel));
            // Once at once, once after the subscriber has heard of the end.
            if round == 1 { node.publisher(now, config()) } else { channel }
        });
        let has_left = |net: &mut World<Node>| {
            count(net, |item| matches!(item, Item::Left { reason: None, .. })) == round
                && count(net, |item| matches!(item, Item::Event { .. })) == round
        };
        net.run_until(MINUTES, has_left).unwrap();
        if round == 2 {
            net.run_for(Duration::from_secs(5)).unwrap();
            channel = act(&mut net, P, |node, now| node.publisher(now, config()));
        }
    }
}

#[test]
fn a_subscriber_that_was_cut_off_gets_the_last_events_of_a_channel_that_closed() {
    let (mut net, channel) = news(1, StreamMode::ORDERED);
    publish(&mut net, channel, b"event", 10, Duration::from_millis(10));
    net.network().isolate(addr(2));
    publish(&mut net, channel, b"last words", 10, Duration::ZERO);
    act(&mut net, P, |node, now| node.with(now, |channels, _| channels.unregister(channel)));
    net.run_for(MINUTES).unwrap();
    net.network().rejoin(addr(2));
    let has_ended = |net: &mut World<Node>| {
        program(net).items.iter().any(|item| matches!(item, Item::Left { reason: None, .. }))
    };
    net.run_until(MINUTES, has_ended).unwrap();
    assert_eq!((program(&net).sequences(), program(&net).lost()), (Vec::from_iter(0..20), 0));
}

#[test]
fn a_prefix_brings_the_rest_of_a_closed_channel_and_the_one_that_was_opened_in_its_place() {
    let mut net = star(1, LinkConfig::with_latency(Duration::from_millis(5)), 2);
    let open = |net: &mut World<Node>, name| {
        act(net, P, |node, now| node.publisher(now, ChannelConfig::new(name).unwrap()))
    };
    let channel = open(&mut net, "news/a");
    open(&mut net, "news/b");
    act(&mut net, SUBSCRIBER, |n, now| n.subscribe(now, "news/", SubscribeOptions::default()));
    let joined = |net: &World<Node>| {
        program(net).items.iter().filter(|item| matches!(item, Item::Joined { .. })).count()
    };
    net.run_until(MINUTES, |net| joined(net) == 2).unwrap();
    net.network().isolate(addr(2));
    publish(&mut net, channel, b"last words", 10, Duration::ZERO);
    net.run_for(MINUTES).unwrap();
    act(&mut net, P, |node, now| node.with(now, |channels, _| channels.unregister(channel)));
    open(&mut net, "news/a");
    net.network().rejoin(addr(2));
    // Both of them, and the other channel.
    net.run_until(MINUTES, |net| joined(net) == 5).unwrap();
    publish(&mut net, channel, b"first words", 5, Duration::ZERO);
    net.run_until(MINUTES, |net| program(net).sequences().len() == 15).unwrap();
    assert_eq!(program(&net).sequences(), Vec::from_iter((0..10).chain(0..5)));
}

#[test]
fn nodes_that_dial_each_other_at_once_miss_nothing_unsaid() {
    net_sim::seeds!(10, |seed| {
        let link = LinkConfig { jitter: Duration::from_millis(5), ..LinkConfig::default() };
        let mut net = World::new(seed, link);
        let nodes = [(P, 1u8), (SUBSCRIBER, 2)];
        for (_, i) in nodes {
            net.add_host(addr(i), Node::new(net.now(), i));
        }
        let mut channels = Vec::new();
        for (id, i) in nodes {
            channels.push(act(&mut net, id, |node, now| {
                let other = PeerAddr::direct(entity(3 - i), addr(3 - i));
                node.mesh.endpoint_mut().add_peer(other.clone()).unwrap();
                node.mesh.endpoint_mut().dial(now, &other).unwrap();
                node.subscribe(now, "talk", SubscribeOptions::default());
                node.publisher(now, ChannelConfig::new("talk").unwrap())
            }));
        }
        // Each hears itself and the other.
        for _ in 0..500 {
            for ((id, _), channel) in nodes.into_iter().zip(&channels) {
                act(&mut net, id, |node, now| {
                    node.publish(now, *channel, b"word");
                    node.work(now);
                });
            }
            net.run_for(Duration::from_millis(2)).unwrap();
        }
        net.run_for(Duration::from_secs(3)).unwrap();
        for (id, i) in nodes {
            for publisher in [entity(i), entity(3 - i)] {
                let of = |item: &Item| match item {
                    Item::Event { publisher: by, sequence, .. } if *by == publisher => {
                        Some(*sequence)
                    }
                    _ => None,
                };
                let items = &net.host(id).programs[0].items;
                let sequences: Vec<u64> = items.iter().filter_map(of).collect();
                let lost = items.iter().map(|item| match item {
                    Item::Lost { publisher: by, count } if *by == publisher => *count,
                    _ => 0,
                });
                let first = sequences[0];
                assert!(sequences.windows(2).all(|pair| pair[0] < pair[1]), "{sequences:?}");
                assert_eq!(first + sequences.len() as u64 + lost.sum::<u64>(), 500);
            }
        }
    });
}
