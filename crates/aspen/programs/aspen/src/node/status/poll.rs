//! Polls the cluster for its status: asks each member for metrics and health, and reads locks, queues and
//! services from this node's state.
//!
//! Invariant: at most one poll runs at a time, and its result serves all viewers for [`FRESH`].

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use aspen_api::cluster::{ClusterMember, GetHealth, GetMetrics};
use aspen_api::service::{CLIENT, Services};
use aspen_api::status::ClusterStatus;
use aspen_api::{ApiError, ErrorCode, MemberId, Request, RequestFrame, RequestId, Response};
use aspen_cluster::ClusterNode;
use aspen_coordination_server::{Survey, survey};
use aspen_plugin_api::requests::GetPluginStates;
use net_health::{Names, Question, Verdict};
use net_host::health::Monitor;
use net_node::{CallOptions, MeshNode, ServiceName};
use tokio::sync::Mutex;
use tokio::task::{JoinSet, spawn_blocking};

use super::report::{LocalState, MemberReply, Observation, PollHistory, of_agents};
use super::sample::Sample;
use super::work::work;
use crate::node::agents::Agents;

/// Time for which a look serves later viewers.
pub(super) const FRESH: Duration = Duration::from_secs(1);
/// Age at which samples are too old to tell how much is read and written now.
const OLD: Duration = Duration::from_secs(30);
/// Least age of the samples since which latencies count; the most is twice as much.
const WINDOW: Duration = Duration::from_secs(30);
/// Time between two samples, if there is no earlier one.
const BETWEEN: Duration = Duration::from_millis(300);
/// Time for a member to answer.
pub(super) const POLL_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of members that are asked; a page with more helps no one.
const MAX_ASKED: usize = 100;

/// The cluster as one of its nodes reaches it.
#[derive(Clone)]
pub(crate) struct ClusterAccess {
    pub(crate) node: ClusterNode,
    pub(crate) agents: Agents,
    pub(crate) mesh: MeshNode,
    /// The node's own services.
    pub(crate) own: Services,
}

/// Collects the metrics and the health of all members.
pub(crate) struct Cluster {
    pub(super) reach: ClusterAccess,
    pub(super) monitor: Monitor,
    last: Mutex<LastPoll>,
}

/// What the last look found.
#[derive(Default)]
struct LastPoll {
    report: Option<(Instant, Arc<(ClusterStatus, Verdict)>)>,
    earlier: PollHistory,
    /// The samples that latencies count from next, and when these were taken.
    next_base: Option<(Instant, HashMap<MemberId, Sample>)>,
}

impl LastPoll {
    /// Keeps the samples of a look.
    fn keep(&mut self, samples: HashMap<MemberId, Sample>) {
        if self.next_base.as_ref().is_none_or(|(at, _)| at.elapsed() >= WINDOW) {
            let base = self.next_base.replace((Instant::now(), samples.clone()));
            self.earlier.base = base.map(|(_, samples)| samples).unwrap_or_default();
        }
        self.earlier.samples = samples;
    }
}

impl Cluster {
    pub(crate) fn new(reach: ClusterAccess, monitor: Monitor) -> Self {
        Self { reach, monitor, last: Mutex::default() }
    }

    /// How the cluster is now.
    pub(super) async fn poll(&self) -> Arc<(ClusterStatus, Verdict)> {
        let mut last = self.last.lock().await;
        let known = last.report.as_ref();
        if let Some((_, report)) = known.filter(|(at, _)| at.elapsed() < FRESH) {
            return report.clone();
        }
        let members = self.reach.node.cluster_state().nodes;
        if known.is_none_or(|(at, _)| at.elapsed() > OLD) {
            let answers = self.reach.ask_all(&members).await;
            last.earlier.samples = samples(answers);
            (last.earlier.base, last.next_base) = (HashMap::new(), None);
            tokio::time::sleep(BETWEEN).await;
        }
        self.look(&mut last, members).await
    }

    /// The same from one sample of each member, which takes no pause.
    pub(super) async fn poll_without_rates(&self) -> Arc<(ClusterStatus, Verdict)> {
        self.look(&mut LastPoll::default(), self.reach.node.cluster_state().nodes).await
    }

    async fn look(
        &self,
        last: &mut LastPoll,
        members: Vec<ClusterMember>,
    ) -> Arc<(ClusterStatus, Verdict)> {
        let question = Question::default();
        let (answers, verdict) =
            tokio::join!(self.reach.ask_all(&members), self.monitor.verdict(&question));
        last.earlier.heard.retain(|id, _| members.iter().any(|member| member.node_id == *id));
        last.earlier.heard.extend(answers.iter().map(|(id, answer)| (*id, answer.sample.at)));
        let facts = self.reach.facts(members).await;
        let work =
            tokio::time::timeout(POLL_TIMEOUT, work(&self.reach.own, self.reach.node.wall().0))
                .await;
        let look = Observation { facts: &facts, answers: &answers, earlier: &last.earlier };
        let mut status = ClusterStatus { work: work.ok().and_then(Result::ok), ..look.report() };
        status.summary += &of_agents(&self.reach.agents.node_ids(), &verdict);
        let report = Arc::new((status, verdict));
        last.keep(samples(answers));
        last.report = Some((Instant::now(), report.clone()));
        report
    }
}

fn samples(answers: HashMap<MemberId, MemberReply>) -> HashMap<MemberId, Sample> {
    answers.into_iter().map(|(id, answer)| (id, answer.sample)).collect()
}

impl ClusterAccess {
    /// All servers and agents.
    pub(crate) fn members(&self) -> Vec<ClusterMember> {
        self.agents.with_servers(&self.node).0
    }

    /// The names of all servers and agents.
    pub(crate) fn names(&self) -> Names {
        crate::node::health::names(&self.node, &self.agents)
    }

    /// Asks all members at the same time.
    async fn ask_all(&self, members: &[ClusterMember]) -> HashMap<MemberId, MemberReply> {
        let mut asked = JoinSet::new();
        for member in members.iter().take(MAX_ASKED).cloned() {
            let reach = self.clone();
            asked.spawn(async move {
                let answer = tokio::time::timeout(POLL_TIMEOUT, reach.ask_member(&member)).await;
                Some((member.node_id, answer.ok()?.ok()?))
            });
        }
        asked.join_all().await.into_iter().flatten().collect()
    }

    async fn ask_member(&self, member: &ClusterMember) -> Result<MemberReply, ApiError> {
        let (metrics, health) =
            tokio::try_join!(self.ask(member, GetMetrics {}), self.ask(member, GetHealth {}))?;
        Ok(MemberReply { sample: Sample::read(&metrics.text, Instant::now()), health })
    }

    pub(crate) async fn ask<R: Request>(
        &self,
        member: &ClusterMember,
        request: R,
    ) -> Result<R::Reply, ApiError> {
        if member.node_id == self.node.member_id() {
            return self.own.call(None, request).await;
        }
        let failed = |text: String| ApiError::new(ErrorCode::ServiceUnavailable, text);
        let service = ServiceName::new(CLIENT).map_err(|error| failed(error.to_string()))?;
        let frame = RequestFrame::of(&request, RequestId::NONE, None);
        let options = CallOptions { deadline: POLL_TIMEOUT, ..CallOptions::default() };
        let peer = member.addr.entity_id.node_id();
        let reply =
            self.mesh.while_alive(peer, self.mesh.call(peer, &service, frame, options)).await;
        let reply = reply.ok_or_else(|| failed("it does not answer".to_owned()))?;
        let reply = reply.map_err(|error| failed(error.to_string()))?;
        Response::<R::Reply>::decode(reply.body)?.result
    }

    /// What the node itself knows.
    async fn facts(&self, members: Vec<ClusterMember>) -> LocalState {
        let plugins = self.own.call(None, GetPluginStates {}).await;
        LocalState {
            seen_by: self.node.member_id(),
            cluster: aspen_api::service::Member::short_cluster_id(&self.node),
            leader: self.node.leader().leader.map(|leader| leader.node_id),
            members,
            machines: self.node.members().machines,
            now_ms: self.node.log_time(),
            survey: self.survey().await,
            plugins: plugins.map(|states| states.plugins).unwrap_or_default(),
        }
    }

    /// Counts locks, queues and services apart from the node's other work; `None` if the state cannot be read.
    pub(super) async fn survey(&self) -> Option<Survey> {
        let view = self.node.local_view().ok()?;
        let now_ms = self.node.log_time();
        let scan = move || survey(|scan| Ok(view.view().scan(scan)?), now_ms);
        match spawn_blocking(scan).await.ok()? {
            Ok(survey) => Some(survey),
            Err(error) => {
                tracing::warn!(%error, "cannot count locks, queues and services");
                None
            }
        }
    }
}
