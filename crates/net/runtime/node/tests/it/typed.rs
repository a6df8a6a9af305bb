//! Calls with types of the application, in all four shapes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use futures_util::{StreamExt, TryStreamExt, stream};
use net_node::limits::CALL_BATCH_TIME;
use net_node::{
    CallContext, CallEvent, CallOptions, Cancellation, Client, MeshNode, PeerAddr, RpcError,
    RpcFailure, RpcSender, RpcStream, Served, ServiceName, Shape, Status, TraceContext,
};
use net_types::limits::MAX_UNARY_BODY_BYTES;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::pair::{addr_of, metrics, node, pair};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Serialize, Deserialize)]
struct Hello {
    name: String,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Greeting {
    text: String,
}

async fn greet(_: CallContext, hello: Hello) -> Result<Greeting, RpcFailure> {
    if hello.name.is_empty() {
        return Err(RpcFailure::refused("no_name", "whom to greet?"));
    }
    Ok(Greeting { text: format!("hello, {}", hello.name) })
}

fn serve(node: &MeshNode) -> Served {
    node.service("greeter")
        .unary("hello", greet)
        .server_stream("count", async |_, to: u32, mut out: RpcSender<u32>| {
            for number in 0..to {
                out.send(&number).await?;
            }
            Ok(())
        })
        .server_stream("range", async |_, to: u32, mut out: RpcSender<u32>| {
            // Some are ready together, some are not.
            let pauses = async |number| {
                if number % 1_000 == 0 {
                    tokio::task::yield_now().await;
                }
                number
            };
            Ok(out.send_all(stream::iter(0..to).then(pauses)).await?)
        })
        .client_stream("sum", async |_, mut numbers: RpcStream<u32>| {
            let mut sum = 0u64;
            while let Some(number) = numbers.next().await {
                sum += u64::from(number?);
            }
            Ok(sum)
        })
        .duplex("echo", async |_, mut words: RpcStream<String>, mut out: RpcSender<String>| {
            while let Some(word) = words.next().await {
                out.send(&word?.to_uppercase()).await?;
            }
            Ok(())
        })
        .start()
        .unwrap()
}

async fn use_all(greeter: &Client) {
    let hello = Hello { name: "mesh".to_owned() };
    let greeting = greeter.call::<Hello, Greeting>("hello", &hello).await.unwrap();
    assert_eq!(greeting.text, "hello, mesh");

    for (method, to) in [("count", 5_000), ("range", 20_000)] {
        let mut numbers = greeter.server_stream::<u32, u32>(method, &to).await.unwrap();
        let mut next = 0;
        while let Some(number) = numbers.next().await {
            assert_eq!(number, Ok(next));
            next += 1;
        }
        assert_eq!(next, to);
    }

    let mut sum = greeter.client_stream::<u32, u64>("sum").await.unwrap();
    for number in 0..5_000 {
        sum.send(&number).await.unwrap();
    }
    assert_eq!(sum.finish().await, Ok(12_497_500));

    let (mut words, mut echoes) = greeter.duplex::<String, String>("echo").await.unwrap();
    for word in ["one", "two"] {
        words.send(&word.to_owned()).await.unwrap();
        assert_eq!(echoes.next().await, Some(Ok(word.to_uppercase())));
    }
    words.finish();
    assert_eq!(echoes.next().await, None);
}

#[tokio::test]
async fn scenario_17_all_shapes_carry_types_to_peers_and_to_the_node_itself() {
    let (a, b) = pair().await;
    let _served = [serve(&a), serve(&b)];
    for peer in [&a, &b] {
        let greeter = a.client("greeter").at(peer.node_id());
        use_all(&greeter).await;
        let numbers = greeter.server_stream::<u32, u32>("count", &3).await.unwrap();
        assert_eq!(numbers.try_collect::<Vec<u32>>().await, Ok(vec![0, 1, 2]));
        use_all(&greeter.json()).await;
    }
}

#[tokio::test]
async fn an_error_says_what_to_do_next() {
    let (a, b) = pair().await;
    let _served = serve(&b);
    let greeter = a.client("greeter").at(b.node_id());
    let refusal = |error: RpcError| match error {
        RpcError::ServerError { status, kind, .. } => (status, kind),
        other => panic!("{other}"),
    };
    let nameless = Hello { name: String::new() };
    let error = greeter.call::<_, Greeting>("hello", &nameless).await.unwrap_err();
    assert_eq!(refusal(error), (Status::TYPED_HANDLER_ERROR, "no_name".to_owned()));
    let error = greeter.call::<_, Greeting>("hello", &()).await.unwrap_err();
    assert_eq!(refusal(error), (Status::TYPED_BAD_REQUEST, "bad_request".to_owned()));
    let error = greeter.call::<_, Greeting>("absent", &()).await.unwrap_err();
    assert_eq!(refusal(error).0, Status::NOT_FOUND);
    let error = greeter.call::<_, Greeting>("count", &1u32).await.unwrap_err();
    assert_eq!(refusal(error), (Status::NOT_FOUND, "call_shape".to_owned()));
    let mut stream = greeter.server_stream::<_, u32>("hello", &()).await.unwrap();
    assert_eq!(refusal(stream.next().await.unwrap().unwrap_err()).1, "call_shape");
    assert_eq!(stream.next().await, None);
    let hello = Hello { name: "x".to_owned() };
    let error = greeter.call::<_, (u64, u64, u64, u64)>("hello", &hello).await.unwrap_err();
    assert!(matches!(error, RpcError::BadReply(_)), "{error}");
}

/// A service whose handlers tell of their calls, and then rest, or fail.
fn rest(node: &MeshNode, fails: bool) -> (Served, mpsc::UnboundedReceiver<Cancellation>) {
    let (tell, told) = mpsc::unbounded_channel();
    let rests = move |context: CallContext| {
        tell.send(context.cancellation()).unwrap();
        async move {
            if !fails {
                std::future::pending::<()>().await;
            }
            Err(RpcFailure::refused("planned", ""))
        }
    };
    let rests = Arc::new(rests);
    let [unary, server, client, duplex] = std::array::from_fn(|_| rests.clone());
    let served = node
        .service("rest")
        .unary("unary", move |context, ()| unary(context))
        .server_stream("server_stream", move |context, (), _: RpcSender<()>| server(context))
        .client_stream("client_stream", move |context, requests: RpcStream<()>| {
            let rests = client(context);
            async move {
                let _unread = requests;
                rests.await
            }
        })
        .duplex("duplex", move |context, _: RpcStream<()>, _: RpcSender<()>| duplex(context))
        .start()
        .unwrap();
    (served, told)
}

/// Makes a call of a shape and waits for its end.
async fn call(rest: Client, shape: Shape) -> Result<(), RpcError> {
    let method = shape.label();
    match shape {
        Shape::Unary => rest.call(method, &()).await,
        Shape::ServerStream => {
            rest.server_stream(method, &()).await?.next().await.unwrap_or(Ok(()))
        }
        Shape::ClientStream => rest.client_stream::<(), ()>(method).await?.finish().await,
        Shape::Duplex => {
            let (_requests, mut responses) = rest.duplex::<(), ()>(method).await?;
            responses.next().await.unwrap_or(Ok(()))
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Ending {
    Dropped,
    Deadline,
    SessionLost,
    Failed,
}

#[tokio::test]
async fn scenario_17_callers_and_handlers_see_each_ending_of_each_shape_through_a_relay() {
    use Ending::{Deadline, Dropped, Failed, SessionLost};
    let relay = node(3, "mesh");
    let caller = node(1, "mesh");
    let callee = node(2, "mesh");
    caller.add_peer(addr_of(&relay));
    callee.connect(&addr_of(&relay)).await.unwrap();
    let entity_id = callee.entity_id();
    let addr = PeerAddr { entity_id, addrs: Vec::new(), relays: vec![relay.entity_id()] };
    for ending in [Dropped, Deadline, SessionLost, Failed] {
        let (_served, mut started) = rest(&callee, ending == Failed);
        for shape in [Shape::Unary, Shape::ServerStream, Shape::ClientStream, Shape::Duplex] {
            let peer = caller.connect(&addr).await.unwrap();
            let client = caller.client("rest").at(peer);
            let client = match ending {
                Deadline => client.deadline(Duration::from_millis(100)),
                Dropped | SessionLost | Failed => client.deadline(WAIT_TIMEOUT * 2),
            };
            let running = tokio::spawn(call(client, shape));
            let started =
                tokio::time::timeout(WAIT_TIMEOUT, started.recv()).await.unwrap().unwrap();
            match ending {
                Dropped => running.abort(),
                SessionLost => caller.disconnect(peer),
                Deadline | Failed => {}
            }
            let over = tokio::time::timeout(WAIT_TIMEOUT, started.cancelled()).await;
            assert!(over.is_ok(), "the handler of {shape:?} does not see {ending:?}");
            let outcome = running.await.map(|outcome| outcome.unwrap_err());
            match (ending, outcome) {
                (Dropped, Err(aborted)) => assert!(aborted.is_cancelled()),
                (SessionLost, Ok(error)) => assert_eq!(error, RpcError::Transport),
                (Failed, Ok(RpcError::ServerError { kind, .. })) => assert_eq!(kind, "planned"),
                (Deadline, Ok(error)) => assert_eq!(error, RpcError::Timeout),
                (_, outcome) => panic!("{shape:?} {ending:?}: {outcome:?}"),
            }
        }
    }
    let at_rest = "nrpc_handler_in_flight 0\n";
    assert!(
        metrics(&callee).contains(at_rest) && metrics(&caller).contains("nrpc_in_flight_calls 0\n")
    );
}

#[tokio::test]
async fn a_call_that_is_given_up_ends_the_calls_that_its_handler_made() {
    let [a, b, c] = [1, 2, 3].map(|seed| node(seed, "mesh"));
    a.connect(&addr_of(&b)).await.unwrap();
    b.connect(&addr_of(&c)).await.unwrap();
    let (_inner, mut started) = rest(&c, false);
    for shape in [Shape::Unary, Shape::ServerStream, Shape::ClientStream, Shape::Duplex] {
        let client = b.client("rest").at(c.node_id());
        let pass_on = move |_, ()| {
            let client = client.clone();
            async move { Ok(call(client, shape).await?) }
        };
        let _outer = b.service("outer").unary("pass_on", pass_on).start().unwrap();
        let outer = a.client("outer").at(b.node_id());
        let running = tokio::spawn(async move { outer.call::<(), ()>("pass_on", &()).await });
        let inner = tokio::time::timeout(WAIT_TIMEOUT, started.recv()).await.unwrap().unwrap();
        running.abort();
        let over = tokio::time::timeout(WAIT_TIMEOUT, inner.cancelled()).await;
        assert!(over.is_ok(), "the handler of {shape:?} runs on");
    }
}

#[tokio::test]
async fn a_nested_call_has_the_time_and_the_trace_of_the_outer_one() {
    let [a, b, c] = [1, 2, 3].map(|seed| node(seed, "mesh"));
    a.connect(&addr_of(&b)).await.unwrap();
    b.connect(&addr_of(&c)).await.unwrap();
    let _inner = c
        .service("inner")
        .unary("left", async |context: CallContext, ()| {
            let trace = context.trace().map(|trace| trace.parent());
            Ok((context.remaining().map(|left| left.as_millis() as u64), trace))
        })
        .start()
        .unwrap();
    let client = b.client("inner").at(c.node_id()).deadline(Duration::from_secs(3_600));
    let _outer = b
        .service("outer")
        .unary("left", move |context, ()| {
            let client = client.clone().within(&context);
            async move { Ok(client.call::<(), (Option<u64>, Option<String>)>("left", &()).await?) }
        })
        .start()
        .unwrap();
    let parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let trace = TraceContext::parse(parent).unwrap();
    let outer = a.client("outer").at(b.node_id()).deadline(WAIT_TIMEOUT).trace(&trace);
    let (left, passed) =
        outer.call::<(), (Option<u64>, Option<String>)>("left", &()).await.unwrap();
    assert!(left.is_some_and(|ms| ms <= WAIT_TIMEOUT.as_millis() as u64), "{left:?}");
    assert_eq!(passed.as_deref(), Some(parent));
}

#[tokio::test]
async fn streams_that_are_always_ready_leave_other_tasks_their_turn() {
    let node = node(1, "mesh");
    let turns = Arc::new(AtomicU64::new(0));
    let turn = |turns: &Arc<AtomicU64>| {
        let turns = turns.clone();
        move || turns.load(Relaxed)
    };
    let sent = turn(&turns);
    let read = turn(&turns);
    let send = move |_, (), mut out: RpcSender<u64>| {
        let all = stream::repeat_with(sent.clone()).take(10_000);
        async move { Ok(out.send_all(all).await?) }
    };
    let _served = node.service("turns").server_stream("all", send).start().unwrap();
    let client = node.client("turns").at(node.node_id()).window(10_000);
    let all = client.server_stream::<(), u64>("all", &()).await.unwrap();
    let other = tokio::spawn(async move {
        loop {
            turns.fetch_add(1, Relaxed);
            tokio::task::yield_now().await;
        }
    });
    let all: Vec<(u64, u64)> = all.map(|sent| (sent.unwrap(), read())).collect().await;
    other.abort();
    assert_eq!(all.len(), 10_000);
    let most = |turn: fn(&(u64, u64)) -> u64| {
        all.chunk_by(|a, b| turn(a) == turn(b)).map(<[_]>::len).max()
    };
    let sent = most(|(sent, _)| *sent);
    let read = most(|(_, read)| *read);
    assert!(sent.max(read) < Some(1_000), "{sent:?} were sent and {read:?} read in a turn");
}

#[tokio::test]
async fn values_that_take_long_to_compute_are_not_held_back() {
    let node = node(1, "mesh");
    let read = Arc::new(AtomicU64::new(0));
    let reads = read.clone();
    let send = move |_, (), mut out: RpcSender<u64>| {
        let reads = reads.clone();
        let slow = move |_| {
            let begun = Instant::now();
            while begun.elapsed() < CALL_BATCH_TIME {}
            reads.load(Relaxed)
        };
        async move { Ok(out.send_all(stream::iter(0..20).map(slow)).await?) }
    };
    let _served = node.service("slow").server_stream("all", send).start().unwrap();
    let slow = node.client("slow").at(node.node_id());
    let mut all = slow.server_stream::<(), u64>("all", &()).await.unwrap();
    // A task takes turns with others, the test itself does not.
    let reader = tokio::spawn(async move {
        let mut last = 0;
        while let Some(before) = all.next().await {
            last = before.unwrap();
            read.fetch_add(1, Relaxed);
        }
        last
    });
    let read_before = reader.await.unwrap();
    assert!(read_before > 10, "{read_before} of 20 were read when the last was computed");
}

#[tokio::test]
async fn what_comes_before_a_value_that_is_too_long_arrives() {
    let (a, b) = pair().await;
    let send = async |_, (), mut out: RpcSender<Vec<u8>>| {
        let lengths = stream::iter([1, 2, MAX_UNARY_BODY_BYTES + 1]);
        let Err(RpcError::TooLarge(_)) = out.send_all(lengths.map(|len| vec![7; len])).await else {
            return Err(RpcFailure::internal("it is sent"));
        };
        Ok(out.send(&vec![7; 3]).await?)
    };
    let _served = b.service("long").server_stream("all", send).start().unwrap();
    let long = a.client("long").at(b.node_id());
    let all = long.server_stream::<(), Vec<u8>>("all", &()).await.unwrap();
    let lengths = all.map_ok(|value| value.len()).try_collect::<Vec<_>>().await;
    assert_eq!(lengths, Ok(vec![1, 2, 3]));
}

#[tokio::test]
async fn who_has_nothing_to_send_now_hears_that_the_call_is_over() {
    let (a, b) = pair().await;
    let (_served, mut started) = rest(&b, true);
    let client = a.client("rest").at(b.node_id()).deadline(WAIT_TIMEOUT * 2);
    let (mut requests, mut responses) = client.duplex::<(), ()>("duplex").await.unwrap();
    let both = async {
        tokio::join!(requests.send_all(stream::pending()), responses.next(), started.recv())
    };
    let (sent, answer, _) = tokio::time::timeout(WAIT_TIMEOUT, both).await.unwrap();
    assert_eq!(sent, answer.unwrap());
}

#[tokio::test]
async fn scenario_17_a_window_of_one_has_the_server_wait_for_its_reader() {
    let (a, b) = pair().await;
    let (made, mut all) = mpsc::unbounded_channel();
    let made = move |_, (), mut out: RpcSender<u32>| {
        let made = made.clone();
        async move {
            for number in 0..10 {
                out.send(&number).await?;
                made.send(number).unwrap();
            }
            Ok(())
        }
    };
    let _served = b.service("slow").server_stream("count", made).start().unwrap();
    let slow = a.client("slow").at(b.node_id()).window(1);
    let mut numbers = slow.server_stream::<(), u32>("count", &()).await.unwrap();
    for number in 0..10 {
        assert_eq!(all.recv().await, Some(number));
        // A call there and back would have shown another one.
        let absent = ServiceName::new("absent").unwrap();
        a.call(b.node_id(), &absent, "".into(), CallOptions::default()).await.unwrap_err();
        assert!(all.try_recv().is_err());
        assert_eq!(numbers.next().await, Some(Ok(number)));
    }
    assert_eq!(numbers.next().await, None);
}

#[tokio::test]
async fn observers_and_metrics_tell_of_calls_by_service() {
    let (a, b) = pair().await;
    let _served = serve(&b);
    let (tell, mut told) = mpsc::unbounded_channel::<CallEvent>();
    a.observe_calls(move |event| drop(tell.send(event))).unwrap();
    use_all(&a.client("greeter").at(b.node_id())).await;
    let mut events = Vec::new();
    for _ in 0..5 {
        events.push(tokio::time::timeout(WAIT_TIMEOUT, told.recv()).await.unwrap().unwrap());
    }
    let names: Vec<&str> = events.iter().map(|event| event.service.as_str()).collect();
    let methods = ["hello", "count", "range", "sum", "echo"];
    assert_eq!(names, methods.map(|method| format!("greeter.{method}")));
    assert!(events.iter().all(|event| event.error.is_none() && event.peer == Some(b.node_id())));
    assert!(events[1].response_bytes > 5_000 && events[3].request_bytes > 5_000);
    let asking = metrics(&a);
    let serving = metrics(&b);
    assert!(asking.contains("nrpc_service_calls_total{service=\"greeter.hello\"} 1\n"), "{asking}");
    let handled = "nrpc_service_handled_total{service=\"greeter.sum\"} 1\n";
    assert!(serving.contains(handled), "{serving}");
    a.stop_observing_calls();
    assert!(told.recv().await.is_none(), "the observer's thread ends");
}

#[tokio::test]
async fn an_observer_that_hangs_holds_no_call_up() {
    let (a, b) = pair().await;
    let _served = serve(&b);
    let (release, released) = std::sync::mpsc::channel::<()>();
    let hang = move |_| {
        // Until the test ends.
        let _ = released.recv();
    };
    a.observe_calls(hang).unwrap();
    let greeter = a.client("greeter").at(b.node_id());
    for _ in 0..1_100 {
        greeter.call::<_, Greeting>("hello", &Hello { name: "x".to_owned() }).await.unwrap();
    }
    let metrics = metrics(&a);
    let dropped = metrics.lines().find_map(|line| line.strip_prefix("observer_dropped_total "));
    assert!(dropped.unwrap().parse::<u64>().unwrap() >= 75, "{dropped:?}");
    drop(release);
}

#[tokio::test]
async fn a_service_starts_as_a_whole_or_not_at_all() {
    let a = node(1, "mesh");
    let _served = serve(&a);
    let twice = a.service("greeter").unary("other", greet).unary("hello", greet).start();
    assert!(twice.is_err());
    let again = a.service("greeter").unary("other", greet).start();
    assert!(again.is_ok(), "the first method of the service that failed is free");
    assert!(a.service("Greeter").unary("hello", greet).start().is_err());
}

#[tokio::test]
async fn a_service_on_another_runtime_answers_there_and_ends_with_its_callers() {
    let mut pool = tokio::runtime::Builder::new_multi_thread();
    let pool = pool.worker_threads(1).thread_name("elsewhere").enable_all().build().unwrap();
    let own = node(1, "mesh");
    let (running, mut handlers) = mpsc::unbounded_channel();
    let wait = move |_, (): ()| {
        let (alive, ended) = tokio::sync::oneshot::channel::<()>();
        running.send(ended).unwrap();
        async move {
            let _alive = alive;
            std::future::pending::<Result<(), RpcFailure>>().await
        }
    };
    let _served = own
        .service("far")
        .on(Some(pool.handle().clone()))
        .unary("thread", async |_, fails: bool| {
            assert!(!fails);
            Ok(std::thread::current().name().unwrap().to_owned())
        })
        .unary("wait", wait)
        .start()
        .unwrap();
    let client = own.client("far").at(own.node_id());
    let failed = client.call::<_, String>("thread", &true).await.unwrap_err();
    assert!(matches!(failed, RpcError::ServerError { status: Status::INTERNAL, .. }), "{failed}");
    assert_eq!(client.call::<_, String>("thread", &false).await.unwrap(), "elsewhere");
    let ended = tokio::select! {
        answer = client.call::<_, ()>("wait", &()) => panic!("{answer:?}"),
        ended = handlers.recv() => ended.unwrap(),
    };
    tokio::time::timeout(WAIT_TIMEOUT, ended).await.unwrap().unwrap_err();
    pool.shutdown_background();
}
