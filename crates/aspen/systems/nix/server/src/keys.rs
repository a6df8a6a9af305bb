//! The signing keys of caches, which the secrets system keeps.
//!
//! Invariant: each key has a random number, so no later cache with the same name can sign with it.

use std::hash::{BuildHasher, RandomState};

use aspen_api::{ApiError, ErrorCode};
use aspen_nix::{NarInfo, Signature};
use aspen_secrets::{KeyAction, UseSystemKey};
use bytes::Bytes;
use data_encoding::BASE64;

use crate::Caches;

/// A key that no cache has yet.
pub(crate) struct NewKey {
    pub(crate) number: u64,
    pub(crate) public_key: String,
}

/// Nix trusts only one key of each name, so the names of keys differ too.
fn key_name(cache: &str, number: u64) -> String {
    format!("{cache}-{number:016x}")
}

impl Caches {
    /// Returns the answer as Nix writes keys and signatures.
    async fn use_key(
        &self,
        name: String,
        action: KeyAction,
        input: Bytes,
    ) -> Result<String, ApiError> {
        let request = UseSystemKey { name: format!("nix-{name}"), action, input };
        let reply = self.site.others.ask(&request).await.map_err(|error| {
            ApiError::new(
                error.code,
                format!("cannot use the cache's signing key: {}", error.message),
            )
        })?;
        Ok(format!("{name}:{}", BASE64.encode(&reply.bytes)))
    }

    pub(crate) async fn create_key(&self, cache: &str) -> Result<NewKey, ApiError> {
        let number = RandomState::new().hash_one(cache);
        let created = self.use_key(key_name(cache, number), KeyAction::Create, Bytes::new());
        Ok(NewKey { number, public_key: created.await? })
    }

    /// A key that stays after a failure does no harm, since no row names it.
    pub(crate) async fn delete_key(&self, cache: &str, number: u64) {
        let deleted = self.use_key(key_name(cache, number), KeyAction::Delete, Bytes::new());
        if let Err(error) = deleted.await {
            tracing::warn!(%error, cache, "cannot delete an unused key of a Nix cache");
        }
    }

    /// Deletes a new key if its transaction surely has not stored it: it failed, or was a repetition.
    pub(crate) async fn delete_if_unused(
        &self,
        cache: &str,
        key: &NewKey,
        stored: Result<u64, &ApiError>,
    ) {
        use ErrorCode::{InternalError, SessionExpired, Timeout};
        let may_be_used = match stored {
            Ok(number) => number == key.number,
            Err(error) => matches!(error.code, InternalError | SessionExpired | Timeout),
        };
        if !may_be_used {
            self.delete_key(cache, key.number).await;
        }
    }

    pub(crate) async fn sign(
        &self,
        cache: &str,
        number: u64,
        info: &NarInfo,
    ) -> Result<Signature, ApiError> {
        let name = key_name(cache, number);
        Ok(Signature {
            text: self.use_key(name, KeyAction::Sign, info.fingerprint().into()).await?,
        })
    }
}
