//! Access keys of the S3 API: their stored form, and the requests that create and revoke them.

use aspen_api::cluster::Done;
use aspen_api::{Key, KeyError, Kind, Lineage, Needs, Prefix, SecretText, family, record, request};

use crate::Capability;

/// The name that keeps blobs of S3 objects.
pub const BLOB_NAME: &str = "s3";

/// The start of the rows' keys.
const PREFIX: &str = "_system:s3:key:";

record! {
    /// An access key. Its id is in the key of its row.
    pub struct S3Key {
        /// The secret, with which clients sign.
        pub secret: String [64],
        /// What it is for, for people.
        pub name: String [255],
        /// When it was created, Unix milliseconds.
        pub created_ms: u64,
        /// What it allows. Capabilities are about names `BUCKET/KEY` here.
        pub capabilities: Vec<Capability> [16],
        /// The keys that it ends with.
        pub lineage: Lineage,
    }

    /// The answer to [`RevokeS3Key`].
    pub struct RevokedS3Key {
        /// Whether the access key existed.
        pub was_deleted: bool,
    }
}

request! {
    /// Stores an access key. The caller draws the id and the secret, so that no stored reply has the secret.
    ///
    /// `CONFLICT` if the id is in use.
    pub struct CreateS3Key {
        /// The id.
        pub id: String [64],
        /// See [`S3Key::secret`].
        pub secret: SecretText,
        /// See [`S3Key::name`].
        pub name: String [255],
        /// See [`S3Key::capabilities`].
        pub capabilities: Vec<Capability> [16],
    }
    number: family::S3, 0;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("create access keys");
    audit: |it| format!("create the S3 access key {} {}", it.id, it.name);

    /// Removes an access key.
    pub struct RevokeS3Key {
        /// The id.
        pub id: String [64],
    }
    number: family::S3, 1;
    reply: RevokedS3Key;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("revoke access keys");
    audit: |it| format!("revoke the S3 access key {}", it.id);
}

/// The start of the keys of all rows.
pub fn key_rows() -> Result<Prefix, KeyError> {
    Prefix::new(PREFIX)
}

/// The id of an access key, from the key of its row.
pub fn id_of(row: &Key) -> Option<&str> {
    row.as_text()?.strip_prefix(PREFIX)
}
