//! Polls the voters while this node hears from no leader. It learns which voters are offline and since when,
//! and whether this node was removed.
//!
//! Invariant: the results only inform callers and operators, and Raft does not depend on them. They are cleared
//! when a leader makes contact.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::cluster::{ClusterStateResult, GetMembers, MembersResult};
use aspen_api::{ApiError, ErrorCode, MemberId, Revision};
use futures_util::{StreamExt, stream};
use net_types::{EntityId, Instant, PeerAddr, lock};
use net_wire::Class;

use super::addresses::PeerAddresses;
use crate::node::consensus::Consensus;
use crate::types::Membership;

/// Time between two looks for a leader, and between two rounds of questions.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The same once the cluster has gone on without this node.
const REMOVED_INTERVAL: Duration = Duration::from_secs(5);
/// Time for a voter to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
/// How often a node is told where this one is: for about a minute.
const ANNOUNCE_ATTEMPTS: u32 = 60;
/// Maximum number of voters that are asked at the same time.
const MAX_CONCURRENT_LOOKUPS: usize = 16;

/// What a voter said; `None` if it did not answer.
type VoterReply = Option<Result<MembersResult, ApiError>>;

/// What the questions have shown since a leader was last heard.
#[derive(Debug, Default)]
struct ProbeResults {
    /// Since when no leader can act, as far as this node knows.
    leaderless_since: Option<Instant>,
    /// Whether every voter was asked since then.
    is_complete: bool,
    /// Voters that do not answer, and since when.
    silent: BTreeMap<u64, Instant>,
    /// The newest members that another node told of.
    told: Option<MembersResult>,
    /// Whether the cluster has gone on without this node.
    is_removed: bool,
}

impl ProbeResults {
    /// Takes in a round of questions that began at `asked_at`. The node `own` knows the members that
    /// there are since an entry.
    fn note(
        &mut self,
        asked_at: Instant,
        answers: Vec<(u64, VoterReply)>,
        own: (EntityId, Revision),
    ) {
        let count = answers.len();
        let mut outsiders = 0;
        let mut silent = BTreeMap::new();
        for (id, answer) in answers {
            match answer {
                None => {
                    silent.insert(id, self.silent.get(&id).copied().unwrap_or(asked_at));
                }
                Some(Ok(told)) => self.learn(told),
                // A member needs no token.
                Some(Err(error)) => {
                    outsiders += usize::from(error.code == ErrorCode::Unauthorized);
                }
            }
        }
        (self.silent, self.is_complete) = (silent, true);
        let (own, since) = own;
        let is_left_out = |told: &MembersResult| {
            told.since >= since && !told.state.nodes.iter().any(|node| node.addr.entity_id == own)
        };
        self.is_removed = 2 * outsiders > count || self.told.as_ref().is_some_and(is_left_out);
    }

    /// Keeps the newest answer; among equal answers, it prefers an answer that names a leader.
    fn learn(&mut self, told: MembersResult) {
        let rank =
            |told: &MembersResult| (told.since, told.state.nodes.iter().any(|node| node.is_leader));
        if self.told.as_ref().is_none_or(|known| rank(known) <= rank(&told)) {
            self.told = Some(told);
        }
    }
}

/// Whether some of the sets of voters that decide have no majority without `silent`.
fn is_stuck(members: &Membership, silent: &BTreeMap<u64, Instant>) -> bool {
    let lacks_majority = |voters: &BTreeSet<u64>| {
        2 * voters.iter().filter(|voter| !silent.contains_key(voter)).count() <= voters.len()
    };
    members.get_joint_config().iter().any(lacks_majority)
}

/// Lists the silent voters, with their addresses and the length of their silence.
fn describe(members: &Membership, silent: &BTreeMap<u64, Instant>, now: Instant) -> String {
    let each = silent.iter().map(|(id, since)| {
        let addrs = members.get_node(id).map(|member| &member.0.addrs[..]).unwrap_or_default();
        let address = addrs.first().map(|addr| format!(" at {addr}")).unwrap_or_default();
        format!("node {id}{address} for {} s", now.since(*since).as_secs())
    });
    each.collect::<Vec<_>>().join(", ")
}

/// Asks the voters while there is no leader.
pub(crate) struct VoterProbe {
    consensus: Arc<Consensus>,
    pub(crate) addresses: PeerAddresses,
    found: Mutex<ProbeResults>,
}

impl VoterProbe {
    pub(crate) fn new(consensus: Arc<Consensus>) -> Self {
        let addresses = PeerAddresses::new(consensus.clone());
        Self { consensus, addresses, found: Mutex::default() }
    }

    /// Looks for a leader again and again, and asks while there is none.
    pub(crate) async fn run(self: Arc<Self>) {
        loop {
            tokio::time::sleep(if self.is_removed() { REMOVED_INTERVAL } else { POLL_INTERVAL })
                .await;
            if self.is_leaderless() {
                self.ask().await;
            } else {
                *lock(&self.found) = ProbeResults::default();
            }
        }
    }

    /// Whether this node belongs to a cluster and knows of no leader that can act.
    fn is_leaderless(&self) -> bool {
        self.consensus.is_initialized() && self.consensus.live_leader().is_none()
    }

    async fn ask(&self) {
        let now = self.consensus.config.clock.now();
        lock(&self.found).leaderless_since.get_or_insert(now);
        let voters = self.voters();
        let calls: Vec<_> = voters
            .iter()
            .map(|(id, addr)| {
                let id = *id;
                let answer = self.ask_one(addr);
                async move { (id, answer.await) }
            })
            .collect();
        let answers = stream::iter(calls).buffer_unordered(MAX_CONCURRENT_LOOKUPS);
        let answers: Vec<(u64, VoterReply)> = answers.collect().await;
        self.find_silent(&voters, &answers);
        let own = (self.consensus.config.addr.entity_id, self.since());
        lock(&self.found).note(now, answers, own);
    }

    /// Asks a node for the members, and tells it where this one is.
    fn ask_one(&self, peer: &PeerAddr) -> impl Future<Output = VoterReply> + Send + use<> {
        let question = GetMembers { asker: Some(self.consensus.config.addr.clone()) };
        self.consensus.peers.ask(peer, Class::Realtime, ANSWER_TIMEOUT, &question)
    }

    /// Looks for silent voters at the addresses that the other voters report.
    fn find_silent(&self, voters: &BTreeMap<u64, PeerAddr>, answers: &[(u64, VoterReply)]) {
        for (silent, _) in answers.iter().filter(|(_, answer)| answer.is_none()) {
            let Some(known) = voters.get(silent) else { continue };
            let told = answers.iter().filter_map(|(_, answer)| answer.as_ref()?.as_ref().ok());
            let mut addresses = told.flat_map(|told| &told.state.nodes).map(|node| &node.addr);
            let moved = |address: &&PeerAddr| {
                address.entity_id == known.entity_id && address.addrs != known.addrs
            };
            if let Some(address) = addresses.find(moved) {
                self.addresses.note(address);
            }
            self.addresses.search(known);
        }
    }

    /// Records a node's address, and sends it this node's address until it answers: either node may have moved,
    /// and the leader may know neither address.
    pub(crate) fn meet(self: &Arc<Self>, peer: &PeerAddr) {
        self.addresses.note(peer);
        let voter_probe = Arc::downgrade(self);
        let peer = peer.clone();
        net_task::spawn(async move {
            for _ in 0..ANNOUNCE_ATTEMPTS {
                let Some(question) = voter_probe.upgrade().map(|own| own.ask_one(&peer)) else {
                    return;
                };
                if question.await.is_some() {
                    return;
                }
                tokio::time::sleep(ANSWER_TIMEOUT).await;
            }
        });
    }

    /// Whom to ask: the voters that this node knows and, once the cluster has gone on without it, the voters
    /// that it was told of.
    fn voters(&self) -> BTreeMap<u64, PeerAddr> {
        let told = match &*lock(&self.found) {
            ProbeResults { is_removed: true, told, .. } => told.clone(),
            _ => None,
        };
        let told = told.into_iter().flat_map(|told| told.state.nodes).filter(|node| node.is_voter);
        let mut voters: BTreeMap<_, _> = told.map(|node| (node.node_id.0, node.addr)).collect();
        self.consensus.members(|members| {
            let known = members.voter_ids().filter_map(|id| Some((id, members.get_node(&id)?)));
            voters.extend(known.map(|(id, member)| (id, member.0.clone())));
        });
        voters.remove(&self.consensus.own().0);
        voters
    }

    /// The entry that holds the members as this node knows them.
    fn since(&self) -> Revision {
        let at = |id: &crate::types::LogId| Revision(id.index());
        self.consensus
            .server(|server| server.membership_config.log_id().as_ref().map_or(Revision(0), at))
    }

    /// Whether the cluster has gone on without this node.
    pub(crate) fn is_removed(&self) -> bool {
        lock(&self.found).is_removed
    }

    /// The members: `own`, which this node knows itself, or the reported members if this node was removed.
    pub(crate) fn members(&self, own: impl FnOnce() -> ClusterStateResult) -> MembersResult {
        let since = self.since();
        let is_removed = self.is_removed();
        let found = lock(&self.found);
        if let Some(told) = found.told.clone().filter(|_| is_removed) {
            return MembersResult { is_removed, ..told };
        }
        let now = self.consensus.config.clock.now();
        let age = found.leaderless_since.map_or(Duration::ZERO, |since| now.since(since));
        let age_ms = age.as_millis().try_into().unwrap_or(u64::MAX);
        drop(found);
        let told_by = self.consensus.own();
        let mut state = own();
        self.addresses.correct(&mut state.nodes);
        MembersResult { state, since, told_by, age_ms, is_removed, machines: Vec::new() }
    }

    /// Why no leader can be elected, if too many voters are silent for that.
    pub(crate) fn lost_quorum(&self) -> Option<String> {
        // Asked for each request: what is rarely so comes first.
        if !lock(&self.found).is_complete || !self.is_leaderless() {
            return None;
        }
        let now = self.consensus.config.clock.now();
        let found = lock(&self.found);
        let text = self.consensus.members(|members| {
            let is_lost = found.is_complete && is_stuck(members, &found.silent);
            is_lost.then(|| {
                let voters = members.voter_ids().count();
                let silent = found.silent.len();
                format!(
                    "node {} has no leader, since {silent} of {voters} voters do not answer: {}",
                    self.consensus.own(),
                    describe(members, &found.silent, now)
                )
            })
        });
        text.map(|text| self.consensus.with_names(&text))
    }

    /// The silent voters, if they are too many for a leader.
    pub(crate) fn offline_voters(&self) -> Vec<u64> {
        if self.is_removed() || self.lost_quorum().is_none() {
            return Vec::new();
        }
        lock(&self.found).silent.keys().copied().collect()
    }

    /// Waits until too many voters are silent for a leader, and says so.
    pub(crate) async fn quorum_lost(&self) -> ApiError {
        loop {
            if let Some(text) = self.lost_quorum() {
                return ApiError::new(ErrorCode::NoQuorum, text);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Why there is no leader for this node, if it knows.
    pub(crate) fn absence(&self) -> Option<String> {
        if self.is_removed() {
            Some(format!("node {} was removed from the cluster", self.consensus.own()))
        } else {
            self.lost_quorum()
        }
    }

    /// What a caller hears who needs the leader while this node knows of none.
    pub(crate) fn no_leader(&self) -> ApiError {
        if self.is_removed() {
            let own: MemberId = self.consensus.own();
            let told = lock(&self.found).told.clone();
            let mut nodes = told.into_iter().flat_map(|told| told.state.nodes);
            let leader = nodes.find(|node| node.is_leader).map(|node| node.addr);
            let message = format!("node {own} was removed from the cluster");
            return ApiError { message, ..ApiError::not_leader(leader) };
        }
        match self.lost_quorum() {
            Some(text) => ApiError::new(ErrorCode::NoQuorum, text),
            None => ApiError::not_leader(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use aspen_api::Level;
    use aspen_api::cluster::ClusterMember;

    use super::*;
    use crate::testing::{addr, entity, members};

    fn at(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(seconds)
    }

    fn told(nodes: &[u64], since: u64, leader: Option<u64>) -> MembersResult {
        let node = |n: &u64| ClusterMember {
            node_id: MemberId(*n),
            addr: addr(*n),
            is_voter: true,
            is_learner: false,
            is_leader: leader == Some(*n),
            top_level: None,
            is_disk_full: false,
        };
        let state =
            ClusterStateResult { nodes: nodes.iter().map(node).collect(), level: Level::FIRST };
        let since = Revision(since);
        let told_by = MemberId(nodes[0]);
        MembersResult { state, since, told_by, age_ms: 0, is_removed: false, machines: Vec::new() }
    }

    /// What node 1 knows itself.
    fn own() -> (EntityId, Revision) {
        (entity(1), Revision(5))
    }

    #[test]
    fn silence_is_counted_from_the_first_question_that_was_not_answered() {
        let three = members(&[1, 2, 3], &[&[1, 2, 3]]);
        let mut found = ProbeResults::default();
        let answer = || Some(Ok(told(&[1, 2, 3], 5, None)));
        found.note(at(1), vec![(2, answer()), (3, None)], own());
        assert!(!is_stuck(&three, &found.silent), "two of three are a majority");
        found.note(at(5), vec![(2, None), (3, None)], own());
        assert!(is_stuck(&three, &found.silent));
        let text = describe(&three, &found.silent, at(9));
        assert_eq!(text, "node 2 at 127.0.0.1:1 for 4 s, node 3 at 127.0.0.1:1 for 8 s");
        found.note(at(10), vec![(2, answer()), (3, None)], own());
        assert!(!is_stuck(&three, &found.silent), "it is back");
    }

    #[test]
    fn both_sets_of_a_joint_change_need_a_majority() {
        let joint = members(&[1, 2, 3, 4], &[&[1, 2], &[1, 3, 4]]);
        let silent = |ids: &[u64]| ids.iter().map(|id| (*id, at(0))).collect::<BTreeMap<_, _>>();
        assert!(!is_stuck(&joint, &silent(&[3])));
        assert!(is_stuck(&joint, &silent(&[2])));
        assert!(is_stuck(&joint, &silent(&[3, 4])));
    }

    #[test]
    fn a_node_is_removed_once_later_members_do_not_have_it() {
        let mut found = ProbeResults::default();
        let mut is_removed = |answers| {
            found.note(at(0), answers, own());
            found.is_removed
        };
        let tell = |nodes: &[u64], since, leader| vec![(2, Some(Ok(told(nodes, since, leader))))];
        assert!(!is_removed(tell(&[2, 3], 4, None)), "what it knows itself is newer");
        assert!(is_removed(tell(&[2, 4], 8, Some(4))));
        assert!(is_removed(tell(&[2, 3], 7, None)), "an older answer changes nothing");
        assert!(!is_removed(tell(&[1, 2, 4], 9, None)), "it was added again");
        let outsider = || Some(Err(ApiError::new(ErrorCode::Unauthorized, "a token is required")));
        let strange = vec![(2, outsider()), (3, None), (4, outsider())];
        assert!(is_removed(strange), "most voters take it for an outsider");
    }

    #[test]
    fn of_equal_answers_one_that_names_a_leader_is_kept() {
        let mut found = ProbeResults::default();
        found.learn(told(&[2, 4], 8, Some(4)));
        found.learn(told(&[2, 4], 8, None));
        assert!(found.told.is_some_and(|told| told.state.nodes[1].is_leader));
    }
}
