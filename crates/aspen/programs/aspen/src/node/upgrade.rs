//! Keeps rows readable for the older version during an upgrade, and raises the feature level at its end.
//!
//! `docs/upgrades.md` has the promise that this keeps.

use std::sync::Arc;

use aspen_api::cluster::{FinishUpgrade, UpgradeResult, member_name};
use aspen_api::kv::Consistency;
use aspen_api::service::{Family, Member, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, family};
use aspen_cluster::ClusterNode;
use aspen_part::Tables;
use aspen_table::{AnyStore, fit_to_level};

use super::agents;

/// Names in an error. `cluster status` lists all members.
const MAX_NAMED_MEMBERS: usize = 5;

/// The store for systems. Until an upgrade is finished, it writes their rows in the older layouts.
pub(crate) fn store(node: &ClusterNode, tables: &Tables) -> AnyStore {
    let member = node.clone();
    let tables = tables.clone();
    AnyStore::adjusting(node.store(), move |transaction| {
        fit_to_level(transaction, tables.all(), member.feature_level())
    })
}

/// Answers [`FinishUpgrade`].
pub(crate) struct Upgrades {
    pub(crate) node: ClusterNode,
    pub(crate) store: AnyStore,
}

impl Service for Upgrades {
    fn family(&self) -> Family {
        Family { number: family::UPGRADE, name: "upgrades", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default()
            .on(&self, |service, _, _: FinishUpgrade| async move { service.finish().await })
    }
}

impl Upgrades {
    async fn finish(&self) -> Result<UpgradeResult, ApiError> {
        let agents = agents::read(&self.store, Consistency::Linearizable).await?;
        let (members, machines) = agents::with_servers(&self.node, &agents);
        let previous = self.node.feature_level();
        let level = members.iter().filter_map(|member| member.top_level).fold(previous, Ord::max);
        let obstacles = members.iter().filter_map(|member| {
            let name = member_name(member.node_id, &machines);
            match member.top_level {
                None => Some(format!("{name} does not answer")),
                Some(top) => (top < level).then(|| format!("{name} runs an older version")),
            }
        });
        let obstacles: Vec<_> = obstacles.take(MAX_NAMED_MEMBERS).collect();
        if !obstacles.is_empty() {
            let text = format!(
                "the upgrade cannot be finished: {}. Start each member with the new version, or remove it. \
                 See: aspen cluster status",
                obstacles.join(", ")
            );
            return Err(ApiError::new(ErrorCode::Conflict, text));
        }
        if level > previous {
            self.node.raise_level(level).await?;
            tracing::info!(%level, "the upgrade is finished");
        }
        Ok(UpgradeResult { previous, level })
    }
}
