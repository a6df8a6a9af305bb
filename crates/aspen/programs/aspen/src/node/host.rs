//! The logs, blobs and daemons of a member.

use std::sync::Arc;
use std::time::Duration;

use aspen_listener::Tls;
use aspen_logs_server::{ListId, LogService, StoreNames};
use aspen_part::{Part, Site};
use data_encoding::HEXLOWER;
use net_blobs::{Access, Credentials, StorageOptions, Teams};
use net_host::health::Monitor;
use net_host::{Host, HostError, HostOptions, MeshKey};
use net_node::{MeshNode, NodeId};
use net_reconcile::Audit;
use net_redex::NameStore;
use tokio::runtime::Handle;

use crate::node::agents::AGENTS;
use crate::node::settings::Settings;
use crate::node::status::ClusterAccess;
use crate::node::{health, maintenance};
use net_daemons::counter;

/// The services of the mesh that answer guests. Each of them asks for a token, or for a pass that a token has
/// given.
const GUEST_SERVICES: &[&str] = &[
    "aspen",
    "net.activity",
    "net.blobs",
    "net.daemons",
    "net.health",
    "net.inspect",
    "net.logs",
    "net.overview",
    "net.query",
    "net.storage",
];

/// Unless the node requires tokens, its only guests are other clusters.
pub(crate) fn guest_services(requires_tokens: bool) -> &'static [&'static str] {
    if requires_tokens { GUEST_SERVICES } else { &[aspen_federation_server::SERVICE] }
}

/// The clients that were let in.
#[derive(Clone, Default)]
pub(crate) struct Clients {
    pub(crate) blobs: aspen_blobs_server::Clients,
    pub(crate) logs: aspen_logs_server::Clients,
}

impl Clients {
    /// The services that let clients in.
    pub(crate) fn part(&self, site: &Site, blob_retention: Duration) -> Part {
        let mesh = site.mesh.clone();
        let admin_key = Box::new(move || MeshKey::of(&mesh).0);
        aspen_blobs_server::part(site, self.blobs.clone(), blob_retention)
            .and(LogService { site: site.clone(), clients: self.logs.clone(), admin_key })
            .work(self.logs.clone().follow_revocations(site.clone()))
            .tables(&[&aspen_logs_server::NAMES, &crate::node::members::LEAVING, &AGENTS])
    }
}

/// The id of the cluster's list of logs. It derives from the first secret, so that all members have the same.
pub(crate) fn derive_list_id(mesh: &MeshNode) -> String {
    HEXLOWER.encode(&mesh.derive_key(b"aspen-logs-v1", b"")[..16])
}

/// The same, once the node has the first secret.
fn list_id(site: Site) -> ListId {
    Arc::new(move || {
        let site = site.clone();
        Box::pin(async move {
            aspen_mesh_secret_server::ensure_followed(&site).await?;
            Ok(derive_list_id(&site.mesh))
        })
    })
}

/// The names of the logs, for agents.
pub(crate) fn log_names(site: &Site) -> Arc<dyn NameStore> {
    Arc::new(StoreNames::new(site.store.clone(), list_id(site.clone())))
}

/// The node ids of the servers and the agents.
fn members(reach: &ClusterAccess) -> net_blobs::Members {
    let node = reach.node.clone();
    let agents = reach.agents.clone();
    Arc::new(move || {
        let servers = node.cluster_state().nodes.into_iter();
        servers.map(|member| member.addr.entity_id.node_id()).chain(agents.node_ids()).collect()
    })
}

/// What the settings say about blobs.
pub(crate) fn blob_options(settings: &Settings, pool: &Handle) -> StorageOptions {
    StorageOptions {
        cache_bytes: settings.blob_cache_bytes,
        compresses: settings.compresses_blobs,
        retention: settings.blob_retention,
        runtime: Some(pool.clone()),
        ..StorageOptions::default()
    }
}

/// Stores logs and blobs for the members of the cluster, and for clients that were let in.
pub(crate) async fn open(
    site: &Site,
    reach: &ClusterAccess,
    clients: &Clients,
    settings: &Settings,
) -> Result<Host, HostError> {
    let node = &reach.node;
    let members = members(reach);
    let others = site.others.clone();
    let credentials: Credentials = Arc::new(move |path| {
        let others = others.clone();
        Box::pin(async move { aspen_backup_server::credentials(&others, path).await })
    });
    let known = members.clone();
    let users = clients.blobs.clone();
    let access =
        move |id: NodeId| if known().contains(&id) { Access::Member } else { users.access(id) };
    let tables = site.tables.clone();
    let is_reserved = move |name: &str| aspen_console_server::is_reserved_blob_name(&tables, name);
    let users = clients.blobs.clone();
    let teams: Teams = Arc::new(move |id| users.team(id));
    let users = clients.blobs.clone();
    let blobs = StorageOptions {
        audit: Audit::naming(move |id| users.name(id)),
        teams: site.disk_quotas.has_quotas().then_some(teams),
        admission: Arc::new(access),
        is_reserved: Arc::new(is_reserved),
        catalog: Some(Arc::new(aspen_blobs_server::Pins(site.clone()))),
        credentials: Some(credentials),
        members: Some(members.clone()),
        disk_quotas: Some(site.disk_quotas.clone()),
        ..blob_options(settings, &site.pool)
    };
    let id = list_id(site.clone());
    let (logs, daemons) =
        aspen_logs_server::options(site.store.clone(), id, members, &clients.logs);
    let creators = clients.logs.clone();
    let teams: Option<Teams> = Some(Arc::new(move |id| creators.team(id)));
    let users = clients.logs.clone();
    let audit = Audit::naming(move |id| users.name(id));
    let logs = net_redex::StorageOptions {
        audit: audit.clone(),
        teams: teams.clone(),
        disk_quotas: site.disk_quotas.clone(),
        ..logs
    };
    let daemons = net_daemons::HostOptions { natives: counter::natives(), teams, audit, ..daemons };
    let remains = Some(maintenance::remains(node));
    let options = HostOptions { logs, blobs, daemons, secret: None, remains };
    Host::open(&site.mesh, &site.folder, options).await
}

/// Runs daemons, and answers questions about the mesh and its health.
pub(crate) fn run(
    host: &mut Host,
    (site, reach): (&Site, &ClusterAccess),
    clients: &Clients,
    tls: Option<&Tls>,
) -> Result<Monitor, HostError> {
    let mesh = &site.mesh;
    let users = clients.logs.clone();
    let members = members(reach);
    let watchers = users.clone();
    let known = members.clone();
    host.run(mesh)?;
    // A node runs one host.
    let _ = site.logs.set(host.logs().logs().clone());
    host.answer(mesh, move |id| users.may_ask(id) || members().contains(&id))?;
    // It names all daemons and logs, of which a client may have a right to some alone.
    let may_watch = move |id: NodeId| watchers.may_operate(id) || known().contains(&id);
    host.show(mesh, may_watch, health::options(site, reach, (host.blobs().inventory(), tls)))
}
