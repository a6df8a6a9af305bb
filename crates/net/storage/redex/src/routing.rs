//! Finds the replicas and the leader of a log, and retries requests until they reach the leader.
//!
//! Invariants:
//! - An append is retried with the same id until its outcome is known or it times out.
//! - Cached locations are only hints for where to ask first.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::iter;
use net_node::NodeId;
use net_types::lock;
use tokio::time::{Instant, timeout};

use crate::logs::{PARALLEL_REQUESTS, SEARCH_TIME};
use crate::names::NAMES;
use crate::protocol::{Append, Inspect, LogSummary, LogsResult, QUOTA_FULL, ReplicaReport, Trim};
use crate::{Appended, Logs, LogsError, gateway};

/// Time that replicas have to say why a request has failed.
const EXPLAIN_TIME: Duration = Duration::from_secs(1);
/// Time after its start in which a node may not have heard of all others.
const SETTLE_TIME: Duration = Duration::from_millis(1_500);
/// Time that others have to answer once a replica is found: one that knows a leader, and one that may be stale.
const STRAGGLER_WAIT: (Duration, Duration) =
    (Duration::from_millis(30), Duration::from_millis(500));
/// Time after which a log whose replicas do not lead is searched again.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
/// First wait before something is tried again, and the longest.
const BACKOFF_RANGE: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));
/// Maximum number of logs whose replicas are remembered.
const MAX_KNOWN: usize = 1_024;

/// Cached information about a log.
#[derive(Clone)]
pub(crate) struct CachedRoute {
    pub(crate) members: Vec<NodeId>,
    pub(crate) leader: Option<NodeId>,
}

impl CachedRoute {
    /// The replicas, the leader first if it is known.
    pub(crate) fn candidates(&self) -> Vec<NodeId> {
        let others = self.members.iter().filter(|member| Some(**member) != self.leader);
        self.leader.iter().chain(others).copied().collect()
    }
}

/// A request that only the leader serves.
pub(crate) enum ToLeader {
    Append(Append),
    Trim(Trim),
    End,
}

/// A replica as its node describes it.
pub(crate) type Seen = (LogSummary, ReplicaReport);

/// Orders logs of one name, and replicas of one log: the greatest counts.
fn weight((log, _): &Seen) -> impl Ord + use<> {
    let manifest = &log.manifest;
    let age = (manifest.created_ms, manifest.id.clone());
    (Reverse(age), log.rank())
}

/// The error for a log that exists, or may exist, on nodes that cannot be reached.
pub(crate) fn away(name: &str) -> LogsError {
    LogsError::Unreachable(format!(
        "no node that stores the log {name:?} can be reached. Start its nodes, check the network, or see \
         `aspen mesh health` on them"
    ))
}

/// Waits that grow, until the time is over.
pub(crate) struct Retry {
    until: Instant,
    backoff: net_types::Backoff,
}

impl Retry {
    pub(crate) fn new(time: Duration) -> Self {
        Self { until: Instant::now() + time, backoff: net_types::Backoff::new(BACKOFF_RANGE) }
    }

    /// Waits a little; false if the time is over.
    pub(crate) async fn wait(&mut self) -> bool {
        let pause = self.backoff.pause();
        if Instant::now() + pause > self.until {
            return false;
        }
        tokio::time::sleep(pause).await;
        true
    }
}

impl Logs {
    pub(crate) fn note(&self, id: &str, found: CachedRoute) {
        let mut known = lock(&self.known);
        if known.len() >= MAX_KNOWN && !known.contains_key(id) {
            known.pop_first();
        }
        known.insert(id.to_owned(), found);
    }

    /// Finds a log. Nodes that have just started may not know all others: they search again for a while.
    pub(crate) async fn search(&self, wanted: &Inspect) -> LogsResult<Seen> {
        loop {
            let found = self.search_once(wanted).await;
            let is_settled = self.started.elapsed() > SETTLE_TIME || self.node.peers().is_empty();
            if is_settled || !matches!(found, Err(LogsError::NotFound { .. })) {
                return found;
            }
            tokio::time::sleep(BACKOFF_RANGE.1).await;
        }
    }

    /// Asks all nodes that store logs, the likeliest first, until one has the log.
    async fn search_once(&self, wanted: &Inspect) -> LogsResult<Seen> {
        let mut max_wait = Retry::new(SEARCH_TIME);
        let nodes = loop {
            let nodes = self.storage_nodes(&wanted.log);
            if !nodes.is_empty() {
                break nodes;
            }
            if !max_wait.wait().await {
                return Err(LogsError::TooFewNodes { have: 0, need: 1 });
            }
        };
        let name = &wanted.log;
        match self.inspect_any(wanted, nodes).await {
            (Some(found), _) => Ok(found),
            (None, silent) if silent.is_empty() => Err(LogsError::NotFound { name: name.clone() }),
            (None, silent) => {
                let silent = silent.into_iter().collect::<Vec<_>>().join(", ");
                Err(LogsError::Unreachable(format!(
                    "cannot find the log {name:?}: these nodes do not answer: {silent}"
                )))
            }
        }
    }

    /// Asks nodes for a log until one has it, and a little longer. Returns those that do not answer, too.
    async fn inspect_any(
        &self,
        wanted: &Inspect,
        nodes: Vec<NodeId>,
    ) -> (Option<Seen>, BTreeSet<String>) {
        let mut silent = BTreeSet::new();
        let mut found = None::<Seen>;
        let inspect = |node: NodeId| async move { (node, self.inspect(node, wanted).await) };
        let mut answers =
            std::pin::pin!(iter(nodes).map(inspect).buffer_unordered(PARALLEL_REQUESTS));
        loop {
            let next = match &found {
                None => answers.next().await,
                // Others may know more of it.
                Some((log, _)) => {
                    let time =
                        if log.leader.is_some() { STRAGGLER_WAIT.0 } else { STRAGGLER_WAIT.1 };
                    timeout(time, answers.next()).await.unwrap_or_default()
                }
            };
            match next {
                None => return (found, silent),
                Some((_, Ok(Some(log)))) => {
                    if found.as_ref().is_none_or(|found| weight(&log) > weight(found)) {
                        found = Some(log);
                    }
                }
                Some((_, Ok(None))) => {}
                Some((node, Err(_))) => {
                    silent.insert(node.to_string());
                }
            }
        }
    }

    /// The replica of a log that knows most. [`LogsError::NotFound`] only means that no node which can be
    /// reached has one.
    pub(crate) async fn find(&self, name: &str, id: &str) -> LogsResult<Seen> {
        let wanted = Inspect { log: name.to_owned(), log_id: id.to_owned() };
        let (log, replica) = match self.inspect_any(&wanted, self.hints(id)).await.0 {
            Some(found) if found.0.leader.is_some() => found,
            // A machine that was replaced may be back, and know nothing of that.
            Some(hinted) => match self.search_once(&wanted).await {
                Ok(found) if weight(&found) > weight(&hinted) => found,
                Ok(_) | Err(_) => hinted,
            },
            None => self.search_listed(&wanted, id).await?,
        };
        let members = log.manifest.members().collect();
        let leader = log.leader.map(NodeId);
        self.note(id, CachedRoute { members, leader });
        Ok((log, replica))
    }

    /// The same, but the log counts as missing only if the list of names says so.
    pub(crate) async fn see(&self, name: &str, id: &str) -> LogsResult<Seen> {
        match self.find(name, id).await {
            Err(LogsError::NotFound { .. }) => Err(self.explain(name, id).await),
            found => found,
        }
    }

    /// Searches a log, also for a while if it is listed and no node has it: others may be creating it.
    async fn search_listed(&self, wanted: &Inspect, id: &str) -> LogsResult<Seen> {
        let mut max_wait = Retry::new(SEARCH_TIME);
        loop {
            let error = match self.search(wanted).await {
                Ok(found) => return Ok(found),
                Err(error) => error,
            };
            let is_new = matches!(error, LogsError::NotFound { .. }) && self.name_of(id).is_some();
            if !is_new || !max_wait.wait().await {
                return Err(error);
            }
        }
    }

    /// Says why no node has a log: it was removed, another log has its name, or its nodes are away. The future
    /// is boxed because the list of names is itself a log that must be found.
    fn explain<'a>(&'a self, name: &'a str, id: &'a str) -> BoxFuture<'a, LogsError> {
        Box::pin(async move {
            if name == NAMES {
                return away(name);
            }
            match self.resolve(name).await {
                Ok(listed) if listed == id => away(name),
                Ok(_) => LogsError::Replaced { name: name.to_owned() },
                Err(error) => error,
            }
        })
    }

    /// What is known of a log, which is searched if that is nothing.
    pub(crate) async fn locate(&self, name: &str, id: &str) -> LogsResult<CachedRoute> {
        let known = || lock(&self.known).get(id).cloned();
        if let Some(known) = known() {
            return Ok(known);
        }
        let (log, _) = self.see(name, id).await?;
        let members = log.manifest.members().collect();
        Ok(known().unwrap_or(CachedRoute { members, leader: None }))
    }

    /// Forgets what is known of a log, so that the next use looks for it again.
    pub(crate) fn forget(&self, id: &str) {
        lock(&self.known).remove(id);
    }

    fn note_leader(&self, id: &str, leader: Option<NodeId>) {
        if let Some(known) = lock(&self.known).get_mut(id) {
            // It may be a new member.
            known.leader = leader;
        }
    }

    /// Asks a replica, which must lead the log.
    async fn ask_leader(
        &self,
        member: NodeId,
        id: &str,
        request: &ToLeader,
    ) -> LogsResult<Appended> {
        match request {
            ToLeader::Append(append) => match self.store() {
                Some(store) if member == self.node.node_id() => {
                    gateway::append_here(&store, self, append.clone()).await
                }
                Some(_) | None => self.ask_replica(member, "append", append).await,
            },
            ToLeader::Trim(trim) => {
                let first = self.ask_replica(member, "trim", trim).await?;
                Ok(Appended { first, next: first, is_repeat: false })
            }
            ToLeader::End => {
                self.ask_replica::<_, ()>(member, "end", &id).await?;
                Ok(Appended { first: 0, next: 0, is_repeat: false })
            }
        }
    }

    /// Says why no replica has confirmed a request.
    async fn explain_timeout(&self, name: &str, id: &str, members: &[NodeId]) -> LogsError {
        let wanted = Inspect { log: name.to_owned(), log_id: id.to_owned() };
        let inspect = |member: &NodeId| timeout(EXPLAIN_TIME, self.inspect(*member, &wanted));
        let seen = join_all(members.iter().map(inspect)).await;
        let mut replicas = seen.into_iter().filter_map(|seen| Some(seen.ok()?.ok()??.1));
        LogsError::Timeout(match replicas.find(|replica| replica.role == QUOTA_FULL) {
            Some(full) => format!(
                "the quota of the log {name:?} is full on node {}, so too few replicas take events. Drop events \
                 with `log trim`, or enlarge that disk",
                NodeId(full.node)
            ),
            None => format!("no replica leads the log {name:?} yet"),
        })
    }

    /// Asks the leader of a log, which may change meanwhile.
    pub(crate) async fn lead(
        &self,
        name: &str,
        id: &str,
        mut request: ToLeader,
    ) -> LogsResult<Appended> {
        let started = Instant::now();
        let mut max_wait = Retry::new(self.max_wait);
        let mut searched = started;
        let mut named = None;
        loop {
            let known = self.locate(name, id).await?;
            let mut last = None;
            let mut answers = 0;
            let told = named.take();
            for member in known.candidates() {
                if Some(member) != told && !self.is_present(member) {
                    last = last.or_else(|| Some(away(name)));
                    continue;
                }
                if let ToLeader::Append(append) = &mut request {
                    append.age_ms =
                        u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
                }
                match self.ask_leader(member, id, &request).await {
                    Ok(answer) => {
                        self.note_leader(id, Some(member));
                        return Ok(answer);
                    }
                    Err(LogsError::NotLeader { leader: None }) => answers += 1,
                    Err(LogsError::NotLeader { leader: Some(leader) }) => {
                        named = Some(NodeId(leader));
                        self.note_leader(id, named);
                        // The leader may just have said why it takes nothing.
                        let fault = last.filter(|error| matches!(error, LogsError::Storage(_)));
                        last = fault.or(Some(LogsError::NotLeader { leader: Some(leader) }));
                        break;
                    }
                    Err(error @ LogsError::NotFound { .. }) => {
                        self.forget(id);
                        last = Some(error);
                    }
                    // Another replica may have free space.
                    Err(LogsError::DiskFull) if known.members.len() > 1 => {
                        last = Some(LogsError::DiskFull);
                    }
                    Err(error) if error.is_transient() => last = Some(error),
                    Err(error) => return Err(error),
                }
            }
            if (answers == 0 && named.is_none()) || searched.elapsed() > SEARCH_INTERVAL {
                // Other nodes may have taken the log.
                self.forget(id);
                searched = Instant::now();
            }
            // The only replica will not change its mind about its disk.
            let is_hopeless =
                known.members.len() == 1 && matches!(last, Some(LogsError::Storage(_)));
            if is_hopeless || !max_wait.wait().await {
                self.forget(id);
                let all = known.members.len();
                let need = known.members.len() / 2 + 1;
                return Err(match last {
                    _ if answers > 0 && answers < need => LogsError::UnderReplicated {
                        name: name.to_owned(),
                        have: answers,
                        need,
                        all,
                    },
                    Some(LogsError::Unreachable(_)) if answers > 0 => {
                        LogsError::Unreachable(format!(
                            "no replica leads the log {name:?}, and some are offline. See them with: \
                             aspen log show {name}"
                        ))
                    }
                    Some(LogsError::NotLeader { .. }) | None => {
                        self.explain_timeout(name, id, &known.members).await
                    }
                    Some(LogsError::NotFound { .. }) => self.explain(name, id).await,
                    Some(error) => error,
                });
            }
        }
    }

    pub(crate) async fn append(&self, append: Append) -> LogsResult<Appended> {
        let _permit = self.permits.acquire().await.map_err(|_| LogsError::Stopping)?;
        let Some(gate) = &self.gate else {
            let name = append.log.clone();
            let id = append.log_id.clone();
            let append = ToLeader::Append(Append { is_routed: false, ..append });
            return self.lead(&name, &id, append).await;
        };
        // The node may start again meanwhile; it knows by the id what it has appended already.
        let started = Instant::now();
        let mut max_wait = Retry::new(self.max_wait);
        let mut append = Append { is_routed: true, ..append };
        loop {
            append.age_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
            match self.ask_gate(gate, "append", &append).await {
                Err(LogsError::Unreachable(_) | LogsError::Stopping) if max_wait.wait().await => {}
                answer => return answer,
            }
        }
    }
}
