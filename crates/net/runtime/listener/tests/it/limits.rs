//! How much a listener takes on, and how it ends.

use std::io::ErrorKind;
use std::time::Duration;

use net_listener::{ListenerConfig, ListenerLimits, Listeners};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};

use crate::echo::{Echo, is_echoed, is_ended, open};

const NO_IDLE: ListenerLimits = ListenerLimits { connections: 2, idle: None };

#[tokio::test]
async fn a_full_listener_closes_its_longest_idle_client_and_counts_no_silent_connection() {
    let listener = open(NO_IDLE, None).await;
    let _silent = TcpStream::connect(listener.addr).await.unwrap();
    let mut first = TcpStream::connect(listener.addr).await.unwrap();
    let mut second = TcpStream::connect(listener.addr).await.unwrap();
    assert!(is_echoed(&mut first).await && is_echoed(&mut second).await);
    let mut third = TcpStream::connect(listener.addr).await.unwrap();
    assert!(is_echoed(&mut third).await && is_ended(&mut first).await);
    assert!(is_echoed(&mut second).await);
    listener.reaches("connections", 3).await;
    assert_eq!((listener.metric("accepted_total"), listener.metric("evicted_total")), (4, 1));
    assert_eq!(
        (listener.metric("received_bytes_total"), listener.metric("sent_bytes_total")),
        (20, 20)
    );
}

#[tokio::test(start_paused = true)]
async fn a_connection_without_a_byte_is_cut_after_the_limit() {
    let limits = ListenerLimits { idle: Some(Duration::from_secs(60)), ..NO_IDLE };
    let listener = open(limits, None).await;
    let mut client = TcpStream::connect(listener.addr).await.unwrap();
    assert!(is_ended(&mut client).await);
    listener.reaches("connections", 0).await;
}

#[tokio::test]
async fn a_closing_listener_accepts_nothing_and_lets_connections_finish() {
    let listener = open(NO_IDLE, None).await;
    let listeners = listener.listeners;
    let addr = listener.addr;
    let mut client = TcpStream::connect(addr).await.unwrap();
    assert!(is_echoed(&mut client).await);
    let closing = tokio::spawn(listeners.close(Duration::from_secs(3600)));
    while TcpStream::connect(addr).await.is_ok() {
        tokio::task::yield_now().await;
    }
    assert!(is_echoed(&mut client).await, "an open connection may finish");
    client.shutdown().await.unwrap();
    assert!(is_ended(&mut client).await);
    assert!(closing.await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_does_not_finish_is_cut_at_the_deadline() {
    let listener = open(NO_IDLE, None).await;
    let mut client = TcpStream::connect(listener.addr).await.unwrap();
    assert!(is_echoed(&mut client).await);
    assert!(!listener.listeners.close(Duration::from_secs(30)).await);
    assert!(is_ended(&mut client).await);
}

#[tokio::test]
async fn listeners_that_are_dropped_close() {
    let listener = open(NO_IDLE, None).await;
    let mut client = TcpStream::connect(listener.addr).await.unwrap();
    assert!(is_echoed(&mut client).await);
    drop(listener.listeners);
    assert!(is_ended(&mut client).await);
}

#[tokio::test]
async fn a_port_that_is_in_use_is_an_error_unless_the_listener_may_move() {
    let other = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let taken = other.local_addr().unwrap();
    let mut listeners = Listeners::new();
    let error = listeners.open(Echo, ListenerConfig::new(taken)).await.unwrap_err();
    assert_eq!(error.source.kind(), ErrorKind::AddrInUse);
    let config = ListenerConfig { may_move: true, ..ListenerConfig::new(taken) };
    let addr = listeners.open(Echo, config).await.unwrap();
    assert_eq!((addr.ip(), addr.port() == taken.port()), (taken.ip(), false));
    assert!(is_echoed(&mut TcpStream::connect(addr).await.unwrap()).await);
}

#[test]
fn listeners_on_another_runtime_answer_while_the_opening_thread_is_busy() {
    use std::io::{Read, Write};

    use tokio::runtime::Builder;
    let pool = Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let own = Builder::new_current_thread().enable_all().build().unwrap();
    let mut listeners = Listeners::new().on(pool.handle().clone());
    let config = ListenerConfig::new("127.0.0.1:0".parse().unwrap());
    let addr = own.block_on(listeners.open(Echo, config)).unwrap();
    // Nothing polls `own` from here on.
    let mut client = std::net::TcpStream::connect(addr).unwrap();
    let mut echoed = [0; 5];
    client.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    client.write_all(b"hello").unwrap();
    client.read_exact(&mut echoed).unwrap();
    assert_eq!(&echoed, b"hello");
}
