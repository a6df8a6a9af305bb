//! The `aspen mesh start` command: runs a node until a signal stops it.

use std::collections::BTreeSet;
use std::net::{Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use net_commands::attach::parse_peer;
use net_commands::paths::{Paths, read_lines, write_lines};
use net_commands::stop_signals;
use net_detect::LocationNames;
use net_disk::{encryption, private_folder};
use net_host::health::{Faults, HealthOptions};
use net_host::questions::{self, Query};
use net_host::{Host, HostOptions};
use net_node::{BindError, MeshConfig, MeshNode, RelayPolicy};
use net_portmap::PortMap;
use net_query::{OpenMesh, Queries};
use serde_json::json;

use crate::args::Start;
use crate::failure::Failure;
use crate::inspect::{Links, Subject};
use crate::machine::Machine;
use crate::print::Printer;
use crate::{metrics, restore};

/// Port of a node unless told otherwise.
const PORT: u16 = 4646;
/// Time until the first look at a node's peers.
const FIRST_LOOK: Duration = Duration::from_secs(2);
/// Time in which a node that was to join others has a peer, and between two looks at its peers.
const JOIN_TIME: Duration = Duration::from_secs(10);
/// Time for which the peers of the last run are dialled.
const FORMER_TIME: Duration = Duration::from_secs(60);
/// Maximum number of peers whose addresses are kept.
const MAX_FORMER: usize = 16;

pub(crate) async fn run(
    paths: &Paths,
    options: &Start,
    on_start: &dyn Fn(),
    printer: &Printer,
) -> Result<(), Failure> {
    let joined = options.join.iter().map(|text| parse_peer(text)).collect::<Result<Vec<_>, _>>()?;
    // Before anybody can know that the node runs.
    let mut signals = stop_signals()?;
    let (_identity, mut run_file) = paths.claim_node()?;
    let folder = options.data_dir.clone().unwrap_or_else(|| paths.data_folder(&paths.identity));
    open_encrypted(&folder, options.disk_key_file.clone().or_else(encryption::credential))
        .map_err(|error| Failure::other(error.to_string()))?;
    let rebuild = restore::prepare(paths, &folder, &options.restore).await?;
    let node = bind(paths, options)?;
    let location = LocationNames { zone: options.zone.clone(), machine: options.machine.clone() };
    let machine = Machine::new(paths, &options.withhold).locate(&node, location)?;
    let maps_port = options.map_port || paths.maps_port;
    let ports = maps_port.then(|| PortMap::keep(&node, paths.port_file()));
    let mut host = Host::open(&node, &folder, stored(paths, options)).await?;
    if let Some(rebuild) = rebuild {
        tokio::select! {
            filled = restore::fill(rebuild, &host, printer) => filled?,
            () = signals.recv() => return Err(Failure::other("interrupted; run the command again to continue")),
        }
    }
    host.run(&node)?;
    let links = Links { node: node.clone(), joins: options.join.clone() };
    let asked = links.clone();
    let faults: Faults = Arc::new(move || asked.faults());
    let health = HealthOptions { faults: vec![faults], ..HealthOptions::default() };
    let monitor = host.show(&node, |_| true, health)?;
    let queries = Queries::new(&node, host.logs().logs(), Arc::new(OpenMesh));
    let queries = queries.serve().map_err(|e| Failure::other(e.to_string()))?;
    let metrics = match &options.metrics {
        Some(address) => {
            Some(metrics::serve(address, &node, (&host, &monitor), ports.as_ref()).await?)
        }
        None => None,
    };
    for (entity, address) in joined {
        node.add_peer_at(entity, address);
        let node = node.clone();
        // Waits for its address, and for as long as it takes to get there.
        net_task::spawn(async move { node.keep_session(entity.node_id()).await });
    }
    dial_former(paths, &node, &options.join)?;
    let machine = Arc::new(machine.watch(&node)?);
    let subject = Subject { node: node.clone(), started: Instant::now(), links, machine };
    let asked = subject.clone();
    let own = move |question: &Query, asker| asked.answer(question, asker);
    // All nodes that have the secret of the mesh may ask.
    let served =
        questions::serve(&node, |_| true, own).map_err(|e| Failure::other(e.to_string()))?;
    run_file.tell(node.entity_id(), node.local_addr())?;
    on_start();
    let started = announce(printer, paths, &node, metrics.as_ref().map(|(url, _)| url.clone()));
    let stopped = match started {
        Ok(()) => tokio::select! {
            () = signals.recv() => Ok(()),
            () = maintain(paths, &subject, printer) => Ok(()),
            () = paths.follow_secret(&node, |text| printer.note(text)) => Ok(()),
        },
        error => error,
    };
    drop((served, queries));
    host.stop().await;
    if let Some(ports) = ports {
        ports.end().await;
    }
    node.shutdown().await;
    stopped
}

/// Unlocks an encrypted data folder. With a key file, it encrypts a new folder first.
fn open_encrypted(folder: &Path, key_file: Option<PathBuf>) -> std::io::Result<()> {
    match (encryption::status(folder)?, key_file) {
        (Some(_), key_file) => encryption::unlock(folder, key_file.as_deref()),
        (None, Some(key_file)) => {
            private_folder(folder).and_then(|()| encryption::enable(folder, &key_file))
        }
        (None, None) => Ok(()),
    }
}

/// How the node stores and runs things.
fn stored(paths: &Paths, options: &Start) -> HostOptions {
    let replace_after = options.replace_after;
    HostOptions {
        logs: net_redex::StorageOptions { replace_after, ..net_redex::StorageOptions::default() },
        blobs: net_blobs::StorageOptions {
            capacity_bytes: options.blob_space,
            cache_bytes: options.blob_cache,
            compresses: options.compress_blobs.unwrap_or(true),
            ..net_blobs::StorageOptions::default()
        },
        daemons: net_daemons::HostOptions {
            natives: net_daemons::counter::natives(),
            ..Default::default()
        },
        secret: Some(paths.secret_file().to_owned()),
        ..HostOptions::default()
    }
}

/// Dials the peers of the node's last run but those that it is to join: it may be at another port, where they
/// do not look for it.
fn dial_former(paths: &Paths, node: &MeshNode, joins: &[String]) -> Result<(), Failure> {
    let mut former = read_lines(&paths.peers_file())?;
    former
        .retain(|line| !joins.iter().any(|join| join.split('@').next() == line.split('@').next()));
    for (entity, address) in former.iter().flat_map(|line| parse_peer(line)) {
        node.add_peer_at(entity, address);
        let node = node.clone();
        // One that is not reached by then has moved or gone.
        net_task::spawn(async move {
            let _ = tokio::time::timeout(FORMER_TIME, node.keep_session(entity.node_id())).await;
        });
    }
    Ok(())
}

/// Says if the node stays alone although it was to join others, and keeps the addresses of its peers.
async fn maintain(paths: &Paths, subject: &Subject, printer: &Printer) {
    let mut kept = BTreeSet::new();
    for look in 0_u64.. {
        tokio::time::sleep(if look == 0 { FIRST_LOOK } else { JOIN_TIME }).await;
        let members = subject.node.members();
        let mut peers = subject.node.peers();
        if look == 1 && peers.is_empty() {
            subject.links.alone().iter().for_each(|text| printer.note(text));
        }
        peers
            .retain(|(id, peer)| !peer.is_routed && members.iter().any(|(member, _)| member == id));
        let peers = peers.iter().take(MAX_FORMER);
        let peers = peers.map(|(_, peer)| format!("{}@{}", peer.entity, peer.addr)).collect();
        // What was there before the last one left is a place to begin.
        if kept != peers && !peers.is_empty() {
            if let Err(failure) = write_lines(&paths.peers_file(), &peers) {
                printer.note(&failure.message);
            }
            kept = peers;
        }
    }
}

fn bind(paths: &Paths, options: &Start) -> Result<MeshNode, Failure> {
    let make = |addr: SocketAddr| -> Result<Result<MeshNode, BindError>, Failure> {
        let identity = paths.load_identity(&paths.identity)?.keypair;
        let mut config = MeshConfig::new(identity, paths.secret(true)?, addr);
        config.discovers = true;
        config.endpoint.may_idle = true;
        config.calls_on_lan = !options.no_lan && !addr.ip().is_loopback();
        config.public_addrs = options.public_addr.clone();
        config.endpoint.subnet = options.subnet.unwrap_or_default();
        if options.no_relay {
            config.endpoint.relay = RelayPolicy::Off;
        }
        if let Some(heartbeat) = options.heartbeat {
            config.endpoint.heartbeat_interval = heartbeat;
        }
        Ok(MeshNode::bind(config))
    };
    if let Some(addr) = options.listen {
        return Ok(make(addr)??);
    }
    let any = |port| SocketAddr::from((Ipv6Addr::UNSPECIFIED, port));
    match make(any(PORT))? {
        Err(BindError::Socket { source, .. }) if source.kind() == std::io::ErrorKind::AddrInUse => {
            Ok(make(any(0))??)
        }
        result => Ok(result?),
    }
}

fn announce(
    printer: &Printer,
    paths: &Paths,
    node: &MeshNode,
    metrics: Option<String>,
) -> Result<(), Failure> {
    let addr = node.local_addr();
    printer.record(&json!({
        "node": node.node_id().to_string(),
        "identity": node.entity_id().to_string(),
        "listens_on": addr.to_string(),
        "metrics": metrics,
    }))?;
    let is_anywhere = addr.ip().is_unspecified();
    let address = if is_anywhere { format!("HOST:{}", addr.port()) } else { addr.to_string() };
    printer.note(&format!(
        "To add a node, copy the secret {1} to it and run: aspen mesh start --join {0}@{address}",
        node.entity_id(),
        paths.secret_file().display()
    ));
    Ok(())
}
