//! Which blobs are stored as shards. Each node has all policies, and nodes exchange them.
//!
//! Invariant: of each prefix the newest change counts, in whatever order nodes merge.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::gateway::USUAL_REPLICAS;
use crate::limits::{LEAST_ERASURE_BYTES, MAX_BLOB_NAME_BYTES, MAX_BLOB_POLICIES};
use crate::record::Record;
use crate::{BlobError, Erasure};

/// How the blobs are stored whose names begin with some prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Policy {
    /// The code of their shards.
    pub erasure: Erasure,
    /// Milliseconds after a blob has got its last name, until shards replace its copies.
    pub after_ms: u64,
}

/// The last change of a prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Version {
    changed_ms: u64,
    /// `None` once it is removed.
    policy: Option<Policy>,
}

/// The policies by their prefixes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Policies(BTreeMap<String, Version>);

impl Policies {
    pub(crate) fn live(&self) -> impl Iterator<Item = (&str, Policy)> {
        self.0.iter().filter_map(|(prefix, version)| Some((&prefix[..], version.policy?)))
    }

    /// A number that differs between different policies; 0 if there have never been any.
    pub(crate) fn digest(&self) -> u64 {
        match self.0.is_empty() {
            true => 0,
            false => xxhash_rust::xxh3::xxh3_64(&serde_json::to_vec(self).unwrap_or_default()),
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
        let refusal = match policy {
            None if is_new => format!("no policy has the prefix {prefix:?}; see \"blob policy\""),
            _ if prefix.len() > MAX_BLOB_NAME_BYTES => {
                format!("a prefix has {MAX_BLOB_NAME_BYTES} bytes at most")
            }
            _ if is_new && self.live().count() >= MAX_BLOB_POLICIES => {
                format!("there are {MAX_BLOB_POLICIES} policies already; remove one first")
            }
            _ => {
                let last_ms = self.0.get(prefix).map_or(0, |last| last.changed_ms);
                let changed_ms = now_ms.max(last_ms.saturating_add(1));
                self.merge(&Self([(prefix.to_owned(), Version { changed_ms, policy })].into()));
                return Ok(());
            }
        };
        Err(BlobError::Invalid(refusal))
    }

    /// Takes over the valid changes of another node. Beyond the limit, the oldest removals are forgotten.
    pub(crate) fn merge(&mut self, other: &Self) {
        let is_valid = |(prefix, version): &(&String, &Version)| {
            prefix.len() <= MAX_BLOB_NAME_BYTES
                && version.policy.is_none_or(|policy| policy.erasure.check().is_ok())
        };
        for (prefix, theirs) in other.0.iter().filter(is_valid).take(2 * MAX_BLOB_POLICIES) {
            let ours = self.0.entry(prefix.clone()).or_insert(*theirs);
            *ours = (*theirs).max(*ours);
        }
        while self.0.len() > 2 * MAX_BLOB_POLICIES {
            let all = self.0.iter();
            let oldest = all.min_by_key(|(_, it)| (it.policy.is_some(), it.changed_ms));
            let oldest = oldest.map(|(prefix, _)| prefix.clone()).unwrap_or_default();
            self.0.remove(&oldest);
        }
    }

    /// The code of a blob, and the time from which it applies, Unix milliseconds. Each of the blob's names must
    /// have a policy; the longest prefix counts, and of several names the code with the most parity.
    pub(crate) fn of(&self, record: &Record) -> Option<(Erasure, u64)> {
        let (mut code, mut due_ms) = (None::<Erasure>, 0);
        for (name, state) in record.names.iter().filter(|(_, state)| state.replicas > 0) {
            let (_, policy) = self.live().filter(|(prefix, _)| name.starts_with(prefix)).last()?;
            due_ms = due_ms.max(state.changed_ms.saturating_add(policy.after_ms));
            code = code.into_iter().chain([policy.erasure]).max_by_key(|it| (it.parity, it.data));
        }
        // A blob that was pinned on many nodes is to survive as many losses as before.
        let is_as_safe =
            |code: &Erasure| record.wanted() <= USUAL_REPLICAS.max(code.parity as usize + 1);
        Some((code.filter(is_as_safe).filter(|_| record.bytes >= LEAST_ERASURE_BYTES)?, due_ms))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::BlobHash;
    use crate::record::Name;

    fn policy(code: &str, after_ms: u64) -> Option<Policy> {
        Some(Policy { erasure: code.parse().unwrap(), after_ms })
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
            all.of(&record).map(|(code, due_ms)| format!("{code} {due_ms}"))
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
