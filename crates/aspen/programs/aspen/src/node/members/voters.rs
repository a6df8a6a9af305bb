//! Gives invited nodes their roles: the cluster grows to three voters, then to five, in different zones.
//!
//! Invariants: the cluster never survives fewer failures than before, so only a fourth vote is taken away; the
//! leader, and nodes that an operator has added by hand, keep their roles; a swap lessens the voters that share
//! a zone or a machine, so swaps come to an end.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::service::Caller;
use aspen_api::{ApiError, MemberId};
use aspen_identity::invitations::INVITED;
use aspen_part::Site;
use aspen_table::Hex;

use super::{LEAVING, Member, node_id};

/// Time between two looks at the learners.
const INTERVAL: Duration = Duration::from_secs(2);

/// A voter, or a learner that may become one.
#[derive(Clone, Debug)]
struct Seat {
    id: MemberId,
    /// Its zone and its machine; `None` while the mesh does not list it.
    failure_domain: Option<[Option<String>; 2]>,
    is_movable: bool,
}

impl Seat {
    /// How many of the `others` are in its zone, and how many on its machine.
    fn crowd(&self, others: &[Self]) -> [usize; 2] {
        let shares =
            |other: &Self, level: usize| match (&self.failure_domain, &other.failure_domain) {
                (Some(own), Some(other)) => own[level] == other[level],
                _ => false,
            };
        [0, 1].map(|level| others.iter().filter(|it| it.id != self.id && shares(it, level)).count())
    }
}

/// Better voters, if there are any.
fn choose(voters: &[Seat], learners: &[Seat]) -> Option<Vec<MemberId>> {
    let ids = |seats: &[Seat]| seats.iter().map(|seat| seat.id).collect();
    let best = |among: &[Seat]| {
        let free = learners.iter().filter(|it| among.iter().all(|seat| seat.id != it.id));
        free.min_by_key(|it| it.crowd(among)).cloned()
    };
    let wanted = [5, 3].into_iter().find(|count| *count <= voters.len() + learners.len())?;
    if voters.len() < wanted {
        let mut all = voters.to_vec();
        while all.len() < wanted {
            all.push(best(&all)?);
        }
        return Some(ids(&all));
    }
    // A voter that is away may return to its zone.
    voters.iter().all(|seat| seat.failure_domain.is_some()).then_some(())?;
    let old = voters.iter().filter(|seat| seat.is_movable).max_by_key(|seat| seat.crowd(voters))?;
    let mut others: Vec<_> = voters.iter().filter(|seat| seat.id != old.id).cloned().collect();
    // Four voters survive one failure, as three do, and wait for one more disk.
    if voters.len() == 4 {
        return Some(ids(&others));
    }
    let new = best(&others).filter(|new| new.crowd(&others) < old.crowd(&others))?;
    others.push(new);
    Some(ids(&others))
}

impl Member {
    /// Chooses the voters and records the members while this node leads.
    pub(crate) async fn keep_voters(self: Arc<Self>, site: Site) {
        let keep = async |_| {
            let mut changes = self.node.watch_members();
            loop {
                if let Err(error) = self.node.record_members().await {
                    tracing::debug!(%error, "cannot record the members; retrying");
                }
                if let Err(error) = self.improve_voters(&site).await {
                    tracing::debug!(%error, "the voters stay as they are");
                }
                if tokio::time::timeout(INTERVAL, changes.changed()).await == Ok(false) {
                    return;
                }
            }
        };
        site.while_leading(keep).await;
    }

    async fn improve_voters(&self, site: &Site) -> Result<(), ApiError> {
        let (voters, mut learners) = self.seats(site).await?;
        while let Some(chosen) = choose(&voters, &learners) {
            if chosen.len() < voters.len() && !self.are_in_service(&chosen).await {
                break;
            }
            let before = learners.len();
            for id in chosen.iter().filter(|id| voters.iter().all(|seat| seat.id != **id)) {
                if !self.node.has_caught_up(*id).await {
                    learners.retain(|seat| seat.id != *id);
                }
            }
            if learners.len() == before {
                // The wait may have been long, and an operator may have changed the voters meanwhile.
                let (now, _) = self.seats(site).await?;
                if now.iter().map(|seat| seat.id).eq(voters.iter().map(|seat| seat.id)) {
                    self.node.assign_voters(&Caller::process(), &chosen).await?;
                }
                break;
            }
        }
        Ok(())
    }

    /// Whether all these members answer, have caught up, and may not be stopped. The guard asks only for a
    /// majority.
    async fn are_in_service(&self, ids: &[MemberId]) -> bool {
        let mut members = self.node.cluster_state().nodes;
        let conditions = self.reconciler.conditions();
        members
            .retain(|it| ids.contains(&it.node_id) && !conditions.is_in_maintenance(node_id(it)));
        for member in members.iter().filter(|member| !member.is_leader) {
            if !self.node.has_caught_up(member.node_id).await {
                return false;
            }
        }
        members.len() == ids.len()
    }

    /// The voters, and the invited learners that are there to stay. Nothing while a member leaves.
    async fn seats(&self, site: &Site) -> Result<(Vec<Seat>, Vec<Seat>), ApiError> {
        let members = self.node.cluster_state().nodes;
        let mut voters = Vec::new();
        let mut learners = Vec::new();
        if members.len() != 4 && members.iter().all(|member| member.is_voter) {
            return Ok((voters, learners));
        }
        let invited = INVITED.scan().keys(&site.store, usize::MAX).await?;
        if invited.is_empty() {
            return Ok((voters, learners));
        }
        let leaving = LEAVING.scan().keys(&site.store, usize::MAX).await?;
        if members.iter().any(|member| leaving.contains(&Hex(node_id(member).0))) {
            return Ok((voters, learners));
        }
        let conditions = self.reconciler.conditions();
        for member in members {
            let failure_domain =
                site.mesh.location_of(node_id(&member)).map(|it| [it.zone, it.machine]);
            let is_movable =
                invited.contains(&member.addr.entity_id.to_string()) && !member.is_leader;
            let is_there =
                failure_domain.is_some() && !conditions.is_in_maintenance(node_id(&member));
            let seat = Seat { id: member.node_id, failure_domain, is_movable };
            if member.is_voter {
                voters.push(seat);
            } else if is_movable && is_there {
                learners.push(seat);
            }
        }
        Ok((voters, learners))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The zones of the new voters. Each letter is a node in that zone; capitals keep their roles.
    fn zones(voters: &str, learners: &str) -> Option<String> {
        let letters: Vec<char> = voters.chars().chain(learners.chars()).collect();
        let seat = |(id, letter): (usize, &char)| {
            let failure_domain = [Some(letter.to_lowercase().to_string()), Some(id.to_string())];
            let failure_domain = (*letter != '?').then_some(failure_domain);
            Seat { id: MemberId(id as u64), failure_domain, is_movable: letter.is_lowercase() }
        };
        let seats: Vec<Seat> = letters.iter().enumerate().map(seat).collect();
        let (voters, learners) = seats.split_at(voters.len());
        Some(choose(voters, learners)?.iter().map(|id| letters[id.0 as usize]).collect())
    }

    #[test]
    fn the_cluster_grows_to_three_and_five_voters_in_different_zones() {
        assert_eq!([zones("A", "b"), zones("Abc", "d"), zones("Abcab", "aa")], [None, None, None]);
        assert_eq!(zones("A", "abc").as_deref(), Some("Abc"));
        assert_eq!(zones("Ab", "c").as_deref(), Some("Abc"));
        assert_eq!(zones("Abc", "aabd").as_deref(), Some("Abcda"));
    }

    #[test]
    fn four_voters_become_five_or_three() {
        assert_eq!(zones("Aabc", "d").as_deref(), Some("Aabcd"));
        assert_eq!(zones("Aabc", "").as_deref(), Some("Abc"));
        assert_eq!([zones("ABCD", ""), zones("Aab?", ""), zones("Ab", "")], [None, None, None]);
    }

    #[test]
    fn a_voter_yields_to_a_learner_of_another_zone() {
        assert_eq!(zones("Aab", "c").as_deref(), Some("Abc"));
        assert_eq!([zones("AAb", "c"), zones("Aa?", "c"), zones("Aaa", "a")], [None, None, None]);
    }
}
