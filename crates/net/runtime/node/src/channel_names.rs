//! The names of the channels that nodes publish.
//!
//! Announcements hold hashes of names, so that each publisher is asked for its names. It tells those that the
//! caller may subscribe to without a token.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use net_channels::ChannelName;
use net_rpc::{CallOptions, HandlerFuture, RpcContext, RpcError, ServiceName};
use net_types::NodeId;

use crate::MeshNode;
use crate::shared::Shared;
use crate::state::Handler;

/// The service that is asked. Its request is a name or nothing, its reply the names that follow in order, one a
/// line; no names if there are no more.
const SERVICE: &str = "mesh.channels";

/// The service and its handler.
pub(crate) fn service(shared: &Arc<Shared>) -> Option<(ServiceName, Handler)> {
    let shared = Arc::downgrade(shared);
    let handler = move |context: RpcContext, body: Bytes| {
        let after = String::from_utf8_lossy(&body);
        let names = shared.upgrade().map(|shared| {
            let now = shared.now();
            shared.lock().channels(now, |channels, cx| channels.names(cx, context.entity, &after))
        });
        let names = names.unwrap_or_default();
        let names: Vec<&str> = names.iter().map(ChannelName::as_str).collect();
        HandlerFuture::ready(Ok(names.join("\n").into()))
    };
    Some((ServiceName::new(SERVICE).ok()?, Handler::for_all(Arc::new(handler))))
}

impl MeshNode {
    /// The nodes that announce channels, this one among them.
    pub fn publishing_nodes(&self) -> Vec<NodeId> {
        let core = self.shared.lock();
        core.mesh.get(core.channels).publishing_nodes()
    }

    /// Asks a node for the names of its channels that this node may subscribe to without a token, and waits for
    /// each answer for `time` at most.
    #[net_task::boxed]
    pub async fn channels_of(
        &self,
        node: NodeId,
        time: Duration,
    ) -> Result<Vec<ChannelName>, RpcError> {
        let service = ServiceName::new(SERVICE).map_err(|e| RpcError::BadReply(e.to_string()))?;
        let mut names: Vec<ChannelName> = Vec::new();
        loop {
            let after = names.last().map(|name| name.as_str().to_owned()).unwrap_or_default();
            let options = CallOptions { deadline: time, ..CallOptions::default() };
            let reply = self.call(node, &service, after.into(), options).await?;
            let text = String::from_utf8_lossy(&reply.body);
            let known = names.len();
            let last = names.last().cloned();
            let read = text.lines().map_while(|line| ChannelName::new(line).ok());
            // A reply that does not go on would be asked for again and again.
            names.extend(read.skip_while(|name| last.as_ref().is_some_and(|last| name <= last)));
            if names.len() == known {
                return Ok(names);
            }
        }
    }
}
