//! NATS JetStream.

use std::sync::Arc;

use net_bus::{Ack, Adapter};
use net_bus_durable::{JetStreamAdapter, JetStreamOptions};

use crate::scenarios;
use crate::server::{Kind, Server};

fn options(server: &Server) -> JetStreamOptions {
    JetStreamOptions::new(server.address(), "events")
}

fn adapter(server: &Server) -> Arc<JetStreamAdapter> {
    Arc::new(JetStreamAdapter::new(options(server)))
}

#[tokio::test]
async fn a_retried_batch_is_stored_once() {
    let server = Server::start(Kind::Nats);
    scenarios::a_retried_batch_is_stored_once([adapter(&server), adapter(&server)]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_event_is_lost_or_doubled_by_crashes() {
    let server = Server::start(Kind::Nats);
    let adapter = adapter(&server);
    scenarios::no_event_is_lost_or_doubled_by_crashes(server, adapter).await;
}

#[tokio::test]
async fn a_silent_server_is_given_up() {
    let server = Server::start(Kind::Nats);
    let adapter = adapter(&server);
    scenarios::a_silent_server_is_given_up(server, adapter).await;
}

#[tokio::test]
async fn lost_data_stops_the_shard() {
    let server = Server::start(Kind::Nats);
    let adapter = adapter(&server);
    let accept = || adapter.accept_loss().unwrap();
    scenarios::lost_data_stops_the_shard(server, adapter.clone(), accept).await;
}

#[tokio::test]
async fn a_loss_is_found_out_after_a_restart() {
    let server = Server::start(Kind::Nats);
    let folder = tempfile::tempdir().unwrap();
    let known = Some(folder.path().join("known.json"));
    let options = JetStreamOptions { known, ..options(&server) };
    let adapters = [options.clone(), options].map(|o| Arc::new(JetStreamAdapter::new(o)) as _);
    scenarios::a_loss_is_found_out_after_a_restart(server, adapters).await;
}

#[tokio::test]
async fn trimmed_events_are_counted() {
    let server = Server::start(Kind::Nats);
    let options = JetStreamOptions { max_bytes: Some(1 << 20), ..options(&server) };
    scenarios::trimmed_events_are_counted(Arc::new(JetStreamAdapter::new(options))).await;
}

#[tokio::test]
async fn events_count_as_safe_on_disk_only_where_the_server_syncs() {
    let server = Server::start(Kind::Nats);
    assert_eq!(adapter(&server).ack(), Ack::Memory);
    let synced = JetStreamOptions { is_synced: true, ..options(&server) };
    assert_eq!(JetStreamAdapter::new(synced).ack(), Ack::Disk);
}
