//! Peers that are known by a host's name.

use net_node::{ConnectError, DialError, PeerAddr, StreamConfig, StreamError};

use crate::pair::{addr_of, node};

#[tokio::test]
async fn a_peer_is_found_by_name() {
    let a = node(1, "mesh");
    let b = node(2, "mesh");
    a.add_peer_at(b.entity_id(), format!("localhost:{}", b.local_addr().port()));
    a.open_stream(b.node_id(), StreamConfig::default()).await.unwrap();
}

#[tokio::test]
async fn a_name_is_looked_up_again_when_a_dial_begins() {
    let a = node(1, "mesh");
    let b = node(2, "mesh");
    a.add_peer_at(b.entity_id(), format!("localhost:{}", b.local_addr().port()));
    a.open_stream(b.node_id(), StreamConfig::default()).await.unwrap();
    a.disconnect(b.node_id());
    // The address that is known is wrong, and the dial begins with it.
    let nowhere = PeerAddr::direct(b.entity_id(), ([127, 0, 0, 1], 1).into());
    a.connect(&nowhere).await.unwrap();
}

#[tokio::test]
async fn a_name_that_is_not_found_disturbs_nothing() {
    let a = node(1, "mesh");
    let b = node(2, "mesh");
    let lost = node(3, "mesh").node_id();
    a.add_peer_at(node(3, "mesh").entity_id(), "host.invalid:7000".to_owned());
    a.connect(&addr_of(&b)).await.unwrap();
    for _ in 0..2 {
        let error = a.open_stream(lost, StreamConfig::default()).await.err().unwrap();
        assert_eq!(error, StreamError::Connect(ConnectError::Dial(DialError::NoAddress)));
    }
    a.shutdown().await;
}
