//! Runs an agent: the mesh, and the logs, blobs and daemons of a data folder. It opens no TCP port.
//!
//! The file `agent` marks the folder of an agent, and has the members as JSON. With that file, the ticket and
//! the mesh secrets, an agent starts and serves its data while no server answers.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aspen_api::ClusterTicket;
use aspen_cluster::disk::DiskQuotas;
use aspen_identity::invitations::EnterCluster;
use aspen_mesh_secret_server::{MESH_KEY_FILE, read_secrets};
use aspen_part::{Passes, encryption, write_private};
use net_blobs::{Access, Credentials, Teams};
use net_host::health::HealthOptions;
use net_host::{Host, HostOptions};
use net_node::{CallContext, MeshNode, NodeId, PeerAddr, RpcFailure, Served};
use net_portmap::PortMap;
use net_reconcile::Audit;
use net_types::Backoff;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::Instant;

use super::link::Link;
use super::protocol::{ADMIT, AGENT, Admit, METRICS, Peers, Start, SyncReply, SyncRequest, View};
use crate::node::address::{reachable, route_out};
use crate::node::identity::{Identity, IdentityError};
use crate::node::parts::{Parts, advertised, bind, open_folder};
use crate::node::run_error::RunError;
use crate::node::settings::{Settings, value};
use crate::node::ticket_file::TicketFile;
use crate::node::{cluster_settings, disk_key, host, joining, machine};

const FILE: &str = "agent";
/// The shortest and the longest pause after all servers have failed.
const RETRY: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(3));
/// Time for which an administrator may operate the agent, after a server has checked the token.
const GRANT: Duration = Duration::from_secs(120);
/// Maximum number of administrators at the same time. Each takes a few hundred bytes.
const MAX_OPERATORS: usize = 1_024;

/// Whether a data folder is that of an agent.
pub(crate) fn is_agent(folder: &Path) -> bool {
    folder.join(FILE).exists()
}

/// Makes a data folder that of an agent.
pub(crate) fn mark(folder: &Path) -> Result<(), IdentityError> {
    write_private(&folder.join(FILE), "")
        .map_err(|source| IdentityError::File { name: FILE, source })
}

/// Follows the cluster, and keeps what it learns in the data folder.
struct Follower {
    folder: PathBuf,
    mesh: MeshNode,
    link: Link,
    ticket: ClusterTicket,
    peers: watch::Sender<Peers>,
    request: SyncRequest,
}

impl Follower {
    /// Waits for the next view and applies it. Fails only once the agent was removed.
    async fn next(&mut self) -> Result<(), RunError> {
        let mut backoff = Backoff::new(RETRY);
        let mut has_warned = false;
        loop {
            let applied = match self.link.sync(&self.request).await {
                Ok(SyncReply::Removed) => return Err(RunError::AgentRemoved),
                Ok(SyncReply::TooOld) => return Err(RunError::AgentTooOld),
                Ok(SyncReply::Waited) => Ok(false),
                Ok(SyncReply::Changed { hash, view }) => self.apply(hash, *view).map(|()| true),
                Err(why) => Err(why),
            };
            match applied {
                Ok(is_new) => {
                    if std::mem::take(&mut has_warned) {
                        tracing::info!("the servers answer again");
                    }
                    if is_new {
                        return Ok(());
                    }
                }
                Err(why) => {
                    // An election ends before the pauses are long.
                    let pause = backoff.pause();
                    if pause > RETRY.1 / 2 && !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!(
                            "cannot follow the servers; retrying: {why}. If all servers were replaced, \
                             run `aspen join --agent` again"
                        );
                    }
                    tokio::join!(tokio::time::sleep(pause), self.link.search(&self.ticket));
                }
            }
        }
    }

    fn apply(&mut self, hash: u64, view: View) -> Result<(), String> {
        let View { ticket, secrets, secrets_revision, settings, peers } = view;
        let damaged = || "the answer of a server is damaged".to_owned();
        self.ticket = ticket.parse().map_err(|_| damaged())?;
        let parsed = secrets.parse().ok().and_then(|lines| read_secrets(&lines));
        let parsed = parsed.ok_or_else(damaged)?;
        self.link.set_servers(self.ticket.peers());
        let json = serde_json::to_string(&peers).map_err(|error| error.to_string())?;
        self.peers.send_replace(peers);
        // The servers end the old secret once the agent says that it has the new one.
        if parsed != self.mesh.secrets() {
            let written = encryption::write(&self.folder.join(MESH_KEY_FILE), secrets.as_bytes());
            written.map_err(|error| format!("cannot write {MESH_KEY_FILE}: {error}"))?;
            self.mesh.set_secrets(parsed).map_err(|error| error.to_string())?;
        }
        self.request = SyncRequest { known: hash, secrets_revision, start: None };
        // A full disk must not stop the agent. Its next start then begins with older members.
        let stored = write_private(&TicketFile::new(&self.folder).path(), &format!("{ticket}\n"))
            .and_then(|()| write_private(&self.folder.join(FILE), &json))
            .map_err(|source| IdentityError::File { name: FILE, source })
            .and_then(|()| cluster_settings::begin(&self.folder, &settings));
        if let Err(error) = stored {
            tracing::warn!(%error, "cannot store the members of the cluster");
        }
        Ok(())
    }
}

/// Who may use the data of an agent: the members, and administrators that a server has let in.
#[derive(Clone)]
struct Callers {
    peers: watch::Receiver<Peers>,
    operators: Arc<Passes<NodeId, (Instant, Option<String>)>>,
}

impl Callers {
    fn is_member(&self, node: NodeId) -> bool {
        self.peers.borrow().get(node).is_some()
    }

    fn may_operate(&self, node: NodeId) -> bool {
        self.is_member(node)
            || self.operators.read(&node, |(until, _)| *until > Instant::now()) == Some(true)
    }

    fn ensure_server(&self, node: NodeId) -> Result<(), RpcFailure> {
        if self.peers.borrow().get(node).is_some_and(|peer| peer.is_server) {
            Ok(())
        } else {
            Err(RpcFailure::refused("no_server", "only servers may ask an agent"))
        }
    }

    fn admit(&self, Admit { client, holder }: Admit) -> Result<(), RpcFailure> {
        let until = Instant::now() + GRANT;
        let admitted = self.operators.admit(NodeId(client), None, until, |_| (until, holder));
        admitted.map_err(|error| RpcFailure::refused("at_capacity", error.message))
    }
}

/// A running agent.
pub(crate) struct AgentProcess {
    follower: Follower,
    host: Host,
    ports: Option<PortMap>,
    _machine: Option<net_detect::Watch>,
    _served: Served,
}

impl AgentProcess {
    /// Starts an agent. After `join`, it waits until the cluster has added it.
    pub(crate) async fn start(mut settings: Settings, pool: Handle) -> Result<Self, RunError> {
        Parts::outlive_file_limits()?;
        let folder = settings.data_dir.clone();
        let invited = joining::ticket(&folder)?;
        let ticket = invited.clone().or_else(|| TicketFile::read(&folder));
        let ticket = ticket.ok_or(RunError::AgentRemoved)?;
        settings.ticket.clone_from(&invited);
        for name in settings.shared.own.keys().filter(|name| name.ends_with("-port")) {
            tracing::warn!("ignoring --{name}: an agent opens no port for clients");
        }
        let identity = open_folder(&settings, None)?;
        let known = Identity::known_address(&folder)?;
        let mesh = bind(known, &identity, &settings)?;
        let ports = settings.maps_port.then(|| PortMap::keep(&mesh, folder.join("gateway-port")));
        let _machine = machine::watch(&settings.machine, &folder, &mesh);
        machine::locate(&settings.location, &mesh).map_err(|error| value("--zone", error))?;
        let own = advertised(&settings, reachable(mesh.local_addr(), route_out, known));
        if known != Some(own) {
            Identity::keep_address(&folder, own)?;
        }
        let mut follower = follower(&settings, &mesh, ticket, own);
        if let Some(ticket) = &invited {
            let addr = PeerAddr::direct(mesh.entity_id(), own);
            joining::ask_to_enter(
                &mesh,
                ticket,
                EnterCluster { node_id: identity.member_id, addr },
            )
            .await?;
        }
        // The keys of daemons derive from the cluster's first secret, which no invitation has.
        if invited.is_some() || follower.peers.borrow().0.is_empty() {
            follower.next().await?;
            joining::finish(&folder)?;
        }
        let operators = Arc::new(Passes::new("the daemons", MAX_OPERATORS));
        let callers = Callers { peers: follower.peers.subscribe(), operators };
        let options = host_options(&settings, &follower.link, &callers, &pool);
        let mut host = Host::open(&mesh, &folder, options).await?;
        use_peers(&host, &follower.peers.borrow());
        let _served = serve(&mut host, &mesh, callers, disk_key::watch(&folder, &pool))?;
        tracing::info!(
            node_id = %identity.member_id, entity_id = %mesh.entity_id(), udp = %mesh.local_addr(),
            "serving as an agent"
        );
        Ok(Self { follower, host, ports, _machine, _served })
    }

    /// Follows the cluster. Returns why the agent cannot go on.
    pub(crate) async fn follow(&mut self) -> RunError {
        loop {
            if let Err(end) = self.follower.next().await {
                return end;
            }
            use_peers(&self.host, &self.follower.peers.borrow());
        }
    }

    /// Lets other nodes have the daemons and logs, and closes everything.
    pub(crate) async fn stop(self) {
        tracing::info!("stopping");
        self.host.stop().await;
        if let Some(ports) = self.ports {
            ports.end().await;
        }
        self.follower.mesh.shutdown().await;
        tracing::info!("stopped");
    }
}

fn follower(
    settings: &Settings,
    mesh: &MeshNode,
    ticket: ClusterTicket,
    addr: SocketAddr,
) -> Follower {
    let folder = settings.data_dir.clone();
    // Without readable members, the start waits for a server.
    let stored = std::fs::read(folder.join(FILE)).ok();
    let peers = stored.and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_default();
    let machine = settings.location.machine.clone().unwrap_or_else(net_node::host_name);
    let version = env!("CARGO_PKG_VERSION").to_owned();
    let start = Some(Start { addr, machine, version, top_level: settings.top_level.0 });
    Follower {
        folder,
        mesh: mesh.clone(),
        link: Link::new(mesh, &ticket),
        ticket,
        peers: watch::Sender::new(peers),
        request: SyncRequest { known: 0, secrets_revision: 0, start },
    }
}

fn use_peers(host: &Host, peers: &Peers) {
    host.reconciler().set_membership(peers.membership());
    let names = peers.names();
    net_console::rewrite_logs(move |field| names.apply(field));
}

/// An agent reads no secret, so the credentials of a cold tier are in its environment.
fn credentials_of_environment() -> Credentials {
    Arc::new(|path| {
        let variable = |name: &&str| Some(((*name).to_owned(), std::env::var(name).ok()?));
        let found: std::collections::BTreeMap<_, _> =
            net_objects::VARIABLES.iter().filter_map(variable).collect();
        Box::pin(async move {
            if found.is_empty() {
                Err(format!("an agent cannot read {path}. Start it with these values as variables"))
            } else {
                Ok(found)
            }
        })
    })
}

fn host_options(settings: &Settings, link: &Link, callers: &Callers, pool: &Handle) -> HostOptions {
    let peers = callers.peers.clone();
    let members: net_redex::Members = Arc::new(move || peers.borrow().ids(|_| true));
    let operators = callers.operators.clone();
    let audit = Audit::naming(move |node| operators.read(&node, |(_, holder)| holder.clone())?);
    // Only members store here, and each names the team that it stores for.
    let teams: Option<Teams> = Some(Arc::new(|_| None));
    let disk_quotas = DiskQuotas::with_quotas(settings.data_dir.clone());
    let [of_blobs, of_logs, of_daemons] = [(); 3].map(|()| callers.clone());
    let blobs = net_blobs::StorageOptions {
        admission: Arc::new(move |node| {
            if of_blobs.is_member(node) { Access::Member } else { Access::Nothing }
        }),
        audit: audit.clone(),
        teams: teams.clone(),
        credentials: Some(credentials_of_environment()),
        members: Some(members.clone()),
        disk_quotas: Some(disk_quotas.clone()),
        ..host::blob_options(settings, pool)
    };
    let logs = net_redex::StorageOptions {
        admission: Some(Arc::new(move |node, _| of_logs.may_operate(node))),
        members: Some(members),
        names: Some(Arc::new(link.clone())),
        has_lock: true,
        audit: audit.clone(),
        teams: teams.clone(),
        disk_quotas,
        ..net_redex::StorageOptions::default()
    };
    let daemons = net_daemons::HostOptions {
        admission: Some(Arc::new(move |node, _| of_daemons.may_operate(node))),
        natives: net_daemons::counter::natives(),
        teams,
        audit,
        ..net_daemons::HostOptions::default()
    };
    HostOptions { logs, blobs, daemons, secret: None, remains: None }
}

/// Runs daemons, and answers the questions of members.
fn serve(
    host: &mut Host,
    mesh: &MeshNode,
    callers: Callers,
    of_disk_key: impl Fn() -> Option<net_health::Fault> + Send + Sync + 'static,
) -> Result<Served, RunError> {
    let [askers, watchers, admitting] = [(); 3].map(|()| callers.clone());
    let [named, voting] = [(); 2].map(|()| callers.peers.clone());
    host.run(mesh)?;
    host.answer(mesh, move |node| askers.may_operate(node))?;
    let health = HealthOptions {
        members: Some(Arc::new(move || named.borrow().names())),
        voters: Some(Arc::new(move || voting.borrow().ids(|it| it.is_voter).into_iter().collect())),
        faults: vec![Arc::new(move || of_disk_key().into_iter().collect())],
        serves_no_clients: true,
        ..HealthOptions::default()
    };
    host.show(mesh, move |node| watchers.may_operate(node), health)?;
    let metrics = prometheus::Registry::new();
    let process = machine::collector(String::new());
    for collector in [mesh.collector(), host.logs().collector(), host.blobs().collector(), process]
    {
        metrics.register(collector)?;
    }
    let service =
        mesh.service(AGENT).unlisted().unary(ADMIT, move |context: CallContext, admit| {
            let admitted =
                admitting.ensure_server(context.peer).and_then(|()| admitting.admit(admit));
            std::future::ready(admitted)
        });
    let service = service.unary(METRICS, move |context: CallContext, (): ()| {
        std::future::ready(callers.ensure_server(context.peer).and_then(|()| {
            let text = prometheus::TextEncoder::new().encode_to_string(&metrics.gather());
            text.map_err(RpcFailure::internal)
        }))
    });
    Ok(service.start()?)
}
