//! The supported S3 operations, and the options that each one accepts.
//!
//! Invariant: a request with an option that is not in these tables fails. No option is ignored, so that no
//! client relies on a lock, a version or a condition that does not exist.

use aspen_api::Action;
use aspen_api::kv::Consistency;
use aspen_identity::settings::SETTINGS;
use aspen_table::Only;
use s3s::{S3Result, s3_error};

use crate::catalog::{Catalog, failed};
use crate::options::Options;

/// An operation of S3 that the server offers.
pub(crate) struct Operation {
    name: &'static str,
    pub(crate) action: Action,
    /// Query parameters and headers, in addition to [`HARMLESS`].
    options: &'static [&'static [&'static str]],
}

const fn of(
    name: &'static str,
    action: Action,
    options: &'static [&'static [&'static str]],
) -> Operation {
    Operation { name, action, options }
}

/// Options that change nothing but how a request is signed and checked. They may be there without being signed.
const HARMLESS: &[&str] = &[
    "AWSAccessKeyId",
    "Expires",
    "Signature",
    "x-amz-algorithm",
    "x-amz-api-version",
    "x-amz-cf-id",
    "x-amz-checksum-algorithm",
    "x-amz-checksum-crc32",
    "x-amz-checksum-crc32c",
    "x-amz-checksum-crc64nvme",
    "x-amz-checksum-mode",
    "x-amz-checksum-sha1",
    "x-amz-checksum-sha256",
    "x-amz-checksum-type",
    "x-amz-content-sha256",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-decoded-content-length",
    "x-amz-expires",
    "x-amz-request-payer",
    "x-amz-sdk-*",
    "x-amz-security-token",
    "x-amz-signature",
    "x-amz-signedheaders",
    "x-amz-te",
    "x-amz-trailer",
    "x-amz-user-agent",
    "x-id",
];

/// What a client says of an object beside its bytes.
const PROPERTIES: &[&str] = &[
    "x-amz-acl",
    "x-amz-meta-*",
    "x-amz-object-lock-legal-hold",
    "x-amz-object-lock-mode",
    "x-amz-object-lock-retain-until-date",
    ENCRYPTION,
    "x-amz-storage-class",
    "x-amz-tagging",
];
/// Asks for encryption on disk. [`ensure_encrypted`] checks that the cluster has it.
const ENCRYPTION: &str = "x-amz-server-side-encryption";
const BYPASS: &str = "x-amz-bypass-governance-retention";
/// Whether a copy keeps the properties of its source. s3fs also sends `REPLACE` with uploads.
const DIRECTIVE: &str = "x-amz-metadata-directive";
const TAGS: &[&str] = &["if-match", "if-none-match"];
const PART: &[&str] = &["partNumber", "uploadId"];
/// The only optional attribute is the state of a restore from an archive, which no object has.
const LIST: &[&str] = &["delimiter", "encoding-type", "prefix", "x-amz-optional-object-attributes"];
const READ: &[&str] = &[
    "partNumber",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
    "versionId",
];
const SOURCE: &[&str] = &[
    "x-amz-copy-source",
    "x-amz-copy-source-if-match",
    "x-amz-copy-source-if-modified-since",
    "x-amz-copy-source-if-none-match",
    "x-amz-copy-source-if-unmodified-since",
];

/// All operations.
const OPERATIONS: &[Operation] = &[
    of("AbortMultipartUpload", Action::Write, &[&["uploadId"]]),
    of("CompleteMultipartUpload", Action::Write, &[&["uploadId", "x-amz-mp-object-size"], TAGS]),
    of("CopyObject", Action::Write, &[PROPERTIES, SOURCE, &[DIRECTIVE, "x-amz-tagging-directive"]]),
    of(
        "CreateBucket",
        Action::Write,
        &[&["x-amz-acl", "x-amz-bucket-object-lock-enabled", "x-amz-object-ownership"]],
    ),
    of("CreateMultipartUpload", Action::Write, &[PROPERTIES, &["uploads", DIRECTIVE]]),
    of("DeleteBucket", Action::Delete, &[]),
    of("DeleteBucketCors", Action::Write, &[&["cors"]]),
    of("DeleteBucketLifecycle", Action::Write, &[&["lifecycle"]]),
    of("DeleteBucketPolicy", Action::Write, &[&["policy"]]),
    of("DeleteBucketTagging", Action::Write, &[&["tagging"]]),
    of("DeleteObject", Action::Delete, &[&["if-match", "versionId", BYPASS]]),
    of("DeleteObjectTagging", Action::Write, &[&["tagging", "versionId"]]),
    of("DeleteObjects", Action::Delete, &[&["delete", BYPASS]]),
    of("DeletePublicAccessBlock", Action::Write, &[&["publicAccessBlock"]]),
    of("GetBucketAcl", Action::Read, &[&["acl"]]),
    of("GetBucketCors", Action::Read, &[&["cors"]]),
    of("GetBucketEncryption", Action::Read, &[&["encryption"]]),
    of("GetBucketLifecycleConfiguration", Action::Read, &[&["lifecycle"]]),
    of("GetBucketLocation", Action::Read, &[&["location"]]),
    of("GetBucketPolicy", Action::Read, &[&["policy"]]),
    of("GetBucketPolicyStatus", Action::Read, &[&["policyStatus"]]),
    of("GetBucketTagging", Action::Read, &[&["tagging"]]),
    of("GetBucketVersioning", Action::Read, &[&["versioning"]]),
    of("GetObject", Action::Read, &[READ]),
    of("GetObjectAcl", Action::Read, &[&["acl", "versionId"]]),
    of("GetObjectLegalHold", Action::Read, &[&["legal-hold", "versionId"]]),
    of("GetObjectLockConfiguration", Action::Read, &[&["object-lock"]]),
    of("GetObjectRetention", Action::Read, &[&["retention", "versionId"]]),
    of("GetObjectTagging", Action::Read, &[&["tagging", "versionId"]]),
    of("GetPublicAccessBlock", Action::Read, &[&["publicAccessBlock"]]),
    of("HeadBucket", Action::Read, &[]),
    of("HeadObject", Action::Read, &[READ]),
    of("ListBuckets", Action::Read, &[]),
    of(
        "ListMultipartUploads",
        Action::Read,
        &[LIST, &["key-marker", "max-uploads", "upload-id-marker", "uploads"]],
    ),
    of(
        "ListObjectVersions",
        Action::Read,
        &[LIST, &["key-marker", "max-keys", "version-id-marker", "versions"]],
    ),
    of("ListObjects", Action::Read, &[LIST, &["marker", "max-keys"]]),
    of(
        "ListObjectsV2",
        Action::Read,
        // MinIO's client asks for `metadata` and does without it.
        &[
            LIST,
            &[
                "continuation-token",
                "fetch-owner",
                "list-type",
                "max-keys",
                "metadata",
                "start-after",
            ],
        ],
    ),
    of("ListParts", Action::Read, &[&["max-parts", "part-number-marker", "uploadId"]]),
    of("PutBucketAcl", Action::Write, &[&["acl", "x-amz-acl"]]),
    of("PutBucketCors", Action::Write, &[&["cors"]]),
    of("PutBucketEncryption", Action::Write, &[&["encryption"]]),
    of(
        "PutBucketLifecycleConfiguration",
        Action::Write,
        &[&["lifecycle", "x-amz-transition-default-minimum-object-size"]],
    ),
    of("PutBucketPolicy", Action::Write, &[&["policy", "x-amz-confirm-remove-self-bucket-access"]]),
    of("PutBucketTagging", Action::Write, &[&["tagging"]]),
    of("PutBucketVersioning", Action::Write, &[&["versioning"]]),
    of("PutObject", Action::Write, &[PROPERTIES, TAGS, &[DIRECTIVE]]),
    of("PutObjectAcl", Action::Write, &[&["acl", "versionId", "x-amz-acl"]]),
    of("PutObjectLegalHold", Action::Write, &[&["legal-hold", "versionId"]]),
    of(
        "PutObjectLockConfiguration",
        Action::Write,
        &[&["object-lock", "x-amz-bucket-object-lock-token"]],
    ),
    of("PutObjectRetention", Action::Write, &[&["retention", "versionId", BYPASS]]),
    of("PutObjectTagging", Action::Write, &[&["tagging", "versionId"]]),
    of("PutPublicAccessBlock", Action::Write, &[&["publicAccessBlock"]]),
    of("UploadPart", Action::Write, &[PART]),
    of("UploadPartCopy", Action::Write, &[PART, SOURCE, &["x-amz-copy-source-range"]]),
];

/// Options of which some values ask for nothing more than the server does anyway.
const VALUES: [(&str, &[&str]); 6] = [
    (ENCRYPTION, &["AES256"]),
    ("x-amz-metadata-directive", &["copy", "replace"]),
    ("x-amz-object-ownership", &["BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"]),
    // These classes allow less redundancy or speed. The archives also forbid reads.
    (
        "x-amz-storage-class",
        &[
            "standard",
            "standard_ia",
            "onezone_ia",
            "reduced_redundancy",
            "intelligent_tiering",
            "glacier_ir",
        ],
    ),
    ("x-amz-tagging-directive", &["copy", "replace"]),
    (
        "x-amz-trailer",
        &[
            "x-amz-checksum-crc32",
            "x-amz-checksum-crc32c",
            "x-amz-checksum-crc64nvme",
            "x-amz-checksum-sha1",
            "x-amz-checksum-sha256",
        ],
    ),
];

/// Whether a list has a name, or the start of it before a `*`.
fn has(names: &[&str], name: &str) -> bool {
    names.iter().any(|known| match known.strip_suffix('*') {
        Some(start) => name.starts_with(start),
        None => name == *known,
    })
}

/// Whether an option may be there without being signed.
pub(crate) fn is_harmless(name: &str) -> bool {
    has(HARMLESS, name)
}

/// Refuses a request for server-side encryption, unless the members of the cluster encrypt their disks.
pub(crate) async fn ensure_encrypted(catalog: &Catalog, options: &Options<'_>) -> S3Result<()> {
    if !options.all(Action::Write).any(|(name, value)| name == ENCRYPTION && !value.is_empty()) {
        return Ok(());
    }
    ensure_disks_encrypted(catalog).await
}

/// Whether the cluster has the setting `encrypt`.
pub(crate) async fn encrypts_disks(catalog: &Catalog) -> S3Result<bool> {
    let row = SETTINGS.get_with(&catalog.0, &Only, Consistency::Stale).await.map_err(failed)?;
    let mut settings = row.iter().flat_map(|row| &row.value.settings);
    Ok(settings.any(|it| it.name == "encrypt" && it.value == "true"))
}

pub(crate) async fn ensure_disks_encrypted(catalog: &Catalog) -> S3Result<()> {
    if encrypts_disks(catalog).await? {
        return Ok(());
    }
    Err(s3_error!(
        NotImplemented,
        "server-side encryption needs a cluster from `aspen init --encrypt`"
    ))
}

impl Operation {
    pub(crate) fn find(name: &str) -> S3Result<&'static Self> {
        let found = OPERATIONS.iter().find(|operation| operation.name == name);
        found.ok_or_else(|| s3_error!(NotImplemented, "{name} is not supported"))
    }

    /// Refuses a request with an option that the operation does not understand.
    pub(crate) fn check(&self, options: &Options<'_>) -> S3Result<()> {
        for (name, value) in options.all(self.action) {
            // An empty header asks for nothing.
            if value.is_empty() && name.starts_with("x-amz-") {
                continue;
            }
            if !is_harmless(&name) && !self.options.iter().any(|known| has(known, &name)) {
                return Err(s3_error!(NotImplemented, "{} does not support {name}", self.name));
            }
            let values = VALUES.iter().find(|(limited, _)| *limited == name);
            let is_known =
                |values: &[&str]| values.iter().any(|one| one.eq_ignore_ascii_case(&value));
            let lacks_source =
                name == DIRECTIVE && self.name != "CopyObject" && !is_known(&["REPLACE"]);
            if lacks_source || values.is_some_and(|(_, values)| !is_known(values)) {
                return Err(s3_error!(
                    NotImplemented,
                    "{name} does not support the value {value:?}"
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use hyper::Uri;
    use hyper::header::{HeaderMap, HeaderName, HeaderValue};

    use super::*;

    /// The code of the error, or nothing.
    fn check(operation: &str, query: &str, headers: &[(&'static str, &'static str)]) -> String {
        let uri: Uri = format!("/b/k?{query}").parse().unwrap();
        let pair = |(name, value): &(&'static str, &'static str)| {
            (HeaderName::from_static(name), HeaderValue::from_static(value))
        };
        let headers: HeaderMap = headers.iter().map(pair).collect();
        let checked = Operation::find(operation)
            .and_then(|operation| operation.check(&Options::new(&uri, &headers)));
        checked.err().map_or_else(String::new, |error| error.code().as_str().to_owned())
    }

    #[test]
    fn an_option_that_nobody_knows_is_refused_by_every_operation() {
        for operation in OPERATIONS {
            assert_eq!(check(operation.name, "x-id=a", &[("x-amz-user-agent", "b")]), "");
            assert_eq!(check(operation.name, "foo", &[]), "NotImplemented", "{}", operation.name);
            let header = [("x-amz-foo", "a")];
            assert_eq!(check(operation.name, "", &header), "NotImplemented", "{}", operation.name);
        }
    }

    #[test]
    fn a_deletion_with_a_sub_resource_or_a_size_is_refused() {
        for query in ["acl", "retention", "legal-hold", "torrent", "restore"] {
            assert_eq!(check("DeleteObject", query, &[]), "NotImplemented", "{query}");
        }
        for query in ["acl", "versioning", "logging", "notification"] {
            assert_eq!(check("DeleteBucket", query, &[]), "NotImplemented", "{query}");
        }
        assert_eq!(check("DeleteObject", "versionId=null", &[]), "");
        let header = [("x-amz-if-match-size", "1")];
        assert_eq!(check("DeleteObject", "", &header), "NotImplemented");
    }

    #[test]
    fn keys_grants_and_unknown_conditions_are_refused() {
        for (name, value) in [
            ("x-amz-server-side-encryption", "aws:kms"),
            ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
            (DIRECTIVE, "COPY"),
            ("x-amz-grant-read", "id=a"),
            ("x-amz-trailer", "x-amz-checksum-md5"),
            ("if-unmodified-since", "Tue, 27 Mar 2007 19:36:42 GMT"),
        ] {
            assert_eq!(check("PutObject", "", &[(name, value)]), "NotImplemented", "{name}");
        }
        assert_eq!(check("PutObject", "X-Amz-Grant-Read=id%3Da", &[]), "NotImplemented");
        let usual =
            [("x-amz-grant-read", ""), ("x-amz-storage-class", "STANDARD"), (DIRECTIVE, "REPLACE")];
        assert_eq!(check("PutObject", "", &usual), "");
    }
}
