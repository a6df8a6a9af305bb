//! Storage policies: which blobs are erasure-coded, or moved to the cold tier. Every node has all policies, and
//! nodes exchange them.
//!
//! Invariant: for each prefix the newest change wins, in whatever order nodes merge.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::gateway::USUAL_REPLICAS;
use crate::limits::{LEAST_ERASURE_BYTES, MAX_BLOB_NAME_BYTES, MAX_BLOB_POLICIES};
use crate::record::Record;
use crate::{BlobError, ColdLocation, Erasure};

/// How the blobs are stored whose names begin with some prefix.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Policy {
    /// What replaces their copies.
    #[serde(flatten)]
    pub tier: Tier,
    /// Milliseconds after a blob has got its last name, until that happens.
    pub after_ms: u64,
}

/// A cheaper way to store a blob than whole copies.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Tier {
    /// Shards of a code, one on each machine.
    #[serde(rename = "erasure")]
    Shards(Erasure),
    /// One encrypted copy on an outside S3 server.
    #[serde(rename = "cold")]
    Cold(ColdLocation),
}

impl Policy {
    pub(crate) fn check(&self) -> Result<(), BlobError> {
        match &self.tier {
            Tier::Shards(code) => code.check(),
            Tier::Cold(cold_store) => cold_store.validate(),
        }
    }

    fn cold_location(&self) -> Option<&ColdLocation> {
        match &self.tier {
            Tier::Cold(cold_store) => Some(cold_store),
            Tier::Shards(_) => None,
        }
    }
}

/// The last change of a prefix.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Version {
    changed_ms: u64,
    /// `None` once it is removed.
    policy: Option<Policy>,
    /// The last cold tier of the prefix before this policy. Its blobs are deleted once they have come back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    former: Option<ColdLocation>,
}

/// The policies by their prefixes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Policies(BTreeMap<String, Version>);

impl Policies {
    pub(crate) fn live(&self) -> impl Iterator<Item = (&str, &Policy)> {
        self.0.iter().filter_map(|(prefix, version)| Some((&prefix[..], version.policy.as_ref()?)))
    }

    pub(crate) fn live_cold_locations(&self) -> BTreeSet<&ColdLocation> {
        self.live().filter_map(|(_, policy)| policy.cold_location()).collect()
    }

    /// The same, and then the locations of earlier policies.
    pub(crate) fn cold_locations(&self) -> impl Iterator<Item = &ColdLocation> {
        let former: BTreeSet<_> = self.0.values().filter_map(|it| it.former.as_ref()).collect();
        self.live_cold_locations().into_iter().chain(former)
    }

    /// A number that differs between different policies; 0 if there have never been any.
    pub(crate) fn digest(&self) -> u64 {
        if self.0.is_empty() {
            0
        } else {
            xxhash_rust::xxh3::xxh3_64(&serde_json::to_vec(self).unwrap_or_default())
        }
    }

    /// Sets or removes the policy of a prefix.
    pub(crate) fn set(
        &mut self,
        prefix: &str,
        policy: Option<Policy>,
        now_ms: u64,
    ) -> Result<(), BlobError> {
        let is_new = self.live().all(|(known, _)| known != prefix);
        let refusal = match &policy {
            None if is_new => format!("no policy has the prefix {prefix:?}; see \"blob policy\""),
            _ if prefix.len() > MAX_BLOB_NAME_BYTES => {
                format!("a prefix has {MAX_BLOB_NAME_BYTES} bytes at most")
            }
            _ if is_new && self.live().count() >= MAX_BLOB_POLICIES => {
                format!("there are {MAX_BLOB_POLICIES} policies already; remove one first")
            }
            _ => {
                let last = self.0.get(prefix);
                let last_ms = last.map_or(0, |last| last.changed_ms);
                let ended = last.and_then(|last| last.policy.as_ref()?.cold_location());
                let ended = ended.filter(|it| {
                    policy
                        .as_ref()
                        .and_then(Policy::cold_location)
                        .is_none_or(|new| new.space != it.space)
                });
                let former = ended.or(last.and_then(|last| last.former.as_ref())).cloned();
                let changed_ms = now_ms.max(last_ms.saturating_add(1));
                self.merge(&Self(
                    [(prefix.to_owned(), Version { changed_ms, policy, former })].into(),
                ));
                return Ok(());
            }
        };
        Err(BlobError::Invalid(refusal))
    }

    /// Takes over the valid changes of another node. Beyond the limit, the oldest removals are forgotten.
    pub(crate) fn merge(&mut self, other: &Self) {
        let is_valid = |(prefix, version): &(&String, &Version)| {
            prefix.len() <= MAX_BLOB_NAME_BYTES
                && version.policy.as_ref().is_none_or(|policy| policy.check().is_ok())
                && version.former.as_ref().is_none_or(|cold_store| cold_store.validate().is_ok())
        };
        for (prefix, theirs) in other.0.iter().filter(is_valid).take(2 * MAX_BLOB_POLICIES) {
            let ours = self.0.entry(prefix.clone()).or_insert_with(|| theirs.clone());
            *ours = theirs.max(ours).clone();
        }
        while self.0.len() > 2 * MAX_BLOB_POLICIES {
            let all = self.0.iter();
            let oldest = all.min_by_key(|(_, it)| (it.policy.is_some(), it.changed_ms));
            let oldest = oldest.map(|(prefix, _)| prefix.clone()).unwrap_or_default();
            self.0.remove(&oldest);
        }
    }

    /// The tier of a blob, and the time from which it applies, Unix milliseconds. Each of the blob's names must
    /// have a policy; the longest prefix counts. Of several names, shards win over the cold tier, and the code
    /// with the most parity over other codes.
    pub(crate) fn of(&self, record: &Record) -> Option<(Tier, u64)> {
        let mut tier = None::<&Tier>;
        let mut due_ms = 0;
        let code = |tier: &Tier| match tier {
            Tier::Shards(code) => Some((code.parity, code.data)),
            Tier::Cold(_) => None,
        };
        for (name, state) in record.names.iter().filter(|(_, state)| state.replicas > 0) {
            let (_, policy) = self.live().filter(|(prefix, _)| name.starts_with(prefix)).last()?;
            due_ms = due_ms.max(state.changed_ms.saturating_add(policy.after_ms));
            tier = tier.into_iter().chain([&policy.tier]).max_by_key(|it| code(it));
        }
        // A blob that was pinned on many nodes is to survive as many losses as before.
        let survives = tier.and_then(code).map_or(0, |(parity, _)| parity as usize);
        let is_fit = record.wanted() <= USUAL_REPLICAS.max(survives + 1)
            && record.bytes >= LEAST_ERASURE_BYTES;
        Some((tier.filter(|_| is_fit)?.clone(), due_ms))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::BlobHash;
    use crate::record::Name;

    fn policy(code: &str, after_ms: u64) -> Option<Policy> {
        Some(Policy { tier: Tier::Shards(code.parse().unwrap()), after_ms })
    }

    #[test]
    fn each_name_needs_a_policy_and_the_longest_prefix_counts() {
        let mut all = Policies::default();
        all.set("a/", policy("4+2", 10), 0).unwrap();
        all.set("a/b/", policy("6+3", 20), 0).unwrap();
        let of = |bytes, names: &[(&str, usize)]| {
            let name = |(name, replicas): &(&str, usize)| {
                ((*name).to_owned(), Name { replicas: *replicas, changed_ms: 100 })
            };
            let record = Record::new(BlobHash([0; 32]), bytes, names.iter().map(name).collect());
            all.of(&record).map(|(tier, due_ms)| match tier {
                Tier::Shards(code) => format!("{code} {due_ms}"),
                Tier::Cold(cold_store) => cold_store.location,
            })
        };
        let large = LEAST_ERASURE_BYTES;
        assert_eq!(of(large, &[("a/x", 3), ("released", 0)]).unwrap(), "4+2 110");
        assert_eq!(of(large, &[("a/x", 3), ("a/b/x", 4)]).unwrap(), "6+3 120");
        assert_eq!(of(large, &[("a/x", 3), ("other", 1)]), None);
        assert_eq!((of(large, &[("a/x", 4)]), of(large - 1, &[("a/x", 3)])), (None, None));
    }

    #[test]
    fn a_removal_wins_over_an_older_policy_even_with_a_slow_clock() {
        let mut old = Policies::default();
        old.set("a/", policy("4+2", 0), 500).unwrap();
        let mut new = old.clone();
        new.set("a/", None, 7).unwrap();
        assert!(new.set("a/", None, 8).is_err());
        new.merge(&old);
        old.merge(&new);
        assert!(old == new && old.live().next().is_none());
    }
}
