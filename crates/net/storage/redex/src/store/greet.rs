//! The greeting between two storage nodes: before they replicate, each checks the other's record of its last
//! run. This detects stale data folders; see the module `runs`.
//!
//! Invariants:
//! - A node accepts replication frames only from the run of a peer that it has recorded.
//! - A node sends frames only after it has checked the peer's record of it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use net_node::{MeshNode, NodeId};
use net_types::lock;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::files::{self, QuarantineReason};
use super::runs::{Runs, Verdict};
use super::{LocalLog, Store, run_blocking};
use crate::logs::ask;
use crate::protocol::{GREET, Greeting, Inspect, LOGS, LogsResult, Mark};
use crate::routing::Seen;
use crate::{LogsError, Manifest};

/// Time between two steps of a node that writes.
const STEP_INTERVAL: Duration = Duration::from_secs(1);
/// An idle node takes a step after so many of these times, so that a copy of its folder grows old too.
const IDLE_STEPS: u32 = 10;
/// Time that a peer has to answer.
const ANSWER_TIME: Duration = Duration::from_secs(5);
/// Calls of one greeting: to hear the peer's memory, to replace it, and once more after a new run has begun.
const ROUNDS: usize = 4;
/// Time for which health reports a second process with this identity.
const DUPLICATE_REPORT_TIME: Duration = Duration::from_secs(60);

/// What greetings have shown since the node started.
#[derive(Default)]
pub(super) struct Greeted {
    /// The mark of this node that each peer has taken.
    taken: BTreeMap<NodeId, Mark>,
    /// The peer that knew more than the folder holds.
    outdated_by: Option<NodeId>,
    /// When a peer last replaced this process by another one.
    twin_at: Option<Instant>,
}

/// The first frame of a stream: the runs of its sender and of its receiver.
fn opening(from: Mark, to: Mark) -> Bytes {
    [from.run.to_le_bytes(), to.run.to_le_bytes()].concat().into()
}

async fn save(starts: &Arc<Runs>) {
    let starts = starts.clone();
    let save = move || {
        starts.save();
        Ok(())
    };
    // It fails only while the runtime ends.
    let _ = run_blocking(save).await;
}

async fn call<Q: serde::Serialize, A: serde::de::DeserializeOwned>(
    node: &MeshNode,
    peer: NodeId,
    (method, request): (&str, &Q),
) -> LogsResult<A> {
    let client = node.client(LOGS).at(peer).deadline(ANSWER_TIME);
    let answer = node.while_alive(peer, ask(&client, method, request)).await;
    answer.unwrap_or_else(|| Err(LogsError::Unreachable(format!("node {peer} is silent"))))
}

/// Compares memories with a peer. Returns the first frame for a stream to that peer. The store is not held
/// while the peer is asked, so that its folder is free as soon as it is dropped.
pub(super) async fn greet(node: &MeshNode, store: &Weak<Store>, peer: NodeId) -> LogsResult<Bytes> {
    let open = || store.upgrade().ok_or(LogsError::Stopping);
    let starts = open()?.shared.peers.starts.clone();
    let mut checked = None;
    for _ in 0..ROUNDS {
        let sent = Greeting { own: starts.own(), yours: starts.of(peer), checked };
        let heard: Greeting = call(node, peer, (GREET, &sent)).await?;
        let store = open()?;
        store.hear(peer, &heard).await?;
        let is_run = |memory: Option<Mark>, of: Mark| memory.is_some_and(|it| it.run == of.run);
        if is_run(heard.yours, starts.own()) && is_run(starts.of(peer), heard.own) {
            lock(&store.greeted).taken.insert(peer, sent.own);
            return Ok(opening(starts.own(), heard.own));
        }
        checked = heard.yours;
    }
    Err(LogsError::Unreachable(format!("node {peer} hears another process with this identity")))
}

/// Takes steps and tells them to the other replicas, for as long as the store is there. Followers send each
/// other no frames, and still must remember each other.
pub(super) async fn keep_greeting(node: MeshNode, store: Weak<Store>) {
    let mut greetings = JoinSet::new();
    let mut under_way = BTreeSet::new();
    for round in (0..IDLE_STEPS).cycle() {
        let Some(peers) = store.upgrade().map(|store| store.shared.peers.clone()) else { return };
        peers.starts.step(round == IDLE_STEPS - 1);
        save(&peers.starts).await;
        while let Some(Ok(peer)) = greetings.try_join_next() {
            under_way.remove(&peer);
        }
        let Some(taken) = store.upgrade().map(|store| lock(&store.greeted).taken.clone()) else {
            return;
        };
        let is_due = |peer: &NodeId| taken.get(peer) != Some(&peers.starts.own());
        for peer in peers.connected().into_iter().filter(is_due) {
            if under_way.insert(peer) {
                let node = node.clone();
                let store = store.clone();
                // A greeting that fails is due again in the next round.
                greetings.spawn(async move {
                    let _ = greet(&node, &store, peer).await;
                    peer
                });
            }
        }
        drop(peers);
        tokio::time::sleep(STEP_INTERVAL).await;
    }
}

/// Whether a log that this folder holds alone has since got other replicas, as a peer's copy shows.
fn has_grown(own: &Manifest, theirs: &Manifest) -> bool {
    let known = own.replicas().epoch;
    let heard = theirs.replicas().epoch;
    // The old copy may have begun to grow a second time, in a later term.
    let grows_again = own.is_changing() && heard.generation == known.generation;
    theirs.members != own.members && (heard > known || grows_again)
}

impl Store {
    /// Answers the greeting of a peer.
    pub(crate) async fn answer(
        self: &Arc<Self>,
        peer: NodeId,
        heard: Greeting,
    ) -> LogsResult<Greeting> {
        self.hear(peer, &heard).await?;
        let starts = &self.shared.peers.starts;
        Ok(Greeting { own: starts.own(), yours: starts.of(peer), checked: heard.yours })
    }

    /// The run from which a peer sends frames, if the first frame of its stream follows a greeting.
    pub(crate) fn accept(&self, peer: NodeId, first: &Bytes) -> Option<u64> {
        let starts = &self.shared.peers.starts;
        starts.of(peer).filter(|mark| opening(*mark, starts.own()) == first).map(|mark| mark.run)
    }

    /// Whether this is the last run of a peer.
    pub(crate) fn is_current_run(&self, peer: NodeId, run: u64) -> bool {
        self.shared.peers.starts.of(peer).is_some_and(|mark| mark.run == run)
    }

    async fn hear(self: &Arc<Self>, peer: NodeId, heard: &Greeting) -> LogsResult<()> {
        let starts = &self.shared.peers.starts;
        if let Some(memory) = heard.yours.filter(|it| starts.judge(*it) != Verdict::Current) {
            // With many logs this takes longer than the peer waits.
            let store = self.clone();
            let handled = net_task::spawn(async move {
                store.fall_behind(peer, memory).await?;
                store.compare_unshared(peer).await
            });
            handled.await.map_err(|_| LogsError::Stopping)??;
        }
        let before = starts.of(peer).map(|mark| mark.run);
        starts.remember(peer, heard.own, heard.checked);
        if before != starts.of(peer).map(|mark| mark.run) {
            save(starts).await;
        }
        Ok(())
    }

    /// Has all replicas catch up before they vote again, because a peer remembers more than the folder holds.
    async fn fall_behind(&self, peer: NodeId, memory: Mark) -> LogsResult<()> {
        let _guard = self.changing.lock().await;
        let starts = &self.shared.peers.starts;
        if lock(&self.claim).is_none() {
            return Err(LogsError::Stopping);
        }
        if starts.judge(memory) != Verdict::Outdated {
            return Ok(());
        }
        tracing::warn!(
            target: "net::logs", %peer, folder = %self.folder.path().display(),
            "the data folder is an old copy, or another process has this identity. Replicas catch up before they vote"
        );
        for held in self.all() {
            let noted = match &*held {
                LocalLog::Running(handle) => handle.fall_behind().await,
                LocalLog::Damaged(..) | LocalLog::Moved(..) => files::note_late(held.dir()),
            };
            noted.map_err(|e| LogsError::Storage(format!("{}: {e}", held.dir().display())))?;
        }
        starts.note_handled(memory);
        save(starts).await;
        let mut greeted = lock(&self.greeted);
        greeted.outdated_by = Some(peer);
        if greeted.taken.contains_key(&peer) {
            greeted.twin_at = Some(Instant::now());
        }
        Ok(())
    }

    /// Gives up copies that take themselves for the only replica while a peer knows better. Such a copy needs
    /// no votes, and would continue beside the real log.
    async fn compare_unshared(&self, peer: NodeId) -> LogsResult<()> {
        let manifests = self.all().into_iter().map(|held| held.manifest());
        let manifests: Vec<_> = manifests.filter(|own| own.members == [self.own.0]).collect();
        for own in manifests.iter().filter(|own| !own.id.is_empty()) {
            let wanted = Inspect { log: own.name.clone(), log_id: own.id.clone() };
            let seen: Option<Seen> =
                call(self.shared.peers.node(), peer, ("look", &wanted)).await?;
            let theirs = seen.map(|(log, _)| log.manifest);
            if let Some(theirs) = theirs.filter(|it| it.id == own.id && has_grown(own, it)) {
                let theirs = own.with(&theirs.replicas());
                self.refetch(&theirs, QuarantineReason::Diverged, "it is an old copy").await?;
            }
        }
        Ok(())
    }

    /// What greetings have found wrong with this node, in words.
    pub(super) fn start_faults(&self) -> Option<String> {
        let (outdated_by, twin_at) = {
            let greeted = lock(&self.greeted);
            (greeted.outdated_by, greeted.twin_at)
        };
        if twin_at.is_some_and(|at| at.elapsed() < DUPLICATE_REPORT_TIME) {
            return Some(
                "another process has the identity of this node, perhaps on a cloned machine. Stop one of them, and \
                 give it a new identity and an empty data folder"
                    .to_owned(),
            );
        }
        let is_late =
            |held: &&Arc<LocalLog>| held.running().is_ok_and(|it| it.is_late() && it.is_shared());
        let peer = outdated_by?;
        let late = self.all().iter().filter(is_late).count();
        (late > 0).then(|| {
            format!(
                "the data folder {} is older than the node {peer} remembers. {late} logs do not vote here until they \
                 have caught up. Start their other replicas",
                self.folder.path().display()
            )
        })
    }
}
