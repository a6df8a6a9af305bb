//! The rows that hold S3 buckets, objects, versions, uploads and access keys.

use std::collections::BTreeMap;

use aspen_api::Scope;
use aspen_api::codec::Wire;
use aspen_auth::s3::{BLOB_NAME, S3Key};
use aspen_table::{AnyTable, Column, Hex, Table};
use bytes::Bytes;
use net_blobs::{BlobHash, Part};
use s3s::{S3Result, s3_error};
use serde::{Deserialize, Serialize};

use crate::controls::{Controls, DefaultRetention, Tags};
use crate::history::VersionId;
use crate::listing::name_of;
use crate::policy::Policy;
use crate::row_codec::{decode, encode};
use crate::settings::Block;

/// A bucket, and a name in it.
pub(crate) type Path = (String, String);

pub(crate) const BUCKETS: Table<String, BucketRow> =
    Table::<String, BucketRow>::json("s3_buckets", "_system:s3:b:{}")
        .readers(Scope::Buckets, |name, _| name)
        .key_columns(1)
        .columns(&[
            Column::text("name", |name, _| name.clone()),
            Column::date("created_ms", |_, row| Some(row.created_ms)),
            Column::text("versioning", |_, row| row.versioning.name().unwrap_or("Off").to_owned()),
            Column::flag("has_object_lock", |_, row| row.has_object_lock),
            Column::flag("is_public", |name, row| {
                Policy::of(name, row).is_ok_and(|it| it.is_public())
            }),
        ]);
/// The latest version of each object, unless that is a delete marker.
pub(crate) const OBJECTS: Table<Path, ObjectRow> =
    Table::<Path, ObjectRow>::with_codec("s3_objects", "_system:s3:o:{}/{}", encode, decode)
        .blobs(BLOB_NAME, |row| row.blob().iter().map(|blob| blob.0).collect())
        .known_as("object")
        .readers(Scope::Buckets, |(bucket, _), _| bucket)
        .key_columns(2)
        .columns(&[
            Column::text("bucket", |(bucket, _), _| bucket.clone()),
            Column::text("key", |(_, key), _| key.clone()),
            Column::number("bytes", |_, row| row.data.bytes),
            Column::text("etag", |_, row| row.etag.clone()),
            Column::date("modified_ms", |_, row| Some(row.modified_ms)),
            Column::flag("has_public_acl", |_, row| row.controls.is_public),
        ]);
/// Delete markers and older versions. `history.rs` explains their names.
pub(crate) const VERSIONS: Table<Path, VersionRow> =
    Table::<Path, VersionRow>::with_codec("s3_versions", "_system:s3:v:{}/{}", encode, decode)
        .blobs(BLOB_NAME, |row| {
            row.object.iter().filter_map(|object| Some(object.blob()?.0)).collect()
        })
        .known_as("old version of the object")
        .named_by(|path| format!("{}/{}", path.0, name_of(&path)))
        .readers(Scope::Buckets, |(bucket, _), _| bucket)
        .key_columns(1)
        .columns(&[
            Column::text("bucket", |(bucket, _), _| bucket.clone()),
            Column::text("key", |path, _| name_of(path).to_owned()),
            Column::text("version_id", |_, row| row.id.shown().to_owned()),
            Column::flag("is_delete_marker", |_, row| row.object.is_none()),
            Column::number("bytes", |_, row| row.object.as_ref().map_or(0, |it| it.data.bytes)),
            Column::date("modified_ms", |_, row| Some(row.modified_ms)),
            Column::date("replaced_ms", |_, row| row.replaced_ms),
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
pub(crate) const TABLES: [&dyn AnyTable; 6] =
    [&BUCKETS, &OBJECTS, &VERSIONS, &UPLOADS, &PARTS, &KEYS];

/// Maximum size in bytes of an object's key, as S3 has it.
const MAX_OBJECT_NAME_BYTES: usize = 1_024;

/// A bucket.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct BucketRow {
    pub(crate) created_ms: u64,
    pub(crate) versioning: Versioning,
    pub(crate) has_object_lock: bool,
    pub(crate) default_retention: Option<DefaultRetention>,
    /// JSON, as the client has sent it.
    pub(crate) policy: Option<String>,
    /// Whether it has the ACL `public-read`. As at Amazon, that opens its list, and not its objects.
    pub(crate) is_listed: bool,
    pub(crate) block: Option<Block>,
    /// XML of a `CORSConfiguration`.
    pub(crate) cors: Option<String>,
    /// XML of a `LifecycleConfiguration`.
    pub(crate) lifecycle: Option<String>,
    pub(crate) tags: Tags,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Versioning {
    #[default]
    Off,
    Enabled,
    /// Older versions stay, and each write replaces the version `null`.
    Suspended,
}

impl Versioning {
    /// The status in S3.
    pub(crate) fn name(self) -> Option<&'static str> {
        match self {
            Self::Off => None,
            Self::Enabled => Some("Enabled"),
            Self::Suspended => Some("Suspended"),
        }
    }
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
    /// The hash and the size of its contents.
    pub(crate) data: Part,
    /// The contents, if they are in the row instead of a blob. `row_codec.rs` stores them.
    #[serde(skip)]
    pub(crate) inline: Option<Bytes>,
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
    #[serde(default, skip_serializing_if = "VersionId::is_default")]
    pub(crate) version: VersionId,
    #[serde(default, skip_serializing_if = "Controls::is_default")]
    pub(crate) controls: Controls,
}

impl ObjectRow {
    /// The blob with its contents, unless they are inline.
    pub(crate) fn blob(&self) -> Option<BlobHash> {
        self.inline.is_none().then_some(self.data.hash)
    }
}

/// A version of an object, or a delete marker.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct VersionRow {
    pub(crate) id: VersionId,
    pub(crate) modified_ms: u64,
    /// When a newer version came. `None` for the latest version.
    pub(crate) replaced_ms: Option<u64>,
    /// `None` for a delete marker.
    pub(crate) object: Option<ObjectRow>,
}

impl VersionRow {
    /// An object as the latest version.
    pub(crate) fn of(object: ObjectRow) -> Self {
        let id = object.version.clone();
        Self { id, modified_ms: object.modified_ms, replaced_ms: None, object: Some(object) }
    }
}

/// An upload in parts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct UploadRow {
    pub(crate) created_ms: u64,
    pub(crate) properties: Properties,
    #[serde(default)]
    pub(crate) controls: Controls,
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
