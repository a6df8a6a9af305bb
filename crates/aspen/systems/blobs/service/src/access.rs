//! Time-limited grants that let clients use a node's blobs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_api::cluster::Done;
use aspen_api::service::Caller;
use aspen_api::{Action, ApiError, Kind, Needs, Over, family, numbers, record, request};
use aspen_part::{PassHolder, Passes, Site};
use net_blobs::{Access, BlobHash};
use net_node::NodeId;
use tokio::time::Instant;

use crate::limits::MAX_BLOB_CLIENTS;

/// Time for which a client may use blobs. It asks again before that is over.
const GRANT: Duration = Duration::from_secs(120);

numbers! {
    /// What a client wants to do with blobs. Each includes those before it.
    pub enum Rights {
        /// Read blobs whose hash it knows. The token must allow to read some key, to run a daemon or to use
        /// jobs.
        Read = 0,
        /// Store blobs. The token must allow to write some key, to run a daemon or to use jobs.
        Write = 1,
        /// List and release the blobs of others. The token must be one of an administrator.
        Manage = 2,
    }
}

record! {
    /// The answer to [`OpenBlobs`].
    pub struct Opened {
        /// For how long the node answers, in milliseconds.
        pub ttl_ms: u64,
    }

    /// The answer to [`ReleaseBlobs`].
    pub struct Released {
        /// Blobs that rows need and that no member has; a thousand at most. The member logs their hashes.
        pub lost_count: u64,
    }
}

request! {
    /// Asks a member to let the caller's node use its blobs.
    pub struct OpenBlobs {
        /// What for.
        pub rights: Rights,
    }
    number: family::BLOB, 0;
    reply: Opened;
    kind: |_| Kind::Node;
    needs: |open| needs(open.rights);

    /// Releases the blobs that no row of the store needs any more, such as the blobs of deleted S3 objects.
    pub struct ReleaseBlobs {
        /// Blobs that were stored within this time stay, in milliseconds.
        pub age_ms: u64,
    }
    number: family::BLOB, 1;
    reply: Released;
    kind: |_| Kind::Once;
    needs: |_| needs(Rights::Manage);
    audit: |_| "release the blobs that no row needs".to_owned();

    /// Begins, renews or ends a hold, which keeps a blob from being released until its row is written.
    pub struct HoldBlob {
        /// The blob.
        pub blob: BlobHash,
        /// A random number of the writer.
        pub id: u64,
        /// For how long, in milliseconds; a day at most. 0 ends the hold.
        pub ttl_ms: u64,
    }
    number: family::BLOB, 2;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| needs(Rights::Write);
}

fn needs(rights: Rights) -> Needs<'static> {
    match rights {
        Rights::Read => Needs::right(Action::Read, Over::Blobs),
        Rights::Write => Needs::right(Action::Write, Over::Blobs),
        Rights::Manage => Needs::Admin("list and release blobs"),
    }
}

impl From<Rights> for Access {
    fn from(rights: Rights) -> Self {
        match rights {
            Rights::Read => Self::Read,
            Rights::Write => Self::Write,
            Rights::Manage => Self::Manage,
        }
    }
}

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

    /// The team whose disk quota a node uses. It outlasts the grant, which may end during a call.
    pub fn team(&self, node: NodeId) -> Option<String> {
        self.0.read(&node, |grants| grants.team.clone())?
    }
}
