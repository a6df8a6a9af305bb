//! Unary calls over real sockets.

use std::future::Future;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::Bytes;
use net_node::{
    CallOptions, ConnectError, DialError, HandlerFuture, MeshNode, RpcContext, RpcError,
    RpcFailure, ServiceName, Status, Undelivered,
};
use net_rpc::limits::MAX_WAITING_OWN_CALLS;
use net_types::limits::MAX_IN_FLIGHT_PER_CALLER;
use tokio::sync::{mpsc, oneshot};

use crate::pair::{addr_of, metrics, node, pair};

fn echo() -> (ServiceName, Arc<dyn net_node::RpcHandler>) {
    let handler = |_: RpcContext, body: Bytes| HandlerFuture::ready(Ok(body));
    (ServiceName::new("echo").unwrap(), Arc::new(handler))
}

#[tokio::test]
async fn bodies_of_every_size_come_back_in_both_directions() {
    let (a, b) = pair().await;
    let (name, handler) = echo();
    let _served = b.serve(name.clone(), handler.clone()).unwrap();
    let _also = a.serve(name.clone(), handler).unwrap();
    for len in [0, 1, 32, 1_000, 1_200, 8_000, 100_000, 3_000_000] {
        let body = Bytes::from(vec![len as u8; len]);
        let options = CallOptions::default;
        let reply = a.call(b.node_id(), &name, body.clone(), options()).await.unwrap();
        assert_eq!(reply.body, body, "{len} bytes out");
        let reply = b.call(a.node_id(), &name, body.clone(), options()).await.unwrap();
        assert_eq!(reply.body, body, "{len} bytes back");
    }
}

#[tokio::test]
async fn many_calls_in_flight_all_get_their_own_reply() {
    let (a, b) = pair().await;
    let (name, handler) = echo();
    let _served = b.serve(name.clone(), handler).unwrap();
    let calls = (0..500u32).map(|i| {
        let a = a.clone();
        let name = name.clone();
        let peer = b.node_id();
        tokio::spawn(async move {
            let body = Bytes::copy_from_slice(&i.to_le_bytes());
            let reply = a.call(peer, &name, body.clone(), CallOptions::default()).await.unwrap();
            assert_eq!(reply.body, body);
        })
    });
    for call in calls.collect::<Vec<_>>() {
        call.await.unwrap();
    }
}

#[tokio::test]
async fn an_unknown_service_a_failing_and_a_panicking_handler_are_told_apart() {
    let (a, b) = pair().await;
    let status = |error: RpcError| match error {
        RpcError::ServerError { status, kind, .. } => (status, kind),
        other => panic!("{other}"),
    };
    let ask = async |name: &str| {
        let name = ServiceName::new(name).unwrap();
        let reply = a.call(b.node_id(), &name, Bytes::new(), CallOptions::default()).await;
        status(reply.unwrap_err())
    };
    assert_eq!(ask("absent").await, (Status::NOT_FOUND, "not_found".to_owned()));
    let fails = |_: RpcContext, _: Bytes| {
        HandlerFuture::ready(Err(RpcFailure::new(Status::TYPED_HANDLER_ERROR, "mine", "no")))
    };
    let _fails = b.serve(ServiceName::new("fails").unwrap(), Arc::new(fails)).unwrap();
    assert_eq!(ask("fails").await, (Status::TYPED_HANDLER_ERROR, "mine".to_owned()));
    let panics = |_: RpcContext, _: Bytes| -> HandlerFuture {
        HandlerFuture::later(async {
            tokio::task::yield_now().await;
            panic!("on purpose")
        })
    };
    let _panics = b.serve(ServiceName::new("panics").unwrap(), Arc::new(panics)).unwrap();
    assert_eq!(ask("panics").await, (Status::INTERNAL, "HandlerPanic".to_owned()));
    assert_eq!(ask("absent").await.0, Status::NOT_FOUND);
}

#[tokio::test]
async fn a_dropped_call_cancels_its_handler() {
    let (a, b) = pair().await;
    let (started_tx, mut started) = mpsc::unbounded_channel();
    let (dropped_tx, dropped) = oneshot::channel::<()>();
    let dropped_tx = Mutex::new(Some(dropped_tx));
    let handler = move |_: RpcContext, _: Bytes| {
        let guard = dropped_tx.lock().unwrap().take();
        let started = started_tx.clone();
        HandlerFuture::later(async move {
            started.send(()).unwrap();
            std::future::pending::<()>().await;
            drop(guard);
            Ok(Bytes::new())
        })
    };
    let name = ServiceName::new("waits").unwrap();
    let _served = b.serve(name.clone(), Arc::new(handler)).unwrap();
    let call = a.call(b.node_id(), &name, Bytes::new(), CallOptions::default());
    tokio::select! {
        _ = call => panic!("the handler never answers"),
        _ = started.recv() => {}
    }
    // The guard is dropped with the handler's future, which closes its channel.
    assert!(dropped.await.is_err());
}

#[tokio::test]
async fn a_call_ends_at_its_deadline() {
    let (a, b) = pair().await;
    let handler = |_: RpcContext, _: Bytes| HandlerFuture::later(std::future::pending());
    let name = ServiceName::new("waits").unwrap();
    let _served = b.serve(name.clone(), Arc::new(handler)).unwrap();
    let options = CallOptions::with_deadline(Duration::from_millis(50));
    let error = a.call(b.node_id(), &name, Bytes::new(), options).await.unwrap_err();
    assert_eq!(error, RpcError::Timeout);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_ends_at_its_deadline_while_a_handler_holds_the_node_up() {
    let a = node(1, "mesh");
    let (release, released) = std::sync::mpsc::channel::<()>();
    let released = Mutex::new(released);
    let blocks = move |_: RpcContext, _: Bytes| {
        let _ = released.lock().unwrap().recv();
        HandlerFuture::ready(Ok(Bytes::new()))
    };
    let name = ServiceName::new("blocks").unwrap();
    let _served = a.serve(name.clone(), Arc::new(blocks)).unwrap();
    let options = CallOptions::with_deadline(Duration::from_millis(50));
    let call = tokio::time::timeout(
        Duration::from_secs(20),
        a.call(a.node_id(), &name, Bytes::new(), options),
    );
    let ended = call.await;
    drop(release);
    assert_eq!(ended.unwrap(), Err(RpcError::Timeout));
    assert!(metrics(&a).contains("nrpc_errors_total{kind=\"timeout\"} 1\n"));
}

#[tokio::test(start_paused = true)]
async fn a_call_has_all_of_its_time_after_a_turn_that_was_held_up() {
    let a = node(1, "mesh");
    let (name, handler) = echo();
    let _served = a.serve(name.clone(), handler).unwrap();
    let options = || CallOptions::with_deadline(Duration::from_secs(1));
    let first = a.call(a.node_id(), &name, Bytes::new(), options());
    // The node has no turn between the two calls.
    let mut hold_up =
        Box::pin(async { tokio::join!(first, tokio::time::advance(Duration::from_secs(2))) });
    assert!(hold_up.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    assert!(a.call(a.node_id(), &name, Bytes::new(), options()).await.is_ok());
}

#[tokio::test]
async fn a_wrong_secret_and_a_wrong_identity_get_no_session() {
    let a = node(1, "mesh");
    let outsider = node(3, "other");
    let b = node(2, "mesh");
    let mut wrong = addr_of(&b);
    wrong.entity_id = outsider.entity_id();
    let to = addr_of(&b);
    let dials = tokio::join!(outsider.connect(&to), a.connect(&wrong));
    let timeout = || Err(ConnectError::Dial(DialError::Timeout));
    assert_eq!(dials, (timeout(), timeout()));
    assert!(a.connect(&addr_of(&b)).await.is_ok());
}

#[tokio::test]
async fn a_peer_that_shuts_down_fails_open_calls_and_can_come_back() {
    let (a, b) = pair().await;
    let handler = |_: RpcContext, _: Bytes| HandlerFuture::later(std::future::pending());
    let name = ServiceName::new("waits").unwrap();
    let served = b.serve(name.clone(), Arc::new(handler)).unwrap();
    let call = {
        let a = a.clone();
        let name = name.clone();
        let peer = b.node_id();
        tokio::spawn(async move { a.call(peer, &name, Bytes::new(), CallOptions::default()).await })
    };
    while !metrics(&b).contains("nrpc_handler_in_flight 1") {
        tokio::task::yield_now().await;
    }
    drop(served);
    b.shutdown().await;
    assert_eq!(call.await.unwrap().unwrap_err(), RpcError::Transport);
    let again = node(2, "mesh");
    let (name, handler) = echo();
    let _served = again.serve(name.clone(), handler).unwrap();
    a.connect(&addr_of(&again)).await.unwrap();
    let body = Bytes::from_static(b"hello");
    let reply = a.call(again.node_id(), &name, body.clone(), CallOptions::default()).await;
    assert_eq!(reply.unwrap().body, body);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_calls_itself_without_end_still_hears_its_peers() {
    let (a, b) = pair().await;
    let (name, handler) = echo();
    let _served = b.serve(name.clone(), handler).unwrap();
    let again = ServiceName::new("again").unwrap();
    // As many callers as there may be, each of which calls again at once.
    const CALLERS: usize = 48;
    let is_over = Arc::new(AtomicBool::new(false));
    let last = Mutex::new([const { None }; CALLERS]);
    let calls_again = {
        let b = b.clone();
        let again = again.clone();
        let is_over = is_over.clone();
        move |_: RpcContext, body: Bytes| {
            if !is_over.load(Ordering::Relaxed) {
                let b = b.clone();
                let again = again.clone();
                let caller = usize::from(body[0]);
                let body = body.clone();
                let mut call = Box::pin(async move {
                    let _ = b.call(b.node_id(), &again, body, CallOptions::default()).await;
                });
                // The request waits for the node when the first poll returns.
                let _ = call.as_mut().poll(&mut Context::from_waker(Waker::noop()));
                last.lock().unwrap()[caller] = Some(call);
            }
            HandlerFuture::ready(Ok(body))
        }
    };
    let _again = b.serve(again.clone(), Arc::new(calls_again)).unwrap();
    for caller in 0..CALLERS {
        let body = Bytes::from(vec![caller as u8]);
        b.call(b.node_id(), &again, body, CallOptions::default()).await.unwrap();
    }
    for _ in 0..20 {
        let call = a.call(b.node_id(), &name, Bytes::new(), CallOptions::default());
        let reply = tokio::time::timeout(Duration::from_secs(20), call).await;
        is_over.store(reply.is_err(), Ordering::Relaxed);
        reply.unwrap().unwrap();
    }
    is_over.store(true, Ordering::Relaxed);
}

#[tokio::test]
async fn the_destructor_of_a_handler_may_use_the_node() {
    struct Asks(MeshNode, mpsc::UnboundedSender<usize>);
    impl Drop for Asks {
        fn drop(&mut self) {
            self.1.send(self.0.peers().len()).unwrap();
        }
    }
    let (a, _b) = pair().await;
    let (tell, mut told) = mpsc::unbounded_channel();
    let asks = Asks(a.clone(), tell);
    let handler = move |_: RpcContext, body: Bytes| {
        let _kept = &asks;
        HandlerFuture::ready(Ok(body))
    };
    let served = a.serve(ServiceName::new("asks").unwrap(), Arc::new(handler)).unwrap();
    let dropped = tokio::task::spawn_blocking(move || drop(served));
    let peers = tokio::time::timeout(Duration::from_secs(20), told.recv()).await;
    assert_eq!(peers, Ok(Some(1)));
    dropped.await.unwrap();
}

#[tokio::test]
async fn no_call_is_refused_after_its_handler_ran() {
    let (a, b) = pair().await;
    let ran = Arc::new(AtomicUsize::new(0));
    let counts = ran.clone();
    let (release, released) = tokio::sync::watch::channel(false);
    let handler = move |_: RpcContext, body: Bytes| {
        counts.fetch_add(1, Ordering::Relaxed);
        let mut released = released.clone();
        HandlerFuture::later(async move {
            released.wait_for(|is_released| *is_released).await.unwrap();
            Ok(body)
        })
    };
    let name = ServiceName::new("waits").unwrap();
    let _served = b.serve(name.clone(), Arc::new(handler)).unwrap();
    let count = MAX_IN_FLIGHT_PER_CALLER + 200;
    let calls: Vec<_> = (0..count)
        .map(|_| {
            let a = a.clone();
            let name = name.clone();
            let peer = b.node_id();
            tokio::spawn(
                async move { a.call(peer, &name, Bytes::new(), CallOptions::default()).await },
            )
        })
        .collect();
    while !metrics(&a).contains("nrpc_errors_total{kind=\"server_error\"} 200\n") {
        tokio::task::yield_now().await;
    }
    release.send(true).unwrap();
    let mut answered = 0;
    for call in calls {
        answered += usize::from(call.await.unwrap().is_ok());
    }
    assert_eq!((answered, ran.load(Ordering::Relaxed)), (MAX_IN_FLIGHT_PER_CALLER, answered));
}

#[tokio::test]
async fn a_reply_that_is_computed_arrives_though_its_node_stops() {
    let (a, b) = pair().await;
    let (answered, mut answers) = mpsc::unbounded_channel();
    let handler = move |_: RpcContext, body: Bytes| {
        answered.send(()).unwrap();
        HandlerFuture::ready(Ok(body))
    };
    let name = ServiceName::new("large").unwrap();
    let _served = b.serve(name.clone(), Arc::new(handler)).unwrap();
    let body = Bytes::from(vec![7; 8_000_000]);
    let call = a.call(b.node_id(), &name, body.clone(), CallOptions::default());
    let (reply, left) = tokio::join!(call, async {
        answers.recv().await.unwrap();
        b.shutdown().await
    });
    assert_eq!((reply.unwrap().body, left), (body, Undelivered::NONE));
}

#[tokio::test]
async fn metrics_tell_what_became_of_calls_and_sessions() {
    let (a, b) = pair().await;
    let (name, handler) = echo();
    let _served = b.serve(name.clone(), handler).unwrap();
    let panics = |_: RpcContext, _: Bytes| -> HandlerFuture { panic!("on purpose") };
    let broken = ServiceName::new("broken").unwrap();
    let _broken = b.serve(broken.clone(), Arc::new(panics)).unwrap();
    for _ in 0..3 {
        a.call(b.node_id(), &name, Bytes::new(), CallOptions::default()).await.unwrap();
    }
    assert!(a.call(b.node_id(), &broken, Bytes::new(), CallOptions::default()).await.is_err());
    let asking = metrics(&a);
    let serving = metrics(&b);
    let peer = format!("{{peer=\"{}\"}} ", b.node_id());
    for row in [
        "nrpc_calls_total 4\n",
        "nrpc_errors_total{kind=\"server_error\"} 1\n",
        "nrpc_errors_total{kind=\"timeout\"} 0\n",
        "nrpc_in_flight_calls 0\n",
        "nrpc_call_latency_seconds_count 4\n",
        "net_sessions{state=\"live\"} 1\n",
        "net_sessions{state=\"draining\"} 0\n",
        "net_memory_bytes{kind=\"unread\"} 0\n",
        "net_memory_limit_bytes 1073741824\n",
        "net_stream_resets_total{reason=\"gave_up\"} 0\n",
        "net_handshakes_total{result=\"ok\"} 1\n",
        "subprotocol_peer_auth_rejections 0\n",
        &format!("net_path_mtu_bytes{peer}"),
        &format!("net_cwnd_packets{peer}"),
    ] {
        assert!(asking.contains(row), "{row} in {asking}");
    }
    for row in ["nrpc_handler_invocations_total 4\n", "nrpc_handler_panics_total 1\n"] {
        assert!(serving.contains(row), "{row} in {serving}");
    }
    // Every row belongs to a family that was described.
    for row in asking.lines().filter(|l| !l.starts_with('#')) {
        let name = row.split(['{', ' ']).next().unwrap();
        let parts = ["_sum", "_count", "_bucket"];
        let family = parts.iter().find_map(|part| name.strip_suffix(part)).unwrap_or(name);
        assert!(asking.contains(&format!("# TYPE {family} ")), "{row}");
    }
}

#[tokio::test]
async fn a_node_can_call_itself_and_so_many_times_at_once() {
    let a = node(1, "mesh");
    let me = (a.node_id(), a.entity_id());
    let handler = move |context: RpcContext, body: Bytes| {
        assert_eq!((context.peer, context.entity), me);
        assert_eq!(context.headers, [("key".to_owned(), Bytes::from_static(b"value"))]);
        HandlerFuture::later(async move {
            tokio::task::yield_now().await;
            Ok(body)
        })
    };
    let name = ServiceName::new("later").unwrap();
    let _served = a.serve(name.clone(), Arc::new(handler)).unwrap();
    let headers = vec![("key".to_owned(), b"value".to_vec())];
    let options = CallOptions { headers, ..CallOptions::default() };
    let calls: Vec<_> = (0..MAX_WAITING_OWN_CALLS + 10)
        .map(|i| {
            let a = a.clone();
            let name = name.clone();
            let options = options.clone();
            let body = Bytes::from(vec![i as u8; i]);
            tokio::spawn(async move {
                let reply = a.call(a.node_id(), &name, body.clone(), options).await?;
                assert_eq!(reply.body, body);
                Ok(())
            })
        })
        .collect();
    let mut refused = 0;
    for call in calls {
        match call.await.unwrap() {
            Ok(()) => {}
            Err(RpcError::Backpressure) => refused += 1,
            Err(other) => panic!("{other}"),
        }
    }
    assert_eq!(refused, 10);
    let absent = ServiceName::new("absent").unwrap();
    let error = a.call(a.node_id(), &absent, Bytes::new(), CallOptions::default()).await;
    let status = Status::NOT_FOUND;
    assert!(matches!(error, Err(RpcError::ServerError { status: s, .. }) if s == status));
    let waits = |_: RpcContext, _: Bytes| HandlerFuture::later(std::future::pending());
    let never = ServiceName::new("never").unwrap();
    let _waits = a.serve(never.clone(), Arc::new(waits)).unwrap();
    let open = {
        let a = a.clone();
        let never = never.clone();
        let me = a.node_id();
        tokio::spawn(async move { a.call(me, &never, Bytes::new(), CallOptions::default()).await })
    };
    let options = CallOptions::with_deadline(Duration::from_millis(20));
    assert!(a.call(a.node_id(), &never, Bytes::new(), options).await.is_err());
    while !metrics(&a).contains("nrpc_handler_in_flight 1") {
        tokio::task::yield_now().await;
    }
    a.shutdown().await;
    assert_eq!(open.await.unwrap(), Err(RpcError::Transport));
    let late = a.call(a.node_id(), &absent, Bytes::new(), CallOptions::default()).await;
    assert_eq!(late, Err(RpcError::Cancelled));
}
