//! Watches the mesh secrets in the store, and applies them to this member.

use std::time::Duration;

use aspen_api::{ApiError, ErrorCode, MemberId, Revision};
use aspen_part::{Site, encryption};

use net_crypto::SecretLines;

use crate::file::{MESH_KEY_FILE, key_text};
use crate::rows::{self, Keys};

/// Time after which a failed attempt is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Time for the answer to who ended the old secret, and whose session ends with it.
const FINAL_REPLY_GRACE: Duration = Duration::from_secs(1);

/// Fails until this node has the first secret of its cluster, from which the keys of daemons and the list of
/// logs derive. A node that joins with a new ticket reads it from the store.
#[net_task::boxed]
pub async fn ensure_followed(site: &Site) -> Result<(), ApiError> {
    let keys = Keys::of(site);
    // In a box, since callers put this into futures that are deep already.
    let stored = Box::pin(rows::read(&site.store, &keys)).await?;
    if stored.is_none_or(|stored| stored.secrets.first == site.mesh.secrets().first) {
        Ok(())
    } else {
        Err(ApiError::new(ErrorCode::ServiceUnavailable, "this node has just joined"))
    }
}

/// The secrets for an agent, and their revision: 0 if they never changed. If the agent `has` that revision in
/// its data folder, it counts as a member that uses them.
#[net_task::boxed]
pub async fn secrets_for(
    site: &Site,
    agent: MemberId,
    has: Revision,
) -> Result<(SecretLines, Revision), ApiError> {
    let Some(stored) = rows::read(&site.store, &Keys::of(site)).await? else {
        return Ok((SecretLines::new(key_text(&site.mesh.secrets().current)), Revision(0)));
    };
    if has == stored.revision {
        rows::note(&site.store, agent, has).await?;
    }
    Ok((stored.lines, stored.revision))
}

/// Follows the store. Never returns.
pub(crate) async fn run(site: Site) {
    let mut watch = rows::CURRENT.watch(&site.store);
    let mut complaint = None;
    loop {
        watch.changed().await;
        // Without a leader, the member keeps what it has.
        while let Err(error) = adopt(&site).await {
            let is_known = complaint.as_ref() == Some(&error.message);
            if error.code == ErrorCode::InternalError && !is_known {
                tracing::warn!("the mesh secret is not followed: {}", error.message);
                complaint = Some(error.message);
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Uses the secrets in the store.
async fn adopt(site: &Site) -> Result<(), ApiError> {
    let Some(stored) = rows::read(&site.store, &Keys::of(site)).await? else { return Ok(()) };
    let ends_old = stored.secrets.previous.is_none() && site.mesh.secrets().previous.is_some();
    let failed = |error: std::io::Error| {
        ApiError::new(ErrorCode::InternalError, format!("{MESH_KEY_FILE}: {error}"))
    };
    if stored.secrets != site.mesh.secrets() {
        let path = site.folder.join(MESH_KEY_FILE);
        encryption::write(&path, stored.lines.to_string().as_bytes()).map_err(failed)?;
        if ends_old {
            tokio::time::sleep(FINAL_REPLY_GRACE).await;
        }
        let set = site.mesh.set_secrets(stored.secrets);
        set.map_err(|error| ApiError::new(ErrorCode::InternalError, error.to_string()))?;
        tracing::info!("this node uses the changed mesh secret");
    }
    rows::note(&site.store, site.member.id(), stored.revision).await
}
