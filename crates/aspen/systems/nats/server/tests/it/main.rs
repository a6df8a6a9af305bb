//! The features that the README of async-nats shows. The script `clients` starts the servers, and names
//! them in `NATS_URLS`, `NATS_TOKEN` and `NATS_CA`. `NATS_WAIT` limits each case, in seconds.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use async_nats::jetstream::consumer::{PullConsumer, pull, push};
use async_nats::jetstream::message::PublishMessage;
use async_nats::jetstream::{self, AckKind, kv, stream};
use async_nats::{Client, ConnectOptions, HeaderMap, RequestErrorKind};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};

type Outcome<T = ()> = Result<T, async_nats::Error>;

fn variable(name: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| panic!("{name} is not set: run `cargo xtask test nats`"))
}

fn timeout() -> Duration {
    Duration::from_secs(variable("NATS_WAIT").parse().unwrap())
}

async fn run(case: impl Future<Output = Outcome>) {
    tokio::time::timeout(timeout() * 2, case).await.expect("the case ends in time").unwrap();
}

async fn connect(server: usize) -> Outcome<Client> {
    let options = ConnectOptions::with_token(variable("NATS_TOKEN"))
        .add_root_certificates(variable("NATS_CA").into())
        .connection_timeout(timeout())
        .request_timeout(Some(timeout()));
    Ok(options.connect(variable("NATS_URLS").split(',').nth(server).unwrap()).await?)
}

async fn context(server: usize) -> Outcome<jetstream::Context> {
    let mut context = jetstream::new(connect(server).await?);
    context.set_timeout(timeout());
    Ok(context)
}

/// Waits until the publisher's server knows all subscriptions of a client.
async fn settle(subscriber: &Client, publisher: &Client) -> Outcome {
    let subject = subscriber.new_inbox().replace("_INBOX", "settle");
    let mut probe = subscriber.subscribe(subject.clone()).await?;
    loop {
        publisher.publish(subject.clone(), Bytes::new()).await?;
        if tokio::time::timeout(Duration::from_millis(100), probe.next()).await.is_ok() {
            return Ok(());
        }
    }
}

/// A stream with the numbers from 1 to `count`, on the subjects `NAME.1` and `NAME.0` in turn.
async fn filled(name: &str, count: u64) -> Outcome<(jetstream::Context, stream::Stream)> {
    let context = context(1).await?;
    let config = stream::Config {
        name: name.into(),
        subjects: vec![format!("{name}.*")],
        max_messages: 10_000,
        ..Default::default()
    };
    let stream = context.get_or_create_stream(config).await?;
    for number in 1..=count {
        let subject = format!("{name}.{}", number % 2);
        let ack = context.publish(subject, number.to_string().into()).await?.await?;
        assert_eq!(ack.sequence, number);
    }
    Ok((context, stream))
}

async fn worker(stream: &stream::Stream) -> Outcome<PullConsumer> {
    let config = pull::Config {
        durable_name: Some("worker".into()),
        ack_wait: Duration::from_secs(600),
        ..Default::default()
    };
    Ok(stream.get_or_create_consumer("worker", config).await?)
}

/// Acknowledges all messages, and returns their sequence numbers.
async fn acknowledge<E: Into<async_nats::Error>>(
    mut messages: impl futures_util::Stream<Item = Result<jetstream::Message, E>> + Unpin,
) -> Outcome<Vec<u64>> {
    let mut sequences = Vec::new();
    while let Some(message) = messages.try_next().await.map_err(Into::into)? {
        message.double_ack().await?;
        sequences.push(message.info()?.stream_sequence);
    }
    Ok(sequences)
}

#[tokio::test]
#[ignore = "cargo xtask test nats"]
async fn async_nats_publishes_and_subscribes() {
    run(async {
        let publisher = connect(0).await?;
        let subscriber = connect(1).await?;
        let mut messages = subscriber.subscribe("rust.events.*").await?;
        settle(&subscriber, &publisher).await?;
        for number in 0..10 {
            let mut headers = HeaderMap::new();
            headers.insert("Number", number.to_string());
            publisher.publish_with_headers("rust.events.a", headers, "data".into()).await?;
        }
        for number in 0..10 {
            let message = messages.next().await.unwrap();
            assert_eq!(message.payload, "data");
            let headers = message.headers.unwrap();
            assert_eq!(headers.get("Number").unwrap().as_str(), number.to_string());
        }
        messages.drain().await?;
        assert!(messages.next().await.is_none());
        Ok(())
    })
    .await;
}

#[tokio::test]
#[ignore = "cargo xtask test nats"]
async fn async_nats_calls_a_queue_group() {
    run(async {
        let caller = connect(0).await?;
        let service = connect(2).await?;
        let mut requests = service.queue_subscribe("rust.echo", "workers".into()).await?;
        settle(&service, &caller).await?;
        let serve = async {
            let request = requests.next().await.unwrap();
            service.publish(request.reply.unwrap(), request.payload).await
        };
        let (answer, served) = tokio::join!(caller.request("rust.echo", "hi".into()), serve);
        served?;
        assert_eq!(answer?.payload, "hi");
        let error = caller.request("rust.missing", Bytes::new()).await.unwrap_err();
        assert_eq!(error.kind(), RequestErrorKind::NoResponders);
        Ok(())
    })
    .await;
}

#[tokio::test]
#[ignore = "cargo xtask test nats"]
async fn async_nats_manages_a_stream() {
    run(async {
        let (context, mut stream) = filled("rust_managed", 4).await?;
        for is_duplicate in [false, true] {
            let message = PublishMessage::build().message_id("once").payload("5".into());
            let ack = context.send_publish("rust_managed.1", message).await?.await?;
            assert_eq!((ack.sequence, ack.duplicate), (5, is_duplicate));
        }
        assert_eq!(stream.get_raw_message(2).await?.payload, "2");
        assert_eq!(stream.get_last_raw_message_by_subject("rust_managed.0").await?.sequence, 4);
        assert_eq!(stream.purge().keep(2).await?.purged, 3);
        let state = &stream.info().await?.state;
        assert_eq!((state.messages, state.first_sequence, state.last_sequence), (2, 4, 5));
        let streams: Vec<_> = context.streams().try_collect().await?;
        assert!(streams.iter().any(|info| info.config.name == "rust_managed"));
        assert!(context.query_account().await?.streams >= 1);
        assert!(context.delete_stream("rust_managed").await?.success);
        Ok(())
    })
    .await;
}

#[tokio::test]
#[ignore = "cargo xtask test nats"]
async fn async_nats_pulls_messages() {
    run(async {
        let (_, stream) = filled("rust_pulled", 60).await?;
        let mut worker = worker(&stream).await?;
        let fetched = worker.fetch().max_messages(3).messages().await?;
        assert_eq!(acknowledge(fetched).await?, [1, 2, 3]);
        let batch = worker.batch().max_messages(2).expires(timeout()).messages().await?;
        assert_eq!(acknowledge(batch).await?, [4, 5]);

        let mut one = worker.batch().max_messages(1).expires(timeout()).messages().await?;
        one.try_next().await?.unwrap().ack_with(AckKind::Nak(None)).await?;
        let mut rest = acknowledge(worker.messages().await?.take(55)).await?;
        rest.sort_unstable();
        assert_eq!(rest, Vec::from_iter(6..=60));

        assert!(acknowledge(worker.fetch().messages().await?).await?.is_empty());
        let info = worker.info().await?;
        assert_eq!((info.num_pending, info.num_ack_pending), (0, 0));
        assert_eq!(info.ack_floor.stream_sequence, 60);
        Ok(())
    })
    .await;
}

#[tokio::test]
#[ignore = "cargo xtask test nats"]
async fn async_nats_reads_in_order() {
    run(async {
        let (context, stream) = filled("rust_ordered", 6).await?;
        let filter_subject = "rust_ordered.0".into();
        let config = pull::OrderedConfig { filter_subject, ..Default::default() };
        let pulled = stream.create_consumer(config).await?.messages().await?;
        let pulled: Vec<_> = pulled.take(3).map_ok(|it| it.payload.clone()).try_collect().await?;
        assert_eq!(pulled, ["2", "4", "6"]);

        let deliver_subject = context.client().new_inbox();
        let config = push::OrderedConfig { deliver_subject, ..Default::default() };
        let pushed = stream.create_consumer(config).await?.messages().await?;
        let pushed: Vec<_> = pushed.take(6).map_ok(|it| it.payload.clone()).try_collect().await?;
        assert_eq!(pushed, ["1", "2", "3", "4", "5", "6"]);
        Ok(())
    })
    .await;
}

#[tokio::test]
#[ignore = "cargo xtask test nats"]
async fn async_nats_uses_a_bucket() {
    run(async {
        let context = context(2).await?;
        let config = kv::Config { bucket: "rust".into(), ..Default::default() };
        let bucket = context.create_key_value(config).await?;
        let first = bucket.create("colour", "red".into()).await?;
        assert!(bucket.create("colour", "blue".into()).await.is_err());

        let mut watch = bucket.watch_with_history("colour").await?;
        assert_eq!(watch.try_next().await?.unwrap().value, "red");
        let second = bucket.update("colour", "green".into(), first).await?;
        assert_eq!(watch.try_next().await?.unwrap().revision, second);
        assert_eq!(bucket.get("colour").await?.unwrap(), "green");
        assert_eq!(bucket.entry("colour").await?.unwrap().revision, second);

        bucket.put("size", "7".into()).await?;
        bucket.delete("colour").await?;
        assert_eq!(watch.try_next().await?.unwrap().operation, kv::Operation::Delete);
        assert_eq!(bucket.get("colour").await?, None);
        assert_eq!(bucket.keys().await?.try_collect::<Vec<_>>().await?, ["size"]);
        assert_eq!(bucket.status().await?.history(), 1);
        assert!(context.delete_key_value("rust").await?.success);
        Ok(())
    })
    .await;
}
