//! Authorizes S3 requests by access keys, which people create with `aspen s3 key create`.
//!
//! An access key has capabilities like a token. They are about names `BUCKET/KEY`, so `read:films/2024/` reads
//! the objects of the bucket `films` whose keys begin with `2024/`.
//!
//! Invariants: a request without a signature is refused, and so is a request with an option that the server
//! does not support; a revoked key is refused as soon as the node has applied the revocation; a key with an
//! owner allows nothing that its owner may not do.

use aspen_api::team::TeamName;
use aspen_part::AnyStore;
use std::sync::Arc;

use aspen_api::kv::Consistency;
use aspen_api::{Action, ErrorCode, Role, Scope};
use aspen_auth::s3::S3Key;
use aspen_auth::{Capability, Grant, has_ended};
use aspen_identity_server::grant_of;
use async_trait::async_trait;
use net_listener::Client;
use s3s::access::{S3Access, S3AccessContext};
use s3s::auth::{S3Auth, SecretKey};
use s3s::dto::{
    CopyObjectInput, CopySource, DeleteObjectsInput, ListMultipartUploadsInput, ListObjectsInput,
    ListObjectsV2Input, UploadPartCopyInput,
};
use s3s::path::S3Path;
use s3s::{S3Request, S3Result, s3_error};

use crate::catalog::failed;
use crate::keys::role_for;
use crate::operations::Operation;
use crate::options::Options;
use crate::rows::KEYS;

/// Finds access keys and checks their capabilities.
pub(crate) struct Access(pub(crate) AnyStore);

/// What an access key allows.
#[derive(Clone, Debug)]
struct Rights {
    capabilities: Vec<Capability>,
    /// What its owner may do now. A key that an administrator has created or handed over has no such limit.
    owner: Option<Grant>,
}

impl Rights {
    fn ensure_owner(&self, role: Role, bucket: &str) -> S3Result<()> {
        if self.owner.as_ref().is_none_or(|owner| owner.allows(role, Scope::Buckets, bucket)) {
            return Ok(());
        }
        let role = role.name();
        Err(s3_error!(AccessDenied, "the key's owner lacks the capability bucket-{role}:{bucket}"))
    }

    fn ensure(&self, action: Action, name: &str) -> S3Result<()> {
        self.ensure_owner(role_for(action), name.split('/').next().unwrap_or_default())?;
        // Names are longer than keys of clients may be.
        let allows = |one: &Capability| {
            one.scope(action).is_some_and(|scope| name.as_bytes().starts_with(scope.as_bytes()))
        };
        if self.capabilities.iter().any(allows) {
            Ok(())
        } else {
            Err(s3_error!(AccessDenied, "the access key does not {action} {name:?}"))
        }
    }

    /// Whether it allows something with a part of a bucket.
    fn ensure_part(&self, action: Action, bucket: &str) -> S3Result<()> {
        self.ensure_owner(role_for(action), bucket)?;
        let whole = format!("{bucket}/");
        let reaches = |one: &Capability| {
            one.scope(action).is_some_and(|scope| scope.as_bytes().starts_with(whole.as_bytes()))
        };
        if self.capabilities.iter().any(reaches) { Ok(()) } else { self.ensure(action, &whole) }
    }

    fn ensure_source(&self, source: &CopySource) -> S3Result<()> {
        match source {
            CopySource::Bucket { bucket, key, .. } => {
                self.ensure(Action::Read, &format!("{bucket}/{key}"))
            }
            _ => Err(s3_error!(NotImplemented, "there are no access points")),
        }
    }
}

impl Access {
    async fn key(&self, id: &str) -> S3Result<S3Key> {
        let unknown = || s3_error!(InvalidAccessKeyId, "no access key {id}");
        let key = match KEYS.get_with(&self.0, &id.to_owned(), Consistency::Stale).await {
            Ok(Some(row)) => row.value,
            Err(error) if error.code != ErrorCode::TooLarge => return Err(failed(error)),
            _ => return Err(unknown()),
        };
        if has_ended(&key.lineage, &self.0, Consistency::Stale).await.map_err(failed)? {
            Err(unknown())
        } else {
            Ok(key)
        }
    }
}

#[async_trait]
impl S3Auth for Access {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        Ok(SecretKey::from(self.key(access_key).await?.secret))
    }
}

/// The rights that [`S3Access::check`] has found.
fn rights<T>(request: &S3Request<T>) -> S3Result<&Rights> {
    let rights = request.extensions.get::<Rights>();
    rights.ok_or_else(|| s3_error!(AccessDenied, "sign the request with an access key"))
}

/// The team that [`S3Access::check`] has found.
pub(crate) fn team<T>(request: &S3Request<T>) -> Option<&str> {
    request.extensions.get().map(TeamName::as_str)
}

fn listed(bucket: &str, prefix: Option<&String>) -> String {
    format!("{bucket}/{}", prefix.map_or("", String::as_str))
}

#[async_trait]
impl S3Access for Access {
    async fn check(&self, cx: &mut S3AccessContext<'_>) -> S3Result<()> {
        let client = cx.extensions_mut().get::<Client>().cloned();
        let Some(credentials) = cx.credentials() else {
            return Err(s3_error!(AccessDenied, "sign the request with an access key"));
        };
        client.iter().for_each(Client::prove);
        // Objects have a budget of their own. Other bodies are documents, which are read into memory.
        let is_document = !matches!(cx.s3_op().name(), "PutObject" | "UploadPart");
        let permit = client.filter(|_| is_document).map(|client| client.admit_body(cx.headers()));
        let permit = permit.transpose().map_err(|full| s3_error!(SlowDown, "{full}"))?;
        let options = Options::new(cx.uri(), cx.headers());
        if options.is_old_link() && !matches!(cx.s3_path(), S3Path::Object { .. }) {
            let why = "a presigned URL of version 2 cannot limit a list";
            return Err(s3_error!(InvalidRequest, "{why}: use AWS4-HMAC-SHA256 (version 4)"));
        }
        let name = cx.s3_op().name();
        let operation = Operation::find(name)?;
        let key = self.key(&credentials.access_key).await?;
        let team = if key.name.is_empty() { credentials.access_key.clone() } else { key.name };
        let owner = match &key.owner {
            Some(owner) => grant_of(&self.0, owner, &key.lineage).await.map_err(failed)?,
            None => None,
        };
        let rights = Rights { capabilities: key.capabilities, owner };
        let action = operation.action;
        match cx.s3_path() {
            S3Path::Root => rights.ensure(action, "")?,
            S3Path::Object { bucket, key } => rights.ensure(action, &format!("{bucket}/{key}"))?,
            // Which objects are meant is seen below.
            S3Path::Bucket { bucket } if action == Action::Read || name == "DeleteObjects" => {
                rights.ensure_part(action, bucket)?;
            }
            S3Path::Bucket { bucket } => {
                rights.ensure_owner(Role::Admin, bucket)?;
                rights.ensure(action, &format!("{bucket}/"))?;
            }
        }
        operation.check(&options)?;
        cx.extensions_mut().insert(Arc::new(permit));
        cx.extensions_mut().insert(rights);
        cx.extensions_mut().insert(TeamName::new(&key.owner.unwrap_or(team)));
        Ok(())
    }

    async fn list_objects(&self, request: &mut S3Request<ListObjectsInput>) -> S3Result<()> {
        let name = listed(&request.input.bucket, request.input.prefix.as_ref());
        rights(request)?.ensure(Action::Read, &name)
    }

    async fn list_objects_v2(&self, request: &mut S3Request<ListObjectsV2Input>) -> S3Result<()> {
        let name = listed(&request.input.bucket, request.input.prefix.as_ref());
        rights(request)?.ensure(Action::Read, &name)
    }

    async fn list_multipart_uploads(
        &self,
        request: &mut S3Request<ListMultipartUploadsInput>,
    ) -> S3Result<()> {
        let name = listed(&request.input.bucket, request.input.prefix.as_ref());
        rights(request)?.ensure(Action::Read, &name)
    }

    async fn delete_objects(&self, request: &mut S3Request<DeleteObjectsInput>) -> S3Result<()> {
        let rights = rights(request)?;
        let bucket = &request.input.bucket;
        let mut objects = request.input.delete.objects.iter();
        objects.try_for_each(|object| {
            rights.ensure(Action::Delete, &format!("{bucket}/{}", object.key))
        })
    }

    async fn copy_object(&self, request: &mut S3Request<CopyObjectInput>) -> S3Result<()> {
        rights(request)?.ensure_source(&request.input.copy_source)
    }

    async fn upload_part_copy(&self, request: &mut S3Request<UploadPartCopyInput>) -> S3Result<()> {
        rights(request)?.ensure_source(&request.input.copy_source)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use aspen_api::codec::Wire;
    use aspen_api::{KeyValueStore, Lineage, UnixMillis};

    use super::*;

    #[tokio::test]
    async fn a_key_that_is_written_after_the_revocation_of_its_sponsor_is_refused() {
        let store = AnyStore::new(aspen_kv::Store(Arc::new(aspen_kv::MemoryStore::new())));
        let sponsor = net_types::EntityId([7; 32]);
        let id = "ID".to_owned();
        store.set(aspen_auth::key_revocation(&sponsor), 10u64.to_bytes()).await.unwrap();
        for (created_ms, is_kept) in [(9, true), (10, false)] {
            let lineage = Lineage::default().bound_to(sponsor).derive(UnixMillis(created_ms));
            let (secret, name, capabilities) = Default::default();
            let key = S3Key { secret, name, created_ms, capabilities, lineage, owner: None };
            store.write(vec![KEYS.set(&id, &key).unwrap()]).await.unwrap();
            assert_eq!(Access(store.clone()).key(&id).await.is_ok(), is_kept);
        }
    }
}
