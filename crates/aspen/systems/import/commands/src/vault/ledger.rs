//! Remembers what each item was on both sides after its last import. So a repeated import can tell a change
//! in Vault, which it copies, from a change in the cluster, which it keeps.
//!
//! The entries are hashes of secrets, and so secrets themselves. They have a mount of their own.

use aspen_command::Failure;
use aspen_secrets_commands::secrets_call::Secrets;
use serde_json::{Value, json};

use super::side::{Side, text, write};

const MOUNT: &str = "imported-from-vault";
/// Entries are spread over folders by their first digit, since a list has a limit.
const FOLDERS: &str = "0123456789abcdef";

/// The entries for one source.
pub(super) struct Ledger<'l> {
    cluster: &'l Secrets<'l>,
    source_id: String,
}

/// What has happened to an item since its last import.
pub(super) struct Changes {
    /// The last copy has succeeded.
    pub(super) was_copied: bool,
    pub(super) in_source: bool,
    pub(super) in_cluster: bool,
}

fn hash(value: &Value) -> String {
    blake3::hash(value.to_string().as_bytes()).to_hex()[..32].to_owned()
}

impl<'l> Ledger<'l> {
    pub(super) fn new(cluster: &'l Secrets<'l>, source: &Value) -> Self {
        Self { cluster, source_id: hash(source) }
    }

    pub(super) async fn create(&self) -> Result<(), Failure> {
        if Side::Cluster(self.cluster).read("sys/mounts").await?[format!("{MOUNT}/")].is_null() {
            let mount =
                json!({ "type": "kv", "description": "what `aspen import vault` has copied" });
            write(self.cluster, &format!("sys/mounts/{MOUNT}"), mount).await?;
        }
        Ok(())
    }

    fn entry(&self, path: &str) -> String {
        let name = hash(&json!(path));
        format!("{MOUNT}/{}/{}/{name}", self.source_id, &name[..1])
    }

    /// `None` if the item was never imported.
    pub(super) async fn changes(
        &self,
        path: &str,
        wanted: &Value,
        found: &Value,
    ) -> Result<Option<Changes>, Failure> {
        let entry = Side::Cluster(self.cluster).read(&self.entry(path)).await?;
        Ok(entry.is_object().then(|| Changes {
            was_copied: entry["was_copied"] == true,
            in_source: entry["source"] != hash(wanted),
            in_cluster: entry["cluster"] != hash(found),
        }))
    }

    /// Until a copy has succeeded, `found` is what the cluster had before it.
    pub(super) async fn record(
        &self,
        path: &str,
        wanted: &Value,
        found: &Value,
        was_copied: bool,
    ) -> Result<(), Failure> {
        let entry = json!({
            "item": path, "source": hash(wanted), "cluster": hash(found), "was_copied": was_copied,
        });
        write(self.cluster, &self.entry(path), entry).await
    }

    /// The paths that were imported, except for these.
    pub(super) async fn others(
        &self,
        paths: impl Iterator<Item = String>,
    ) -> Result<Vec<String>, Failure> {
        let known =
            std::collections::HashSet::<String>::from_iter(paths.map(|path| self.entry(&path)));
        let cluster = Side::Cluster(self.cluster);
        let mut others = Vec::new();
        for folder in FOLDERS.chars().map(|digit| format!("{MOUNT}/{}/{digit}/", self.source_id)) {
            for entry in cluster.list(&folder).await?.iter().map(|name| format!("{folder}{name}")) {
                if !known.contains(&entry) {
                    others.push(text(&cluster.read(&entry).await?["item"]).to_owned());
                }
            }
        }
        Ok(others)
    }
}
