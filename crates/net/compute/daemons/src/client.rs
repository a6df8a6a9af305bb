//! [`Daemons`], the client API: create, stop, move, scale, fork and list the daemons of the mesh.

use std::time::Duration;

use bytes::Bytes;
use net_node::{Known, MeshNode, NodeId};
use net_redex::Gate;
use net_wasm::limits::WASM_COMPILE_TIME;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::protocol::{
    CONTROL, DaemonInfo, DaemonsError, DaemonsResult, Drain, HOSTS, NewDaemon, Order, OrderKind,
};
use crate::{Ancestor, NewFork, Placement, journal, letter};

/// Time for an answer. Elections of logs are part of it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The daemons of the mesh, as a node knows them. Cheap to clone.
#[derive(Clone)]
pub struct Daemons {
    node: MeshNode,
    gate: Gate,
}

impl Daemons {
    /// The daemons as another node finds them, which runs daemons and is connected with this one.
    pub fn through(node: &MeshNode, gate: impl Into<Gate>) -> Self {
        Self { node: node.clone(), gate: gate.into() }
    }

    /// The daemons of the mesh that a node takes part in, through the first node found that runs some; `None`
    /// if there is none.
    pub fn find(node: &MeshNode) -> Option<Self> {
        let runs = |offers: &Known| {
            let set = &offers.offer.capabilities;
            set.tags().any(|tag| tag.value.is_some_and(|value| value.starts_with(HOSTS)))
        };
        let gate = node.offers().into_iter().find(|(_, known)| runs(known))?.0;
        Some(Self::through(node, gate))
    }

    async fn ask<Q: Serialize, A: DeserializeOwned>(
        &self,
        (node, method): (NodeId, &str),
        request: &Q,
        time: Duration,
    ) -> DaemonsResult<A> {
        let client = self.node.client(CONTROL).at(node).deadline(time);
        let call =
            || self.node.while_alive(node, client.call::<Q, DaemonsResult<A>>(method, request));
        let answer = match call().await {
            Some(Ok(Err(DaemonsError::Denied(_)))) if self.gate.renew().await == Ok(true) => {
                call().await
            }
            answer => answer,
        };
        match answer {
            Some(Ok(answer)) => answer,
            Some(Err(error)) => Err(DaemonsError::Unavailable(error.explanation())),
            None => {
                let text = format!("the node {node} was lost. Try again");
                Err(DaemonsError::Unavailable(text))
            }
        }
    }

    async fn send_order(&self, daemon: &str, kind: OrderKind) -> DaemonsResult<()> {
        // The node compiles a new program before it answers.
        let has_program =
            matches!(kind, OrderKind::Create(_) | OrderKind::Fork(_) | OrderKind::Update { .. });
        let time =
            if has_program { REQUEST_TIMEOUT + 2 * WASM_COMPILE_TIME } else { REQUEST_TIMEOUT };
        let order = Order { daemon: daemon.to_owned().into(), kind };
        self.ask((self.gate.node(), "order"), &order, time).await
    }

    /// Creates a daemon and starts it on a node that can run it.
    #[net_task::boxed]
    pub async fn run(&self, name: &str, new: NewDaemon) -> Result<(), DaemonsError> {
        self.send_order(name, OrderKind::Create(new)).await
    }

    /// Starts a daemon that was stopped, where it left off.
    #[net_task::boxed]
    pub async fn start(&self, name: &str) -> Result<(), DaemonsError> {
        self.send_order(name, OrderKind::Start).await
    }

    /// Stops a daemon. Its identity and its state stay.
    #[net_task::boxed]
    pub async fn stop(&self, name: &str) -> Result<(), DaemonsError> {
        self.send_order(name, OrderKind::Stop).await
    }

    /// Has another program continue with the state of a daemon.
    #[net_task::boxed]
    pub async fn update(&self, name: &str, program: &str) -> Result<(), DaemonsError> {
        self.send_order(name, OrderKind::Update { program: program.to_owned() }).await
    }

    /// Moves a daemon to a node, and keeps it there until [`Daemons::unpin`]. Returns at once;
    /// [`Daemons::show`] says when it is there.
    #[net_task::boxed]
    pub async fn move_to(&self, name: &str, node: NodeId) -> Result<(), DaemonsError> {
        self.send_order(name, OrderKind::Move { to: node.0 }).await
    }

    /// Like [`Daemons::stop`], but fails with [`DaemonsError::Invalid`] if the daemon's host or program differs
    /// from `seen`. The check and the stop are one step.
    #[net_task::boxed]
    pub async fn stop_if_unchanged(&self, seen: DaemonInfo) -> Result<(), DaemonsError> {
        let host = seen.host;
        let program = seen.settings.program;
        self.send_order(&seen.name, OrderKind::StopIf { host, program }).await
    }

    /// Like [`Daemons::move_to`], with the check of [`Daemons::stop_if_unchanged`].
    #[net_task::boxed]
    pub async fn move_if_unchanged(
        &self,
        seen: DaemonInfo,
        node: NodeId,
    ) -> Result<(), DaemonsError> {
        let host = seen.host;
        let program = seen.settings.program;
        self.send_order(&seen.name, OrderKind::MoveIf { to: node.0, host, program }).await
    }

    /// Gives up the move of a daemon. An earlier pin stays.
    #[net_task::boxed]
    pub async fn cancel_move(&self, name: &str) -> Result<(), DaemonsError> {
        self.send_order(name, OrderKind::Stay).await
    }

    /// Lets the mesh choose the node of a daemon again. A move that is under way is given up.
    #[net_task::boxed]
    pub async fn unpin(&self, name: &str) -> Result<(), DaemonsError> {
        self.send_order(name, OrderKind::Unpin).await
    }

    /// Creates a daemon from the present state of another one, and starts it.
    #[net_task::boxed]
    pub async fn fork(&self, name: &str, new: NewFork) -> Result<(), DaemonsError> {
        self.send_order(name, OrderKind::Fork(new)).await
    }

    /// Leaves out the event at which a daemon [crashes](DaemonInfo::crashes_at). Refuses any other event.
    #[net_task::boxed]
    pub async fn skip(&self, name: &str, event: u64) -> Result<(), DaemonsError> {
        self.send_order(name, OrderKind::Skip { event }).await
    }

    /// Discards the state of a daemon and its replicas, and starts them at the event `to`: one sequence number
    /// for all inputs, or one for each. New outputs follow the old outputs in their log.
    ///
    /// Fails with [`DaemonsError::Invalid`], and changes nothing, if an input no longer has that event.
    #[net_task::boxed]
    pub async fn rewind(&self, name: &str, to: Vec<u64>) -> Result<(), DaemonsError> {
        self.send_order(name, OrderKind::Rewind { to }).await
    }

    /// The ancestors of a daemon, its parent first; empty unless it is a fork.
    #[net_task::boxed]
    pub async fn lineage(&self, name: &str) -> Result<Vec<Ancestor>, DaemonsError> {
        self.ask((self.gate.node(), "lineage"), &name.to_owned(), REQUEST_TIMEOUT).await
    }

    /// Why a daemon runs where it does, and the score of each node.
    #[net_task::boxed]
    pub async fn why(&self, name: &str) -> Result<Placement, DaemonsError> {
        self.ask((self.gate.node(), "why"), &name.to_owned(), REQUEST_TIMEOUT).await
    }

    /// Changes the number of replicas that share the events of a daemon, and of the standbys of each if it is
    /// named. Returns at once; [`Daemons::show`] says when the number counts, and from which event on.
    #[net_task::boxed]
    pub async fn scale(
        &self,
        name: &str,
        replicas: u32,
        standbys: Option<u32>,
    ) -> Result<(), DaemonsError> {
        self.send_order(name, OrderKind::Scale { replicas, standbys }).await
    }

    /// Removes a daemon that was stopped, with its replicas and its history. The logs of its inputs and outputs
    /// stay.
    #[net_task::boxed]
    pub async fn remove(&self, name: &str) -> Result<(), DaemonsError> {
        self.ask((self.gate.node(), "remove"), &name.to_owned(), REQUEST_TIMEOUT).await
    }

    /// How a daemon is.
    #[net_task::boxed]
    pub async fn show(&self, name: &str) -> Result<DaemonInfo, DaemonsError> {
        self.ask((self.gate.node(), "show"), &name.to_owned(), REQUEST_TIMEOUT).await
    }

    /// All daemons, by name.
    #[net_task::boxed]
    pub async fn list(&self) -> Result<Vec<DaemonInfo>, DaemonsError> {
        self.ask((self.gate.node(), "list"), &(), REQUEST_TIMEOUT).await
    }

    /// Fails with [`DaemonsError::Needed`] if a node would decline its drain now.
    #[net_task::boxed]
    pub async fn check_drain(&self, node: NodeId) -> Result<(), DaemonsError> {
        self.ask::<_, Vec<String>>((node, "drain"), &Drain::Check, REQUEST_TIMEOUT).await.map(drop)
    }

    /// Moves all daemons of a node to others, and has it take no more. Returns the names of those that no other
    /// node took in time. Unless it is forced, the node first checks that the mesh can do without it.
    #[net_task::boxed]
    pub async fn drain(
        &self,
        node: NodeId,
        time: Duration,
        is_forced: bool,
    ) -> Result<Vec<String>, DaemonsError> {
        let time_ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        self.ask((node, "drain"), &Drain::Begin { time_ms, is_forced }, time + REQUEST_TIMEOUT)
            .await
    }

    /// Has a node take daemons again.
    #[net_task::boxed]
    pub async fn resume(&self, node: NodeId) -> Result<(), DaemonsError> {
        self.ask::<_, Vec<String>>((node, "drain"), &Drain::End, REQUEST_TIMEOUT).await.map(drop)
    }
}

/// The log with the history of a daemon. [`line_of`] reads what is for people in it.
pub fn history_of(daemon: &str) -> String {
    journal::name(daemon)
}

/// Whether an event of a history is part of its chain, which a [`Ledger`](net_chain::Ledger) can check. What
/// operators ask for stands beside the chain, signed with the same key.
pub fn is_chained(event: &Bytes) -> bool {
    !letter::is_letter(event)
}

/// The text of a line for the operator, if an event of a history is one: what the daemon logged, and why it
/// stopped.
pub fn line_of(event: &Bytes) -> Option<String> {
    journal::line_of(event)
}
