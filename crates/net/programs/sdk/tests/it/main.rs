//! Programs that share a mesh, as real nodes in one process.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use net_sdk::{Error, ErrorKind, Handler, Node, StartOptions};
use tokio::sync::mpsc;

async fn start(folder: &Path) -> Node {
    let config_dir = Some(folder.to_owned());
    Node::start(StartOptions { config_dir, ..StartOptions::default() }).await.unwrap()
}

#[tokio::test]
async fn programs_of_a_machine_find_each_other_and_their_events() {
    let folder = tempfile::tempdir().unwrap();
    let first = start(folder.path()).await;
    let second = start(folder.path()).await;
    let mut events = second.subscribe("sensors/").await.unwrap();
    first.publish("sensors/Temperature", b"21.5").await.unwrap();
    first.publish("sensors/temperature", b"21.7").await.unwrap();
    for (sequence, data) in [(0, "21.5"), (1, "21.7")] {
        let event = events.next().await.unwrap().unwrap();
        assert_eq!(
            (&event.channel[..], event.publisher),
            ("sensors/temperature", first.identity())
        );
        assert_eq!((event.sequence, &event.data[..], event.lost), (sequence, data.as_bytes(), 0));
    }
    assert_eq!(first.close().await, 0);
    // The other program takes its place, so that new programs find the mesh.
    while std::fs::read(folder.path().join("run/program.json")).unwrap().is_empty() {
        tokio::task::yield_now().await;
    }
    let third = start(folder.path()).await;
    third.publish("sensors/door", b"open").await.unwrap();
    assert_eq!(events.next().await.unwrap().unwrap().data, "open");
    second.close().await;
    assert_eq!(events.next().await, Ok(None));
}

/// Answers with the request, refuses `null`, and never answers `"wait"`.
fn echo(dropped: mpsc::UnboundedSender<()>) -> Handler {
    struct Tell(mpsc::UnboundedSender<()>);
    impl Drop for Tell {
        fn drop(&mut self) {
            self.0.send(()).unwrap();
        }
    }
    Arc::new(move |call| {
        let tell = Tell(dropped.clone());
        Box::pin(async move {
            let _tell = tell;
            match &call.request[..] {
                b"null" => {
                    Err(Error::new(ErrorKind::CallFailed, "nothing to echo").with_code("empty"))
                }
                b"\"wait\"" => std::future::pending().await,
                _ => Ok(call.request),
            }
        })
    })
}

#[tokio::test]
async fn calls_are_answered_refused_and_cancelled() {
    let folder = tempfile::tempdir().unwrap();
    let server = start(folder.path()).await;
    let caller = start(folder.path()).await;
    let (tell, mut dropped) = mpsc::unbounded_channel();
    let served = server.serve("echo", "say", echo(tell)).unwrap();
    let client = caller.client("echo");
    assert_eq!(client.call("say", Bytes::from("{\"a\":1}")).await.unwrap(), "{\"a\":1}");
    dropped.recv().await.unwrap();

    let refused = client.call("say", Bytes::from("null")).await.unwrap_err();
    assert_eq!((refused.kind, &refused.code[..]), (ErrorKind::CallFailed, "empty"));
    assert_eq!(refused.message, "echo.say: nothing to echo");
    dropped.recv().await.unwrap();

    let short = client.clone().with_timeout(Duration::from_millis(50));
    let late = short.call("say", Bytes::from("\"wait\"")).await.unwrap_err();
    assert_eq!(late.kind, ErrorKind::TimedOut);
    dropped.recv().await.unwrap();

    let missing = short.call("sing", Bytes::from("1")).await.unwrap_err();
    assert_eq!(missing.kind, ErrorKind::NotFound);
    drop(served);
}

#[tokio::test]
async fn a_closed_node_says_so() {
    let folder = tempfile::tempdir().unwrap();
    let node = start(folder.path()).await;
    let client = node.client("echo");
    node.publish("a", b"1").await.unwrap();
    node.close().await;
    assert_eq!(node.close().await, 0);
    assert_eq!(node.publish("a", b"2").await, Err(Error::closed()));
    assert_eq!(client.call("say", Bytes::new()).await, Err(Error::closed()));
    assert!(node.subscribe("a").await.is_err_and(|error| error.kind == ErrorKind::Closed));
    let (tell, _dropped) = mpsc::unbounded_channel();
    assert!(node.serve("echo", "say", echo(tell)).is_err());
}
