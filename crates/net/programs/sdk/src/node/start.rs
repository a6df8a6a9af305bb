//! Starts the node of a program in the mesh of its machine.

use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};

use net_crypto::load_or_create;
use net_host::machine::{Claim, Machine, MachineError, MachineSettings, new_seed};
use net_host::{Host, HostError, HostOptions};
use net_node::{EntityKeypair, MeshConfig, MeshNode};
use net_redex::StorageOptions;
use net_types::lock;

use crate::neighbours::Neighbours;
use crate::{Error, ErrorKind, Node};

/// Which mesh a node joins, and as whom.
#[derive(Clone, Debug, Default)]
pub struct StartOptions {
    /// Name of the identity to use. It is created if it is missing, and stays the same between runs. Without
    /// a name, the node has an identity of its own that ends with it.
    pub identity: Option<String>,
    /// Folder with the mesh secret and identities. Without it, `NET_CONFIG_DIR`, or else `~/.config/net`.
    pub config_dir: Option<PathBuf>,
    /// Folder in which this node stores logs and blobs for the mesh. It also has the node's identity, unless
    /// one is named. Without it, the node stores nothing, and uses what others store.
    pub storage: Option<PathBuf>,
}

impl From<MachineError> for Error {
    fn from(error: MachineError) -> Self {
        let kind = match error {
            MachineError::NoFolder | MachineError::NoSecret(_) => ErrorKind::NotFound,
            MachineError::Settings { .. } | MachineError::Name(_) => ErrorKind::InvalidArgument,
            MachineError::File { ref source, .. }
                if source.kind() == std::io::ErrorKind::PermissionDenied =>
            {
                ErrorKind::Denied
            }
            MachineError::File { .. }
            | MachineError::Key(_)
            | MachineError::Secret { .. }
            | MachineError::Changing => ErrorKind::Internal,
        };
        Self::new(kind, error.to_string())
    }
}

/// The keys of an identity, which no other program uses meanwhile.
fn claim_identity(machine: &Machine, name: &str) -> Result<(EntityKeypair, Option<Claim>), Error> {
    let keys = machine.load_identity(name)?.keypair;
    let claim = machine.claim(&format!("{name}.lock"))?.ok_or_else(|| {
        let message = format!("another program uses the identity {name:?}");
        Error::new(ErrorKind::Conflict, message).with_hint("Choose another name")
    })?;
    Ok((keys, Some(claim)))
}

impl From<HostError> for Error {
    fn from(error: HostError) -> Self {
        match error {
            HostError::Logs(error) => error.into(),
            HostError::Blobs(error) => error.into(),
            HostError::Daemons(error) => error.into(),
            HostError::Mark(_) | HostError::Questions(_) => {
                Self::new(ErrorKind::Internal, error.to_string())
            }
        }
    }
}

/// What this node stores. Programs may end soon, so that they get no logs or blobs of others.
async fn store(mesh: &MeshNode, folder: &Path, secret: &Path) -> Result<Host, Error> {
    let logs = StorageOptions { is_steady: false, ..StorageOptions::default() };
    let secret = Some(secret.to_owned());
    let blobs = net_blobs::StorageOptions { is_steady: false, ..Default::default() };
    let options = HostOptions { logs, blobs, secret, ..HostOptions::default() };
    let mut host = Host::open(mesh, folder, options).await?;
    host.show(mesh, |_| true, net_host::health::HealthOptions::default())?;
    Ok(host)
}

impl Node {
    /// Joins the mesh of this machine. If no node runs here, starts the mesh; other programs then find it
    /// through this one. Runs on the present tokio runtime.
    #[net_task::boxed]
    pub async fn start(options: StartOptions) -> Result<Self, Error> {
        let machine = Machine::find(options.config_dir, MachineSettings::default())?;
        let (identity, claim) = match (&options.identity, &options.storage) {
            (None, Some(storage)) => (identity_of(storage)?, None),
            (Some(name), _) => claim_identity(&machine, name)?,
            (None, None) => (EntityKeypair::from_seed(new_seed()), None),
        };
        let is_first = machine.running().is_empty();
        let secret = machine.secret(is_first)?;
        let config = MeshConfig::new(identity, secret, (Ipv6Addr::UNSPECIFIED, 0).into());
        // The nodes of other machines are found through that of this one, or else on the local network.
        let config = MeshConfig { discovers: true, calls_on_lan: is_first, ..config };
        let mesh = MeshNode::bind(config)
            .map_err(|error| Error::new(ErrorKind::Internal, error.to_string()))?;
        let stored = match &options.storage {
            Some(folder) => Some(store(&mesh, folder, machine.secret_file()).await?),
            None => None,
        };
        let node = Self::new(&mesh, stored, claim, None);
        node.inner.machine.get_or_init(|| machine.clone());
        let followed = mesh.clone();
        let secrets = machine.clone();
        net_task::spawn(async move {
            secrets.follow_secret(&followed, |text| tracing::info!("{text}")).await;
        });
        let mut neighbours = Neighbours::new(mesh, machine);
        neighbours.join().await?;
        *lock(&node.inner.neighbours) = Some(net_task::spawn(neighbours.follow()));
        if node.inner.stored.is_some() {
            node.is_needed();
        }
        Ok(node)
    }
}

/// The identity of a node that stores something: others know by it who has what.
fn identity_of(storage: &Path) -> Result<EntityKeypair, Error> {
    let broken = |error: &dyn std::fmt::Display| {
        let message = format!("cannot use the storage folder {}: {error}", storage.display());
        Error::new(ErrorKind::Internal, message)
    };
    std::fs::create_dir_all(storage).map_err(|error| broken(&error))?;
    let found = load_or_create(&storage.join("identity.key"), new_seed);
    found.map(|found| found.keypair).map_err(|error| broken(&error))
}
