//! Jobs that run a command: the type `shell`, or `shell:POOL` for the workers of a pool.
//!
//! The job's file is a script. Without a file, the first argument is the program. No shell reads the arguments.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// How the error of a job begins if its command has failed. The exit code follows.
pub const EXIT_CODE: &str = "exit code ";

/// The exit code that the error of a job names.
pub fn exit_code_in(error: &str) -> Option<u8> {
    error.strip_prefix(EXIT_CODE)?.parse().ok()
}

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
    /// The job fails if one of these secrets was last written before this time, in Unix milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secrets_since_ms: Option<u64>,
    /// The command gets this on its standard input.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub input: String,
    /// The hash of a blob with a tar archive of the system in which the command runs. Default: the worker's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// The network of the command. Default: none in a sandbox, and the machine's without one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub network: Option<Network>,
    /// Archives that the worker unpacks into the job's folder, in this order. Later files replace earlier ones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unpack: Vec<Unpack>,
    /// The folder in which the command starts, below the job's folder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub working_dir: Option<String>,
    /// Archives that the worker makes after the command has succeeded, by name. If there are any, the result of
    /// the job is [`Packed`], whatever the command writes to `$ASPEN_RESULT`. After an exit code other than 0,
    /// the worker packs the files that exist, and no cache.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub pack: BTreeMap<String, Pack>,
}

/// The network of a command. The attempt fails at a worker that cannot or may not provide it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Network {
    /// Only a loopback interface of its own.
    None,
    /// The network of the worker's machine, with its loopback interface.
    Host,
}

impl std::str::FromStr for Network {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "none" => Ok(Self::None),
            "host" => Ok(Self::Host),
            _ => Err("write none or host"),
        }
    }
}

/// A tar archive that a job gets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Unpack {
    /// The hash of its blob.
    pub blob: String,
    /// For a cache, the paths to restore, as in [`Pack`]. The job runs without a cache that cannot be read. The
    /// files of a cache keep their times; all others are new, so that build tools notice them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cache: Option<Vec<String>>,
}

/// A tar archive that a job leaves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pack {
    /// Files and folders below the job's folder, with the wildcards `*`, `?` and `**`. Links stay links.
    /// Only a cache may have links that lead out of the folder.
    pub paths: Vec<String>,
    /// Whether the job succeeds without it. Otherwise the job fails if a path matches nothing.
    #[serde(default)]
    pub is_cache: bool,
}

/// The archives that a job has left, by name. The cluster releases their blobs after a day, unless you pin
/// them.
pub type Packed = BTreeMap<String, PackedBlob>;

/// An archive that a job has left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackedBlob {
    /// The hash of its blob.
    pub blob: String,
    /// Its size.
    pub bytes: u64,
    /// The number of the hold that keeps the blob for a day.
    #[serde(default)]
    pub hold: u64,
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
