//! The keys that members hold in place of the recovery key: one signs members, and one encrypts backups.
//!
//! They are a sealed row outside of all mounts, so no token and no policy reaches them.

use aspen_api::cluster::Done;
use aspen_api::codec::Wire;
use aspen_api::{ApiError, ErrorCode, SecretText};
use aspen_auth::{ClusterCertificate, MemberCertificate};
use aspen_secrets::{BackupKeys, CLUSTER_KEYS_ROW, SetClusterKeys, SignMember};
use aspen_table::Only;
use net_crypto::{EntityKeypair, seal_for};
use net_types::EntityId;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::cipher::SecretKey;
use crate::key_bytes::KeyBytes;
use crate::keyring::Keyring;
use crate::node_authority::NODE_AUTHORITY;
use crate::rows::{SealedTable, SealedTxn, sealed};
use crate::{Failure, Rows};

/// `RecoveryKey::open` of `net-backup` has the same domain.
const RECOVERY_DOMAIN: &[u8] = b"net-recovery-v1";

pub(crate) const CLUSTER_KEYS: SealedTable<Only, ClusterKeys> =
    sealed("cluster_keys", CLUSTER_KEYS_ROW);

#[derive(Serialize, Deserialize)]
pub(crate) struct ClusterKeys {
    certificate: KeyBytes,
    signing_key: KeyBytes,
    backup_key: KeyBytes,
}

fn damaged<E>(_: E) -> ApiError {
    ApiError::new(ErrorCode::InternalError, "the keys of the cluster are damaged")
}

fn unavailable(failure: Failure) -> ApiError {
    ApiError::new(ErrorCode::ServiceUnavailable, failure.text)
}

impl ClusterKeys {
    pub(crate) async fn read(rows: &Rows) -> Result<Option<Self>, ApiError> {
        rows.get(&CLUSTER_KEYS, &Only).await.map_err(unavailable)
    }

    fn certificate(&self) -> Result<ClusterCertificate, ApiError> {
        ClusterCertificate::from_bytes(self.certificate.expose().to_vec().into()).map_err(damaged)
    }

    fn of(request: &SetClusterKeys) -> Option<Self> {
        let SetClusterKeys { certificate, signing_key, backup_key, .. } = request;
        let seed: SecretKey = signing_key.expose().parse().ok()?;
        let is_sound = EntityKeypair::from_seed(*seed.as_bytes()).entity_id() == certificate.key
            && certificate.is_from(&certificate.root);
        is_sound.then(|| Self {
            certificate: KeyBytes::new(certificate.to_bytes().to_vec()),
            signing_key: KeyBytes::new(seed.as_bytes().to_vec()),
            backup_key: KeyBytes::new(backup_key.expose().into()),
        })
    }

    /// Whether a request changes these keys. A repeated request does not.
    fn is_replaced_by(&self, request: &SetClusterKeys) -> Result<bool, ApiError> {
        let old = self.certificate()?;
        let new = &request.certificate;
        if old.root != new.root && !request.replaces_root {
            Err(ApiError::new(ErrorCode::Forbidden, "this is the recovery key of another cluster"))
        } else if old.root == new.root && old != *new && old.keys_ms >= new.keys_ms {
            let text =
                "the cluster has keys with a later date. Check the clock, and repeat the command";
            Err(ApiError::new(ErrorCode::Conflict, text))
        } else {
            Ok(old != *new)
        }
    }

    pub(crate) async fn set(
        rows: &Rows,
        request: &SetClusterKeys,
        now_ms: u64,
    ) -> Result<Done, ApiError> {
        let new = &Self::of(request).ok_or_else(|| aspen_api::invalid("invalid cluster keys"))?;
        let replace = |txn: SealedTxn| async move {
            let old = txn.get(&CLUSTER_KEYS, &Only).await?;
            let is_new = old.map_or(Ok(true), |old| old.is_replaced_by(request));
            if matches!(is_new, Ok(true)) {
                let authority = txn.get(&NODE_AUTHORITY, &Only).await?;
                if let Some(old) = authority.filter(|_| request.replaces_authority) {
                    txn.set(&NODE_AUTHORITY, &Only, &old.successor(now_ms)?)?;
                }
                txn.set(&CLUSTER_KEYS, &Only, new)?;
            }
            Ok(is_new.map(|_| Done {}))
        };
        rows.update(replace).await.map_err(unavailable)?
    }

    pub(crate) fn sign(
        &self,
        member: EntityId,
        request: &SignMember,
    ) -> Result<MemberCertificate, ApiError> {
        let key = EntityKeypair::from_seed(self.signing_key.expose().try_into().map_err(damaged)?);
        Ok(self.certificate()?.issue(&key, member, request.era, request.keeps_members))
    }

    pub(crate) fn for_backup(&self, keyring: &Keyring) -> Result<BackupKeys, ApiError> {
        let mut lines = Zeroizing::new(String::new());
        keyring.seal_keys().iter().for_each(|key| lines.extend([&key.to_text(), "\n"]));
        let seed = *SecretKey::random().as_bytes();
        let sealed = seal_for(&self.certificate()?.root, RECOVERY_DOMAIN, seed, lines.as_bytes());
        let key = String::from_utf8(self.backup_key.expose().to_vec()).map_err(damaged)?;
        Ok(BackupKeys {
            key: Some(SecretText::new(key)),
            seal_keys: sealed.map_err(damaged)?.into(),
        })
    }
}
