//! Creates and revokes S3 access keys. The node writes their rows, so that no caller chooses a key's lineage.

use std::sync::Arc;

use aspen_api::cluster::Done;
use aspen_api::service::{Caller, Family, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, family, invalid};
use aspen_auth::s3::{CreateS3Key, RevokeS3Key, RevokedS3Key, S3Key};
use aspen_part::Site;

use crate::rows::KEYS;

pub(crate) struct KeyService(pub(crate) Arc<Site>);

impl Service for KeyService {
    fn family(&self) -> Family {
        Family { number: family::S3, name: "s3", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default().on(&self.0, create).on(&self.0, revoke)
    }
}

async fn create(site: Arc<Site>, caller: Caller, create: CreateS3Key) -> Result<Done, ApiError> {
    let CreateS3Key { id, secret, name, capabilities } = &create;
    if let Some(other) = capabilities.iter().find(|one| one.prefix().is_none()) {
        return Err(invalid(format!(
            "an access key cannot have the capability {other}; use read:, write:, delete: or full:"
        )));
    }
    let key = &S3Key {
        secret: secret.expose().to_owned(),
        name: name.clone(),
        created_ms: site.member.wall().0,
        capabilities: capabilities.clone(),
        lineage: aspen_identity_server::lineage_for(&site, &caller, name).await?,
    };
    site.update(caller.request_id, |txn| async move {
        if txn.get(&KEYS, id).await?.is_some() {
            return Err(ApiError::new(ErrorCode::Conflict, format!("the access key {id} exists")));
        }
        txn.set(&KEYS, id, key);
        Ok(Done {})
    })
    .await
}

async fn revoke(
    site: Arc<Site>,
    caller: Caller,
    revoke: RevokeS3Key,
) -> Result<RevokedS3Key, ApiError> {
    let id = &revoke.id;
    site.update(caller.request_id, |txn| async move {
        // Without decoding the row, so that a damaged key can be revoked.
        txn.load(vec![KEYS.key(id)?]).await?;
        txn.delete(&KEYS, id);
        Ok(RevokedS3Key { was_deleted: txn.written(&KEYS, id).is_some() })
    })
    .await
}
