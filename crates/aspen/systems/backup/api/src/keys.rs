//! Makes the keys that members hold from the recovery key, which they do not hold.

use aspen_api::SecretText;
use aspen_auth::ClusterCertificate;
use aspen_secrets::{GetBackupKeys, SetClusterKeys};
use data_encoding::HEXLOWER;
use net_backup::{BackupKey, RecoveryKey};
use net_node::EntityKeypair;
use net_types::Failure;
use rand_core::{OsRng, RngCore};

use crate::ClusterAccess;

/// The request that gives a cluster a new signing key with the date `keys_ms`, and a generation of the key of
/// its backups.
pub fn new_cluster_keys(recovery: &RecoveryKey, keys_ms: u64, generation: u8) -> SetClusterKeys {
    let mut seed = [0; 32];
    OsRng.fill_bytes(&mut seed);
    let key = EntityKeypair::from_seed(seed).entity_id();
    SetClusterKeys {
        certificate: ClusterCertificate::sign(&recovery.root(), key, keys_ms),
        signing_key: SecretText::new(HEXLOWER.encode(&seed)),
        backup_key: SecretText::new(recovery.backup_key(generation).to_text()),
        replaces_root: false,
        replaces_authority: false,
    }
}

impl ClusterAccess<'_> {
    /// The key of the cluster's backups; `None` if the cluster has no recovery key.
    #[net_task::boxed]
    pub async fn backup_key(&self) -> Result<Option<BackupKey>, Failure> {
        let text = self.ask(GetBackupKeys {}).await?.key;
        Ok(text.map(|text| text.expose().parse::<BackupKey>()).transpose()?)
    }
}
