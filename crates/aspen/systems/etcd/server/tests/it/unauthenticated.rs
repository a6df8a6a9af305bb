//! Clients without a token, where the node requires tokens: what they can take from others.

use std::time::Duration;

use aspen_etcd::limits::MAX_ETCD_UNAUTHENTICATED_BYTES;
use aspen_part::TokenPolicy;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::server::{Server, text};

/// Begins a call whose body has `len` bytes, and sends a part of it.
async fn begin(server: &Server, call: &str, len: usize, part: &str) -> TcpStream {
    let mut tcp = TcpStream::connect(server.addr).await.unwrap();
    let head =
        format!("POST /v3/{call} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: {len}\r\n\r\n");
    tcp.write_all((head + part).as_bytes()).await.unwrap();
    tcp
}

/// What the server says until it closes the connection.
async fn all_of(mut tcp: TcpStream) -> String {
    let mut answer = Vec::new();
    // The server may reset a connection on which it has read nothing but the head.
    let _ = tcp.read_to_end(&mut answer).await;
    String::from_utf8(answer).unwrap()
}

#[tokio::test]
async fn an_outsider_is_refused_before_the_listener_reads_its_message() {
    let server = Server::with(TokenPolicy::Required).await;
    for call in ["kv/txn", "watch", "lease/keepalive", "lock/lock", "maintenance/status"] {
        let answer = all_of(begin(&server, call, 1 << 20, "{").await).await;
        assert!(answer.contains("user name is empty"), "{call}: {answer}");
    }
}

#[tokio::test]
async fn an_outsider_sends_no_more_than_a_token() {
    let server = Server::with(TokenPolicy::Required).await;
    let long = format!("{{\"password\":\"{}", "x".repeat(2 * MAX_ETCD_UNAUTHENTICATED_BYTES + 10));
    let answer = all_of(begin(&server, "auth/authenticate", 1 << 20, &long).await).await;
    assert!(answer.contains("request is too large"), "{answer}");
}

#[tokio::test(start_paused = true)]
async fn an_unfinished_message_ends_and_so_does_the_connection_of_an_outsider() {
    for tokens in [TokenPolicy::Required, TokenPolicy::Ignored] {
        let server = Server::with(tokens).await;
        let mut tcp = begin(&server, "auth/authenticate", 1 << 10, "{").await;
        let answer = tokio::spawn(async move {
            // Each byte comes in time, and the message never ends.
            for _ in 0..100 {
                let _ = tcp.write_all(b" ").await;
                tokio::time::sleep(Duration::from_secs(5)).await;
            }
            all_of(tcp).await
        });
        let answer = answer.await.unwrap();
        assert!(answer.is_empty() || answer.contains("did not arrive in time"), "{answer}");
    }
    let server = Server::with(TokenPolicy::Required).await;
    let silent = TcpStream::connect(server.addr).await.unwrap();
    assert_eq!(all_of(silent).await, "");
}

#[tokio::test]
async fn a_transaction_of_any_nesting_has_a_limit() {
    let server = Server::with(TokenPolicy::Ignored).await;
    let put = |key: usize| json!({ "request_put": { "key": text(&key.to_string()) } });
    let group = |from: usize| {
        let puts: Vec<_> = (from..from + 100).map(put).collect();
        json!({ "request_txn": { "success": puts } })
    };
    let groups = |count: usize| (0..count).map(|at| group(at * 100)).collect::<Vec<_>>();
    server.answer("kv/txn", json!({ "success": groups(9) })).await;
    let refusal = "etcdserver: too many operations in txn request";
    for count in [10, 100] {
        assert_eq!(server.error("kv/txn", json!({ "success": groups(count) })).await, refusal);
    }
}
