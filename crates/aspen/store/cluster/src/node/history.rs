//! Records facts that outlast members: the names of their machines, and the number of voters.
//!
//! Both are rows, so they survive a recovery and a restore.

use aspen_api::cluster::Done;
use aspen_api::kv::Consistency::Stale;
use aspen_api::{ApiError, KeyValueStore};
use aspen_table::Only;

use super::ClusterNode;
use crate::rows::{EXPECTED_VOTERS, KeyOwner, TOKEN_KEYS};

impl ClusterNode {
    /// The number of voters.
    pub fn voter_count(&self) -> u64 {
        self.cluster_state().nodes.iter().filter(|member| member.is_voter).count() as u64
    }

    /// The voters, rounded down to an odd number: four voters survive no more failures than three.
    fn useful_voters(&self) -> u64 {
        self.voter_count().saturating_sub(1) | 1
    }

    /// The number of voters that the cluster should have, by this node's copy of the store.
    #[net_task::boxed]
    pub async fn expected_voters(&self) -> Result<u64, ApiError> {
        Ok(EXPECTED_VOTERS.get_with(&self.store(), &Only, Stale).await?.map_or(1, |row| row.value))
    }

    pub(crate) async fn accept_size(&self) -> Result<Done, ApiError> {
        let row = EXPECTED_VOTERS.set(&Only, &self.useful_voters())?;
        self.store().write(vec![row]).await.map(|_| Done {})
    }

    /// When the oldest of the present members has joined, in Unix milliseconds.
    #[net_task::boxed]
    pub async fn oldest_member_ms(&self) -> Result<u64, ApiError> {
        let mut oldest_ms = self.wall().0;
        for member in self.cluster_state().nodes {
            let key = member.addr.entity_id.to_string();
            if let Some(row) = TOKEN_KEYS.get_with(&self.store(), &key, Stale).await? {
                oldest_ms = oldest_ms.min(row.value.added_ms);
            }
        }
        Ok(oldest_ms)
    }

    /// Records a larger number of voters, and new names of machines. Call it on the leader.
    #[net_task::boxed]
    pub async fn record_members(&self) -> Result<(), ApiError> {
        let store = self.store();
        if self.expected_voters().await? < self.useful_voters() {
            self.accept_size().await?;
        }
        for member in self.cluster_state().nodes {
            let key = member.addr.entity_id;
            let machine = self.0.consensus.machine(member.node_id, key).map(|it| it.name);
            let row = TOKEN_KEYS.get_with(&store, &key.to_string(), Stale).await?;
            if let Some(row) = row.filter(|row| machine.is_some() && row.value.machine != machine) {
                let named = KeyOwner { machine, ..row.value };
                store.write(vec![TOKEN_KEYS.set(&row.key, &named)?]).await?;
            }
        }
        Ok(())
    }
}
