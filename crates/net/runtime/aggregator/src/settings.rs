//! The configuration file of an aggregator.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use net_node::{EntityId, SubnetPath};
use serde::{Deserialize, Deserializer};

use crate::limits::MIN_SUMMARY_INTERVAL;

/// The settings file of an aggregator.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// The file of its key, which is created if it does not exist.
    pub key_file: PathBuf,
    /// The file with the secret of the mesh.
    pub secret_file: PathBuf,
    /// Where it listens.
    pub listen: SocketAddr,
    /// Nodes of the mesh, as ID@HOST:PORT.
    #[serde(default)]
    pub join: Vec<String>,
    /// Identities of the operators, who start and stop groups, and of the other aggregators. No other node
    /// works for a group or is heard about one.
    #[serde(default, deserialize_with = "entities")]
    pub operators: Vec<EntityId>,
    /// What groups can be made of, by name.
    #[serde(default)]
    pub templates: BTreeMap<String, Template>,
}

/// What a group sums up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Template {
    /// The subnet; the whole mesh without one.
    #[serde(default, deserialize_with = "subnet")]
    pub subnet: SubnetPath,
    /// Seconds between two summaries.
    #[serde(default = "interval_s")]
    pub interval_s: u64,
}

fn interval_s() -> u64 {
    30
}

impl Template {
    /// Time between two summaries.
    pub fn interval(&self) -> Duration {
        Duration::from_secs(self.interval_s).max(MIN_SUMMARY_INTERVAL)
    }
}

fn entities<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<EntityId>, D::Error> {
    let texts = Vec::<String>::deserialize(deserializer)?;
    let read = |text: String| {
        let error = format!("{text:?} is no identity, which has 64 digits");
        text.parse().map_err(|_| serde::de::Error::custom(error))
    };
    texts.into_iter().map(read).collect()
}

fn subnet<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SubnetPath, D::Error> {
    String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
}
