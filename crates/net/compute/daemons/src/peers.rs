//! The RPC calls that placement and the supervisor make to the other nodes of a real mesh.

use std::collections::BTreeSet;
use std::time::Duration;

use net_node::{Location, NodeId};
use net_reconcile::Reconciler;
use net_types::lock;
use tokio::time::Instant;

use crate::hosts::CHANGE_TIME;
use crate::node::NodeWorld;
use crate::placement::{NodeReport, Nodes, Offence, ReportRequest};
use crate::protocol::{Assign, Assignment, CONTROL, DaemonsResult, HOSTS, PING};
use crate::supervisor::Mesh;
use crate::world::Fault;

/// Time for a node to say that it does something else for a daemon; it answers a little earlier anyway.
const LONG_POLL_TIMEOUT: Duration = CHANGE_TIME.saturating_add(Duration::from_secs(60));

impl Nodes for NodeWorld {
    fn runners(&self) -> Vec<(u64, Location)> {
        let all = self.node.providers(&format!("{HOSTS}.{PING}"));
        let live = all
            .iter()
            .filter(|node| self.logs.is_shared_with(**node) && !self.node.is_silent(**node));
        live.filter_map(|node| Some((node.0, self.node.location_of(*node)?))).collect()
    }

    fn has_daemons(&self) -> bool {
        self.logs.has_name_with_prefix("daemon/")
    }

    fn able_nodes(&self, program: &str, requires: &str) -> BTreeSet<u64> {
        self.eligible(program, requires).into_iter().map(|node| node.0).collect()
    }

    async fn holders(&self, log: &str) -> Vec<u64> {
        self.logs.holders(log).await.unwrap_or_default().into_iter().map(|node| node.0).collect()
    }

    async fn report_of(&self, node: u64, request: ReportRequest) -> Option<NodeReport> {
        self.call(node, "report", &request).await.ok()
    }

    async fn ping(&self, node: u64) -> bool {
        self.node.client(HOSTS).at(NodeId(node)).call::<(), bool>(PING, &()).await.is_ok()
    }

    fn round_trips(&self) -> Vec<(u64, Duration)> {
        self.node.members().into_iter().map(|(node, member)| (node.0, 2 * member.time)).collect()
    }

    fn cpu(&self) -> (u32, Option<f64>) {
        lock(&self.cpu).read()
    }

    fn avoid(&self, node: u64, offence: Offence) {
        if let Some(hosts) = self.hosts.get() {
            lock(&hosts.vitals).avoid(Instant::now(), node, offence);
        }
    }

    fn reconciler(&self) -> &Reconciler {
        &self.reconciler
    }
}

impl Mesh for NodeWorld {
    async fn led(&self, known: Option<u64>) -> (u64, Vec<String>) {
        let (answer, led) = self.logs.leading(known).await;
        let daemon = |log: &String| log.strip_prefix("daemon/").map(str::to_owned);
        (answer, led.iter().filter_map(daemon).collect())
    }

    fn attend(
        &self,
        node: u64,
        attend: Assign,
    ) -> impl Future<Output = Result<Assignment, Fault>> + Send + 'static {
        let world = self.clone();
        async move {
            let client = world.node.client(CONTROL).at(NodeId(node)).deadline(LONG_POLL_TIMEOUT);
            let answer = client.call::<_, DaemonsResult<Assignment>>("attend", &attend);
            match world.node.while_alive(NodeId(node), answer).await {
                Some(Ok(answer)) => Ok(answer?),
                Some(Err(error)) => Err(Fault::Passing(error.to_string())),
                None => Err(Fault::Passing("it does not answer".to_owned())),
            }
        }
    }

    fn hears(&self, node: u64) -> bool {
        !self.node.is_silent(NodeId(node))
    }

    fn title(&self, node: u64) -> String {
        // Commands put the name of its machine in place of the id.
        format!("node {}", NodeId(node))
    }
}
