//! Whole nodes, one of them behind a gateway that passes packets on, or only says so.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use net_node::{EntityKeypair, MeshConfig, MeshNode, MeshSecret, PeerAddr};
use net_portmap::{Network, PortMap};
use tokio::net::UdpSocket;

use crate::igd::Igd;
use crate::router::{Router, pcp};

fn node(seed: u8) -> MeshNode {
    let identity = EntityKeypair::from_seed([seed; 32]);
    let secret = MeshSecret::from_cookie("mesh");
    let config = MeshConfig::new(identity, secret, ([127, 0, 0, 1], 0).into());
    MeshNode::bind(MeshConfig { discovers: true, ..config }).unwrap()
}

/// Passes on what comes to `outside`, each sender from a port of its own, and the answers back.
async fn pass_on(outside: Arc<UdpSocket>, inside: SocketAddr) {
    let mut senders: BTreeMap<SocketAddr, Arc<UdpSocket>> = BTreeMap::new();
    let mut buffer = [0; 9_000];
    while let Ok((len, from)) = outside.recv_from(&mut buffer).await {
        let socket = match senders.get(&from) {
            Some(socket) => socket.clone(),
            None => Arc::new(UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap()),
        };
        socket.send_to(&buffer[..len], inside).await.unwrap();
        if senders.insert(from, socket.clone()).is_none() {
            tokio::spawn(pass_back(socket, outside.clone(), from));
        }
    }
}

async fn pass_back(socket: Arc<UdpSocket>, outside: Arc<UdpSocket>, to: SocketAddr) {
    let mut buffer = [0; 9_000];
    while let Ok((len, _)) = socket.recv_from(&mut buffer).await {
        outside.send_to(&buffer[..len], to).await.unwrap();
    }
}

/// Whether another node hears of the mapped address of one behind a gateway.
async fn is_told(host: u8, passes_on: bool) -> bool {
    let [home, other] = [1, 2].map(node);
    home.connect(&PeerAddr::direct(other.entity_id(), other.local_addr())).await.unwrap();
    let outside = Arc::new(UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap());
    let mapped = outside.local_addr().unwrap();
    let gives = move |request: &[u8]| {
        let mut answer = pcp(request)?;
        answer[42..44].copy_from_slice(&mapped.port().to_be_bytes());
        Some(answer)
    };
    let router = Router::start(host, gives).await;
    if passes_on {
        tokio::spawn(pass_on(outside.clone(), home.local_addr()));
    }
    let own = Ipv4Addr::LOCALHOST;
    let search = SocketAddrV4::new(Ipv4Addr::LOCALHOST, 1);
    let network = Network { own, router: Some(router.at), search };
    let folder = tempfile::tempdir().unwrap();
    let ports = PortMap::keep_in(&home, folder.path().join("port"), move || Some(network));
    let is_known = |node: &MeshNode| {
        let members = node.members();
        members.iter().any(|(id, m)| *id == home.node_id() && m.addrs.contains(&mapped))
    };
    let proof = home.is_reached_at(mapped).await;
    assert_eq!(proof, Some(passes_on));
    let heard = async {
        while passes_on && !is_known(&other) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), heard).await.unwrap();
    let is_told = is_known(&home) || is_known(&other);
    ports.end().await;
    let last = router.requests().pop().unwrap();
    assert_eq!(last[4..8], [0; 4], "the mapping is not removed");
    is_told
}

#[tokio::test]
async fn a_mapped_address_is_told_once_another_node_reaches_it() {
    assert!(is_told(30, true).await);
}

#[tokio::test]
async fn one_that_leads_nowhere_is_not_told() {
    assert!(!is_told(31, false).await);
}

/// Keeps a port of the gateway until the gateway has it, and the file says so. Then the process is killed:
/// nothing is removed.
fn run_and_die(network: Network, file: PathBuf) -> u16 {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let port = runtime.block_on(async {
        let node = node(1);
        let _ports =
            std::mem::ManuallyDrop::new(PortMap::keep_in(&node, file.clone(), move || {
                Some(network)
            }));
        while !std::fs::read(&file).is_ok_and(|record| record.ends_with(b"}")) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        node.local_addr().port()
    });
    runtime.shutdown_background();
    port
}

/// The outside ports that a gateway maps after a node was killed and started again. Meanwhile the mapping may
/// have ended, and another machine may have taken the port.
async fn mapped_after_a_kill(host: u8, is_taken: bool) -> (u16, u16, Vec<u16>) {
    let igd = Igd::start(host, |body| body).await;
    let network = Network { own: *igd.search.ip(), router: None, search: igd.search };
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("ports/node");
    let killed = file.clone();
    let killed = tokio::task::spawn_blocking(move || run_and_die(network, killed)).await.unwrap();
    let outside = || igd.entries.lock().unwrap().iter().map(|e| e.outside).collect::<Vec<_>>();
    assert_eq!(outside(), [killed]);
    if is_taken {
        igd.entries.lock().unwrap()[0].client = "10.0.0.9".to_owned();
    }
    let node = node(1);
    let port = node.local_addr().port();
    let ports = PortMap::keep_in(&node, file.clone(), move || Some(network));
    let mapped = async {
        while !outside().contains(&port) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), mapped).await.unwrap();
    let mapped = outside();
    ports.end().await;
    assert!(!outside().contains(&port) && !file.exists());
    (killed, port, mapped)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_mapping_of_a_process_that_was_killed_is_removed_by_the_next_one() {
    let (_, port, mapped) = mapped_after_a_kill(40, false).await;
    assert_eq!(mapped, [port]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_that_another_machine_has_taken_meanwhile_is_left_to_it() {
    let (killed, port, mapped) = mapped_after_a_kill(41, true).await;
    assert_eq!(mapped, [killed, port]);
}
