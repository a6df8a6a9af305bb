//! The tables that store the mesh secrets.

use aspen_api::{ApiError, ErrorCode, KeyValueStore, MemberId, Revision};
use aspen_part::Site;
use aspen_table::{AnyStore, Hex, Only, Row, Table, Transactor};
use bytes::Bytes;
use data_encoding::HEXLOWER;
use net_crypto::{MeshSecret, MeshSecrets, RngCore, SecretLines, seal_for};
use net_types::EntityId;
use rand_core::OsRng;

use crate::file::read_secrets;

/// The secrets, sealed for the members and with the new secret.
pub(crate) const CURRENT: Table<Only, Bytes> =
    Table::raw("mesh_secret", "_sys:mesh-secret:current");
/// The revision of that row which each member uses.
pub(crate) const USED: Table<Hex, Revision> =
    Table::new("mesh_secret_members", "_sys:mesh-secret:has/{}");

const DOMAIN: &[u8] = b"aspen-mesh-secret-v1";

/// The secrets in the store.
pub(crate) struct Stored {
    pub(crate) lines: SecretLines,
    pub(crate) secrets: MeshSecrets,
    /// The revision of their row.
    pub(crate) revision: Revision,
}

fn internal(text: &str) -> ApiError {
    ApiError::new(ErrorCode::InternalError, text)
}

/// Opens a text that was sealed for one entity.
type Open = dyn Fn(&[u8]) -> Option<Vec<u8>> + Send + Sync;

/// What opens the row.
pub(crate) struct Keys {
    /// For a member that joined with a new ticket.
    secret: MeshSecret,
    /// Opens what was sealed for this member.
    own: Box<Open>,
}

impl Keys {
    /// A member's keys.
    pub(crate) fn of(site: &Site) -> Self {
        let mesh = site.mesh.clone();
        let own = Box::new(move |sealed: &[u8]| mesh.open_sealed(DOMAIN, sealed));
        Self { secret: site.mesh.secrets().current, own }
    }
}

fn random() -> Result<[u8; 32], ApiError> {
    let mut bytes = [0; 32];
    OsRng.try_fill_bytes(&mut bytes).map_err(|_| internal("the system gives no randomness"))?;
    Ok(bytes)
}

/// Seals a text for members, and for holders of the new secret. The old secret opens nothing: its holder may be
/// the reason for the change.
fn seal(text: &str, current: &MeshSecret, members: &[EntityId]) -> Result<String, ApiError> {
    let key = random()?;
    let mut lines = vec![
        MeshSecret::new(key).seal(DOMAIN, random()?, text.as_bytes()),
        current.seal(DOMAIN, random()?, &key),
    ];
    for member in members {
        let sealed = seal_for(member, DOMAIN, random()?, &key);
        lines.push(sealed.map_err(|error| internal(&error.to_string()))?);
    }
    let lines: Vec<_> = lines.iter().map(|line| HEXLOWER.encode(line)).collect();
    Ok(lines.join("\n"))
}

/// Opens a row that this member can read.
fn open(row: &Row<Only, Bytes>, keys: &Keys) -> Option<Stored> {
    let text = str::from_utf8(&row.value).ok()?;
    let mut lines = text.lines().flat_map(|line| HEXLOWER.decode(line.as_bytes()));
    let sealed = lines.next()?;
    let sealed_keys = lines;
    let open_key = |line: Vec<u8>| keys.secret.open(DOMAIN, &line).or_else(|| (keys.own)(&line));
    let key = { sealed_keys }.find_map(open_key)?;
    let opened = MeshSecret::new(key.try_into().ok()?).open(DOMAIN, &sealed)?;
    let lines: SecretLines = str::from_utf8(&opened).ok()?.parse().ok()?;
    Some(Stored { secrets: read_secrets(&lines)?, lines, revision: row.revision })
}

/// Reads the secrets; none if they never changed.
pub(crate) async fn read(store: &AnyStore, keys: &Keys) -> Result<Option<Stored>, ApiError> {
    let text =
        "the cluster has a mesh secret that this node cannot read: start it with a new ticket";
    let row = CURRENT.get(store, &Only).await?;
    row.map(|row| open(&row, keys).ok_or_else(|| internal(text))).transpose()
}

/// Stores new secrets for `members`, unless others were stored since `seen` was read.
pub(crate) async fn write(
    store: &AnyStore,
    lines: &SecretLines,
    members: &[EntityId],
    seen: Option<Revision>,
) -> Result<(), ApiError> {
    let secrets = read_secrets(lines).ok_or_else(|| internal("the mesh secret is damaged"))?;
    let txn = Transactor::new(store.clone()).begin();
    txn.expect(&CURRENT, &Only, seen.unwrap_or_default());
    txn.set(&CURRENT, &Only, &seal(&lines.to_string(), &secrets.current, members)?.into());
    if txn.commit().await? {
        Ok(())
    } else {
        Err(ApiError::new(ErrorCode::Conflict, "the mesh secret changes at this moment"))
    }
}

/// Replaces the secrets of the cluster that a backup is from with this node's secrets. New members learn the
/// first secret from the row.
#[net_task::boxed]
pub async fn store_own_secrets(site: &Site) -> Result<(), ApiError> {
    CURRENT.scan().clear(&site.store).await?;
    USED.scan().clear(&site.store).await?;
    let bytes = aspen_part::encryption::read(&site.folder.join(crate::MESH_KEY_FILE)).ok();
    let lines = bytes
        .and_then(|bytes| str::from_utf8(&bytes).ok()?.parse().ok())
        .ok_or_else(|| internal("cannot read the mesh secret"))?;
    write(&site.store, &lines, &[site.mesh.entity_id()], None).await
}

/// Notes that a member has the secrets of a revision.
pub(crate) async fn note(
    store: &AnyStore,
    member: MemberId,
    revision: Revision,
) -> Result<(), ApiError> {
    // A damaged row is replaced too.
    if !matches!(USED.get(store, &Hex(member.0)).await, Ok(Some(row)) if row.value == revision) {
        store.write(vec![USED.set(&Hex(member.0), &revision)?]).await?;
    }
    Ok(())
}

/// The members that have the secrets of a revision.
pub(crate) async fn members(
    store: &AnyStore,
    revision: Revision,
) -> Result<Vec<MemberId>, ApiError> {
    let rows = USED.scan().all(store).await?.rows.into_iter();
    Ok(rows.filter(|row| row.value == revision).map(|row| MemberId(row.key.0)).collect())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::sync::Arc;

    use aspen_kv::{MemoryStore, Store};
    use net_crypto::EntityKeypair;

    use super::*;
    use crate::file::key_text;

    fn keys(secret: &MeshSecret, member: &EntityKeypair) -> Keys {
        let member = member.clone();
        let own = Box::new(move |sealed: &[u8]| member.open(DOMAIN, sealed));
        Keys { secret: secret.clone(), own }
    }

    #[tokio::test]
    async fn members_and_holders_of_the_new_secret_read_the_row_and_others_do_not() {
        let store = AnyStore::new(Store(Arc::new(MemoryStore::new())));
        let [old, new] = [1, 2].map(|byte| MeshSecret::new([byte; 32]));
        let [member, thief] = [3, 4].map(|byte| EntityKeypair::from_seed([byte; 32]));
        let lines = SecretLines::new(key_text(&old)).changed(key_text(&new));
        let left_out = keys(&old, &thief);
        let readers = [member.entity_id()];
        assert!(read(&store, &left_out).await.unwrap().is_none());
        write(&store, &lines, &readers, None).await.unwrap();
        let again = write(&store, &lines, &readers, None).await;
        assert_eq!(again.unwrap_err().code, ErrorCode::Conflict);
        for known in [keys(&old, &member), keys(&new, &thief)] {
            let stored = read(&store, &known).await.unwrap();
            assert_eq!(Some(stored.unwrap().secrets), read_secrets(&lines));
        }
        assert!(read(&store, &left_out).await.is_err(), "the old secret is no key");
        let row = CURRENT.get(&store, &Only).await.unwrap().unwrap();
        assert!(!String::from_utf8_lossy(&row.value).contains(&lines.current));

        note(&store, MemberId(7), row.revision).await.unwrap();
        note(&store, MemberId(8), Revision(0)).await.unwrap();
        assert_eq!(members(&store, row.revision).await.unwrap(), [MemberId(7)]);
    }
}
