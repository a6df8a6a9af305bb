//! Asks other nodes which name list they follow, and joins that list if this node has none.
//!
//! A node without a list adopts the list of its peers, and never creates one. Nodes with different lists keep
//! them, and share no logs. Only an empty list is given up automatically.
//!
//! Invariant: a node never leaves a list that is reachable and open, whatever other nodes report.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use net_node::NodeId;
use net_types::lock;
use tokio::time::{Instant, timeout};

use crate::logs::{PARALLEL_REQUESTS, ask};
use crate::names::NAMES;
use crate::protocol::{Followed, LIST, LogsResult, STORAGE};
use crate::registry::{Home, NO_LIST, Registry};
use crate::store::Store;
use crate::{Logs, Manifest};

/// Time between two rounds, and while the node follows no list.
const ROUNDS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_millis(100));
/// Time that another node has to name its list.
const ANSWER_TIME: Duration = Duration::from_secs(1);
/// Times after which a node is asked again: one that follows the same list, and any other.
const POLL_INTERVAL: (Duration, Duration) = (Duration::from_secs(300), Duration::from_secs(1));
/// Minimum time between two repeated questions to nodes that follow the same list.
const POLL_SPACING: Duration = Duration::from_secs(30);
/// Time between two checks whether the list can be used. The first one leaves a new node time to find its
/// peers.
const CHECK_TIME: Duration = Duration::from_secs(3);
/// Time for a list to show that it is still in use, an election included.
const ALIVE_TIME: Duration = Duration::from_secs(4);
/// Maximum number of nodes that a fault names.
const MAX_NAMED: usize = 3;

/// The task that asks other nodes for their lists.
pub(crate) struct ListExchange {
    logs: Logs,
    registry: Arc<Registry>,
    /// When each node is asked next.
    due: BTreeMap<NodeId, Instant>,
    /// The nodes whose last answer was this node's list.
    agreeing: BTreeSet<NodeId>,
    /// The list that this node followed when it asked them.
    list: Option<String>,
    check_at: Instant,
}

impl Logs {
    /// Asks a node which list it follows.
    pub(crate) async fn list_of_node(&self, node: NodeId) -> LogsResult<Option<Followed>> {
        ask(&self.node.client(STORAGE).at(node).deadline(ANSWER_TIME), LIST, &()).await
    }

    /// Has a node without a list follow the list of a log that it is asked to hold. Otherwise its replica
    /// could not be opened if the sender, the only node that knows the list so far, failed next.
    pub(crate) async fn follow_list_of(&self, sender: NodeId, log: &Manifest) -> LogsResult<()> {
        let is_waiting = |it: &&Arc<Registry>| !it.has_store() && it.home().is_none();
        let Some(registry) = self.registry.as_ref().filter(is_waiting) else { return Ok(()) };
        // A sender that is just beginning the list follows none yet.
        match self.list_of_node(sender).await {
            Ok(Some(theirs)) if theirs.includes(&log.list) && is_waiting(&registry) => {
                registry.settle(theirs.home).await
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }
}

impl Followed {
    /// Whether this is the list with an id, or has taken its logs.
    pub(crate) fn includes(&self, list: &str) -> bool {
        self.home.id == list || self.merged.iter().any(|merged| merged == list)
    }
}

/// The list for a node that follows none: the list of the logs that it holds, or else that of most peers.
fn choose<'a>(store: &Store, answers: &[&'a Followed]) -> Option<&'a Followed> {
    let held = store.all();
    let mut lists: Vec<String> = held.iter().map(|held| held.manifest().list.clone()).collect();
    lists.retain(|list| !list.is_empty());
    let has = |it: &Followed, list: &String| it.includes(list) || it.home.replaces == *list;
    let fits = |it: &&Followed| lists.is_empty() || lists.iter().any(|list| has(it, list));
    let followers = |it: &Followed| answers.iter().filter(|of| of.home.id == it.home.id).count();
    answers.iter().copied().filter(fits).max_by_key(|it| (followers(it), it.logs))
}

/// Says that other nodes follow another list, if they do.
pub(crate) fn describe_others(registry: &Registry) -> Option<String> {
    let own = registry.followed()?.logs;
    let others = lock(&registry.others);
    let (first, theirs) = others.first_key_value()?;
    let nodes: Vec<String> = others.keys().take(MAX_NAMED).map(NodeId::to_string).collect();
    let more = if others.len() > MAX_NAMED { " and others" } else { "" };
    Some(format!(
        "two meshes have met, and share no logs, daemons or operators. The list of this node has {own} logs. Another \
         list has {}, on the nodes {}{more}. To end this node's list and keep its logs, run here: aspen mesh merge \
         --into {first}. To end the other list, run that command there",
        theirs.logs,
        nodes.join(", ")
    ))
}

impl ListExchange {
    pub(crate) fn new(logs: Logs, registry: Arc<Registry>) -> Self {
        let check_at = Instant::now() + CHECK_TIME;
        Self {
            logs,
            registry,
            due: BTreeMap::new(),
            agreeing: BTreeSet::new(),
            list: None,
            check_at,
        }
    }

    /// Runs for as long as the node stores logs.
    pub(crate) async fn run(mut self) {
        loop {
            if let Err(error) = self.round().await {
                tracing::debug!(target: "net::logs", %error, "cannot maintain the list of names");
            }
            let has_list = self.registry.home().is_some();
            tokio::time::sleep(if has_list { ROUNDS.0 } else { ROUNDS.1 }).await;
        }
    }

    async fn round(&mut self) -> LogsResult<()> {
        let answers = self.ask().await;
        let own = self.registry.home();
        let held = |home: &Home| Some(self.logs.store()?.look_up(NAMES, &home.id)?.manifest());
        let next = match &own {
            None => {
                let all: Vec<&Followed> = answers.iter().collect();
                self.logs.store().and_then(|store| choose(&store, &all)).map(|it| it.home.clone())
            }
            Some(own) => {
                let mut merged = answers.iter().find(|it| it.merged.contains(&own.id));
                if merged.is_some() && self.is_in_use().await {
                    merged = None;
                }
                let homes = answers.iter().map(|it| it.home.clone());
                let homes = homes.chain(held(own).map(|manifest| Home::of(&manifest)));
                let newest = homes.filter(|it| it.id == own.id).max_by_key(|it| it.version);
                merged.map(|it| it.home.clone()).or(newest)
            }
        };
        if let Some(home) = next {
            self.registry.settle(home).await?;
        }
        if let Some(home) = self.registry.home() {
            lock(&self.registry.others).retain(|_, theirs| theirs.home.id != home.id);
        }
        self.check(own.is_none()).await;
        self.logs.continue_merge(&self.registry).await
    }

    /// Whether this node's list answers and is open. A node that was away during a merge finds it gone.
    async fn is_in_use(&self) -> bool {
        let is_open = || self.registry.names().closed.is_none();
        let read = self.logs.catch_up(&self.registry, "read the list of logs");
        is_open() && matches!(timeout(ALIVE_TIME, read).await, Ok(Ok(()))) && is_open()
    }

    /// Asks the nodes that are due. Returns the lists that they follow.
    async fn ask(&mut self) -> Vec<Followed> {
        let own = self.logs.node.node_id();
        let now = Instant::now();
        let mut nodes = self.logs.all_providers(LIST);
        nodes.retain(|node| *node != own);
        let list = self.registry.home().map(|home| home.id);
        let is_same_list = std::mem::replace(&mut self.list, list.clone()) == list;
        self.due.retain(|node, _| is_same_list && nodes.contains(node));
        lock(&self.registry.others).retain(|node, _| nodes.contains(node));
        // In a large mesh, only a few of the nodes that follow the same list are asked again.
        let polled = self.logs.node.polled(&nodes);
        self.agreeing.retain(|node| self.due.contains_key(node));
        nodes.retain(|node| polled.contains(node) || !self.agreeing.contains(node));
        nodes.retain(|node| self.due.get(node).is_none_or(|due| *due <= now));
        // Each node is asked eventually, however many there are.
        nodes.sort_by_key(|node| self.due.get(node).copied());
        nodes.truncate(PARALLEL_REQUESTS);
        let answers = join_all(nodes.iter().map(|node| self.logs.list_of_node(*node))).await;
        let mut others = lock(&self.registry.others);
        let mut lists = Vec::new();
        for (node, answer) in nodes.into_iter().zip(answers) {
            let mut again = POLL_INTERVAL.1;
            self.agreeing.remove(&node);
            match answer {
                Ok(Some(theirs)) if Some(&theirs.home.id) == list.as_ref() => {
                    let last =
                        self.due.values().max().map(|due| due.saturating_duration_since(now));
                    again = POLL_INTERVAL.0.max(last.unwrap_or_default() + POLL_SPACING);
                    self.agreeing.insert(node);
                    others.remove(&node);
                    lists.push(theirs);
                }
                Ok(Some(theirs)) => {
                    others.extend(list.is_some().then(|| (node, theirs.clone())));
                    lists.push(theirs);
                }
                Ok(None) => drop(others.remove(&node)),
                Err(_) => {}
            }
            self.due.insert(node, now + again);
        }
        lists
    }

    /// Notes for the node's health whether the list can be used.
    async fn check(&mut self, had_none: bool) {
        let home = self.registry.home();
        if Instant::now() < self.check_at && !(had_none && home.is_some()) {
            return;
        }
        let fault = match home {
            None => Some(NO_LIST.to_owned()),
            Some(_) if had_none => None,
            Some(home) => self.list_fault(home).await,
        };
        self.check_at = Instant::now() + CHECK_TIME;
        let old = std::mem::replace(&mut *lock(&self.registry.fault), fault.clone());
        if let Some(fault) = fault.filter(|fault| old.as_ref() != Some(fault)) {
            tracing::warn!(target: "net::logs", "{fault}");
        }
    }

    async fn list_fault(&self, mut home: Home) -> Option<String> {
        if self.registry.names().closed.is_some() {
            return Some(
                "this list of logs is being merged into another one, and no log can be created. If the nodes of the \
                 other list are gone for good, run: aspen mesh init-logs --force"
                    .to_owned(),
            );
        }
        let own = self.logs.node.node_id();
        let is_held = self.logs.store()?.find(NAMES, &home.id).is_ok();
        let has_list =
            |node: NodeId| if node == own { is_held } else { self.logs.is_present(node) };
        let present =
            |home: &Home| home.members.iter().filter(|node| has_list(NodeId(**node))).count();
        // The replicas may have moved.
        if present(&home) < home.members.len()
            && let Ok((list, _)) = self.logs.find(NAMES, &home.id).await
            && list.manifest.epoch() > home.version
        {
            home = Home::of(&list.manifest);
            self.registry.settle(home.clone()).await.ok()?;
        }
        let have = present(&home);
        let all = home.members.len();
        if home.members == [own.0] && !is_held {
            return Some(
                "the only copy of the list of logs is missing or damaged in this node's data folder, so no log can be \
                 created. Restore the folder, or begin a new list with: aspen mesh init-logs --force"
                    .to_owned(),
            );
        }
        (2 * have <= all).then(|| {
            format!(
                "only {have} of the {all} nodes that keep the list of logs can be reached, so no log can be created. \
                 Start the others"
            )
        })
    }
}
