//! Restricted nodes, against a peer that gives itself all rights.

use std::time::Duration;

use bytes::Bytes;
use net_node::{
    ChannelConfig, Cx, EntityKeypair, Entry, Item, MeshConfig, MeshNode, MeshSecret, MeshSecrets,
    Message, PeerAddr, PeerEvent, Protocol, Reason, RpcError, Status, StreamEvent, StreamRef,
    SubscribeError, SubscribeOptions, Topic, Verb,
};

use crate::pair::addr_of;

const ALL: [Verb; 4] = [Verb::Publish, Verb::Subscribe, Verb::Serve, Verb::Call];

/// Keeps the announcement of the node's channels.
struct Authority(Option<Bytes>);

impl Protocol for Authority {
    fn on_message(&mut self, _: &mut Cx<'_>, _: StreamRef, _: Message) {}

    fn on_stream(&mut self, _: &mut Cx<'_>, _: StreamRef, _: StreamEvent) {}

    fn on_peer(&mut self, cx: &mut Cx<'_>, event: &PeerEvent) {
        if let PeerEvent::Announced { peer, topic: Topic::CHANNELS, body, .. } = event
            && *peer == cx.node_id()
        {
            self.0 = Some(body.clone());
        }
    }
}

fn config(seed: u8, secret: MeshSecret) -> MeshConfig {
    MeshConfig::new(EntityKeypair::from_seed([seed; 32]), secret, ([127, 0, 0, 1], 0).into())
}

struct Guest(MeshNode, Entry<Authority>);

impl Guest {
    fn new(seed: u8) -> Self {
        let mut config =
            config(seed, MeshSecrets::from(MeshSecret::from_cookie("mesh")).guest_key());
        config.endpoint.is_restricted = true;
        let authority = config.protocols.add([], Authority(None));
        let guest = Self(MeshNode::bind(config).unwrap(), authority);
        guest.allow(&guest, Some(""));
        guest
    }

    fn allow(&self, peer: &Self, prefix: Option<&str>) {
        let is_own = self.0.node_id() == peer.0.node_id();
        let verbs = ALL.into_iter().chain(is_own.then_some(Verb::Consume));
        let rights = prefix.map(|prefix| verbs.map(|verb| (verb, prefix.to_owned())).collect());
        self.0.with_protocol(self.1, |_, cx| cx.set_rights(peer.0.entity_id(), rights));
    }

    async fn hear_channels_of(&self, other: &Self) {
        let body = other.0.until(|node| node.with_protocol(other.1, |own, _| own.0.clone())).await;
        let peer = other.0.node_id();
        let entity = other.0.entity_id();
        let topic = Topic::CHANNELS;
        self.0.with_protocol(self.1, |_, cx| {
            cx.report(PeerEvent::Announced { peer, entity, topic, body });
        });
    }
}

/// An honest node that allows the other one the names that start with `own`.
async fn pair() -> (Guest, Guest) {
    let honest = Guest::new(1);
    let liar = Guest::new(2);
    honest.allow(&liar, Some("own"));
    liar.allow(&honest, Some(""));
    liar.0.connect(&addr_of(&honest.0)).await.unwrap();
    honest.0.add_peer(addr_of(&liar.0));
    (honest, liar)
}

fn patient() -> SubscribeOptions {
    SubscribeOptions { wait: Duration::from_secs(60), ..SubscribeOptions::default() }
}

#[tokio::test]
async fn the_server_checks_each_call() {
    let (honest, liar) = pair().await;
    let _served = ["own", "other"].map(|name| {
        honest.0.service(name).unary("m", |_, (): ()| async { Ok(1) }).start().unwrap()
    });
    let call =
        async |name| liar.0.client(name).at(honest.0.node_id()).call::<(), i32>("m", &()).await;
    assert_eq!(call("own").await.unwrap(), 1);
    assert!(matches!(
        call("other").await,
        Err(RpcError::ServerError { status: Status::CAPABILITY_DENIED, .. })
    ));
}

#[tokio::test]
async fn the_publisher_checks_each_subscription_and_ends_it_with_the_right() {
    let (honest, liar) = pair().await;
    let [own, _other] =
        ["own", "other"].map(|name| honest.0.publisher(ChannelConfig::new(name).unwrap()).unwrap());
    liar.hear_channels_of(&honest).await;
    let refused = liar.0.subscribe("other", patient()).await.err();
    assert_eq!(refused, Some(SubscribeError::Refused(Reason::Unauthorized)));
    let group = SubscribeOptions { group: "workers".into(), ..patient() };
    assert_eq!(liar.0.subscribe("own", group).await.err(), refused);
    let names = liar.0.channels_of(honest.0.node_id(), Duration::from_secs(60)).await.unwrap();
    assert_eq!(names, [own.name().clone()]);
    let _events = liar.0.subscribe("own", patient()).await.unwrap();
    assert!(honest.0.has_session(liar.0.node_id()));
    honest.allow(&liar, None);
    assert!(!honest.0.has_session(liar.0.node_id()));
}

#[tokio::test]
async fn the_subscriber_checks_each_publisher() {
    let (honest, liar) = pair().await;
    let [other, own] =
        ["other", "own"].map(|name| liar.0.publisher(ChannelConfig::new(name).unwrap()).unwrap());
    honest.hear_channels_of(&liar).await;
    let mut events = honest.0.subscribe("/", patient()).await.unwrap();
    other.publish("forged").unwrap();
    own.publish("true").unwrap();
    loop {
        match events.next().await.unwrap() {
            Item::Event { payload, .. } => break assert_eq!(payload, "true"),
            Item::Joined { channel, .. } => assert_eq!(channel.as_str(), "own"),
            item => panic!("{item:?}"),
        }
    }
}

#[tokio::test]
async fn a_member_relays_between_listed_guests() {
    let member =
        MeshConfig { guest_services: &["net.echo"], ..config(3, MeshSecret::from_cookie("mesh")) };
    let member = MeshNode::bind(member).unwrap();
    let one = Guest::new(1);
    let other = Guest::new(2);
    other.allow(&one, Some(""));
    for guest in [&one, &other] {
        guest.0.connect(&addr_of(&member)).await.unwrap();
        member.relay_for_guest(guest.0.node_id(), true);
    }
    let hidden = PeerAddr {
        entity_id: other.0.entity_id(),
        addrs: Vec::new(),
        relays: vec![member.entity_id()],
    };
    let peer = one.0.connect(&hidden).await.unwrap();
    assert!(one.0.has_session(peer) && one.0.seen_at(peer).is_none());
}
