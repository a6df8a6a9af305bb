//! Jobs that run a command: the type `shell`, or `shell:POOL` for the workers of a pool.
//!
//! The job's file is a script. Without a file, the first argument is the program. No shell reads the arguments.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The data of such a job, as JSON. Empty data is the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ShellJob {
    /// The arguments.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub args: Vec<String>,
    /// Environment variables. They are stored as plain text.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// Paths of secrets whose fields become environment variables. The worker reads them with its own token.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<String>,
    /// The command gets this on its standard input.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub input: String,
}

impl ShellJob {
    /// The data of the job.
    pub fn to_data(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("all keys are text")
    }

    /// Reads the data of a job.
    pub fn from_data(data: &[u8]) -> Result<Self, serde_json::Error> {
        if data.is_empty() { Ok(Self::default()) } else { serde_json::from_slice(data) }
    }
}
