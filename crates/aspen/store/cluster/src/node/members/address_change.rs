//! Telling the members that this node has a new address.

use std::net::SocketAddr;
use std::time::Duration;

use aspen_api::MemberId;
use aspen_api::cluster::{AddLearner, GetClusterState};
use futures_util::future::join_all;
use net_types::PeerAddr;
use net_wire::Class;

use super::membership::moved;
use super::{ANSWER_TIMEOUT, Members};

/// Wait before the members are told of a move again.
const ANNOUNCE_RETRY: Duration = Duration::from_secs(1);

impl Members {
    pub(in crate::node) async fn announce_move(&self, old: SocketAddr) {
        let mut watch = self.consensus.watch();
        let own = &self.consensus.config.addr;
        let entry = || {
            let entry = self.consensus.member_addr(self.consensus.own());
            entry.filter(|entry| entry.entity_id == own.entity_id)
        };
        loop {
            if entry().is_some() {
                // A copy that is refused must not put its address into the membership.
                self.consensus.greeter.gate.opened().await;
            }
            match entry().map(|entry| (moved(&entry, old, &own.addrs), entry)) {
                Some((wanted, entry)) if wanted == entry => return,
                Some((wanted, _)) => self.tell_members(&wanted).await,
                None if self.call_witnesses().await => {}
                None => return,
            }
            tokio::select! {
                biased;
                is_running = watch.changed() => if !is_running { return },
                () = tokio::time::sleep(ANNOUNCE_RETRY) => {}
            }
        }
    }

    /// Shows the way to a node that its log does not list yet; whether it has joined a cluster.
    async fn call_witnesses(&self) -> bool {
        let peers = &self.consensus.peers;
        let witnesses = self.consensus.greeter.witnesses();
        witnesses.iter().for_each(|witness| peers.transport.add_peer(witness));
        let ask = |it| peers.ask(it, Class::Foreground, ANSWER_TIMEOUT, &GetClusterState {});
        !join_all(witnesses.iter().map(ask)).await.is_empty()
    }

    /// Has the leader change the membership. The member that is asked also learns the way to this
    /// node, since the question comes from its new address.
    async fn tell_members(&self, own: &PeerAddr) {
        let id = self.consensus.own();
        if self.consensus.is_leader() {
            if let Err(error) = self.add_learner(id, own.clone(), None).await {
                tracing::debug!(%error, "the new address was not taken");
            }
            return;
        }
        let leader = self.consensus.leader_id();
        let mut others: Vec<(bool, PeerAddr)> = self.consensus.members(|members| {
            let others = members.nodes().filter(|(other, _)| **other != id.0);
            others
                .map(|(other, member)| (leader != Some(MemberId(*other)), member.0.clone()))
                .collect()
        });
        // The leader first.
        others.sort_by_key(|(follows, _)| *follows);
        for (_, other) in others {
            let request = AddLearner { node_id: id, addr: own.clone() };
            let peers = &self.consensus.peers;
            let told = peers.ask(&other, Class::Foreground, ANSWER_TIMEOUT, &request).await;
            if let Some(Ok(_)) = told {
                tracing::info!("the members know the new address");
                return;
            }
        }
    }
}
