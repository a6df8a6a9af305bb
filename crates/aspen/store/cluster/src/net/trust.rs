//! Authenticates Raft senders that this node's membership does not list, by asking the other members.
//!
//! Raft trusts its peers. So a sender's node id must belong to the identity that the membership stores for it.
//! But this node's membership may be stale, and may not list the current leader. So the node asks the members
//! that it knows:
//! - If one voter lists the sender, the sender is accepted.
//! - If a majority of the voters, this node included, does not list it, the sender is rejected.
//! - If too few answer, the mesh secret is enough. Otherwise a quorum could wait forever for an offline member
//!   to introduce them. This does not apply if clients need tokens: a client with only the secret could silence
//!   the voters and become leader.
//!
//! A node that has just joined has nothing to lose, and follows the first leader that contacts it. It trusts
//! that leader until its log reaches the entry that added it, because earlier members may all be gone. Until
//! then it also asks the voters from its join, and the members named in its invitation.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::cluster::GetClusterState;
use futures_util::{StreamExt, stream};
use net_types::{EntityId, PeerAddr, lock};
use net_wire::Class;

use super::peers::Peers;
use super::sender_check::{SenderLookups, SenderVerdict, is_denied, is_listed};
use crate::types::{Membership, StoredMembership};

/// Time for members to say whether they know another.
const ASK_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum number of members that are asked at the same time.
const MAX_CONCURRENT_LOOKUPS: usize = 16;

/// Decides whose messages are heard.
pub(crate) struct Trust {
    peers: Arc<Peers>,
    own: EntityId,
    /// Whether the mesh's secret is enough where no majority denies a sender.
    is_secret_enough: bool,
    questions: Mutex<SenderLookups>,
    /// The leader that found this node when it belonged to no cluster, until the membership lists this node.
    finder: Mutex<Option<(u64, EntityId)>>,
    /// See [`crate::ClusterConfig::inviters`].
    inviters: Vec<PeerAddr>,
}

/// Withdraws a question when the call that asks it is dropped without an answer.
struct LookupGuard<'a> {
    trust: &'a Trust,
    from: EntityId,
}

impl Drop for LookupGuard<'_> {
    fn drop(&mut self) {
        lock(&self.trust.questions).withdraw(self.from);
    }
}

impl Trust {
    pub(crate) fn new(peers: Arc<Peers>, own: EntityId, is_secret_enough: bool) -> Self {
        let (questions, finder, inviters) = Default::default();
        Self { peers, own, is_secret_enough, questions, finder, inviters }
    }

    pub(crate) fn invited_by(self, inviters: Vec<PeerAddr>) -> Self {
        Self { inviters, ..self }
    }

    /// Whether the membership lists this node. An earlier member may have had its number.
    pub(super) fn has_arrived(&self, members: &Membership) -> bool {
        members.get_node(&self.peers.local).is_some_and(|member| member.0.entity_id == self.own)
    }

    /// What may be done with a message of the node that sends as `sender` and has the identity
    /// `from`. `Unknown` is followed by [`Trust::ask_members`].
    pub(crate) fn standing(
        &self,
        stored: &StoredMembership,
        sender: u64,
        from: EntityId,
    ) -> SenderVerdict {
        let members = stored.membership();
        let mut finder = lock(&self.finder);
        if members.nodes().next().is_none() {
            *finder = Some((sender, from));
        } else if self.has_arrived(members) {
            *finder = None;
        }
        if is_listed(members, sender, from) || *finder == Some((sender, from)) {
            SenderVerdict::Member
        } else {
            lock(&self.questions).standing(stored, sender, from, self.peers.clock.now())
        }
    }

    /// Asks the members that this node knows about a sender that it does not know. A new node also asks the
    /// `witnesses` of its join.
    pub(crate) async fn ask_members(
        &self,
        stored: &StoredMembership,
        witnesses: Vec<PeerAddr>,
        sender: u64,
        from: EntityId,
    ) -> bool {
        let _asking = LookupGuard { trust: self, from };
        let is_member = self.is_known(stored.membership(), witnesses, sender, from).await;
        let now = self.peers.clock.now();
        lock(&self.questions).answer(stored, sender, from, is_member, now);
        tracing::info!(sender, entity_id = %from, is_member, "asked who an unknown sender is");
        is_member
    }

    async fn is_known(
        &self,
        members: &Membership,
        witnesses: Vec<PeerAddr>,
        sender: u64,
        from: EntityId,
    ) -> bool {
        let voters: BTreeSet<u64> = members.voter_ids().collect();
        let others = members.nodes().filter(|(id, _)| **id != self.peers.local);
        let others = others.map(|(id, member)| (voters.contains(id), member.0.clone()));
        // The finder knows the leaders that follow it.
        let finder = lock(&self.finder).map(|(_, entity_id)| {
            (false, PeerAddr { entity_id, addrs: Vec::new(), relays: Vec::new() })
        });
        let is_new = !self.has_arrived(members);
        witnesses.iter().filter(|_| is_new).for_each(|it| self.peers.transport.add_peer(it));
        let named = witnesses.iter().chain(&self.inviters).filter(|_| is_new);
        let calls: Vec<_> = others
            .chain(finder)
            .chain(named.map(|addr| (false, addr.clone())))
            .map(|(is_voter, witness)| {
                let answer = self.knows(&witness, sender, from);
                async move { (is_voter, answer.await) }
            })
            .collect();
        let mut against = usize::from(!is_new && voters.contains(&self.peers.local));
        let mut answers = stream::iter(calls).buffer_unordered(MAX_CONCURRENT_LOOKUPS);
        while let Some((is_voter, answer)) = answers.next().await {
            match answer {
                // A voter that knows better counts, also against a majority.
                Some(true) => return true,
                Some(false) => against += usize::from(is_voter),
                None => {}
            }
        }
        self.is_secret_enough && !is_denied(voters.len(), against)
    }

    /// Whether `witness` counts the sender among the members; `None` if it does not answer.
    fn knows(
        &self,
        witness: &PeerAddr,
        sender: u64,
        from: EntityId,
    ) -> impl Future<Output = Option<bool>> + Send + use<> {
        let call = self.peers.ask(witness, Class::Realtime, ASK_TIMEOUT, &GetClusterState {});
        async move {
            let mut nodes = call.await?.ok()?.nodes.into_iter();
            Some(nodes.any(|node| node.node_id.0 == sender && node.addr.entity_id == from))
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::sync::atomic::{AtomicUsize, Ordering};

    use bytes::Bytes;

    use super::*;
    use aspen_api::cluster::{ClusterMember, ClusterStateResult};
    use aspen_api::{Level, MemberId, Response, Revision};

    use crate::clock::SystemClock;
    use crate::net::sender_check::LOOKUP_TTL;
    use crate::net::transport::{Transport, TransportError, TransportFuture};
    use crate::testing::{entity, voters};

    /// Members that count these among themselves, or do not answer, and how often they were asked.
    struct Witnesses {
        know: Option<Vec<u64>>,
        asked: AtomicUsize,
    }

    impl Transport for Witnesses {
        fn call(
            &self,
            _: &PeerAddr,
            _: &'static str,
            _: Class,
            _: Bytes,
            _: Duration,
        ) -> TransportFuture {
            self.asked.fetch_add(1, Ordering::Relaxed);
            let node = |n: &u64| ClusterMember {
                node_id: MemberId(*n),
                addr: PeerAddr::direct(entity(*n), "127.0.0.1:1".parse().unwrap()),
                is_voter: true,
                is_learner: false,
                is_leader: false,
                top_level: None,
                is_disk_full: false,
            };
            let state = |known: &Vec<u64>| {
                let nodes = known.iter().map(node).collect();
                let result = Ok(ClusterStateResult { nodes, level: Level::FIRST });
                Response { applied: Revision(0), result }.encode()
            };
            let answer = self.know.as_ref().map(state).ok_or(TransportError::Timeout);
            Box::pin(async move { answer })
        }

        fn add_peer(&self, _: &PeerAddr) {}
    }

    /// Member 1 of three, whose others know these.
    fn among(know: Option<&[u64]>) -> (Trust, Arc<Witnesses>, StoredMembership) {
        let know = know.map(<[u64]>::to_vec);
        let witnesses = Arc::new(Witnesses { know, asked: AtomicUsize::new(0) });
        let peers =
            Peers::new(1, witnesses.clone(), Arc::new(SystemClock::new()), Default::default());
        let trust = Trust::new(Arc::new(peers), entity(1), true);
        (trust, witnesses, StoredMembership::new(None, voters(&[1, 2, 3])))
    }

    async fn is_heard(
        trust: &Trust,
        members: &StoredMembership,
        sender: u64,
        from: EntityId,
    ) -> bool {
        match trust.standing(members, sender, from) {
            SenderVerdict::Member => true,
            SenderVerdict::Refused => false,
            SenderVerdict::Unknown => trust.ask_members(members, Vec::new(), sender, from).await,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_node_follows_its_finder_past_members_that_are_gone() {
        let (trust, _, with_own) = among(None);
        let trust = Trust { is_secret_enough: false, ..trust };
        assert!(is_heard(&trust, &StoredMembership::default(), 7, entity(7)).await);
        let founders = StoredMembership::new(None, voters(&[5]));
        assert!(is_heard(&trust, &founders, 7, entity(7)).await);
        assert!(!is_heard(&trust, &founders, 8, entity(8)).await);
        assert!(!is_heard(&trust, &with_own, 7, entity(7)).await);
        assert!(!is_heard(&trust, &founders, 7, entity(7)).await, "it has been a member");
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_node_follows_its_finder_past_an_earlier_member_with_its_number() {
        let (trust, _, earlier) = among(Some(&[1, 2, 3]));
        let trust = Trust { own: entity(9), ..trust };
        assert!(is_heard(&trust, &StoredMembership::default(), 7, entity(7)).await);
        assert!(is_heard(&trust, &earlier, 7, entity(7)).await);
    }

    #[tokio::test(start_paused = true)]
    async fn members_decide_about_an_outsider_and_are_asked_once() {
        let (trust, witnesses, members) = among(Some(&[1, 2, 3, 4]));
        let asked = || witnesses.asked.load(Ordering::Relaxed);
        assert!(is_heard(&trust, &members, 4, entity(4)).await);
        assert!(is_heard(&trust, &members, 4, entity(4)).await);
        let first = asked();
        assert!((1..=2).contains(&first), "the answer is remembered");
        assert!(!is_heard(&trust, &members, 5, entity(4)).await, "but for its number only");
        for sender in 5..1_000 {
            assert!(!is_heard(&trust, &members, sender, entity(9)).await);
        }
        assert_eq!(asked(), first + 2, "an identity is asked about once");
        assert!(!is_heard(&trust, &members, 2, entity(8)).await, "the number is another's");
        tokio::time::advance(LOOKUP_TTL).await;
        assert!(!is_heard(&trust, &members, 9, entity(9)).await);
        assert_eq!(asked(), first + 6);
    }

    #[tokio::test(start_paused = true)]
    async fn the_secret_is_enough_where_no_majority_can_be_asked() {
        let (trust, _, members) = among(None);
        assert!(is_heard(&trust, &members, 4, entity(4)).await);
        let (trust, _, members) = among(None);
        let trust = Trust { is_secret_enough: false, ..trust };
        assert!(!is_heard(&trust, &members, 4, entity(4)).await);
    }
}
