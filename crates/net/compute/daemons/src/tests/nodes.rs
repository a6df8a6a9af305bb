//! The nodes of the simulation, as placement sees them: in five zones, of which one may be slow.

use std::collections::BTreeSet;
use std::time::Duration;

use net_placement::Location;
use net_reconcile::Reconciler;
use net_types::lock;
use tokio::time::{Instant, sleep};

use super::sim::SimWorld;
use crate::placement::{NodeReport, Nodes, Offence, ReportRequest, report};

pub(super) fn zone(node: u64) -> u64 {
    node % 5
}

impl Nodes for SimWorld {
    fn runners(&self) -> Vec<(u64, Location)> {
        let location = |node| Location { zone: Some(zone(node).to_string()), machine: None };
        self.able_nodes("", "").into_iter().map(|node| (node, location(node))).collect()
    }

    fn has_daemons(&self) -> bool {
        true
    }

    fn able_nodes(&self, _: &str, _: &str) -> BTreeSet<u64> {
        let cut = lock(&self.shared.cut).clone();
        lock(&self.shared.nodes).keys().copied().filter(|node| !cut.contains(node)).collect()
    }

    async fn holders(&self, _: &str) -> Vec<u64> {
        Vec::new()
    }

    async fn report_of(&self, node: u64, request: ReportRequest) -> Option<NodeReport> {
        self.ping(node).await;
        let other = Self { own: node, shared: self.shared.clone() };
        Some(report(&other, &*self.heard(node)?, request).await)
    }

    async fn ping(&self, node: u64) -> bool {
        let slow = *lock(&self.shared.slow_zone);
        if (slow == Some(zone(node))) == (slow == Some(zone(self.own))) {
            self.shared.delay().await;
        } else {
            sleep(Duration::from_millis(400)).await;
        }
        self.heard(node).is_some()
    }

    fn round_trips(&self) -> Vec<(u64, Duration)> {
        Vec::new()
    }

    fn cpu(&self) -> (u32, Option<f64>) {
        (4, Some(self.shared.below(45) as f64))
    }

    fn avoid(&self, node: u64, offence: Offence) {
        if let Some(hosts) = self.heard(self.own) {
            lock(&hosts.vitals).avoid(Instant::now(), node, offence);
        }
    }

    fn reconciler(&self) -> &Reconciler {
        &self.shared.reconciler
    }
}
