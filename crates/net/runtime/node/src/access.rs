//! Enforces a service's access list on the server.
//!
//! Callers skip nodes whose announcements say that they would refuse. This check is the one that counts,
//! because a caller may have a stale announcement, or none.

use std::cell::LazyCell;
use std::sync::Arc;

use bytes::Bytes;
use net_directory::Callers;
use net_rpc::{Arrived, RpcFailure, RpcHandler, ServiceName, Status};
use net_types::{EntityId, Instant, NodeId};

use crate::state::{Core, Handler};
use crate::{MeshNode, NoRight, TokenChain, Verb, conditions};

/// The header in which a caller shows that it is a member of a group: the bytes of its [`TokenChain`]. Calls of
/// a [`Client`](crate::Client) and of a service at any node have it by themselves. A node whose offers are not
/// known here is shown the first group alone.
pub const MEMBER_HEADER: &str = "net-member";

/// The answer to a caller that may not call. A caller that sees so itself gets the same.
pub(crate) fn denied() -> RpcFailure {
    let detail = "the service does not admit this caller";
    RpcFailure::new(Status::CAPABILITY_DENIED, "capability_denied", detail)
}

impl Core {
    /// A handler with the gates that its name has on this node.
    pub(crate) fn handler(
        &self,
        name: &ServiceName,
        answers: Arc<dyn RpcHandler>,
    ) -> Result<Handler, NoRight> {
        let endpoint = self.mesh.endpoint();
        let text = name.as_str();
        endpoint.check_right(endpoint.entity_id(), Verb::Serve, text)?;
        let is_inside = |rest: &str| rest.is_empty() || rest.starts_with('.');
        let serves_guests = self
            .guest_services
            .iter()
            .any(|service| text.strip_prefix(service).is_some_and(is_inside));
        let restricted_as = endpoint.is_restricted().then(|| name.clone());
        Ok(Handler { answers, callers: None, serves_guests, restricted_as })
    }

    /// Whether the caller lacks the right to a service, or is a guest and the service answers none.
    pub(crate) fn is_closed_to(&self, call: &Arrived<Handler>) -> bool {
        let endpoint = self.mesh.endpoint();
        if let Some(name) = &call.handler.restricted_as {
            return endpoint.check_right(call.entity, Verb::Call, name.as_str()).is_err();
        }
        // With conditions, a guest could find out the node's tags.
        (!call.handler.serves_guests || conditions::find(&call.request.headers).is_some())
            && endpoint.is_guest(call.to.session())
            && call.entity != endpoint.entity_id()
    }

    /// Whether a caller is one of `callers`. Its headers may have a chain of membership tokens.
    pub(crate) fn admits(
        &mut self,
        now: Instant,
        caller: EntityId,
        callers: &Callers,
        headers: &[(String, Bytes)],
    ) -> bool {
        let chain = LazyCell::new(|| {
            let (_, bytes) = headers.iter().find(|(name, _)| name == MEMBER_HEADER)?;
            TokenChain::decode(bytes).ok()
        });
        let channels = self.mesh.get_mut(self.channels);
        callers.admit(caller.node_id(), |group| {
            channels.is_member(now, caller, (group.authority, group.name), chain.as_ref())
        })
    }
}

impl MeshNode {
    /// Fails if this node is restricted and lacks a right.
    pub fn check_right(&self, verb: Verb, name: &str) -> Result<(), NoRight> {
        self.shared.lock().mesh.endpoint().check_right(self.entity_id(), verb, name)
    }

    /// Sets whether this node relays between a guest and the other guests for which it does.
    pub fn relay_for_guest(&self, guest: NodeId, should_relay: bool) {
        self.shared.lock().mesh.endpoint_mut().relay_for_guest(guest, should_relay);
    }
}
