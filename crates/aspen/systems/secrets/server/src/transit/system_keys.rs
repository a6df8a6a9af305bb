//! Signing keys of the cluster's own systems, such as those of Nix caches.
//!
//! Invariant: no path leads to their mount. So no token signs with them, exports them or makes them exportable.

use aspen_secrets::{KeyAction, UseSystemKey};
use bytes::Bytes;

use super::key::{KEYS, Key, check_name, load};
use super::key_type::KeyType;
use super::no_key;
use super::sign::{ed25519_public, pair};
use crate::key_bytes::KeyBytes;
use crate::{Failure, Rows};

/// The ids of other mounts are hexadecimal digits.
const MOUNT: &str = "systems";

fn seed(key: &Key) -> Result<&KeyBytes, Failure> {
    key.versions.values().next_back().map(|version| &version.secret).ok_or_else(no_key)
}

pub(crate) async fn use_system_key(
    rows: &Rows,
    request: &UseSystemKey,
    now_ms: u64,
) -> Result<Bytes, Failure> {
    check_name(&request.name)?;
    let rows = rows.of_mount(MOUNT);
    let name = &rows.name(&request.name);
    match request.action {
        KeyAction::Create => {
            let mut new = Key::empty(KeyType::Ed25519);
            new.rotate(now_ms).await?;
            let new = &new;
            let created = rows.update(|txn| async move {
                let key = txn.get(&KEYS, name).await?.unwrap_or_else(|| new.clone());
                txn.set(&KEYS, name, &key)?;
                ed25519_public(seed(&key)?)
            });
            created.await.map(Bytes::from)
        }
        KeyAction::Sign => {
            let key = load(&rows, &request.name).await?;
            Ok(Bytes::copy_from_slice(pair(seed(&key)?)?.sign(&request.input).as_ref()))
        }
        KeyAction::Delete => rows.delete(&KEYS, name).await.map(|()| Bytes::new()),
    }
}
