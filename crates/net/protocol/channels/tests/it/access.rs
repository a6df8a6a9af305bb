//! Who may subscribe and publish, and what ends a permission.

use std::time::Duration;

use bytes::Bytes;
use net_channels::limits::{
    MAX_CHANNELS_PER_PEER, MAX_GENERATION_FLOORS, MEMBERSHIP_BURST, TOKEN_CHECKS_PER_SEC,
};
use net_channels::{Access, ChannelConfig, Item, Membership, Reason, SubscribeOptions};
use net_crypto::{PermissionToken, Scope, TokenChain, TokenTerms};
use net_mesh_core::{DropReason, StreamConfig, StreamMode, Subprotocol};
use net_sim::{HostId, LinkConfig, World};
use net_types::{ChannelHash, EntityId, Instant, StreamId};
use proptest::prelude::*;

use crate::node::{Node, P, START, act, entity, keys, node_id, star};

const SUBSCRIBER: HostId = HostId(1);
const SECONDS: Duration = Duration::from_secs(30);
/// The operator, whose tokens open channels, is the third node.
const OPERATOR: u8 = 3;

fn token(subject: u8, scope: Scope, channel: Option<ChannelHash>, ttl_secs: u64) -> TokenChain {
    let subject = entity(subject);
    let terms = TokenTerms { subject, scope, channel, generation: 1, ttl_secs, depth: 0 };
    PermissionToken::issue(&keys(OPERATOR), &terms, START, 0).into()
}

fn config(name: &str) -> ChannelConfig {
    let access = Some(Access::by_token([entity(OPERATOR)]));
    ChannelConfig { access, ..ChannelConfig::new(name).unwrap() }
}

/// Publishes until the subscriber's permission ends, and beyond; returns what it was told last.
fn publish_until_revoked(net: &mut World<Node>, channel: ChannelHash) -> Option<Item> {
    let mut after = 0;
    while after < 100 {
        let published = act(net, P, |node, now| {
            let published = node.publish(now, channel, b"secret");
            node.work(now);
            published
        });
        after += u32::from(published.subscribers == 0);
        net.run_for(Duration::from_millis(10)).unwrap();
    }
    net.host(SUBSCRIBER).programs[0].items.last().cloned()
}

#[test]
fn a_raised_generation_ends_a_subscription_while_events_flow() {
    let mut net = star(1, LinkConfig::with_latency(Duration::from_millis(5)), 3);
    let channel = act(&mut net, P, |node, now| node.publisher(now, config("secret")));
    let chain = Some(token(2, Scope::SUBSCRIBE, Some(channel), 1_000));
    let options = SubscribeOptions { chain, ..SubscribeOptions::default() };
    act(&mut net, SUBSCRIBER, |node, now| node.subscribe(now, "secret", options));
    net.run_until(SECONDS, |net| net.host(SUBSCRIBER).programs[0].has_joined()).unwrap();
    for _ in 0..50 {
        act(&mut net, P, |node, now| node.publish(now, channel, b"secret"));
        net.run_for(Duration::from_millis(10)).unwrap();
    }
    let operator = HostId(usize::from(OPERATOR) - 1);
    act(&mut net, operator, |n, now| n.with(now, |c, cx| c.raise_generation(cx, 2)));
    let before = net.now();
    let last = publish_until_revoked(&mut net, channel);
    assert!(matches!(last, Some(Item::Left { reason: Some(Reason::Revoked), .. })), "{last:?}");
    assert!(net.now().since(before) < Duration::from_secs(2));
    let counts = act(&mut net, P, |n, _| n.mesh.get(n.channels).counts());
    assert_eq!((counts.revoked, counts.dropped_by_generation), (1, 1));
}

#[test]
fn an_expired_token_ends_a_subscription() {
    let mut net = star(1, LinkConfig::with_latency(Duration::from_millis(5)), 2);
    let channel = act(&mut net, P, |node, now| node.publisher(now, config("secret")));
    let chain = Some(token(2, Scope::SUBSCRIBE, Some(channel), 1));
    let options = SubscribeOptions { chain, ..SubscribeOptions::default() };
    act(&mut net, SUBSCRIBER, |node, now| node.subscribe(now, "secret", options));
    let last = publish_until_revoked(&mut net, channel);
    assert!(matches!(last, Some(Item::Left { reason: Some(Reason::Revoked), .. })), "{last:?}");
    assert!(net.now() > Instant::ZERO + Duration::from_secs(60), "the clocks may differ");
}

#[test]
fn a_subscriber_takes_events_only_from_publishers_that_it_trusts() {
    let mut net = star(1, LinkConfig::with_latency(Duration::from_millis(5)), 2);
    for (name, chain) in [
        ("proved", Some(token(1, Scope::PUBLISH, None, 1_000))),
        ("claimed", None),
        ("other", Some(token(1, Scope::SUBSCRIBE, None, 1_000))),
    ] {
        let config = ChannelConfig { chain, ..ChannelConfig::new(name).unwrap() };
        let channel = act(&mut net, P, |node, now| node.publisher(now, config));
        let options = SubscribeOptions {
            publisher_roots: vec![entity(OPERATOR)],
            ..SubscribeOptions::default()
        };
        let program = act(&mut net, SUBSCRIBER, |node, now| node.subscribe(now, name, options));
        let has_answer =
            |net: &mut World<Node>| !net.host(SUBSCRIBER).programs[program].items.is_empty();
        net.run_until(SECONDS, has_answer).unwrap();
        net.run_for(Duration::from_millis(100)).unwrap();
        let is_trusted = name == "proved";
        assert_eq!(net.host(SUBSCRIBER).programs[program].has_joined(), is_trusted);
        let published = act(&mut net, P, |node, now| node.publish(now, channel, b"x"));
        assert_eq!(published.subscribers, usize::from(is_trusted));
    }
}

#[test]
fn a_peer_has_as_many_channels_as_it_may_and_frees_them_when_it_leaves() {
    let mut net = star(1, LinkConfig::with_latency(Duration::from_millis(5)), 2);
    let channels: Vec<ChannelHash> = act(&mut net, P, |node, now| {
        let names = (0..MAX_CHANNELS_PER_PEER + 5).map(|i| format!("all/{i}"));
        node.mesh.with(now, node.channels, |channels, cx| {
            let configs = names.map(|name| ChannelConfig::new(&name).unwrap());
            configs.map(|config| channels.register(cx, config).unwrap()).collect()
        })
    });
    let options = SubscribeOptions::default();
    act(&mut net, SUBSCRIBER, |node, now| node.subscribe(now, "all/", options));
    let subscribers = |net: &mut World<Node>| {
        act(net, P, |node, now| {
            let published = channels.iter().map(|channel| node.publish(now, *channel, b"x"));
            published.filter(|published| published.subscribers == 1).count()
        })
    };
    net.run_for(Duration::from_secs(3)).unwrap();
    assert_eq!(subscribers(&mut net), MAX_CHANNELS_PER_PEER);
    net.run_for(Duration::from_secs(1)).unwrap();
    assert_eq!(net.host(SUBSCRIBER).programs[0].sequences().len(), MAX_CHANNELS_PER_PEER);
    let id = net.host(SUBSCRIBER).programs[0].id;
    act(&mut net, SUBSCRIBER, |n, now| n.with(now, |c, cx| drop(c.unsubscribe(cx, id))));
    net.run_for(Duration::from_secs(1)).unwrap();
    assert_eq!(subscribers(&mut net), 0);
}

#[test]
fn a_peer_that_says_more_than_it_may_loses_its_session() {
    let mut net = star(1, LinkConfig::with_latency(Duration::from_millis(5)), 2);
    let session = |net: &World<Node>| net.host(P).mesh.endpoint().live_session(node_id(2));
    let first = session(&net).unwrap();
    let say = |net: &mut World<Node>, count: u32| {
        act(net, SUBSCRIBER, |node, now| {
            node.mesh.with(now, node.channels, |_, cx| {
                // The dialling side's stream of membership messages.
                let stream = StreamId(9);
                let mode = StreamMode::ORDERED;
                let subprotocol = Subprotocol::CHANNELS;
                let config = StreamConfig { mode, subprotocol, ..StreamConfig::default() };
                cx.ensure_stream(first, stream, config).unwrap();
                let mut message = Vec::new();
                Membership::Unsubscribe { id: 1, stream: StreamId(0) }.encode(&mut message);
                let message = Bytes::from(message);
                (0..count).for_each(|_| cx.send(first, stream, message.clone()).unwrap());
            });
        });
        net.run_for(Duration::from_secs(1)).unwrap();
    };
    say(&mut net, MEMBERSHIP_BURST - 10);
    assert_eq!(session(&net), Some(first));
    say(&mut net, MEMBERSHIP_BURST);
    assert_ne!(session(&net), Some(first));
    let counters = net.host(P).mesh.endpoint().counters();
    assert!(counters.drops(DropReason::RateLimited) > 0);
}

#[test]
fn tokens_of_outsiders_take_no_checks_from_others_and_a_forged_one_ends_the_session() {
    let mut net = star(1, LinkConfig::with_latency(Duration::from_millis(5)), 2);
    act(&mut net, P, |node, now| node.publisher(now, config("secret")));
    let good = token(1, Scope::SUBSCRIBE, None, 1_000);
    let terms = TokenTerms {
        subject: entity(1),
        scope: Scope::SUBSCRIBE,
        channel: None,
        generation: 1,
        ttl_secs: 1_000,
        depth: 0,
    };
    let strange = TokenChain::from(PermissionToken::issue(&keys(9), &terms, START, 0));
    let subscribe = |net: &mut World<Node>, id, chain: &TokenChain| {
        let options =
            SubscribeOptions { chain: Some(chain.clone()), ..SubscribeOptions::default() };
        act(net, id, |node, now| {
            let program = node.subscribe(now, "secret", options);
            node.programs[program].has_joined()
        })
    };
    for _ in 0..=TOKEN_CHECKS_PER_SEC {
        assert!(!subscribe(&mut net, P, &strange));
    }
    assert!(subscribe(&mut net, P, &good));
    let mut forged = Vec::new();
    token(2, Scope::SUBSCRIBE, None, 1_000).encode(&mut forged);
    *forged.last_mut().unwrap() ^= 1;
    let session = |net: &World<Node>| net.host(P).mesh.endpoint().live_session(node_id(2));
    let first = session(&net);
    subscribe(&mut net, SUBSCRIBER, &TokenChain::decode(&forged).unwrap());
    net.run_for(Duration::from_secs(1)).unwrap();
    assert!(first.is_some() && session(&net) != first);
}

#[test]
fn a_token_that_was_taken_back_stays_so_whatever_others_say() {
    let now = Instant::ZERO;
    let mut node = Node::new(now, 1);
    node.publisher(now, config("secret"));
    let terms = |subject, scope, depth| TokenTerms {
        subject: entity(subject),
        scope,
        channel: None,
        generation: 1,
        ttl_secs: 1_000,
        depth,
    };
    let root = terms(2, Scope::SUBSCRIBE | Scope::DELEGATE, 1);
    let root = TokenChain::from(PermissionToken::issue(&keys(OPERATOR), &root, START, 0));
    let chain = root.delegate(&keys(2), &terms(1, Scope::SUBSCRIBE, 0), START, 0).unwrap();
    let options = SubscribeOptions { chain: Some(chain), ..SubscribeOptions::default() };
    node.subscribe(now, "secret", options.clone());
    assert!(node.programs[0].has_joined());
    node.with(now, |channels, cx| channels.raise(cx, entity(2), 2));
    let last = node.programs[0].items.last();
    assert!(matches!(last, Some(Item::Left { reason: Some(Reason::Revoked), .. })), "{last:?}");
    // More nodes than are remembered take their own tokens back.
    node.mesh.with(now, node.channels, |channels, cx| {
        for i in 0..=MAX_GENERATION_FLOORS as u64 {
            let mut id = [255; 32];
            id[24..].copy_from_slice(&i.to_le_bytes());
            channels.raise(cx, EntityId(id), 1);
        }
    });
    node.subscribe(now, "secret", options);
    assert!(!node.programs[1].has_joined());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// Alone, in a group, by a prefix and by a prefix in a group: who is refused in one form is in all.
    #[test]
    fn every_form_of_a_subscription_gets_the_same_verdict(
        require_token: bool,
        has_root: bool,
        has_chain: bool,
        scope in 0usize..3,
        about in 0usize..5,
        subject in 1u8..3,
    ) {
        let now = Instant::ZERO;
        let mut node = Node::new(now, 1);
        let token_roots = if has_root { vec![entity(OPERATOR)] } else { Vec::new() };
        let access = Some(Access { require_token, token_roots });
        let name = "area/place/secret";
        let channel = ChannelConfig { access, ..ChannelConfig::new(name).unwrap() };
        node.publisher(now, channel);
        let about = ["", name, "area/", "area/place/", "area/place/other"][about];
        let about = (!about.is_empty()).then(|| net_crypto::channel_hash(about));
        let scope = [Scope::SUBSCRIBE, Scope::PUBLISH, Scope::SUBSCRIBE | Scope::PUBLISH][scope];
        let chain = has_chain.then(|| token(subject, scope, about, 100));
        let verdicts: Vec<bool> = [(name, ""), (name, "g"), ("area/", ""), ("area/place/", "g")]
            .into_iter()
            .map(|(pattern, group)| {
                let options = SubscribeOptions {
                    group: group.to_owned(),
                    chain: chain.clone(),
                    ..SubscribeOptions::default()
                };
                let program = node.subscribe(now, pattern, options);
                let items = &node.programs[program].items;
                assert_eq!(items.len(), 1, "{items:?}");
                node.programs[program].has_joined()
            })
            .collect();
        let is_covered = about != Some(net_crypto::channel_hash("area/place/other"));
        let is_allowed = !require_token
            || (has_root && has_chain && subject == 1 && scope.contains(Scope::SUBSCRIBE) && is_covered);
        prop_assert_eq!(verdicts, vec![is_allowed; 4]);
    }
}

#[test]
fn a_peer_sees_the_names_of_the_channels_that_it_may_subscribe_to() {
    let mut net = star(1, LinkConfig::default(), 2);
    act(&mut net, P, |node, now| {
        for name in ["b", "a/c", "d"] {
            node.publisher(now, ChannelConfig::new(name).unwrap());
        }
        let access = Some(Access::by_token([entity(1)]));
        node.publisher(now, ChannelConfig { access, ..ChannelConfig::new("c").unwrap() });
    });
    let mut names = |after| {
        let names = act(&mut net, P, |node, now| {
            node.with(now, |channels, cx| channels.names(cx, entity(2), after))
        });
        names.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    assert_eq!(names(""), ["a/c", "b", "d"]);
    assert_eq!(names("b"), ["d"]);
}
