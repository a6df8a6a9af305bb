//! Authorizes S3 requests by access keys, which people create with `aspen s3 key create`.
//!
//! An access key has capabilities like a token. They are about names `BUCKET/KEY`, so `read:films/2024/` reads
//! the objects of the bucket `films` whose keys begin with `2024/`.
//!
//! Invariants: a request without a signature reads only what its bucket or object has opened to everyone; a
//! request with an option that the server does not support is refused; a revoked key is refused as soon as the
//! node has applied the revocation; a key with an owner allows nothing that its owner may not do.

use std::sync::Arc;

use aspen_api::kv::Consistency;
use aspen_api::team::TeamName;
use aspen_api::{Action, ErrorCode, Role, Scope};
use aspen_auth::s3::S3Key;
use aspen_auth::{Capability, Grant, has_ended};
use aspen_identity_server::grant_of;
use async_trait::async_trait;
use net_listener::Client;
use s3s::access::{S3Access, S3AccessContext};
use s3s::auth::{S3Auth, SecretKey};
use s3s::dto::{
    CopyObjectInput, CopySource, DeleteObjectsInput, ListMultipartUploadsInput,
    ListObjectVersionsInput, ListObjectsInput, ListObjectsV2Input, UploadPartCopyInput,
};
use s3s::path::S3Path;
use s3s::{S3Error, S3Request, S3Result, s3_error};

use crate::catalog::{Catalog, failed};
use crate::keys::role_for;
use crate::objects::source;
use crate::operations::{Operation, ensure_encrypted};
use crate::options::Options;
use crate::policy::Policy;
use crate::rows::KEYS;

/// What a presigned URL of version 2 may do. Its signature leaves out most parameters, so its user could turn
/// an upload into the change of a lock, or a list into a wider one.
const OLD_LINK_OPERATIONS: [&str; 11] = [
    "AbortMultipartUpload",
    "CompleteMultipartUpload",
    "CopyObject",
    "CreateMultipartUpload",
    "DeleteObject",
    "GetObject",
    "HeadObject",
    "ListParts",
    "PutObject",
    "UploadPart",
    "UploadPartCopy",
];

/// Finds access keys and checks their capabilities.
pub(crate) struct Access(pub(crate) Catalog);

/// What a request without a signature may read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Anonymous {
    /// The object or the list that it asks for.
    Allowed,
    /// The object, if that has the ACL `public-read`. The handler checks the same row that it serves.
    IfPublic,
}

pub(crate) fn unsigned() -> S3Error {
    s3_error!(AccessDenied, "this is not public: sign the request with an access key")
}

/// What an access key allows.
#[derive(Clone, Debug)]
pub(crate) struct Rights {
    /// Whose quota the key uses, and whom the audit names.
    pub(crate) team: TeamName,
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

    pub(crate) fn ensure(&self, action: Action, name: &str) -> S3Result<()> {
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

    fn ensure_source(&self, from: &CopySource) -> S3Result<()> {
        let (bucket, key, _) = source(from)?;
        self.ensure(Action::Read, &format!("{bucket}/{key}"))
    }

    /// Whether it may change the settings of a bucket, which can open or delete all its objects.
    pub(crate) fn ensure_manager(&self, bucket: &str) -> S3Result<()> {
        self.ensure_owner(Role::Admin, bucket)?;
        let whole = format!("{bucket}/");
        let actions = [Action::Read, Action::Write, Action::Delete];
        actions.into_iter().try_for_each(|action| self.ensure(action, &whole))
    }

    /// Checks an operation as far as its path tells what it is about.
    fn ensure_path(&self, name: &str, action: Action, path: &S3Path) -> S3Result<()> {
        match path {
            S3Path::Root => self.ensure(action, ""),
            S3Path::Object { bucket, key } => {
                let object = format!("{bucket}/{key}");
                if name == "PutObjectAcl" {
                    // Otherwise a key that only writes could publish an object, and then read it.
                    self.ensure(Action::Read, &object)?;
                }
                self.ensure(action, &object)
            }
            // The methods of `S3Access` check which objects are meant.
            S3Path::Bucket { bucket } if action == Action::Read || name == "DeleteObjects" => {
                self.ensure_part(action, bucket)
            }
            S3Path::Bucket { bucket } if matches!(name, "CreateBucket" | "DeleteBucket") => {
                self.ensure_owner(Role::Admin, bucket)?;
                self.ensure(action, &format!("{bucket}/"))
            }
            S3Path::Bucket { bucket } => self.ensure_manager(bucket),
        }
    }
}

impl Access {
    async fn key(&self, id: &str) -> S3Result<S3Key> {
        let unknown = || s3_error!(InvalidAccessKeyId, "no access key {id}");
        let key = match KEYS.get_with(&self.0.0, &id.to_owned(), Consistency::Stale).await {
            Ok(Some(row)) => row.value,
            Err(error) if error.code != ErrorCode::TooLarge => return Err(failed(error)),
            _ => return Err(unknown()),
        };
        if has_ended(&key.lineage, &self.0.0, Consistency::Stale).await.map_err(failed)? {
            Err(unknown())
        } else {
            Ok(key)
        }
    }

    /// The secret of a key, and what the key allows now.
    pub(crate) async fn rights(&self, id: &str) -> S3Result<(String, Rights)> {
        let key = self.key(id).await?;
        let owner = match &key.owner {
            Some(owner) => grant_of(&self.0.0, owner, &key.lineage).await.map_err(failed)?,
            None => None,
        };
        let name = if key.name.is_empty() { id } else { &key.name };
        let team = TeamName::new(key.owner.as_deref().unwrap_or(name));
        Ok((key.secret, Rights { team, capabilities: key.capabilities, owner }))
    }

    /// Checks a request without a signature. Unknown parameters of an object's URL are ignored: pages add some
    /// to get past caches.
    async fn anonymous(
        &self,
        name: &str,
        path: &S3Path,
        options: &Options<'_>,
    ) -> S3Result<Anonymous> {
        let (bucket, key) = match (name, path) {
            ("GetObject" | "HeadObject", S3Path::Object { bucket, key }) => (bucket, Some(key)),
            (
                "GetBucketLocation" | "HeadBucket" | "ListObjects" | "ListObjectsV2",
                S3Path::Bucket { bucket },
            ) => (bucket, None),
            _ => return Err(unsigned()),
        };
        // A link could otherwise turn a public text into a page.
        if options.all(Action::Read).any(|(name, _)| name.starts_with("response-")) {
            return Err(unsigned());
        }
        let row = self.0.bucket(bucket).await?.ok_or_else(unsigned)?;
        let policy = Policy::of(bucket, &row)?;
        let has_version = options.parameter("versionId").is_some();
        let is_open = match key {
            Some(key) => policy.opens_object(key, has_version),
            None if name == "GetBucketLocation" => policy.is_public(),
            None => {
                Operation::find(name)?.check(options)?;
                policy.opens_list(options.parameter("prefix").unwrap_or_default())
            }
        };
        if is_open {
            Ok(Anonymous::Allowed)
        } else if key.is_some() && !has_version && !row.block().ignores_acls {
            Ok(Anonymous::IfPublic)
        } else {
            Err(unsigned())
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
pub(crate) fn rights<T>(request: &S3Request<T>) -> S3Result<&Rights> {
    request.extensions.get::<Rights>().ok_or_else(unsigned)
}

fn ensure_list<T>(request: &S3Request<T>, bucket: &str, prefix: Option<&String>) -> S3Result<()> {
    if request.extensions.get() == Some(&Anonymous::Allowed) {
        return Ok(());
    }
    rights(request)?
        .ensure(Action::Read, &format!("{bucket}/{}", prefix.map_or("", String::as_str)))
}

#[async_trait]
impl S3Access for Access {
    async fn check(&self, cx: &mut S3AccessContext<'_>) -> S3Result<()> {
        let client = cx.extensions_mut().get::<Client>().cloned();
        let Some(credentials) = cx.credentials() else {
            let options = Options::new(cx.uri(), cx.headers());
            let allowed = self.anonymous(cx.s3_op().name(), cx.s3_path(), &options).await?;
            cx.extensions_mut().insert(allowed);
            return Ok(());
        };
        client.iter().for_each(Client::prove);
        // Objects have a budget of their own. Other bodies are documents, which are read into memory.
        let is_document = !matches!(cx.s3_op().name(), "PutObject" | "UploadPart");
        let permit = client.filter(|_| is_document).map(|client| client.admit_body(cx.headers()));
        let permit = permit.transpose().map_err(|full| s3_error!(SlowDown, "{full}"))?;
        let options = Options::new(cx.uri(), cx.headers());
        if options.is_old_link() && !OLD_LINK_OPERATIONS.contains(&cx.s3_op().name()) {
            let why = "a presigned URL of version 2 cannot limit this operation";
            return Err(s3_error!(InvalidRequest, "{why}: use AWS4-HMAC-SHA256 (version 4)"));
        }
        let name = cx.s3_op().name();
        let operation = Operation::find(name)?;
        let (_, rights) = self.rights(&credentials.access_key).await?;
        rights.ensure_path(name, operation.action, cx.s3_path())?;
        operation.check(&options)?;
        ensure_encrypted(&self.0, &options).await?;
        cx.extensions_mut().insert(Arc::new(permit));
        cx.extensions_mut().insert(rights);
        Ok(())
    }

    async fn list_objects(&self, request: &mut S3Request<ListObjectsInput>) -> S3Result<()> {
        ensure_list(request, &request.input.bucket, request.input.prefix.as_ref())
    }

    async fn list_objects_v2(&self, request: &mut S3Request<ListObjectsV2Input>) -> S3Result<()> {
        ensure_list(request, &request.input.bucket, request.input.prefix.as_ref())
    }

    async fn list_object_versions(
        &self,
        request: &mut S3Request<ListObjectVersionsInput>,
    ) -> S3Result<()> {
        ensure_list(request, &request.input.bucket, request.input.prefix.as_ref())
    }

    async fn list_multipart_uploads(
        &self,
        request: &mut S3Request<ListMultipartUploadsInput>,
    ) -> S3Result<()> {
        ensure_list(request, &request.input.bucket, request.input.prefix.as_ref())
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
    use aspen_part::AnyStore;
    use aspen_part::testing::SingleNode;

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
            assert_eq!(
                Access(Catalog(store.clone(), Arc::new(SingleNode))).key(&id).await.is_ok(),
                is_kept
            );
        }
    }
}
