//! Starts the components of a node in order. The components stop in the reverse order.
//!
//! Invariant: a running component needs only components that started before it.

mod member;
mod network;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use aspen_api::ClusterTicket;
use aspen_api::service::{Interceptor, Origin, Others, Service, Services};
use aspen_cluster::{ClusterNode, ClusterServices, RequestServer, core_services};
use aspen_kv::Intercepted;
use aspen_listener::{HttpListener, ListenerContext, PartListener, WebPart};
use aspen_part::{InvalidSetting, Part, Ports, Site, Tables};
use member::{NodeDisk, form, remember_tokens, say_what_it_is_in, start_node};
pub(crate) use member::{ensure_readable, open_folder};
use net_blobs::Blobs;
use net_detect::Watch;
use net_host::Host;
use net_listener::Listeners;
use net_node::{MeshNode, PeerAddr, Served, set_wall_clock};
use net_portmap::PortMap;
pub(crate) use network::{advertised, bind};
use network::{ensure_only, introduce_peers, keep_address, keep_ticket};
use prometheus::core::Collector;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::{JoinHandle, JoinSet};

use crate::node::address::{reachable, route_out};
use crate::node::agents::AgentService;
use crate::node::host::{self, Clients};
use crate::node::http::{self, HttpSettings};
use crate::node::identity::Identity;
use crate::node::invitations::Invitations;
use crate::node::machine::{self, Machines};
use crate::node::members::{Guard, Member};
use crate::node::protected::Protected;
use crate::node::run_error::RunError;
use crate::node::settings::{Settings, SettingsError};
use crate::node::status::{self, Cluster, ClusterAccess, ConsoleService, StatusService};
use crate::node::ticket_file::TicketFile;
use crate::node::upgrade::{self, Upgrades};
use crate::node::{
    certificates, cluster_identity, cluster_settings, joining, maintenance, restore, superseded,
};

/// Time for requests under way when the node stops.
const DRAIN: Duration = Duration::from_secs(30);
/// Time for connections of listeners to finish when the node stops.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for another node to take the lead when this one stops.
const HAND_OVER: Duration = Duration::from_secs(5);

/// Maximum number of open files that the node requests from the system.
const MAX_OPEN_FILES: u64 = 1 << 20;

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
    for_agents: Served,
    // 6. The listeners for foreign protocols.
    listeners: Listeners,
    // 7. What systems do in the background.
    work: JoinSet<()>,
    // 8. The ticket file, which tells others that the node can be reached.
    ticket: JoinHandle<()>,
    // 9. Telling the members where the node is, if they know another address.
    moving: Option<JoinHandle<()>>,
    // 10. Remembering what the members' machines are called.
    naming: JoinHandle<()>,
    /// What an invited node needs until it is a member.
    invited: Option<ClusterTicket>,
    site: Site,
}

impl Parts {
    /// Starts every part. A folder that was never used becomes a cluster of one node at once,
    /// unless the settings name others to join.
    pub(crate) async fn start(mut settings: Settings, pool: Handle) -> Result<Self, RunError> {
        Self::outlive_file_limits()?;
        let invited = joining::ticket(&settings.data_dir)?;
        settings.ticket = invited.clone().or(settings.ticket);
        let rebuild = restore::open(&settings).await?;
        let folder = settings.data_dir.clone();
        let identity = open_folder(&settings, rebuild.as_ref())?;
        if let Some(rebuild) = &rebuild {
            restore::write_seal_keys(&settings, rebuild)?;
            settings = cluster_settings::restore(&settings, rebuild).await?;
            crate::node::disk_key::prepare(&settings)?;
        }
        let (disk, cache_folder) = member::open_disk(&settings, &identity)?;
        let mut listeners = listeners(&settings.http)?.on(pool.clone());
        settings.tokens.write_root_token(&identity.keypair).map_err(RunError::RootToken)?;
        let known = Identity::known_address(&folder)?;
        let mesh = bind(known, &identity, &settings)?;
        let port_file = settings.data_dir.join("gateway-port");
        let ports = settings.maps_port.then(|| PortMap::keep(&mesh, port_file));
        let machine = machine::watch(&settings.machine, &folder, &mesh);
        let located = machine::locate(&settings.location, &mesh);
        located.map_err(|error| crate::node::settings::value("--zone", error))?;
        let local = reachable(mesh.local_addr(), route_out, known);
        let own = advertised(&settings, local);
        let addr = PeerAddr::direct(mesh.entity_id(), own);
        let backup = member::first_rows(&settings, &identity, rebuild.as_ref(), &pool)?;
        let lasting = cluster_identity::load(&folder, &mesh);
        let has_run = known.is_some();
        let disk =
            NodeDisk { lasting: lasting.clone(), disk, has_run, backup, invited: invited.clone() };
        let machines = Machines::of(&mesh, &folder);
        let guard = Arc::new(Guard::default());
        let node = start_node(&settings, &identity, (&machines, &guard), &mesh, addr, disk).await?;
        // Presence, logs and blobs must not follow a wrong clock either.
        set_wall_clock(node.clone());
        let naming = net_task::spawn(machines.keep(node.clone()));
        let moved_from = known.filter(|known| ![own, local].contains(known));
        ensure_only(&node, &identity, moved_from, own).await?;
        let around = ports.iter().map(PortMap::collector).chain([listeners.collector()]).collect();
        let clients = Clients::default();
        let site = site((&settings, cache_folder), &identity, &mesh, &node, pool);
        let agent_service = AgentService::new(&site, &node, &guard);
        let all = systems(&settings, &site, &agent_service, &clients)?;
        let WebPart { part, pages: part_pages, listeners: part_listeners } = all;
        site.tables.set(part.tables).map_err(RunError::Tables)?;
        node.find_credentials_in(site.tables.all());
        let whole = Arc::new(StatusService::default());
        let console = ConsoleService::new(&site, whole.clone());
        let of_node = [whole.clone() as _, console.clone() as _, agent_service.clone() as _];
        let answers = (part.services.into_iter().chain(of_node).collect(), part.interceptors);
        let metrics = prometheus::Registry::new();
        let (server, services) = serve(&settings, (&mesh, &node), answers, &metrics, around)?;
        introduce_peers(&settings, &mesh);
        prepare_store(&node, &site, &identity, rebuild.as_ref()).await?;
        site.others.set(&server.services(Origin::Process));
        server.registry().start().await.map_err(RunError::Service)?;
        let inner = server.services(Origin::Process);
        let agents = agent_service.agents.clone();
        // Logs and blobs would take the copies on agents for lost.
        agents.load(&site.store).await;
        let reach = ClusterAccess { node: node.clone(), agents, mesh: mesh.clone(), own: inner };
        let mut host = host::open(&site, &reach, &clients, &settings).await?;
        let is_empty = identity.is_forming && rebuild.is_none();
        if let Some(rebuild) = rebuild {
            restore::fill(&site, &settings, &host, rebuild).await?;
        }
        let tls = settings.http.tls.as_ref();
        let monitor = host::run(&mut host, (&site, &reach), &clients, tls)?;
        let for_agents = agent_service.serve(host::log_names(&site))?;
        crate::node::recover::finish(&site, &node, &host).await?;
        let http = open_http(&mut listeners, &settings, &site, &server, part_pages).await?;
        metrics.register(machine::collector(settings.http.page(http, own)))?;
        metrics.register(monitor.collector())?;
        whole.begin(Cluster::new(reach.clone(), monitor.clone()));
        let reconciler = host.reconciler().clone();
        let member = Arc::new(Member { node: node.clone(), reach, monitor, reconciler });
        guard.begin(&member);
        metrics.register(host.logs().collector())?;
        metrics.register(host.blobs().collector())?;
        let own_services = member.reach.own.clone();
        open_listeners(&mut listeners, part_listeners, &settings.http, [own, http], own_services)
            .await?;
        remember_tokens(&folder, &settings.tokens)?;
        let mut work = JoinSet::new();
        for task in part.work {
            work.spawn_on(task, &site.pool);
        }
        work.spawn_on(certificates::keep(&site, &settings.http, own.ip()), &site.pool);
        work.spawn_on(console.record(charted(&node, &server, &host)), &site.pool);
        follow_members(member, &site, &mut work);
        follow_tokens(&node, &mut work);
        work.spawn(cluster_identity::follow(site.clone(), lasting.clone(), own.port()));
        let ticket =
            keep_ticket(TicketFile::of(&settings, &identity, local), &node, &mesh, &lasting)?;
        let moving = keep_address(&folder, &node, known, own)?;
        tracing::info!(
            node_id = %node.member_id(), entity_id = %mesh.entity_id(), udp = %mesh.local_addr(),
            %http, initialized = node.is_initialized(), "serving"
        );
        if invited.is_none() {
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
            for_agents,
            listeners,
            work,
            ticket,
            moving,
            naming,
            invited,
            site,
        })
    }

    /// Returns once an invited node is a member, and at once for other nodes.
    pub(crate) async fn join(&self) -> Result<(), RunError> {
        let Some(ticket) = &self.invited else { return Ok(()) };
        joining::enter(&self.site, &self.node, ticket).await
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
    pub(crate) async fn wait_for_end(
        &self,
        stop: impl Future<Output = ()>,
    ) -> Result<(), RunError> {
        tokio::select! {
            biased;
            () = stop => Ok(()),
            why = self.node.refused() => Err(RunError::Refused { node: self.node.member_id(), why }),
            end = superseded::watch(&self.site, &self.node) => Err(end),
            reason = self.node.ended() => Err(RunError::Ended(reason)),
        }
    }

    /// Hands leadership on, finishes what is under way and stops every part.
    pub(crate) async fn stop(mut self) {
        tracing::info!("stopping");
        self.ticket.abort();
        self.naming.abort();
        self.moving.iter().for_each(JoinHandle::abort);
        let has_voters = self.node.cluster_state().nodes.iter().any(is_other_voter);
        if self.node.is_leader() && has_voters && !superseded::is_marked(&self.site.folder) {
            let hand_over = self.node.transfer_leader(None);
            match tokio::time::timeout(HAND_OVER, hand_over).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::warn!(%error, "leadership was not handed over"),
                Err(_) => tracing::warn!("leadership was not handed over: timeout"),
            }
        }
        drop(self.for_agents);
        if !self.server.drain(DRAIN).await {
            tracing::warn!("stopped before some requests had finished");
        }
        if !self.listeners.close(CLOSE_TIMEOUT).await {
            tracing::warn!("some connections of listeners were still open");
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

/// Starts the tasks that act on changes of the members.
fn follow_members(member: Arc<Member>, site: &Site, work: &mut JoinSet<()>) {
    work.spawn(member.clone().keep_voters(site.clone()));
    work.spawn(member.reach.agents.clone().follow(site.store.clone(), site.mesh.clone()));
    work.spawn(crate::node::member_log::follow(member.reach.clone()));
    work.spawn(maintenance::yield_leadership(member.node.clone(), member.reconciler.clone()));
    work.spawn(member.follow());
}

fn is_other_voter(node: &aspen_api::cluster::ClusterMember) -> bool {
    node.is_voter && !node.is_leader
}

/// The parts of all systems, and those of the node itself.
fn systems(
    settings: &Settings,
    site: &Site,
    agents: &Arc<AgentService>,
    clients: &Clients,
) -> Result<WebPart, RunError> {
    let mut all = settings.systems.clone().part(site).map_err(SettingsError::from)?;
    all.part.join(clients.part(site, settings.blob_retention));
    all.part.join(crate::node::tables::part(site));
    let node = agents.node.clone();
    all.part.join(Part::service(Upgrades { node: node.clone(), store: site.store.clone() }));
    all.part.join(Part::service(Invitations { site: site.clone(), node, agents: agents.clone() }));
    all.part.join(cluster_settings::part(site, settings.shared.clone()));
    Ok(all)
}

/// Writes the first rows of a new or restored cluster.
async fn prepare_store(
    node: &ClusterNode,
    site: &Site,
    identity: &Identity,
    rebuild: Option<&net_backup::Rebuild>,
) -> Result<(), RunError> {
    if identity.is_forming {
        form(node, site, rebuild).await?;
    } else if rebuild.is_some() {
        restore::await_election(site).await;
    }
    cluster_settings::store_first(site, node, identity.is_forming).await?;
    Ok(())
}

/// Opens the HTTP port, and returns its address.
async fn open_http(
    listeners: &mut Listeners,
    settings: &Settings,
    site: &Site,
    server: &RequestServer,
    part_pages: Vec<aspen_listener::Web>,
) -> Result<SocketAddr, RunError> {
    let callers = settings.http.services(server, settings.tokens.is_required, &site.check_token);
    let mut pages = http::pages(settings.http.origin() == Origin::Process);
    pages.push(status::web(callers.clone()));
    pages.extend(part_pages);
    let listener = HttpListener::new(pages, &callers)?;
    let http = listeners.open(listener, settings.http.config()).await?;
    http::publish_address(&site.folder, http);
    Ok(http)
}

/// The node as its systems see it.
fn site(
    (settings, cache_folder): (&Settings, PathBuf),
    identity: &Identity,
    mesh: &MeshNode,
    node: &ClusterNode,
    pool: Handle,
) -> Site {
    let key = identity.keypair.clone();
    let judge = node.clone();
    let owner = node.clone();
    let tables = Tables::default();
    Site {
        store: upgrade::store(node, &tables),
        guarded_store: crate::node::protected::guard(node.store()),
        freeze_rows: Arc::new(move || {
            let owner = owner.clone();
            Box::pin(async move { owner.freeze_rows().await })
        }),
        blobs: Blobs::through(mesh, mesh.node_id()),
        logs: Arc::default(),
        disk_quotas: node.disk_quotas().clone(),
        pool,
        ports: Ports {
            host: settings.http.addr.ip(),
            has_tls: settings.http.tls.is_some(),
            tokens: settings.tokens.policy(),
        },
        tables,
        shareables: aspen_part::Shareables::default(),
        others: Others::default(),
        mesh: mesh.clone(),
        folder: settings.data_dir.clone(),
        cache_folder,
        member: Arc::new(node.clone()),
        sign: Arc::new(move |domain, statement| key.sign(domain, statement)),
        check_token: Arc::new(move |origin, token| {
            let judge = judge.clone();
            Box::pin(async move { judge.verify_token(origin, token).await })
        }),
    }
}

/// Keeps the node's view of trusted keys, of the need for tokens, and of revocations up to date.
fn follow_tokens(node: &ClusterNode, work: &mut JoinSet<()>) {
    work.spawn(node.clone().follow_token_keys());
    work.spawn(node.clone().follow_token_rule());
    work.spawn(node.clone().follow_revocations());
}

/// The node's listeners, all closed. Fails if the node cannot keep as many connections as the user asks for.
fn listeners(http: &HttpSettings) -> Result<Listeners, SettingsError> {
    let listeners = Listeners::new();
    if http.max_connections.is_some_and(|wanted| wanted > listeners.capacity()) {
        let text = format!(
            "the limit of open files leaves space for {} connections. Raise it with `ulimit -Hn`, or with \
             LimitNOFILE in a service unit",
            listeners.capacity()
        );
        return Err(InvalidSetting::new("--max-connections", text).into());
    }
    Ok(listeners)
}

/// Opens the listeners of systems at the address of the HTTP listener. `own` is where others reach the node.
async fn open_listeners(
    listeners: &mut Listeners,
    closed: Vec<PartListener>,
    http: &HttpSettings,
    [own, http_addr]: [SocketAddr; 2],
    services: Services,
) -> Result<(), RunError> {
    let all: IpAddr = match http.addr {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let outer_host = reachable((all, 0).into(), route_out, Some(own)).ip();
    for listener in closed {
        let name = listener.name;
        let config = http.config_of(listener.port);
        let tls = http.tls.clone();
        let services = services.clone();
        let context =
            ListenerContext { config, tls, outer_host, http_port: http_addr.port(), services };
        let addr = listener.open(listeners, context).await?;
        tracing::info!("listening: {name}={addr}");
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
