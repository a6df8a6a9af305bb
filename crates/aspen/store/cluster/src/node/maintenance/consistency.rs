//! The background consistency check: detects replicas whose state has diverged through a bug or a bad disk.
//!
//! The leader hashes the keys of one revision page by page, and asks each member for the hash of the same keys.
//! If a member differs from the majority, the leader marks it in the store, so the mark survives restarts. A
//! marked member appears in health reports, gives up leadership, does not stand for election and serves no
//! reads. The mark is removed when its state matches again.
//!
//! Invariant: a member is marked only for keys that it hashed at the same revision as the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_api::kv::{Consistency, HashKeys, HashResult, ScanKeys};
use aspen_api::{ApiError, Key, KeyRange, KeyValueStore, MemberId, Prefix, Revision};
use aspen_kv::Store;
use aspen_table::AnyTable;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use net_types::{EntityId, PeerAddr, lock};
use net_wire::Class;

use crate::condition::Condition;
use crate::net::Peers;
use crate::node::consensus::{Consensus, ElectionBlocker};
use crate::node::members::Members;
use crate::node::read::Reader;
use crate::node::replica::Replica;
use crate::rows::DIFFERS;

/// Time between two looks at what is said of this node.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Wait before the first page, so that followers have applied its revision.
const FIRST_PAGE_DELAY: Duration = Duration::from_secs(1);
/// Wait between two pages, each of up to 10,000 keys: a few hundredths of a core.
const PAGE_PAUSE: Duration = Duration::from_millis(100);
/// Time for a page of a member.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of members that are asked at the same time.
const MAX_CONCURRENT_LOOKUPS: usize = 16;

/// The key that says how a member's state differs.
fn differs_key(entity: &EntityId) -> Key {
    DIFFERS.key(&entity.to_string()).expect("shorter than any limit, and ASCII")
}

/// All such keys.
fn all_differing() -> Prefix {
    DIFFERS.prefix().parse().expect("shorter than any limit")
}

/// Hash and number of keys.
type Sum = (u64, u64);

/// The members whose sums differ from the most common sum; in doubt, from the sum of the leader, whose state
/// clients have read.
fn differing(leader: u64, sums: &BTreeMap<u64, Sum>) -> Vec<u64> {
    let count = |sum: &Sum| sums.values().filter(|other| *other == sum).count();
    let rank = |(id, sum): &(&u64, &Sum)| (count(sum), **id == leader);
    let Some((_, right)) = sums.iter().max_by_key(rank) else { return Vec::new() };
    sums.iter().filter(|(_, sum)| *sum != right).map(|(id, _)| *id).collect()
}

/// Compares the members' states while this node leads, and acts on the leader's result.
pub(crate) struct Comparison {
    pub(crate) consensus: Arc<Consensus>,
    pub(crate) condition: Arc<Condition>,
    pub(crate) members: Arc<Members>,
    pub(crate) reader: Arc<Reader>,
}

impl Comparison {
    pub(crate) async fn run(self) {
        let interval = self.consensus.config.compare_interval;
        let mut compared_at = self.consensus.config.clock.now();
        loop {
            tokio::time::sleep(POLL_INTERVAL.min(interval)).await;
            self.apply_verdict().await;
            let now = self.consensus.config.clock.now();
            if self.consensus.is_leader() && now.since(compared_at) >= interval {
                compared_at = now;
                if let Err(error) = self.compare().await {
                    tracing::debug!(%error, "the members' states are not compared to the end");
                }
            }
        }
    }

    /// Looks at whose state differs, and takes this node out of service if it is its own, and back once it
    /// is not.
    async fn apply_verdict(&self) {
        let consistency = Consistency::Stale;
        let named = ScanKeys { consistency, ..ScanKeys::newest(all_differing()) };
        if let Ok(found) = self.reader.answer(consistency, &named).await {
            let text = |value: &Bytes| String::from_utf8_lossy(value).into_owned();
            let named =
                found.entries.iter().map(|entry| (entry.key.clone(), text(&entry.item.value)));
            *lock(&self.consensus.differences) = named.collect();
        }
        let own = self.consensus.config.addr.entity_id;
        let is_different = self.consensus.difference(&own).is_some();
        if self.condition.note_difference(is_different) {
            if is_different {
                tracing::error!("the state of this node differs from that of the others");
            } else {
                tracing::info!("the state of this node is that of the others again");
            }
            self.consensus.set_bar(ElectionBlocker::DifferentState, is_different);
        }
        if is_different && self.consensus.is_leader() {
            // Without another voter there is none to lead.
            if let Err(error) = self.members.transfer_leader(None).await {
                tracing::warn!(%error, "this node leads on");
            }
        }
    }

    /// Compares all keys of the newest revision.
    async fn compare(&self) -> Result<(), ApiError> {
        let mut others = self.others();
        let revision = self.consensus.applied.revision();
        tokio::time::sleep(FIRST_PAGE_DELAY).await;
        let mut after = None;
        while self.consensus.is_leader() && !others.is_empty() {
            let page = HashKeys { range: KeyRange::ALL, after, revision: Some(revision) };
            let own = self.reader.answer(Consistency::Stale, &page).await?;
            let page = HashKeys { range: up_to(own.last_key.as_ref()), ..page };
            let mut sums = self.ask_all(&others, &page).await;
            // A member that does not answer is not judged this time.
            others.retain(|id, _| sums.contains_key(id));
            let leader = self.consensus.own().0;
            sums.insert(leader, (own.hash, own.count));
            for id in differing(leader, &sums) {
                self.name(id, revision, &page).await?;
                others.remove(&id);
            }
            if own.last_key.is_none() {
                return self.clear(&others).await;
            }
            after = own.last_key;
            tokio::time::sleep(PAGE_PAUSE).await;
        }
        Ok(())
    }

    fn others(&self) -> BTreeMap<u64, PeerAddr> {
        let own = self.consensus.own().0;
        self.consensus.members(|members| {
            let others = members.nodes().filter(|(id, _)| **id != own);
            others.map(|(id, member)| (*id, member.0.clone())).collect()
        })
    }

    /// What the members that answer make of the keys of a page.
    async fn ask_all(
        &self,
        others: &BTreeMap<u64, PeerAddr>,
        page: &HashKeys,
    ) -> BTreeMap<u64, Sum> {
        let asked: Vec<_> = others
            .iter()
            .map(|(id, peer)| ask(self.consensus.peers.clone(), *id, peer.clone(), page.clone()))
            .collect();
        let answers: Vec<_> =
            stream::iter(asked).buffer_unordered(MAX_CONCURRENT_LOOKUPS).collect().await;
        answers.into_iter().flatten().collect()
    }

    /// Tells all members that the state of one differs in a page.
    async fn name(&self, id: u64, revision: Revision, page: &HashKeys) -> Result<(), ApiError> {
        let Some(addr) = self.consensus.member_addr(MemberId(id)) else { return Ok(()) };
        let from = page.after.as_ref().map_or("the first key".into(), |key| format!("{key:?}"));
        let to = page.range.end().map_or("the last key".into(), |end| {
            format!("{:?}", Bytes::copy_from_slice(end.strip_suffix(&[0]).unwrap_or(end)))
        });
        let text = format!("at revision {revision}, between {from} and {to}");
        tracing::error!("the state of node {id} differs from that of the others {text}");
        self.store().set(differs_key(&addr.entity_id), text).await.map(drop)
    }

    /// Takes back what was said of members whose whole state is that of the others.
    async fn clear(&self, members: &BTreeMap<u64, PeerAddr>) -> Result<(), ApiError> {
        let own = &self.consensus.config.addr;
        for peer in members.values().chain([own]) {
            if self.consensus.difference(&peer.entity_id).is_some() {
                self.store().delete(differs_key(&peer.entity_id)).await?;
            }
        }
        Ok(())
    }

    fn store(&self) -> Store<Replica> {
        Store(self.members.replica.clone())
    }
}

/// What a member makes of the keys of a page; it may need several pages for them.
async fn ask(peers: Arc<Peers>, id: u64, peer: PeerAddr, mut page: HashKeys) -> Option<(u64, Sum)> {
    let mut sum = (0u64, 0u64);
    loop {
        let asked = peers.ask(&peer, Class::Background, ANSWER_TIMEOUT, &page);
        let HashResult { hash, count, last_key, .. } = asked.await?.ok()?;
        sum = (sum.0.wrapping_add(hash), sum.1 + count);
        if last_key.is_none() {
            return Some((id, sum));
        }
        page.after = last_key;
    }
}

impl Consensus {
    /// How the state of a member differs from that of the others, as far as this node was told.
    pub(crate) fn difference(&self, entity: &EntityId) -> Option<String> {
        lock(&self.differences).get(&differs_key(entity)).cloned()
    }
}

/// All keys up to the last one of a page; without one, all keys.
fn up_to(last_key: Option<&Key>) -> KeyRange {
    let end = last_key.and_then(|last| KeyRange::from(last).end().map(Bytes::copy_from_slice));
    KeyRange::new("", end).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_that_most_members_have_counts_and_in_doubt_the_leaders() {
        let judge = |leader, sums: &[u64]| {
            let sums = (1..).zip(sums.iter().map(|hash| (*hash, 1))).collect();
            differing(leader, &sums)
        };
        assert!(judge(1, &[7, 7, 7]).is_empty());
        assert_eq!(judge(1, &[7, 7, 8]), [3]);
        assert_eq!(judge(1, &[8, 7, 7]), [1], "the leader can be wrong as well");
        assert_eq!(judge(2, &[8, 7]), [1]);
        assert_eq!(judge(2, &[9, 8, 7]), [1, 3]);
    }

    #[test]
    fn members_hash_the_keys_that_the_leader_has_looked_at() {
        let last = Key::new(vec![b'k'; 1_024]).unwrap();
        assert!(up_to(Some(&last)).contains(last.as_bytes()));
        assert_eq!(up_to(None), KeyRange::ALL);
    }
}
