//! [`Gate`]: the node to which a client sends its requests for logs, blobs and daemons. Its owner can switch to
//! another node after a failure.

use net_node::NodeId;
use tokio::sync::watch;

/// A node, or another one after a while: the part that gives the gate may replace a node that is lost.
#[derive(Clone, Debug)]
pub struct Gate(watch::Receiver<NodeId>);

impl From<NodeId> for Gate {
    fn from(node: NodeId) -> Self {
        Self(watch::channel(node).1)
    }
}

impl From<watch::Receiver<NodeId>> for Gate {
    fn from(node: watch::Receiver<NodeId>) -> Self {
        Self(node)
    }
}

impl Gate {
    /// The node now.
    pub fn node(&self) -> NodeId {
        *self.0.borrow()
    }

    /// Waits for something that a node does. Returns `None` if another node replaces it meanwhile.
    pub async fn while_at<T>(&self, node: NodeId, work: impl Future<Output = T>) -> Option<T> {
        let mut gate = self.0.clone();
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
