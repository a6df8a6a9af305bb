//! Calls a tool on another node, with failover.
//!
//! Invariant: a call that may have started is retried on another node only if that is harmless, and only before
//! the caller has received any output.

use std::vec::IntoIter;

use futures_util::StreamExt;
use futures_util::stream::{BoxStream, unfold};
use net_node::{MeshNode, NodeId, RpcError};
use net_tools::{ToolEvent, ToolFailure, ToolRun};

use crate::offer::{Call, TOOLS};

/// One call of a tool on another node.
pub(crate) struct Run {
    pub(crate) node: MeshNode,
    /// Nodes that have the tool and were not asked.
    pub(crate) nodes: IntoIter<NodeId>,
    pub(crate) call: Call,
    /// Whether the call may be worked on twice.
    pub(crate) may_repeat: bool,
    /// The node that works on it.
    pub(crate) at: Option<At>,
    /// Why there is none.
    pub(crate) last: Option<RpcError>,
}

pub(crate) struct At {
    node: NodeId,
    events: BoxStream<'static, Result<ToolEvent, RpcError>>,
    is_silent: bool,
}

impl Run {
    /// The events of the call, a result or an error last.
    pub(crate) fn events(self) -> ToolRun {
        unfold(Some(self), |run| async { run?.next().await }).boxed()
    }

    /// The next event, and what is left unless it was the last one.
    async fn next(mut self) -> Option<(ToolEvent, Option<Self>)> {
        loop {
            let Some(at) = &mut self.at else {
                let Some(node) = self.nodes.next() else {
                    return Some((failure(self.last.unwrap_or(RpcError::Timeout)), None));
                };
                let client = self.node.client(TOOLS).json().at(node);
                match client.server_stream::<Call, ToolEvent>("call", &self.call).await {
                    Ok(events) => {
                        self.at = Some(At { node, events: events.boxed(), is_silent: false });
                    }
                    Err(error @ RpcError::NoRoute(_)) => self.last = Some(error),
                    Err(error) => return Some((failure(error), None)),
                }
                continue;
            };
            let may_move = self.may_repeat && self.nodes.len() > 0;
            let event = tokio::select! {
                event = at.events.next() => event?,
                () = self.node.silence(at.node), if !at.is_silent => {
                    at.is_silent = true;
                    if may_move {
                        self.at = None;
                    }
                    continue;
                }
            };
            match event {
                Ok(event) => {
                    at.is_silent = false;
                    self.may_repeat &= !matches!(event, ToolEvent::Delta { .. });
                    return Some((event, Some(self)));
                }
                Err(RpcError::Transport | RpcError::Timeout) if may_move => self.at = None,
                Err(error) => return Some((failure(error), None)),
            }
        }
    }
}

/// What a model is told of an error between nodes; addresses and the like are not for it.
fn failure(error: RpcError) -> ToolEvent {
    let message = match error {
        RpcError::NoRoute(_) => "no node that has the tool is reached; nothing was done",
        RpcError::Timeout | RpcError::Transport | RpcError::Cancelled => {
            "the node that has the tool was lost; it may have done the work"
        }
        RpcError::ServerError { .. } => "the node that has the tool refused the call",
        RpcError::Backpressure => "there are too many calls; try again later",
        RpcError::TooLarge(_) => "the arguments are too large",
        RpcError::BadReply(_) => "the node that has the tool answered with something else",
    };
    ToolEvent::Error(ToolFailure::new(error.kind(), message))
}
