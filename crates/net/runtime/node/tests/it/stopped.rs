//! A process that is stopped by a signal while another one calls it.

use std::io::{BufRead, BufReader, Lines, Read};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use net_node::{CallOptions, EntityKeypair, HandlerFuture, PeerAddr, RpcContext, ServiceName};

use crate::pair::node;

const MARK: &str = "listening on ";

pub(crate) fn echo() -> ServiceName {
    ServiceName::new("echo").unwrap()
}

#[tokio::test]
#[ignore = "not a test: runs as the other process of the tests here"]
async fn other_process() {
    let node = node(2, "mesh");
    let handler = |_: RpcContext, body: Bytes| HandlerFuture::ready(Ok(body));
    let _served = node.serve(echo(), Arc::new(handler)).unwrap();
    println!("\n{MARK}{}", node.local_addr());
    // It ends with the process that started it.
    let end = || std::io::stdin().read_to_end(&mut Vec::new());
    tokio::task::spawn_blocking(end).await.unwrap().unwrap();
}

/// Ended when dropped, also while it is stopped.
pub(crate) struct Other {
    child: Child,
    /// It ends when it finds no reader for what the test runner says of it after a minute.
    _output: Lines<BufReader<ChildStdout>>,
}

impl Other {
    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    fn signal(&self, name: &str) {
        let pid = self.pid().to_string();
        assert!(Command::new("kill").args([name, &pid]).status().unwrap().success());
    }
}

impl Drop for Other {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

pub(crate) fn start() -> (Other, PeerAddr) {
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "stopped::other_process", "--ignored", "--nocapture"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let addr = lines.find_map(|line| line.unwrap().strip_prefix(MARK)?.parse().ok());
    let entity = EntityKeypair::from_seed([2; 32]).entity_id();
    (Other { child, _output: lines }, PeerAddr::direct(entity, addr.unwrap()))
}

/// Stops the other process for about `time`, during which a call to it is under way.
async fn stop_for(time: Duration) {
    let (other, addr) = start();
    let a = node(1, "mesh");
    let peer = a.connect(&addr).await.unwrap();
    let call = |text| {
        let options = CallOptions::with_deadline(Duration::from_secs(60));
        let a = a.clone();
        async move { a.call(peer, &echo(), Bytes::from_static(text), options).await }
    };
    call(b"before").await.unwrap();
    other.signal("-STOP");
    let under_way = tokio::spawn(call(b"meanwhile"));
    while a.peers()[0].1.silence < time {
        tokio::task::yield_now().await;
    }
    other.signal("-CONT");
    assert_eq!(under_way.await.unwrap().unwrap().body, "meanwhile");
    assert_eq!(call(b"after").await.unwrap().body, "after");
}

#[tokio::test]
async fn a_process_that_is_stopped_for_a_second_answers_afterwards() {
    stop_for(Duration::from_secs(1)).await;
}

#[tokio::test]
#[ignore = "cargo xtask test endurance"]
async fn a_process_that_is_stopped_for_ten_seconds_answers_afterwards() {
    stop_for(Duration::from_secs(10)).await;
}
