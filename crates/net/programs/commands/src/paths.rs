//! The files of the configuration folder that belong to nodes and operators of a mesh. [`Machine`] has the
//! files that other programs share.
//!
//! ```text
//! ~/.config/net/approved               tools that agents may call, one in a line
//! ~/.config/net/tags/NAME              tags that the node with this identity has from its operator
//! ~/.config/net/peers/NAME             where the peers of that node were, for its next start
//! ~/.config/net/ports/NAME             port of the gateway that leads to that node; its next start frees it
//! ~/.config/net/data/NAME              data that the node stores, if this is not the default folder
//! ~/.config/net/run/NAME.chain         locked by the command that signs events as this identity
//! ```

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::ErrorKind;
use std::ops::Deref;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use net_crypto::{EntityKeypair, load_key_file};
use net_host::machine::{Claim, Machine, MachineSettings, RunFile, check_name, new_seed};
use serde::{Deserialize, Serialize};

use crate::operators::Signer;
use crate::{Exit, Failure};

/// How a command reaches a mesh. A context of a mesh saves the same options.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
#[command(next_help_heading = "Mesh options", about = None, long_about = None)]
#[serde(deny_unknown_fields)]
pub struct MeshOptions {
    /// Node to connect to: ID@HOST:PORT, or the identity name of a node on this machine. For `admin`, the node
    /// to work on, by the name of its machine; also in a cluster
    #[arg(long, global = true, value_name = "NODE")]
    pub node: Option<String>,
    /// Identity to use. `mesh start` creates it if it is missing. Other commands connect to the node that runs
    /// as this identity, or use the identity themselves if no node does
    #[arg(long, global = true, value_name = "NAME")]
    pub identity: Option<String>,
    /// Membership token from `mesh cap admit`: proves to services and tools that --identity belongs to a group
    #[arg(long = "member", global = true, value_name = "TOKEN")]
    pub membership: Option<String>,
    /// Folder with identities, the mesh secret and config.toml [default: NET_CONFIG_DIR, or ~/.config/net]
    #[arg(long, global = true, value_name = "DIR")]
    pub config_dir: Option<PathBuf>,
    /// File with the mesh secret, which all nodes share [default: NET_SECRET_FILE, or DIR/secret]
    #[arg(long, global = true, value_name = "FILE")]
    pub secret_file: Option<PathBuf>,
}

impl MeshOptions {
    /// These options, with those of `saved` where none is given.
    #[must_use]
    pub fn over(self, saved: Self) -> Self {
        Self {
            node: self.node.or(saved.node),
            identity: self.identity.or(saved.identity),
            membership: self.membership.or(saved.membership),
            config_dir: self.config_dir.or(saved.config_dir),
            secret_file: self.secret_file.or(saved.secret_file),
        }
    }
}

/// The identity where none is named.
pub const DEFAULT_IDENTITY: &str = "default";

/// The paths of the files of nodes and operators.
#[derive(Clone)]
pub struct Paths {
    machine: Machine,
    /// The options as the user and the context gave them.
    pub options: MeshOptions,
    /// `--timeout`, if it was given.
    pub timeout: Option<Duration>,
    /// The name of the identity in use.
    pub identity: String,
    /// The node to ask, if one is named.
    pub node: Option<String>,
    /// Whether a node asks the gateway of its network for a port.
    pub maps_port: bool,
    /// Keys of tags that nodes do not tell about this machine.
    pub withheld: Vec<String>,
}

impl Deref for Paths {
    type Target = Machine;

    fn deref(&self) -> &Machine {
        &self.machine
    }
}

impl Paths {
    /// Reads the settings of this machine. `options` beat them.
    pub fn find(options: MeshOptions, timeout: Option<Duration>) -> Result<Self, Failure> {
        let flags = MachineSettings {
            secret_file: options.secret_file.clone(),
            identity: options.identity.clone(),
            node: options.node.clone(),
            ..MachineSettings::default()
        };
        let machine = Machine::find(options.config_dir.clone(), flags)?;
        let MachineSettings { identity, node, map_port, withhold, .. } = machine.settings.clone();
        let identity = identity.unwrap_or_else(|| DEFAULT_IDENTITY.to_owned());
        check_name(&identity)?;
        let maps_port = map_port.unwrap_or_default();
        let withheld = withhold.unwrap_or_default();
        Ok(Self { machine, options, timeout, identity, node, maps_port, withheld })
    }

    /// The file of the tags that an operator gives to a node.
    pub fn tags_file(&self, name: &str) -> PathBuf {
        self.folder().join("tags").join(name)
    }

    /// The file of the peers that a node had.
    pub fn peers_file(&self) -> PathBuf {
        self.folder().join("peers").join(&self.identity)
    }

    /// The file of the port that the gateway maps to a node.
    pub fn port_file(&self) -> PathBuf {
        self.folder().join("ports").join(&self.identity)
    }

    /// The file of the tools that are approved.
    pub fn approved_file(&self) -> PathBuf {
        self.folder().join("approved")
    }

    /// Whether a node of this machine runs with this identity.
    pub fn is_running(&self, name: &str) -> bool {
        self.running().iter().any(|node| node.name == name)
    }

    /// The keys of the person at this machine, if there are any and no node has them.
    pub fn operator(&self) -> Result<Option<EntityKeypair>, Failure> {
        if self.is_running(&self.identity) {
            return Ok(None);
        }
        let found = load_key_file(&self.key_file(&self.identity));
        let found = found.map_err(|error| Failure::other(error.to_string()))?;
        Ok(found.map(|found| found.keypair))
    }

    /// The keys that sign commands of operators: those of the identity, which a node may have too, or keys for
    /// the moment if the identity does not exist.
    pub fn signer(&self) -> Result<Signer, Failure> {
        let found = load_key_file(&self.key_file(&self.identity));
        let found = found.map_err(|error| Failure::other(error.to_string()))?;
        if found.is_none() && self.identity != DEFAULT_IDENTITY {
            self.check_identity(&self.identity)?;
        }
        let is_kept = found.is_some();
        let keys = found.map_or_else(ephemeral, |found| found.keypair);
        Ok(Signer { keys, is_kept, option: "--identity NAME" })
    }

    /// Takes the name of the node that a command is about, unless the command connects to that node.
    pub fn take_subject(&mut self) -> Result<Option<String>, Failure> {
        let is_elsewhere = |name: &String| !name.contains('@') && !self.is_running(name);
        let subject = self.options.node.clone().filter(is_elsewhere);
        if subject.is_some() {
            *self = Self::find(MeshOptions { node: None, ..self.options.clone() }, self.timeout)?;
            // Any node of this machine can ask the others.
            if self.node.is_none() && !self.is_running(&self.identity) {
                self.node = self.running().into_iter().next().map(|node| node.name);
            }
        }
        Ok(subject)
    }

    fn used(&self) -> Failure {
        let message = format!(
            "another node or command is using the identity {:?}. Choose another with --identity NAME",
            self.identity
        );
        Failure::new(Exit::Exists, message)
    }

    /// Keeps other processes of this machine from the identity, as long as this one has the file.
    pub fn claim_identity(&self) -> Result<Claim, Failure> {
        self.claim(&format!("{}.lock", self.identity))?.ok_or_else(|| self.used())
    }

    /// Makes this process the node of the identity, as long as it has both files.
    pub fn claim_node(&self) -> Result<(Claim, RunFile), Failure> {
        let identity = self.claim_identity()?;
        let file = self.claim_run_file(&self.identity)?;
        Ok((identity, file.ok_or_else(|| self.used())?))
    }

    /// Waits until no other process of this machine signs events as the identity, as long as this one has the
    /// file.
    pub async fn claim_chain(&self) -> Result<File, Failure> {
        create_folder(&self.folder().join("run"))?;
        let path = self.folder().join("run").join(format!("{}.chain", self.identity));
        let claimed = net_task::spawn_blocking(move || {
            let file = OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
            file.lock().map(|()| file)
        });
        let claimed = claimed.await.unwrap_or_else(|error| Err(std::io::Error::other(error)));
        claimed.map_err(|error| Failure::other(format!("cannot lock the identity: {error}")))
    }

    /// Fails if there is no identity of this name.
    pub fn check_identity(&self, name: &str) -> Result<(), Failure> {
        if self.key_file(name).exists() {
            return Ok(());
        }
        let message =
            format!("no identity {name:?}. Create it with `aspen mesh identity create {name}`");
        Err(Failure::new(Exit::NotFound, message))
    }

    /// Files with secrets that other users of this machine can read.
    pub fn exposed(&self) -> impl Iterator<Item = PathBuf> {
        let files = [self.secret_file().to_owned(), self.key_file(&self.identity)];
        files.into_iter().filter(|file| {
            fs::metadata(file).is_ok_and(|found| found.permissions().mode() & 0o077 != 0)
        })
    }
}

/// A fresh identity that nothing keeps.
pub fn ephemeral() -> EntityKeypair {
    EntityKeypair::from_seed(new_seed())
}

/// The lines of a file that need not be there, without blank ones.
pub fn read_lines(path: &Path) -> Result<BTreeSet<String>, Failure> {
    match fs::read_to_string(path) {
        Ok(text) => {
            let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
            Ok(lines.map(str::to_owned).collect())
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeSet::new()),
        Err(error) => Err(Failure::other(format!("cannot read {}: {error}", path.display()))),
    }
}

/// Writes such a file.
pub fn write_lines(path: &Path, lines: &BTreeSet<String>) -> Result<(), Failure> {
    create_folder(path.parent().unwrap_or(path))?;
    let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
    fs::write(path, text)
        .map_err(|error| Failure::other(format!("cannot write {}: {error}", path.display())))
}

/// Creates a folder with its parents.
pub fn create_folder(path: &Path) -> Result<(), Failure> {
    fs::create_dir_all(path)
        .map_err(|error| Failure::other(format!("cannot create {}: {error}", path.display())))
}
