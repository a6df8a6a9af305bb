//! The safety checks that run before members leave the cluster. They take longer than a request may, so they
//! run in a task, and each repetition of the request checks whether they have ended.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::cluster::{ClusterMember, Ping};
use aspen_api::kv::{Lifetime, WriteOperation};
use aspen_api::{ApiError, ErrorCode, KeyValueStore};
use aspen_cluster::Proposal;
use aspen_table::Hex;
use net_health::{Handover, Question, Status, Verdict};
use net_types::lock;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

use super::{LEAVING, Member, node_id, refusal};

/// Time for which one request waits for the checks.
const REQUEST_WAIT: Duration = Duration::from_millis(1_500);
/// Time without a request after which a removal counts as given up.
const GIVEN_UP: Duration = Duration::from_secs(15);
/// Time for which the result of the checks holds.
const VALID: Duration = Duration::from_secs(2);
/// Life of the row of a member that leaves, and the time between two renewals.
const MARK: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(15));
/// Time between two looks at a handover.
const LOOK: Duration = Duration::from_millis(100);
/// Time after a handover in which uploads and moves that were under way have ended.
const SETTLE_TIME: Duration = Duration::from_secs(30);
/// Time in which a member must have learned that it leaves.
const START_TIME: Duration = Duration::from_secs(30);
/// Time without progress after which a handover fails. A log has ten minutes for its move.
const STALL_TIME: Duration = Duration::from_secs(660);

const FORCE: &str = "`aspen cluster remove NAME --force` lists the loss, and accepts it";

/// The checks of one proposal.
pub(super) struct Removal {
    proposal: Proposal,
    /// When a client asked last.
    asked: Arc<Mutex<Instant>>,
    /// Returns when the checks ended.
    task: JoinHandle<Result<Instant, ApiError>>,
}

impl Drop for Removal {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// What a proposal depends on. Who leads, and how full a disk is, may change meanwhile.
fn essence(proposal: &Proposal) -> [Vec<net_node::NodeId>; 2] {
    [&proposal.voters, &proposal.leaving].map(|members| members.iter().map(node_id).collect())
}

impl Removal {
    /// Succeeds if a proposal may be carried out now. `HANDING_OVER` while its checks run.
    pub(super) async fn check(
        slot: &mut Option<Self>,
        member: &Arc<Member>,
        proposal: &Proposal,
    ) -> Result<(), ApiError> {
        slot.take_if(|it| lock(&it.asked).elapsed() > GIVEN_UP);
        if let Some(other) = slot.as_ref().filter(|it| essence(&it.proposal) != essence(proposal)) {
            let what = &other.proposal.what;
            return Err(refusal(&format!("another change is under way: {what}. Wait for its end")));
        }
        let removal = slot.get_or_insert_with(|| {
            let asked = Arc::new(Mutex::new(Instant::now()));
            let task = net_task::spawn(member.clone().prepare(proposal.clone(), asked.clone()));
            Self { proposal: proposal.clone(), asked, task }
        });
        *lock(&removal.asked) = Instant::now();
        if let Ok(ended) = timeout(REQUEST_WAIT, &mut removal.task).await {
            *slot = None;
            if ended.map_err(|_| refusal("the node is stopping"))??.elapsed() < VALID {
                return Ok(());
            }
        }
        let text = format!(
            "{} must hand over data first. Repeat the request",
            member.names(&proposal.leaving)
        );
        Err(ApiError::new(ErrorCode::HandingOver, text))
    }
}

fn objection(verdict: &Verdict, advice: &str) -> ApiError {
    refusal(&format!("{advice}\n  {}", verdict.lines().join("\n  ")))
}

impl Member {
    fn names(&self, members: &[ClusterMember]) -> String {
        let all = self.reach.names();
        let names: Vec<String> = members.iter().map(|it| all.of(node_id(it))).collect();
        names.join(", ")
    }

    /// The members that answer, and the others.
    async fn sort_out(
        &self,
        members: &[ClusterMember],
    ) -> (Vec<ClusterMember>, Vec<ClusterMember>) {
        let mut asked = JoinSet::new();
        for member in members {
            let reach = self.reach.clone();
            let monitor = self.monitor.clone();
            let member = member.clone();
            asked.spawn(async move {
                // One lost request must not make a member count as dead.
                let answers = async || {
                    if member.is_agent() {
                        monitor.handover(node_id(&member)).await.is_some()
                    } else {
                        reach.ask(&member, Ping {}).await.is_ok()
                    }
                };
                (answers().await || answers().await).then(|| node_id(&member))
            });
        }
        let answering: Vec<_> = asked.join_all().await.into_iter().flatten().collect();
        members.iter().cloned().partition(|member| answering.contains(&node_id(member)))
    }

    /// Refuses voters of which no majority answers. A member in maintenance may be stopped at any time, and a
    /// learner confirms no write before it has caught up.
    pub(super) async fn check_majority(&self, proposal: &Proposal) -> Result<(), ApiError> {
        let (up, mut silent) = self.sort_out(&proposal.voters).await;
        let all = proposal.voters.len();
        let conditions = self.reconciler.conditions();
        for member in up {
            let is_new = !member.is_voter && self.node.is_leader();
            if conditions.is_in_maintenance(node_id(&member))
                || is_new && !self.node.has_caught_up(member.node_id).await
            {
                silent.push(member);
            }
        }
        if all == 0 || all - silent.len() > all / 2 {
            return Ok(());
        }
        Err(refusal(&format!(
            "{} of {all} voters must answer for the cluster to write, and these are silent, lagging or in \
             maintenance: {}. Bring them back first",
            all / 2 + 1,
            self.names(&silent)
        )))
    }

    /// Refuses to drop members without a handover if that stops or loses anything. Missing copies are repaired
    /// afterwards.
    pub(super) async fn check_sudden(&self, proposal: &Proposal) -> Result<(), ApiError> {
        let without = proposal.leaving.iter().map(|member| node_id(member).0).collect();
        let question = Question { without, is_for_good: true };
        let (majority, mut verdict) =
            tokio::join!(self.check_majority(proposal), self.monitor.verdict(&question));
        verdict.faults.retain(|fault| fault.status > Status::Degraded);
        let mut lines = verdict.lines();
        lines.extend(majority.err().map(|error| error.message.replace("not changed: ", "")));
        let freeze = self.reconciler.conditions().freeze.clone();
        lines.extend(freeze.map(|it| self.reach.names().apply(&it.to_string())));
        if lines.is_empty() {
            return Ok(());
        }
        Err(refusal(&format!("to {} takes --force:\n  {}", proposal.what, lines.join("\n  "))))
    }

    async fn prepare(
        self: Arc<Self>,
        proposal: Proposal,
        asked: Arc<Mutex<Instant>>,
    ) -> Result<Instant, ApiError> {
        self.check_majority(&proposal).await?;
        let (up, silent) = self.sort_out(&self.reach.members()).await;
        let leaves =
            |it: &ClusterMember| proposal.leaving.iter().any(|one| one.node_id == it.node_id);
        let givers: Vec<_> = up.into_iter().filter(leaves).collect();
        // Among many agents, one is often off. The surveys below find data that depends on it.
        let missing: Vec<_> =
            silent.into_iter().filter(|it| !leaves(it) && !it.is_agent()).collect();
        if !givers.is_empty() && !missing.is_empty() {
            return Err(refusal(&format!(
                "all servers that stay must answer during a handover. Start these, or remove them first: {}",
                self.names(&missing)
            )));
        }
        let without = proposal.leaving.iter().map(|member| node_id(member).0).collect();
        let question = Question { without, is_for_good: true };
        let mut verdict = self.count(&question).await;
        verdict
            .faults
            .retain(|it| givers.is_empty() || it.blocks_handover || it.status == Status::Unknown);
        if !verdict.faults.is_empty() {
            return Err(objection(
                &verdict,
                &format!("start all members, or fix the faults below. {FORCE}:"),
            ));
        }
        if givers.is_empty() {
            return Ok(Instant::now());
        }
        let done = tokio::select! {
            done = self.hand_over(&givers, &question, &proposal) => done,
            failed = self.keep_marked(&givers, &asked) => Err(failed),
        };
        if done.is_err() && self.node.is_leader() {
            self.unmark(&givers).await;
        }
        done
    }

    async fn count(&self, question: &Question) -> Verdict {
        loop {
            let verdict = self.monitor.verdict(question).await;
            if !verdict.is_counting {
                return verdict;
            }
        }
    }

    /// Waits until the members have handed everything over, and nothing depends on them.
    async fn hand_over(
        &self,
        givers: &[ClusterMember],
        question: &Question,
        proposal: &Proposal,
    ) -> Result<Instant, ApiError> {
        for giver in givers {
            self.wait_until_empty(giver).await?;
        }
        let begun = Instant::now();
        loop {
            let verdict = self.count(question).await;
            if verdict.faults.is_empty() {
                return self.check_majority(proposal).await.map(|()| Instant::now());
            }
            if begun.elapsed() > SETTLE_TIME {
                let advice =
                    format!("wait until `aspen cluster health` has no other fault. {FORCE}:");
                return Err(objection(&verdict, &advice));
            }
            sleep(10 * LOOK).await;
        }
    }

    async fn wait_until_empty(&self, giver: &ClusterMember) -> Result<(), ApiError> {
        let name = self.reach.names().of(node_id(giver));
        let mut last = (None, Instant::now());
        let mut heard = Instant::now();
        loop {
            let answer = self.monitor.handover(node_id(giver)).await;
            let answers = answer.is_some();
            heard = if answers { Instant::now() } else { heard };
            let why = match answer.flatten() {
                Some(Handover { left: 0, .. }) => return Ok(()),
                Some(Handover { problem: Some(problem), .. }) => problem,
                _ if heard.elapsed() > GIVEN_UP => "it does not answer any more".to_owned(),
                None if answers && last.1.elapsed() > START_TIME => {
                    "it runs, but does not get the cluster's writes. Stop it, and try again"
                        .to_owned()
                }
                now if now != last.0 => {
                    last = (now, Instant::now());
                    continue;
                }
                _ if last.1.elapsed() > STALL_TIME => "nothing moves. See `aspen top`".to_owned(),
                _ => {
                    sleep(LOOK).await;
                    continue;
                }
            };
            let why = self.reach.names().apply(&why);
            return Err(refusal(&format!("{name} cannot hand over its data: {why}. {FORCE}")));
        }
    }

    /// Renews the rows of the members that leave. Returns why it has stopped.
    async fn keep_marked(&self, members: &[ClusterMember], asked: &Mutex<Instant>) -> ApiError {
        let mark = |member: &ClusterMember| {
            let lifetime = Lifetime::Ttl { ttl_ms: MARK.0.as_millis() as u64 };
            let key = LEAVING.key(&Hex(node_id(member).0)).ok()?;
            Some(WriteOperation::Set { key, value: bytes::Bytes::new(), lifetime })
        };
        while lock(asked).elapsed() <= GIVEN_UP {
            match self.node.store().write(members.iter().filter_map(mark).collect()).await {
                Ok(_) => sleep(MARK.1).await,
                Err(error) if error.code.is_unavailable() => sleep(LOOK).await,
                Err(error) => return error,
            }
        }
        refusal("the removal was given up")
    }

    /// Ends the handover of members. If that fails, their rows expire.
    pub(super) async fn unmark(&self, members: &[ClusterMember]) {
        let rows = members.iter().filter_map(|member| LEAVING.delete(&Hex(node_id(member).0)).ok());
        if !members.is_empty() {
            let _ = timeout(REQUEST_WAIT, self.node.store().write(rows.collect())).await;
        }
    }
}
