//! Time-limited grants that let clients use a node's blobs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_api::ApiError;
use aspen_api::service::Caller;
use aspen_blobs::Opened;
use aspen_part::{PassHolder, Passes, Site};
use net_blobs::Access;
use net_node::NodeId;
use tokio::time::Instant;

use crate::limits::MAX_BLOB_CLIENTS;

/// Time for which a client may use blobs. It asks again before that is over.
const GRANT: Duration = Duration::from_secs(120);

/// The clients that may use the blobs of this node. Clones are handles of the same list.
#[derive(Clone, Debug)]
pub struct Clients(Arc<Passes<NodeId, Grants>>);

impl Default for Clients {
    fn default() -> Self {
        Self(Arc::new(Passes::new("the blobs", MAX_BLOB_CLIENTS)))
    }
}

#[derive(Debug, Default)]
struct Grants {
    /// Until when a client may do what. A program may ask for less while it still does more.
    until: BTreeMap<Access, Instant>,
    /// The team of the last token that let the client store.
    team: Option<String>,
}

impl Clients {
    /// Lets a node in. `AT_CAPACITY` while too many others are.
    pub(crate) async fn admit(
        &self,
        site: &Site,
        node: NodeId,
        access: Access,
        caller: &Caller,
    ) -> Result<Opened, ApiError> {
        let until = Instant::now() + GRANT;
        self.0.admit(node, PassHolder::named(site, caller).await?, until, |old| {
            let mut grants = old.unwrap_or_default();
            grants.until.insert(access, until);
            if access >= Access::Write {
                grants.team.clone_from(&caller.team);
            }
            grants
        })?;
        Ok(Opened { ttl_ms: GRANT.as_millis() as u64 })
    }

    /// Ends the access of clients whose tokens are revoked.
    pub(crate) async fn follow_revocations(self, site: Site) {
        self.0.follow_revocations(&site).await;
    }

    /// The name in the token that a node has shown last.
    pub fn name(&self, node: NodeId) -> Option<String> {
        self.0.name(&node)
    }

    /// What a node may do.
    pub fn access(&self, node: NodeId) -> Access {
        let now = Instant::now();
        let most = |grants: &Grants| {
            grants.until.iter().filter(|(_, until)| **until > now).map(|(access, _)| *access).max()
        };
        self.0.read(&node, most).flatten().unwrap_or(Access::Nothing)
    }

    /// The team whose quota of the space a node uses. It outlasts the grant, which may end during a call.
    pub fn team(&self, node: NodeId) -> Option<String> {
        self.0.read(&node, |grants| grants.team.clone())?
    }
}
