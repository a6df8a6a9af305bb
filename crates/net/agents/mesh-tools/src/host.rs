//! [`MeshTools`]: a tool host that collects the tools of all other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, iter};
use futures_util::{FutureExt, StreamExt};
use net_node::caps::{Predicate, Subject};
use net_node::{EntityId, MeshNode, NodeId, RpcError};
use net_tools::{
    Listing, ToolDescriptor, ToolEvent, ToolFailure, ToolHash, ToolHost, ToolId, ToolParts,
    ToolRun, rank,
};
use serde_json::Value;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until, timeout};

use crate::limits::{
    MAX_MESH_TOOLS_ASKED, MAX_MESH_TOOLS_BYTES, MAX_NODE_TOOLS_BYTES, MESH_TOOLS_FIRST_LIST_WAIT,
    MESH_TOOLS_INTERVAL, MESH_TOOLS_TIMEOUT,
};
use crate::offer::{Call, Page, TOOLS};
use crate::run::Run;

/// Which tools of a mesh are offered to agents: all, if nothing else is said.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// Nodes whose tools are offered.
    pub publishers: Option<BTreeSet<NodeId>>,
    /// Texts of [`MeshTools::approvals`]. Other tools are not listed, and calls of them are refused. The set
    /// may change at any time.
    pub approved: Option<watch::Receiver<BTreeSet<String>>>,
    /// Time for which the first list waits for nodes that are slow, if not [`MESH_TOOLS_FIRST_LIST_WAIT`].
    pub max_wait: Option<Duration>,
}

/// All tools that the other nodes of a mesh offer. Nodes that offer the same tool get its calls round robin.
pub struct MeshTools {
    node: MeshNode,
    table: Arc<watch::Sender<Table>>,
    approved: Option<watch::Receiver<BTreeSet<String>>>,
    rotation: AtomicUsize,
    looking: AbortHandle,
}

#[derive(Default)]
struct Table {
    /// 0 until the mesh was looked at.
    revision: u64,
    tools: BTreeMap<ToolId, Shared>,
    /// Nodes that have told their tools, or refused to.
    answered: BTreeSet<NodeId>,
}

/// A tool under the name that agents have for it.
#[derive(Clone)]
struct Shared {
    descriptor: Arc<ToolDescriptor>,
    /// Its name at the nodes that have it.
    tool: ToolId,
    hash: ToolHash,
    nodes: Vec<(NodeId, EntityId)>,
}

impl Shared {
    /// What approves it at one of its nodes.
    fn approval(&self, owner: EntityId) -> String {
        format!("{owner} {} {}", self.tool, self.hash)
    }
}

/// What one node offers.
struct Offered {
    owner: EntityId,
    /// Changes when the tools do.
    version: String,
    /// `None` while the node is asked.
    tools: Option<Vec<ToolDescriptor>>,
    /// What they take at most.
    bytes: usize,
}

/// Questions that a node did not answer with its tools since it last did.
#[derive(Default)]
struct Failures {
    count: u32,
    /// Whether it refused the last one.
    has_refused: bool,
}

impl MeshTools {
    /// Follows the tools of the mesh until it is dropped. It needs a tokio runtime.
    ///
    /// # Panics
    ///
    /// Without a runtime.
    pub fn new(node: MeshNode, selection: Selection) -> Self {
        let table = Arc::new(watch::Sender::new(Table::default()));
        let approved = selection.approved.clone();
        let looking =
            net_task::spawn(scan_mesh(node.clone(), selection, Arc::clone(&table))).abort_handle();
        Self { node, table, approved, rotation: AtomicUsize::new(0), looking }
    }

    /// What approves a tool, a text for each node that offers it: the node's identity, the tool's name there,
    /// and a hash of all that it says of itself. None if the mesh has no tool with this name.
    pub fn approvals(&self, id: &ToolId) -> Vec<String> {
        let table = self.table.borrow();
        let tool = table.tools.get(id);
        tool.map_or(Vec::new(), |tool| {
            tool.nodes.iter().map(|(_, owner)| tool.approval(*owner)).collect()
        })
    }

    /// Whether a node has told its tools, or refused to. The list lacks those of a node that is silent.
    pub fn has_answered(&self, node: NodeId) -> bool {
        self.table.borrow().answered.contains(&node)
    }

    /// Ends with the first look at the mesh after this call. What nodes answer shows then.
    pub fn next_scan(&self) -> impl Future<Output = ()> + use<> {
        let mut table = self.table.subscribe();
        // Without a sender there is no further one.
        async move { _ = table.changed().await }
    }

    fn descriptors(&self) -> Vec<Arc<ToolDescriptor>> {
        let table = self.table.borrow();
        let callable = table.tools.values().filter(|tool| !self.nodes(tool).is_empty());
        callable.map(|tool| Arc::clone(&tool.descriptor)).collect()
    }

    /// The nodes whose tool may be called now.
    fn nodes(&self, tool: &Shared) -> Vec<NodeId> {
        let approved = self.approved.as_ref().map(|approved| approved.borrow());
        let may_call = |(_, owner): &&(NodeId, EntityId)| {
            approved.as_ref().is_none_or(|approved| approved.contains(&tool.approval(*owner)))
        };
        tool.nodes.iter().filter(may_call).map(|(node, _)| *node).collect()
    }
}

impl Drop for MeshTools {
    fn drop(&mut self) {
        self.looking.abort();
    }
}

/// Keeps the table as the mesh is. A node that is slow holds up no other: its tools come later.
async fn scan_mesh(
    node: MeshNode,
    Selection { publishers, mut approved, max_wait }: Selection,
    table: Arc<watch::Sender<Table>>,
) {
    let Ok(subject) = Subject::metadata(TOOLS) else {
        return;
    };
    let offers: Predicate = subject.exists();
    let mut known: BTreeMap<NodeId, Offered> = BTreeMap::new();
    let mut failures: BTreeMap<NodeId, Failures> = BTreeMap::new();
    let first_wait = max_wait.unwrap_or(MESH_TOOLS_FIRST_LIST_WAIT);
    let mut asking = FuturesUnordered::new();
    loop {
        let begun = Instant::now();
        let is_first = table.borrow().revision == 0;
        let there = offering(&node, &offers, publishers.as_ref());
        let before = known.len();
        known.retain(|id, offered| {
            offered.tools.is_none() || there.get(id).is_some_and(|(_, now)| *now == offered.version)
        });
        failures.retain(|id, _| there.contains_key(id));
        let has_new_approvals = approved.as_mut().is_some_and(|approved| {
            // Without a sender they stay as they are.
            let is_new = approved.has_changed().unwrap_or_default();
            approved.mark_unchanged();
            is_new
        });
        let mut has_changed = is_first || known.len() < before || has_new_approvals;
        let mut new: Vec<_> = there.into_iter().filter(|(id, _)| !known.contains_key(id)).collect();
        // Nodes that never answer must not block the others.
        new.sort_by_key(|(id, _)| failures.get(id).map(|failures| failures.count));
        let mut new = new.into_iter();
        let max_wait = if is_first { first_wait } else { MESH_TOOLS_INTERVAL };
        loop {
            while asking.len() < MAX_MESH_TOOLS_ASKED
                && known.values().map(|offered| offered.bytes).sum::<usize>() + MAX_NODE_TOOLS_BYTES
                    <= MAX_MESH_TOOLS_BYTES
                && let Some((id, (owner, version))) = new.next()
            {
                let bytes = MAX_NODE_TOOLS_BYTES;
                known.insert(id, Offered { owner, version: version.clone(), tools: None, bytes });
                asking.push(fetch(&node, id, owner, version));
            }
            match timeout(max_wait.saturating_sub(begun.elapsed()), asking.next()).await {
                Ok(Some((id, Ok(offered)))) => {
                    known.insert(id, offered);
                    failures.remove(&id);
                    has_changed = true;
                }
                // It is asked again.
                Ok(Some((id, Err(error)))) => {
                    known.remove(&id);
                    let failures = failures.entry(id).or_default();
                    failures.count += 1;
                    failures.has_refused = matches!(error, RpcError::ServerError { .. });
                }
                Ok(None) | Err(_) => break,
            }
        }
        let told = known.iter().filter(|(_, offered)| offered.tools.is_some()).map(|(id, _)| *id);
        let refused = failures.iter().filter(|(_, failures)| failures.has_refused);
        let answered = told.chain(refused.map(|(id, _)| *id)).collect();
        let tools = has_changed.then(|| share(&known, approved.is_some()));
        table.send_modify(|table| {
            table.answered = answered;
            if let Some(tools) = tools {
                (table.revision, table.tools) = (table.revision + 1, tools);
            }
        });
        sleep_until(begun + MESH_TOOLS_INTERVAL).await;
    }
}

/// The nodes that offer tools, each with the version of these.
fn offering(
    node: &MeshNode,
    offers: &Predicate,
    publishers: Option<&BTreeSet<NodeId>>,
) -> BTreeMap<NodeId, (EntityId, String)> {
    let mut there = BTreeMap::new();
    for (id, known) in node.find(offers) {
        let is_wanted = publishers.is_none_or(|publishers| publishers.contains(&id));
        if id != node.node_id() && is_wanted && known.offer.state.takes_calls() {
            let version = known.offer.capabilities.metadata_value(TOOLS).unwrap_or_default();
            there.insert(id, (known.entity, version.to_owned()));
        }
    }
    there
}

/// Reads the tools of a node, as many as it may have.
async fn fetch(
    node: &MeshNode,
    id: NodeId,
    owner: EntityId,
    version: String,
) -> (NodeId, Result<Offered, RpcError>) {
    let client = node.client(TOOLS).json().at(id).deadline(MESH_TOOLS_TIMEOUT);
    let read = async {
        let mut tools = Vec::new();
        let mut bytes = 0;
        let mut next = Some(0);
        while let Some(from) = next {
            let page: Page = client.call("list", &from).await?;
            next = page.next.filter(|next| !page.tools.is_empty() && *next > from);
            for tool in page.tools {
                let more = tool.to_string().len();
                if bytes + more > MAX_NODE_TOOLS_BYTES {
                    return Ok((tools, bytes));
                }
                bytes += more;
                tools.extend(serde_json::from_value::<ToolDescriptor>(tool));
            }
        }
        Ok::<_, RpcError>((tools, bytes))
    };
    // One that tells them in many parts has no more time for that.
    let read = timeout(MESH_TOOLS_TIMEOUT, read).await.unwrap_or(Err(RpcError::Timeout));
    let offered = read.map(|(tools, bytes)| Offered { owner, version, tools: Some(tools), bytes });
    (id, offered)
}

/// The tools by their names for agents, each with the nodes that say the same of it.
fn share(known: &BTreeMap<NodeId, Offered>, are_approved: bool) -> BTreeMap<ToolId, Shared> {
    let mut tools: BTreeMap<ToolId, Shared> = BTreeMap::new();
    for (node, offered) in known {
        for tool in offered.tools.iter().flatten() {
            let Some(descriptor) = for_agents(tool, are_approved) else {
                continue;
            };
            let shared = tools.entry(descriptor.id().clone()).or_insert_with(|| Shared {
                descriptor: Arc::new(descriptor),
                tool: tool.id().clone(),
                hash: tool.hash(),
                nodes: Vec::new(),
            });
            shared.nodes.push((*node, offered.owner));
        }
    }
    tools
}

/// A tool with its name for agents; `None` if that is too long.
fn for_agents(tool: &ToolDescriptor, is_approved: bool) -> Option<ToolDescriptor> {
    let parts = ToolParts {
        id: tool.id().with_hash(tool.hash()).ok()?.into(),
        version: tool.version().to_owned(),
        title: tool.title().to_owned(),
        description: format!("(From another node) {}", tool.description()),
        input_schema: tool.input_schema().clone(),
        output_schema: tool.output_schema().cloned(),
        streaming: tool.streaming(),
        idempotent: tool.idempotent(),
        // Clients may call such a tool without asking their user, who has to trust its node for that.
        read_only: tool.read_only() && is_approved,
    };
    ToolDescriptor::new(parts).ok()
}

fn refusal(code: &'static str, message: &str) -> ToolRun {
    iter([ToolEvent::Error(ToolFailure::new(code, message))]).boxed()
}

impl ToolHost for MeshTools {
    fn list(&self, most: usize) -> BoxFuture<'_, Listing> {
        let tools = self.descriptors();
        let total = tools.len();
        async move { Listing { tools: tools.into_iter().take(most).collect(), total } }.boxed()
    }

    fn search<'a>(
        &'a self,
        query: &'a str,
        most: usize,
    ) -> BoxFuture<'a, Vec<Arc<ToolDescriptor>>> {
        async move { rank(&self.descriptors(), query, most) }.boxed()
    }

    fn describe<'a>(&'a self, id: &'a ToolId) -> BoxFuture<'a, Option<Arc<ToolDescriptor>>> {
        async move {
            let table = self.table.borrow();
            let tool = table.tools.get(id).filter(|tool| !self.nodes(tool).is_empty())?;
            Some(Arc::clone(&tool.descriptor))
        }
        .boxed()
    }

    fn call(&self, id: &ToolId, arguments: Value) -> ToolRun {
        let Some(shared) = self.table.borrow().tools.get(id).cloned() else {
            // One that has a hash may have been there.
            return if id.without_hash().is_some() {
                refusal(ToolFailure::GONE, "the tool has changed, or no node offers it")
            } else {
                refusal(ToolFailure::UNKNOWN_TOOL, "no tool has this name")
            };
        };
        let mut nodes = self.nodes(&shared);
        let Shared { descriptor, tool, .. } = shared;
        if nodes.is_empty() {
            let message = "the tool may not be called: its user has not approved it as it is now";
            return refusal(ToolFailure::NEEDS_APPROVAL, message);
        }
        let rotation = self.rotation.fetch_add(1, Relaxed) % nodes.len();
        nodes.rotate_left(rotation);
        nodes.sort_by_key(|node| self.node.is_silent(*node));
        let run = Run {
            node: self.node.clone(),
            nodes: nodes.into_iter(),
            call: Call { tool, arguments },
            may_repeat: descriptor.idempotent(),
            at: None,
            last: None,
        };
        run.events()
    }

    fn changed(&self, revision: u64) -> Option<BoxFuture<'_, u64>> {
        let mut table = self.table.subscribe();
        let changed = async move {
            let now =
                table.wait_for(|table| table.revision != revision && table.revision > 0).await;
            // The sender is this host's own.
            now.map_or(revision, |table| table.revision)
        };
        Some(changed.boxed())
    }
}
