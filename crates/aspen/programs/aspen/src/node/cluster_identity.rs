//! The cluster's lasting identity as one member has it: in its tickets, and in the certificate with which it
//! answers lookups. The data folder has both, so members find each other without a quorum.
//!
//! Invariant: a member of a quiet cluster has no certificate, so no client and no old member finds it.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use aspen_api::codec::Wire;
use aspen_api::kv::Consistency;
use aspen_api::{ApiError, ClusterIdentity};
use aspen_auth::MemberCertificate;
use aspen_client::lookup_key;
use aspen_identity::settings::{SETTINGS, cluster_names};
use aspen_part::{ERA, QUIET, Site, write_private};
use aspen_secrets::{CLUSTER_KEYS_ROW, SignMember};
use aspen_table::{Only, Table};
use bytes::Bytes;
use data_encoding::HEXLOWER;
use net_node::MeshNode;
use net_types::Backoff;
use tokio::sync::watch;

use crate::node::joining;
use crate::node::ticket_file::TicketFile;

/// The member's certificate, in hexadecimal digits.
const FILE: &str = "member-certificate";
/// The shortest and the longest pause after a failure.
const RETRY: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));
/// A sealed row of the secrets system. Only its changes matter here.
pub(crate) const CLUSTER_KEYS: Table<Only, Bytes> = Table::raw("cluster_keys", CLUSTER_KEYS_ROW);

/// The identity; `None` in a cluster without a recovery key.
pub(crate) type SharedIdentity = watch::Sender<Option<ClusterIdentity>>;

fn publish(mesh: &MeshNode, certificate: &MemberCertificate) {
    mesh.answer_lookups(lookup_key(&certificate.cluster.root), certificate.to_bytes().to_vec());
}

fn stored_certificate(folder: &Path) -> Option<MemberCertificate> {
    let bytes = HEXLOWER.decode(&std::fs::read(folder.join(FILE)).ok()?).ok()?;
    MemberCertificate::from_bytes(bytes.into()).ok()
}

/// Begins with what the last run or the invitation has left. The store has the rest.
pub(crate) fn load(folder: &Path, mesh: &MeshNode) -> SharedIdentity {
    stored_certificate(folder).iter().for_each(|certificate| publish(mesh, certificate));
    let ticket = joining::ticket(folder).ok().flatten().or_else(|| TicketFile::read(folder));
    watch::Sender::new(ticket.and_then(|ticket| ticket.identity))
}

/// A name of the cluster as `host:port`.
fn with_port(name: &str, port: u16) -> String {
    match name.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) => SocketAddr::new(ip, port).to_string(),
        Err(_) if name.contains(':') => name.to_owned(),
        Err(_) => format!("{name}:{port}"),
    }
}

async fn refresh(site: &Site, identity: &SharedIdentity, port: u16) -> Result<(), ApiError> {
    let store = &site.store;
    if CLUSTER_KEYS.get_with(store, &Only, Consistency::Stale).await?.is_none() {
        return Ok(());
    }
    let row = ERA.get(store, &Only).await?;
    let era = row.as_ref().map_or(0, |row| row.revision.0);
    // Before the signature, which a sealed node cannot get: it must not take its own cluster for a later one.
    identity.send_modify(|known| known.iter_mut().for_each(|it| it.epoch.era = era));
    let is_quiet = QUIET.get(store, &Only).await?.is_some();
    let request = SignMember { era, keeps_members: row.is_some_and(|row| !row.value.is_empty()) };
    let Some(certificate) = site.others.ask(&request).await?.certificate else { return Ok(()) };
    let names: Vec<_> = cluster_names(store).await?.iter().map(|it| with_port(it, port)).collect();
    let root = certificate.cluster.root;
    let epoch = certificate.epoch();
    identity.send_replace(Some(ClusterIdentity { root, epoch, is_quiet, names: names.join(" ") }));
    if is_quiet || stored_certificate(&site.folder).as_ref() == Some(&certificate) {
        return Ok(());
    }
    publish(&site.mesh, &certificate);
    let text = HEXLOWER.encode(&certificate.to_bytes());
    if let Err(error) = write_private(&site.folder.join(FILE), &text) {
        tracing::warn!(%error, "cannot store the member's certificate");
    }
    Ok(())
}

/// Follows the store. `port` is the UDP port of names that have none. Never returns.
pub(crate) async fn follow(site: Site, identity: SharedIdentity, port: u16) {
    let [mut keys, mut era, mut quiet] = [CLUSTER_KEYS, ERA, QUIET]
        .map(|table| table.watch(&site.store).consistency(Consistency::Stale));
    let mut settings = SETTINGS.watch(&site.store).consistency(Consistency::Stale);
    loop {
        tokio::select! {
            () = keys.changed() => {}
            () = era.changed() => {}
            () = quiet.changed() => {}
            () = settings.changed() => {}
        }
        let mut backoff = Backoff::new(RETRY);
        while let Err(error) = refresh(&site, &identity, port).await {
            tracing::debug!(%error, "cannot read the identity of the cluster yet");
            tokio::time::sleep(backoff.pause()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_name_gets_a_port_unless_it_has_one() {
        let names = ["a.example", "a.example:1", "::1", "[::1]", "[::1]:1", "10.0.0.1"];
        let wanted = ["a.example:7", "a.example:1", "[::1]:7", "[::1]:7", "[::1]:1", "10.0.0.1:7"];
        assert_eq!(names.map(|name| super::with_port(name, 7)), wanted);
    }
}
