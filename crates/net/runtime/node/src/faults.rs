//! Injects socket errors under the real driver, for tests. An error for one peer or packet must not affect
//! other traffic, and a broken socket must be replaced.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use net_types::{PeerAddr, lock};
use quinn_udp::Transmit;
use rustix::io::Errno;

use crate::socket::MeshSocket;
use crate::{
    CallOptions, EntityKeypair, HandlerFuture, MeshConfig, MeshNode, MeshSecret, RpcContext,
    ServiceName,
};

const EINTR: i32 = Errno::INTR.raw_os_error();
const EIO: i32 = Errno::IO.raw_os_error();
const EBADF: i32 = Errno::BADF.raw_os_error();
const EAGAIN: i32 = Errno::AGAIN.raw_os_error();
const EINVAL: i32 = Errno::INVAL.raw_os_error();
const ENOTSOCK: i32 = Errno::NOTSOCK.raw_os_error();
const EMSGSIZE: i32 = Errno::MSGSIZE.raw_os_error();

/// Answers a call of the socket, which is to send or, without a batch, to receive.
type FaultInjector = Box<dyn FnMut(Option<&Transmit<'_>>) -> Option<i32> + Send>;

/// What the system answers instead of doing something, if it is set.
#[derive(Clone, Default)]
pub(crate) struct Faults(Arc<Mutex<Option<FaultInjector>>>);

impl Faults {
    pub(crate) fn check(&self, batch: Option<&Transmit<'_>>) -> io::Result<()> {
        let errno = lock(&self.0).as_mut().and_then(|answer| answer(batch));
        errno.map_or(Ok(()), |errno| Err(io::Error::from_raw_os_error(errno)))
    }

    fn set(&self, answer: impl FnMut(Option<&Transmit<'_>>) -> Option<i32> + Send + 'static) {
        *lock(&self.0) = Some(Box::new(answer));
    }
}

/// Every number of an error that may concern one packet or peer. The system's library repeats a call that was
/// interrupted, and a full socket says when it has space.
fn errnos() -> impl Iterator<Item = i32> + Clone {
    (1..=133).filter(|errno| ![EINTR, EBADF, EAGAIN, ENOTSOCK].contains(errno))
}

fn node(seed: u8) -> (MeshNode, Faults) {
    let loopback = SocketAddr::from(([127, 0, 0, 1], 0));
    let identity = EntityKeypair::from_seed([seed; 32]);
    let config = MeshConfig::new(identity, MeshSecret::from_cookie("mesh"), loopback);
    let socket = MeshSocket::bind(loopback, config.socket_buffer_bytes).unwrap();
    let faults = socket.faults.clone();
    (MeshNode::start_on(config, socket).unwrap(), faults)
}

fn echo() -> ServiceName {
    ServiceName::new("echo").unwrap()
}

/// A node that echoes.
fn echoing(seed: u8) -> (MeshNode, Faults) {
    let (node, faults) = node(seed);
    let handler = |_: RpcContext, body: Bytes| HandlerFuture::ready(Ok(body));
    std::mem::forget(node.serve(echo(), Arc::new(handler)).unwrap());
    (node, faults)
}

/// A node whose socket has faults, and another one that it has a session with; both echo.
async fn pair() -> (MeshNode, Faults, MeshNode) {
    let (node, faults) = echoing(1);
    let (peer, _) = echoing(2);
    node.connect(&PeerAddr::direct(peer.entity_id(), peer.local_addr())).await.unwrap();
    (node, faults, peer)
}

/// Calls of both nodes to each other, with bodies of that length.
async fn talk(a: &MeshNode, b: &MeshNode, len: usize) {
    let body = Bytes::from(vec![7; len]);
    for (from, to) in [(a, b), (b, a)] {
        let reply = from.call(to.node_id(), &echo(), body.clone(), CallOptions::default()).await;
        assert_eq!(reply.unwrap().body, body);
    }
}

#[tokio::test]
async fn errors_of_sending_to_some_leave_the_others_alone() {
    let (node, faults, peer) = pair().await;
    let failed = Arc::new(AtomicUsize::new(0));
    let trains = Arc::new(AtomicUsize::new(0));
    let counts = (failed.clone(), trains.clone());
    let good = peer.local_addr();
    let mut errors = errnos().cycle();
    faults.set(move |batch| {
        let batch = batch?;
        if batch.destination == good {
            counts.1.fetch_add(usize::from(batch.segment_size.is_some()), Ordering::Relaxed);
            return None;
        }
        counts.0.fetch_add(1, Ordering::Relaxed);
        // The system itself refuses port 0, with an error that may also mean that the card takes no batches.
        if batch.destination.port() == 0 { None } else { errors.next() }
    });
    let mut others = 10..;
    while failed.load(Ordering::Relaxed) < 1_000 {
        let seed = others.next().unwrap();
        let entity = EntityKeypair::from_seed([seed; 32]).entity_id();
        let addrs = (0..8).map(|port| SocketAddr::from(([127, 0, 0, 2], port))).collect();
        let other = PeerAddr { entity_id: entity, addrs, relays: Vec::new() };
        let dial = tokio::time::timeout(Duration::ZERO, node.connect(&other));
        assert!(dial.await.is_err(), "it is not there");
        talk(&node, &peer, 100).await;
    }
    talk(&node, &peer, 1_000_000).await;
    assert!(trains.load(Ordering::Relaxed) > 10, "batches still leave together");
}

#[tokio::test]
async fn errors_of_receiving_end_nothing() {
    let (node, faults, peer) = pair().await;
    // Each once, between calls that work; then each many times in a row, a thousand of them together.
    for times in [1, 8] {
        let mut errors = errnos().flat_map(move |errno| std::iter::repeat_n(errno, times));
        let is_over = Arc::new(AtomicBool::new(false));
        let mut calls = 0;
        let tell = is_over.clone();
        faults.set(move |batch| {
            calls += usize::from(batch.is_none());
            let is_due = batch.is_none() && (times > 1 || calls % 2 == 0);
            let error = if is_due { errors.next() } else { return None };
            tell.store(error.is_none(), Ordering::Relaxed);
            error
        });
        while !is_over.load(Ordering::Relaxed) {
            talk(&node, &peer, 100).await;
        }
    }
}

#[tokio::test]
async fn a_socket_that_is_gone_is_replaced_and_its_sessions_live_on() {
    let (node, faults, peer) = pair().await;
    let session = node.peers()[0].1.session;
    for errno in [EBADF, ENOTSOCK] {
        for is_send in [true, false] {
            let mut left = Some(errno);
            faults.set(move |batch| if batch.is_some() == is_send { left.take() } else { None });
            talk(&node, &peer, 100_000).await;
        }
    }
    assert_eq!(node.peers()[0].1.session, session);
}

#[tokio::test]
async fn what_does_not_pass_in_batches_is_sent_one_by_one_and_to_others_in_batches() {
    for errno in [EIO, EINVAL] {
        let (node, faults, peer) = pair().await;
        let other = echoing(3).0;
        node.connect(&PeerAddr::direct(other.entity_id(), other.local_addr())).await.unwrap();
        let batches = [(); 2].map(|()| Arc::new(AtomicUsize::new(0)));
        let counts = batches.clone();
        let refused = peer.local_addr();
        faults.set(move |batch| {
            let batch = batch?;
            let is_batch = batch.segment_size.is_some();
            let is_refused = batch.destination == refused;
            counts[usize::from(is_refused)].fetch_add(usize::from(is_batch), Ordering::Relaxed);
            (is_batch && is_refused).then_some(errno)
        });
        talk(&node, &peer, 1_000_000).await;
        talk(&node, &other, 1_000_000).await;
        let [passed, tried] = batches.map(|count| count.load(Ordering::Relaxed));
        assert!((1..10).contains(&tried) && passed > 10, "{tried} and {passed} batches");
    }
}

#[tokio::test]
async fn a_path_that_the_system_knows_to_be_narrow_carries_large_calls() {
    let (node, faults, peer) = pair().await;
    faults.set(|batch| {
        let batch = batch?;
        let is_long = batch.segment_size.unwrap_or(batch.contents.len()) > 1_172;
        is_long.then_some(if batch.segment_size.is_some() { EINVAL } else { EMSGSIZE })
    });
    talk(&node, &peer, 100_000).await;
}
