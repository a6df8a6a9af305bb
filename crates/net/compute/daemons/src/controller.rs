//! The controller of one daemon: assigns its host and standbys, and drives its moves.
//!
//! The controller keeps one long-poll call open to each assigned node. The node replies when its role changes.
//! So the controller notices a failure at once, and a healthy daemon sends nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{AbortHandle, Abortable, BoxFuture, abortable};
use futures_util::stream::FuturesUnordered;
use net_redex::Event;
use net_types::{Backoff, lock};
use tokio::time::Instant;

use crate::chain::Chain;
use crate::history::History;
use crate::journal::{self, open_history};
use crate::operator;
use crate::placement::{Offence, candidates};
use crate::plan::{Assignee, Need, need};
use crate::protocol::{Assign, Assignment, DaemonInfo};
use crate::record::{DaemonCommand, Spec};
use crate::replicas;
use crate::status::info;
use crate::supervisor::{Mesh, Seen};
use crate::world::{Fault, Follow, Journal};

/// Time until a node is asked again that does nothing for the daemon, and until a host is looked for again.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Maximum pause between two searches for a host.
const MAX_SEARCH_BACKOFF: Duration = Duration::from_secs(5);

/// Maximum time without a look.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(3_600);
const NO_ELIGIBLE_NODE: &str = "no other node can run it";

/// The answer of a node, and the number of the call.
type NodeReply = (u64, u64, Result<Assignment, Fault>);

/// Arranges the host, the standbys and the moves of one daemon.
pub(crate) struct Controller<'a, M: Mesh> {
    mesh: &'a M,
    name: &'a str,
    seen: &'a Seen,
    history: History,
    chain: Chain,
    /// Number of the next event of the history.
    next: u64,
    tail: <M::Log as Journal>::Tail,
    /// The nodes that look after the daemon, or are to.
    nodes: BTreeMap<u64, Assignee>,
    calls: FuturesUnordered<Abortable<BoxFuture<'static, NodeReply>>>,
    /// Cancels the open call to each node. A node stands by for as long as its call is open.
    cancels: BTreeMap<u64, AbortHandle>,
    /// Number of the last call.
    last_call: u64,
    /// Searches for a host that found none, and when the next one may be.
    searches: u32,
    search_at: Instant,
    /// Why the last search found no host.
    fault: Option<String>,
    replicas: replicas::State,
}

impl<'a, M: Mesh> Controller<'a, M> {
    pub(crate) async fn open(mesh: &'a M, name: &'a str, seen: &'a Seen) -> Result<Self, Fault> {
        let log = mesh.open(&journal::name(name)).await?;
        let (history, chain, next) = open_history(&log, mesh.seed(name)).await?;
        Ok(Self {
            mesh,
            name,
            seen,
            history,
            chain,
            next,
            tail: log.follow(next),
            nodes: BTreeMap::new(),
            calls: FuturesUnordered::new(),
            cancels: BTreeMap::new(),
            last_call: 0,
            searches: 0,
            search_at: Instant::now(),
            fault: None,
            replicas: replicas::State::default(),
        })
    }

    /// Cares for the daemon until its history cannot be read.
    pub(crate) async fn run(&mut self) -> Result<(), Fault> {
        self.mesh.reconciler().current_conditions().await;
        let mut conditions = self.mesh.reconciler().watch_conditions();
        loop {
            let again = self.reconcile().await?;
            // What is kept for a host is not needed here.
            self.history.steps.clear();
            self.history.last.outputs.clear();
            self.show();
            let dismissed = self.cancels.extract_if(.., |node, _| !self.nodes.contains_key(node));
            dismissed.for_each(|(_, call)| call.abort());
            tokio::select! {
                events = self.tail.next() => for Event { seq: at, data, .. } in events? {
                    if let Some(record) = self.chain.take(&data).filter(|_| at >= self.next) {
                        self.history.apply(at, record);
                    }
                    self.next = self.next.max(at + 1);
                },
                Some(heard) = self.calls.next() => if let Ok(heard) = heard {
                    self.on_reply(heard);
                },
                _ = conditions.changed() => {}
                () = tokio::time::sleep_until(again) => {}
            }
        }
    }

    /// Does what the daemon needs now. Returns when to look again at the latest.
    async fn reconcile(&mut self) -> Result<Instant, Fault> {
        let now = Instant::now();
        let mut again = now + MAX_CHECK_INTERVAL;
        if let Some(at) = self.replicas.reconcile(self.mesh, self.name, &self.history) {
            again = again.min(at);
        }
        let Some(spec) = self.history.spec.clone().filter(|spec| spec.is_running) else {
            self.nodes.clear();
            return Ok(again);
        };
        self.forget_broken(now);
        let conditions = self.mesh.reconciler().conditions();
        let found = need(&self.history, &self.nodes, &conditions, now);
        self.nodes.retain(|node, _| found.keeps.contains_key(node));
        for (node, is_standby) in found.keeps {
            if !self.nodes.contains_key(&node) {
                self.call(node, Assign { is_standby, ..Assign::default() }, Duration::ZERO);
            }
        }
        again = found.look_at.map_or(again, |at| again.min(at));
        let Some(need) = found.need else {
            self.searches = 0;
            return Ok(again);
        };
        if now >= self.search_at {
            self.fault = self.meet(need, &spec).await?.err();
            self.searches = if self.fault.is_none() { 0 } else { self.searches + 1 };
            let pause =
                Backoff::new((RETRY_DELAY, MAX_SEARCH_BACKOFF)).after(self.searches).pause();
            self.search_at = Instant::now() + pause;
        }
        Ok(again.min(self.search_at))
    }

    /// Asks nodes no more, for a while, that were to be the host and are not.
    fn forget_broken(&mut self, now: Instant) {
        let host = self.history.host;
        if let Some(host) = host.and_then(|host| self.nodes.get_mut(&host)) {
            host.become_host();
        }
        let is_broken = |(node, nearby): &(&u64, &mut Assignee)| {
            Some(**node) != host && nearby.is_takeover_overdue(now)
        };
        let broken = self.nodes.extract_if(.., |node, nearby| is_broken(&(node, nearby)));
        broken.for_each(|(node, _)| self.mesh.avoid(node, Offence::NoStart));
    }

    /// Does something about what is missing. Returns why that is impossible now.
    async fn meet(&mut self, need: Need, spec: &Spec) -> Result<Result<(), String>, Fault> {
        let (what, reason) = need.describe(|node| self.mesh.title(node));
        let Some(begun) = self.mesh.reconciler().begin(what, self.name, &reason) else {
            return Ok(Err("the mesh is frozen".to_owned()));
        };
        let done = match need {
            Need::Stay { target } => {
                self.mesh.avoid(target, Offence::NoTakeover);
                operator::ask(self.mesh, self.name, DaemonCommand::Stay {}).await.map(Ok)
            }
            Need::Away { host } => match self.eligible_nodes(spec, Some(host)).await.first() {
                Some(node) => {
                    operator::ask(self.mesh, self.name, DaemonCommand::move_to(*node, &reason))
                        .await
                        .map(Ok)
                }
                None => Ok(Err(NO_ELIGIBLE_NODE.to_owned())),
            },
            Need::Host { lost } => {
                // A node that answers has only refused this daemon.
                if let Some(node) = lost.filter(|node| !self.mesh.hears(*node)) {
                    self.mesh.avoid(node, Offence::Silent);
                }
                let eligible_nodes = self.eligible_nodes(spec, lost).await;
                Ok(self.ask(eligible_nodes, Some(self.history.incarnation)).await)
            }
            Need::Standby => {
                let mut eligible_nodes = self.eligible_nodes(spec, None).await;
                eligible_nodes.retain(|node| !self.nodes.contains_key(node));
                Ok(self.ask(eligible_nodes, None).await)
            }
        };
        let ended = match &done {
            Ok(done) => done.clone(),
            Err(fault) => Err(fault.to_string()),
        };
        begun.end(ended);
        done
    }

    /// Nodes other than `but` that can run the daemon, the best first: one that has the state ready, if there
    /// is one.
    async fn eligible_nodes(&mut self, spec: &Spec, but: Option<u64>) -> Vec<u64> {
        let mut eligible_nodes = candidates(self.mesh, self.name, spec, but).await;
        eligible_nodes.sort_by_key(|node| !self.nodes.get(node).is_some_and(Assignee::is_ready));
        if self.history.host.is_none() {
            // A pin outlasts a stop, and a move outlasts a host that has let go.
            let pinned = spec.last_move.as_ref().filter(|change| change.is_pinned);
            let chosen = spec.target.or(pinned.map(|change| change.to));
            eligible_nodes.sort_by_key(|node| Some(*node) != chosen || !self.mesh.hears(*node));
        }
        eligible_nodes
    }

    /// Has the first of these nodes that can look after the daemon do so: as its host if the incarnation of a
    /// host is `gone`, else beside it. Returns why none can.
    async fn ask(&mut self, eligible_nodes: Vec<u64>, gone: Option<u64>) -> Result<(), String> {
        let mut fault = NO_ELIGIBLE_NODE.to_owned();
        for node in eligible_nodes {
            let is_standby = gone.is_none();
            let attend =
                Assign { daemon: self.name.to_owned(), gone, is_standby, ..Assign::default() };
            match self.mesh.attend(node, attend).await {
                Ok(doing) => {
                    let known = Some(doing.clone());
                    self.call(
                        node,
                        Assign { known, is_standby, ..Assign::default() },
                        Duration::ZERO,
                    );
                    if let Some(nearby) = self.nodes.get_mut(&node) {
                        nearby.on_reply(doing);
                        if !is_standby {
                            nearby.promise(Instant::now());
                        }
                    }
                    return Ok(());
                }
                Err(error) => fault = format!("{}: {error}", self.mesh.title(node)),
            }
        }
        Err(fault)
    }

    /// Has a node look after the daemon from now on.
    fn call(&mut self, node: u64, attend: Assign, delay: Duration) {
        self.last_call += 1;
        let number = self.last_call;
        let is_standby = attend.is_standby;
        let attend = Assign { daemon: self.name.to_owned(), ..attend };
        let answer = self.mesh.attend(node, attend);
        let call: BoxFuture<'static, NodeReply> = Box::pin(async move {
            tokio::time::sleep(delay).await;
            (node, number, answer.await)
        });
        let (call, cancel) = abortable(call);
        self.calls.push(call);
        if let Some(earlier) = self.cancels.insert(node, cancel) {
            earlier.abort();
        }
        let nearby =
            self.nodes.entry(node).or_insert_with(|| Assignee::new(is_standby, Instant::now()));
        nearby.call = number;
    }

    fn on_reply(&mut self, (node, call, answer): NodeReply) {
        let Some(nearby) = self.nodes.get_mut(&node).filter(|nearby| nearby.call == call) else {
            return;
        };
        let is_standby = nearby.is_standby;
        let (known, delay) = match answer {
            Ok(doing) => {
                // A faulty node may answer at once.
                let is_same = nearby.doing.as_ref() == Some(&doing);
                nearby.on_reply(doing.clone());
                (Some(doing), if is_same { RETRY_DELAY } else { Duration::ZERO })
            }
            Err(fault) => {
                nearby.miss(fault.to_string(), !self.mesh.hears(node), Instant::now());
                (None, RETRY_DELAY)
            }
        };
        self.call(node, Assign { is_standby, known, ..Assign::default() }, delay);
    }

    /// Tells others what is known of the daemon.
    fn show(&self) {
        let Some(spec) = &self.history.spec else { return };
        let identity = self.chain.entity().to_string();
        let info = info(self.name, identity, spec, &self.history);
        let host = self.history.host.or_else(|| {
            // Until there is a host, the node that is to be it says how it is.
            self.nodes.iter().find(|(_, nearby)| !nearby.is_standby).map(|(node, _)| *node)
        });
        let nearby = host.and_then(|host| self.nodes.get(&host));
        let (phase, reason) = match nearby.and_then(|nearby| nearby.doing.clone()) {
            _ if !spec.is_running => ("stopped".to_owned(), self.history.stopped.clone()),
            Some(doing) => (doing.phase, doing.reason),
            None if nearby.is_some_and(Assignee::is_lost) => {
                ("unreachable".to_owned(), nearby.and_then(|nearby| nearby.fault.clone()))
            }
            None => ("starting".to_owned(), self.fault.clone()),
        };
        let standbys =
            self.nodes.iter().filter(|(_, nearby)| nearby.is_standby && nearby.is_ready());
        let standbys = standbys.map(|(node, _)| *node).collect();
        let mut seen = lock(&self.seen.daemons);
        let dropped_at = seen.get(self.name).and_then(|before| {
            if info.dropped > before.dropped { Some(Instant::now()) } else { before.dropped_at }
        });
        let shown = DaemonInfo { phase, reason, standbys, dropped_at, ..info };
        seen.insert(self.name.to_owned(), shown);
    }
}
