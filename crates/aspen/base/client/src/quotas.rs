//! Collects the usage of quotas from all members.

use aspen_api::cluster::{ClusterMember, GetMembers, GetQuotas, QuotaGap, QuotaReport};
use aspen_api::{ApiError, ErrorCode};
use futures_util::future::join_all;

use crate::Client;

impl Client {
    /// What teams store, and their limits, sorted by resource, team and member. An administrator sees all
    /// teams, and another caller sees its own team.
    ///
    /// What a member cannot tell is in [`QuotaReport::gaps`]. The call fails only if the members cannot be
    /// listed.
    #[net_task::boxed]
    pub async fn quotas(&self) -> Result<QuotaReport, ApiError> {
        let members = self.send(GetMembers { asker: None }).await?.state.nodes;
        let answers = join_all(members.iter().map(|member| self.quotas_of(member))).await;
        let mut all = QuotaReport::default();
        for (member, answer) in members.iter().zip(answers) {
            match answer {
                Ok(mut own) => {
                    // During an election, two members may answer as the leader.
                    if all.has_leader {
                        own.rows.retain(|row| row.node_id.is_some());
                        own.gaps.retain(|gap| gap.node_id.is_some());
                    }
                    all.has_leader |= own.has_leader;
                    all.rows.extend(own.rows);
                    all.gaps.extend(own.gaps);
                }
                Err(error) => {
                    let node_id = Some(member.node_id);
                    all.gaps.push(QuotaGap {
                        resource: "disk".to_owned(),
                        node_id,
                        reason: error.message,
                    });
                }
            }
        }
        if !all.has_leader {
            let reason = "no leader has answered".to_owned();
            all.gaps.push(QuotaGap { resource: "cluster".to_owned(), node_id: None, reason });
        }
        all.rows.sort_by_cached_key(|row| (row.resource.clone(), row.team.clone(), row.node_id));
        Ok(all)
    }

    async fn quotas_of(&self, member: &ClusterMember) -> Result<QuotaReport, ApiError> {
        let answer = self.send_to(&member.addr, GetQuotas {});
        let answer = self.node().while_alive(member.addr.entity_id.node_id(), answer).await;
        answer
            .unwrap_or_else(|| Err(ApiError::new(ErrorCode::Timeout, "the member does not answer")))
    }
}
