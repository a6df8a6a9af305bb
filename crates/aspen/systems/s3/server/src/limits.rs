//! Limits of the S3 API.

use core::time::Duration;

/// Maximum size in bytes of an XML document, such as a list of 1,000 objects to delete. The server reads it
/// into memory once the signature is checked.
pub const MAX_S3_DOCUMENT_BYTES: usize = 4 << 20;
/// Maximum size in bytes of an object whose contents are stored in its row. Every member stores such a row, and
/// a list of 1,000 objects reads up to 2 MiB more.
pub const MAX_INLINE_OBJECT_BYTES: usize = 2 << 10;
/// Time for joining the parts of an upload, after which the answer begins. An error is then part of the answer,
/// which some clients overlook.
pub const S3_JOIN_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum validity of a presigned URL, in seconds. The same as at Amazon.
pub const MAX_S3_LINK_SECONDS: u64 = 7 * 24 * 3_600;
/// Maximum number of seconds by which the date of a signature may differ from the cluster's time. The same as
/// at Amazon.
pub const MAX_S3_SKEW_SECONDS: u64 = 15 * 60;
/// Maximum memory of all uploads and downloads, in MiB, unless `--s3-memory-mib` sets it.
pub const DEFAULT_S3_MEMORY_MIB: u32 = 384;
/// Maximum number of access keys of a name that is no administrator. Each is a row outside all quotas.
pub const MAX_OWN_S3_KEYS: usize = 20;
/// Maximum size in bytes of a bucket's policy, CORS rules or lifecycle rules. Each write reads all three.
pub const MAX_BUCKET_SETTING_BYTES: usize = 32 << 10;
/// Maximum number of tags of an object. The same as at Amazon.
pub const MAX_OBJECT_TAGS: usize = 10;
/// Maximum number of tags of a bucket. The same as at Amazon.
pub const MAX_BUCKET_TAGS: usize = 50;
/// Maximum size in bytes of the names and values of a form's fields, without its file.
pub const MAX_FORM_FIELDS_BYTES: usize = 20 << 10;
/// Bytes of a form after which the server stops reading, unless it has found a valid signature.
pub const MAX_FORM_START_BYTES: usize = 256 << 10;
/// Milliseconds without a new part after which an unfinished upload is removed.
pub const UPLOAD_EXPIRY_MS: u64 = 7 * 86_400_000;
/// Number of expired objects that the leader removes at the same time.
pub const EXPIRED_AT_ONCE: usize = 16;
/// Time for which the audit keeps a change of a bucket's settings.
pub const S3_AUDIT_LIFE: Duration = Duration::from_secs(400 * 86_400);
