//! Peers that know only the guest key.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use net_node::{
    CallOptions, EntityKeypair, HandlerFuture, MeshConfig, MeshNode, MeshSecret, MeshSecrets,
    RpcContext, RpcError, ServiceName, Status, StreamConfig, StreamMode, Subprotocol,
};

use crate::pair::{addr_of, node};

#[tokio::test]
async fn a_guest_reaches_only_its_services_and_outlasts_a_change_of_the_secret() {
    let loopback = SocketAddr::from(([127, 0, 0, 1], 0));
    let secrets = MeshSecrets::from(MeshSecret::from_cookie("mesh"));
    let config = |seed, secrets: MeshSecrets| {
        MeshConfig::new(EntityKeypair::from_seed([seed; 32]), secrets, loopback)
    };
    let host =
        MeshNode::bind(MeshConfig { guest_services: &["open"], ..config(1, secrets.clone()) })
            .unwrap();
    let guest = MeshNode::bind(config(2, secrets.guest_key().into())).unwrap();
    let member = node(3, "mesh");
    let names =
        ["open", "open.method", "opener", "closed"].map(|name| ServiceName::new(name).unwrap());
    let echo = |_: RpcContext, body| HandlerFuture::ready(Ok(body));
    let _served = names.clone().map(|name| host.serve(name, Arc::new(echo)).unwrap());
    let answered = async |caller: &MeshNode| {
        let mut all = Vec::new();
        for name in &names {
            all.push(
                match caller.call(host.node_id(), name, Bytes::new(), CallOptions::default()).await
                {
                    Err(RpcError::ServerError { status: Status::CAPABILITY_DENIED, .. }) => false,
                    reply => reply.map(|_| true).unwrap(),
                },
            );
        }
        all
    };
    [&guest, &member].into_iter().for_each(|caller| caller.add_peer(addr_of(&host)));
    assert_eq!(answered(&guest).await, [true, true, false, false]);
    assert_eq!([answered(&member).await, answered(&host).await], [[true; 4]; 2]);
    assert!(host.is_guest(guest.node_id()) && !host.is_guest(member.node_id()));

    let subprotocol = Subprotocol(0x8001);
    let mode = StreamMode::ORDERED;
    let _listener = host.listen(subprotocol).unwrap();
    let stream = guest
        .open_stream(host.node_id(), StreamConfig { subprotocol, mode, ..StreamConfig::default() })
        .await;
    let mut stream = stream.unwrap();
    assert!(
        stream.send(Bytes::from_static(b"a")).await.is_err() || stream.receive().await.is_err()
    );

    let session = || guest.peers()[0].1.session;
    let before = session();
    host.set_secrets(MeshSecrets { current: MeshSecret::from_cookie("new"), ..secrets }).unwrap();
    assert_eq!((answered(&guest).await[0], session()), (true, before));
}
