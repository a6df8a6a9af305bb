//! Finds the members of a cluster by its lasting identity, after the members in a login are gone.
//!
//! The client asks the cluster's names, and all addresses that it knows. Each member answers with its
//! certificate. The file `clusters/ROOT` in the user's config folder remembers the result for later processes.
//!
//! Invariant: once a client has seen an epoch, it sends no request to a member of a lower one.

use std::path::PathBuf;
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aspen_api::codec::Wire;
use aspen_api::{ClusterIdentity, ClusterTicket};
use aspen_auth::MemberCertificate;
use futures_util::StreamExt;
use net_node::MeshSecret;
use net_types::limits::{MAX_PEER_ADDRS, MAX_TICKET_PEERS};
use net_types::{EntityId, PeerAddr, lock};
use tokio::time::{Instant, sleep, timeout_at};

use crate::contexts::write_with_folder;
use crate::requests::Requests;
use crate::{config_folder, read_ticket_file};

/// Time for a search, with the resolver.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(6);
/// Time for which the first request waits for an answer. It then tries the members that it knows.
const FIRST_TIMEOUT: Duration = Duration::from_secs(1);
/// Time after that answer in which a member of a higher epoch can still get the first request.
const FIRST_GRACE: Duration = Duration::from_millis(50);
/// Time between two searches while no member answers.
const RETRY: Duration = Duration::from_millis(2_500);
/// So many times longer is the pause while the cluster works.
const IDLE_FACTOR: u32 = 4;

/// The key with which the members of a cluster answer lookups.
pub fn lookup_key(root: &EntityId) -> MeshSecret {
    MeshSecret::new(*root.as_bytes())
}

/// The nodes that prove themselves members, of any epoch, at the cluster's names and at the addresses of
/// `known`. The search ends after `timeout`, or `grace` after the first member of the identity's epoch or
/// later.
#[net_task::boxed]
pub async fn find_members(
    identity: &ClusterIdentity,
    known: &[PeerAddr],
    timeout: Duration,
    grace: Duration,
) -> Vec<(MemberCertificate, PeerAddr)> {
    let addrs = known.iter().flat_map(|peer| &peer.addrs).map(ToString::to_string);
    let targets = identity.names.split_whitespace().map(str::to_owned).chain(addrs).collect();
    let mut answers = net_node::look_up(lookup_key(&identity.root), targets);
    let mut until = Instant::now() + timeout;
    let mut found: Vec<(MemberCertificate, PeerAddr)> = Vec::new();
    while let Ok(Some((addr, answer))) = timeout_at(until, answers.next()).await {
        let Ok(certificate) = MemberCertificate::from_newer(answer.into()) else { continue };
        if let Some((_, peer)) = found.iter_mut().find(|(known, _)| *known == certificate) {
            peer.addrs.push(addr);
            peer.addrs.sort();
            peer.addrs.truncate(MAX_PEER_ADDRS);
        } else if certificate.is_from(&identity.root) {
            if certificate.epoch() >= identity.epoch {
                until = until.min(Instant::now() + grace);
            }
            let peer = PeerAddr::direct(certificate.member, addr);
            found.push((certificate, peer));
        }
    }
    found
}

/// What a client knows of a cluster with a lasting identity.
#[derive(Clone)]
pub(crate) struct Discovery {
    /// As the user gave it. New machines often get its addresses.
    ticket: ClusterTicket,
    pub(crate) identity: ClusterIdentity,
    /// Members of the identity's epoch, the last seen first.
    pub(crate) members: Vec<PeerAddr>,
}

impl Discovery {
    /// `None` for a ticket without an identity, and for a member's ticket, whose secret does not last.
    pub(crate) fn of(ticket: &ClusterTicket) -> Option<Self> {
        let identity = ticket.identity.clone().filter(|_| ticket.is_guest())?;
        let mut new = Self { ticket: ticket.clone(), identity, members: ticket.peers().to_vec() };
        if let Some((saved, members)) = new.saved().filter(|_| !new.identity.is_quiet) {
            if saved.epoch > new.identity.epoch {
                new.identity.epoch = saved.epoch;
                new.members = members;
            } else if saved.epoch == new.identity.epoch {
                new.members = merged(ticket.peers(), &members);
            }
        }
        Some(new)
    }

    fn file(&self) -> Option<PathBuf> {
        Some(config_folder()?.join("clusters").join(self.identity.root.to_string()))
    }

    fn saved(&self) -> Option<(ClusterIdentity, Vec<PeerAddr>)> {
        let ticket = read_ticket_file(&self.file()?).ok()??;
        Some((ticket.identity?, ticket.mesh.peers))
    }

    fn save(&self, members: &[PeerAddr]) {
        let is_current = |(saved, known): (ClusterIdentity, Vec<PeerAddr>)| {
            saved.epoch > self.identity.epoch
                || saved.epoch == self.identity.epoch && members.iter().all(|it| known.contains(it))
        };
        let Some(file) = self.file().filter(|_| !self.saved().is_some_and(is_current)) else {
            return;
        };
        let mut ticket = self.ticket.clone();
        ticket.identity = Some(self.identity.clone());
        ticket.mesh.peers = members.to_vec();
        if let Err(error) = write_with_folder(&file, ticket.to_text().expose()) {
            tracing::debug!(%error, "cannot remember the members of the cluster");
        }
    }

    /// Gives a client the members of the highest epoch. `None` once the client is gone.
    async fn search(
        &mut self,
        client: &Weak<Requests>,
        timeout: Duration,
        grace: Duration,
    ) -> Option<()> {
        let running = client.upgrade().filter(|client| !client.routing.node.is_ending());
        let mut known = lock(&running?.routing.peers).addrs();
        known.extend_from_slice(self.ticket.peers());
        let found = find_members(&self.identity, &known, timeout, grace).await;
        let routing = &client.upgrade()?.routing;
        let top = found.iter().map(|(certificate, _)| certificate.epoch()).max();
        let is_outdated = top.is_some_and(|top| top < self.identity.epoch);
        routing.finds_only_outdated.store(is_outdated, Ordering::Relaxed);
        let Some(top) = top.filter(|_| !is_outdated) else { return Some(()) };
        let found = found.into_iter().filter(|(certificate, _)| certificate.epoch() == top);
        let found: Vec<_> = found.map(|(_, peer)| peer).take(MAX_TICKET_PEERS).collect();
        let is_new_epoch = top > self.identity.epoch;
        if is_new_epoch {
            tracing::info!("the cluster was recovered or restored, or has new keys");
            self.identity.epoch = top;
            self.members.clear();
        }
        self.identity.is_quiet = false;
        self.members = merged(&found, &self.members);
        self.save(&found);
        routing.use_found(found, is_new_epoch);
        *lock(&routing.discovery) = Some(self.clone());
        Some(())
    }

    /// Searches before the client's first request, and then for as long as the client lives.
    pub(crate) async fn run(mut self, client: Weak<Requests>) -> Option<()> {
        // A quiet cluster answers no lookup.
        if !self.identity.is_quiet {
            self.search(&client, FIRST_TIMEOUT, FIRST_GRACE).await;
        }
        let _ = client.upgrade()?.routing.has_searched.set(());
        // The resolver may need longer than the first request can wait.
        sleep(FIRST_GRACE * 4).await;
        loop {
            self.search(&client, SEARCH_TIMEOUT, SEARCH_TIMEOUT / 3).await?;
            for _ in 0..IDLE_FACTOR {
                sleep(RETRY).await;
                if !client.upgrade()?.routing.has_heard.swap(false, Ordering::Relaxed) {
                    break;
                }
            }
        }
    }
}

/// `first`, and then the other nodes of `rest`, as many as a ticket has.
fn merged(first: &[PeerAddr], rest: &[PeerAddr]) -> Vec<PeerAddr> {
    let others = rest.iter().filter(|peer| first.iter().all(|it| it.entity_id != peer.entity_id));
    first.iter().chain(others).take(MAX_TICKET_PEERS).cloned().collect()
}
