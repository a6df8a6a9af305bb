//! Sends rounds of greetings until enough voters accept this node's start.
//!
//! Once a voter has accepted a start, it rejects every folder that does not remember that start. So the first
//! round is not binding, like Raft's pre-vote. A stale copy that finds no majority then leaves no trace.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{Stream, StreamExt, stream};
use net_types::{PeerAddr, lock};
use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;

use super::Greeter;
use crate::limits::GREETING_INTERVAL;
use crate::net::gate::Refused;
use crate::net::starts::{Greeting, Start, WITHDRAWN, refusal};
use crate::types::{Membership, Types};

/// Wait before voters are greeted again that have not welcomed this node yet, or that may not have heard
/// of a change of the members.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Time between two notes of what this node and the others have, each a small file.
const NOTE_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of voters that are greeted at the same time.
const MAX_CONCURRENT_GREETINGS: usize = 16;

/// A voter's judgement and the other process that it names; `None` if it does not answer.
type Reply = Option<(Greeting, Option<Start>)>;

/// A node to greet.
#[derive(Clone)]
struct Peer {
    id: u64,
    addr: PeerAddr,
    /// Whether it is a voter, or was heard as a member. Other callers are never bound.
    is_member: bool,
}

/// Others that must welcome a node before it takes part: with itself a majority, so that it waits for
/// no more of them than an election does, also while the voters change.
fn needed(members: &Membership, own: u64) -> usize {
    if members.voter_ids().any(|voter| voter == own) {
        members.get_joint_config().iter().map(|set| set.len() / 2).max().unwrap_or(0)
    } else {
        1
    }
}

impl Greeter {
    /// Greets the voters again and again, until one refuses this process or consensus ends. A change of the
    /// members or the leader brings the next greeting forward: the process that greets first counts as the
    /// member.
    pub(crate) async fn greet_voters(
        &self,
        mut server: WatchReceiverOf<Types, RaftServerMetrics<Types>>,
    ) {
        let mut welcomed = BTreeSet::new();
        let mut is_settled = false;
        let mut noted_at = self.dialer.peers.clock.now();
        loop {
            let stored = server.borrow_and_update().membership_config.clone();
            let members = stored.membership();
            self.dialer.peers.agreed.set_only_voter(members.voter_ids().eq([self.local()]));
            // A copy that runs alone must not catch up with its receipts by moving or by adding learners.
            if members.voter_ids().any(|voter| voter != self.local()) {
                self.note_members(stored.log_id().map_or(0, |id| id.index())).await;
            }
            let peers = self.peers(members);
            if self.gate.is_open() || self.pre_greet(members, &peers).await {
                self.greet_once(members, &peers, &mut welcomed).await;
            }
            self.note_time().await;
            if self.gate.reason().is_some() {
                self.note_refusal().await;
                self.withdraw(members, &welcomed).await;
                return self.gate.tell();
            }
            let now = self.dialer.peers.clock.now();
            if now.since(noted_at) >= NOTE_INTERVAL {
                noted_at = now;
                self.note_held().await;
            }
            let is_rare = is_settled && self.gate.is_open();
            let pause = if is_rare { GREETING_INTERVAL } else { RETRY_INTERVAL };
            is_settled = true;
            tokio::select! {
                biased;
                is_running = server.changed() => match is_running {
                    Ok(()) => is_settled = false,
                    Err(_) => return,
                },
                () = self.gate.was_shut() => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// The voters apart from this node, and the callers that wait for a greeting.
    fn peers(&self, members: &Membership) -> Vec<Peer> {
        let mut peers = BTreeMap::new();
        lock(&self.callers).retain(|&id, &mut (entity_id, is_member)| {
            let addr = PeerAddr { entity_id, addrs: Vec::new(), relays: Vec::new() };
            peers.insert(id, Peer { id, addr, is_member });
            // Members call at different times, and must answer in the same round.
            is_member && !self.gate.is_open()
        });
        let voters: BTreeSet<u64> = members.voter_ids().collect();
        for (id, voter) in members.nodes().filter(|(id, _)| voters.contains(id)) {
            peers.insert(*id, Peer { id: *id, addr: voter.0.clone(), is_member: true });
        }
        peers.remove(&self.local());
        peers.into_values().collect()
    }

    /// Whether enough peers would welcome this process now.
    async fn pre_greet(&self, members: &Membership, peers: &[Peer]) -> bool {
        let mut replies = self.replies(peers, false);
        let mut missing = needed(members, self.local());
        // A refused process asks on, so that each voter can name it.
        while missing > 0 || self.gate.reason().is_some() {
            let Some((peer, reply)) = replies.next().await else { return false };
            let is_welcome = self.hear(reply) && peer.is_member;
            missing = missing.saturating_sub(usize::from(is_welcome));
        }
        true
    }

    /// Greets each peer, and opens the gate as soon as enough have welcomed this process.
    async fn greet_once(&self, members: &Membership, peers: &[Peer], welcomed: &mut BTreeSet<u64>) {
        let mut replies = self.replies(peers, true);
        loop {
            if welcomed.len() >= needed(members, self.local()) {
                self.gate.open();
            }
            let Some((peer, reply)) = replies.next().await else { return };
            // An unknown node may be a former member. Members know better.
            let is_welcome = (peer.is_member || welcomed.is_empty()) && self.hear(reply);
            if is_welcome && peer.is_member {
                welcomed.insert(peer.id);
            }
        }
    }

    /// Tells the voters that have welcomed this process that another has refused it.
    async fn withdraw(&self, members: &Membership, welcomed: &BTreeSet<u64>) {
        let start = Start { opening: WITHDRAWN, ..self.own.clone() };
        let voters = members.nodes().filter(|(id, _)| welcomed.contains(id));
        join_all(voters.map(|(id, voter)| self.greet(*id, voter.0.clone(), start.clone(), true)))
            .await;
    }

    fn replies(
        &self,
        peers: &[Peer],
        is_binding: bool,
    ) -> impl Stream<Item = (Peer, Reply)> + Send + Unpin + use<> {
        let greet = |peer: Peer| {
            let is_binding = is_binding && peer.is_member;
            let reply = self.greet(peer.id, peer.addr.clone(), self.own.clone(), is_binding);
            async move { (peer, reply.await) }
        };
        let calls: Vec<_> = peers.iter().cloned().map(greet).collect();
        stream::iter(calls).buffer_unordered(MAX_CONCURRENT_GREETINGS)
    }

    fn greet(
        &self,
        id: u64,
        addr: PeerAddr,
        start: Start,
        is_binding: bool,
    ) -> impl Future<Output = Reply> + Send + use<> {
        let returned = lock(&self.starts).receipt(id, addr.entity_id);
        let boots = self.file.inspect(|record| record.boots.clone());
        let receipt = is_binding.then(|| *lock(&self.receipt));
        self.dialer.greet(id, addr, start, (self.held(), boots), (receipt, returned))
    }

    /// Takes in what a peer says; whether this process is welcome.
    fn hear(&self, reply: Reply) -> bool {
        let Some((greeting, other)) = reply else { return false };
        let why = |known: &Start| refusal(self.local(), greeting, &self.own, known);
        match (greeting, other) {
            (Greeting::Welcome, Some(rival)) => self.note_rival(rival),
            (Greeting::Outdated, Some(known)) => self.gate.shut(Refused::Outdated(why(&known))),
            (Greeting::Copied, Some(known)) => self.gate.shut(Refused::Copied(why(&known))),
            (Greeting::Wait, _) | (_, None) => {}
        }
        greeting == Greeting::Welcome
    }

    fn note_rival(&self, rival: Start) {
        let now = self.dialer.peers.clock.now();
        let before = lock(&self.rival).replace((rival.clone(), now));
        if before.is_none_or(|(before, _)| before.boot != rival.boot) {
            tracing::warn!("{}", refusal(self.local(), Greeting::Copied, &rival, &self.own));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::members;

    #[test]
    fn a_node_waits_for_no_more_welcomes_than_an_election_needs_votes() {
        let all = [1, 2, 3, 4, 5, 6, 7, 8];
        for (sets, own, expected) in [
            (&[&[1][..]][..], 1, 0),
            (&[&[1]], 2, 1),
            (&[&[1, 2]], 1, 1),
            (&[&[1, 2, 3]], 1, 1),
            (&[&[1, 2, 3, 4, 5]], 1, 2),
            // Nodes 1 to 4 are a majority of both.
            (&[&[1, 2, 3, 4, 5], &[1, 2, 3, 4, 6, 7, 8]], 1, 3),
        ] {
            assert_eq!(needed(&members(&all, sets), own), expected, "{sets:?}");
        }
    }
}
