//! Moves daemons to better nodes, one at a time.
//!
//! Of the nodes that run daemons, the node with the lowest id balances the whole mesh. It keeps no essential
//! state. If two nodes both act as the balancer, each waits while it sees the other's move.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::iter;
use net_node::limits::MAX_FULLY_POLLED_NODES;
use net_placement::Topology;
use net_reconcile::Task;
use net_types::NodeId;
use tokio::time::{Instant, sleep, timeout};

use super::avoid_list::SLOW_ROUND_TRIP;
use super::report::DaemonReport;
use super::score::{Proposal, Subject, Survey};
use super::survey::{MAX_ASKED, REPORT_TIME, survey, topology};
use super::{Nodes, Offence, ReportRequest};
use crate::limits::MAX_LANDMARKS;
use crate::operator::{ask, read_history};
use crate::record::DaemonCommand;
use crate::world::Fault;

/// Time between two surveys, and the same while no daemon runs.
const INTERVAL: (Duration, Duration) = (Duration::from_secs(15), Duration::from_secs(60));
/// Time between two moves, and between two checks of a move.
const MOVE_INTERVAL: Duration = Duration::from_millis(500);
/// Time after which a move is given up. The daemon works on its host meanwhile.
const MOVE_TIME: Duration = Duration::from_secs(120);
/// Time for which a daemon stays after a failed move. The fault may be its own, and must not list all nodes.
const RETRY_AFTER: Duration = Duration::from_secs(1_800);
/// Percent of a node from which on the load of a moved daemon must show at its new host before the next move.
const BUSY_PERCENT: f64 = 5.0;

/// The task that evens the load.
pub(crate) struct Balancer<N> {
    nodes: N,
    /// Since when moves of others have been seen without a break.
    blocked_since: Option<Instant>,
    /// Daemons whose move has failed, and when they may try again. One move at a time bounds their number.
    failed: BTreeMap<String, Instant>,
    /// Whether some node was slow or late in the last survey.
    suspects_slowness: bool,
}

fn daemons(survey: &Survey) -> impl Iterator<Item = (u64, &DaemonReport)> {
    survey.reports.iter().flat_map(|(node, report)| report.daemons.iter().map(|it| (*node, it)))
}

impl<N: Nodes> Balancer<N> {
    pub(crate) fn new(nodes: N) -> Self {
        Self { nodes, blocked_since: None, failed: BTreeMap::new(), suspects_slowness: false }
    }

    /// Asks all nodes for their reports. In a large mesh, they ping the landmarks only while some node seems
    /// slow: the pings would keep many sessions of each node from resting.
    async fn survey(&mut self, topology: Topology) -> Survey {
        let is_small = topology.nodes.len() <= MAX_FULLY_POLLED_NODES;
        let count = if is_small || self.suspects_slowness { MAX_LANDMARKS } else { 0 };
        let landmarks = topology.complete(b"landmarks", &[], count);
        let landmarks = landmarks.into_iter().map(|it| it.0).collect();
        let request = ReportRequest { group: None, landmarks };
        let begun = Instant::now();
        let survey = survey(&self.nodes, topology, &request, REPORT_TIME).await;
        self.suspects_slowness =
            begun.elapsed() > SLOW_ROUND_TRIP || survey.reports.values().any(|it| it.is_slow);
        survey
    }

    /// Whether another move is under way. A move that hangs blocks the others only for a while.
    fn is_blocked(&mut self, survey: &Survey, now: Instant) -> bool {
        let is_moving = daemons(survey).any(|(_, daemon)| daemon.is_moving);
        self.blocked_since = is_moving.then(|| self.blocked_since.unwrap_or(now));
        self.blocked_since.is_some_and(|since| now - since < MOVE_TIME)
    }

    /// The holders of all inputs, unless all nodes are near each other.
    async fn holders(&self, survey: &Survey) -> BTreeMap<String, Vec<u64>> {
        let matters = survey.reports.values().any(|report| !report.distances.is_empty());
        let logs: BTreeSet<String> = daemons(survey)
            .filter(|_| matters)
            .filter_map(|(_, it)| it.needs.clone())
            .flat_map(|it| it.inputs)
            .collect();
        let asked = iter(logs).map(|log| async move {
            let holders = timeout(REPORT_TIME, self.nodes.holders(&log)).await;
            (log, holders.unwrap_or_default())
        });
        asked.buffer_unordered(MAX_ASKED).collect().await
    }

    /// The move with the largest gain: the daemon, its host, and where it goes.
    async fn plan(&self, survey: Survey) -> Option<(DaemonReport, u64, Proposal)> {
        let holders = self.holders(&survey).await;
        let nodes = self.nodes.clone();
        let failed = self.failed.clone();
        let plan = move || {
            let mut eligible = BTreeMap::new();
            let free =
                daemons(&survey).filter(|(_, it)| !it.is_moving && !failed.contains_key(&it.name));
            let proposals = free.filter_map(|(host, daemon)| {
                let needs = daemon.needs.as_ref()?;
                let eligible = eligible.entry((&needs.program, &needs.requires));
                let eligible =
                    eligible.or_insert_with(|| nodes.able_nodes(&needs.program, &needs.requires));
                let holders: Vec<_> =
                    needs.inputs.iter().filter_map(|log| Some(&holders.get(log)?[..])).collect();
                // An input that cannot be found now must not look near to all nodes.
                let is_known = holders.iter().all(|nodes| !nodes.is_empty());
                let subject = is_known.then_some(Subject {
                    name: &daemon.name,
                    host: Some(host),
                    eligible,
                    holders,
                })?;
                Some((daemon, host, survey.judge(&subject).ok()?))
            });
            let (daemon, host, proposal) =
                proposals.max_by(|a, b| a.2.gain.total_cmp(&b.2.gain))?;
            Some((daemon.clone(), host, proposal))
        };
        self.nodes.work(plan).await
    }

    /// Moves a daemon, and waits until it has left its host.
    async fn carry_out(
        &self,
        daemon: &DaemonReport,
        host: u64,
        proposal: &Proposal,
    ) -> Result<(), Fault> {
        let nodes = &self.nodes;
        let name = &daemon.name;
        let to = proposal.to;
        let before = read_history(nodes, name).await?;
        let is_pinned = before.arrival().is_some_and(|change| change.is_pinned);
        if before.host != Some(host) || before.target().is_some() || is_pinned != daemon.is_pinned {
            return Err(Fault::Passing("the daemon has changed meanwhile".to_owned()));
        }
        ask(nodes, name, DaemonCommand::move_to(to, &proposal.reason)).await?;
        let end = Instant::now() + MOVE_TIME;
        let fault = loop {
            sleep(MOVE_INTERVAL).await;
            match read_history(nodes, name).await {
                Ok(found) if found.host == Some(to) => return Ok(()),
                Ok(found) if found.target() != Some(to) => {
                    break "the move was given up".to_owned();
                }
                Ok(_) if Instant::now() >= end => {
                    nodes.avoid(to, Offence::NoTakeover);
                    ask(nodes, name, DaemonCommand::Stay {}).await?;
                    break format!("{} did not take it over", NodeId(to));
                }
                Err(fault) if Instant::now() >= end || fault == Fault::Missing => {
                    return Err(fault);
                }
                Ok(_) | Err(_) => {}
            }
        };
        Err(Fault::Final(fault))
    }
}

impl<N: Nodes> Task for Balancer<N> {
    async fn reconcile(&mut self) -> Duration {
        let topology = topology(&self.nodes);
        if topology.nodes.keys().next() != Some(&NodeId(self.nodes.own()))
            || topology.nodes.len() < 2
            || !self.nodes.has_daemons()
        {
            return INTERVAL.0;
        }
        let survey = self.survey(topology).await;
        let now = Instant::now();
        self.failed.retain(|_, until| *until > now);
        if daemons(&survey).next().is_none() {
            return INTERVAL.1;
        }
        if self.is_blocked(&survey, now) {
            return INTERVAL.0;
        }
        let Some((daemon, host, proposal)) = self.plan(survey).await else { return INTERVAL.0 };
        let reconciler = self.nodes.reconciler();
        let is_open = reconciler.conditions().takes_work(NodeId(proposal.to));
        let begun =
            is_open.then(|| reconciler.begin("move daemon", &daemon.name, &proposal.reason));
        let Some(begun) = begun.flatten() else { return INTERVAL.0 };
        let moved = self.carry_out(&daemon, host, &proposal).await;
        if let Err(fault) = &moved {
            // Other daemons continue while this history cannot be read.
            let rest = if matches!(fault, Fault::Final(_)) { RETRY_AFTER } else { MOVE_TIME };
            self.failed.insert(daemon.name, Instant::now() + rest);
        }
        begun.end(moved.map_err(|fault| fault.to_string()));
        if daemon.cpu > BUSY_PERCENT { INTERVAL.0 } else { MOVE_INTERVAL }
    }
}
