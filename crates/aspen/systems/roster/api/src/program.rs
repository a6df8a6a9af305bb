//! A program's node, and the task that keeps it in the roster.

use std::time::Duration;

use aspen_api::{ApiError, ErrorCode};
use aspen_client::Client;
use net_node::{EntityKeypair, Entry, MeshConfig, MeshNode, MeshSecret, PeerAddr, RelayPolicy};
use net_types::limits::MAX_PEER_ADDRS;
use rand_core::{OsRng, RngCore};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::limits::{SYNC_PAUSE, SYNC_WAIT};
use crate::peers::{Own, Peers};
use crate::{Announcement, GetProgramRights, ProgramRights, SyncProgram, mesh_rights};

/// Time between two attempts while no leader answers. It is well below the grace of a new roster.
const RETRY: Duration = Duration::from_millis(500);

/// The result of the last attempt to enter the roster.
type EntryResult = Option<Result<(), ApiError>>;

/// A node that publishes, subscribes, serves and calls as far as its token allows. It runs until its token
/// ends, or until [`MeshNode::shutdown`]. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Program {
    node: MeshNode,
    refusal: watch::Receiver<Option<ApiError>>,
    is_wanted: watch::Sender<bool>,
    entry: watch::Receiver<EntryResult>,
}

impl Program {
    /// Starts a node with a new identity and the token of `client`. It knows its peers when this returns.
    ///
    /// `FORBIDDEN` if the token has no right for channels or calls.
    #[net_task::boxed]
    pub async fn join(client: &Client) -> Result<Self, ApiError> {
        let program = Self::bind(client).await?;
        if let Err(error) = program.entered().await {
            program.node.shutdown().await;
            return Err(error);
        }
        Ok(program)
    }

    /// The same, but the node stays out of the roster until [`Program::enter`]. So it costs other programs
    /// nothing.
    #[net_task::boxed]
    pub async fn bind(client: &Client) -> Result<Self, ApiError> {
        Self::start(client, &client.send(GetProgramRights {}).await?, false)
    }

    /// The same for a member that passes on the events of another protocol, and knows its rights itself. Such
    /// programs do not meet each other, so no event is passed on twice.
    pub fn gateway(client: &Client, granted: &ProgramRights) -> Result<Self, ApiError> {
        Self::start(client, granted, true)
    }

    fn start(client: &Client, granted: &ProgramRights, is_gateway: bool) -> Result<Self, ApiError> {
        let guest_key =
            granted.guest_key.as_ref().and_then(|key| key[..].try_into().ok()).map(MeshSecret::new);
        let parent = guest_key.is_none().then(|| client.node().clone());
        let (sender, own) = watch::channel(Own::new());
        let (node, peers) = bind(client.node(), guest_key, Peers::new(sender))?;
        let rights = Some(mesh_rights(&granted.rights));
        node.with_protocol(peers, |_, cx| cx.set_rights(cx.identity().entity_id(), rights));
        let mut follower = Follower {
            client: client.on(node.clone()),
            peers,
            own,
            parent,
            sequence: 0,
            is_gateway,
        };
        let (refused, refusal) = watch::channel(None);
        let (is_wanted, mut wanted) = watch::channel(false);
        let (entered, entry) = watch::channel(None);
        net_task::spawn(async move {
            if wanted.changed().await.is_ok() {
                refused.send_replace(follower.run(&entered).await);
            }
        });
        Ok(Self { node, refusal, is_wanted, entry })
    }

    /// Has the node enter the roster in the background.
    pub fn enter(&self) {
        if !*self.is_wanted.borrow() {
            self.is_wanted.send_replace(true);
        }
    }

    /// The same, and waits until the node knows its peers. After an outage, the node keeps trying.
    pub async fn entered(&self) -> Result<(), ApiError> {
        self.enter();
        let entry = self.entry.clone().wait_for(Option::is_some).await.map(|it| it.clone());
        // A node that has ended says so itself.
        entry.ok().flatten().unwrap_or(Ok(()))
    }

    /// The node, for [`MeshNode::publisher`], [`MeshNode::subscribe`], [`MeshNode::service`] and
    /// [`MeshNode::client`].
    pub fn node(&self) -> &MeshNode {
        &self.node
    }

    /// Why the cluster has ended the node, if it has: its token has expired or was revoked.
    pub fn refusal(&self) -> Option<ApiError> {
        self.refusal.borrow().clone()
    }

    /// Waits until the node ends, and returns its [refusal](Self::refusal).
    pub async fn ended(&self) -> Option<ApiError> {
        // An error means that the task has ended, which is the event to wait for.
        let _ = self.refusal.clone().changed().await;
        self.refusal()
    }
}

fn bind(
    parent: &MeshNode,
    guest_key: Option<MeshSecret>,
    peers: Peers,
) -> Result<(MeshNode, Entry<Peers>), ApiError> {
    let failed = |why: String| {
        ApiError::new(ErrorCode::InternalError, format!("cannot start a node: {why}"))
    };
    let mut seed = [0; 32];
    OsRng.try_fill_bytes(&mut seed).map_err(|error| failed(error.to_string()))?;
    let secrets = guest_key.map_or_else(|| parent.secrets(), Into::into);
    let addr = (parent.local_addr().ip(), 0).into();
    let mut config = MeshConfig::new(EntityKeypair::from_seed(seed), secrets, addr);
    (config.endpoint.is_restricted, config.endpoint.relay) = (true, RelayPolicy::Off);
    let peers = config.protocols.add([], peers);
    Ok((MeshNode::bind(config).map_err(|error| failed(error.to_string()))?, peers))
}

/// Keeps a node in the roster, and shuts it down when it is dropped.
struct Follower {
    client: Client,
    peers: Entry<Peers>,
    own: watch::Receiver<Own>,
    /// The node that follows changes of the mesh secret, in a cluster without guests.
    parent: Option<MeshNode>,
    sequence: u64,
    is_gateway: bool,
}

impl Drop for Follower {
    fn drop(&mut self) {
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let client = self.client.clone();
            runtime.spawn(async move { client.shutdown().await });
        }
    }
}

impl Follower {
    /// Sends one request, unless this node announces something else first. Returns whether more is to be done.
    async fn sync(&mut self, wait: Duration) -> Result<bool, ApiError> {
        let node = self.client.node();
        let own = self.own.borrow_and_update().clone().into_iter();
        let addrs = node.local_addrs().into_iter().take(MAX_PEER_ADDRS).collect();
        let cursor = node.with_protocol(self.peers, |peers, _| peers.cursor);
        self.sequence += 1;
        let request = SyncProgram {
            sequence: self.sequence,
            addr: PeerAddr { entity_id: node.entity_id(), addrs, relays: Vec::new() },
            announcements: own
                .map(|(topic, body)| Announcement { topic: topic.0.into(), body })
                .collect(),
            cursor,
            wait_ms: wait.as_millis() as u64,
            is_gateway: self.is_gateway,
        };
        let answer = async {
            if wait.is_zero() {
                self.client.send(request).await
            } else {
                self.client.send_within(request, wait * 2).await
            }
        };
        let changes = tokio::select! {
            answer = answer => answer?,
            Ok(()) = self.own.changed(), if !wait.is_zero() => return Ok(true),
        };
        let has_more = changes.has_more;
        node.with_protocol(self.peers, |peers, cx| peers.apply(cx, cursor, changes));
        Ok(has_more)
    }

    async fn run(&mut self, entered: &watch::Sender<EntryResult>) -> Option<ApiError> {
        let mut wait = Duration::ZERO;
        while !self.client.node().is_ending() {
            if let Some(parent) = &self.parent {
                // The other node has accepted the same secrets.
                let _ = self.client.node().set_secrets(parent.secrets());
            }
            let pause = sleep(SYNC_PAUSE);
            let synced = self.sync(wait).await;
            if !matches!(*entered.borrow(), Some(Ok(()))) && !matches!(synced, Ok(true)) {
                entered.send_replace(Some(synced.clone().map(drop)));
            }
            match synced {
                // A request that does not wait is never given up, so a restless node still hears of
                // revocations.
                Ok(has_more) => wait = if has_more { Duration::ZERO } else { SYNC_WAIT },
                Err(error)
                    if matches!(error.code, ErrorCode::Unauthorized | ErrorCode::Forbidden) =>
                {
                    return Some(error);
                }
                Err(error) => {
                    tracing::debug!(%error, "the roster is out of reach");
                    sleep(RETRY).await;
                }
            }
            pause.await;
        }
        None
    }
}
