//! Services that are called at any node that answers them, and who may call them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use net_node::caps::CapabilitySet;
use net_node::{
    AnyOptions, CallContext, CallOptions, Callers, EntityKeypair, Group, HandlerFuture, MeshConfig,
    MeshNode, MeshSecret, NodeId, PermissionToken, Plan, Routing, RpcContext, RpcError, RpcFailure,
    RpcSender, Scope, ServeHandle, ServiceName, State, Status, TokenChain, TokenTerms,
};

use crate::pair::addr_of;

fn keys(seed: u8) -> EntityKeypair {
    EntityKeypair::from_seed([seed; 32])
}

/// A node that takes part in discovery.
pub(crate) fn member(seed: u8) -> MeshNode {
    let secret = MeshSecret::from_cookie("mesh");
    let config = MeshConfig::new(keys(seed), secret, ([127, 0, 0, 1], 0).into());
    MeshNode::bind(MeshConfig { discovers: true, ..config }).unwrap()
}

/// So many nodes, each of which was told of the first.
pub(crate) async fn mesh<const N: usize>() -> [MeshNode; N] {
    let nodes = core::array::from_fn(|at| member(at as u8 + 1));
    for other in &nodes[1..] {
        other.connect(&addr_of(&nodes[0])).await.unwrap();
    }
    nodes
}

pub(crate) async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let wait = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), wait).await.expect(what);
}

fn name(name: &str) -> ServiceName {
    ServiceName::new(name).unwrap()
}

/// Answers with the node's id.
fn serve(node: &MeshNode, service: &str, callers: Callers) -> ServeHandle {
    let id = node.node_id();
    let handler = move |_: RpcContext, _: Bytes| {
        HandlerFuture::ready(Ok(Bytes::copy_from_slice(&id.0.to_le_bytes())))
    };
    node.offer_service(name(service), callers, Arc::new(handler)).unwrap()
}

/// Who answered each of so many calls.
async fn answers(
    node: &MeshNode,
    count: usize,
    options: &AnyOptions,
) -> Result<BTreeMap<NodeId, usize>, RpcError> {
    let mut by = BTreeMap::new();
    for _ in 0..count {
        let reply = node.call_any(&name("who"), Bytes::new(), options).await?;
        let id = u64::from_le_bytes(reply.body[..].try_into().unwrap());
        *by.entry(NodeId(id)).or_default() += 1;
    }
    Ok(by)
}

#[tokio::test]
async fn scenario_17_calls_go_to_the_nodes_that_answer_the_service_and_take_work() {
    let nodes = mesh::<4>().await;
    let caller = &nodes[3];
    let ids = [&nodes[1], &nodes[2]].map(MeshNode::node_id);
    let none = answers(caller, 1, &AnyOptions::default()).await;
    assert!(matches!(none, Err(RpcError::NoRoute(_))), "{none:?}");
    let _first = serve(&nodes[1], "who", Callers::ALL);
    let second = serve(&nodes[2], "who", Callers::ALL);
    until("both are found", || caller.providers("who").len() == 2).await;
    let by = answers(caller, 10, &AnyOptions::default()).await.unwrap();
    assert_eq!(by, ids.map(|id| (id, 5)).into());
    let sticky = AnyOptions { routing: Routing::Sticky(7), ..AnyOptions::default() };
    assert_eq!(answers(caller, 5, &sticky).await.unwrap().len(), 1);
    let random = AnyOptions { routing: Routing::Random, ..AnyOptions::default() };
    let mut pairs = std::collections::BTreeSet::new();
    for _ in 0..100 {
        pairs.insert(answers(caller, 2, &random).await.unwrap());
    }
    assert_eq!(pairs.len(), 3, "two calls go to the first node, to the second, or to both");
    // One that has a GPU, by what its node declares.
    let gpu = CapabilitySet::builder().tag("hardware.gpu").build().unwrap();
    nodes[1].declare("test", gpu).unwrap();
    let only = Some(Arc::new("gpu".parse().unwrap()));
    until("the GPU is found", || caller.find(only.as_ref().unwrap()).len() == 1).await;
    let on_gpu = AnyOptions { only, ..AnyOptions::default() };
    assert_eq!(answers(caller, 4, &on_gpu).await.unwrap(), [(ids[0], 4)].into());
    nodes[1].set_state(State::Draining);
    until("it drains", || caller.providers("who")[..] == [ids[1]]).await;
    assert_eq!(answers(caller, 4, &AnyOptions::default()).await.unwrap(), [(ids[1], 4)].into());
    drop(second);
    until("none is left", || caller.providers("who").is_empty()).await;
}

#[tokio::test]
async fn scenario_17_the_loser_of_a_hedge_sees_its_cancellation() {
    let nodes = mesh::<3>().await;
    // The node that gets the call first never answers.
    let loser = Arc::new(std::sync::OnceLock::new());
    let _served = [&nodes[0], &nodes[1]].map(|node| {
        let loser = loser.clone();
        let run = move |context: CallContext, ()| {
            let is_first = loser.set(context.cancellation()).is_ok();
            async move { if is_first { std::future::pending().await } else { Ok(()) } }
        };
        node.service("race").unary("run", run).start().unwrap()
    });
    until("both are found", || nodes[2].providers("race.run").len() == 2).await;
    let hedge_after = Some(Duration::from_millis(10));
    let plan = Plan { is_idempotent: true, hedge_after, ..Plan::default() };
    // The deadline would cancel the loser too.
    let call = CallOptions::with_deadline(Duration::from_secs(60));
    let client = nodes[2].client("race").with(AnyOptions { plan, call, ..AnyOptions::default() });
    client.call::<(), ()>("run", &()).await.unwrap();
    tokio::time::timeout(Duration::from_secs(20), loser.get().unwrap().cancelled()).await.unwrap();
}

#[tokio::test]
#[ignore = "cargo xtask test endurance"]
async fn scenario_17_an_idle_server_stays_found_for_longer_than_an_announcement_lasts() {
    let [server, caller] = mesh().await;
    let _served = serve(&server, "who", Callers::ALL);
    until("it is found", || caller.providers("who").len() == 1).await;
    for second in 0..310 {
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(caller.providers("who").len(), 1, "after {second} s");
    }
    answers(&caller, 1, &AnyOptions::default()).await.unwrap();
}

/// Answers with the node's id after a time.
fn serve_after(node: &MeshNode, time: Duration) -> ServeHandle {
    let id = node.node_id();
    let handler = move |_: RpcContext, _: Bytes| {
        HandlerFuture::later(async move {
            tokio::time::sleep(time).await;
            Ok(Bytes::copy_from_slice(&id.0.to_le_bytes()))
        })
    };
    node.offer_service(name("who"), Callers::ALL, Arc::new(handler)).unwrap()
}

#[tokio::test]
async fn a_caller_with_little_time_is_answered_by_the_quicker_node() {
    let nodes = mesh::<3>().await;
    let slow = nodes[0].node_id();
    let quick = nodes[1].node_id();
    let _served = [
        serve_after(&nodes[0], Duration::from_millis(1_500)),
        serve_after(&nodes[1], Duration::from_millis(1)),
    ];
    until("both are found", || nodes[2].providers("who").len() == 2).await;
    assert_eq!(answers(&nodes[2], 2, &AnyOptions::default()).await.unwrap().len(), 2);
    let call = CallOptions::with_deadline(Duration::from_secs(1));
    let hurried = AnyOptions { call, ..AnyOptions::default() };
    assert_eq!(answers(&nodes[2], 10, &hurried).await.unwrap(), [(quick, 10)].into());
    let refused = nodes[2].call(slow, &name("who"), Bytes::new(), hurried.call).await.unwrap_err();
    assert!(matches!(&refused, RpcError::ServerError { kind, .. } if kind == "too_slow"));
}

#[tokio::test]
async fn of_nodes_that_call_each_other_only_the_last_repeats_a_call_that_fails() {
    let nodes = mesh::<4>().await;
    let begun: [Arc<AtomicU32>; 2] = Default::default();
    let plan = Plan { is_idempotent: true, ..Plan::default() };
    let options = AnyOptions { plan, ..AnyOptions::default() };
    let [outer, inner] = begun.clone();
    let fail = move |_, ()| {
        inner.fetch_add(1, Ordering::Relaxed);
        async { Err::<(), _>(RpcFailure::internal("planned")) }
    };
    let _inner = nodes[0].service("inner").unary("fail", fail).start().unwrap();
    let _outer = [&nodes[1], &nodes[2]].map(|node| {
        let client = node.client("inner").with(options.clone());
        let outer = outer.clone();
        let pass_on = move |context: CallContext, ()| {
            outer.fetch_add(1, Ordering::Relaxed);
            let client = client.clone().within(&context);
            async move { Ok(client.call::<(), ()>("fail", &()).await?) }
        };
        node.service("outer").unary("fail", pass_on).start().unwrap()
    });
    until("all are found", || {
        let is_found = |node: &MeshNode| !node.providers("inner.fail").is_empty();
        nodes[1..3].iter().all(is_found) && nodes[3].providers("outer.fail").len() == 2
    })
    .await;
    let error = nodes[3].client("outer").with(options).call::<(), ()>("fail", &()).await;
    assert!(error.unwrap_err().to_string().contains("planned"), "the cause is passed on");
    assert_eq!(begun.map(|count| count.load(Ordering::Relaxed)), [1, 3]);
}

#[tokio::test]
async fn a_call_moves_on_when_its_node_stops_before_others_hear_of_it() {
    let nodes = mesh::<3>().await;
    let _served = [&nodes[0], &nodes[1]].map(|node| serve(node, "who", Callers::ALL));
    until("both are found", || nodes[2].providers("who").len() == 2).await;
    nodes[1].shutdown().await;
    let plan = Plan { is_idempotent: true, ..Plan::default() };
    let call = CallOptions::with_deadline(Duration::from_secs(20));
    let options = AnyOptions { plan, call, ..AnyOptions::default() };
    let by = answers(&nodes[2], 6, &options).await.unwrap();
    assert_eq!(by, [(nodes[0].node_id(), 6)].into());
}

/// What proves that a node is a member of a group.
fn membership(authority: &EntityKeypair, group: Group, subject: &MeshNode) -> TokenChain {
    let terms = TokenTerms {
        subject: subject.entity_id(),
        scope: Scope::MEMBER,
        channel: Some(group.name),
        generation: 0,
        ttl_secs: 3_600,
        depth: 0,
    };
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    PermissionToken::issue(authority, &terms, now.as_secs(), 1).into()
}

#[tokio::test]
async fn only_admitted_nodes_and_members_of_admitted_groups_may_call() {
    let [server, named, member, outsider] = mesh::<4>().await;
    let authority = keys(99);
    let group = Group::new(authority.entity_id(), "ops");
    let callers = Callers::only([named.node_id()], [group]);
    let _served = serve(&server, "who", callers);
    for node in [&named, &member, &outsider] {
        until("it is found", || node.providers("who").len() == 1).await;
    }
    let options = AnyOptions::default();
    assert!(answers(&named, 2, &options).await.is_ok());
    let refused = answers(&member, 1, &options).await.unwrap_err();
    assert_eq!(status(&refused), Some(Status::CAPABILITY_DENIED));
    let chain = |subject: &MeshNode| membership(&authority, group, subject);
    member.join_group(group, chain(&member));
    assert!(answers(&member, 3, &options).await.is_ok());
    // One that shows what another one got, and one that does not ask what the server said of itself.
    outsider.join_group(group, chain(&member));
    let who = name("who");
    let nothing = Bytes::new();
    for result in [
        answers(&outsider, 1, &options).await.unwrap_err(),
        outsider.call(server.node_id(), &who, nothing, CallOptions::default()).await.unwrap_err(),
    ] {
        assert_eq!(status(&result), Some(Status::CAPABILITY_DENIED), "{result:?}");
    }
}

#[tokio::test]
async fn a_service_for_an_empty_list_of_nodes_answers_none() {
    let [server, caller] = mesh::<2>().await;
    let _served = serve(&server, "who", Callers::only([], []));
    until("it is found", || caller.providers("who").len() == 1).await;
    let who = name("who");
    let options = CallOptions::default();
    for result in [
        answers(&caller, 1, &AnyOptions::default()).await.unwrap_err(),
        caller.call(server.node_id(), &who, Bytes::new(), options).await.unwrap_err(),
    ] {
        assert_eq!(status(&result), Some(Status::CAPABILITY_DENIED), "{result:?}");
    }
}

#[tokio::test]
async fn a_client_that_names_a_node_shows_it_a_membership() {
    let [server, member] = mesh::<2>().await;
    let secret = MeshSecret::from_cookie("mesh");
    // It takes no part in discovery, and so hears of no offers.
    let visitor = MeshConfig::new(keys(3), secret, ([127, 0, 0, 1], 0).into());
    let visitor = MeshNode::bind(visitor).unwrap();
    visitor.connect(&addr_of(&server)).await.unwrap();
    let authority = keys(99);
    let group = Group::new(authority.entity_id(), "ops");
    let printer = server
        .service("printer")
        .callers(Callers::only([], [group]))
        .unary("clear", async |_, (): ()| Ok(true))
        .server_stream("pages", async |_, (): (), mut out: RpcSender<u32>| {
            Ok(out.send(&7).await?)
        });
    let _served = printer.start().unwrap();
    until("it is found", || member.providers("printer.clear").len() == 1).await;
    for node in [member, visitor] {
        let printer = node.client("printer").at(server.node_id());
        let refused = printer.call::<(), bool>("clear", &()).await.unwrap_err();
        assert_eq!(status(&refused), Some(Status::CAPABILITY_DENIED));
        node.join_group(group, membership(&authority, group, &node));
        assert_eq!(printer.call::<(), bool>("clear", &()).await, Ok(true));
        let mut pages = printer.server_stream::<(), u32>("pages", &()).await.unwrap();
        assert_eq!(pages.next().await, Some(Ok(7)));
    }
}

#[tokio::test]
async fn nodes_take_turns_with_a_resource_in_the_order_in_which_they_came() {
    let nodes = mesh::<3>().await;
    let first = nodes[0].claim("gpu").unwrap();
    assert!(!first.is_held(), "another one may have come at the same moment");
    assert!(first.held().await);
    let [second, third] = [&nodes[1], &nodes[2]].map(|node| node.claim("gpu").unwrap());
    let next = async {
        tokio::select! { _ = second.held() => &third, _ = third.held() => &second }
    };
    let mut next = std::pin::pin!(next);
    let still = tokio::time::timeout(Duration::from_secs(4), next.as_mut()).await;
    assert!(still.is_err() && first.is_held());
    drop(first);
    let last = next.await;
    assert!(!last.is_held());
    nodes[usize::from(std::ptr::eq(last, &second)) + 1].shutdown().await;
    assert!(last.held().await, "a claim ends with its node");
}

fn status(error: &RpcError) -> Option<Status> {
    match error {
        RpcError::ServerError { status, .. } => Some(*status),
        _ => None,
    }
}
