//! Creates, lists and revokes S3 access keys. The node writes their rows, so that no caller chooses a key's
//! lineage or its owner.

use std::sync::Arc;

use aspen_api::cluster::Done;
use aspen_api::service::{Caller, Family, Routes, Service, Tier};
use aspen_api::{Action, ApiError, ErrorCode, Prefix, Role, Scope, family, invalid};
use aspen_auth::Capability;
use aspen_auth::limits::MAX_LISTED_S3_KEYS;
use aspen_auth::s3::{
    CreateS3Key, ListS3Keys, ListedS3Key, RevokeS3Key, RevokedS3Key, S3Key, S3Keys,
};
use aspen_identity_server::{grant_of, lineage_for};
use aspen_part::Site;

use crate::limits::MAX_OWN_S3_KEYS;
use crate::rows::KEYS;

pub(crate) struct KeyService(pub(crate) Arc<Site>);

impl Service for KeyService {
    fn family(&self) -> Family {
        Family { number: family::S3, name: "s3", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default().on(&self.0, create).on(&self.0, list).on(&self.0, revoke)
    }
}

/// The role for a bucket that an action on its objects needs.
pub(crate) fn role_for(action: Action) -> Role {
    if action == Action::Read { Role::Read } else { Role::Write }
}

/// The name whose keys the caller manages; `None` for an administrator. Only a login counts: the holder of a
/// narrower or delegated token must not get a key that outlasts it.
async fn owner_of(site: &Site, caller: &Caller) -> Result<Option<String>, ApiError> {
    if caller.rights.is_none() {
        return Ok(None);
    }
    if let Some(shown) = &caller.token {
        let token = (site.check_token)(caller.origin, shown.0.clone()).await?;
        if token.follows_name
            && grant_of(&site.store, &token.holder, &token.sponsors).await?.is_some()
        {
            return Ok(Some(token.holder));
        }
    }
    let text = "access keys need the login of a name, from \"aspen user create\" or \"aspen token create\"";
    Err(ApiError::new(ErrorCode::Forbidden, text))
}

/// A key that was handed over does not belong to a later person with the same name.
async fn is_owned(site: &Site, key: &S3Key, owner: Option<&str>) -> Result<bool, ApiError> {
    let Some(name) = owner else { return Ok(true) };
    Ok(key.owner.as_deref() == owner && grant_of(&site.store, name, &key.lineage).await?.is_some())
}

/// The capabilities for all that a caller may do with buckets.
fn widest(caller: &Caller) -> Vec<Capability> {
    let Some(rights) = &caller.rights else {
        return vec![Capability::Full { prefix: Prefix::ALL }];
    };
    let all = rights.iter().filter(|it| it.scope == Scope::Buckets && !it.prefix.contains('/'));
    all.filter_map(|right| {
        let end = if right.prefix.is_empty() { "" } else { "/" };
        let prefix = Prefix::new(format!("{}{end}", right.prefix)).ok()?;
        Some(if right.role == Role::Read {
            Capability::Read { prefix }
        } else {
            Capability::Full { prefix }
        })
    })
    .collect()
}

/// Ends a bare name with a slash. Otherwise `full:shop` would open the bucket `shop-backups` too.
fn with_whole_bucket(wanted: &Capability) -> Result<Capability, ApiError> {
    let is_bare =
        |prefix: &Prefix| !prefix.as_bytes().is_empty() && !prefix.as_bytes().contains(&b'/');
    if !wanted.prefix().is_some_and(is_bare) {
        return Ok(wanted.clone());
    }
    format!("{wanted}/").parse().map_err(|_| invalid(format!("{wanted} names no bucket")))
}

fn check(caller: &Caller, wanted: &Capability) -> Result<(), ApiError> {
    let prefix = wanted.prefix().ok_or_else(|| {
        invalid(format!(
            "an access key cannot have the capability {wanted}; use read:, write:, delete: or full:"
        ))
    })?;
    // The empty prefix reaches all buckets.
    let bucket =
        prefix.as_text().and_then(|text| text.split_once('/')).map_or("", |(bucket, _)| bucket);
    let role = if matches!(wanted, Capability::Read { .. }) { Role::Read } else { Role::Write };
    if caller.may(role, Scope::Buckets, bucket) {
        return Ok(());
    }
    let text = format!("a key with {wanted} needs the capability bucket-{}:{bucket}", role.name());
    Err(ApiError::new(ErrorCode::Forbidden, text))
}

async fn create(site: Arc<Site>, caller: Caller, create: CreateS3Key) -> Result<Done, ApiError> {
    let CreateS3Key { id, secret, name, capabilities } = &create;
    let owner = owner_of(&site, &caller).await?;
    let capabilities = if capabilities.is_empty() {
        widest(&caller)
    } else {
        capabilities.iter().map(with_whole_bucket).collect::<Result<_, _>>()?
    };
    capabilities.iter().try_for_each(|wanted| check(&caller, wanted))?;
    if owner.is_some() {
        let own = keys_of(&site, owner.as_deref(), None).await?.keys;
        if own.iter().filter(|key| key.id != *id).count() >= MAX_OWN_S3_KEYS {
            let text = format!("you have {MAX_OWN_S3_KEYS} access keys; revoke one first");
            return Err(ApiError::new(ErrorCode::TooLarge, text));
        }
    }
    let key = &S3Key {
        secret: secret.expose().to_owned(),
        name: name.clone(),
        created_ms: site.member.wall().0,
        capabilities,
        lineage: lineage_for(&site, &caller, owner.as_ref().unwrap_or(name)).await?,
        owner,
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

async fn keys_of(
    site: &Site,
    owner: Option<&str>,
    mut after: Option<String>,
) -> Result<S3Keys, ApiError> {
    let mut keys = Vec::new();
    loop {
        let page = KEYS.scan().continuing(after.as_ref()).page(&site.store).await?;
        after.clone_from(&page.next);
        for row in page.complete()? {
            if !is_owned(site, &row.value, owner).await? {
                continue;
            }
            if keys.len() == MAX_LISTED_S3_KEYS {
                return Ok(S3Keys {
                    next: keys.last().map(|it: &ListedS3Key| it.id.clone()),
                    keys,
                });
            }
            let S3Key { name, created_ms, capabilities, owner, .. } = row.value;
            keys.push(ListedS3Key { id: row.key, name, created_ms, capabilities, owner });
        }
        if after.is_none() {
            return Ok(S3Keys { keys, next: None });
        }
    }
}

async fn list(site: Arc<Site>, caller: Caller, list: ListS3Keys) -> Result<S3Keys, ApiError> {
    keys_of(&site, owner_of(&site, &caller).await?.as_deref(), list.after).await
}

async fn revoke(
    site: Arc<Site>,
    caller: Caller,
    revoke: RevokeS3Key,
) -> Result<RevokedS3Key, ApiError> {
    let id = &revoke.id;
    let site = &site;
    let owner = &owner_of(site, &caller).await?;
    site.update(caller.request_id, |txn| async move {
        // Without decoding the row, so that an administrator can revoke a damaged key.
        txn.load(vec![KEYS.key(id)?]).await?;
        if owner.is_some()
            && let Some(key) = txn.get(&KEYS, id).await?
            && !is_owned(site, &key, owner.as_deref()).await?
        {
            let text = "only administrators revoke the access keys of others";
            return Err(ApiError::new(ErrorCode::Forbidden, text));
        }
        txn.delete(&KEYS, id);
        Ok(RevokedS3Key { was_deleted: txn.written(&KEYS, id).is_some() })
    })
    .await
}
