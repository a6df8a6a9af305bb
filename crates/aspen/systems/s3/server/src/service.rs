//! The handler of each S3 operation.

use std::sync::Arc;

use aspen_api::KeyValueStore;
use aspen_table::Page;
use aspen_transfers::{Transfer, Transfers};
use async_trait::async_trait;
use hyper::header::IF_RANGE;
use net_blobs::Blobs;
use s3s::dto::{
    self, AbortMultipartUploadInput, AbortMultipartUploadOutput, Bucket, BucketLocationConstraint,
    CompleteMultipartUploadInput, CompleteMultipartUploadOutput, CopyObjectInput, CopyObjectOutput,
    CreateBucketInput, CreateBucketOutput, CreateMultipartUploadInput, CreateMultipartUploadOutput,
    DeleteBucketInput, DeleteBucketOutput, DeleteObjectInput, DeleteObjectOutput,
    DeleteObjectsInput, DeleteObjectsOutput, DeletedObject, ETagCondition, GetBucketLocationInput,
    GetBucketLocationOutput, GetBucketVersioningInput, GetBucketVersioningOutput, GetObjectInput,
    GetObjectOutput, GetObjectTaggingInput, GetObjectTaggingOutput, HeadBucketInput,
    HeadBucketOutput, HeadObjectInput, HeadObjectOutput, ListBucketsInput, ListBucketsOutput,
    ListMultipartUploadsInput, ListMultipartUploadsOutput, ListObjectsInput, ListObjectsOutput,
    ListObjectsV2Input, ListObjectsV2Output, ListPartsInput, ListPartsOutput, ObjectIdentifier,
    PutObjectInput, PutObjectOutput, UploadPartCopyInput, UploadPartCopyOutput, UploadPartInput,
    UploadPartOutput,
};
use s3s::{S3, S3Request, S3Response, S3Result, s3_error};

use crate::catalog::{Catalog, ChangeOptions, Condition, failed};
use crate::conditions::{of_write, time};
use crate::node_chooser::NodeChooser;
use crate::rows::{BUCKETS, BucketRow};
use crate::{access, objects, uploads};

/// Maximum number of objects that one request removes, by the protocol.
const MAX_DELETED: usize = 1_000;

/// Carries out the operations of S3.
pub(crate) struct Objects {
    pub(crate) catalog: Catalog,
    pub(crate) gate: NodeChooser,
    pub(crate) transfers: Arc<Transfers>,
}

impl Objects {
    fn transfer<T>(&self, request: &Request<T>) -> Transfer {
        Transfer { all: self.transfers.clone(), client: request.extensions.get().cloned() }
    }

    /// The rows for storing, within the quota of the request's key.
    fn catalog_of<T>(&self, request: &Request<T>) -> Catalog {
        Catalog(self.catalog.0.for_team(access::team(request)), self.catalog.1.clone())
    }

    /// The blobs for storing, within the quota of the request's key.
    async fn storing<T: Sync>(&self, request: &Request<T>) -> Blobs {
        self.gate.with_free_space().await.for_team(access::team(request))
    }
}

type Request<T> = S3Request<T>;
type S3Reply<T> = S3Result<S3Response<T>>;

fn answer<T>(output: T) -> S3Reply<T> {
    Ok(S3Response::new(output))
}

impl Objects {
    async fn delete(&self, bucket: &str, name: &str, condition: Condition) -> S3Result<()> {
        self.catalog.put_object(bucket, name, None, condition, ChangeOptions::default()).await
    }

    /// Deletes an object of a list.
    async fn delete_one(&self, bucket: &str, object: &ObjectIdentifier) -> S3Result<()> {
        let ObjectIdentifier { key, e_tag, last_modified_time, size, version_id } = object;
        let is_current = version_id.as_ref().is_none_or(|version| version == "null");
        if !is_current || last_modified_time.is_some() || size.is_some() {
            return Err(s3_error!(
                NotImplemented,
                "a deletion supports no version, time or size as a condition, only an ETag"
            ));
        }
        let if_match = e_tag.clone().map(ETagCondition::ETag);
        let condition = of_write(&self.catalog, bucket, key, if_match.as_ref(), None).await?;
        self.delete(bucket, key, condition).await
    }
}

#[async_trait]
impl S3 for Objects {
    async fn create_bucket(
        &self,
        request: Request<CreateBucketInput>,
    ) -> S3Reply<CreateBucketOutput> {
        let catalog = self.catalog_of(&request);
        let CreateBucketInput { bucket, create_bucket_configuration: asked, .. } = request.input;
        if asked.is_some_and(|asked| asked.bucket.is_some() || asked.location.is_some()) {
            return Err(s3_error!(NotImplemented, "directory buckets are not supported"));
        }
        let row = BucketRow { created_ms: self.catalog.now_ms() };
        if catalog.create_bucket(&bucket, &row).await? {
            answer(CreateBucketOutput { location: Some(format!("/{bucket}")) })
        } else {
            Err(s3_error!(BucketAlreadyOwnedByYou, "{bucket} exists"))
        }
    }

    async fn head_bucket(&self, request: Request<HeadBucketInput>) -> S3Reply<HeadBucketOutput> {
        self.catalog.ensure_bucket(&request.input.bucket).await?;
        answer(HeadBucketOutput::default())
    }

    async fn get_bucket_location(
        &self,
        request: Request<GetBucketLocationInput>,
    ) -> S3Reply<GetBucketLocationOutput> {
        self.catalog.ensure_bucket(&request.input.bucket).await?;
        let location_constraint = None::<BucketLocationConstraint>;
        answer(GetBucketLocationOutput { location_constraint })
    }

    async fn get_bucket_versioning(
        &self,
        request: Request<GetBucketVersioningInput>,
    ) -> S3Reply<GetBucketVersioningOutput> {
        self.catalog.ensure_bucket(&request.input.bucket).await?;
        answer(GetBucketVersioningOutput::default())
    }

    async fn delete_bucket(
        &self,
        request: Request<DeleteBucketInput>,
    ) -> S3Reply<DeleteBucketOutput> {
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
        answer(DeleteBucketOutput {})
    }

    async fn list_buckets(&self, _: Request<ListBucketsInput>) -> S3Reply<ListBucketsOutput> {
        let rows = BUCKETS.scan().all(&self.catalog.0).await.and_then(Page::complete);
        let buckets = rows.map_err(failed)?.into_iter().map(|row| Bucket {
            name: Some(row.key),
            creation_date: Some(time(row.value.created_ms)),
            bucket_region: None,
        });
        answer(ListBucketsOutput { buckets: Some(buckets.collect()), ..Default::default() })
    }

    async fn put_object(&self, request: Request<PutObjectInput>) -> S3Reply<PutObjectOutput> {
        let catalog = self.catalog_of(&request);
        let blobs = self.storing(&request).await;
        let transfer = self.transfer(&request);
        let trailers = request.trailing_headers;
        answer(objects::put(&catalog, &blobs, request.input, trailers, transfer).await?)
    }

    async fn get_object(&self, request: Request<GetObjectInput>) -> S3Reply<GetObjectOutput> {
        let transfer = self.transfer(&request);
        let if_range = request.headers.get(IF_RANGE).cloned();
        answer(
            objects::get(&self.catalog, self.gate.own(), request.input, if_range, transfer).await?,
        )
    }

    async fn head_object(&self, request: Request<HeadObjectInput>) -> S3Reply<HeadObjectOutput> {
        answer(objects::head(&self.catalog, self.gate.own(), request.input).await?)
    }

    async fn get_object_tagging(
        &self,
        request: Request<GetObjectTaggingInput>,
    ) -> S3Reply<GetObjectTaggingOutput> {
        self.catalog.object(&request.input.bucket, &request.input.key).await?;
        answer(GetObjectTaggingOutput { tag_set: Vec::new(), version_id: None })
    }

    async fn copy_object(&self, request: Request<CopyObjectInput>) -> S3Reply<CopyObjectOutput> {
        answer(objects::copy(&self.catalog_of(&request), request.input).await?)
    }

    async fn delete_object(
        &self,
        request: Request<DeleteObjectInput>,
    ) -> S3Reply<DeleteObjectOutput> {
        let DeleteObjectInput { bucket, key, if_match, .. } = request.input;
        let condition = of_write(&self.catalog, &bucket, &key, if_match.as_ref(), None).await?;
        self.delete(&bucket, &key, condition).await?;
        answer(DeleteObjectOutput::default())
    }

    async fn delete_objects(
        &self,
        request: Request<DeleteObjectsInput>,
    ) -> S3Reply<DeleteObjectsOutput> {
        let DeleteObjectsInput { bucket, delete, .. } = request.input;
        if delete.objects.len() > MAX_DELETED {
            return Err(s3_error!(MalformedXML, "a request deletes {MAX_DELETED} objects at most"));
        }
        self.catalog.ensure_bucket(&bucket).await?;
        let mut deleted = Vec::new();
        let mut errors = Vec::new();
        for object in delete.objects {
            match self.delete_one(&bucket, &object).await {
                Ok(()) if delete.quiet == Some(true) => {}
                Ok(()) => {
                    deleted.push(DeletedObject { key: Some(object.key), ..Default::default() });
                }
                Err(error) => errors.push(dto::Error {
                    code: Some(error.code().as_str().to_owned()),
                    key: Some(object.key),
                    message: error.message().map(str::to_owned),
                    version_id: None,
                }),
            }
        }
        let output = DeleteObjectsOutput {
            deleted: Some(deleted),
            errors: Some(errors).filter(|errors| !errors.is_empty()),
            ..Default::default()
        };
        answer(output)
    }

    async fn list_objects(&self, request: Request<ListObjectsInput>) -> S3Reply<ListObjectsOutput> {
        answer(objects::list(&self.catalog, self.gate.own(), request.input).await?)
    }

    async fn list_objects_v2(
        &self,
        request: Request<ListObjectsV2Input>,
    ) -> S3Reply<ListObjectsV2Output> {
        answer(objects::list_v2(&self.catalog, self.gate.own(), request.input).await?)
    }

    async fn create_multipart_upload(
        &self,
        request: Request<CreateMultipartUploadInput>,
    ) -> S3Reply<CreateMultipartUploadOutput> {
        answer(uploads::create(&self.catalog_of(&request), request.input).await?)
    }

    async fn upload_part(&self, request: Request<UploadPartInput>) -> S3Reply<UploadPartOutput> {
        let catalog = self.catalog_of(&request);
        let blobs = self.storing(&request).await;
        let transfer = self.transfer(&request);
        let trailers = request.trailing_headers;
        answer(uploads::put_part(&catalog, &blobs, request.input, trailers, transfer).await?)
    }

    async fn upload_part_copy(
        &self,
        request: Request<UploadPartCopyInput>,
    ) -> S3Reply<UploadPartCopyOutput> {
        let transfer = self.transfer(&request);
        let blobs = self.storing(&request).await;
        answer(
            uploads::copy_part(&self.catalog_of(&request), &blobs, request.input, transfer).await?,
        )
    }

    async fn complete_multipart_upload(
        &self,
        request: Request<CompleteMultipartUploadInput>,
    ) -> S3Reply<CompleteMultipartUploadOutput> {
        let blobs = self.storing(&request).await;
        answer(uploads::complete(self.catalog_of(&request), blobs, request.input).await?)
    }

    async fn abort_multipart_upload(
        &self,
        request: Request<AbortMultipartUploadInput>,
    ) -> S3Reply<AbortMultipartUploadOutput> {
        uploads::abort(&self.catalog, request.input).await?;
        answer(AbortMultipartUploadOutput::default())
    }

    async fn list_parts(&self, request: Request<ListPartsInput>) -> S3Reply<ListPartsOutput> {
        answer(uploads::list_parts(&self.catalog, request.input).await?)
    }

    async fn list_multipart_uploads(
        &self,
        request: Request<ListMultipartUploadsInput>,
    ) -> S3Reply<ListMultipartUploadsOutput> {
        answer(uploads::list(&self.catalog, request.input).await?)
    }
}
