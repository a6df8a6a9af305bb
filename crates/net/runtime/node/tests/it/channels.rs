//! Publish and subscribe over real sockets.

use std::time::Duration;

use bytes::Bytes;
use net_channels::limits::MAX_LISTED_CHANNELS;
use net_node::{
    Access, ChannelConfig, Item, MeshNode, Reason, SubscribeError, SubscribeOptions, Subscription,
};
use net_types::limits::MAX_CHANNEL_EVENT_BYTES;

use crate::pair::pair;

/// The payload of the next event; what else happens is skipped.
async fn next_event(subscription: &mut Subscription) -> Bytes {
    loop {
        match subscription.next().await.unwrap() {
            Item::Event { payload, .. } => return payload,
            Item::Joined { .. } => {}
            other => panic!("{other:?}"),
        }
    }
}

/// One program, whether publisher and subscriber share a node or not.
async fn publish_and_subscribe(publishing: &MeshNode, subscribing: &MeshNode) {
    let config = ChannelConfig::new("sensors/temperature").unwrap();
    let publisher = publishing.publisher(config).unwrap();
    let mut subscription =
        subscribing.subscribe("sensors/temperature", SubscribeOptions::default()).await.unwrap();
    for i in 0..1_000u32 {
        let published = publisher.publish(i.to_le_bytes()).unwrap();
        assert_eq!((published.subscribers, published.refused), (1, 0));
    }
    for i in 0..1_000u32 {
        assert_eq!(next_event(&mut subscription).await, i.to_le_bytes()[..]);
    }
    assert_eq!(publisher.flush(Duration::from_secs(10)).await, 0);
    publisher.publish("last").unwrap();
    drop(publisher);
    assert_eq!(next_event(&mut subscription).await, "last");
    let end = subscription.next().await.unwrap();
    assert!(matches!(end, Item::Left { reason: None, .. }), "{end:?}");
}

#[tokio::test]
async fn what_is_published_arrives_on_another_node() {
    let (a, b) = pair().await;
    publish_and_subscribe(&a, &b).await;
    publish_and_subscribe(&b, &a).await;
}

#[tokio::test]
async fn what_is_published_arrives_on_the_same_node() {
    let (a, _) = pair().await;
    publish_and_subscribe(&a, &a).await;
}

/// What a publisher counts as received is read, also by a program that is told to stop.
#[tokio::test]
async fn a_subscription_that_stops_gives_all_that_was_acknowledged() {
    let (a, b) = pair().await;
    for subscribing in [&b, &a] {
        let publisher = a.publisher(ChannelConfig::new("jobs").unwrap()).unwrap();
        let mut events = subscribing.subscribe("jobs", SubscribeOptions::default()).await.unwrap();
        publisher.subscribed().await;
        for i in 0..5_000u32 {
            publisher.publish(i.to_le_bytes()).unwrap();
        }
        assert_eq!(publisher.flush(Duration::from_secs(10)).await, 0);
        events.stop();
        for i in 0..5_000u32 {
            assert_eq!(next_event(&mut events).await, i.to_le_bytes()[..]);
        }
        let mut is_over = false;
        let mut after = 0;
        while let Some(item) = events.next().await {
            is_over |= matches!(item, Item::Left { .. });
            after += usize::from(matches!(item, Item::Event { .. }));
        }
        assert_eq!((is_over, after, publisher.subscribers()), (true, 0, 0));
    }
}

#[tokio::test]
async fn the_example_of_the_readme_works() -> Result<(), Box<dyn std::error::Error>> {
    let (node, other) = pair().await;
    let mut readings = Vec::new();
    let mut missing = 0;
    let publisher = node.publisher(ChannelConfig::new("sensors/temperature")?)?;
    let mut events = other.subscribe("sensors/temperature", SubscribeOptions::default()).await?;
    publisher.publish("21.5")?;
    while let Some(item) = events.next().await {
        match item {
            Item::Event { payload, .. } => readings.push(payload),
            Item::Lost { count, .. } => missing += count,
            // A publisher came, left or refuses.
            Item::Joined { .. } | Item::Left { .. } | Item::Refused { .. } => {}
        }
        if !readings.is_empty() {
            break;
        }
    }
    assert_eq!((readings, missing), (vec![Bytes::from("21.5")], 0));
    Ok(())
}

#[tokio::test]
async fn a_subscription_finds_publishers_that_come_later_and_hears_why_it_is_refused() {
    let (a, b) = pair().await;
    let options = SubscribeOptions { wait: Duration::ZERO, ..SubscribeOptions::default() };
    let mut early = b.subscribe("news", options).await.unwrap();
    let publisher = a.publisher(ChannelConfig::new("news").unwrap()).unwrap();
    let joined = early.next().await.unwrap();
    assert!(matches!(joined, Item::Joined { publisher, .. } if publisher == a.entity_id()));
    publisher.publish("first").unwrap();
    assert_eq!(next_event(&mut early).await, "first");
    let access = Some(Access::by_token([a.entity_id()]));
    let config = ChannelConfig { access, ..ChannelConfig::new("secret").unwrap() };
    let _secret = a.publisher(config).unwrap();
    let refused = b.subscribe("secret", SubscribeOptions::default()).await;
    assert_eq!(refused.err(), Some(SubscribeError::Refused(Reason::Unauthorized)));
}

#[tokio::test]
async fn an_event_that_is_too_long_is_refused_with_the_limit() {
    let (a, _) = pair().await;
    let publisher = a.publisher(ChannelConfig::new("bulk").unwrap()).unwrap();
    let longest = vec![0; MAX_CHANNEL_EVENT_BYTES + 1];
    assert!(publisher.publish(&longest[1..]).is_ok());
    let refused = publisher.publish(&longest).unwrap_err();
    assert_eq!(refused.to_string(), "event too large: it has 1048577 bytes, the limit is 1048576");
    let many = [Bytes::new(), Bytes::from(longest)];
    assert_eq!(publisher.publish_many(&many), Err(refused));
}

#[tokio::test]
async fn all_channels_of_a_node_are_listed_however_many_it_has() {
    let (a, b) = pair().await;
    let publish = |i| b.publisher(ChannelConfig::new(&format!("room/{i:04}")).unwrap()).unwrap();
    let publishers: Vec<_> = (0..=MAX_LISTED_CHANNELS).map(publish).collect();
    let names = a.channels_of(b.node_id(), Duration::from_secs(10)).await.unwrap();
    assert!(names.iter().eq(publishers.iter().map(|publisher| publisher.name())));
}
