//! Stores, reads, copies and lists S3 objects.

use std::ops::{Range, RangeInclusive};

use aspen_transfers::Transfer;
use aspen_transfers::limits::MAX_SMALL_TRANSFER_BYTES;
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use hyper::header::HeaderValue;
use net_blobs::{BlobHash, Blobs, Part};
use s3s::dto::{
    self, Checksum, CopyObjectInput, CopyObjectOutput, CopyObjectResult, CopySource, ETag,
    GetObjectInput, GetObjectOutput, HeadObjectInput, HeadObjectOutput, ListObjectsInput,
    ListObjectsOutput, ListObjectsV2Input, ListObjectsV2Output, MetadataDirective, Object,
    ObjectStorageClass, PutObjectInput, PutObjectOutput, TaggingDirective, Timestamp,
    TimestampFormat,
};
use s3s::{S3Result, TrailingHeaders, s3_error};

use crate::body::{Expected, SmallBody, overloaded, read_small, receive, send};
use crate::catalog::Catalog;
use crate::conditions::{ReadConditions, WriteConditions, exact_time, time};
use crate::controls::Controls;
use crate::history::VersionId;
use crate::listing::{Encoding, Page, Query, name_of};
use crate::rows::{OBJECTS, ObjectRow, Properties};
use crate::small::SmallPut;

/// Maximum number of names in one answer.
const MAX_LISTED: i32 = 1_000;
/// The ETag of an object whose contents are lost. It has the form of an MD5 sum, so that clients compare it.
const LOST_ETAG: &str = "00000000000000000000000000000000";

/// The properties that inputs of puts, copies and uploads have.
macro_rules! properties {
    ($input:expr) => {{
        let expires = $input.expires.as_ref().map($crate::objects::http_date);
        let headers = [
            ("cache-control", $input.cache_control.clone()),
            ("content-disposition", $input.content_disposition.clone()),
            ("content-encoding", $crate::objects::encoding($input.content_encoding.as_deref())),
            ("content-language", $input.content_language.clone()),
            (
                "content-type",
                // The same as at Amazon. Browsers would guess, and run what looks like a page.
                $input.content_type.clone().or_else(|| Some("binary/octet-stream".to_owned())),
            ),
            ("expires", expires),
        ];
        let headers =
            headers.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
        $crate::rows::Properties {
            headers: headers.collect(),
            metadata: $input.metadata.clone().unwrap_or_default().into_iter().collect(),
        }
    }};
}
pub(crate) use properties;

/// Adds the checksum of an object to an output.
macro_rules! with_checksum {
    ($output:expr, $object:expr) => {{
        let sum = |name: &str| {
            let (known, value) = $object.checksum.as_ref()?;
            (known == name).then(|| value.clone())
        };
        let mut output = $output;
        output.checksum_crc32 = sum("x-amz-checksum-crc32");
        output.checksum_crc32c = sum("x-amz-checksum-crc32c");
        output.checksum_crc64nvme = sum("x-amz-checksum-crc64nvme");
        output.checksum_sha1 = sum("x-amz-checksum-sha1");
        output.checksum_sha256 = sum("x-amz-checksum-sha256");
        output
    }};
}

/// Adds the version and the lock of an object to the output of a read.
macro_rules! with_version {
    ($output:expr, $object:expr) => {{
        let Controls { retention, has_legal_hold, .. } = $object.controls;
        let mut output = $output;
        output.version_id = $object.version.header();
        output.object_lock_mode = retention.map(|it| it.mode.name().to_owned().into());
        output.object_lock_retain_until_date = retention.map(|it| exact_time(it.until_ms));
        output.object_lock_legal_hold_status = has_legal_hold.then(|| "ON".to_owned().into());
        output
    }};
}

/// The encoding of an object's contents. Clients also name the one in which they send their request.
pub(crate) fn encoding(text: Option<&str>) -> Option<String> {
    let names = text?.split(',').map(str::trim);
    let lasting =
        names.filter(|name| !name.is_empty() && !name.eq_ignore_ascii_case("aws-chunked"));
    Some(lasting.collect::<Vec<_>>().join(",")).filter(|names| !names.is_empty())
}

pub(crate) fn http_date(time: &Timestamp) -> String {
    let mut text = Vec::new();
    let written = time.format(TimestampFormat::HttpDate, &mut text);
    written.map_or_else(|_| String::new(), |()| String::from_utf8_lossy(&text).into_owned())
}

pub(crate) fn etag(row: &str) -> Option<ETag> {
    Some(ETag::Strong(row.to_owned()))
}

/// Stores the bytes of one request, within the quota of its key.
pub(crate) struct Writer {
    pub(crate) catalog: Catalog,
    pub(crate) blobs: Blobs,
    pub(crate) transfer: Transfer,
}

impl Writer {
    pub(crate) async fn put(
        self,
        input: PutObjectInput,
        controls: Controls,
        trailers: Option<TrailingHeaders>,
        sizes: Option<RangeInclusive<u64>>,
    ) -> S3Result<PutObjectOutput> {
        let Self { catalog, blobs, transfer } = self;
        let properties = properties!(input);
        let conditions = WriteConditions::new(input.if_match, input.if_none_match.as_ref())?;
        conditions.expect(&catalog, &input.bucket, &input.key).await?;
        let expected = Expected {
            md5: input.content_md5,
            bytes: input.content_length,
            sizes,
            checksum: Checksum {
                checksum_crc32: input.checksum_crc32,
                checksum_crc32c: input.checksum_crc32c,
                checksum_crc64nvme: input.checksum_crc64nvme,
                checksum_sha1: input.checksum_sha1,
                checksum_sha256: input.checksum_sha256,
                checksum_type: None,
            },
            algorithm: input.checksum_algorithm.as_ref().map(|name| name.as_str().to_owned()),
            trailers,
        };
        let row = |data, md5: [u8; 16], checksum| ObjectRow {
            data,
            inline: None,
            etag: HEXLOWER.encode(&md5),
            modified_ms: catalog.now_ms(),
            properties,
            parts: 0,
            checksum,
            version: VersionId::default(),
            controls,
        };
        let bucket = &input.bucket;
        let name = &input.key;
        let (id, object) = if expected.is_small() {
            let SmallBody { contents, md5, checksum } = read_small(input.body, &expected).await?;
            let hash = BlobHash::of(&contents, false);
            let object =
                row(Part { hash, bytes: contents.len() as u64, is_node: false }, md5, checksum);
            let put = SmallPut { catalog: &catalog, bucket, name, conditions: &conditions };
            (put.store(&blobs, object.clone(), contents).await?, object)
        } else {
            let received =
                receive(&catalog.row_blobs(&blobs), input.body, expected, transfer).await?;
            let object = row(received.data, received.md5, received.checksum);
            let id = catalog.put_object(bucket, name, Some(&object), &conditions).await?;
            received.hold.end().await;
            (id, object)
        };
        let output = PutObjectOutput {
            e_tag: etag(&object.etag),
            version_id: id.header(),
            ..Default::default()
        };
        Ok(with_checksum!(output, &object))
    }
}

/// The part of an object that is asked for, and the text that says so.
fn part(object: &ObjectRow, range: Option<dto::Range>) -> S3Result<(Range<u64>, Option<String>)> {
    let all = object.data.bytes;
    let Some(range) = range else { return Ok((0..all, None)) };
    let part = range.check(all)?;
    let text = format!("bytes {}-{}/{all}", part.start, part.end.saturating_sub(1));
    Ok((part, Some(text)))
}

fn header(properties: &Properties, name: &str) -> Option<String> {
    let value = properties.headers.get(name);
    // Objects of older versions have more than their own encoding.
    if name == "content-encoding" { encoding(value.map(String::as_str)) } else { value.cloned() }
}

/// Refuses a part that is not there. An object is one part, however it was sent.
fn check_part(number: Option<i32>) -> S3Result<()> {
    match number {
        None | Some(1) => Ok(()),
        Some(_) => Err(s3_error!(InvalidRange, "the object has one part: ask for a range instead")),
    }
}

/// Whether a part of an object matches the parts that a client has already (RFC 9110, section 13.1.5).
fn is_unchanged(if_range: Option<&HeaderValue>, object: &ObjectRow) -> bool {
    let known = if_range.map(HeaderValue::as_bytes);
    known.is_none_or(|known| {
        known == format!("\"{}\"", object.etag).as_bytes()
            || known == http_date(&time(object.modified_ms)).as_bytes()
    })
}

fn expires(properties: &Properties) -> Option<Timestamp> {
    Timestamp::parse(TimestampFormat::HttpDate, properties.headers.get("expires")?).ok()
}

pub(crate) async fn get(
    object: ObjectRow,
    blobs: &Blobs,
    input: GetObjectInput,
    if_range: Option<HeaderValue>,
    transfer: Transfer,
) -> S3Result<GetObjectOutput> {
    check_part(input.part_number)?;
    let conditions = ReadConditions {
        if_match: input.if_match,
        if_none_match: input.if_none_match,
        if_modified_since: input.if_modified_since,
        if_unmodified_since: input.if_unmodified_since,
    };
    conditions.check(&object)?;
    let range = input.range.filter(|_| is_unchanged(if_range.as_ref(), &object));
    let (range, content_range) = part(&object, range)?;
    let shows_checksum = input.checksum_mode.is_some() && content_range.is_none();
    let reservation = if object.data.bytes > MAX_SMALL_TRANSFER_BYTES as u64 {
        Some(transfer.download(object.data.bytes).await.map_err(overloaded)?)
    } else {
        None
    };
    let body = send(blobs, &object, range.clone(), reservation).await?;
    let properties = &object.properties;
    let or = |asked: Option<String>, name: &str| asked.or_else(|| header(properties, name));
    let output = GetObjectOutput {
        accept_ranges: Some("bytes".to_owned()),
        cache_control: or(input.response_cache_control, "cache-control"),
        content_disposition: or(input.response_content_disposition, "content-disposition"),
        content_encoding: or(input.response_content_encoding, "content-encoding"),
        content_language: or(input.response_content_language, "content-language"),
        content_type: or(input.response_content_type, "content-type"),
        content_length: Some((range.end - range.start) as i64),
        content_range,
        e_tag: etag(&object.etag),
        expires: input.response_expires.or_else(|| expires(properties)),
        last_modified: Some(time(object.modified_ms)),
        metadata: Some(properties.metadata.clone().into_iter().collect()),
        tag_count: Some(object.controls.tags.len() as i32).filter(|count| *count > 0),
        body: Some(body),
        ..Default::default()
    };
    let output = with_version!(output, &object);
    Ok(if shows_checksum { with_checksum!(output, &object) } else { output })
}

pub(crate) async fn head(
    object: ObjectRow,
    blobs: &Blobs,
    input: HeadObjectInput,
) -> S3Result<HeadObjectOutput> {
    check_part(input.part_number)?;
    if !lost(blobs, object.blob().as_slice()).await?.is_empty() {
        // A client that asks before it uploads then sends the object again.
        return Err(s3_error!(NoSuchKey, "the object's contents are lost"));
    }
    let conditions = ReadConditions {
        if_match: input.if_match,
        if_none_match: input.if_none_match,
        if_modified_since: input.if_modified_since,
        if_unmodified_since: input.if_unmodified_since,
    };
    conditions.check(&object)?;
    let (range, content_range) = part(&object, input.range)?;
    let shows_checksum = input.checksum_mode.is_some() && content_range.is_none();
    let properties = &object.properties;
    let output = HeadObjectOutput {
        accept_ranges: Some("bytes".to_owned()),
        cache_control: header(properties, "cache-control"),
        content_disposition: header(properties, "content-disposition"),
        content_encoding: header(properties, "content-encoding"),
        content_language: header(properties, "content-language"),
        content_type: header(properties, "content-type"),
        content_length: Some((range.end - range.start) as i64),
        content_range,
        e_tag: etag(&object.etag),
        expires: expires(properties),
        last_modified: Some(time(object.modified_ms)),
        metadata: Some(properties.metadata.clone().into_iter().collect()),
        ..Default::default()
    };
    let output = with_version!(output, &object);
    Ok(if shows_checksum { with_checksum!(output, &object) } else { output })
}

/// The bucket, the name and the version that a copy reads.
pub(crate) fn source(source: &CopySource) -> S3Result<(&str, &str, Option<&str>)> {
    match source {
        CopySource::Bucket { bucket, key, version_id } => Ok((bucket, key, version_id.as_deref())),
        CopySource::AccessPoint { .. } | CopySource::Outpost { .. } => {
            Err(s3_error!(NotImplemented, "there are no access points"))
        }
    }
}

/// Copies an object. It gets the ACL and the lock of the request, and never those of its source.
pub(crate) async fn copy(
    catalog: &Catalog,
    input: &CopyObjectInput,
    controls: &Controls,
) -> S3Result<CopyObjectOutput> {
    let conditions = &ReadConditions {
        if_match: input.copy_source_if_match.clone(),
        if_none_match: input.copy_source_if_none_match.clone(),
        if_modified_since: input.copy_source_if_modified_since.clone(),
        if_unmodified_since: input.copy_source_if_unmodified_since.clone(),
    };
    let (bucket, name, id) = source(&input.copy_source)?;
    let replaces = |directive: Option<&str>| {
        directive.is_some_and(|it| it.eq_ignore_ascii_case(MetadataDirective::REPLACE))
    };
    let has_properties = replaces(input.metadata_directive.as_ref().map(MetadataDirective::as_str));
    let has_tags = replaces(input.tagging_directive.as_ref().map(TaggingDirective::as_str));
    if !has_properties && (bucket, name, id) == (&*input.bucket, &*input.key, None) {
        return Err(s3_error!(InvalidRequest, "a copy onto itself must replace the metadata"));
    }
    // The transaction reads the source too: only while that row exists is its blob sure to be kept.
    let copy = |txn: aspen_table::Txn| async move {
        let (mut object, _) = catalog.history(txn.clone(), bucket, name).await?.object(id).await?;
        conditions.check_source(&object)?;
        let source = std::mem::replace(&mut object.controls, controls.clone());
        if !has_tags {
            object.controls.tags = source.tags;
        }
        if has_properties {
            object.properties = properties!(input);
        }
        object.modified_ms = catalog.now_ms();
        let copy_source_version_id = object.version.header();
        let copy_object_result = Some(CopyObjectResult {
            e_tag: etag(&object.etag),
            last_modified: Some(time(object.modified_ms)),
            ..Default::default()
        });
        let target = catalog.history(txn, &input.bucket, &input.key).await?;
        let version_id = target.push(Some(object), &WriteConditions::default()).await?.header();
        Ok(CopyObjectOutput {
            copy_object_result,
            copy_source_version_id,
            version_id,
            ..Default::default()
        })
    };
    catalog.transact(copy).await
}

pub(crate) fn limit(asked: Option<i32>) -> S3Result<i32> {
    match asked.unwrap_or(MAX_LISTED) {
        count if count < 0 => Err(s3_error!(InvalidArgument, "max-keys is negative")),
        count => Ok(count.min(MAX_LISTED)),
    }
}

async fn lost(blobs: &Blobs, all: &[BlobHash]) -> S3Result<Vec<BlobHash>> {
    if all.is_empty() {
        return Ok(Vec::new());
    }
    let unsure = |error| s3_error!(ServiceUnavailable, "cannot check the contents now: {error}");
    blobs.lost(all).await.map_err(unsure)
}

/// The objects of a page. An object without contents stays in the list, or a client that mirrors the bucket
/// would delete the last copy. It gets an ETag that no file has.
async fn contents(
    blobs: &Blobs,
    page: &Page<ObjectRow>,
    encoding: &Encoding,
) -> S3Result<Vec<Object>> {
    let hashes: Vec<BlobHash> = page.rows.iter().filter_map(|row| row.value.blob()).collect();
    let lost = lost(blobs, &hashes).await?;
    let is_lost = |object: &ObjectRow| object.blob().is_some_and(|blob| lost.contains(&blob));
    let objects = page.rows.iter().map(|row| Object {
        key: Some(encoding.name(name_of(&row.key))),
        size: Some(row.value.data.bytes as i64),
        e_tag: etag(if is_lost(&row.value) { LOST_ETAG } else { &row.value.etag }),
        last_modified: Some(time(row.value.modified_ms)),
        storage_class: Some(ObjectStorageClass::from_static(ObjectStorageClass::STANDARD)),
        ..Default::default()
    });
    Ok(objects.collect())
}

pub(crate) async fn list_v2(
    catalog: &Catalog,
    blobs: &Blobs,
    input: ListObjectsV2Input,
) -> S3Result<ListObjectsV2Output> {
    catalog.ensure_bucket(&input.bucket).await?;
    let max = limit(input.max_keys)?;
    let bad = || s3_error!(InvalidArgument, "invalid continuation token");
    let token = input.continuation_token.as_ref().map(|token| {
        let bytes = BASE64URL_NOPAD.decode(token.as_bytes()).map_err(|_| bad())?;
        String::from_utf8(bytes).map_err(|_| bad())
    });
    let token = token.transpose()?.filter(|name| !name.is_empty());
    let query = Query {
        bucket: &input.bucket,
        prefix: input.prefix.as_deref().unwrap_or_default(),
        delimiter: input.delimiter.as_deref(),
        after: token.as_deref().or(input.start_after.as_deref()),
        limit: max as usize,
        revision: None,
    };
    let page = catalog.list(OBJECTS, &query).await?;
    let encoding = Encoding::new(input.encoding_type.as_ref());
    Ok(ListObjectsV2Output {
        key_count: Some((page.rows.len() + page.shared.len()) as i32),
        contents: Some(contents(blobs, &page, &encoding).await?),
        common_prefixes: Some(encoding.shared(&page.shared)),
        is_truncated: Some(page.next.is_some()),
        next_continuation_token: page.next.map(|next| BASE64URL_NOPAD.encode(next.as_bytes())),
        max_keys: Some(max),
        prefix: input.prefix.map(|prefix| encoding.name(&prefix)),
        delimiter: input.delimiter.filter(|text| !text.is_empty()).map(|text| encoding.name(&text)),
        start_after: input.start_after.map(|start| encoding.name(&start)),
        continuation_token: input.continuation_token,
        encoding_type: input.encoding_type,
        name: Some(input.bucket),
        ..Default::default()
    })
}

pub(crate) async fn list(
    catalog: &Catalog,
    blobs: &Blobs,
    input: ListObjectsInput,
) -> S3Result<ListObjectsOutput> {
    catalog.ensure_bucket(&input.bucket).await?;
    let max = limit(input.max_keys)?;
    let query = Query {
        bucket: &input.bucket,
        prefix: input.prefix.as_deref().unwrap_or_default(),
        delimiter: input.delimiter.as_deref(),
        after: input.marker.as_deref().filter(|marker| !marker.is_empty()),
        limit: max as usize,
        revision: None,
    };
    let page = catalog.list(OBJECTS, &query).await?;
    let encoding = Encoding::new(input.encoding_type.as_ref());
    Ok(ListObjectsOutput {
        contents: Some(contents(blobs, &page, &encoding).await?),
        common_prefixes: Some(encoding.shared(&page.shared)),
        is_truncated: Some(page.next.is_some()),
        next_marker: page.next.map(|next| encoding.name(&next)),
        max_keys: Some(max),
        prefix: input.prefix.map(|prefix| encoding.name(&prefix)),
        delimiter: input.delimiter.filter(|text| !text.is_empty()).map(|text| encoding.name(&text)),
        marker: input.marker.map(|marker| encoding.name(&marker)),
        encoding_type: input.encoding_type,
        name: Some(input.bucket),
        ..Default::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_has_no_encoding_of_its_request() {
        let encoding = |text| encoding(Some(text)).unwrap_or_default();
        assert_eq!(encoding("aws-chunked"), "");
        assert_eq!(encoding("gzip, AWS-chunked"), "gzip");
        assert_eq!(encoding("aws-chunked,br,gzip"), "br,gzip");
    }
}
