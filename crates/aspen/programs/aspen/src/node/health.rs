//! The health checks that a cluster adds to those of its mesh: members, the store, the blobs that rows refer
//! to, and the faults of systems.

use std::sync::Arc;

use aspen_api::ApiError;
use aspen_api::cluster::{
    ClusterMember, GetHealth, GetRaftMetrics, HealthCheck, HealthReason, RaftState, member_name,
};
use aspen_blobs_server::{Contents, MissingPins};
use aspen_cluster::ClusterNode;
use aspen_listener::Tls;
use aspen_part::Site;
use net_blobs::Inventory;
use net_health::{Dataset, Fault, Holder, LastBackup, Listing, Names, Page, STORE, Status, Unit};
use net_host::health::HealthOptions;
use tokio::task::JoinSet;

use crate::node::agents::Agents;
use crate::node::status::ClusterAccess;

/// Maximum number of entries that a voter may lack and still count for a majority at once.
const MAX_LAG: u64 = 10_000;
/// A certificate is a fault for so many seconds before its end, or for a third of a shorter life.
const RENEWAL_SECONDS: i64 = 14 * DAY_SECONDS;
const DAY_SECONDS: i64 = 86_400;
/// Time that a new cluster has for its first backup.
const FIRST_BACKUP_MS: u64 = 86_400_000;

/// The servers and agents of a cluster with their names.
pub(crate) fn names(node: &ClusterNode, agents: &Agents) -> Names {
    let (members, machines) = agents.with_servers(node);
    let name =
        |it: &ClusterMember| (it.addr.entity_id.node_id(), member_name(it.node_id, &machines));
    Names(members.iter().map(name).collect())
}

pub(crate) fn options(
    site: &Site,
    reach: &ClusterAccess,
    (inventory, tls): (&Inventory, Option<&Tls>),
) -> HealthOptions {
    let node = &reach.node;
    let services = reach.own.clone();
    let store = Store(reach.clone());
    let contents = Contents { site: site.clone(), inventory: inventory.clone() };
    let pins = MissingPins { site: site.clone(), inventory: inventory.clone() };
    let asked = node.clone();
    let named = reach.clone();
    let tables = site.tables.clone();
    let tls = tls.cloned();
    let of_disk_key = crate::node::disk_key::watch(&site.folder, &site.pool);
    let faults = move || {
        let store = asked.faults().into_iter();
        let systems = services
            .health_problems()
            .into_iter()
            .map(|reason| fault(reason.text.clone().split(':').next().unwrap_or_default(), reason));
        let now = (asked.wall().0 / 1_000) as i64;
        let certificate = tls.as_ref().and_then(|tls| of_certificates(&tls.chain(), now));
        store
            .chain(systems)
            .chain(certificate)
            .chain(of_tokens(&asked))
            .chain(of_disk_key())
            .collect()
    };
    let is_of_rows = move |name: &str| {
        name == aspen_blobs::large::NAME
            || tables.all().iter().any(|it| it.blob_name() == Some(name))
    };
    let voting = node.clone();
    let voters = move || {
        let voters = voting.cluster_state().nodes.into_iter().filter(|member| member.is_voter);
        voters.map(|member| member.addr.entity_id.node_id()).collect()
    };
    let parts = (site.clone(), node.clone());
    HealthOptions {
        safety: Some(Arc::new(move || {
            let (site, node) = parts.clone();
            // A store that cannot be read has a fault of its own.
            Box::pin(async move { safety(&site, &node).await.unwrap_or_default() })
        })),
        members: Some(Arc::new(move || named.names())),
        voters: Some(Arc::new(voters)),
        faults: vec![Arc::new(faults)],
        datasets: vec![Arc::new(store), Arc::new(contents), Arc::new(pins)],
        lists_blobs: Some(Arc::new(is_of_rows)),
        serves_no_clients: false,
    }
}

/// The last backup, and the faults of a cluster that has shrunk or was never backed up.
async fn safety(site: &Site, node: &ClusterNode) -> Result<(LastBackup, Vec<Fault>), ApiError> {
    let mut faults = Vec::new();
    let expected = node.expected_voters().await?;
    let voters = node.voter_count();
    if (1..expected).contains(&voters) {
        let text = format!(
            "the cluster had {expected} voters, and now has {voters}. Add machines with `aspen cluster invite`. \
             To keep it this small, run `aspen cluster accept-size`"
        );
        faults.push(Fault::new(Status::Degraded, "members", text));
    }
    let age_ms = |time_ms| node.wall().0.saturating_sub(time_ms);
    if let Some(time_ms) = aspen_backup_server::last_backup_ms(site).await? {
        return Ok((LastBackup::AgeMs(age_ms(time_ms)), faults));
    }
    // A cluster without tokens is for development.
    if site.member.requires_tokens() && age_ms(node.oldest_member_ms().await?) > FIRST_BACKUP_MS {
        let text = "the cluster is older than a day, and has no backup. Run `aspen backup schedule create`";
        faults.push(Fault::new(Status::Degraded, "backup", text));
    }
    Ok((LastBackup::Never, faults))
}

fn fault(system: &str, reason: HealthReason) -> Fault {
    let status = if reason.prevents.is_some() { Status::Unhealthy } else { Status::Degraded };
    Fault::new(status, system, reason.text)
}

/// One member without tokens opens the data of all. The leader reports it, since that member may be down.
fn of_tokens(node: &ClusterNode) -> Option<Fault> {
    let open: Vec<_> = node.open_members().into_iter().map(|id| node.member_name(id)).collect();
    (node.is_leader() && !open.is_empty()).then(|| {
        let text = format!(
            "the data is open to clients without a token until these members have started with \
             --require-token-auth, or are removed: {}",
            open.join(", ")
        );
        Fault::new(Status::Degraded, "tokens", text)
    })
}

fn of_certificates(chain: &[Vec<u8>], now: i64) -> Option<Fault> {
    if chain.is_empty() {
        let text = "its ports have no TLS certificate yet. Its log says why the cluster signs none";
        return Some(Fault::new(Status::Unhealthy, "tls", text));
    }
    chain.iter().filter_map(|der| ending(life(der)?, now)).max_by_key(|it| it.status)
}

/// The first and the last second of a certificate.
fn life(der: &[u8]) -> Option<(i64, i64)> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    let validity = certificate.validity();
    Some((validity.not_before.timestamp(), validity.not_after.timestamp()))
}

fn ending((begins, ends): (i64, i64), now: i64) -> Option<Fault> {
    let (status, state) = match ends - now {
        ..0 => (Status::Unhealthy, "has expired".to_owned()),
        left if left >= RENEWAL_SECONDS.min((ends - begins) / 3) => return None,
        left => (Status::Degraded, format!("expires in {}", net_console::age(left.unsigned_abs()))),
    };
    let text = format!(
        "its TLS certificate {state}. Replace the file. With --cluster-tls, see the node's log"
    );
    Some(Fault::new(status, "tls", text))
}

/// All rows, as one unit that the voters hold.
struct Store(ClusterAccess);

impl Dataset for Store {
    fn name(&self) -> &'static str {
        "rows"
    }

    fn needs_handover(&self) -> bool {
        false
    }

    fn list(&self, _: Option<Vec<u8>>) -> Listing<'_> {
        Box::pin(async move { Ok(self.page().await) })
    }
}

impl Store {
    async fn page(&self) -> Page {
        let id = |member: &ClusterMember| member.addr.entity_id.node_id().0;
        let mut voters = self.0.node.cluster_state().nodes;
        voters.retain(|member| member.is_voter);
        let mut asked = JoinSet::new();
        for voter in &voters {
            let reach = self.0.clone();
            let voter = voter.clone();
            asked.spawn(async move {
                let both = tokio::try_join!(
                    reach.ask(&voter, GetHealth {}),
                    reach.ask(&voter, GetRaftMetrics {})
                );
                both.ok().map(|(health, raft)| (id(&voter), health, raft))
            });
        }
        let answers: Vec<_> = asked.join_all().await.into_iter().flatten().collect();
        let newest = answers.iter().filter_map(|(_, _, raft)| raft.last_applied_index).max();
        let is_led = answers.iter().any(|(_, health, raft)| {
            raft.state == RaftState::Leader && health.can(HealthCheck::Writable)
        });
        // Without a leader no member is readable, whatever it has.
        let holders = answers.iter().filter(|(_, health, raft)| {
            !is_led
                || health.can(HealthCheck::Readable)
                    && raft.last_log_index.map(|last| last + MAX_LAG) >= newest
        });
        let members: Vec<u64> = voters.iter().map(id).collect();
        let is_silent = |node: &&u64| answers.iter().all(|(other, ..)| other != *node);
        let silent = members.iter().filter(is_silent).copied().collect();
        let unit = Unit {
            kind: STORE,
            name: "keys and rows".to_owned(),
            holders: holders.map(|(node, ..)| Holder::whole(*node)).collect(),
            // Members report themselves which voters are silent or behind.
            wanted: 1,
            quorum: members.len() / 2 + 1,
            is_leaderless: !is_led,
            members,
            ..Unit::default()
        };
        // A node that belongs to no cluster says so itself.
        let units = [unit].into_iter().filter(|unit| !unit.members.is_empty()).collect();
        Page { units, silent, ..Page::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_a_fault_for_two_weeks_or_a_third_of_its_life() {
        let status = |days: i64, now: i64| {
            ending((0, days * DAY_SECONDS), now * DAY_SECONDS).map(|fault| fault.status)
        };
        assert_eq!([status(90, 76), status(6, 4)], [None; 2]);
        assert_eq!([status(90, 77), status(6, 5)], [Some(Status::Degraded); 2]);
        assert_eq!(status(90, 91), Some(Status::Unhealthy));
    }
}
