//! Redis Streams.

use std::sync::Arc;

use net_bus::{Ack, Adapter, AdapterError};
use net_bus_durable::{RedisAdapter, RedisOptions};

use crate::scenarios::{self, batch, numbers};
use crate::server::{Kind, Server};

fn options(server: &Server) -> RedisOptions {
    RedisOptions::new(server.address(), "events")
}

fn adapter(server: &Server) -> Arc<RedisAdapter> {
    Arc::new(RedisAdapter::new(options(server)))
}

/// Sends one command to the server.
async fn command(server: &Server, words: &[&str]) {
    let client = redis::Client::open(server.address()).unwrap();
    let mut connection = client.get_multiplexed_async_connection().await.unwrap();
    let mut command = redis::cmd(words[0]);
    words[1..].iter().for_each(|word| {
        command.arg(*word);
    });
    command.exec_async(&mut connection).await.unwrap();
}

#[tokio::test]
async fn a_retried_batch_is_stored_once() {
    let server = Server::start(Kind::Redis);
    scenarios::a_retried_batch_is_stored_once([adapter(&server), adapter(&server)]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_event_is_lost_or_doubled_by_crashes() {
    let server = Server::start(Kind::Redis);
    let adapter = adapter(&server);
    scenarios::no_event_is_lost_or_doubled_by_crashes(server, adapter).await;
}

#[tokio::test]
async fn a_silent_server_is_given_up() {
    let server = Server::start(Kind::Redis);
    let adapter = adapter(&server);
    scenarios::a_silent_server_is_given_up(server, adapter).await;
}

#[tokio::test]
async fn lost_data_stops_the_shard() {
    let server = Server::start(Kind::Redis);
    let adapter = adapter(&server);
    let accept = || adapter.accept_loss().unwrap();
    scenarios::lost_data_stops_the_shard(server, adapter.clone(), accept).await;
}

#[tokio::test]
async fn a_loss_is_found_out_after_a_restart() {
    let server = Server::start(Kind::Redis);
    let folder = tempfile::tempdir().unwrap();
    let known = Some(folder.path().join("known.json"));
    let options = RedisOptions { known, ..options(&server) };
    let adapters = [options.clone(), options].map(|o| Arc::new(RedisAdapter::new(o)) as _);
    scenarios::a_loss_is_found_out_after_a_restart(server, adapters).await;
}

#[tokio::test]
async fn trimmed_events_are_counted() {
    let server = Server::start(Kind::Redis);
    let options = RedisOptions { max_events: Some(1_000), ..options(&server) };
    scenarios::trimmed_events_are_counted(Arc::new(RedisAdapter::new(options))).await;
}

#[tokio::test]
async fn a_stream_that_is_deleted_under_a_live_connection_is_not_made_again() {
    let server = Server::start(Kind::Redis);
    let adapter = adapter(&server);
    adapter.init().await.unwrap();
    adapter.on_batch(batch(7, 0, 10)).await.unwrap();
    command(&server, &["DEL", "events:0"]).await;
    let lost = Err(AdapterError::LostData { from: 10, to: 0 });
    assert_eq!(adapter.on_batch(batch(7, 10, 10)).await, lost);
    assert_eq!(adapter.on_batch(batch(7, 20, 10)).await, lost);
    assert!(numbers(&*adapter).await.is_empty());
}

#[tokio::test]
async fn a_server_that_refuses_writes_is_transient_and_looked_up_again() {
    let server = Server::start(Kind::Redis);
    let adapter = adapter(&server);
    adapter.init().await.unwrap();
    adapter.on_batch(batch(7, 0, 10)).await.unwrap();
    command(&server, &["REPLICAOF", "127.0.0.1", "1"]).await;
    let refused = adapter.on_batch(batch(7, 10, 10)).await;
    assert!(matches!(refused, Err(AdapterError::Transient(_))), "{refused:?}");
    command(&server, &["REPLICAOF", "NO", "ONE"]).await;
    assert_eq!(adapter.on_batch(batch(7, 10, 10)).await, Ok(()));
    assert_eq!(numbers(&*adapter).await, (0..20).collect::<Vec<_>>());
}

#[tokio::test]
async fn events_count_as_safe_on_disk_only_where_the_server_syncs() {
    let server = Server::start(Kind::Redis);
    let adapter = adapter(&server);
    adapter.init().await.unwrap();
    assert_eq!(adapter.ack(), Ack::Disk);
    command(&server, &["CONFIG", "SET", "appendfsync", "everysec"]).await;
    adapter.init().await.unwrap();
    assert_eq!(adapter.ack(), Ack::Memory);
}
