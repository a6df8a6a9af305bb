//! The metadata of a secret.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::settings::Settings;
use crate::arguments::{go_time, moment};

/// Versions of a secret that are kept unless it says otherwise.
const DEFAULT_VERSIONS: u64 = 10;

/// A secret: a row of its own, as each of its versions has one.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Metadata {
    pub(super) created_ms: u64,
    pub(super) updated_ms: u64,
    /// The number of the newest version; 0 before the first.
    pub(super) current: u64,
    pub(super) settings: Settings,
    pub(super) custom: Option<BTreeMap<String, String>>,
    pub(super) versions: BTreeMap<u64, Version>,
}

/// A version of a secret.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Version {
    pub(super) created_ms: u64,
    /// When it is or was deleted.
    pub(super) deleted_ms: Option<u64>,
    pub(super) is_destroyed: bool,
}

impl Version {
    /// Whether it cannot be read.
    pub(super) fn is_gone(&self, now_ms: u64) -> bool {
        self.is_destroyed || self.deleted_ms.is_some_and(|deleted_ms| deleted_ms <= now_ms)
    }

    pub(super) fn delete(&mut self, now_ms: u64) {
        if !self.is_gone(now_ms) {
            self.deleted_ms = Some(now_ms);
        }
    }

    /// Makes it readable until `end_ms`, or for ever.
    pub(super) fn undelete(&mut self, end_ms: Option<u64>) {
        if !self.is_destroyed {
            self.deleted_ms = end_ms;
        }
    }

    pub(super) fn destroy(&mut self) {
        self.is_destroyed = true;
    }

    fn to_json(self) -> Value {
        json!({
            "created_time": moment(self.created_ms),
            "deletion_time": self.deleted_ms.map(moment).unwrap_or_default(),
            "destroyed": self.is_destroyed,
        })
    }
}

impl Metadata {
    pub(super) fn new(now_ms: u64) -> Self {
        Self { created_ms: now_ms, updated_ms: now_ms, ..Self::default() }
    }

    /// Adds a version, and returns its number.
    pub(super) fn add(&mut self, mount: &Settings, now_ms: u64) -> u64 {
        let deleted_ms = self.settings.end_ms(mount, now_ms);
        let version = Version { created_ms: now_ms, deleted_ms, is_destroyed: false };
        self.current += 1;
        self.updated_ms = now_ms;
        self.versions.insert(self.current, version);
        self.current
    }

    /// Adds a version of another server. It lasts no longer than a version that is written now.
    pub(super) fn import(&mut self, number: u64, version: Version, mount: &Settings, now_ms: u64) {
        let deleted_ms =
            version.deleted_ms.into_iter().chain(self.settings.end_ms(mount, now_ms)).min();
        self.current = number;
        self.created_ms = self.created_ms.min(version.created_ms);
        self.updated_ms = now_ms;
        self.versions.insert(number, Version { deleted_ms, ..version });
    }

    /// The versions that are too many, the oldest first.
    pub(super) fn surplus(&self, mount: &Settings) -> Vec<u64> {
        let kept = [self.settings.max_versions, mount.max_versions];
        let kept = kept.into_iter().find(|kept| *kept > 0).unwrap_or(DEFAULT_VERSIONS);
        let surplus =
            self.versions.len().saturating_sub(usize::try_from(kept).unwrap_or(usize::MAX));
        self.versions.keys().take(surplus).copied().collect()
    }

    /// A version as the answers to reads and writes have it.
    pub(super) fn version_json(&self, number: u64) -> Value {
        let mut version = self.versions.get(&number).map_or(Value::Null, |one| one.to_json());
        version["version"] = json!(number);
        version["custom_metadata"] = json!(self.custom);
        version
    }

    pub(super) fn to_json(&self) -> Value {
        let versions = self.versions.iter();
        let versions: BTreeMap<_, _> =
            versions.map(|(number, one)| (number, one.to_json())).collect();
        // Vault says 0 until a version was removed.
        let oldest = self.versions.keys().next().copied().filter(|oldest| *oldest > 1);
        json!({
            "cas_required": self.settings.is_cas_required,
            "created_time": moment(self.created_ms),
            "current_version": self.current,
            "custom_metadata": self.custom,
            "delete_version_after": go_time(self.settings.delete_after_s),
            "max_versions": self.settings.max_versions,
            "oldest_version": oldest.unwrap_or_default(),
            "updated_time": moment(self.updated_ms),
            "versions": versions,
        })
    }
}
