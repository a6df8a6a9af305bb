//! [`Backend`]: how a program with a token reaches the logs, blobs and daemons of its cluster.

use std::ops::Deref;

use futures_util::future::BoxFuture;
use net_blobs::Blobs;
use net_node::{MeshNode, NodeId};
use net_redex::{Gate, Use};

use crate::Error;

/// Blobs, for as long as this lives.
pub type BlobAccess = Box<dyn Deref<Target = Blobs> + Send + Sync>;

/// A cluster, as the node of a program needs it.
pub trait Backend: Send + Sync + 'static {
    /// The node that talks to the members.
    fn node(&self) -> &MeshNode;

    /// Has the program meet other programs, for events and calls. Fails if its token does not allow that.
    fn enter(&self) -> Result<(), Error>;

    /// The same, and waits until the program knows the others.
    fn entered(&self) -> BoxFuture<'_, Result<(), Error>>;

    /// A member that serves logs and daemons as far as the token allows.
    fn gate(&self) -> BoxFuture<'_, Result<Gate, Error>>;

    /// Access to the blobs: to read them, to store them, or to list and remove them.
    fn blobs(&self, purpose: Use) -> BoxFuture<'_, Result<BlobAccess, Error>>;

    /// The members that let the program host a kind of daemon. Call it again within a minute.
    fn hosts<'a>(&'a self, kind: &'a str) -> BoxFuture<'a, Result<Vec<NodeId>, Error>>;
}
