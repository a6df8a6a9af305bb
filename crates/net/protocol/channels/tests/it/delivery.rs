//! Who gets which events.

use std::collections::BTreeSet;
use std::time::Duration;

use net_channels::limits::{
    CHANNEL_HANDOVER_BYTES, MAX_ANNOUNCED_CHANNELS, MAX_CHANNEL_HISTORIES_BYTES,
};
use net_channels::{ChannelConfig, Item, SubscribeOptions};
use net_mesh_core::StreamMode;
use net_sim::{HostId, LinkConfig, World};

use crate::node::{Node, P, act, addr, check_repeats, star};

const SECONDS: Duration = Duration::from_secs(30);
const MILLISECOND: Duration = Duration::from_millis(1);

fn link() -> LinkConfig {
    LinkConfig::with_latency(Duration::from_millis(5))
}

fn subscribe(net: &mut World<Node>, id: HostId, pattern: &str, group: &str) -> usize {
    let options = SubscribeOptions { group: group.to_owned(), ..SubscribeOptions::default() };
    let program = act(net, id, |node, now| node.subscribe(now, pattern, options));
    net.run_until(SECONDS, |net| net.host(id).programs[program].has_joined()).unwrap();
    program
}

#[test]
fn each_event_goes_to_one_member_of_a_group_and_to_everyone_else() {
    let mut net = star(1, link(), 4);
    let channel = act(&mut net, P, |n, now| n.publisher(now, ChannelConfig::new("jobs").unwrap()));
    for i in 1..3 {
        subscribe(&mut net, HostId(i), "jobs", "workers");
    }
    subscribe(&mut net, HostId(3), "jobs", "");
    // Half of them at once, the others one after the other.
    for i in 0..100u8 {
        act(&mut net, P, |node, now| {
            assert_eq!(node.publish(now, channel, &[i]).subscribers, 2);
            if i >= 50 {
                node.work(now);
            }
        });
    }
    let sequences = |net: &World<Node>, i| net.host(HostId(i)).programs[0].sequences();
    net.run_until(SECONDS, |net| {
        sequences(net, 1).len() + sequences(net, 2).len() == 100 && sequences(net, 3).len() == 100
    })
    .unwrap();
    let shares = [sequences(&net, 1), sequences(&net, 2)];
    assert_eq!(shares.concat().into_iter().collect::<BTreeSet<_>>(), (0..100).collect());
    assert!(shares.iter().all(|share| share.len().abs_diff(50) <= 1), "{shares:?}");
    assert_eq!(sequences(&net, 3), Vec::from_iter(0..100));
}

#[test]
fn a_group_gets_everything_though_its_members_come_and_go() {
    net_sim::seeds!(4, |seed| {
        let mut net = star(seed, link(), 5);
        let delivery = if seed % 2 == 0 { StreamMode::ORDERED } else { StreamMode::RELIABLE };
        let config = ChannelConfig { delivery, ..ChannelConfig::new("jobs").unwrap() };
        let channel = act(&mut net, P, |node, now| node.publisher(now, config));
        for i in 1..5 {
            subscribe(&mut net, HostId(i), "jobs", "workers");
        }
        let mut published = 0;
        for _ in 0..10 {
            for _ in 0..100 {
                act(&mut net, P, |node, now| {
                    for _ in 0..3 {
                        node.publish(now, channel, &[7; 500]);
                    }
                    node.work(now);
                });
                published += 3;
                net.run_for(MILLISECOND).unwrap();
            }
            let id = HostId(1 + net.rng().below(4) as usize);
            let last = net.host(id).programs.len() - 1;
            match net.rng().below(4) {
                // It stops reading, or reads again, or leaves and comes back.
                0 => net.host_mut(id).programs[last].is_resting = true,
                1 => net.host_mut(id).programs[last].is_resting = false,
                _ => {
                    act(&mut net, id, |node, now| {
                        let program = node.programs[last].id;
                        node.programs[last].is_resting = true;
                        node.with(now, |channels, cx| channels.unsubscribe(cx, program));
                        node.work(now);
                    });
                    subscribe(&mut net, id, "jobs", "workers");
                }
            }
        }
        for i in 1..5 {
            act(&mut net, HostId(i), |node, now| {
                let last = node.programs.len() - 1;
                node.programs[last].is_resting = false;
                node.work(now);
            });
        }
        let programs = |net: &World<Node>| -> BTreeSet<u64> {
            let hosts = (1..5).flat_map(|i| &net.host(HostId(i)).programs);
            hosts.flat_map(|program| program.sequences()).collect()
        };
        net.run_until(SECONDS, |net| programs(net).len() == published).unwrap();
        check_repeats((1..5).flat_map(|i| &net.host(HostId(i)).programs));
        let counts = act(&mut net, P, |n, _| n.mesh.get(n.channels).counts());
        assert!(counts.group_redelivered > 0);
    });
}

#[test]
fn what_a_member_lacked_when_it_vanished_is_for_the_others_in_whatever_order_it_got_the_rest() {
    net_sim::seeds!(10, |seed| {
        let lossy = LinkConfig { loss_ppm: 300_000, ..link() };
        let mut net = star(seed, lossy, 3);
        let delivery = StreamMode::RELIABLE;
        let config = ChannelConfig { delivery, ..ChannelConfig::new("jobs").unwrap() };
        let channel = act(&mut net, P, |node, now| node.publisher(now, config));
        for i in 1..3 {
            subscribe(&mut net, HostId(i), "jobs", "workers");
        }
        for _ in 0..300 {
            act(&mut net, P, |node, now| {
                node.publish(now, channel, &[7; 500]);
                node.work(now);
            });
            net.run_for(MILLISECOND).unwrap();
        }
        net.network().isolate(addr(2));
        let read = |net: &World<Node>| -> BTreeSet<u64> {
            (1..3).flat_map(|i| net.host(HostId(i)).programs[0].sequences()).collect()
        };
        net.run_for(SECONDS * 2).unwrap();
        let missing: Vec<u64> = (0..300).filter(|event| !read(&net).contains(event)).collect();
        assert!(missing.is_empty(), "{missing:?}");
    });
}

#[test]
fn members_of_groups_that_do_not_read_take_no_more_than_histories_may() {
    let mut net = star(1, link(), 1);
    let mut channel = |name: &str| {
        let config = ChannelConfig::new(name).unwrap();
        act(&mut net, P, |node, now| node.publisher(now, config))
    };
    let jobs = channel("jobs");
    let members = 24;
    for _ in 0..members {
        let program = subscribe(&mut net, P, "jobs", "workers");
        net.host_mut(P).programs[program].is_resting = true;
    }
    let published = 100;
    for _ in 0..published {
        act(&mut net, P, |node, now| {
            node.publish(now, jobs, &[7; 1 << 20]);
            node.work(now);
        });
    }
    let kept = act(&mut net, P, |n, _| n.mesh.get(n.channels).kept_bytes());
    assert!(kept <= MAX_CHANNEL_HISTORIES_BYTES, "{kept} bytes");
    // One that leaves says nothing of what was forgotten: the others hear how much that may be.
    act(&mut net, P, |node, now| {
        for i in 0..members {
            node.programs[i].is_resting = i + 1 < members;
        }
        for i in 0..members - 1 {
            let program = node.programs[i].id;
            node.with(now, |channels, cx| channels.unsubscribe(cx, program));
        }
    });
    net.run_for(SECONDS).unwrap();
    let last = &net.host(P).programs[members - 1];
    assert!(last.lost() > 0);
    assert_eq!(last.accounted(), published);
}

#[test]
fn a_subscriber_that_rests_costs_the_others_nothing_and_is_told_what_it_lost() {
    let mut net = star(2, link(), 5);
    let channel = act(&mut net, P, |n, now| n.publisher(now, ChannelConfig::new("bulk").unwrap()));
    for i in 1..5 {
        subscribe(&mut net, HostId(i), "bulk", "");
    }
    net.host_mut(HostId(1)).programs[0].is_resting = true;
    let count = 400;
    let event = [7; 50_000];
    let mut refused = 0;
    for _ in 0..count {
        refused = act(&mut net, P, |node, now| node.publish(now, channel, &event).refused);
        act(&mut net, P, |node, now| node.work(now));
        net.run_for(MILLISECOND).unwrap();
    }
    assert_eq!(refused, 1);
    let all = Vec::from_iter(0..count);
    let has_all =
        |net: &mut World<Node>| (2..5).all(|i| net.host(HostId(i)).programs[0].sequences() == all);
    net.run_until(Duration::from_millis(500), has_all).unwrap();
    let waiting = act(&mut net, P, |n, _| n.mesh.get(n.channels).waiting_bytes());
    assert!(waiting <= 8 << 20, "{waiting} bytes");
    // It reads again, and gets what the queue still has.
    act(&mut net, HostId(1), |node, now| {
        node.programs[0].is_resting = false;
        node.work(now);
    });
    let is_accounted = |net: &mut World<Node>| net.host(HostId(1)).programs[0].accounted() == count;
    net.run_until(SECONDS, is_accounted).unwrap();
    let counts = act(&mut net, P, |n, _| n.mesh.get(n.channels).counts());
    let lost = counts.slow_consumer;
    assert!(lost > 60, "{lost}");
    assert_eq!(net.host(HostId(1)).programs[0].lost(), lost);
}

#[test]
fn a_reader_that_rests_on_one_channel_gets_the_events_of_another() {
    for delivery in [StreamMode::ORDERED, StreamMode::RELIABLE, StreamMode::FIRE_AND_FORGET] {
        let mut net = star(3, link(), 2);
        let [full, free] = ["full", "free"].map(|name| {
            let config = ChannelConfig { delivery, ..ChannelConfig::new(name).unwrap() };
            act(&mut net, P, |node, now| node.publisher(now, config))
        });
        let resting = subscribe(&mut net, HostId(1), "full", "");
        let reading = subscribe(&mut net, HostId(1), "free", "");
        net.host_mut(HostId(1)).programs[resting].is_resting = true;
        for _ in 0..400 {
            act(&mut net, P, |node, now| {
                node.publish(now, full, &[1; 30_000]);
                node.work(now);
            });
            net.run_for(MILLISECOND).unwrap();
        }
        act(&mut net, P, |node, now| {
            node.publish(now, free, b"now");
            node.work(now);
        });
        let has_come =
            |net: &mut World<Node>| net.host(HostId(1)).programs[reading].sequences() == [0];
        net.run_until(Duration::from_millis(50), has_come).unwrap();
    }
}

#[test]
fn a_lossy_network_loses_nothing_of_a_reliable_channel_and_says_what_it_loses_of_others() {
    net_sim::seeds!(5, |seed| {
        for delivery in [StreamMode::ORDERED, StreamMode::RELIABLE, StreamMode::FIRE_AND_FORGET] {
            let mut net = star(seed, link(), 2);
            let config = ChannelConfig { delivery, ..ChannelConfig::new("a").unwrap() };
            let channel = act(&mut net, P, |node, now| node.publisher(now, config));
            subscribe(&mut net, HostId(1), "a", "");
            net.network().set_default_link(LinkConfig { loss_ppm: 100_000, ..link() });
            for i in 0..500u32 {
                act(&mut net, P, |node, now| {
                    node.publish(now, channel, &i.to_le_bytes());
                    node.work(now);
                });
                net.run_for(MILLISECOND).unwrap();
            }
            net.network().set_default_link(link());
            net.run_for(Duration::from_secs(5)).unwrap();
            act(&mut net, P, |node, now| {
                node.publish(now, channel, b"last");
                node.work(now);
            });
            let is_done =
                |net: &mut World<Node>| net.host(HostId(1)).programs[0].accounted() == 501;
            net.run_until(SECONDS, is_done).unwrap();
            let program = &net.host(HostId(1)).programs[0];
            assert_eq!(program.lost() == 0, delivery.is_reliable);
            let sequences = program.sequences();
            assert!(sequences.is_sorted() || delivery == StreamMode::RELIABLE);
        }
    });
}

#[test]
fn a_node_with_many_channels_is_asked_for_its_own_and_few_others() {
    let mut net = star(1, link(), 2);
    let register = |net: &mut World<Node>, name: &str| {
        let config = ChannelConfig::new(name).unwrap();
        act(net, P, |node, now| node.publisher(now, config));
    };
    (0..1_000).for_each(|i| register(&mut net, &format!("room/{i}")));
    subscribe(&mut net, HostId(1), "room/999", "");
    let asked = (0..200).filter(|i| {
        act(&mut net, HostId(1), |node, now| {
            let halls = node.subscribe(now, &format!("hall/{i}"), SubscribeOptions::default());
            let id = node.programs[halls].id;
            node.with(now, |channels, _| channels.subscription_status(id).asked == 1)
        })
    });
    let asked = asked.count();
    assert!(asked < 10, "{asked} of 200");
    register(&mut net, "hall/7");
    net.run_until(SECONDS, |net| net.host(HostId(1)).programs[8].has_joined()).unwrap();
}

#[test]
fn subscriptions_find_channels_that_come_and_go_where_a_node_begins_to_have_many() {
    net_sim::seeds!(20, |seed| {
        let mut net = star(seed, LinkConfig { loss_ppm: 50_000, ..link() }, 2);
        let open = |net: &mut World<Node>, name: String| {
            let config = ChannelConfig::new(&name).unwrap();
            act(net, P, |node, now| node.publisher(now, config))
        };
        // With their prefixes and the halls, the node has from four less than it names to five more.
        for i in 0..MAX_ANNOUNCED_CHANNELS - 6 {
            open(&mut net, format!("room/{i}"));
        }
        let halls = (0..8).map(|i| format!("hall/{i}"));
        for pattern in halls.chain(["hall/".to_owned()]) {
            act(&mut net, HostId(1), |node, now| {
                node.subscribe(now, &pattern, SubscribeOptions::default())
            });
        }
        let mut is_open = [None; 8];
        for _ in 0..20 {
            for _ in 0..net.rng().below(8) {
                let hall = net.rng().below(8) as usize;
                is_open[hall] = match is_open[hall] {
                    Some(channel) => act(&mut net, P, |node, now| {
                        node.with(now, |channels, _| channels.unregister(channel));
                        None
                    }),
                    None => Some(open(&mut net, format!("hall/{hall}"))),
                };
                let pause = Duration::from_millis(net.rng().below(40));
                net.run_for(pause).unwrap();
            }
            let any = is_open.iter().flatten().next();
            let expected = is_open.iter().map(Option::as_ref).chain([any]);
            let expected: Vec<usize> = expected.map(|open| usize::from(open.is_some())).collect();
            net.run_until(SECONDS, |net| {
                let node = net.host(HostId(1));
                let joined = |i: usize| {
                    node.mesh.get(node.channels).subscription_status(node.programs[i].id)
                };
                (0..9).all(|i| joined(i).joined == expected[i])
            })
            .unwrap();
        }
    });
}

#[test]
fn a_prefix_brings_the_channels_below_it_also_those_that_come_later() {
    let mut net = star(4, link(), 2);
    let register = |net: &mut World<Node>, name: &str| {
        let config = ChannelConfig::new(name).unwrap();
        act(net, P, |node, now| node.publisher(now, config))
    };
    let first = register(&mut net, "sensors/a/heat");
    register(&mut net, "other/a");
    let program = subscribe(&mut net, HostId(1), "sensors/", "");
    let second = register(&mut net, "sensors/b");
    for channel in [first, second] {
        act(&mut net, P, |node, now| {
            assert_eq!(node.publish(now, channel, b"x").subscribers, 1);
            node.work(now);
        });
    }
    let has_both =
        |net: &mut World<Node>| net.host(HostId(1)).programs[program].sequences().len() == 2;
    net.run_until(SECONDS, has_both).unwrap();
    let of = |item: &Item| match item {
        Item::Event { channel, .. } => Some(channel.to_string()),
        _ => None,
    };
    let names: BTreeSet<_> =
        net.host(HostId(1)).programs[program].items.iter().filter_map(of).collect();
    assert_eq!(names, BTreeSet::from(["sensors/a/heat".to_owned(), "sensors/b".to_owned()]));
}

#[test]
fn events_whose_time_is_over_are_dropped_wherever_they_wait() {
    let mut net = star(5, link(), 2);
    let lifetime = Some(Duration::from_millis(300));
    let config = ChannelConfig { lifetime, ..ChannelConfig::new("now").unwrap() };
    let channel = act(&mut net, P, |node, now| node.publisher(now, config));
    subscribe(&mut net, HostId(1), "now", "");
    net.host_mut(HostId(1)).programs[0].is_resting = true;
    // More than the subscriber's window and the session take: the rest waits at the publisher.
    for _ in 0..300 {
        act(&mut net, P, |node, now| {
            node.publish(now, channel, &[1; 30_000]);
            node.work(now);
        });
        net.run_for(MILLISECOND).unwrap();
    }
    net.run_for(Duration::from_secs(1)).unwrap();
    act(&mut net, HostId(1), |node, now| {
        node.programs[0].is_resting = false;
        node.work(now);
    });
    net.run_for(Duration::from_secs(1)).unwrap();
    act(&mut net, P, |node, now| {
        node.publish(now, channel, b"fresh");
        node.work(now);
    });
    net.run_until(SECONDS, |net| net.host(HostId(1)).programs[0].accounted() == 301).unwrap();
    assert!(act(&mut net, P, |n, _| n.mesh.get(n.channels).counts().expired) > 100);
    let program = &net.host(HostId(1)).programs[0];
    assert_eq!(program.sequences().last(), Some(&300));
    assert!(program.lost() > 100, "{}", program.lost());
}

#[test]
fn a_causal_channel_proves_what_came_and_a_gap_shows() {
    let mut net = star(6, link(), 2);
    let config = ChannelConfig { is_causal: true, ..ChannelConfig::new("ledger").unwrap() };
    let channel = act(&mut net, P, |node, now| node.publisher(now, config));
    subscribe(&mut net, HostId(1), "ledger", "");
    let publish = |net: &mut World<Node>, count: u64| {
        for _ in 0..count {
            act(net, P, |node, now| {
                node.publish(now, channel, &[1; 50_000]);
                node.work(now);
            });
            net.run_for(MILLISECOND).unwrap();
        }
    };
    let history =
        |net: &World<Node>| net.host(HostId(1)).programs[0].unpacked.histories().remove(0);
    publish(&mut net, 20);
    net.run_until(SECONDS, |net| net.host(HostId(1)).programs[0].accounted() == 20).unwrap();
    let proved = history(&net);
    assert_eq!((proved.first, proved.end, proved.is_unbroken), (0, 20, true));
    assert_eq!(proved.publisher, crate::node::entity(1));
    net.host_mut(HostId(1)).programs[0].is_resting = true;
    publish(&mut net, 400);
    act(&mut net, HostId(1), |node, now| {
        node.programs[0].is_resting = false;
        node.work(now);
    });
    net.run_until(SECONDS, |net| net.host(HostId(1)).programs[0].accounted() == 420).unwrap();
    assert!(!history(&net).is_unbroken);
}

#[test]
fn subscribers_that_never_read_cost_a_busy_node_few_of_its_turns() {
    let mut net = star(7, link(), 3);
    let register = |net: &mut World<Node>, name: &str| {
        let config = ChannelConfig::new(name).unwrap();
        act(net, P, |node, now| node.publisher(now, config))
    };
    let full: Vec<_> = (0..300).map(|i| register(&mut net, &format!("full/{i}"))).collect();
    let free = register(&mut net, "free");
    subscribe(&mut net, HostId(1), "full/", "");
    subscribe(&mut net, HostId(2), "free", "");
    net.run_for(Duration::from_secs(1)).unwrap();
    net.network().isolate(addr(2));
    for channel in &full {
        // The first one fills what a session takes of a channel.
        for event in [&[1; CHANNEL_HANDOVER_BYTES][..], b"last"] {
            act(&mut net, P, |node, now| node.publish(now, *channel, event));
        }
    }
    act(&mut net, P, |node, now| node.work(now));
    let blocked =
        |net: &mut World<Node>| act(net, P, |n, _| n.mesh.get(n.channels).counts().blocked);
    let before = blocked(&mut net);
    for _ in 0..1_000 {
        act(&mut net, P, |node, now| {
            node.publish(now, free, b"now");
            node.work(now);
        });
        net.run_for(Duration::from_micros(100)).unwrap();
    }
    let tries = blocked(&mut net) - before;
    assert!((300..=300 * 40).contains(&tries), "{tries}");
    net.network().heal_all();
    let has_all = |net: &mut World<Node>| {
        net.host(HostId(1)).programs[0].sequences().len() == 600
            && net.host(HostId(2)).programs[0].sequences().len() == 1_000
    };
    net.run_until(SECONDS, has_all).unwrap();
}

#[test]
fn many_subscribers_that_miss_little_take_no_space_from_one_that_misses_much() {
    let mut net = star(8, link(), 3);
    let register = |net: &mut World<Node>, name: &str| {
        let config = ChannelConfig::new(name).unwrap();
        act(net, P, |node, now| node.publisher(now, config))
    };
    let small: Vec<_> = (0..200).map(|i| register(&mut net, &format!("small/{i}"))).collect();
    let large = register(&mut net, "large");
    subscribe(&mut net, HostId(1), "small/", "");
    subscribe(&mut net, HostId(2), "large", "");
    net.run_for(Duration::from_secs(1)).unwrap();
    net.network().isolate(addr(2));
    net.network().isolate(addr(3));
    act(&mut net, P, |node, now| {
        for channel in &small {
            node.publish(now, *channel, &[1; CHANNEL_HANDOVER_BYTES]);
            node.publish(now, *channel, b"last");
        }
        node.work(now);
        for _ in 0..60 {
            node.publish(now, large, &[1; 100_000]);
            node.work(now);
        }
    });
    net.network().heal_all();
    let has_all = |net: &mut World<Node>| net.host(HostId(2)).programs[0].accounted() == 60;
    net.run_until(SECONDS, has_all).unwrap();
    assert_eq!(net.host(HostId(2)).programs[0].lost(), 0);
}
