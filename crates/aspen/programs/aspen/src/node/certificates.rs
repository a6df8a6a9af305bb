//! Keeps the TLS certificate of the node's ports current.
//!
//! With `--cluster-tls`, the cluster signs a certificate at each start and then each day. The file has the key
//! too, so that one rename replaces both. A node that starts without a quorum uses the stored certificate.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::time::Duration;

use aspen_api::cluster::GetClusterState;
use aspen_api::family;
use aspen_api::kv::Consistency;
use aspen_listener::Tls;
use aspen_part::{Site, encryption};
use aspen_secrets::limits::MAX_NODE_NAMES;
use aspen_secrets::{HostName, SignNodeCertificate};
use net_types::Backoff;
use tokio::signal::unix::{SignalKind, signal};

use crate::node::cluster_identity::CLUSTER_KEYS;
use crate::node::http::HttpSettings;

/// The file of a data folder with the certificate that the cluster has signed, and its key.
pub(crate) const FILE: &str = "tls.pem";
/// Time between two looks at the files.
const LOOK: Duration = Duration::from_secs(5);
/// Age at which a certificate is renewed, in milliseconds of the cluster's clock.
const RENEWAL_MS: u64 = 86_400_000;
/// The shortest and the longest pause after a failure.
const RETRY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(10));
/// Failures in a row that are usual while a node starts.
const QUIET_FAILURES: u32 = 8;

fn reload(tls: &Tls, complaint: &mut String) {
    match tls.reload() {
        Ok(true) => tracing::info!("the ports have a new TLS certificate"),
        Ok(false) => complaint.clear(),
        Err(error) if error.to_string() != *complaint => {
            *complaint = error.to_string();
            tracing::warn!("the ports keep their TLS certificate: {error}");
        }
        Err(_) => {}
    }
}

/// Reads the user's files again when they change, and on SIGHUP.
async fn follow_files(tls: Tls) {
    let mut hangups = signal(SignalKind::hangup()).ok();
    let mut complaint = String::new();
    loop {
        match &mut hangups {
            Some(hangups) => drop(tokio::time::timeout(LOOK, hangups.recv()).await),
            None => tokio::time::sleep(LOOK).await,
        }
        reload(&tls, &mut complaint);
    }
}

/// How clients may reach the node: `own` is its address in the mesh.
fn names(http: &HttpSettings, own: IpAddr) -> Vec<HostName> {
    let addresses = [http.addr.ip(), own, Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    let addresses =
        addresses.into_iter().filter(|ip| !ip.is_unspecified()).map(|ip| ip.to_string());
    let host = net_node::host_name();
    let is_name = |host: &&str| {
        !host.is_empty() && host.chars().all(|it| it.is_ascii_alphanumeric() || ".-".contains(it))
    };
    let hosts = [host.as_str(), "localhost"].into_iter().filter(is_name).map(str::to_owned);
    let mut seen = BTreeSet::new();
    let all = addresses.chain(http.names.iter().cloned()).chain(hosts);
    all.filter(|name| seen.insert(name.clone())).map(|text| HostName { text }).collect()
}

/// The node's own names, and the addresses of the other members if it serves NATS. When nats-py moves to
/// another server, it checks that server's certificate against the address with which it began.
async fn all_names(site: &Site, own: &[HostName]) -> Vec<HostName> {
    let mut names = own.to_vec();
    if site.others.families().iter().any(|it| it.number == family::NATS) {
        let members =
            site.others.ask(&GetClusterState {}).await.into_iter().flat_map(|it| it.nodes);
        let addresses = members
            .flat_map(|it| it.addr.addrs)
            .map(|addr| HostName { text: addr.ip().to_string() });
        for address in addresses {
            if !names.contains(&address) && names.len() < MAX_NODE_NAMES {
                names.push(address);
            }
        }
    }
    names
}

async fn renew(site: Site, tls: Tls, names: Vec<HostName>) {
    let path: PathBuf = site.folder.join(FILE);

    let mut backoff = Backoff::new(RETRY);
    let mut failures = 0;
    // New keys come with a new authority.
    let mut keys = CLUSTER_KEYS.watch(&site.store).consistency(Consistency::Stale);
    keys.changed().await;
    loop {
        let request = SignNodeCertificate { names: all_names(&site, &names).await };
        let signed = site.others.ask(&request).await.map_err(|error| error.message);
        let stored = signed.and_then(|pem| {
            encryption::write(&path, pem.expose().as_bytes()).map_err(|error| error.to_string())
        });
        if let Err(why) = stored.and_then(|()| tls.reload().map_err(|error| error.to_string())) {
            failures += 1;
            if failures == QUIET_FAILURES {
                tracing::warn!("cannot get a TLS certificate from the cluster; retrying: {why}");
            }
            tokio::time::sleep(backoff.pause()).await;
            continue;
        }
        (backoff, failures) = (Backoff::new(RETRY), 0);
        // A clock that was set back makes the certificate begin in the future.
        let signed_ms = site.member.wall().0;
        while site.member.wall().0.abs_diff(signed_ms) < RENEWAL_MS {
            let members_change = site.member.members_change();
            if all_names(&site, &names).await != request.names {
                break;
            }
            tokio::select! {
                () = keys.changed() => break,
                _ = tokio::time::timeout(LOOK, members_change) => {}
            }
        }
    }
}

/// The work for a node with these ports.
pub(crate) fn keep(
    site: &Site,
    http: &HttpSettings,
    own: IpAddr,
) -> impl Future<Output = ()> + use<> {
    let site = site.clone();
    let tls = http.tls.clone();
    let names = http.is_signed_by_cluster.then(|| names(http, own));
    async move {
        match (tls, names) {
            (Some(tls), Some(names)) => renew(site, tls, names).await,
            (Some(tls), None) => follow_files(tls).await,
            (None, _) => {}
        }
    }
}
