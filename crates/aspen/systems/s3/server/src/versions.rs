//! Lists the versions of objects, and deletes objects and versions.
//!
//! Invariant: a client that deletes each page of a list before it asks for the next one still sees all
//! versions.

use s3s::dto::{
    self, DeleteMarkerEntry, DeleteObjectsInput, DeleteObjectsOutput, DeletedObject, ETagCondition,
    ListObjectVersionsInput, ListObjectVersionsOutput, ObjectIdentifier, ObjectVersion,
    ObjectVersionStorageClass,
};
use s3s::xml::{SerResult, SerializeContent, Serializer};
use s3s::{S3Result, s3_error};

use crate::catalog::Catalog;
use crate::conditions::{WriteConditions, time};
use crate::controls::owner;
use crate::history::NULL;
use crate::listing::{Encoding, Query, name_of};
use crate::objects::{etag, limit};
use crate::rows::{OBJECTS, VERSIONS, VersionRow, Versioning};

/// Maximum number of objects that one request removes, by the protocol.
const MAX_DELETED: usize = 1_000;

/// The body of a list of versions. `s3s` would write all delete markers first, but clients such as `mc` take
/// the entries of a name to be neighbours.
#[derive(Clone)]
pub(crate) struct Document(pub(crate) Vec<u8>);

/// What the key of a request may delete, beyond the latest objects.
pub(crate) struct Deleter {
    /// The rows within the key's quota, for new delete markers.
    pub(crate) catalog: Catalog,
    /// Only a manager of the bucket destroys history. So versions undo all that a narrower key has done.
    pub(crate) is_manager: bool,
    pub(crate) asks_to_bypass: bool,
}

/// A name with one of its versions, or a prefix that names share.
type Entry = (String, Option<VersionRow>);

/// The first entries of both tables in their order, and whether there are more.
pub(crate) async fn entries(
    catalog: &Catalog,
    input: &ListObjectVersionsInput,
    limit: usize,
) -> S3Result<(Vec<Entry>, bool)> {
    let name = input.key_marker.as_deref().filter(|name| !name.is_empty());
    let id = input.version_id_marker.as_deref().filter(|id| !id.is_empty() && *id != NULL);
    let after = name.map(|name| format!("{name}\0{}", id.unwrap_or("\u{7f}")));
    let mut query = Query {
        bucket: &input.bucket,
        prefix: input.prefix.as_deref().unwrap_or_default(),
        delimiter: input.delimiter.as_deref(),
        after: after.as_deref(),
        limit,
        revision: None,
    };
    let objects = catalog.list(OBJECTS, &query).await?;
    // A write moves a version from one table to the other.
    query.revision = objects.revision;
    let versions = catalog.list(VERSIONS, &query).await?;
    let has_more = objects.next.is_some() || versions.next.is_some();
    let mut all: Vec<Entry> =
        objects.shared.into_iter().chain(versions.shared).map(|name| (name, None)).collect();
    all.extend(objects.rows.into_iter().map(|row| (row.key.1, Some(VersionRow::of(row.value)))));
    all.extend(
        versions.rows.into_iter().map(|row| (name_of(&row.key).to_owned(), Some(row.value))),
    );
    // If the versions of the last page were deleted, an unlisted one has become the latest. Its row is then
    // before the marker.
    if let Some((name, id)) = name.zip(id).filter(|(name, _)| name.starts_with(query.prefix)) {
        let read =
            |txn| async move { catalog.history(txn, &input.bucket, name).await?.latest().await };
        let latest = catalog.transact(read).await?.filter(|latest| latest.id.0.as_str() > id);
        all.extend(latest.map(|latest| (name.to_owned(), Some(latest))));
    }
    fn order((name, version): &Entry) -> (&str, Option<&str>) {
        (name, version.as_ref().map(|version| &*version.id.0))
    }
    all.sort_by(|one, other| order(one).cmp(&order(other)));
    all.dedup_by(|one, other| order(one) == order(other));
    let has_more = limit > 0 && (has_more || all.len() > limit);
    all.truncate(limit);
    Ok((all, has_more))
}

pub(crate) async fn list(catalog: &Catalog, input: ListObjectVersionsInput) -> S3Result<Document> {
    catalog.ensure_bucket(&input.bucket).await?;
    let max = limit(input.max_keys)?;
    let (entries, has_more) = entries(catalog, &input, max as usize).await?;
    let encoding = Encoding::new(input.encoding_type.as_ref());
    let last = entries.last().filter(|_| has_more);
    let output = ListObjectVersionsOutput {
        is_truncated: Some(has_more),
        next_key_marker: last.map(|(name, _)| encoding.name(name)),
        // The stored id, since `null` does not tell where a version is.
        next_version_id_marker: last.and_then(|(_, version)| Some(version.as_ref()?.id.0.clone())),
        max_keys: Some(max),
        prefix: input.prefix.map(|prefix| encoding.name(&prefix)),
        delimiter: input.delimiter.map(|delimiter| encoding.name(&delimiter)),
        key_marker: input.key_marker.map(|marker| encoding.name(&marker)),
        version_id_marker: input.version_id_marker,
        encoding_type: input.encoding_type,
        name: Some(input.bucket),
        ..Default::default()
    };
    let mut text = Vec::new();
    let mut xml = Serializer::new(&mut text);
    let written = xml.decl().and_then(|()| {
        xml.element_with_ns(
            "ListVersionsResult",
            "http://s3.amazonaws.com/doc/2006-03-01/",
            |xml| {
                output.serialize_content(xml)?;
                entries.into_iter().try_for_each(|(name, version)| match version {
                    Some(version) => write(xml, encoding.name(&name), version),
                    None => xml.flattened_list("CommonPrefixes", &encoding.shared(&[name])),
                })
            },
        )
    });
    written.map_err(|error| s3_error!(InternalError, "{error}"))?;
    Ok(Document(text))
}

fn write(xml: &mut Serializer<&mut Vec<u8>>, key: String, version: VersionRow) -> SerResult {
    let entry = DeleteMarkerEntry {
        is_latest: Some(version.replaced_ms.is_none()),
        key: Some(key),
        last_modified: Some(time(version.modified_ms)),
        owner: owner(),
        version_id: Some(version.id.shown().to_owned()),
    };
    let Some(object) = version.object else {
        return xml.content("DeleteMarker", &entry);
    };
    let class = ObjectVersionStorageClass::from_static(ObjectVersionStorageClass::STANDARD);
    xml.content(
        "Version",
        &ObjectVersion {
            e_tag: etag(&object.etag),
            is_latest: entry.is_latest,
            key: entry.key,
            last_modified: entry.last_modified,
            owner: entry.owner,
            size: Some(object.data.bytes as i64),
            storage_class: Some(class),
            version_id: entry.version_id,
            ..Default::default()
        },
    )
}

/// Deletes an object, or removes one of its versions for good. A missing object or version is no error.
pub(crate) async fn delete(
    catalog: &Catalog,
    (bucket, name, id): (&str, &str, Option<&str>),
    if_match: Option<ETagCondition>,
    deleter: &Deleter,
) -> S3Result<DeletedObject> {
    let conditions = &WriteConditions::new(if_match, None)?;
    let marker = match id {
        None => deleter.catalog.put_object(bucket, name, None, conditions).await?.header(),
        Some(id) => {
            let remove = |txn| async move {
                let history = catalog.history(txn, bucket, name).await?;
                let Some(version) = history.find(id).await? else { return Ok(None) };
                conditions.check(version.object.as_ref())?;
                let has_history = history.bucket.versioning != Versioning::Off;
                if has_history && version.object.is_some() && !deleter.is_manager {
                    return Err(s3_error!(
                        AccessDenied,
                        "only a key with full:{bucket}/ removes versions"
                    ));
                }
                history.remove(&version, deleter.is_manager && deleter.asks_to_bypass).await?;
                Ok(version.object.is_none().then(|| id.to_owned()))
            };
            catalog.transact(remove).await?
        }
    };
    Ok(DeletedObject {
        delete_marker: marker.is_some().then_some(true),
        delete_marker_version_id: marker,
        key: Some(name.to_owned()),
        version_id: id.map(str::to_owned),
    })
}

pub(crate) async fn delete_many(
    catalog: &Catalog,
    input: DeleteObjectsInput,
    deleter: &Deleter,
) -> S3Result<DeleteObjectsOutput> {
    let DeleteObjectsInput { bucket, delete: list, .. } = input;
    if list.objects.len() > MAX_DELETED {
        return Err(s3_error!(MalformedXML, "a request deletes {MAX_DELETED} objects at most"));
    }
    catalog.ensure_bucket(&bucket).await?;
    let mut output = DeleteObjectsOutput::default();
    for ObjectIdentifier { key, e_tag, last_modified_time, size, version_id } in list.objects {
        let result = if last_modified_time.is_some() || size.is_some() {
            Err(s3_error!(NotImplemented, "the only condition of a deletion is an ETag"))
        } else {
            let version = (&*bucket, &*key, version_id.as_deref());
            delete(catalog, version, e_tag.map(ETagCondition::ETag), deleter).await
        };
        match result {
            Ok(_) if list.quiet == Some(true) => {}
            Ok(deleted) => output.deleted.get_or_insert_default().push(deleted),
            Err(error) => output.errors.get_or_insert_default().push(dto::Error {
                code: Some(error.code().as_str().to_owned()),
                key: Some(key),
                message: error.message().map(str::to_owned),
                version_id,
            }),
        }
    }
    Ok(output)
}
