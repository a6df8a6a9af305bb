//! Every part of a node, in the order in which it starts. They stop in the reverse order.
//!
//! Invariant: a part that runs needs only parts that started before it.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aspen_api::ClusterTicket;
use aspen_api::service::{Interceptor, Origin, Others, Service, Services};
use aspen_cluster::disk::{Disk, FolderLock, FsDisk, MemoryDisk, Room, is_full};
use aspen_cluster::{
    BackupRows, ClusterConfig, ClusterNode, ClusterServices, MeshTransport, Refused, RequestServer,
    core_services,
};
use aspen_door::{HttpDoor, Opening, PartDoor, WebPart};
use aspen_kv::Intercepted;
use aspen_part::{AnyStore, InvalidSetting, Part, Ports, Site, Tables, TokenPolicy};
use net_backup::Rebuild;
use net_blobs::{BlobKey, Blobs};
use net_detect::Watch;
use net_door::Doors;
use net_host::Host;
use net_node::{
    BindError, EntityKeypair, MeshConfig, MeshNode, PeerAddr, StopSignals, set_wall_clock,
};
use net_portmap::PortMap;
use prometheus::core::Collector;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::{JoinHandle, JoinSet};

use crate::address::{reachable, route_out};
use crate::host::{self, Clients};
use crate::http::{self, HttpSettings};
use crate::identity::{Identity, random};
use crate::invitations::Invitations;
use crate::machine::{self, Machines};
use crate::members::{Guard, Member};
use crate::protected::Protected;
use crate::restore;
use crate::run_error::RunError;
use crate::settings::{Settings, SettingsError, StorageBackend};
use crate::status::{self, Cluster, ClusterAccess, ConsoleService, StatusService};
use crate::ticket_file::TicketFile;
use crate::{certificates, joining, maintenance};

/// Time for requests under way when the node stops.
const DRAIN: Duration = Duration::from_secs(30);
/// Time for connections of doors to finish when the node stops.
const CLOSE_DOORS: Duration = Duration::from_secs(5);
/// Time for another node to take the lead when this one stops.
const HAND_OVER: Duration = Duration::from_secs(5);

/// Open files that are asked for.
const MAX_OPEN_FILES: u64 = 1 << 20;

/// Time for another process with this node's identity to answer.
const ANSWER: Duration = Duration::from_secs(1);

/// A running node.
pub(crate) struct Parts {
    // 1. The data folder, which is this process's alone until it ends. 2. The mesh: identity, port, sessions,
    // the port on the network's gateway if one is asked for, and what the
    //    mesh hears of the machine.
    mesh: MeshNode,
    ports: Option<PortMap>,
    machine: Option<Watch>,
    // 3. The cluster member: log, state, consensus.
    node: ClusterNode,
    // 4. What answers requests: the services of the registry, and their way from the mesh.
    server: RequestServer,
    services: ClusterServices,
    // 5. The logs, blobs and daemons that members have together.
    host: Host,
    // 6. The doors for foreign protocols.
    doors: Doors,
    // 7. What systems do in the background.
    work: JoinSet<()>,
    // 8. The ticket file, which tells others that the node can be reached.
    ticket: JoinHandle<()>,
    // 9. Telling the members where the node is, if they know another address.
    moving: Option<JoinHandle<()>>,
    // 10. Remembering what the members' machines are called.
    naming: JoinHandle<()>,
    /// What an invited node needs until it is a member.
    joining: Option<(Site, ClusterTicket)>,
}

impl Parts {
    /// Starts every part. A folder that was never used becomes a cluster of one node at once,
    /// unless the settings name others to join.
    pub(crate) async fn start(mut settings: Settings, pool: Handle) -> Result<Self, RunError> {
        Self::outlive_file_limits()?;
        let invited = joining::ticket(&settings.data_dir)?;
        settings.ticket = invited.clone().or(settings.ticket);
        let mut doors = doors(&settings.http)?.on(pool.clone());
        let rebuild = restore::open(&settings).await?;
        let folder = settings.data_dir.clone();
        let (disk, identity) = open_folder(&settings, rebuild.as_ref())?;
        let root_token = settings.tokens.write_root_token(&identity.keypair);
        root_token.map_err(RunError::RootToken)?;
        let known = Identity::known_address(&folder)?;
        let mesh = bind(known, &identity, &settings)?;
        let port_file = settings.data_dir.join("gateway-port");
        let ports = settings.maps_port.then(|| PortMap::keep(&mesh, port_file));
        let machine = machine::watch(&settings.machine, &folder, &mesh);
        let located = machine::locate(&settings.location, &mesh);
        located.map_err(|error| crate::settings::value("--zone", error))?;
        let own = reachable(mesh.local_addr(), route_out, known);
        let addr = PeerAddr::direct(mesh.entity_id(), own);
        let backup =
            rebuild.as_ref().filter(|_| identity.is_forming).map(|it| restore::rows(it, &pool));
        let disk = NodeDisk { disk, has_run: known.is_some(), backup, invited: invited.clone() };
        let machines = Machines::of(&mesh, &folder);
        let guard = Arc::new(Guard::default());
        let node = start_node(&settings, &identity, (&machines, &guard), &mesh, addr, disk).await?;
        // Presence, logs and blobs must not follow a wrong clock either.
        set_wall_clock(node.clone());
        let naming = tokio::spawn(machines.keep(node.clone()));
        let moved_from = known.filter(|known| *known != own);
        ensure_only(&node, &identity, moved_from, own).await?;
        let around = [Some(doors.collector()), ports.as_ref().map(PortMap::collector)];
        let around = around.into_iter().flatten().collect();
        let clients = Clients::default();
        let site = site(&settings, &identity, &mesh, &node, pool);
        let mut all = settings.systems.clone().part(&site).map_err(SettingsError::from)?;
        all.part.join(clients.part(&site));
        all.part.join(crate::tables::part(&site));
        all.part.join(Part::service(Invitations { site: site.clone(), node: node.clone() }));
        let WebPart { part, pages: part_pages, doors: part_doors } = all;
        site.tables.set(part.tables).map_err(RunError::Tables)?;
        node.find_credentials_in(site.tables.all());
        let whole = Arc::new(StatusService::default());
        let console = ConsoleService::new(&site, whole.clone());
        let all = part.services.into_iter().chain([whole.clone() as _, console.clone() as _]);
        let answers = (all.collect(), part.interceptors);
        let metrics = prometheus::Registry::new();
        let (server, services) = serve(&settings, (&mesh, &node), answers, &metrics, around)?;
        introduce_peers(&settings, &mesh);
        if identity.is_forming {
            form(&node, &site, rebuild.as_ref()).await?;
        }
        site.others.set(&server.services(Origin::Process));
        server.registry().start().await.map_err(RunError::Service)?;
        let own_services = server.services(Origin::Process);
        let mut host = host::open(&site, &node, &clients, settings.blob_cache_bytes).await?;
        let is_empty = identity.is_forming && rebuild.is_none();
        if let Some(rebuild) = rebuild {
            restore::fill(&site, &host, rebuild).await?;
        }
        let tls = settings.http.tls.as_ref();
        let monitor = host::run(&mut host, (&site, &node), &clients, tls, own_services.clone())?;
        crate::recover::finish(&site, &node, &host).await?;
        let callers =
            settings.http.services(&server, settings.tokens.is_required, &site.check_token);
        let mut pages = http::pages(settings.http.origin() == Origin::Process);
        pages.push(status::web(callers.clone()));
        pages.extend(part_pages);
        let door = HttpDoor::new(pages, &callers)?;
        let http = doors.open(door, settings.http.config()).await?;
        http::publish_address(&folder, http);
        metrics.register(machine::collector(settings.http.page(http, own)))?;
        metrics.register(monitor.collector())?;
        let reach =
            ClusterAccess { node: node.clone(), mesh: mesh.clone(), own: own_services.clone() };
        whole.begin(Cluster::new(reach.clone(), monitor.clone()));
        let reconciler = host.reconciler().clone();
        let member = Arc::new(Member { node: node.clone(), reach, monitor, reconciler });
        guard.begin(&member);
        metrics.register(host.logs().collector())?;
        metrics.register(host.blobs().collector())?;
        open_doors(&mut doors, part_doors, &settings.http, own, own_services).await?;
        let mut work = JoinSet::new();
        for task in part.work {
            work.spawn_on(task, &site.pool);
        }
        work.spawn_on(certificates::keep(&site, &settings.http, own.ip()), &site.pool);
        work.spawn_on(console.record(charted(&node, &server, &host)), &site.pool);
        work.spawn(member.clone().keep_voters(site.clone()));
        work.spawn(member.follow());
        work.spawn(node.clone().follow_token_keys());
        work.spawn(node.clone().follow_revocations());
        work.spawn(maintenance::yield_leadership(node.clone(), host.reconciler().clone()));
        let ticket = keep_ticket(&folder, settings.client_dir, &node, &mesh)?;
        let moving = keep_address(&folder, &node, known, own)?;
        tracing::info!(
            node_id = %node.member_id(), entity_id = %mesh.entity_id(), udp = %mesh.local_addr(),
            %http, initialized = node.is_initialized(), "serving"
        );
        let joining = invited.map(|ticket| (site, ticket));
        if joining.is_none() {
            say_what_it_is_in(&node, &folder, is_empty);
        }
        Ok(Self {
            mesh,
            ports,
            machine,
            node,
            server,
            services,
            host,
            doors,
            work,
            ticket,
            moving,
            naming,
            joining,
        })
    }

    /// Returns once an invited node is a member, and at once for other nodes.
    pub(crate) async fn join(&self) -> Result<(), RunError> {
        let Some((site, ticket)) = &self.joining else { return Ok(()) };
        joining::enter(site, &self.node, ticket).await
    }

    /// Handles SIGXFSZ, so that a file which reaches the limit of its size is an error, handled like a
    /// full disk, and not the end of the process. Raises the number of open files, of which a large state
    /// needs thousands, as far as the system lets it.
    pub(crate) fn outlive_file_limits() -> Result<(), RunError> {
        let files = getrlimit(Resource::Nofile);
        let most = files.maximum.map_or(MAX_OPEN_FILES, |most| most.min(MAX_OPEN_FILES));
        if files.current.is_some_and(|current| current < most)
            && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: Some(most), ..files })
        {
            tracing::warn!(%error, "cannot raise the limit of open files");
        }
        let limit = SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw());
        // The handler stays when this is dropped.
        signal(limit).map(drop).map_err(RunError::Signal)
    }

    /// Returns once the process is asked to stop, or why the node cannot go on.
    pub(crate) async fn wait_for_end(&self, signals: &mut StopSignals) -> Result<(), RunError> {
        tokio::select! {
            biased;
            () = signals.recv() => Ok(()),
            why = self.node.refused() => Err(RunError::Refused { node: self.node.member_id(), why }),
            reason = self.node.ended() => Err(RunError::Ended(reason)),
        }
    }

    /// Hands leadership on, finishes what is under way and stops every part.
    pub(crate) async fn stop(mut self) {
        tracing::info!("stopping");
        self.ticket.abort();
        self.naming.abort();
        self.moving.iter().for_each(JoinHandle::abort);
        if self.node.is_leader() && self.node.cluster_state().nodes.iter().any(is_other_voter) {
            let hand_over = self.node.transfer_leader(None);
            match tokio::time::timeout(HAND_OVER, hand_over).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::warn!(%error, "leadership was not handed over"),
                Err(_) => tracing::warn!("leadership was not handed over: timeout"),
            }
        }
        if !self.server.drain(DRAIN).await {
            tracing::warn!("stopped before some requests had finished");
        }
        if !self.doors.close(CLOSE_DOORS).await {
            tracing::warn!("some connections of doors were still open");
        }
        self.work.shutdown().await;
        self.host.stop().await;
        self.server.registry().stop(DRAIN).await;
        drop((self.services, self.machine));
        self.node.shutdown().await;
        if let Some(ports) = self.ports {
            ports.end().await;
        }
        self.mesh.shutdown().await;
        tracing::info!("stopped");
    }
}

fn is_other_voter(node: &aspen_api::cluster::ClusterMember) -> bool {
    node.is_voter && !node.is_leader
}

/// Refuses a data folder of an older version, and changes nothing.
pub(crate) fn ensure_readable(folder: &Path) -> Result<(), RunError> {
    match aspen_cluster::has_older_rows(folder) || net_redex::has_older_logs(folder) {
        true => Err(RunError::OlderFolder { path: folder.display().to_string() }),
        false => Ok(()),
    }
}

/// Locks the data folder, and reads or creates the node's identity.
fn open_folder(
    settings: &Settings,
    rebuild: Option<&Rebuild>,
) -> Result<(FsDisk, Identity), RunError> {
    let folder = &settings.data_dir;
    let path = || folder.display().to_string();
    if settings.is_existing {
        Identity::ensure_exists(folder)?;
    }
    ensure_readable(folder)?;
    let disk = FsDisk::open(folder).map_err(|source| RunError::Folder { path: path(), source })?;
    let lock =
        FolderLock::acquire(folder).map_err(|source| RunError::Locked { path: path(), source })?;
    // Work on the disk that has begun may outlive the node, but not the process.
    std::mem::forget(lock);
    rebuild.map_or(Ok(()), Rebuild::begin)?;
    let joins = settings.ticket.is_some() || !settings.peers.is_empty();
    let mut identity = Identity::load(folder, settings, joins)?;
    if let Some(rebuild) = rebuild {
        identity.inherit(folder, rebuild.first_secret()?)?;
    }
    Ok((disk, identity))
}

/// Opens the port that is asked for; if none is, the one by which the other members know this node.
/// If that is taken, perhaps by a copy of this node, whose two votes would count, nothing is opened.
fn bind(
    known: Option<SocketAddr>,
    identity: &Identity,
    settings: &Settings,
) -> Result<MeshNode, RunError> {
    // Elsewhere a caller without a token may do everything.
    let guest_services = host::guest_services(settings.tokens.is_required);
    let asked = settings.bind;
    let open = |addr| {
        let config = MeshConfig::new(identity.keypair.clone(), identity.secrets.clone(), addr);
        MeshNode::bind(MeshConfig { discovers: true, guest_services, ..config })
    };
    let Some(known) = known.filter(|_| asked.port() == 0) else { return Ok(open(asked)?) };
    open(SocketAddr::new(asked.ip(), known.port())).map_err(|error| match &error {
        BindError::Socket { source, .. } if source.kind() == io::ErrorKind::AddrInUse => {
            RunError::KnownPort(error)
        }
        _ => RunError::Bind(error),
    })
}

/// Refuses to be a second process of a cluster of one. Larger clusters have members who notice it.
async fn ensure_only(
    node: &ClusterNode,
    identity: &Identity,
    moved_from: Option<SocketAddr>,
    own: SocketAddr,
) -> Result<(), RunError> {
    let Some(known) = moved_from.filter(|_| node.cluster_state().nodes.len() == 1) else {
        return Ok(());
    };
    if !answers_at(known, identity).await {
        return Ok(());
    }
    node.shutdown().await;
    let node = identity.member_id;
    let text = format!(
        "node {node} runs at {known}; a second process with its identity, at {own}, is refused"
    );
    Err(RunError::Refused { node, why: Refused::Copied(text) })
}

/// Whether a process with this identity answers at an address. It is asked under another identity, so
/// that its sessions stay as they are.
async fn answers_at(addr: SocketAddr, identity: &Identity) -> bool {
    let any = match addr {
        SocketAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        SocketAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    };
    let asker = EntityKeypair::from_seed(random());
    let config = MeshConfig::new(asker, identity.secrets.clone(), SocketAddr::new(any, 0));
    let Ok(mesh) = MeshNode::bind(config) else { return false };
    let peer = PeerAddr::direct(identity.keypair.entity_id(), addr);
    let answer = tokio::time::timeout(ANSWER, mesh.connect(&peer)).await;
    mesh.shutdown().await;
    matches!(answer, Ok(Ok(_)))
}

/// Notes under which address others know this node, once they do.
fn keep_address(
    folder: &Path,
    node: &ClusterNode,
    known: Option<SocketAddr>,
    own: SocketAddr,
) -> Result<Option<JoinHandle<()>>, RunError> {
    let Some(old) = known else {
        Identity::keep_address(folder, own)?;
        return Ok(None);
    };
    if old == own {
        return Ok(None);
    }
    let (node, folder) = (node.clone(), folder.to_path_buf());
    Ok(Some(tokio::spawn(async move {
        node.announce_move(old).await;
        if let Err(error) = Identity::keep_address(&folder, own) {
            tracing::warn!(%error, "cannot store the new address; retrying");
        }
    })))
}

/// The node as its systems see it.
fn site(
    settings: &Settings,
    identity: &Identity,
    mesh: &MeshNode,
    node: &ClusterNode,
    pool: Handle,
) -> Site {
    let (key, judge, owner) = (identity.keypair.clone(), node.clone(), node.clone());
    Site {
        store: AnyStore::new(node.store()),
        guarded_store: crate::protected::guard(node.store()),
        freeze_rows: Arc::new(move || {
            let owner = owner.clone();
            Box::pin(async move { owner.freeze_rows().await })
        }),
        blobs: Blobs::through(mesh, mesh.node_id()),
        logs: Arc::default(),
        blob_key: settings
            .encrypts_blobs
            .then(|| BlobKey::pending("it is looking for the seal key")),
        room: node.room().clone(),
        pool,
        ports: Ports {
            host: settings.http.addr.ip(),
            has_tls: settings.http.tls.is_some(),
            tokens: settings.tokens.policy(),
        },
        tables: Tables::default(),
        shareables: aspen_part::Shareables::default(),
        others: Others::default(),
        mesh: mesh.clone(),
        folder: settings.data_dir.clone(),
        member: Arc::new(node.clone()),
        sign: Arc::new(move |domain, statement| key.sign(domain, statement)),
        check_token: Arc::new(move |origin, token| {
            let judge = judge.clone();
            Box::pin(async move { judge.verify_token(origin, token).await })
        }),
    }
}

/// The node's doors, all closed. Fails if the node cannot keep as many connections as the user asks for.
fn doors(http: &HttpSettings) -> Result<Doors, SettingsError> {
    let doors = Doors::new();
    if http.max_connections.is_some_and(|wanted| wanted > doors.capacity()) {
        let text = format!(
            "the limit of open files leaves room for {} connections. Raise it with `ulimit -Hn`, or with \
             LimitNOFILE in a service unit",
            doors.capacity()
        );
        return Err(InvalidSetting::new("--max-connections", text).into());
    }
    Ok(doors)
}

/// Opens the doors of systems at the address of the HTTP door. `own` is where others reach the node.
async fn open_doors(
    doors: &mut Doors,
    closed: Vec<PartDoor>,
    http: &HttpSettings,
    own: SocketAddr,
    services: Services,
) -> Result<(), RunError> {
    let all: IpAddr = match http.addr {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let outer_host = reachable((all, 0).into(), route_out, Some(own)).ip();
    for door in closed {
        let (name, config) = (door.name, http.config_of(door.port));
        let (tls, services) = (http.tls.clone(), services.clone());
        let addr = door.open(doors, Opening { config, tls, outer_host, services }).await?;
        tracing::info!("a door is open: {name}={addr}");
    }
    Ok(())
}

/// What answers the requests of clients: services, and what stands before the store.
type RequestHandlers = (Vec<Arc<dyn Service>>, Vec<Arc<dyn Interceptor>>);

/// Builds what answers requests and offers it on the mesh. `around` measures what belongs to neither.
fn serve(
    settings: &Settings,
    (mesh, node): (&MeshNode, &ClusterNode),
    (services, interceptors): RequestHandlers,
    metrics: &prometheus::Registry,
    around: Vec<Box<dyn Collector>>,
) -> Result<(RequestServer, ClusterServices), RunError> {
    let protected: Arc<dyn Interceptor> = Arc::new(Protected);
    let keys =
        Intercepted::new(node.state(), [protected].into_iter().chain(interceptors).collect());
    let registry = core_services(node, keys, metrics, services)?;
    let own = registry.collectors();
    let server = RequestServer::new(node.clone(), registry, settings.max_clients);
    let collectors = [mesh.collector(), node.collector(), server.collector()];
    for collector in collectors.into_iter().chain(around).chain(own) {
        metrics.register(collector)?;
    }
    let services = ClusterServices::serve(mesh, node, &server)?;
    Ok((server, services))
}

/// The sources of the numbers in the console's charts.
fn charted(node: &ClusterNode, server: &RequestServer, host: &Host) -> Vec<Box<dyn Collector>> {
    let mut all = server.registry().collectors();
    all.retain(|it| it.desc().iter().any(|desc| desc.fq_name.contains("aspen_jobs")));
    all.extend([node.collector(), server.collector(), host.blobs().collector()]);
    all
}

/// What a node finds on disks.
struct NodeDisk {
    disk: FsDisk,
    /// Whether a node has run with it.
    has_run: bool,
    backup: Option<BackupRows>,
    /// The ticket of an invitation whose node is no member yet.
    invited: Option<ClusterTicket>,
}

/// Makes a node the first member of its cluster.
async fn form(node: &ClusterNode, site: &Site, rebuild: Option<&Rebuild>) -> Result<(), RunError> {
    if !node.is_initialized() {
        node.init().await.map_err(RunError::Init)?;
    }
    if let Some(rebuild) = rebuild {
        restore::adopt_rows(site, rebuild).await?;
    }
    // Before the first request, so that each backup has the key of the root token.
    node.record_token_keys().await.map_err(RunError::Service)?;
    Ok(Identity::formed(&site.folder)?)
}

async fn start_node(
    settings: &Settings,
    identity: &Identity,
    (machines, guard): (&Machines, &Arc<Guard>),
    mesh: &MeshNode,
    addr: PeerAddr,
    NodeDisk { disk, has_run, backup, invited }: NodeDisk,
) -> Result<ClusterNode, RunError> {
    let (disk, has_run): (Arc<dyn Disk>, bool) = match settings.storage_backend {
        StorageBackend::Disk => (Arc::new(disk), has_run),
        StorageBackend::Inmemory => (Arc::new(MemoryDisk::new()), false),
    };
    let (asked, callers, guests) = (mesh.clone(), mesh.clone(), mesh.clone());
    let answers_guests = settings.tokens.is_required;
    let config = ClusterConfig {
        mesh_secrets: Some(Arc::new(move || asked.secrets())),
        lacks_new_secret: Arc::new(move |caller| callers.lacks_new_secret(caller)),
        is_guest: Arc::new(move |caller| answers_guests && guests.is_guest(caller)),
        inviters: invited.map(|ticket| ticket.mesh.peers).unwrap_or_default(),
        timing: settings.timing,
        top_level: settings.top_level,
        history: settings.history,
        backup,
        authorizer: settings.tokens.authorizer(),
        room: match settings.tokens.policy() {
            TokenPolicy::Ignored => Room::default(),
            TokenPolicy::Optional | TokenPolicy::Required => {
                Room::with_shares(settings.data_dir.clone())
            }
        },
        has_run,
        machine_of: machines.names(),
        member_guard: Some(guard.clone()),
        ..ClusterConfig::new(identity.member_id, addr, disk)
    };
    let transport = Arc::new(MeshTransport::new(mesh.clone()));
    let node = identity.member_id;
    let started = ClusterNode::start(config, transport).await;
    started.map_err(|source| RunError::Start { node, source })
}

/// Tells the mesh where the peers are that the settings name.
fn introduce_peers(settings: &Settings, mesh: &MeshNode) {
    let own = mesh.entity_id();
    let from_ticket = settings.ticket.iter().flat_map(|ticket| ticket.peers());
    from_ticket.filter(|peer| peer.entity_id != own).for_each(|peer| mesh.add_peer(peer.clone()));
    for (entity, place) in settings.peers.iter().filter(|(entity, _)| *entity != own) {
        mesh.add_peer_at(*entity, place.clone());
    }
}

/// Writes the ticket now, and again whenever the members or the mesh secret change.
fn keep_ticket(
    folder: &Path,
    shared: Option<PathBuf>,
    node: &ClusterNode,
    mesh: &MeshNode,
) -> Result<JoinHandle<()>, RunError> {
    let mut file = TicketFile::new(folder).shared_in(shared);
    match file.update(node) {
        Ok(()) => tracing::info!(path = %file.path().display(), "ticket written"),
        // A full disk keeps no node from its start. The last ticket is there.
        Err(error) if is_full(&error) && file.path().exists() => {
            tracing::warn!(%error, "cannot write the ticket file");
        }
        Err(error) => return Err(RunError::Ticket(error)),
    }
    let (mut members, mut secrets) = (node.watch_members(), mesh.watch_secrets());
    let node = node.clone();
    Ok(tokio::spawn(async move {
        loop {
            let goes_on = tokio::select! {
                goes_on = members.changed() => goes_on,
                changed = secrets.changed() => changed.is_ok(),
            };
            if !goes_on {
                return;
            }
            if let Err(error) = file.update(&node) {
                tracing::warn!(%error, "cannot write the ticket file");
            }
        }
    }))
}

/// Says what a new or waiting node is waiting for, and what to do if that was not meant.
fn say_what_it_is_in(node: &ClusterNode, folder: &Path, is_new_cluster: bool) {
    if !node.is_initialized() {
        tracing::info!(
            "waiting to be added: aspen-cli cluster add-learner --node-id {} --addr '{}'",
            node.member_id(),
            addr_json(node)
        );
        tracing::info!(
            "or, to make it a cluster of its own: aspen-cli --ticket '{}' cluster init",
            TicketFile::new(folder).path().display()
        );
    } else if is_new_cluster && std::env::var_os("ASPEN_TICKET").is_some_and(|t| !t.is_empty()) {
        tracing::warn!(
            "this node has begun a cluster of its own: ASPEN_TICKET is read by aspen-cli alone. To \
             join that cluster instead, start a node on an empty folder with --ticket \
             \"$ASPEN_TICKET\""
        );
    }
}

fn addr_json(node: &ClusterNode) -> String {
    let addr = node.info().addr;
    let addrs: Vec<_> =
        addr.addrs.iter().map(|ip| serde_json::json!({ "Ip": ip.to_string() })).collect();
    serde_json::json!({ "id": addr.entity_id.to_string(), "addrs": addrs }).to_string()
}
