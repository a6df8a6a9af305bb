//! Exports and imports blobs piece by piece, for example for backups. A blob keeps its tree, and so its hash.

use bytes::Bytes;

use crate::protocol::{BlobResult, Listed, Put, SetPolicy};
use crate::tree::Node;
use crate::{BlobError, BlobHash, BlobInfo, Blobs, KeepOptions, Part, Policy};

/// The children of a node of a tree; `None` if the bytes are no valid node.
pub fn children_of(node: Bytes) -> Option<Vec<Part>> {
    Node::decode(node).ok().map(|node| node.children)
}

/// A page of [`Blobs::list`].
#[derive(Clone, Debug)]
pub struct ListPage {
    /// Blobs by their hashes.
    pub blobs: Vec<BlobInfo>,
    /// The last hash that the page covers, unless it covers all that are left.
    pub next: Option<BlobHash>,
    /// Node ids of the nodes that do not answer.
    pub silent: Vec<u64>,
}

impl Blobs {
    /// The blobs after a hash.
    #[net_task::boxed]
    pub async fn list_page(&self, after: Option<BlobHash>) -> BlobResult<ListPage> {
        let Listed { blobs, next, silent } = self.ask("list", &after).await?;
        Ok(ListPage { blobs, next, silent })
    }

    /// Whether the node has a piece, and all pieces below it.
    #[net_task::boxed]
    pub async fn has_piece(&self, piece: BlobHash) -> BlobResult<bool> {
        Ok(self.ask::<_, Vec<bool>>("have", &vec![piece]).await? == [true])
    }

    /// Stores a piece, which nothing keeps yet.
    #[net_task::boxed]
    pub async fn put_piece(&self, bytes: Bytes, is_node: bool) -> BlobResult<()> {
        self.ask::<_, BlobHash>("put", &Put { is_node, bytes, team: self.team.clone() })
            .await
            .map(drop)
    }

    /// Like [`Blobs::keep`], but a majority of the nodes that exist is enough. Others get their copies later.
    #[net_task::boxed]
    pub async fn keep_eventually(
        &self,
        blob: BlobHash,
        options: &KeepOptions,
    ) -> Result<(), BlobError> {
        self.keep_as(blob, options, true).await.map(drop)
    }

    /// Sets a policy even if the nodes are too few for it. It then applies once there are enough.
    #[net_task::boxed]
    pub async fn set_policy_eventually(&self, prefix: &str, policy: Policy) -> BlobResult<()> {
        let request =
            SetPolicy { prefix: prefix.to_owned(), policy: Some(policy), is_eventual: true };
        self.ask::<_, Vec<u64>>("set-policy", &request).await.map(drop)
    }
}
