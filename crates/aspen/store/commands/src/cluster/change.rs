//! The `aspen cluster` subcommands that change the membership. They can preview a change, and repeat the
//! request while members hand over their data. They report a completed change even if its reply was lost.
//!
//! The cluster decides whether a change is safe.

use std::time::{Duration, Instant};

use aspen_api::agents::{Agent, RemoveAgent};
use aspen_api::cluster::{
    AddLearner, ChangeMembership, ClusterMember, ClusterStateResult, ExpungeNode, MembersResult,
    Ping, PromoteLearner, RemoveMember,
};
use aspen_api::status::GetHandover;
use aspen_api::{ApiError, ErrorCode, MemberId, Request};
use aspen_client::Client;
use aspen_command::members::{explain, find, known_members, member};
use aspen_command::{Exit, Failure, Outcome};
use clap::Args;
use net_commands::input::confirm;
use net_commands::{Printer, aborted_by_signal, say};
use net_console::Countdown;
use net_health::{Fault, Names, Status, Verdict};
use net_types::PeerAddr;
use tokio::time::{sleep, timeout};

use super::status::{changed, listed};
use super::verdict;

/// Time for a new leader to finish a change that the last leader began.
const FINISH_TIME: Duration = Duration::from_secs(3);
/// Time between two checks whether it has.
const FINISH_PAUSE: Duration = Duration::from_millis(200);
/// Time for the cluster to elect a leader, and to give a free vote to an invited learner.
const REFILL_TIME: Duration = Duration::from_secs(8);
/// Time for a member to give a sign of life.
const SIGN_OF_LIFE: Duration = Duration::from_secs(1);
/// Fewest voters of which one can fail.
const SAFE_VOTERS: usize = 3;
/// What `expunge` leaves to do.
const KEY_STAYS: &str = "tokens that this node's key signs stay valid. If others may have its disk, run \
                         `aspen cluster remove NAME --stolen`";

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct LeaveOptions {
    /// Do not wait for a handover, and accept a loss of data or of the majority. Lists the loss first.
    #[arg(long)]
    force: bool,
    /// Do not ask before a loss.
    #[arg(long, short)]
    yes: bool,
    /// Show the new members without changing anything.
    #[arg(long)]
    dry_run: bool,
}

/// Changes the members that it has found.
pub(super) struct Changer<'c> {
    client: &'c Client,
    printer: &'c Printer,
    before: MembersResult,
    is_verbose: bool,
    hides_progress: bool,
}

fn role(nodes: &[ClusterMember], id: MemberId) -> Option<bool> {
    nodes.iter().find(|node| node.node_id == id).map(|node| node.is_voter)
}

fn voters(state: &ClusterStateResult) -> usize {
    state.nodes.iter().filter(|node| node.is_voter).count()
}

impl<'c> Changer<'c> {
    pub(super) async fn new(
        client: &'c Client,
        printer: &'c Printer,
        is_verbose: bool,
        hides_progress: bool,
    ) -> Result<Self, Failure> {
        Ok(Self {
            client,
            printer,
            before: known_members(client).await?,
            is_verbose,
            hides_progress,
        })
    }

    pub(super) async fn add(&self, node_id: MemberId, addr: PeerAddr) -> Result<Outcome, Failure> {
        self.make(AddLearner { node_id, addr }, |nodes| role(nodes, node_id).is_some()).await
    }

    pub(super) async fn promote(
        &self,
        learner: &str,
        old: Option<&str>,
        is_force: bool,
    ) -> Result<Outcome, Failure> {
        let learner_id = find(&self.before, learner)?;
        let replace_node = old.map(|old| find(&self.before, old)).transpose()?;
        let is_made = |nodes: &[ClusterMember]| {
            role(nodes, learner_id) == Some(true)
                && replace_node.is_none_or(|old| role(nodes, old) != Some(true))
        };
        self.make(PromoteLearner { learner_id, replace_node, is_force }, is_made).await
    }

    pub(super) async fn set_voters(
        &self,
        names: &[String],
        options: LeaveOptions,
    ) -> Result<Outcome, Failure> {
        let members = names.iter().map(|name| Ok(member(&self.before, name)?.node_id));
        let members: Vec<MemberId> = members.collect::<Result<_, Failure>>()?;
        let mut after = self.before.state.clone();
        after.nodes.retain(|node| node.is_learner || members.contains(&node.node_id));
        for node in &mut after.nodes {
            node.is_voter = members.contains(&node.node_id);
            node.is_learner = !node.is_voter;
        }
        if let Some(shown) = self.prepare(&after, options).await? {
            return Ok(shown);
        }
        let request = ChangeMembership { members: members.clone(), accepts_loss: options.force };
        let is_made = |nodes: &[ClusterMember]| {
            nodes.iter().all(|node| node.is_voter == members.contains(&node.node_id))
        };
        self.make(request, is_made).await
    }

    pub(super) async fn remove(
        &self,
        name: &str,
        options: LeaveOptions,
    ) -> Result<Outcome, Failure> {
        let node_id = self.leaver(name, options)?;
        if let Some(shown) = self.prepare(&self.without(node_id), options).await? {
            return Ok(shown);
        }
        let request = RemoveMember { node_id, accepts_loss: options.force };
        self.make(request, |nodes| role(nodes, node_id).is_none()).await
    }

    /// Removes one of the `agents`. A thief hands nothing over, so a stolen agent leaves as by force.
    pub(super) async fn remove_agent(
        mut self,
        (agents, node_id): (&[Agent], MemberId),
        (options, is_stolen): (LeaveOptions, bool),
    ) -> Result<Outcome, Failure> {
        let options = LeaveOptions { force: options.force || is_stolen, ..options };
        self.before = self.before.with_agents(agents);
        let after = self.without(node_id);
        if let Some(shown) = self.prepare(&after, options).await? {
            return Ok(shown);
        }
        match self.send(RemoveAgent { node_id, accepts_loss: options.force }).await? {
            // The agent was listed a moment ago, so an earlier attempt has removed it.
            Err(error) if error.code != ErrorCode::NotFound => Err(error.into()),
            Ok(_) | Err(_) => Ok(changed(&after, &self.before.machines, self.is_verbose).and_note(
                &format!("{} has left, and may be switched off", self.before.name(node_id)),
            )),
        }
    }

    pub(super) async fn expunge(
        &self,
        name: &str,
        options: LeaveOptions,
    ) -> Result<Outcome, Failure> {
        let node_id = self.leaver(name, options)?;
        // A slip of the hand cannot be undone. The cluster refuses to expunge its leader in any case.
        if let Some(found) =
            member(&self.before, name).ok().filter(|it| !it.is_leader && !options.force)
            && matches!(
                timeout(SIGN_OF_LIFE, self.client.send_to(&found.addr, Ping {})).await,
                Ok(Ok(_))
            )
        {
            let message = format!(
                "not changed: {0} answers, and once it is expunged it cannot come back without an empty data \
                 folder. Run `aspen cluster remove {0}`, or add --force to do it anyway",
                self.before.name(node_id)
            );
            return Err(Failure { exit: Exit::Failed, code: "CONFLICT", message });
        }
        if let Some(shown) = self.prepare(&self.without(node_id), options).await? {
            return Ok(shown);
        }
        let request = ExpungeNode { node_id, accepts_loss: options.force };
        Ok(self.make(request, |nodes| role(nodes, node_id).is_none()).await?.and_note(KEY_STAYS))
    }

    /// As [`Self::prepare`], for a member that leaves without a handover.
    pub(super) async fn prepare_loss(
        &self,
        member: Option<MemberId>,
        options: LeaveOptions,
    ) -> Result<Option<Outcome>, Failure> {
        let after = member.map_or_else(|| self.before.state.clone(), |id| self.without(id));
        self.prepare(&after, LeaveOptions { force: true, ..options }).await
    }

    /// The cluster judges a number that is unknown here: it may be that of a former member.
    fn leaver(&self, name: &str, options: LeaveOptions) -> Result<MemberId, Failure> {
        if options.dry_run {
            Ok(member(&self.before, name)?.node_id)
        } else {
            find(&self.before, name)
        }
    }

    fn without(&self, id: MemberId) -> ClusterStateResult {
        let mut after = self.before.state.clone();
        after.nodes.retain(|node| node.node_id != id);
        after
    }

    fn leaving(&self, after: &ClusterStateResult) -> Vec<MemberId> {
        let ids = self.before.state.nodes.iter().map(|node| node.node_id);
        ids.filter(|id| role(&after.nodes, *id).is_none()).collect()
    }

    /// Lists what a forced change would lose, and asks. Returns the outcome of a dry run.
    async fn prepare(
        &self,
        after: &ClusterStateResult,
        options: LeaveOptions,
    ) -> Result<Option<Outcome>, Failure> {
        let leaving = self.leaving(after);
        if options.force && !leaving.is_empty() {
            let verdict = verdict::ask(self.client, (&leaving, true), self.printer).await;
            // Force is for the times when little works.
            let verdict = verdict.unwrap_or_else(|failure| {
                let text = format!("cannot tell what would be lost: {}", failure.message);
                let fault = Fault::new(Status::Unknown, "health", text);
                Verdict::new(Vec::new(), vec![fault], &Names::default())
            });
            for fault in &verdict.faults {
                let more = if fault.count > fault.names.len() as u64 { "\n  ..." } else { "" };
                let names: String = fault.names.iter().flat_map(|name| ["\n  ", name]).collect();
                self.printer.warn(&format!("{}{names}{more}", fault.text));
            }
            if verdict.status > Status::Degraded && !options.yes && !options.dry_run {
                if self.printer.is_json() {
                    return Err(Failure::usage(format!(
                        "{}. Pass --yes to confirm",
                        verdict.lines().join("; ")
                    )));
                }
                confirm("Accept this loss?")?;
            }
        }
        Ok(options.dry_run.then(|| {
            let mut outcome = listed(after, &self.before.machines, self.is_verbose);
            outcome.json["status"] = "dry_run".into();
            outcome.with_note("nothing was changed; these would be the members")
        }))
    }

    /// Has the leader change the members. `is_made` tells by the members whether the change has been made.
    async fn make<R: Request<Reply = ClusterStateResult> + Clone>(
        &self,
        request: R,
        is_made: impl Fn(&[ClusterMember]) -> bool,
    ) -> Result<Outcome, Failure> {
        let error = match self.send(request).await? {
            Ok(state) => return Ok(self.done(&state).await),
            Err(error) => error,
        };
        // A leader can be lost after the change and before its answer. The request then times out, or the next
        // leader refuses its repetition.
        let before = &self.before.state.nodes;
        let may_be_made = error.code == ErrorCode::Timeout
            || matches!(error.code, ErrorCode::Conflict | ErrorCode::NotFound) && !is_made(before);
        let roles = |nodes: &[ClusterMember]| -> Vec<_> {
            nodes.iter().map(|node| (node.node_id, node.is_voter)).collect()
        };
        let until = Instant::now() + FINISH_TIME;
        while may_be_made && Instant::now() < until {
            match self.current_members().await {
                Some(now) if is_made(&now.state.nodes) => {
                    let outcome = self.done(&now.state).await;
                    return Ok(outcome.and_note("the answer was lost, but the change was made"));
                }
                Some(now) if roles(before) == roles(&now.state.nodes) => break,
                Some(_) | None => sleep(FINISH_PAUSE).await,
            }
        }
        Err(explain(&self.before, error.into()))
    }

    /// Returns the answer of the cluster, or fails after Ctrl-C.
    async fn send<R: Request + Clone>(
        &self,
        request: R,
    ) -> Result<Result<R::Reply, ApiError>, Failure> {
        tokio::select! {
            sent = self.repeat(request) => Ok(sent),
            Err(stopped) = aborted_by_signal() => {
                say("if the members have not changed yet, they stay as they are. See: aspen cluster status");
                Err(stopped)
            }
        }
    }

    /// Repeats a request while members hand over their data.
    async fn repeat<R: Request + Clone>(&self, request: R) -> Result<R::Reply, ApiError> {
        let mut bar = None;
        loop {
            match self.client.send(request.clone()).await {
                Err(error) if error.code == ErrorCode::HandingOver => {}
                sent => return sent,
            }
            let bar = bar.get_or_insert_with(|| Countdown::new(self.hides_progress));
            if let Ok(Ok(now)) = timeout(SIGN_OF_LIFE, self.client.send(GetHandover {})).await {
                let text = match now.left {
                    0 => "checking all copies".to_owned(),
                    left => format!(
                        "{left} logs, files and daemons ({}) to hand over",
                        net_console::size(now.bytes)
                    ),
                };
                bar.set(now.left, text);
            }
        }
    }

    /// The members, if a node that is in touch with the leader names them soon.
    async fn current_members(&self) -> Option<MembersResult> {
        let told = timeout(FINISH_TIME, known_members(self.client)).await.ok()?.ok()?;
        (told.age_ms == 0).then_some(told)
    }

    /// The members once a learner has taken the vote of a member that has left, if the cluster does that soon.
    async fn refilled(&self, state: &ClusterStateResult) -> Option<ClusterStateResult> {
        let left = self.leaving(state);
        let may_refill =
            !left.is_empty() && voters(state) < SAFE_VOTERS && state.nodes.len() >= SAFE_VOTERS;
        let until = Instant::now() + REFILL_TIME;
        while may_refill && Instant::now() < until {
            match self.current_members().await.map(|now| now.state) {
                Some(now) if voters(&now) >= SAFE_VOTERS && self.leaving(&now) == left => {
                    return Some(now);
                }
                _ => sleep(FINISH_PAUSE).await,
            }
        }
        None
    }

    async fn done(&self, state: &ClusterStateResult) -> Outcome {
        let refilled = self.refilled(state).await;
        let state = refilled.as_ref().unwrap_or(state);
        let is_new = |node: &ClusterMember| role(&self.before.state.nodes, node.node_id).is_none();
        let mut machines = self.before.machines.clone();
        if let Some(new) = state.nodes.iter().find(|node| is_new(node)) {
            // The next command may use the name, which the new member tells a moment after it has joined.
            let until = Instant::now() + FINISH_TIME;
            while let Some(now) = self.current_members().await {
                let is_named = now.machine(new.node_id).is_some();
                machines = now.machines;
                if is_named || Instant::now() > until {
                    break;
                }
                sleep(FINISH_PAUSE / 4).await;
            }
        }
        machines.retain(|machine| role(&state.nodes, machine.node_id).is_some());
        let mut outcome = changed(state, &machines, self.is_verbose);
        let left = self.leaving(state);
        for id in &left {
            outcome = outcome
                .and_note(&format!("{} has left, and may be switched off", self.before.name(*id)));
        }
        if !left.is_empty() && voters(state) < SAFE_VOTERS {
            let text = format!(
                "warning: while it has fewer than {SAFE_VOTERS} voters, the loss of one stops the cluster"
            );
            outcome = outcome.and_note(&text);
        }
        outcome
    }
}
