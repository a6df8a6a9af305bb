//! S3 multipart uploads.
//!
//! Invariants: the object of an upload has the parts that its client names, in their order; completing it twice
//! gives the same answer; a part that is sent again replaces the old one.

use aspen_api::{ApiError, KeyValueStore};
use aspen_auth::s3::BLOB_NAME;
use aspen_table::{Hex, Page, Row, Txn};
use data_encoding::HEXLOWER;
use net_blobs::{Blobs, KeepOptions, Part as Data};
use rand_core::{OsRng, RngCore};
use s3s::crypto::{Checksum as _, Md5};
use s3s::dto::{
    AbortMultipartUploadInput, Checksum, CompleteMultipartUploadInput,
    CompleteMultipartUploadOutput, CompletedPart, CopyPartResult, CreateMultipartUploadInput,
    CreateMultipartUploadOutput, ListMultipartUploadsInput, ListMultipartUploadsOutput,
    ListPartsInput, ListPartsOutput, MultipartUpload, Part, Range, UploadPartCopyInput,
    UploadPartCopyOutput, UploadPartInput, UploadPartOutput,
};
use s3s::{S3Result, TrailingHeaders, s3_error};
use tokio::time::timeout;

use crate::body::{self, Expected, overloaded, receive, send, store};
use crate::catalog::{Catalog, failed};
use crate::conditions::{ReadConditions, WriteConditions, time};
use crate::controls::Controls;
use crate::history::VersionId;
use crate::limits::S3_JOIN_TIMEOUT;
use crate::listing::{Encoding, Query, name_of};
use crate::objects::{Writer, etag, properties, source};
use crate::rows::{ObjectRow, PARTS, PartRow, Path, UPLOADS, UploadRow, upload_id, upload_key};

/// Bytes of each part but the last.
const MIN_PART_BYTES: u64 = 5 << 20;
const PART_NUMBERS: std::ops::RangeInclusive<i32> = 1..=10_000;
const MAX_LISTED: i32 = 1_000;
/// Parts that are deleted in the transaction that completes their upload.
const DELETED_AT_ONCE: usize = 900;

pub(crate) async fn create(
    catalog: &Catalog,
    input: CreateMultipartUploadInput,
    controls: Controls,
) -> S3Result<CreateMultipartUploadOutput> {
    controls.check(&catalog.ensure_bucket(&input.bucket).await?)?;
    let mut id = [0; 16];
    OsRng.fill_bytes(&mut id);
    let id = HEXLOWER.encode(&id);
    let row = UploadRow { created_ms: catalog.now_ms(), properties: properties!(input), controls };
    let write = UPLOADS.set(&upload_key(&input.bucket, &input.key, &id)?, &row);
    catalog.0.write(vec![write.map_err(failed)?]).await.map_err(failed)?;
    Ok(CreateMultipartUploadOutput {
        bucket: Some(input.bucket),
        key: Some(input.key),
        upload_id: Some(id),
        ..Default::default()
    })
}

async fn find(
    catalog: &Catalog,
    bucket: &str,
    name: &str,
    id: &str,
) -> S3Result<Row<Path, UploadRow>> {
    let found = UPLOADS.get(&catalog.0, &upload_key(bucket, name, id)?).await.map_err(failed)?;
    found.ok_or_else(|| s3_error!(NoSuchUpload, "no upload {id}"))
}

async fn keep_part(
    catalog: &Catalog,
    upload: &Row<Path, UploadRow>,
    number: i32,
    part: &PartRow,
) -> S3Result<()> {
    let txn = catalog.begin();
    let id = upload_id(&upload.key.1);
    // An upload that was aborted meanwhile gets no part.
    txn.expect(&UPLOADS, &upload.key, upload.revision);
    txn.set(&PARTS, &(id.to_owned(), Hex(number as u64)), part);
    if txn.commit().await.map_err(failed)? {
        Ok(())
    } else {
        Err(s3_error!(NoSuchUpload, "no upload {id}"))
    }
}

fn check_number(number: i32) -> S3Result<()> {
    if PART_NUMBERS.contains(&number) {
        Ok(())
    } else {
        Err(s3_error!(InvalidArgument, "part numbers are 1 to 10000"))
    }
}

pub(crate) async fn put_part(
    writer: Writer,
    input: UploadPartInput,
    trailers: Option<TrailingHeaders>,
) -> S3Result<UploadPartOutput> {
    let Writer { ref catalog, ref blobs, transfer } = writer;
    check_number(input.part_number)?;
    let upload = find(catalog, &input.bucket, &input.key, &input.upload_id).await?;
    let expected = Expected {
        md5: input.content_md5,
        bytes: input.content_length,
        sizes: None,
        checksum: Checksum {
            checksum_crc32: input.checksum_crc32,
            checksum_crc32c: input.checksum_crc32c,
            checksum_crc64nvme: input.checksum_crc64nvme,
            checksum_sha1: input.checksum_sha1,
            checksum_sha256: input.checksum_sha256,
            checksum_type: None,
        },
        algorithm: input.checksum_algorithm.map(|name| name.as_str().to_owned()),
        trailers,
    };
    let received = receive(&catalog.row_blobs(blobs), input.body, expected, transfer).await?;
    let part =
        PartRow { data: received.data, etag: received.etag(), modified_ms: catalog.now_ms() };
    keep_part(catalog, &upload, input.part_number, &part).await?;
    received.hold.end().await;
    Ok(UploadPartOutput { e_tag: etag(&part.etag), ..Default::default() })
}

/// A part that is a part of an object. Its bytes pass through this node, which computes their ETag.
pub(crate) async fn copy_part(
    writer: Writer,
    input: UploadPartCopyInput,
) -> S3Result<UploadPartCopyOutput> {
    let Writer { ref catalog, ref blobs, transfer } = writer;
    check_number(input.part_number)?;
    let upload = find(catalog, &input.bucket, &input.key, &input.upload_id).await?;
    let conditions = ReadConditions {
        if_match: input.copy_source_if_match,
        if_none_match: input.copy_source_if_none_match,
        if_modified_since: input.copy_source_if_modified_since,
        if_unmodified_since: input.copy_source_if_unmodified_since,
    };
    let (bucket, name, id) = source(&input.copy_source)?;
    let object = catalog.version(bucket, name, id).await?;
    conditions.check_source(&object)?;
    let bad = |_| s3_error!(InvalidArgument, "invalid x-amz-copy-source-range");
    let asked = input.copy_source_range.map(|text| Range::parse(&text).map_err(bad));
    let part = match asked.transpose()? {
        Some(Range::Int { last: Some(last), .. }) if last >= object.data.bytes => {
            let bytes = object.data.bytes;
            return Err(s3_error!(InvalidRange, "the source has only {bytes} bytes"));
        }
        Some(range) => range.check(object.data.bytes)?,
        None => 0..object.data.bytes,
    };
    let expected = Expected { bytes: Some((part.end - part.start) as i64), ..Expected::default() };
    // No client can stall a copy.
    let _reservation = transfer.upload(None).await.map_err(overloaded)?;
    let source = send(blobs, &object, part, None).await?;
    let received = store(&catalog.row_blobs(blobs), Some(source), expected, None).await?;
    let part =
        PartRow { data: received.data, etag: received.etag(), modified_ms: catalog.now_ms() };
    keep_part(catalog, &upload, input.part_number, &part).await?;
    received.hold.end().await;
    let result = CopyPartResult {
        e_tag: etag(&part.etag),
        last_modified: Some(time(part.modified_ms)),
        ..Default::default()
    };
    Ok(UploadPartCopyOutput { copy_part_result: Some(result), ..Default::default() })
}

/// All parts of an upload, by number. A damaged part is an error.
pub(crate) async fn parts(catalog: &Catalog, upload: &str) -> S3Result<Vec<(i32, PartRow)>> {
    let rows = PARTS.scan().under(&upload.to_owned()).all(&catalog.0).await;
    let rows = rows.and_then(Page::complete).map_err(failed)?;
    Ok(rows.into_iter().map(|row| (row.key.1.0 as i32, row.value)).collect())
}

/// The parts that a client names, which must be in order and as it knows them.
fn choose(asked: &[CompletedPart], known: &[(i32, PartRow)]) -> S3Result<Vec<PartRow>> {
    let mut chosen = Vec::<PartRow>::new();
    let mut before = 0;
    for part in asked {
        let number = part.part_number.unwrap_or_default();
        if number <= before {
            return Err(s3_error!(InvalidPartOrder, "parts must be named in ascending order"));
        }
        before = number;
        let row = known.binary_search_by_key(&number, |(number, _)| *number);
        let row = row.ok().map(|at| &known[at].1);
        let is_same =
            |row: &&PartRow| part.e_tag.as_ref().is_none_or(|tag| tag.value() == row.etag);
        let row = row.filter(is_same);
        let row =
            row.ok_or_else(|| s3_error!(InvalidPart, "part {number} is missing or differs"))?;
        if chosen.last().is_some_and(|last| last.data.bytes < MIN_PART_BYTES) {
            return Err(s3_error!(EntityTooSmall, "all parts but the last have at least 5 MiB"));
        }
        chosen.push(row.clone());
    }
    if chosen.is_empty() { Err(s3_error!(MalformedXML, "no parts are named")) } else { Ok(chosen) }
}

fn completed(bucket: &str, name: &str, tag: &str, id: &VersionId) -> CompleteMultipartUploadOutput {
    CompleteMultipartUploadOutput {
        version_id: id.header(),
        bucket: Some(bucket.to_owned()),
        key: Some(name.to_owned()),
        e_tag: etag(tag),
        location: Some(format!("/{bucket}/{name}")),
        ..Default::default()
    }
}

/// Makes an object of an upload. All of a large one may have to be copied to other nodes: if that takes long,
/// the client hears meanwhile that work continues.
pub(crate) async fn complete(
    catalog: Catalog,
    blobs: Blobs,
    input: CompleteMultipartUploadInput,
) -> S3Result<CompleteMultipartUploadOutput> {
    let bucket = &*input.bucket;
    let name = &*input.key;
    let id = &*input.upload_id;
    let asked = input.multipart_upload.as_ref().and_then(|upload| upload.parts.clone());
    let asked = asked.unwrap_or_default();
    let upload = match find(&catalog, bucket, name, id).await {
        Ok(upload) => upload.value,
        // The answer of an earlier call may have been lost.
        Err(error) => {
            let tags = asked.iter().filter_map(|part| Some(part.e_tag.as_ref()?.value()));
            let expected = etag_of_parts(tags);
            return match catalog.object(bucket, name).await {
                Ok(object) if expected.as_ref() == Some(&object.etag) => {
                    Ok(completed(bucket, name, &object.etag, &object.version))
                }
                _ => Err(error),
            };
        }
    };
    let known = parts(&catalog, id).await?;
    let chosen = choose(&asked, &known)?;
    let tag = etag_of_parts(chosen.iter().map(|part| &*part.etag));
    let tag = tag.ok_or_else(|| s3_error!(InternalError, "a part has no ETag"))?;
    let conditions = WriteConditions::new(input.if_match.clone(), input.if_none_match.as_ref())?;
    conditions.expect(&catalog, bucket, name).await?;
    let numbers: Vec<i32> = known.iter().map(|(number, _)| *number).collect();
    let data: Vec<Data> = chosen.iter().map(|part| part.data).collect();
    let bytes: u64 = data.iter().map(|part| part.bytes).sum();
    if input.mpu_object_size.is_some_and(|wanted| u64::try_from(wanted) != Ok(bytes)) {
        return Err(s3_error!(InvalidRequest, "the parts have {bytes} bytes together"));
    }
    let upload = Upload { input, conditions, row: upload, data, tag, numbers };
    let mut future = Box::pin(async move { upload.join(&catalog, &blobs).await });
    if let Ok(joined) = timeout(S3_JOIN_TIMEOUT, &mut future).await {
        return joined;
    }
    Ok(CompleteMultipartUploadOutput { future: Some(future), ..Default::default() })
}

/// An upload whose parts are there.
struct Upload {
    input: CompleteMultipartUploadInput,
    conditions: WriteConditions,
    row: UploadRow,
    data: Vec<Data>,
    tag: String,
    numbers: Vec<i32>,
}

impl Upload {
    /// Makes an object of it.
    async fn join(
        self,
        catalog: &Catalog,
        blobs: &Blobs,
    ) -> S3Result<CompleteMultipartUploadOutput> {
        let Self { input, conditions, row, data, tag, numbers } = self;
        let bucket = &*input.bucket;
        let name = &*input.key;
        let id = &*input.upload_id;
        let (stored, hold) = catalog
            .row_blobs(blobs)
            .join(&data, &KeepOptions::named(BLOB_NAME))
            .await
            .map_err(body::failed)?;
        let object = ObjectRow {
            data: stored.data,
            inline: None,
            etag: tag,
            modified_ms: catalog.now_ms(),
            properties: row.properties,
            parts: data.len(),
            checksum: None,
            version: VersionId::default(),
            controls: row.controls,
        };
        let key = upload_key(bucket, name, id)?;
        let finish = async |txn: Txn| {
            if txn.get(&UPLOADS, &key).await.map_err(failed)?.is_none() {
                return Err(s3_error!(
                    NoSuchUpload,
                    "the upload was completed or aborted meanwhile"
                ));
            }
            txn.delete(&UPLOADS, &key);
            for number in numbers.iter().take(DELETED_AT_ONCE) {
                txn.delete(&PARTS, &(id.to_owned(), Hex(*number as u64)));
            }
            catalog.history(txn, bucket, name).await?.push(Some(object.clone()), &conditions).await
        };
        let version = catalog.transact(&finish).await?;
        hold.end().await;
        PARTS.scan().under(&id.to_owned()).clear(&catalog.0).await.map_err(failed)?;
        Ok(completed(bucket, name, &object.etag, &version))
    }
}

/// The MD5 of the parts' MD5s, and their number.
fn etag_of_parts<'a>(tags: impl Iterator<Item = &'a str>) -> Option<String> {
    let mut md5 = Md5::new();
    let mut count = 0;
    for tag in tags {
        md5.update(&HEXLOWER.decode(tag.as_bytes()).ok()?);
        count += 1;
    }
    Some(format!("{}-{count}", HEXLOWER.encode(&md5.finalize())))
}

/// Removes the unfinished uploads of a bucket that is gone. Clients do not see them, and could not end them.
pub(crate) async fn abort_all(catalog: &Catalog, bucket: &str) -> S3Result<()> {
    let mut uploads = UPLOADS.scan().under(&bucket.to_owned());
    while let Some(keys) = uploads.next_keys(&catalog.0).await.map_err(failed)? {
        for key in keys {
            remove(catalog, &key).await.map_err(failed)?;
        }
    }
    Ok(())
}

/// Removes an upload and its parts.
pub(crate) async fn remove(catalog: &Catalog, key: &Path) -> Result<(), ApiError> {
    catalog.0.delete(UPLOADS.key(key)?).await?;
    PARTS.scan().under(&upload_id(&key.1).to_owned()).clear(&catalog.0).await.map(drop)
}

pub(crate) async fn abort(catalog: &Catalog, input: AbortMultipartUploadInput) -> S3Result<()> {
    let upload = find(catalog, &input.bucket, &input.key, &input.upload_id).await?;
    remove(catalog, &upload.key).await.map_err(failed)
}

pub(crate) async fn list_parts(
    catalog: &Catalog,
    input: ListPartsInput,
) -> S3Result<ListPartsOutput> {
    find(catalog, &input.bucket, &input.key, &input.upload_id).await?;
    let max = input.max_parts.unwrap_or(MAX_LISTED).clamp(0, MAX_LISTED);
    let after = input.part_number_marker.unwrap_or(0);
    let mut rest = parts(catalog, &input.upload_id).await?;
    rest.retain(|(number, _)| *number > after);
    let is_truncated = rest.len() > max as usize;
    rest.truncate(max as usize);
    let next = rest.last().map(|(number, _)| *number).filter(|_| is_truncated);
    let part = |(number, row): (i32, PartRow)| Part {
        part_number: Some(number),
        size: Some(row.data.bytes as i64),
        e_tag: etag(&row.etag),
        last_modified: Some(time(row.modified_ms)),
        ..Default::default()
    };
    Ok(ListPartsOutput {
        parts: Some(rest.into_iter().map(part).collect()),
        is_truncated: Some(is_truncated),
        next_part_number_marker: next,
        part_number_marker: input.part_number_marker,
        max_parts: Some(max),
        bucket: Some(input.bucket),
        key: Some(input.key),
        upload_id: Some(input.upload_id),
        ..Default::default()
    })
}

pub(crate) async fn list(
    catalog: &Catalog,
    input: ListMultipartUploadsInput,
) -> S3Result<ListMultipartUploadsOutput> {
    catalog.ensure_bucket(&input.bucket).await?;
    let max = input.max_uploads.unwrap_or(MAX_LISTED).clamp(0, MAX_LISTED);
    let marker = input.key_marker.as_deref().filter(|marker| !marker.is_empty());
    // An upload's row has its id behind the name, so a page may end between two uploads of one name.
    let after = marker.map(|marker| match &input.upload_id_marker {
        Some(id) => format!("{marker}\0{id}"),
        None => format!("{marker}\0\u{7f}"),
    });
    let query = Query {
        bucket: &input.bucket,
        prefix: input.prefix.as_deref().unwrap_or_default(),
        delimiter: input.delimiter.as_deref(),
        after: after.as_deref(),
        limit: max as usize,
        revision: None,
    };
    let page = catalog.list(UPLOADS, &query).await?;
    let encoding = Encoding::new(input.encoding_type.as_ref());
    let uploads = page.rows.iter().map(|row| MultipartUpload {
        key: Some(encoding.name(name_of(&row.key))),
        upload_id: Some(upload_id(&row.key.1).to_owned()),
        initiated: Some(time(row.value.created_ms)),
        ..Default::default()
    });
    let uploads: Vec<_> = uploads.collect();
    let last_id = uploads.last().and_then(|last| last.upload_id.clone());
    Ok(ListMultipartUploadsOutput {
        uploads: Some(uploads),
        common_prefixes: Some(encoding.shared(&page.shared)),
        is_truncated: Some(page.next.is_some()),
        next_upload_id_marker: last_id.filter(|_| page.next.is_some()),
        next_key_marker: page.next.map(|next| encoding.name(&next)),
        prefix: input.prefix.map(|prefix| encoding.name(&prefix)),
        delimiter: input.delimiter.map(|delimiter| encoding.name(&delimiter)),
        key_marker: input.key_marker,
        upload_id_marker: input.upload_id_marker,
        max_uploads: Some(max),
        encoding_type: input.encoding_type,
        bucket: Some(input.bucket),
        ..Default::default()
    })
}
