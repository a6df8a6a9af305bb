//! Handlers for the requests about this node, such as ping, health and metrics.

use std::sync::Arc;

use aspen_api::cluster::{
    GetHealth, GetLeader, GetMetrics, GetNodeInfo, GetQuotas, GetRaftMetrics, GetTime,
    HealthReason, HealthResult, HealthStatus, MetricsResult, Ping, Pong,
};
use aspen_api::limits::{MAX_HEALTH_REASON_BYTES, MAX_HEALTH_REASONS};
use aspen_api::service::{Family, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, family};
use prometheus::TextEncoder;

use crate::node::ClusterNode;

/// Health, metrics and identity of a node.
pub struct NodeService {
    node: ClusterNode,
    metrics: prometheus::Registry,
    systems: Vec<Arc<dyn Service>>,
}

impl NodeService {
    /// Tells of `node` and its `systems`; `metrics` holds everything that the process measures.
    pub fn new(
        node: ClusterNode,
        metrics: prometheus::Registry,
        systems: Vec<Arc<dyn Service>>,
    ) -> Self {
        Self { node, metrics, systems }
    }

    /// The health of the node, with the warnings of its systems. What a system cannot do at all is left out:
    /// callers take the answer for that of the store.
    fn health(&self) -> HealthResult {
        let mut health = self.node.health();
        for system in &self.systems {
            for warning in system.health_problems().into_iter().filter(|of| of.prevents.is_none()) {
                let mut text = format!("{}: {}", system.family().name, warning.text);
                text.truncate(text.floor_char_boundary(MAX_HEALTH_REASON_BYTES));
                health.reasons.push(HealthReason { text, ..warning });
                if health.status == HealthStatus::Healthy {
                    health.status = HealthStatus::Degraded;
                }
            }
        }
        health.reasons.truncate(MAX_HEALTH_REASONS);
        health
    }
}

impl Service for NodeService {
    fn family(&self) -> Family {
        Family { number: family::NODE, name: "node", tier: Tier::Core }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default()
            .on(&self, |_, _, _: Ping| async { Ok(Pong {}) })
            .on(&self, |s, _, _: GetHealth| async move { Ok(s.health()) })
            .on(&self, |s, _, _: GetMetrics| async move {
                let text = TextEncoder::new().encode_to_string(&s.metrics.gather());
                text.map(|text| MetricsResult { text })
                    .map_err(|error| ApiError::new(ErrorCode::InternalError, error.to_string()))
            })
            .on(&self, |s, _, _: GetRaftMetrics| async move { Ok(s.node.raft_metrics()) })
            .on(&self, |s, _, _: GetNodeInfo| async move { Ok(s.node.info()) })
            .on(&self, |s, _, _: GetTime| async move { Ok(s.node.time()) })
            .on(&self, |s, _, _: GetLeader| async move { Ok(s.node.leader()) })
            .on(&self, |s, caller, _: GetQuotas| async move {
                Ok(s.node.quotas(&s.systems, caller.team).await)
            })
    }
}
