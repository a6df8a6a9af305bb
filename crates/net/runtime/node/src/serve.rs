//! Registers the RPC services of this node.
//!
//! Invariants: a name has one handler at a time, from [`MeshNode::serve`] until its handle is
//! dropped.

use std::sync::Arc;

use bytes::Bytes;
use net_directory::{Callers, OfferError};
use net_rpc::limits::MAX_SERVICES;
use net_rpc::{HandlerFuture, RpcContext, RpcHandler, ServiceName, ServiceNameError, Shape};
use thiserror::Error;

use crate::shared::Shared;
use crate::state::Handler;
use crate::{Description, MeshNode, MethodSummary, NoRight};

/// The service of every node that sends back what it gets, by which others measure the way to it.
pub const ECHO: &str = "net.echo";

/// That service and its handler.
pub(crate) fn echo() -> Option<(ServiceName, Handler)> {
    let handler = |_: RpcContext, body: Bytes| HandlerFuture::ready(Ok(body));
    Some((ServiceName::new(ECHO).ok()?, Handler::for_all(Arc::new(handler))))
}

/// Why a service was not added.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ServeError {
    /// The node may not do this.
    #[error(transparent)]
    NoRight(#[from] NoRight),
    /// The name is served already, or the node has as many services as it may.
    #[error("{name} is served already, or the node has {MAX_SERVICES} services")]
    Taken {
        /// The name.
        name: String,
    },
    /// The name is none.
    #[error(transparent)]
    Name(#[from] ServiceNameError),
    /// The node cannot announce it.
    #[error(transparent)]
    Offer(#[from] OfferError),
}

/// Serves until it is dropped; calls under way then finish.
#[must_use = "the service stops when the handle is dropped"]
pub struct ServeHandle {
    shared: Arc<Shared>,
    name: ServiceName,
    /// What the mesh was told, if anything.
    offered: Option<(Shape, Callers)>,
}

impl ServeHandle {
    /// Announces the version and the schemas of the method, in place of earlier ones.
    pub fn describe(&self, description: &Description) -> Result<(), OfferError> {
        let name = self.name.as_str();
        let invalid = |reason| OfferError::Description { method: name.to_owned(), reason };
        let Some((shape, callers)) = &self.offered else {
            return Err(invalid("the service is unlisted".to_owned()));
        };
        let bytes = description.encode().map_err(invalid)?;
        let pair = (MethodSummary::key(name), description.announcement(*shape));
        let now = self.shared.now();
        let mut core = self.shared.lock();
        let directory = core.directory;
        core.mesh.with(now, directory, |directory, cx| directory.describe(cx, name, pair))?;
        core.descriptions.insert(name.to_owned(), (bytes, callers.clone()));
        core.wake();
        Ok(())
    }
}

impl Drop for ServeHandle {
    fn drop(&mut self) {
        let now = self.shared.now();
        let mut core = self.shared.lock();
        let handler = core.rpc(now, |rpc, _| rpc.unserve(&self.name));
        if self.offered.is_some() {
            core.descriptions.remove(self.name.as_str());
            let directory = core.directory;
            core.mesh.with(now, directory, |d, cx| d.unserve(cx, self.name.as_str()));
            core.wake();
        }
        drop(core);
        // Its destructor is the application's, and may use the node: the lock is free again.
        drop(handler);
    }
}

impl MeshNode {
    /// Answers calls of a service with `handler`. Only those that know of this node call it; see
    /// [`MeshNode::offer_service`].
    pub fn serve(
        &self,
        name: ServiceName,
        handler: Arc<dyn RpcHandler>,
    ) -> Result<ServeHandle, ServeError> {
        self.serve_as(name, Shape::Unary, handler)
    }

    /// Answers calls of one shape.
    pub(crate) fn serve_as(
        &self,
        name: ServiceName,
        shape: Shape,
        handler: Arc<dyn RpcHandler>,
    ) -> Result<ServeHandle, ServeError> {
        let now = self.shared.now();
        let handler = self.shared.lock().handler(&name, handler.clone())?;
        if !self.shared.lock().rpc(now, |rpc, _| rpc.serve(name.clone(), shape, handler)) {
            return Err(ServeError::Taken { name: name.as_str().to_owned() });
        }
        Ok(ServeHandle { shared: self.shared.clone(), name, offered: None })
    }

    /// Answers calls of a service from some nodes with `handler`, and tells the mesh: those that call any node
    /// of the service ([`MeshNode::call_any`]) find this one within a second or two.
    pub fn offer_service(
        &self,
        name: ServiceName,
        callers: Callers,
        handler: Arc<dyn RpcHandler>,
    ) -> Result<ServeHandle, ServeError> {
        self.offer_as(name, Shape::Unary, callers, handler)
    }

    /// Answers calls of one shape, and tells the mesh.
    pub(crate) fn offer_as(
        &self,
        name: ServiceName,
        shape: Shape,
        callers: Callers,
        handler: Arc<dyn RpcHandler>,
    ) -> Result<ServeHandle, ServeError> {
        let some = (!callers.is_all()).then(|| Arc::new(callers.clone()));
        let now = self.shared.now();
        let mut core = self.shared.lock();
        // A clone, so that a refusal runs no destructor of the application under the lock.
        let handler = Handler { callers: some, ..core.handler(&name, handler.clone())? };
        if !core.rpc(now, |rpc, _| rpc.serve(name.clone(), shape, handler)) {
            return Err(ServeError::Taken { name: name.as_str().to_owned() });
        }
        let directory = core.directory;
        let offered =
            core.mesh.with(now, directory, |d, cx| d.serve(cx, name.as_str(), callers.clone()));
        core.wake();
        drop(core);
        let handle =
            ServeHandle { shared: self.shared.clone(), name, offered: Some((shape, callers)) };
        // Dropped on a failure, the handle takes back what was done.
        offered?;
        // Nodes know the shapes of the mesh's own services.
        if shape != Shape::Unary && !handle.name.as_str().starts_with("net.") {
            handle.describe(&Description::default())?;
        }
        Ok(handle)
    }
}
