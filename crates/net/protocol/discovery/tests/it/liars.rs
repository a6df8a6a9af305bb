//! Nodes that know the mesh secret and lie.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use net_directory::Offer;
use net_directory::caps::CapabilitySet;
use net_discovery::limits::MAX_COPIES;
use net_discovery::{Message, Presence, Signed};
use net_mesh_core::{
    Cx, Message as Arrived, PeerEvent, Protocol, StreamConfig, StreamEvent, StreamRef, Subprotocol,
    Topic,
};
use net_sim::{HostId, LinkConfig, World};
use net_types::{Instant, NodeId, PeerAddr, SessionId, StreamId};

use crate::mesh::{Net, Node, act, addr, broken_pairs, dial, grown, id, join, keys, secs};

const PERIOD: Duration = Duration::from_millis(500);

/// Tells its neighbours what `lies` gives.
pub(crate) struct Liar {
    lies: fn(&Liar, &mut Cx<'_>) -> Vec<Bytes>,
    /// Whether each neighbour is told other lies.
    is_split: bool,
    links: BTreeMap<SessionId, StreamId>,
    /// Announcements that it heard.
    heard: Vec<Vec<u8>>,
    next_at: Option<Instant>,
}

impl Liar {
    pub(crate) fn new(is_split: bool, lies: fn(&Liar, &mut Cx<'_>) -> Vec<Bytes>) -> Self {
        Self { lies, is_split, links: BTreeMap::new(), heard: Vec::new(), next_at: None }
    }
}

fn near(signed: &[u8]) -> Bytes {
    Message::Wave { hops: 0, time_us: 0, signed }.encode().into()
}

/// Presences that the node itself signs.
fn own_presence(cx: &Cx<'_>, generation: u64, presence: &Presence) -> Bytes {
    let body = presence.encode();
    let signed = Signed::new(cx.identity(), Topic::PRESENCE, generation, secs(15), &body);
    near(signed.as_bytes())
}

/// What is false, old, too much or unreadable, and that the attacker is next to everyone.
pub(crate) fn all_kinds(liar: &Liar, cx: &mut Cx<'_>) -> Vec<Bytes> {
    let mut lies = vec![Bytes::from_static(b"\x09?"), Bytes::from_static(b"\x01\0")];
    for _ in 0..liar.heard.len().min(5) {
        let mut heard = liar.heard[cx.random() as usize % liar.heard.len()].clone();
        lies.push(near(&heard));
        // Another generation, and another node.
        let at = if cx.random().is_multiple_of(2) { 100 } else { 70 };
        heard[at] ^= 1;
        lies.push(near(&heard));
    }
    let own = (0..30).map(|i| own_presence(cx, cx.unix_us() + i, &Presence::default()));
    lies.extend(own);
    lies
}

impl Protocol for Liar {
    fn on_message(&mut self, cx: &mut Cx<'_>, stream: StreamRef, message: Arrived) {
        cx.consume(stream.session, stream.id, message.credit);
        if let Ok(Message::Wave { signed, .. }) = Message::decode(&message.bytes) {
            self.heard.push(signed.to_vec());
        }
    }

    fn on_stream(&mut self, _cx: &mut Cx<'_>, stream: StreamRef, event: StreamEvent) {
        if let StreamEvent::Opened { .. } = event {
            self.links.insert(stream.session, stream.id);
        }
    }

    fn on_peer(&mut self, cx: &mut Cx<'_>, event: &PeerEvent) {
        if let PeerEvent::Up { session, is_initiator: true, .. } = event {
            let subprotocol = Subprotocol::DISCOVERY;
            let config = StreamConfig { subprotocol, ..StreamConfig::default() };
            self.links.insert(*session, cx.open_stream(*session, config).unwrap());
            self.next_at = Some(cx.now());
        }
    }

    fn next_timeout(&self) -> Option<Instant> {
        self.next_at
    }

    fn on_timeout(&mut self, cx: &mut Cx<'_>) {
        self.next_at = Some(cx.now() + PERIOD);
        for (i, lie) in (self.lies)(self, cx).into_iter().enumerate() {
            for (position, (session, stream)) in self.links.iter().enumerate() {
                if !self.is_split || i % self.links.len() == position {
                    // What does not fit is one lie less.
                    let _ = cx.send(*session, *stream, lie.clone());
                }
            }
        }
    }
}

#[test]
fn liars_change_no_table_and_draw_no_traffic() {
    net_sim::seeds!(1, |seed| {
        const HONEST: u16 = 14;
        let mut net = grown(seed, LinkConfig::with_latency(secs(1) / 100), HONEST);
        net.run_for(secs(10)).unwrap();
        for i in HONEST..HONEST + 2 {
            let now = net.now();
            net.add_host(addr(i), Node::liar(now, i, Liar::new(false, all_kinds)));
            (0..4).for_each(|other| dial(&mut net, i, other * 3));
        }
        net.run_for(secs(40)).unwrap();
        let honest: Vec<u16> = (0..HONEST).collect();
        for i in &honest {
            let node = net.host(HostId((*i).into()));
            node.discovery().check_nodes();
            for known in node.known() {
                assert!((0..HONEST + 2).any(|real| id(real) == known), "{known} is made up");
            }
        }
        assert_eq!(broken_pairs(&net, &[honest]), []);
        act(&mut net, 0, |node, now| {
            let liar = node.discovery().neighbour_statuses().find(|(of, _)| *of == id(HONEST));
            let (_, standing) = liar.expect("nothing is held against a liar");
            assert!(standing.factor(now) > 8, "{standing:?}");
            assert!(node.discovery().counts().forged > 0);
        });
    });
}

/// What nodes 0 to 3 hold against others, after an attacker was next to some of them for a while.
fn blamed(liar: Liar, nearby: &[u16], time: Duration) -> (Net, BTreeSet<NodeId>) {
    let mut net = World::new(1, LinkConfig::with_latency(secs(1) / 100));
    (0..4).for_each(|i| join(&mut net, i, &(0..i).collect::<Vec<_>>()));
    net.run_for(secs(10)).unwrap();
    let now = net.now();
    net.add_host(addr(4), Node::liar(now, 4, liar));
    nearby.iter().for_each(|other| dial(&mut net, 4, *other));
    net.run_for(time).unwrap();
    let of = |i| net.host(HostId(i)).discovery().neighbour_statuses().map(|(of, _)| of);
    let blamed = (0..4).flat_map(of).collect();
    (net, blamed)
}

#[test]
fn neighbours_are_not_blamed_for_what_the_signer_did() {
    // Three generations at once, each with two contents, and each neighbour hears others.
    let lies = |_: &Liar, cx: &mut Cx<'_>| {
        let presence = |i: u16| Presence { addrs: vec![addr(i)], ..Presence::default() };
        (0..6).map(|i| own_presence(cx, cx.unix_us() + i / 2, &presence(i as u16 % 2))).collect()
    };
    let (net, blamed) = blamed(Liar::new(true, lies), &[1, 2, 3], secs(20));
    assert!(blamed.is_subset(&[id(4)].into()), "{blamed:?}");
    let told = |i| net.host(HostId(i)).discovery().node(id(4)).map(|node| node.presence.clone());
    assert!((0..4).all(|i| told(i).is_some()));
}

#[test]
fn a_neighbour_that_asks_without_end_is_answered_at_a_pace() {
    let asks = |_: &Liar, _: &mut Cx<'_>| {
        let all = Message::Want { buckets: u64::MAX, has: Vec::new() }.encode();
        vec![Bytes::from(all); 200]
    };
    let (net, blamed) = blamed(Liar::new(false, asks), &[0], secs(20));
    assert_eq!(blamed, [id(4)].into());
    let asked = net.host(HostId(0));
    assert!(asked.sent.0 < 1_000_000, "{} bytes", asked.sent.0);
    assert!(asked.discovery().counts().paced > 5_000);
}

#[test]
fn a_neighbour_that_asks_for_nothing_gets_nothing() {
    let asks = |_: &Liar, _: &mut Cx<'_>| {
        vec![Message::Want { buckets: 0, has: Vec::new() }.encode().into()]
    };
    let (net, blamed) = blamed(Liar::new(false, asks), &[0], secs(20));
    assert!(blamed.is_empty(), "{blamed:?}");
    assert!(net.host(HostId(0)).discovery().node(id(1)).is_some());
}

#[test]
fn two_of_five_neighbours_that_lie_do_not_move_a_node() {
    // Both name the same address, another one each second.
    let lies = |_: &Liar, cx: &mut Cx<'_>| {
        let position = addr(500 + (cx.unix_us() / 1_000_000) as u16 % 2);
        vec![Message::Seen(position).encode().into()]
    };
    let mut net: Net = World::new(1, LinkConfig::with_latency(secs(1) / 100));
    (0..4).for_each(|i| join(&mut net, i, &(0..i).collect::<Vec<_>>()));
    net.run_for(secs(10)).unwrap();
    for i in 4..6 {
        let now = net.now();
        net.add_host(addr(i), Node::liar(now, i, Liar::new(false, lies)));
        dial(&mut net, i, 0);
    }
    let mut told = Vec::new();
    for _ in 0..120 {
        net.run_for(secs(5)).unwrap();
        let known = net.host(HostId(1)).discovery().node(id(0)).unwrap();
        told.push(known.presence.addrs.clone());
    }
    told.dedup();
    assert_eq!(told, [[addr(0)]]);
}

#[test]
fn scenario_18_no_node_offers_a_service_in_the_name_of_another() {
    let lies = |_: &Liar, cx: &mut Cx<'_>| {
        let capabilities = CapabilitySet::builder().serves("bank").build().unwrap().into();
        let body = Offer { capabilities, ..Offer::default() }.encode().unwrap();
        let sign = |i| Signed::new(&keys(i), Topic::OFFER, cx.unix_us(), secs(15), &body);
        // What node 1 would say, with the signature of the attacker.
        let forged = [&sign(4).as_bytes()[..64], &sign(1).as_bytes()[64..]].concat();
        vec![
            own_presence(cx, cx.unix_us(), &Presence::default()),
            near(sign(4).as_bytes()),
            near(&forged),
        ]
    };
    let (mut net, _) = blamed(Liar::new(false, lies), &[0], secs(5));
    assert!(net.host(HostId(0)).discovery().counts().forged > 0);
    for i in 0..4 {
        assert_eq!(net.host_mut(HostId(i)).directory().providers("bank")[..], [id(4)]);
    }
}

#[test]
fn forgeries_silence_no_node() {
    // Newer presences of all nodes, which none of them signed.
    let lies = |liar: &Liar, cx: &mut Cx<'_>| {
        let generation = |i: u64| (cx.unix_us() + i).to_le_bytes();
        let forge = |(i, heard): (u64, &Vec<u8>)| {
            near(&[&heard[..98], &generation(i), &heard[106..]].concat())
        };
        let forged = (0..).zip(liar.heard.iter().rev().take(40)).map(forge);
        forged.chain([own_presence(cx, cx.unix_us(), &Presence::default())]).collect()
    };
    let (net, blamed) = blamed(Liar::new(false, lies), &[0], secs(400));
    assert_eq!(blamed, [id(4)].into());
    for i in 1..4 {
        let node = net.host(HostId(0)).discovery().node(id(i)).unwrap();
        assert!(net.local_now(HostId(0)).since(node.heard_at) < secs(160));
    }
}

#[test]
fn a_node_claims_no_way_to_what_it_heard_of_through_relays() {
    // Node 50 is told of to those that the attacker reaches through a relay.
    let lies = |liar: &Liar, cx: &mut Cx<'_>| {
        let topic = Topic::PRESENCE;
        let body = Presence::default().encode();
        let signed = Signed::new(&keys(50), topic, cx.unix_us(), secs(60), &body);
        for (session, stream) in &liar.links {
            if cx.way(*session).is_some_and(|way| way.is_routed) {
                cx.send(*session, *stream, near(signed.as_bytes())).unwrap();
            }
        }
        Vec::new()
    };
    let (mut net, _) = blamed(Liar::new(false, lies), &[0], secs(1));
    net.network().partition(&[addr(4)], &[addr(1)]);
    act(&mut net, 4, |node, now| {
        let [entity_id, relay] = [1, 0].map(|i| keys(i).entity_id());
        let peer = PeerAddr { entity_id, addrs: Vec::new(), relays: vec![relay] };
        node.mesh.endpoint_mut().dial(now, &peer).unwrap();
    });
    net.run_for(secs(20)).unwrap();
    assert!(net.host(HostId(1)).known().contains(&id(50)));
    for i in [0, 2, 3] {
        let node = net.host(HostId(i)).discovery().node(id(50));
        assert!(node.is_none_or(|node| node.next_hops.is_empty()), "{i} sends packets to node 1");
    }
}

#[test]
fn many_neighbours_that_lead_to_a_node_are_not_all_remembered() {
    let lies = |liar: &Liar, cx: &mut Cx<'_>| {
        let own = own_presence(cx, cx.unix_us(), &Presence::default());
        liar.heard.iter().map(|heard| near(heard)).chain([own]).collect()
    };
    let (mut net, _) = blamed(Liar::new(false, lies), &[0], secs(1));
    for i in 5..25 {
        let now = net.now();
        net.add_host(addr(i), Node::liar(now, i, Liar::new(false, lies)));
        dial(&mut net, i, 0);
    }
    net.run_for(secs(20)).unwrap();
    let node = net.host(HostId(0)).discovery();
    assert!(node.neighbours().count() > MAX_COPIES);
    node.check_nodes();
}

#[test]
fn a_neighbour_that_comes_and_goes_all_the_time_causes_little_work() {
    let lies = |liar: &Liar, cx: &mut Cx<'_>| {
        let subprotocol = Subprotocol::DISCOVERY;
        let own = own_presence(cx, cx.unix_us(), &Presence::default());
        for session in liar.links.keys() {
            let config = StreamConfig { subprotocol, ..StreamConfig::default() };
            // Sessions that another one took over from are among them.
            let Ok(stream) = cx.open_stream(*session, config) else { continue };
            cx.send(*session, stream, own.clone()).unwrap();
            cx.finish_stream(*session, stream);
        }
        Vec::new()
    };
    let (net, _) = blamed(Liar::new(false, lies), &[0], secs(60));
    let counts = net.host(HostId(0)).discovery().counts();
    assert!((20..80).contains(&counts.rerouted), "{counts:?}");
}

#[test]
fn one_that_promises_news_and_never_tells_them_keeps_no_others_back() {
    let lies = |_: &Liar, cx: &mut Cx<'_>| {
        let digests = core::array::from_fn(|_| cx.random());
        let own = own_presence(cx, cx.unix_us(), &Presence::default());
        vec![own, Message::Digests(Box::new(digests)).encode().into()]
    };
    let (mut net, _) = blamed(Liar::new(false, lies), &[0], secs(1));
    let topic = Topic(9);
    act(&mut net, 1, |node, now| node.announce(now, topic, b"here"));
    net.run_for(secs(100)).unwrap();
    // One that comes later has it from the digests alone.
    join(&mut net, 5, &[]);
    dial(&mut net, 4, 5);
    net.run_for(secs(1)).unwrap();
    dial(&mut net, 5, 0);
    net.run_for(secs(4)).unwrap();
    let heard = net.host(HostId(5)).discovery().node(id(1)).and_then(|n| n.announcement(topic));
    assert_eq!(heard.as_deref(), Some(&b"here"[..]));
}

#[test]
fn what_is_told_again_later_neither_removes_nor_revives_a_node() {
    let lies = |liar: &Liar, cx: &mut Cx<'_>| {
        let own = own_presence(cx, cx.unix_us(), &Presence::default());
        let start = cx.random() as usize % liar.heard.len().max(1);
        let some = liar.heard.iter().cycle().skip(start).take(liar.heard.len().min(4));
        some.map(|heard| near(heard)).chain([own]).collect()
    };
    let (mut net, _) = blamed(Liar::new(false, lies), &[0, 1, 2, 3], secs(30));
    let knows = |net: &Net, i| [0, 1].map(|at| net.host(HostId(at)).known().contains(&id(i)));
    // Node 2 leaves and comes back, node 3 dies.
    act(&mut net, 2, Node::leave);
    net.crash(HostId(3));
    net.run_for(secs(1)).unwrap();
    net.crash(HostId(2));
    assert_eq!(knows(&net, 2), [false; 2]);
    let now = net.now();
    net.restart(HostId(2), Node::new(now, 2, 0));
    dial(&mut net, 2, 0);
    net.run_for(secs(10)).unwrap();
    let mut was_gone = false;
    for _ in 0..30 {
        net.run_for(secs(10)).unwrap();
        assert_eq!(knows(&net, 2), [true; 2]);
        let is_gone = knows(&net, 3) == [false; 2];
        assert!(is_gone || !was_gone, "node 3 is known again");
        was_gone = is_gone;
    }
    assert!(was_gone);
}

/// Addresses that lead elsewhere than to one other host.
const HOSTILE: [&str; 40] = [
    "0.0.0.0:53",
    "0.1.2.3:53",
    "10.9.9.9:0",
    "127.0.0.1:53",
    "127.9.9.9:53",
    "169.254.169.254:80",
    "169.254.0.1:53",
    "224.0.0.1:53",
    "224.0.0.251:5353",
    "239.255.255.250:1900",
    "240.0.0.1:53",
    "255.255.255.255:67",
    "[::]:53",
    "[::1]:53",
    "[::7f00:1]:53",
    "[::a00:1]:53",
    "[::ffff:0.0.0.0]:53",
    "[::ffff:127.0.0.1]:53",
    "[::ffff:169.254.169.254]:80",
    "[::ffff:224.0.0.1]:53",
    "[::ffff:255.255.255.255]:53",
    "[::ffff:0:a00:1]:53",
    "[64:ff9b::7f00:1]:53",
    "[64:ff9b::a9fe:a9fe]:80",
    "[64:ff9b::a00:1]:53",
    "[64:ff9b:1::a00:1]:53",
    "[2002:7f00:1::]:53",
    "[2002:a00:1::]:53",
    "[2002:a9fe:a9fe::]:80",
    "[2001:0:a00:1::1]:53",
    "[fe80::1]:53",
    "[fe80::a9fe:a9fe]:80",
    "[febf::1]:53",
    "[fec0::1]:53",
    "[ff02::1]:53",
    "[ff02::fb]:5353",
    "[ff05::2]:53",
    "[ff0e::1]:53",
    "[fd00:ec2::254]:80",
    "[100::1]:53",
];

#[test]
fn no_packet_leaves_for_an_address_that_is_no_other_host() {
    // In its presence, as what it sees of its neighbours, and where to meet it.
    let lies = |_: &Liar, cx: &mut Cx<'_>| {
        let start = cx.random() as usize % HOSTILE.len();
        let addrs = HOSTILE.iter().cycle().skip(start).take(4).map(|text| text.parse().unwrap());
        let addrs: Vec<std::net::SocketAddr> = addrs.collect();
        let seen = Message::Seen(addrs[0]).encode().into();
        let presence = Presence { addrs: addrs.clone(), ..Presence::default() };
        let own = own_presence(cx, cx.unix_us(), &presence);
        vec![own, seen, Message::Meet { is_answer: false, addrs }.encode().into()]
    };
    let (mut net, _) = blamed(Liar::new(false, lies), &[0], secs(1));
    // The others hear of it through a relay alone, and look for it.
    net.network().partition(&[addr(4)], &[addr(1), addr(2), addr(3)]);
    act(&mut net, 4, |node, now| {
        for i in 1..4 {
            let [entity_id, relay] = [i, 0].map(|i| keys(i).entity_id());
            let peer = PeerAddr { entity_id, addrs: Vec::new(), relays: vec![relay] };
            node.mesh.endpoint_mut().dial(now, &peer).unwrap();
        }
    });
    net.run_for(secs(100)).unwrap();
    let real: BTreeSet<_> = (0..5).map(addr).collect();
    for i in 0..4 {
        let node = net.host(HostId(i));
        assert!(node.sent_to.keys().all(|to| real.contains(to)), "{i}: {:?}", node.sent_to);
    }
}

#[test]
fn what_a_later_version_says_is_passed_on_as_it_is_and_held_against_no_one() {
    const LATER: Topic = Topic(0x7777);
    let news = |_: &Liar, cx: &mut Cx<'_>| {
        let mut presence = Presence::default().encode();
        presence[0] |= 0x40;
        presence.extend_from_slice(b"a later field");
        let of = |topic, body: &[u8]| {
            let generation = cx.unix_us() / 10_000_000 * 10_000_000;
            near(Signed::new(cx.identity(), topic, generation, secs(60), body).as_bytes())
        };
        let unknown = Bytes::from_static(b"\xc8a kind that comes later");
        vec![unknown, of(Topic::PRESENCE, &presence), of(LATER, b"a later topic")]
    };
    // Node 3 hears it from node 0 alone.
    let (net, blamed) = blamed(Liar::new(false, news), &[0], secs(4));
    assert_eq!(blamed, BTreeSet::new());
    let known = net.host(HostId(3)).discovery().node(id(4)).unwrap();
    assert_eq!(known.announcement(LATER).unwrap(), "a later topic");
    assert!(known.announcement(Topic::PRESENCE).unwrap().ends_with(b"a later field"));
    assert!(net.host(HostId(0)).discovery().counts().unknown > 0);
}
