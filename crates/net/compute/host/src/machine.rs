//! This machine's mesh configuration: the folder with settings, keys and run files that `aspen` and SDK
//! programs share.
//!
//! ```text
//! ~/.config/net/config.toml            secret_file, identity, node, map_port, withhold
//! ~/.config/net/secret                 what all nodes of the mesh share; see SecretLines
//! ~/.config/net/operator/NAME.key      identities
//! ~/.config/net/run/NAME.json          where the node NAME listens; locked while it runs, then empty
//! ~/.config/net/run/NAME.lock          locked by the node or the program that has the identity NAME
//! ```
//!
//! Invariants: flags beat the environment, and the environment beats `config.toml`. A file
//! with a key is created with mode 0600 and never overwritten. A process that is killed keeps no lock.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use net_crypto::{KeyFile, KeyFileError, MeshSecrets, SecretLinesError, load_or_create};
use net_redex::mark_new_mesh;
use net_types::EntityId;
use rand_core::{OsRng, RngCore};
use serde::{Deserialize, Serialize};
use thiserror::Error;

mod secret;

/// The settings of `config.toml`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MachineSettings {
    /// The file with the mesh secret.
    pub secret_file: Option<PathBuf>,
    /// The name of the identity to use.
    pub identity: Option<String>,
    /// The node to ask, as its identity's name or `ID@HOST:PORT`.
    pub node: Option<String>,
    /// Whether a node asks the router for a port.
    pub map_port: Option<bool>,
    /// Keys of tags that nodes do not tell about this machine.
    pub withhold: Option<Vec<String>>,
}

impl MachineSettings {
    /// These settings, and those of `below` where these say nothing.
    #[must_use]
    pub fn over(self, below: Self) -> Self {
        Self {
            secret_file: self.secret_file.or(below.secret_file),
            identity: self.identity.or(below.identity),
            node: self.node.or(below.node),
            map_port: self.map_port.or(below.map_port),
            withhold: self.withhold.or(below.withhold),
        }
    }
}

/// Why the folder cannot be used.
#[derive(Debug, Error)]
pub enum MachineError {
    /// No folder is named, and the user has no home.
    #[error("no configuration folder: HOME is not set. Name a folder in NET_CONFIG_DIR")]
    NoFolder,
    /// The settings file is invalid.
    #[error("{path}: {text}")]
    Settings {
        /// The file.
        path: String,
        /// What is wrong.
        text: String,
    },
    /// It is no name of an identity.
    #[error("invalid name {0:?}: use letters, digits, dots, - and _")]
    Name(String),
    /// The mesh has no secret here.
    #[error("no mesh secret: {0} does not exist or is empty. Copy it from a node of the mesh")]
    NoSecret(String),
    /// The file with the mesh secret is damaged.
    #[error(
        "cannot read the mesh secret in {path}: {error}. Copy the file again from a node of the mesh"
    )]
    Secret {
        /// The file.
        path: String,
        /// What is wrong.
        error: SecretLinesError,
    },
    /// The mesh changes its secret already.
    #[error(
        "the mesh is still changing to its present secret. Copy it to all machines, and run `aspen mesh secret rotate \
         --finish` on each; then rotate again"
    )]
    Changing,
    /// A file or folder cannot be used.
    #[error("cannot use {path}: {source}")]
    File {
        /// The file.
        path: String,
        /// Why.
        source: io::Error,
    },
    /// A file with a key cannot be used.
    #[error(transparent)]
    Key(#[from] KeyFileError),
}

fn unusable(path: &Path) -> impl FnOnce(io::Error) -> MachineError {
    let path = path.display().to_string();
    move |source| MachineError::File { path, source }
}

/// A node of this machine that runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Running {
    /// The name of its identity, or `program` for a program that others find.
    pub name: String,
    /// Its identity.
    pub identity: EntityId,
    /// Where it listens.
    pub addr: SocketAddr,
}

/// The content of a run file.
#[derive(Serialize, Deserialize)]
struct RunRecord {
    identity: String,
    addr: SocketAddr,
}

/// A file that this process has locked, until it is dropped.
#[derive(Debug)]
pub struct Claim(File);

impl Drop for Claim {
    fn drop(&mut self) {
        // Processes that were forked meanwhile have the same lock, and would keep it.
        let _ = self.0.unlock();
    }
}

/// Has others find a node of this process, until it is dropped.
#[derive(Debug)]
pub struct RunFile {
    claim: Claim,
    path: PathBuf,
}

impl RunFile {
    /// Says where the node listens.
    pub fn tell(&mut self, identity: EntityId, addr: SocketAddr) -> Result<(), MachineError> {
        // A socket that listens everywhere is reached on loopback, and then over IPv4 as well.
        let ip = if addr.ip().is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { addr.ip() };
        let addr = SocketAddr::new(IpAddr::to_canonical(&ip), addr.port());
        let written = serde_json::to_vec(&RunRecord { identity: identity.to_string(), addr })
            .map_err(io::Error::from)
            .and_then(|text| self.claim.0.set_len(0).and_then(|()| self.claim.0.write_all(&text)));
        written.map_err(unusable(&self.path))
    }
}

impl Drop for RunFile {
    fn drop(&mut self) {
        // Others see a file without a lock as well; an empty one says that the node has ended by itself.
        let _ = self.claim.0.set_len(0);
    }
}

/// The folder with the mesh settings that all programs of a machine share.
#[derive(Clone, Debug)]
pub struct Machine {
    folder: PathBuf,
    /// Whether no other folder was named.
    is_default: bool,
    secret_file: PathBuf,
    /// The settings that hold.
    pub settings: MachineSettings,
}

/// A folder or file that the environment names.
fn set(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

/// Random bytes for a secret.
pub fn new_seed() -> [u8; 32] {
    let mut seed = [0; 32];
    OsRng.fill_bytes(&mut seed);
    seed
}

/// Checks a name to be one of an identity, and so of files.
pub fn check_name(name: &str) -> Result<(), MachineError> {
    let is_fit = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if name.is_empty() || name.starts_with('.') || !name.chars().all(is_fit) {
        Err(MachineError::Name(name.to_owned()))
    } else {
        Ok(())
    }
}

impl Machine {
    /// The mesh in a folder, or in the one of this user. `flags` beat all other settings.
    pub fn find(folder: Option<PathBuf>, flags: MachineSettings) -> Result<Self, MachineError> {
        let named = folder.or_else(|| set("NET_CONFIG_DIR"));
        let is_default = named.is_none();
        let of_user = || set("XDG_CONFIG_HOME").or_else(|| Some(set("HOME")?.join(".config")));
        let folder = named.or_else(|| Some(of_user()?.join("net")));
        let folder = folder.ok_or(MachineError::NoFolder)?;
        let config = read_config(&folder.join("config.toml"))?;
        let environment =
            MachineSettings { secret_file: set("NET_SECRET_FILE"), ..MachineSettings::default() };
        let settings = flags.over(environment).over(config);
        let secret_file = settings.secret_file.clone().unwrap_or_else(|| folder.join("secret"));
        Ok(Self { folder, is_default, secret_file, settings })
    }

    /// The folder of all this.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// The file with the mesh secret.
    pub fn secret_file(&self) -> &Path {
        &self.secret_file
    }

    /// The file of an identity.
    pub fn key_file(&self, name: &str) -> PathBuf {
        self.folder.join("operator").join(format!("{name}.key"))
    }

    fn run_path(&self, file: &str) -> PathBuf {
        self.folder.join("run").join(file)
    }

    /// Where the node with an identity stores data, unless it is told.
    pub fn data_folder(&self, identity: &str) -> PathBuf {
        let shared = set("XDG_DATA_HOME").or_else(|| Some(set("HOME")?.join(".local/share")));
        match shared.filter(|_| self.is_default) {
            Some(shared) => shared.join("net").join(identity),
            None => self.folder.join("data").join(identity),
        }
    }

    /// The nodes that run, by name.
    pub fn running(&self) -> Vec<Running> {
        let files = fs::read_dir(self.folder.join("run")).into_iter().flatten().flatten();
        let mut running: Vec<_> = files.filter_map(|file| read_running(&file.path())).collect();
        running.sort_by(|a, b| a.name.cmp(&b.name));
        running
    }

    /// Whether a node had an identity last, and did not end by itself.
    pub fn was_node(&self, name: &str) -> bool {
        let file = fs::metadata(self.run_path(&format!("{name}.json")));
        file.is_ok_and(|found| found.len() > 0)
    }

    /// Locks a file of the folder `run`; `None` if another process has it.
    pub fn claim(&self, file: &str) -> Result<Option<Claim>, MachineError> {
        let path = self.run_path(file);
        create_folder(&self.folder.join("run"))?;
        let opened = OpenOptions::new().write(true).create(true).truncate(false).open(&path);
        let file = opened.map_err(unusable(&path))?;
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(Some(Claim(file))),
                // Programs that look which nodes run hold it for a moment.
                Err(TryLockError::WouldBlock) if file.try_lock_shared().is_ok() => {}
                Err(TryLockError::WouldBlock) => return Ok(None),
                Err(TryLockError::Error(error)) => return Err(unusable(&path)(error)),
            }
        }
    }

    /// Makes this process the node that others find by a name; `None` if there is one.
    pub fn claim_run_file(&self, name: &str) -> Result<Option<RunFile>, MachineError> {
        let file = format!("{name}.json");
        let Some(claim) = self.claim(&file)? else { return Ok(None) };
        let path = self.run_path(&file);
        claim.0.set_len(0).map_err(unusable(&path))?;
        Ok(Some(RunFile { claim, path }))
    }

    /// The keys of an identity, which is created if it is missing.
    pub fn load_identity(&self, name: &str) -> Result<KeyFile, MachineError> {
        check_name(name)?;
        create_folder(&self.folder.join("operator"))?;
        Ok(load_or_create(&self.key_file(name), new_seed)?)
    }

    /// The mesh secret. A process that `starts_mesh` creates it if there is none, unless its file was named:
    /// that file may be on a disk that is missing.
    pub fn secret(&self, starts_mesh: bool) -> Result<MeshSecrets, MachineError> {
        let path = &self.secret_file;
        if starts_mesh && !path.exists() && path.parent() == Some(&self.folder) {
            create_folder(&self.folder)?;
            // It has the form of a key, and like one it is there as a whole or not at all.
            if load_or_create(path, new_seed)?.was_created {
                mark_new_mesh(path).map_err(unusable(path))?;
            }
        }
        self.read_secret()
    }
}

/// The node whose run file this is, if it runs.
fn read_running(path: &Path) -> Option<Running> {
    let name = path.file_stem()?.to_str()?.to_owned();
    let file = File::open(path).ok().filter(|_| path.extension().is_some_and(|it| it == "json"))?;
    if !matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)) {
        return None;
    }
    let RunRecord { identity, addr } = serde_json::from_slice(&fs::read(path).ok()?).ok()?;
    Some(Running { name, identity: identity.parse().ok()?, addr })
}

fn read_config(path: &Path) -> Result<MachineSettings, MachineError> {
    let text = match fs::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(MachineSettings::default()),
        read => read.map_err(unusable(path))?,
    };
    toml::from_str(&text).map_err(|error| MachineError::Settings {
        path: path.display().to_string(),
        text: error.to_string(),
    })
}

fn create_folder(path: &Path) -> Result<(), MachineError> {
    fs::create_dir_all(path).map_err(unusable(path))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn machine(folder: &Path, config: &str) -> Result<Machine, MachineError> {
        fs::write(folder.join("config.toml"), config).unwrap();
        Machine::find(Some(folder.to_owned()), MachineSettings::default())
    }

    #[test]
    fn one_program_at_a_time_is_found_and_uses_an_identity() {
        let folder = tempfile::tempdir().unwrap();
        let machine = machine(folder.path(), "").unwrap();
        assert!(machine.running().is_empty() && !machine.was_node("door"));
        let keys = machine.load_identity("door").unwrap().keypair;
        let claim = machine.claim("door.lock").unwrap().unwrap();
        assert!(machine.claim("door.lock").unwrap().is_none());

        let mut run_file = machine.claim_run_file("door").unwrap().unwrap();
        assert!(machine.claim_run_file("door").unwrap().is_none());
        assert!(machine.running().is_empty(), "it does not listen yet");
        run_file.tell(keys.entity_id(), "[::]:4646".parse().unwrap()).unwrap();
        let name = "door".to_owned();
        let identity = keys.entity_id();
        let addr = "127.0.0.1:4646".parse().unwrap();
        assert_eq!(machine.running(), [Running { name, identity, addr }]);
        assert!(machine.was_node("door"));
        drop((run_file, claim));
        assert!(machine.running().is_empty() && !machine.was_node("door"));
        assert_eq!(machine.load_identity("door").unwrap().keypair.entity_id(), identity);
    }

    #[test]
    fn names_of_identities_are_names_of_files() {
        for name in ["", "../x", ".x", "a b"] {
            assert!(matches!(check_name(name), Err(MachineError::Name(_))), "{name}");
        }
        assert!(check_name("laptop-2.home").is_ok());
    }

    #[test]
    fn only_the_program_that_starts_the_mesh_makes_its_secret() {
        let folder = tempfile::tempdir().unwrap();
        let found = machine(folder.path(), "").unwrap();
        assert!(matches!(found.secret(false), Err(MachineError::NoSecret(_))));
        assert!(found.secret(true).is_ok() && found.secret(false).is_ok());
        let named = "secret_file = \"/absent/secret\"";
        let named = machine(folder.path(), named).unwrap();
        assert!(matches!(named.secret(true), Err(MachineError::NoSecret(_))));
    }

    #[test]
    fn flags_beat_the_settings_file() {
        let folder = tempfile::tempdir().unwrap();
        machine(folder.path(), "identity = \"a\"\nmap_port = true").unwrap();
        let flags = MachineSettings { identity: Some("b".into()), ..MachineSettings::default() };
        let settings = Machine::find(Some(folder.path().into()), flags).unwrap().settings;
        assert_eq!((settings.identity.as_deref(), settings.map_port), (Some("b"), Some(true)));
        let unknown = machine(folder.path(), "node_name = \"x\"").unwrap_err();
        assert!(unknown.to_string().contains("node_name"), "{unknown}");
    }
}
