//! Services whose nodes fail, stop or rest in the middle of a call.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use net_node::{
    AnyOptions, CallContext, Client, MeshNode, Plan, RpcError, RpcFailure, RpcSender, RpcStream,
    Served,
};
use net_types::limits::SESSION_TIMEOUT;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;

use crate::pair::addr_of;
use crate::services::{member, mesh, until};

const COUNT: u64 = 200;

/// Which node a number comes from, and the number.
type Numbers = RpcStream<(u64, u64)>;

/// Counts, behind what the caller has, and fails after so many numbers; the first call of all pauses after ten
/// if it `may_idle`.
fn serve(node: &MeshNode, may_idle: Arc<AtomicBool>, most: u64) -> Served {
    let id = node.node_id().0;
    let count = move |context: CallContext, (), mut out: RpcSender<(u64, u64)>| {
        let rests = may_idle.swap(false, Ordering::Relaxed);
        async move {
            let first = context.resumes_at();
            let end = context.resumes_at().saturating_add(most);
            for number in first..end.min(COUNT) {
                if rests && number == 10 {
                    std::future::pending::<()>().await;
                }
                out.send(&(id, number)).await?;
            }
            if end < COUNT { Err(RpcFailure::internal("planned")) } else { Ok(()) }
        }
    };
    node.service("numbers").server_stream("count", count).start().unwrap()
}

/// Reads on from a number; returns how many came, their last node, and how it ended.
async fn read(numbers: &mut Numbers, from: u64, most: u64) -> (u64, u64, Option<RpcError>) {
    let mut next = from;
    let mut node = 0;
    while next < from + most {
        match numbers.next().await {
            Some(Ok((of, number))) => {
                assert_eq!(number, next);
                (next, node) = (next + 1, of);
            }
            Some(Err(error)) => return (next, node, Some(error)),
            None => break,
        }
    }
    (next, node, None)
}

async fn start(client: &Client) -> Numbers {
    client.server_stream::<(), (u64, u64)>("count", &()).await.unwrap()
}

/// A node on a runtime of its own. Dropped, it is killed: it falls silent without a close message.
struct Apart {
    runtime: Option<Runtime>,
    node: MeshNode,
}

impl Apart {
    fn new(seed: u8) -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let entered = runtime.enter();
        let node = member(seed);
        drop(entered);
        Self { runtime: Some(runtime), node }
    }

    fn id(&self) -> u64 {
        self.node.node_id().0
    }
}

impl Drop for Apart {
    fn drop(&mut self) {
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

#[tokio::test]
async fn a_stream_whose_node_is_killed_continues_at_another_one_without_a_gap() {
    let caller = member(1);
    let mut hosts = vec![Apart::new(2), Apart::new(3)];
    let _served: Vec<_> =
        hosts.iter().map(|host| serve(&host.node, Arc::default(), COUNT)).collect();
    for host in &hosts {
        caller.connect(&addr_of(&host.node)).await.unwrap();
    }
    until("both are found", || caller.providers("numbers.count").len() == 2).await;
    let mut numbers = start(&caller.client("numbers").window(4).resumes()).await;
    let (read_before, first, _) = read(&mut numbers, 0, 20).await;
    hosts.retain(|host| host.id() != first);
    let (all, last, error) = read(&mut numbers, read_before, COUNT).await;
    assert_eq!((all, last, error), (COUNT, hosts[0].id(), None));
}

#[tokio::test]
async fn an_idempotent_call_whose_node_is_killed_is_answered_by_another_one() {
    let caller = member(1);
    let mut hosts = vec![Apart::new(2), Apart::new(3)];
    let (tell, mut told) = mpsc::unbounded_channel();
    let may_idle = Arc::new(AtomicBool::new(true));
    let serve = |host: &Apart| {
        let tell = tell.clone();
        let may_idle = may_idle.clone();
        let id = host.id();
        let wait = move |_, ()| {
            let rests = may_idle.swap(false, Ordering::Relaxed);
            tell.send(id).unwrap();
            async move {
                if rests {
                    std::future::pending::<()>().await;
                }
                Ok(id)
            }
        };
        host.node.service("first").unary("rests", wait).start().unwrap()
    };
    let _served: Vec<_> = hosts.iter().map(serve).collect();
    for host in &hosts {
        caller.connect(&addr_of(&host.node)).await.unwrap();
    }
    until("both are found", || caller.providers("first.rests").len() == 2).await;
    let plan = Plan { is_idempotent: true, ..Plan::default() };
    // The session with the node outlives the call.
    let client = caller.client("first").deadline(SESSION_TIMEOUT * 2 / 3);
    let client = client.with(AnyOptions { plan, ..AnyOptions::default() });
    let call = tokio::spawn(async move { client.call::<(), u64>("rests", &()).await });
    let first = told.recv().await.unwrap();
    hosts.retain(|host| host.id() != first);
    assert_eq!(call.await.unwrap(), Ok(hosts[0].id()));
}

#[tokio::test]
async fn a_stream_continues_when_its_node_rests_and_only_if_the_service_can() {
    let nodes = mesh::<3>().await;
    let may_idle = Arc::new(AtomicBool::new(true));
    let served = [&nodes[0], &nodes[1]].map(|node| serve(node, may_idle.clone(), COUNT));
    until("both are found", || nodes[2].providers("numbers.count").len() == 2).await;
    let hedge_after = Some(Duration::from_millis(200));
    let options =
        AnyOptions { plan: Plan { hedge_after, ..Plan::default() }, ..AnyOptions::default() };
    let client = nodes[2].client("numbers").window(4).with(options);
    let (all, last, error) = read(&mut start(&client.clone().resumes()).await, 0, COUNT).await;
    assert_eq!((all, error), (COUNT, None));
    assert!(!may_idle.load(Ordering::Relaxed) && last != 0);

    let mut numbers = start(&client).await;
    let (had, at, _) = read(&mut numbers, 0, 20).await;
    let stopped = nodes.iter().find(|node| node.node_id().0 == at).unwrap();
    stopped.shutdown().await;
    let (_, _, error) = read(&mut numbers, had, COUNT).await;
    let error = error.unwrap();
    assert_eq!(error, RpcError::Transport);
    assert!(error.to_string().contains("call again"), "{error}");
    drop(served);
}

#[tokio::test]
async fn a_stream_whose_handlers_fail_again_and_again_is_whole() {
    let nodes = mesh::<3>().await;
    let _served = [&nodes[0], &nodes[1]].map(|node| serve(node, Arc::default(), COUNT / 6));
    until("both are found", || nodes[2].providers("numbers.count").len() == 2).await;
    let client = nodes[2].client("numbers");
    let (all, _, error) = read(&mut start(&client.clone().resumes()).await, 0, COUNT + 1).await;
    assert_eq!((all, error), (COUNT, None));
    let (some, _, error) = read(&mut start(&client).await, 0, COUNT).await;
    assert!(some == COUNT / 6 && error.unwrap().to_string().contains("planned"));
}

#[tokio::test]
async fn a_node_whose_streams_fail_gets_no_more_of_them() {
    let nodes = mesh::<3>().await;
    let failed = Arc::new(AtomicU32::new(0));
    let fails = failed.clone();
    let fail = move |_: CallContext, (), _: RpcSender<()>| {
        fails.fetch_add(1, Ordering::Relaxed);
        async { Err(RpcFailure::internal("planned")) }
    };
    let sum = async |_, mut numbers: RpcStream<u32>| {
        while let Some(number) = numbers.next().await {
            number?;
        }
        Err::<(), _>(RpcFailure::internal("planned"))
    };
    let _broken =
        nodes[0].service("s").server_stream("one", fail).client_stream("two", sum).start();
    let _well = nodes[1]
        .service("s")
        .server_stream("one", async |_, (), _: RpcSender<()>| Ok(()))
        .client_stream("two", async |_, _: RpcStream<u32>| Ok(()))
        .start();
    until("both are found", || nodes[2].providers("s.two").len() == 2).await;
    let client = nodes[2].client("s");
    let mut errors = [0, 0];
    for _ in 0..60 {
        let mut one = client.server_stream::<(), ()>("one", &()).await.unwrap();
        errors[0] += u32::from(one.next().await.is_some());
        let two = client.client_stream::<u32, ()>("two").await.unwrap();
        errors[1] += u32::from(two.finish().await.is_err());
    }
    assert_eq!(errors[0], failed.load(Ordering::Relaxed));
    assert!(errors.iter().all(|errors| (5..15).contains(errors)), "{errors:?} of 60");
}
