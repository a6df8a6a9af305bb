//! Serves this node's tools to other nodes.

use std::sync::Arc;

use futures_util::StreamExt;
use net_node::caps::CapabilitySet;
use net_node::{Callers, MeshNode, OfferError, RpcFailure, RpcSender, ServeError, Served};
use net_tools::{LocalTools, ToolDescriptor, ToolEvent, ToolHost, ToolId};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::watch;

use crate::limits::TOOL_PAGE_BYTES;

/// The service with the methods `list` and `call`, and the key of the metadata that says which tools there are.
pub(crate) const TOOLS: &str = "tools";

/// A part of a node's tools.
#[derive(Serialize, Deserialize)]
pub(crate) struct Page {
    /// Descriptors. The reader checks each by itself, so that a bad one costs no other.
    pub(crate) tools: Vec<Value>,
    /// Where the next part begins, if there is one.
    pub(crate) next: Option<u32>,
}

/// What a caller wants.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Call {
    pub(crate) tool: ToolId,
    pub(crate) arguments: Value,
}

/// Offers tools until it is dropped; calls under way then finish.
#[must_use = "the tools are withdrawn when this is dropped"]
pub struct OfferedTools {
    node: MeshNode,
    /// What calls find.
    tools: Arc<watch::Sender<Arc<LocalTools>>>,
    _served: Served,
}

/// Says which tools a node has.
fn announce(node: &MeshNode, tools: &LocalTools) -> Result<(), OfferError> {
    let tags = tools.descriptors().map(|tool| tool.id().to_string());
    let tags = tags.fold(CapabilitySet::builder(), |set, id| set.tool_runs(&id));
    let mut hasher = blake3::Hasher::new();
    for tool in tools.descriptors() {
        hasher.update(tool.hash().to_string().as_bytes());
    }
    let version = &hasher.finalize().to_hex()[..16];
    let declare = |set: net_node::caps::Builder| -> Result<(), OfferError> {
        node.declare(TOOLS, set.metadata(TOOLS, version).build()?)
    };
    declare(tags).or_else(|_| declare(CapabilitySet::builder()))
}

/// Lets agents of the mesh call the functions of this process. Other nodes hear of them within a second or two.
///
/// The node must take part in discovery ([`MeshConfig::discovers`](net_node::MeshConfig::discovers)). Otherwise
/// no other node hears of the tools.
///
/// Nodes also find out who runs a tool by the tag `ai-tool:NAME`, if the tags of all tools fit into an
/// announcement.
///
/// # Errors
///
/// If the node offers tools already, or has no space to announce them.
pub fn offer_tools(
    node: &MeshNode,
    tools: LocalTools,
    callers: Callers,
) -> Result<OfferedTools, ServeError> {
    let current = Arc::new(watch::Sender::new(Arc::new(tools)));
    let listed = Arc::clone(&current);
    let called = Arc::clone(&current);
    let served = node
        .service(TOOLS)
        .callers(callers)
        .unary("list", move |_, from: u32| {
            let page = page(listed.borrow().descriptors(), from);
            async move { Ok(page) }
        })
        .server_stream("call", move |_, call: Call, mut out: RpcSender<ToolEvent>| {
            let mut run = called.borrow().call(&call.tool, call.arguments);
            async move {
                while let Some(event) = run.next().await {
                    out.send(&event).await?;
                }
                Ok::<(), RpcFailure>(())
            }
        })
        .start()?;
    announce(node, &current.borrow())?;
    Ok(OfferedTools { node: node.clone(), tools: current, _served: served })
}

impl OfferedTools {
    /// Offers other tools in place of these. Tools that are in both sets can be called all the time.
    ///
    /// # Errors
    ///
    /// If the node has no space to announce them. The tools then stay as they are.
    pub fn replace(&self, tools: LocalTools) -> Result<(), OfferError> {
        announce(&self.node, &tools)?;
        self.tools.send_replace(Arc::new(tools));
        Ok(())
    }
}

impl Drop for OfferedTools {
    fn drop(&mut self) {
        // Less always fits.
        let _ = self.node.declare(TOOLS, CapabilitySet::default());
    }
}

/// The descriptors from a position on, as many as fit and at least one.
fn page<'a>(tools: impl Iterator<Item = &'a Arc<ToolDescriptor>>, from: u32) -> Page {
    let mut page = Page { tools: Vec::new(), next: None };
    let mut remaining = TOOL_PAGE_BYTES;
    for (at, tool) in (0u32..).zip(tools).skip(from as usize) {
        let Ok(tool) = serde_json::to_value(&**tool) else {
            continue;
        };
        let bytes = tool.to_string().len();
        if bytes > remaining && !page.tools.is_empty() {
            page.next = Some(at);
            break;
        }
        remaining = remaining.saturating_sub(bytes);
        page.tools.push(tool);
    }
    page
}
