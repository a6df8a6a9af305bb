//! The handler of each S3 operation. `access.rs` has checked the request before.

use std::sync::Arc;

use aspen_api::KeyValueStore;
use aspen_table::Page;
use aspen_transfers::limits::MAX_SMALL_TRANSFER_BYTES;
use aspen_transfers::{Transfer, Transfers};
use async_trait::async_trait;
use hyper::header::{CONNECTION, HeaderValue, IF_RANGE};
use net_listener::Client;
use s3s::{S3, S3Error, S3ErrorCode, S3Request, S3Response, S3Result, dto, s3_error};

use crate::access::{Anonymous, Rights, rights, unsigned};
use crate::catalog::{Catalog, failed};
use crate::conditions::{exact_time, time};
use crate::controls::{
    Controls, Retention, Tags, grants, is_hold_on, is_public, owner, parse_tags, tag_set,
};
use crate::limits::{MAX_BUCKET_TAGS, MAX_OBJECT_TAGS};
use crate::node_chooser::NodeChooser;
use crate::objects::Writer;
use crate::operations::{encrypts_disks, ensure_disks_encrypted};
use crate::policy::Policy;
use crate::rows::{BUCKETS, BucketRow, ObjectRow};
use crate::settings::{Block, from_xml, to_xml};
use crate::versions::Deleter;
use crate::{cors, lifecycle, objects, uploads, versions};

type Request<T> = S3Request<T>;
type S3Reply<T> = S3Result<S3Response<T>>;

fn answer<T>(output: T) -> S3Reply<T> {
    Ok(S3Response::new(output))
}

/// The error for a setting that a bucket does not have.
fn missing(code: &'static str) -> S3Error {
    let mut error = S3Error::new(S3ErrorCode::Custom(code.into()));
    error.set_status_code(hyper::StatusCode::NOT_FOUND);
    error
}

/// The encryption of each bucket on encrypted disks.
const AES_256: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
                       <SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule>\
                       </ServerSideEncryptionConfiguration>";

/// Carries out the operations of S3.
#[derive(Clone)]
pub(crate) struct Objects {
    pub(crate) catalog: Catalog,
    pub(crate) gate: Arc<NodeChooser>,
    pub(crate) transfers: Arc<Transfers>,
    pub(crate) has_tls: bool,
}

impl Objects {
    fn transfer(&self, client: Option<Client>) -> Transfer {
        Transfer { all: self.transfers.clone(), client }
    }

    /// The rows for storing, within the quota of a key.
    fn catalog_of(&self, rights: &Rights) -> Catalog {
        Catalog(self.catalog.0.for_team(Some(rights.team.as_str())), self.catalog.1.clone())
    }

    pub(crate) async fn writer(&self, rights: &Rights, client: Option<Client>) -> Writer {
        let blobs = self.gate.with_free_space().await.for_team(Some(rights.team.as_str()));
        Writer { catalog: self.catalog_of(rights), blobs, transfer: self.transfer(client) }
    }

    fn deleter(&self, rights: &Rights, bucket: &str, bypass: Option<bool>) -> Deleter {
        Deleter {
            catalog: self.catalog_of(rights),
            is_manager: rights.ensure_manager(bucket).is_ok(),
            asks_to_bypass: bypass == Some(true),
        }
    }

    /// The object that a read asks for. A client without a key does not learn whether a private object exists.
    async fn readable<T: Sync>(
        &self,
        request: &Request<T>,
        (bucket, name, id): (&str, &str, Option<&str>),
    ) -> S3Result<ObjectRow> {
        let found = self.catalog.version(bucket, name, id).await;
        if request.extensions.get() != Some(&Anonymous::IfPublic) {
            return found;
        }
        match found {
            Ok(object) if object.controls.is_public => Ok(object),
            Err(error) if error.status_code().is_some_and(|it| it.is_server_error()) => Err(error),
            Ok(_) | Err(_) => Err(unsigned()),
        }
    }

    async fn configure<T: Sync, Output: Default>(
        &self,
        request: &Request<T>,
        bucket: &str,
        what: &str,
        change: &(dyn Fn(&mut BucketRow) -> S3Result<()> + Sync),
    ) -> S3Reply<Output> {
        let rights = rights(request)?;
        self.catalog_of(rights).configure(bucket, (rights.team.as_str(), what), change).await?;
        answer(Output::default())
    }
}

#[async_trait]
impl S3 for Objects {
    async fn create_bucket(
        &self,
        request: Request<dto::CreateBucketInput>,
    ) -> S3Reply<dto::CreateBucketOutput> {
        let bucket = &request.input.bucket;
        let row = BucketRow::asked(&request.input, self.catalog.now_ms())?;
        if row.is_listed {
            rights(&request)?.ensure_manager(bucket)?;
        }
        if self.catalog_of(rights(&request)?).create_bucket(bucket, &row).await? {
            answer(dto::CreateBucketOutput { location: Some(format!("/{bucket}")) })
        } else {
            Err(s3_error!(BucketAlreadyOwnedByYou, "{bucket} exists"))
        }
    }

    async fn head_bucket(
        &self,
        request: Request<dto::HeadBucketInput>,
    ) -> S3Reply<dto::HeadBucketOutput> {
        self.catalog.ensure_bucket(&request.input.bucket).await?;
        answer(dto::HeadBucketOutput::default())
    }

    async fn get_bucket_location(
        &self,
        request: Request<dto::GetBucketLocationInput>,
    ) -> S3Reply<dto::GetBucketLocationOutput> {
        self.catalog.ensure_bucket(&request.input.bucket).await?;
        answer(dto::GetBucketLocationOutput { location_constraint: None })
    }

    async fn delete_bucket(
        &self,
        request: Request<dto::DeleteBucketInput>,
    ) -> S3Reply<dto::DeleteBucketOutput> {
        let bucket = request.input.bucket;
        let row = self.catalog.ensure_bucket(&bucket).await?;
        self.catalog.ensure_empty(&bucket).await?;
        self.catalog.0.delete(BUCKETS.key(&bucket).map_err(failed)?).await.map_err(failed)?;
        // An object may have come in between. If this node fails now, the sweep restores the bucket.
        if let Err(error) = self.catalog.ensure_empty(&bucket).await {
            self.catalog.create_bucket(&bucket, &row).await?;
            return Err(error);
        }
        uploads::abort_all(&self.catalog, &bucket).await?;
        answer(dto::DeleteBucketOutput {})
    }

    async fn list_buckets(
        &self,
        _: Request<dto::ListBucketsInput>,
    ) -> S3Reply<dto::ListBucketsOutput> {
        let rows = BUCKETS.scan().all(&self.catalog.0).await.and_then(Page::complete);
        let buckets = rows.map_err(failed)?.into_iter().map(|row| dto::Bucket {
            name: Some(row.key),
            creation_date: Some(time(row.value.created_ms)),
            bucket_region: None,
        });
        answer(dto::ListBucketsOutput {
            buckets: Some(buckets.collect()),
            owner: owner(),
            ..Default::default()
        })
    }

    async fn put_object(
        &self,
        request: Request<dto::PutObjectInput>,
    ) -> S3Reply<dto::PutObjectOutput> {
        let controls = Controls::parse(&request.headers, self.catalog.now_ms())?;
        let writer = self.writer(rights(&request)?, request.extensions.get().cloned()).await;
        answer(writer.put(request.input, controls, request.trailing_headers, None).await?)
    }

    async fn get_object(
        &self,
        request: Request<dto::GetObjectInput>,
    ) -> S3Reply<dto::GetObjectOutput> {
        let input = &request.input;
        let object = self
            .readable(&request, (&input.bucket, &input.key, input.version_id.as_deref()))
            .await?;
        let transfer = self.transfer(request.extensions.get().cloned());
        let if_range = request.headers.get(IF_RANGE).cloned();
        let is_large = object.data.bytes > MAX_SMALL_TRANSFER_BYTES as u64;
        let mut response = S3Response::new(
            objects::get(object, self.gate.own(), request.input, if_range, transfer).await?,
        );
        // A long download needs a lasting slot. A client without a key keeps it only while it holds a part of
        // the memory for transfers, which limits the number of such clients.
        if is_large && request.extensions.get::<Anonymous>().is_some() {
            request.extensions.get::<Client>().into_iter().for_each(Client::prove);
            response.headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        Ok(response)
    }

    async fn head_object(
        &self,
        request: Request<dto::HeadObjectInput>,
    ) -> S3Reply<dto::HeadObjectOutput> {
        let input = &request.input;
        let object = self
            .readable(&request, (&input.bucket, &input.key, input.version_id.as_deref()))
            .await?;
        answer(objects::head(object, self.gate.own(), request.input).await?)
    }

    async fn copy_object(
        &self,
        request: Request<dto::CopyObjectInput>,
    ) -> S3Reply<dto::CopyObjectOutput> {
        let controls = Controls::parse(&request.headers, self.catalog.now_ms())?;
        answer(objects::copy(&self.catalog_of(rights(&request)?), &request.input, &controls).await?)
    }

    async fn delete_object(
        &self,
        request: Request<dto::DeleteObjectInput>,
    ) -> S3Reply<dto::DeleteObjectOutput> {
        let input = &request.input;
        let deleter =
            self.deleter(rights(&request)?, &input.bucket, input.bypass_governance_retention);
        let version = (&*input.bucket, &*input.key, input.version_id.as_deref());
        let deleted =
            versions::delete(&self.catalog, version, input.if_match.clone(), &deleter).await?;
        let version_id = deleted.version_id.or(deleted.delete_marker_version_id);
        answer(dto::DeleteObjectOutput {
            delete_marker: deleted.delete_marker,
            version_id,
            request_charged: None,
        })
    }

    async fn delete_objects(
        &self,
        request: Request<dto::DeleteObjectsInput>,
    ) -> S3Reply<dto::DeleteObjectsOutput> {
        let input = &request.input;
        let deleter =
            self.deleter(rights(&request)?, &input.bucket, input.bypass_governance_retention);
        answer(versions::delete_many(&self.catalog, request.input, &deleter).await?)
    }

    async fn list_objects(
        &self,
        request: Request<dto::ListObjectsInput>,
    ) -> S3Reply<dto::ListObjectsOutput> {
        answer(objects::list(&self.catalog, self.gate.own(), request.input).await?)
    }

    async fn list_objects_v2(
        &self,
        request: Request<dto::ListObjectsV2Input>,
    ) -> S3Reply<dto::ListObjectsV2Output> {
        answer(objects::list_v2(&self.catalog, self.gate.own(), request.input).await?)
    }

    async fn list_object_versions(
        &self,
        request: Request<dto::ListObjectVersionsInput>,
    ) -> S3Reply<dto::ListObjectVersionsOutput> {
        let mut response = S3Response::new(dto::ListObjectVersionsOutput::default());
        response.extensions.insert(versions::list(&self.catalog, request.input).await?);
        Ok(response)
    }

    async fn create_multipart_upload(
        &self,
        request: Request<dto::CreateMultipartUploadInput>,
    ) -> S3Reply<dto::CreateMultipartUploadOutput> {
        let controls = Controls::parse(&request.headers, self.catalog.now_ms())?;
        answer(uploads::create(&self.catalog_of(rights(&request)?), request.input, controls).await?)
    }

    async fn upload_part(
        &self,
        request: Request<dto::UploadPartInput>,
    ) -> S3Reply<dto::UploadPartOutput> {
        let writer = self.writer(rights(&request)?, request.extensions.get().cloned()).await;
        answer(uploads::put_part(writer, request.input, request.trailing_headers).await?)
    }

    async fn upload_part_copy(
        &self,
        request: Request<dto::UploadPartCopyInput>,
    ) -> S3Reply<dto::UploadPartCopyOutput> {
        let writer = self.writer(rights(&request)?, request.extensions.get().cloned()).await;
        answer(uploads::copy_part(writer, request.input).await?)
    }

    async fn complete_multipart_upload(
        &self,
        request: Request<dto::CompleteMultipartUploadInput>,
    ) -> S3Reply<dto::CompleteMultipartUploadOutput> {
        let writer = self.writer(rights(&request)?, None).await;
        answer(uploads::complete(writer.catalog, writer.blobs, request.input).await?)
    }

    async fn abort_multipart_upload(
        &self,
        request: Request<dto::AbortMultipartUploadInput>,
    ) -> S3Reply<dto::AbortMultipartUploadOutput> {
        uploads::abort(&self.catalog, request.input).await?;
        answer(dto::AbortMultipartUploadOutput::default())
    }

    async fn list_parts(
        &self,
        request: Request<dto::ListPartsInput>,
    ) -> S3Reply<dto::ListPartsOutput> {
        answer(uploads::list_parts(&self.catalog, request.input).await?)
    }

    async fn list_multipart_uploads(
        &self,
        request: Request<dto::ListMultipartUploadsInput>,
    ) -> S3Reply<dto::ListMultipartUploadsOutput> {
        answer(uploads::list(&self.catalog, request.input).await?)
    }

    // The tags, the ACL and the lock of an object.

    async fn get_object_tagging(
        &self,
        request: Request<dto::GetObjectTaggingInput>,
    ) -> S3Reply<dto::GetObjectTaggingOutput> {
        let object = self
            .catalog
            .version(&request.input.bucket, &request.input.key, request.input.version_id.as_deref())
            .await?;
        answer(dto::GetObjectTaggingOutput {
            tag_set: tag_set(object.controls.tags),
            version_id: object.version.header(),
        })
    }

    async fn put_object_tagging(
        &self,
        request: Request<dto::PutObjectTaggingInput>,
    ) -> S3Reply<dto::PutObjectTaggingOutput> {
        let input = &request.input;
        let version = (&*input.bucket, &*input.key, input.version_id.as_deref());
        let version_id = self
            .catalog_of(rights(&request)?)
            .change_controls(version, &|controls, _| {
                controls.tags = parse_tags(input.tagging.tag_set.clone(), MAX_OBJECT_TAGS)?;
                Ok(())
            })
            .await?;
        answer(dto::PutObjectTaggingOutput { version_id })
    }

    async fn delete_object_tagging(
        &self,
        request: Request<dto::DeleteObjectTaggingInput>,
    ) -> S3Reply<dto::DeleteObjectTaggingOutput> {
        let input = &request.input;
        let version = (&*input.bucket, &*input.key, input.version_id.as_deref());
        let version_id = self
            .catalog_of(rights(&request)?)
            .change_controls(version, &|controls, _| {
                controls.tags.clear();
                Ok(())
            })
            .await?;
        answer(dto::DeleteObjectTaggingOutput { version_id })
    }

    async fn get_object_acl(
        &self,
        request: Request<dto::GetObjectAclInput>,
    ) -> S3Reply<dto::GetObjectAclOutput> {
        let object = self
            .catalog
            .version(&request.input.bucket, &request.input.key, request.input.version_id.as_deref())
            .await?;
        answer(dto::GetObjectAclOutput {
            grants: grants(object.controls.is_public),
            owner: owner(),
            request_charged: None,
        })
    }

    async fn put_object_acl(
        &self,
        request: Request<dto::PutObjectAclInput>,
    ) -> S3Reply<dto::PutObjectAclOutput> {
        let input = &request.input;
        let canned = input.acl.as_ref().map(dto::ObjectCannedACL::as_str);
        let version = (&*input.bucket, &*input.key, input.version_id.as_deref());
        self.catalog_of(rights(&request)?)
            .change_controls(version, &|controls, bucket| {
                controls.is_public = is_public(canned, input.access_control_policy.as_ref())?;
                bucket.ensure_acl(controls.is_public)
            })
            .await?;
        answer(dto::PutObjectAclOutput::default())
    }

    async fn get_object_retention(
        &self,
        request: Request<dto::GetObjectRetentionInput>,
    ) -> S3Reply<dto::GetObjectRetentionOutput> {
        let object = self
            .catalog
            .version(&request.input.bucket, &request.input.key, request.input.version_id.as_deref())
            .await?;
        let found =
            object.controls.retention.ok_or_else(|| s3_error!(NoSuchObjectLockConfiguration))?;
        let mode = Some(found.mode.name().to_owned().into());
        let retention =
            dto::ObjectLockRetention { mode, retain_until_date: Some(exact_time(found.until_ms)) };
        answer(dto::GetObjectRetentionOutput { retention: Some(retention) })
    }

    async fn put_object_retention(
        &self,
        request: Request<dto::PutObjectRetentionInput>,
    ) -> S3Reply<dto::PutObjectRetentionOutput> {
        let input = &request.input;
        let asked = input.retention.clone().unwrap_or_default();
        let mode = asked.mode.as_ref().map(dto::ObjectLockRetentionMode::as_str);
        let now_ms = self.catalog.now_ms();
        let new = Retention::parse(mode, asked.retain_until_date.as_ref(), now_ms)?;
        let may_bypass = input.bypass_governance_retention == Some(true)
            && rights(&request)?.ensure_manager(&input.bucket).is_ok();
        let version = (&*input.bucket, &*input.key, input.version_id.as_deref());
        self.catalog_of(rights(&request)?)
            .change_controls(version, &|controls, bucket| {
                bucket.ensure_object_lock()?;
                controls.retain(new, now_ms, may_bypass)
            })
            .await?;
        answer(dto::PutObjectRetentionOutput::default())
    }

    async fn get_object_legal_hold(
        &self,
        request: Request<dto::GetObjectLegalHoldInput>,
    ) -> S3Reply<dto::GetObjectLegalHoldOutput> {
        let object = self
            .catalog
            .version(&request.input.bucket, &request.input.key, request.input.version_id.as_deref())
            .await?;
        let status = if object.controls.has_legal_hold { "ON" } else { "OFF" };
        let status = Some(dto::ObjectLockLegalHoldStatus::from_static(status));
        answer(dto::GetObjectLegalHoldOutput {
            legal_hold: Some(dto::ObjectLockLegalHold { status }),
        })
    }

    async fn put_object_legal_hold(
        &self,
        request: Request<dto::PutObjectLegalHoldInput>,
    ) -> S3Reply<dto::PutObjectLegalHoldOutput> {
        let input = &request.input;
        let status = input.legal_hold.as_ref().and_then(|hold| hold.status.as_ref());
        let is_on = is_hold_on(status.map_or("", |status| status.as_str()))?;
        if !is_on {
            rights(&request)?.ensure_manager(&input.bucket)?;
        }
        let version = (&*input.bucket, &*input.key, input.version_id.as_deref());
        self.catalog_of(rights(&request)?)
            .change_controls(version, &|controls, bucket| {
                controls.has_legal_hold = is_on;
                bucket.ensure_object_lock()
            })
            .await?;
        answer(dto::PutObjectLegalHoldOutput::default())
    }

    // The settings of a bucket.

    async fn get_bucket_versioning(
        &self,
        request: Request<dto::GetBucketVersioningInput>,
    ) -> S3Reply<dto::GetBucketVersioningOutput> {
        let row = self.catalog.ensure_bucket(&request.input.bucket).await?;
        let status = row.versioning.name().map(dto::BucketVersioningStatus::from_static);
        answer(dto::GetBucketVersioningOutput { status, mfa_delete: None })
    }

    async fn put_bucket_versioning(
        &self,
        request: Request<dto::PutBucketVersioningInput>,
    ) -> S3Reply<dto::PutBucketVersioningOutput> {
        self.configure(&request, &request.input.bucket, "put-bucket-versioning", &|row| {
            row.set_versioning(&request.input.versioning_configuration)
        })
        .await
    }

    async fn get_object_lock_configuration(
        &self,
        request: Request<dto::GetObjectLockConfigurationInput>,
    ) -> S3Reply<dto::GetObjectLockConfigurationOutput> {
        let row = self.catalog.ensure_bucket(&request.input.bucket).await?;
        let missing =
            || s3_error!(ObjectLockConfigurationNotFoundError, "the bucket has no object lock");
        answer(dto::GetObjectLockConfigurationOutput {
            object_lock_configuration: Some(row.object_lock().ok_or_else(missing)?),
        })
    }

    async fn put_object_lock_configuration(
        &self,
        request: Request<dto::PutObjectLockConfigurationInput>,
    ) -> S3Reply<dto::PutObjectLockConfigurationOutput> {
        let asked = request.input.object_lock_configuration.clone().unwrap_or_default();
        self.configure(&request, &request.input.bucket, "put-object-lock-configuration", &|row| {
            row.set_object_lock(&asked)
        })
        .await
    }

    async fn get_bucket_policy(
        &self,
        request: Request<dto::GetBucketPolicyInput>,
    ) -> S3Reply<dto::GetBucketPolicyOutput> {
        let row = self.catalog.ensure_bucket(&request.input.bucket).await?;
        let policy = row.policy.ok_or_else(|| s3_error!(NoSuchBucketPolicy))?;
        answer(dto::GetBucketPolicyOutput { policy: Some(policy) })
    }

    async fn get_bucket_policy_status(
        &self,
        request: Request<dto::GetBucketPolicyStatusInput>,
    ) -> S3Reply<dto::GetBucketPolicyStatusOutput> {
        let row = self.catalog.ensure_bucket(&request.input.bucket).await?;
        let text = row.policy.ok_or_else(|| s3_error!(NoSuchBucketPolicy))?;
        let is_public = Some(Policy::parse(&request.input.bucket, &text)?.is_public());
        let policy_status = Some(dto::PolicyStatus { is_public });
        answer(dto::GetBucketPolicyStatusOutput { policy_status })
    }

    async fn get_bucket_encryption(
        &self,
        request: Request<dto::GetBucketEncryptionInput>,
    ) -> S3Reply<dto::GetBucketEncryptionOutput> {
        self.catalog.ensure_bucket(&request.input.bucket).await?;
        if !encrypts_disks(&self.catalog).await? {
            return Err(missing("ServerSideEncryptionConfigurationNotFoundError"));
        }
        let server_side_encryption_configuration = Some(from_xml(AES_256)?);
        answer(dto::GetBucketEncryptionOutput { server_side_encryption_configuration })
    }

    /// Stores nothing: the disk keys encrypt all buckets or none.
    async fn put_bucket_encryption(
        &self,
        request: Request<dto::PutBucketEncryptionInput>,
    ) -> S3Reply<dto::PutBucketEncryptionOutput> {
        self.catalog.ensure_bucket(&request.input.bucket).await?;
        let rules = request.input.server_side_encryption_configuration.rules.iter();
        let mut asked =
            rules.filter_map(|rule| rule.apply_server_side_encryption_by_default.as_ref());
        if asked.any(|it| it.sse_algorithm.as_str() != "AES256" || it.kms_master_key_id.is_some()) {
            return Err(s3_error!(NotImplemented, "the only server-side encryption is AES256"));
        }
        ensure_disks_encrypted(&self.catalog).await?;
        answer(dto::PutBucketEncryptionOutput::default())
    }

    async fn put_bucket_policy(
        &self,
        request: Request<dto::PutBucketPolicyInput>,
    ) -> S3Reply<dto::PutBucketPolicyOutput> {
        let dto::PutBucketPolicyInput { bucket, policy, .. } = &request.input;
        if Policy::parse(bucket, policy)?.needs_tls && !self.has_tls {
            return Err(s3_error!(
                MalformedPolicy,
                "the policy requires TLS, and this port has none"
            ));
        }
        self.configure(&request, &request.input.bucket, "put-bucket-policy", &|row| {
            row.set_policy(bucket, policy)
        })
        .await
    }

    async fn delete_bucket_policy(
        &self,
        request: Request<dto::DeleteBucketPolicyInput>,
    ) -> S3Reply<dto::DeleteBucketPolicyOutput> {
        self.configure(&request, &request.input.bucket, "delete-bucket-policy", &|row| {
            row.policy = None;
            Ok(())
        })
        .await
    }

    async fn get_bucket_acl(
        &self,
        request: Request<dto::GetBucketAclInput>,
    ) -> S3Reply<dto::GetBucketAclOutput> {
        let row = self.catalog.ensure_bucket(&request.input.bucket).await?;
        answer(dto::GetBucketAclOutput { grants: grants(row.is_listed), owner: owner() })
    }

    async fn put_bucket_acl(
        &self,
        request: Request<dto::PutBucketAclInput>,
    ) -> S3Reply<dto::PutBucketAclOutput> {
        let canned = request.input.acl.as_ref().map(dto::BucketCannedACL::as_str);
        let is_listed = is_public(canned, request.input.access_control_policy.as_ref())?;
        self.configure(&request, &request.input.bucket, "put-bucket-acl", &|row| {
            row.set_listed(is_listed)
        })
        .await
    }

    async fn get_public_access_block(
        &self,
        request: Request<dto::GetPublicAccessBlockInput>,
    ) -> S3Reply<dto::GetPublicAccessBlockOutput> {
        let row = self.catalog.ensure_bucket(&request.input.bucket).await?;
        let block = row.block.ok_or_else(|| missing("NoSuchPublicAccessBlockConfiguration"))?;
        answer(dto::GetPublicAccessBlockOutput {
            public_access_block_configuration: Some(block.into()),
        })
    }

    async fn put_public_access_block(
        &self,
        request: Request<dto::PutPublicAccessBlockInput>,
    ) -> S3Reply<dto::PutPublicAccessBlockOutput> {
        let block = Block::from(&request.input.public_access_block_configuration);
        self.configure(&request, &request.input.bucket, "put-public-access-block", &|row| {
            row.block = Some(block);
            Ok(())
        })
        .await
    }

    async fn delete_public_access_block(
        &self,
        request: Request<dto::DeletePublicAccessBlockInput>,
    ) -> S3Reply<dto::DeletePublicAccessBlockOutput> {
        self.configure(&request, &request.input.bucket, "delete-public-access-block", &|row| {
            row.block = None;
            Ok(())
        })
        .await
    }

    async fn get_bucket_cors(
        &self,
        request: Request<dto::GetBucketCorsInput>,
    ) -> S3Reply<dto::GetBucketCorsOutput> {
        let row = self.catalog.ensure_bucket(&request.input.bucket).await?;
        let text = row.cors.ok_or_else(|| s3_error!(NoSuchCORSConfiguration))?;
        answer(dto::GetBucketCorsOutput {
            cors_rules: Some(from_xml::<dto::CORSConfiguration>(&text)?.cors_rules),
        })
    }

    async fn put_bucket_cors(
        &self,
        request: Request<dto::PutBucketCorsInput>,
    ) -> S3Reply<dto::PutBucketCorsOutput> {
        let asked = &request.input.cors_configuration;
        cors::check(asked)?;
        self.configure(&request, &request.input.bucket, "put-bucket-cors", &|row| {
            row.cors = Some(to_xml(asked)?);
            Ok(())
        })
        .await
    }

    async fn delete_bucket_cors(
        &self,
        request: Request<dto::DeleteBucketCorsInput>,
    ) -> S3Reply<dto::DeleteBucketCorsOutput> {
        self.configure(&request, &request.input.bucket, "delete-bucket-cors", &|row| {
            row.cors = None;
            Ok(())
        })
        .await
    }

    async fn get_bucket_lifecycle_configuration(
        &self,
        request: Request<dto::GetBucketLifecycleConfigurationInput>,
    ) -> S3Reply<dto::GetBucketLifecycleConfigurationOutput> {
        let row = self.catalog.ensure_bucket(&request.input.bucket).await?;
        let text = row.lifecycle.ok_or_else(|| s3_error!(NoSuchLifecycleConfiguration))?;
        let rules = Some(from_xml::<dto::BucketLifecycleConfiguration>(&text)?.rules);
        // It is about transitions, which no rule has. Terraform waits until it reads Amazon's default back.
        let size = Some("all_storage_classes_128K".to_owned().into());
        answer(dto::GetBucketLifecycleConfigurationOutput {
            rules,
            transition_default_minimum_object_size: size,
        })
    }

    async fn put_bucket_lifecycle_configuration(
        &self,
        request: Request<dto::PutBucketLifecycleConfigurationInput>,
    ) -> S3Reply<dto::PutBucketLifecycleConfigurationOutput> {
        let asked = request.input.lifecycle_configuration.as_ref();
        asked.map(lifecycle::check).transpose()?;
        self.configure(
            &request,
            &request.input.bucket,
            "put-bucket-lifecycle-configuration",
            &|row| {
                row.lifecycle = asked.map(to_xml).transpose()?;
                Ok(())
            },
        )
        .await
    }

    async fn delete_bucket_lifecycle(
        &self,
        request: Request<dto::DeleteBucketLifecycleInput>,
    ) -> S3Reply<dto::DeleteBucketLifecycleOutput> {
        self.configure(&request, &request.input.bucket, "delete-bucket-lifecycle", &|row| {
            row.lifecycle = None;
            Ok(())
        })
        .await
    }

    async fn get_bucket_tagging(
        &self,
        request: Request<dto::GetBucketTaggingInput>,
    ) -> S3Reply<dto::GetBucketTaggingOutput> {
        let row = self.catalog.ensure_bucket(&request.input.bucket).await?;
        let tags = Some(row.tags).filter(|tags| !tags.is_empty());
        answer(dto::GetBucketTaggingOutput {
            tag_set: tag_set(tags.ok_or_else(|| s3_error!(NoSuchTagSet))?),
        })
    }

    async fn put_bucket_tagging(
        &self,
        request: Request<dto::PutBucketTaggingInput>,
    ) -> S3Reply<dto::PutBucketTaggingOutput> {
        let tags = &request.input.tagging.tag_set;
        self.configure(&request, &request.input.bucket, "put-bucket-tagging", &|row| {
            row.tags = parse_tags(tags.clone(), MAX_BUCKET_TAGS)?;
            Ok(())
        })
        .await
    }

    async fn delete_bucket_tagging(
        &self,
        request: Request<dto::DeleteBucketTaggingInput>,
    ) -> S3Reply<dto::DeleteBucketTaggingOutput> {
        self.configure(&request, &request.input.bucket, "delete-bucket-tagging", &|row| {
            row.tags = Tags::new();
            Ok(())
        })
        .await
    }
}
