//! Services that not every node may call, judged where the call arrives.
//!
//! Callers leave out nodes that would refuse them, by what those announce. What counts is this: a caller may
//! have an old announcement, or none.

use std::cell::LazyCell;

use bytes::Bytes;
use net_directory::Callers;
use net_rpc::{Arrived, RpcFailure, Status};
use net_types::{EntityId, Instant};

use crate::TokenChain;
use crate::state::{Core, Handler};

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
    /// Whether a service, or the service of a method, answers guests.
    pub(crate) fn serves_guests(&self, name: &str) -> bool {
        let is_inside = |rest: &str| rest.is_empty() || rest.starts_with('.');
        self.guest_services.iter().any(|service| name.strip_prefix(service).is_some_and(is_inside))
    }

    /// Whether a call comes from a guest, and its service answers none.
    pub(crate) fn is_closed_to(&self, call: &Arrived<Handler>) -> bool {
        let endpoint = self.mesh.endpoint();
        !call.handler.serves_guests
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
