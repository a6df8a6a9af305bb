//! Answers a command's queries about this node's view of the mesh (`--to NODE`): the other nodes and their
//! offers.
//!
//! Invariant: identifiers are strings. Times are integers, in the unit that ends their key.

use std::sync::Arc;

use bytes::Bytes;
use net_node::caps::Predicate;
use net_node::{
    HandlerFuture, Known, MeshMember, MeshNode, NodeId, RpcContext, RpcFailure, ServeError,
    ServeHandle, ServiceName, Status,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// Name of the service that answers questions.
pub const QUESTIONS: &str = "net.inspect";
/// Bytes of tags in one answer, which has to fit a call.
const PAGE_BYTES: usize = 1 << 20;

/// Maximum number of machines that are named in one answer.
const MAX_MACHINES: usize = 10_000;

/// What can be asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Query {
    /// The node's identity, address and version.
    Status,
    /// What is wrong with the node.
    Health,
    /// Its peers.
    Peers,
    /// Its routes to other nodes.
    Routes,
    /// All nodes of the mesh.
    Members,
    /// The names of the machines, by the ids of their nodes.
    Machines,
    /// The nodes that publish channels.
    Publishers,
    /// What nodes offer, if a predicate matches it, from a node id on.
    Offers {
        /// The predicate.
        only: Option<String>,
        /// The first node id.
        from: String,
    },
    /// Has the node read the file of its tags again.
    ReadTags,
}

/// Answers questions until the handle is dropped.
///
/// `may_ask` decides which nodes get answers. `own` answers what only the program knows, such as
/// [`Query::Status`]; `None` if it has no answer.
pub fn serve(
    node: &MeshNode,
    may_ask: impl Fn(NodeId) -> bool + Send + Sync + 'static,
    own: impl Fn(&Query, NodeId) -> Option<Value> + Send + Sync + 'static,
) -> Result<ServeHandle, ServeError> {
    let asked = node.clone();
    let own = Arc::new(own);
    // One question at a time, and none of them on the node's driver task.
    let serial = Arc::new(tokio::sync::Mutex::new(()));
    let handler = move |context: RpcContext, body: Bytes| {
        if !may_ask(context.peer) {
            let detail = "this node does not answer your questions about the mesh";
            let refusal = RpcFailure::new(Status::CAPABILITY_DENIED, "capability_denied", detail);
            return HandlerFuture::ready(Err(refusal));
        }
        let asked = asked.clone();
        let own = own.clone();
        let serial = serial.clone();
        HandlerFuture::later(async move {
            let guard = serial.lock_owned().await;
            let answer = net_task::spawn_blocking(move || {
                let _guard = guard;
                let question = serde_json::from_slice::<Query>(&body);
                let question =
                    question.map_err(|error| bad(&format!("not a question: {error}")))?;
                let answer = answer(&asked, &question).or_else(|| own(&question, context.peer));
                answer.ok_or_else(|| bad("this node does not know that"))
            });
            let answer = answer.await.map_err(RpcFailure::internal)??;
            Ok(answer.to_string().into())
        })
    };
    node.serve(ServiceName::new(QUESTIONS)?, Arc::new(handler))
}

fn bad(text: &str) -> RpcFailure {
    RpcFailure::new(Status::TYPED_BAD_REQUEST, "bad_request", text)
}

/// What every node can answer.
pub fn answer(node: &MeshNode, question: &Query) -> Option<Value> {
    match question {
        Query::Routes => {
            let members = node.members().into_iter().filter(|(_, member)| member.hops > 0);
            Some(members.map(|(id, member)| route(id, &member)).collect())
        }
        Query::Members => Some(node.members().iter().map(member).collect()),
        Query::Machines => {
            let machines = node.machines().into_iter().take(MAX_MACHINES);
            Some(machines.map(|(id, name)| (id.to_string(), name)).collect())
        }
        Query::Publishers => Some(node.publishing_nodes().iter().map(NodeId::to_string).collect()),
        Query::Offers { only, from } => Some(offers(node, only.as_deref(), from)),
        Query::Status | Query::Health | Query::Peers | Query::ReadTags => None,
    }
}

fn route(id: NodeId, member: &MeshMember) -> Value {
    json!({
        "node": id.to_string(),
        "hops": member.hops,
        "time_us": member.time.as_micros() as u64,
        "next_hops": member.next_hops.iter().map(NodeId::to_string).collect::<Vec<_>>(),
        "silence_ms": member.silence.as_millis() as u64,
    })
}

fn member((id, member): &(NodeId, MeshMember)) -> Value {
    let neighbours = member.neighbours.iter().map(|(id, round_trip)| {
        json!({ "node": id.to_string(), "round_trip_us": round_trip.as_micros() as u64 })
    });
    json!({
        "node": id.to_string(),
        "identity": member.entity.to_string(),
        "hops": member.hops,
        "time_us": member.time.as_micros() as u64,
        "relays": member.relays,
        "subnet": member.subnet.to_string(),
        "addrs": member.addrs.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "neighbours": neighbours.collect::<Vec<_>>(),
    })
}

/// A page of what nodes offer, from a node id on; `next` is where the next page begins.
fn offers(node: &MeshNode, only: Option<&str>, from: &str) -> Value {
    let mut offers = node.offers();
    match only.map(str::parse::<Predicate>) {
        None => {}
        // Others ask, and may ask what takes long: the node works meanwhile.
        Some(Ok(predicate)) => {
            offers.retain(|(_, known)| predicate.matches(&known.offer.capabilities));
        }
        Some(Err(error)) => return json!({ "error": error.to_string() }),
    }
    let mut rows = Vec::new();
    let mut bytes = 0;
    let mut next = None;
    for (id, known) in offers.iter().filter(|(id, _)| id.to_string().as_str() >= from) {
        if bytes > PAGE_BYTES {
            next = Some(id.to_string());
            break;
        }
        let row = offer(*id, known);
        bytes += known.offer.capabilities.memory_bytes();
        rows.push(row);
    }
    json!({ "rows": rows, "next": next })
}

fn offer(id: NodeId, known: &Known) -> Value {
    let set = &known.offer.capabilities;
    let metadata = set.metadata().map(|(key, value)| (key.to_owned(), value.into()));
    let callers = known.offer.restricted.iter().filter_map(|(service, callers)| {
        let (nodes, groups) = callers.named()?;
        let nodes = nodes.iter().map(ToString::to_string);
        let groups = groups.iter().map(ToString::to_string);
        Some((service.clone(), nodes.chain(groups).collect::<Vec<_>>().into()))
    });
    json!({
        "node": id.to_string(),
        "identity": known.entity.to_string(),
        "state": known.offer.state.name(),
        "tags": set.tags().map(|tag| tag.to_string()).collect::<Vec<_>>(),
        "metadata": metadata.collect::<serde_json::Map<_, _>>(),
        "callers": callers.collect::<serde_json::Map<_, _>>(),
    })
}
