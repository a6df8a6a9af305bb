//! The settings that belong to the cluster. A node needs them before its store runs, so its data folder has
//! copies:
//!
//! ```text
//! cluster-settings        those of the last start that succeeded
//! cluster-settings.new    those for the next start, if the cluster has changed any
//! ```
//!
//! Invariant: a change never keeps a member down. If a start fails with the new copy, the next start uses the
//! old one.

mod service;

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::Path;

use aspen_api::KeyValueStore;
use aspen_cluster::ClusterNode;
use aspen_identity::limits::{MAX_CLUSTER_NAMES, MAX_SETTING_BYTES};
use aspen_identity::settings::{NAME, SETTINGS, Setting, SettingList};
use aspen_part::{Site, write_private};
use aspen_table::Only;
use clap::parser::ValueSource;
use clap::{ArgMatches, Command};
use net_backup::Rebuild;
pub(crate) use service::part;

use crate::node::address::Endpoint;
use crate::node::identity::IdentityError;
use crate::node::run_error::RunError;
use crate::node::settings::{Settings, SettingsError};
use crate::node::{restore, setup};

const FILE: &str = "cluster-settings";
const NEW_FILE: &str = "cluster-settings.new";

/// The flags that mean the same on each machine, and the names of the cluster.
pub(crate) const SHARED: [&str; 36] = [
    "auto-compaction",
    "blob-cache-mib",
    "blob-retention",
    "compress-blobs",
    "dns-forward",
    "dns-port",
    "document-cache-mib",
    "document-memory-mib",
    "document-sync-mib",
    "election-timeout-max-ms",
    "election-timeout-min-ms",
    "encrypt",
    "etcd-port",
    "failed-job-retention",
    "heartbeat-interval-ms",
    "history-mib",
    "history-minutes",
    "history-revisions",
    "hook-retry-time",
    "http-port",
    "job-retention",
    "job-storage-mib",
    "max-clients",
    "max-connections",
    NAME,
    "nats-port",
    "plugin-signatures",
    "proxy-allow",
    "s3-memory-mib",
    "s3-names",
    "s3-port",
    "secrets-audit-mib",
    "sql-port",
    "vault-port",
    "wasm-job-slots",
    "webhook-allow",
];

/// Values by the names of their settings. Commas separate the values of a list.
pub(crate) type Values = BTreeMap<String, String>;

/// The shared settings with which a node starts.
#[derive(Clone, Default)]
pub(crate) struct Shared {
    pub(crate) of_cluster: Values,
    /// The node's own values, which win.
    pub(crate) own: Values,
}

pub(crate) fn values(list: SettingList) -> Values {
    list.settings.into_iter().map(|it| (it.name, it.value)).collect()
}

fn list(values: Values) -> SettingList {
    SettingList {
        settings: values.into_iter().map(|(name, value)| Setting { name, value }).collect(),
    }
}

/// The shared settings that a command line or the environment sets.
pub(crate) fn given(command: &Command, matches: &ArgMatches) -> Values {
    let given = command.get_arguments().filter_map(|flag| {
        let name = flag.get_long().filter(|name| SHARED.contains(name))?;
        let id = flag.get_id().as_str();
        matches.value_source(id).filter(|source| *source != ValueSource::DefaultValue)?;
        let texts: Vec<_> = matches.get_raw(id)?.map(|text| text.to_string_lossy()).collect();
        Some((name.to_owned(), texts.join(",")))
    });
    given.filter(|(_, value)| !value.is_empty()).collect()
}

impl Shared {
    /// What the cluster adds to the node's command line. A newer version may have stored unknown settings.
    pub(crate) fn flags(&self) -> impl Iterator<Item = String> {
        let applies =
            |name: &str| name != NAME && SHARED.contains(&name) && !self.own.contains_key(name);
        let all = self.of_cluster.iter().filter(move |(name, _)| applies(name));
        all.map(|(name, value)| format!("--{name}={value}"))
    }

    /// The names of the cluster, without their ports.
    pub(crate) fn hosts(&self) -> Vec<String> {
        let names = self.of_cluster.get(NAME).into_iter().flat_map(|names| names.split(','));
        names.filter_map(|name| Some(name.parse::<Endpoint>().ok()?.host)).collect()
    }
}

/// Says why no member could start with these settings.
pub(crate) fn check(values: &Values) -> Result<(), String> {
    let mut ports = BTreeSet::new();
    for (name, value) in values {
        if value.len() > MAX_SETTING_BYTES {
            return Err(format!("{name}: at most {MAX_SETTING_BYTES} bytes"));
        }
        if name.ends_with("-port") && value != "0" && !ports.insert(value) {
            return Err(format!(
                "{name}: another setting has the port {value}; choose a different one"
            ));
        }
    }
    let names: Vec<_> = values.get(NAME).iter().flat_map(|names| names.split(',')).collect();
    if names.len() > MAX_CLUSTER_NAMES {
        return Err(format!("{NAME}: a cluster has at most {MAX_CLUSTER_NAMES} names"));
    }
    for name in names {
        name.parse::<Endpoint>().map_err(|why| format!("{NAME}: {name:?} is {why}"))?;
    }
    if values.contains_key("dns-forward") && !values.contains_key("dns-port") {
        return Err("dns-forward needs dns-port".to_owned());
    }
    Settings::check_shared(values.clone()).map_err(|error| {
        // The advice of the parser is about a command line.
        let text = error.to_string();
        text.trim_start_matches("error: ")
            .split("\n\n")
            .next()
            .unwrap_or_default()
            .replace("\n ", "")
    })
}

fn read(path: &Path) -> Result<Option<Values>, SettingsError> {
    // The start reports a folder that cannot be used.
    if !path.exists() {
        return Ok(None);
    }
    let text =
        std::fs::read(path).map_err(|source| SettingsError::File { path: path.into(), source })?;
    serde_json::from_slice(&text).map(Some).map_err(|_| SettingsError::Syntax {
        path: path.into(),
        text: "it is damaged. Delete it: the node then copies it from the cluster again".to_owned(),
    })
}

fn write(folder: &Path, name: &'static str, values: &Values) -> Result<(), IdentityError> {
    let text = format!("{:#}\n", serde_json::json!(values));
    write_private(&folder.join(name), &text).map_err(|source| IdentityError::File { name, source })
}

/// The settings of the last start.
pub(crate) fn proven(folder: &Path) -> Result<Values, SettingsError> {
    Ok(read(&folder.join(FILE))?.unwrap_or_default())
}

/// The settings for the next start, if they differ.
pub(crate) fn changed(folder: &Path) -> Result<Option<Values>, SettingsError> {
    read(&folder.join(NEW_FILE))
}

/// Sets the settings of a node that `init` or `join` prepares.
pub(crate) fn begin(folder: &Path, values: &Values) -> Result<(), IdentityError> {
    write(folder, FILE, values)?;
    discard_changes(folder)
}

fn discard_changes(folder: &Path) -> Result<(), IdentityError> {
    match std::fs::remove_file(folder.join(NEW_FILE)) {
        Err(source) if source.kind() != ErrorKind::NotFound => {
            Err(IdentityError::File { name: NEW_FILE, source })
        }
        _ => Ok(()),
    }
}

/// Has the next start use the old settings, if new ones may have caused a failure.
pub(crate) fn after_failed_start(folder: &Path, error: RunError) -> RunError {
    let is_suspect = matches!(error, RunError::Settings(_) | RunError::Listener(_));
    if !is_suspect || std::fs::remove_file(folder.join(NEW_FILE)).is_err() {
        return error;
    }
    RunError::Unfinished(format!(
        "cannot start with the changed settings of the cluster: {error}. The next start uses the previous \
         settings. Correct them with: aspen cluster settings set"
    ))
}

/// The settings of a node that restores a backup. The flags of `init` win over the backup.
pub(crate) async fn restore(settings: &Settings, rebuild: &Rebuild) -> Result<Settings, RunError> {
    let key = SETTINGS.key(&Only).map_err(RunError::Service)?;
    let mut reader = rebuild.restore.rows();
    // Rows are in the order of their keys.
    while let Some(rows) = aspen_backup::next_rows(&mut reader).await? {
        let Some(entry) = rows.iter().filter_map(|row| row.entry()).find(|it| it.key >= key) else {
            continue;
        };
        if entry.key == key {
            let mut all = values(SETTINGS.row(&key, entry.item).map_err(RunError::Service)?.value);
            all.extend(proven(&settings.data_dir)?);
            begin(&settings.data_dir, &all)?;
        }
        break;
    }
    Ok(settings.read_again()?)
}

/// Gives a new cluster the settings of its first node. An `init` that has failed may be repeated with others.
pub(crate) async fn store_first(
    site: &Site,
    node: &ClusterNode,
    is_forming: bool,
) -> Result<(), RunError> {
    let values = proven(&site.folder)?;
    let is_repeated =
        !is_forming && setup::is_unfinished(&site.folder) && node.cluster_state().nodes.len() == 1;
    if is_repeated {
        restore::await_election(site).await;
    }
    if is_repeated || is_forming && !values.is_empty() {
        let row = SETTINGS.set(&Only, &list(values)).map_err(RunError::Service)?;
        site.store.write(vec![row]).await.map_err(RunError::Service)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::node::settings::NodeArguments;

    #[test]
    fn each_shared_setting_is_a_flag() {
        let command = NodeArguments::command();
        for name in SHARED.into_iter().filter(|name| *name != NAME) {
            assert!(command.get_arguments().any(|flag| flag.get_long() == Some(name)), "{name}");
        }
    }
}
