//! The rows that hold S3 buckets, objects, uploads and access keys.

use std::collections::BTreeMap;

use aspen_api::Scope;
use aspen_api::codec::Wire;
use aspen_auth::s3::{BLOB_NAME, S3Key};
use aspen_table::{AnyTable, Column, Hex, Table};
use net_blobs::Part;
use s3s::{S3Result, s3_error};
use serde::{Deserialize, Serialize};

/// A bucket, and a name in it.
pub(crate) type Path = (String, String);

pub(crate) const BUCKETS: Table<String, BucketRow> =
    Table::<String, BucketRow>::json("s3_buckets", "_system:s3:b:{}")
        .readers(Scope::Buckets, |name, _| name)
        .key_columns(1)
        .columns(&[
            Column::text("name", |name, _| name.clone()),
            Column::date("created_ms", |_, row| Some(row.created_ms)),
        ]);
pub(crate) const OBJECTS: Table<Path, ObjectRow> =
    Table::<Path, ObjectRow>::json("s3_objects", "_system:s3:o:{}/{}")
        .blobs(BLOB_NAME, |row| vec![row.data.hash.0])
        .known_as("object")
        .readers(Scope::Buckets, |(bucket, _), _| bucket)
        .key_columns(2)
        .columns(&[
            Column::text("bucket", |(bucket, _), _| bucket.clone()),
            Column::text("key", |(_, key), _| key.clone()),
            Column::number("bytes", |_, row| row.data.bytes),
            Column::text("etag", |_, row| row.etag.clone()),
            Column::date("modified_ms", |_, row| Some(row.modified_ms)),
        ]);
/// Uploads in parts. The name is that of the object, a byte 0, and the id of the upload.
pub(crate) const UPLOADS: Table<Path, UploadRow> =
    Table::<Path, UploadRow>::json("s3_uploads", "_system:s3:u:{}/{}").key_columns(1).columns(&[
        Column::text("bucket", |(bucket, _), _| bucket.clone()),
        Column::optional_text("key", |(_, name), _| Some(name.rsplit_once('\0')?.0.into())),
        Column::date("created_ms", |_, row| Some(row.created_ms)),
    ]);
/// Parts, by the id of their upload and their number.
pub(crate) const PARTS: Table<(String, Hex), PartRow> =
    Table::<_, PartRow>::json("s3_parts", "_system:s3:p:{}/{}")
        .blobs(BLOB_NAME, |row| vec![row.data.hash.0]);
/// Access keys. A key with unknown fields is refused: they may restrict it.
pub(crate) const KEYS: Table<String, S3Key> = Table::<String, S3Key>::with_codec(
    "s3_keys",
    "_system:s3:key:{}",
    |key| key.check().map(|()| key.to_bytes()).map_err(|error| error.to_string()),
    |bytes| S3Key::from_bytes(bytes).map_err(|error| error.to_string()),
)
.credentials("S3 access key", |id, key| (format!("{id} {}", key.name), key.lineage))
.key_columns(1)
.columns(&[
    Column::text("access_key_id", |id, _| id.clone()),
    Column::text("name", |_, key| key.name.clone()),
    Column::date("created_ms", |_, key| Some(key.created_ms)),
]);
pub(crate) const TABLES: [&dyn AnyTable; 5] = [&BUCKETS, &OBJECTS, &UPLOADS, &PARTS, &KEYS];

/// Maximum size in bytes of an object's key, as S3 has it.
const MAX_OBJECT_NAME_BYTES: usize = 1_024;

/// A bucket.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct BucketRow {
    pub(crate) created_ms: u64,
}

/// What a client says of an object beside its bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Properties {
    /// The object's Cache-Control, Content-Disposition, Content-Encoding, Content-Language, Content-Type and
    /// Expires headers, with names in lower case.
    pub(crate) headers: BTreeMap<String, String>,
    /// `x-amz-meta-*`, without that.
    pub(crate) metadata: BTreeMap<String, String>,
}

/// An object.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ObjectRow {
    /// Its bytes.
    pub(crate) data: Part,
    /// Without quotes.
    pub(crate) etag: String,
    pub(crate) modified_ms: u64,
    pub(crate) properties: Properties,
    /// Parts that it was sent in, or 0.
    #[serde(default)]
    pub(crate) parts: usize,
    /// The header and the value of a checksum of all bytes, if the client has sent one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) checksum: Option<(String, String)>,
}

/// An upload in parts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct UploadRow {
    pub(crate) created_ms: u64,
    pub(crate) properties: Properties,
}

/// A part of an upload.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PartRow {
    pub(crate) data: Part,
    /// The MD5 of its bytes, in hexadecimal digits.
    pub(crate) etag: String,
    pub(crate) modified_ms: u64,
}

pub(crate) fn object_key(bucket: &str, name: &str) -> S3Result<Path> {
    // XML cannot hold these characters, so one such key would break each list of its bucket.
    let is_foreign = |c| (c < ' ' && !"\t\n\r".contains(c)) || "\u{fffe}\u{ffff}".contains(c);
    if name.contains(is_foreign) {
        return Err(s3_error!(InvalidArgument, "a key has no control characters"));
    }
    match name.len() {
        0..=MAX_OBJECT_NAME_BYTES => Ok((bucket.to_owned(), name.to_owned())),
        _ => Err(s3_error!(KeyTooLongError, "a key has {MAX_OBJECT_NAME_BYTES} bytes at most")),
    }
}

pub(crate) fn upload_key(bucket: &str, name: &str, upload: &str) -> S3Result<Path> {
    object_key(bucket, name).map(|(bucket, name)| (bucket, format!("{name}\0{upload}")))
}

/// The id of an upload, from the name in its key.
pub(crate) fn upload_id(name: &str) -> &str {
    name.rsplit_once('\0').map_or("", |(_, id)| id)
}
