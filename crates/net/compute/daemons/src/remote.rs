//! Daemons whose code runs in a client's program, such as a Python class in a program with a token.
//!
//! The client *attaches* to nodes, and offers them kinds of daemons. A node stays the host: it has the daemon's
//! key, writes the history, and calls the client for each step. So the client needs no disk and no trust.
//!
//! Invariants:
//! - Kinds share the names and the rights of daemons. The right for a kind is checked while the client is
//!   attached.
//! - A lost client is a crash, and never the result of an event.

mod client;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use bytes::Bytes;
use net_daemon::{Control, Health};
use net_node::{CallContext, NodeId, RpcFailure, RpcSender, RpcStream, Served};
use net_types::lock;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

pub use self::client::{attach, hosting_nodes};
use crate::Intent;
use crate::limits::{
    MAX_ATTACHED_CLIENTS, MAX_REMOTE_CALL_TIME, MAX_REMOTE_KINDS, MAX_REMOTE_STEP_BYTES,
};
use crate::node::{NATIVE, NodeWorld, native};
use crate::operator::read_history;
use crate::program::{Crash, Input, Program, Results};
use crate::protocol::HOSTS;

pub(crate) const ATTACH: &str = "attach";
/// Time between two checks of a client's right.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Time in which the other nodes hear that this node has lost a kind.
const WITHDRAWAL_TIME: Duration = Duration::from_secs(2);

/// What a node asks of an instance. An instance begins with its first call, and has one call at a time.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Call {
    Process(Vec<Input>),
    Snapshot,
    Restore(Bytes),
    /// Ends the instance, and has no answer.
    Drop,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Answer {
    results: Results,
    state: Bytes,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum FromClient {
    /// The first message, with the kind.
    Offer(String),
    Answer(u64, Result<Answer, String>),
}

type Responder = SyncSender<Result<Answer, String>>;
/// The calls for one client. Each instance queues one call, and its end.
type Calls = Arc<mpsc::UnboundedSender<(u64, Call, Option<Responder>)>>;

/// The clients that are attached to this node.
#[derive(Default)]
pub(crate) struct Clients {
    /// For each kind, its announcement and its clients.
    kinds: BTreeMap<String, (Served, Vec<Calls>)>,
    last_instance: u64,
}

impl Clients {
    /// Starts an instance in the client with the fewest instances; among equals, in the newest client.
    pub(crate) fn start(&mut self, kind: &str) -> Option<Box<dyn Program>> {
        let clients = self.kinds.get(kind)?.1.iter().rev();
        let calls = clients.min_by_key(|calls| Arc::strong_count(calls))?.clone();
        self.last_instance += 1;
        Some(Box::new(Remote { calls, instance: self.last_instance }))
    }
}

/// Keeps a client in [`Clients`].
struct Attachment {
    world: NodeWorld,
    kind: String,
    calls: Calls,
}

impl Attachment {
    fn new(world: &NodeWorld, kind: &str, calls: Calls) -> Result<Self, RpcFailure> {
        let kinds = &mut lock(&world.clients).kinds;
        let is_full =
            kinds.values().map(|(_, all)| all.len()).sum::<usize>() >= MAX_ATTACHED_CLIENTS;
        let has_free_kind = kinds.len() < MAX_REMOTE_KINDS;
        match kinds.get_mut(kind) {
            Some((_, clients)) if !is_full => clients.push(calls.clone()),
            None if !is_full && has_free_kind => {
                let takes = async |_: CallContext, (): ()| Ok::<bool, RpcFailure>(true);
                let served = world.node.service(HOSTS).unary(&native(kind), takes).start();
                kinds.insert(kind.to_owned(), (served.map_err(refusal)?, vec![calls.clone()]));
            }
            _ => return Err(refusal("the node has too many programs that host daemons")),
        }
        // A new version may repair a crash loop.
        net_task::spawn(restart(world.clone(), kind.to_owned(), false));
        Ok(Self { world: world.clone(), kind: kind.to_owned(), calls })
    }
}

impl Drop for Attachment {
    fn drop(&mut self) {
        lock(&self.world.clients).kinds.retain(|_, (_, clients)| {
            clients.retain(|calls| !Arc::ptr_eq(calls, &self.calls));
            !clients.is_empty()
        });
        let has_instances = Arc::strong_count(&self.calls) > 1;
        let world = self.world.clone();
        let kind = self.kind.clone();
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        runtime.spawn(async move {
            if !lock(&world.clients).kinds.contains_key(&kind) {
                tokio::time::sleep(WITHDRAWAL_TIME).await;
            }
            restart(world, kind, has_instances).await;
        });
    }
}

/// Restarts this node's daemons of a kind, or gives them up if the kind has no client left.
async fn restart(world: NodeWorld, kind: String, includes_running: bool) {
    let Some(hosts) = world.hosts.get() else { return };
    for (name, local) in hosts.list() {
        if !includes_running && local.reason.is_none() {
            continue;
        }
        let spec = match local.hosting {
            Some((_, spec)) => Some(spec),
            None => read_history(&world, &name).await.ok().and_then(|it| it.spec).map(Arc::new),
        };
        if spec.is_some_and(|spec| spec.program.strip_prefix(NATIVE) == Some(&kind)) {
            if !lock(&world.clients).kinds.contains_key(&kind) {
                hosts.dismiss(&name);
            }
            hosts.restart(&name, true);
        }
    }
}

fn refusal(why: impl ToString) -> RpcFailure {
    RpcFailure::new(net_node::Status::TYPED_HANDLER_ERROR, "refused", why.to_string())
}

/// Serves one client until it leaves, falls silent, or loses its right.
pub(crate) async fn serve(
    world: NodeWorld,
    client: NodeId,
    mut answers: RpcStream<FromClient>,
    mut requests: RpcSender<(u64, Call)>,
) -> Result<(), RpcFailure> {
    let first = tokio::time::timeout(CHECK_INTERVAL, answers.next()).await;
    let Ok(Some(Ok(FromClient::Offer(kind)))) = first else { return Ok(()) };
    let check = || world.check(client, Intent::Daemon(&kind)).map_err(refusal);
    check()?;
    let (calls, mut queued) = mpsc::unbounded_channel();
    let _attachment = Attachment::new(&world, &kind, Arc::new(calls))?;
    let waiting = std::sync::Mutex::new(BTreeMap::<u64, Responder>::new());
    let send = async {
        while let Some((instance, call, responder)) = queued.recv().await {
            match responder {
                Some(responder) => lock(&waiting).insert(instance, responder),
                None => lock(&waiting).remove(&instance),
            };
            requests.send(&(instance, call)).await.map_err(RpcFailure::internal)?;
        }
        Ok(())
    };
    let receive = async {
        while let Some(Ok(FromClient::Answer(instance, answer))) = answers.next().await {
            if let Some(responder) = lock(&waiting).remove(&instance) {
                let _ = responder.try_send(answer);
            }
        }
    };
    let refused = async {
        while check().is_ok() {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    };
    tokio::select! {
        sent = send => sent,
        _ = world.node.while_alive(client, receive) => Ok(()),
        () = refused => Ok(()),
    }
}

/// An instance in a client.
struct Remote {
    calls: Calls,
    instance: u64,
}

impl Remote {
    fn call(&self, call: Call) -> Result<Answer, Crash> {
        let (responder, answer) = sync_channel(1);
        // A failure drops the responder, which ends the wait.
        let _ = self.calls.send((self.instance, call, Some(responder)));
        let lost = |_| Err("the program that hosts it has stopped, or does not answer".to_owned());
        answer.recv_timeout(MAX_REMOTE_CALL_TIME).unwrap_or_else(lost).map_err(Crash)
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        let _ = self.calls.send((self.instance, Call::Drop, None));
    }
}

impl Program for Remote {
    fn process(&mut self, events: &[Input]) -> Result<Results, Crash> {
        let largest = events.iter().map(|it| it.data.len() + it.envelope.len()).max().unwrap_or(0);
        let mut results = Results::new();
        for part in events.chunks(1 + MAX_REMOTE_STEP_BYTES / (largest + 1)) {
            let answer = self.call(Call::Process(part.to_vec()))?;
            let has_too_many =
                answer.results.iter().flatten().any(|it| it.len() > net_daemon::MAX_OUTPUTS);
            if answer.results.len() != part.len() || has_too_many {
                return Err(Crash("the program that hosts it has sent invalid results".to_owned()));
            }
            results.extend(answer.results);
        }
        Ok(results)
    }

    fn snapshot(&mut self) -> Result<Bytes, Crash> {
        Ok(self.call(Call::Snapshot)?.state)
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), Crash> {
        self.call(Call::Restore(Bytes::copy_from_slice(state))).map(drop)
    }

    /// The classes of the SDKs have no method for it.
    fn control(&mut self, _: Control) {}

    fn health(&mut self) -> Health {
        if self.calls.is_closed() {
            Health::Unhealthy("the program that hosts it has stopped".to_owned())
        } else {
            Health::Healthy
        }
    }

    fn lines(&mut self) -> Vec<String> {
        Vec::new()
    }
}
