//! [`Gate`]: the node to which a client sends its requests for logs, blobs and daemons. Its owner can switch to
//! another node after a failure.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use net_node::NodeId;
use tokio::sync::watch;

use crate::LogsError;

/// Asks the node of a gate for access again.
pub type Renewal = Arc<dyn Fn() -> BoxFuture<'static, Result<(), LogsError>> + Send + Sync>;

/// A node, or another one after a while: the part that gives the gate may replace a node that is lost.
#[derive(Clone)]
pub struct Gate {
    node: watch::Receiver<NodeId>,
    renewal: Option<Renewal>,
}

impl std::fmt::Debug for Gate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Gate").field(&self.node()).finish()
    }
}

impl From<NodeId> for Gate {
    fn from(node: NodeId) -> Self {
        watch::channel(node).1.into()
    }
}

impl From<watch::Receiver<NodeId>> for Gate {
    fn from(node: watch::Receiver<NodeId>) -> Self {
        Self { node, renewal: None }
    }
}

impl Gate {
    /// A gate whose node forgets its clients when it restarts. A denied request is repeated after `renewal`.
    #[must_use]
    pub fn with_renewal(self, renewal: Renewal) -> Self {
        Self { renewal: Some(renewal), ..self }
    }

    /// Asks for access again after a refusal. Returns whether another attempt may succeed.
    pub async fn renew(&self) -> Result<bool, LogsError> {
        let Some(renewal) = &self.renewal else { return Ok(false) };
        renewal().await.map(|()| true)
    }

    /// The node now.
    pub fn node(&self) -> NodeId {
        *self.node.borrow()
    }

    /// Waits for something that a node does. Returns `None` if another node replaces it meanwhile.
    pub async fn while_at<T>(&self, node: NodeId, work: impl Future<Output = T>) -> Option<T> {
        let mut gate = self.node.clone();
        let replaced = async move {
            if gate.wait_for(|now| *now != node).await.is_err() {
                // Nothing can replace it any more.
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            biased;
            done = work => Some(done),
            () = replaced => None,
        }
    }
}
