//! Tracks the tasks that wait for a session with a peer, and the tasks that resolve host names for dials.
//!
//! Invariants:
//! - A waiting task wakes when the session is up, the dial fails, or the node stops.
//! - A resolving task is told of every dial, and ends with the node.

use std::collections::BTreeMap;

use net_mesh_core::{Cx, DialError, Message, PeerEvent, Protocol, StreamEvent, StreamRef};
use net_types::NodeId;
use net_types::limits::BASE_DATAGRAM_BYTES;
use tokio::sync::{mpsc, oneshot, watch};

type Waiter = oneshot::Sender<Result<(), DialError>>;

/// The tasks that have to do with dials. It has no streams.
#[derive(Default)]
pub(crate) struct Dials {
    waiters: BTreeMap<NodeId, Vec<Waiter>>,
    /// Peers that are known by a name.
    names: BTreeMap<NodeId, Name>,
}

/// What the task that looks up a peer's name is asked through, and where it counts its answers.
struct Name {
    ask: mpsc::Sender<()>,
    answers: watch::Receiver<u64>,
}

impl Dials {
    /// Waits for the result of the peer's dial that is under way.
    pub(crate) fn wait(&mut self, peer: NodeId) -> oneshot::Receiver<Result<(), DialError>> {
        let (tell, waiter) = oneshot::channel();
        self.waiters.entry(peer).or_default().push(tell);
        waiter
    }

    /// Has a task look up the peer's name on each dial, in place of an earlier one.
    pub(crate) fn follow(
        &mut self,
        peer: NodeId,
        ask: mpsc::Sender<()>,
        answers: watch::Receiver<u64>,
    ) {
        self.names.insert(peer, Name { ask, answers });
    }

    /// Has the peer's name looked up, if it has one; the receiver sees the answer come.
    pub(crate) fn look_up(&self, peer: NodeId) -> Option<watch::Receiver<u64>> {
        let name = self.names.get(&peer)?;
        // One question that waits stands for all.
        let _ = name.ask.try_send(());
        let mut answers = name.answers.clone();
        answers.mark_unchanged();
        Some(answers)
    }

    fn tell(&mut self, peer: NodeId, result: Result<(), DialError>) {
        for waiter in self.waiters.remove(&peer).unwrap_or_default() {
            // A task that no longer waits needs no answer.
            let _ = waiter.send(result);
        }
    }
}

impl Protocol for Dials {
    fn on_message(&mut self, _cx: &mut Cx<'_>, _stream: StreamRef, _message: Message) {}

    fn on_stream(&mut self, _cx: &mut Cx<'_>, _stream: StreamRef, _event: StreamEvent) {}

    fn on_peer(&mut self, _cx: &mut Cx<'_>, event: &PeerEvent) {
        match *event {
            PeerEvent::Up { peer, .. } => self.tell(peer, Ok(())),
            PeerEvent::Dialling { peer } => drop(self.look_up(peer)),
            PeerEvent::DialFailed { peer, error } => self.tell(peer, Err(error)),
            PeerEvent::PathNarrow { peer } => tracing::warn!(
                target: "net::node", %peer,
                "packets of {BASE_DATAGRAM_BYTES} bytes do not pass on the way to the peer. Smaller ones do, \
                 which costs throughput; an MTU of 1280 bytes or more mends that"
            ),
            PeerEvent::Down { .. }
            | PeerEvent::Announced { .. }
            | PeerEvent::Forgotten { .. }
            | PeerEvent::Parted { .. }
            | PeerEvent::Displaced { .. } => {}
        }
    }

    fn on_close(&mut self, _cx: &mut Cx<'_>) {
        self.names.clear();
        while let Some((peer, _)) = self.waiters.first_key_value() {
            self.tell(*peer, Err(DialError::Closed));
        }
    }

    fn check_invariants(&self) {
        assert!(self.waiters.values().all(|waiters| !waiters.is_empty()));
    }
}
