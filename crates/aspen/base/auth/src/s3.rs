//! Access keys of the S3 API: their stored form, and the requests that create, list and revoke them.

use aspen_api::cluster::Done;
use aspen_api::kv::Consistency;
use aspen_api::{Action, Kind, Lineage, Needs, Over, Scope, SecretText, family, record, request};
use data_encoding::{BASE32_NOPAD, BASE64URL_NOPAD};

use crate::Capability;
use crate::limits::{MAX_HOLDER_NAME_BYTES, MAX_LISTED_S3_KEYS};

/// The name that keeps blobs of S3 objects.
pub const BLOB_NAME: &str = "s3";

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
        /// The name that has created it without being an administrator. The key allows only what that name may
        /// do at the time of each request, and uses its quota.
        pub owner: Option<String> [MAX_HOLDER_NAME_BYTES],
    }

    /// An access key without its secret.
    pub struct ListedS3Key {
        /// The id.
        pub id: String [64],
        /// See [`S3Key::name`].
        pub name: String [255],
        /// See [`S3Key::created_ms`].
        pub created_ms: u64,
        /// See [`S3Key::capabilities`].
        pub capabilities: Vec<Capability> [16],
        /// See [`S3Key::owner`].
        pub owner: Option<String> [MAX_HOLDER_NAME_BYTES],
    }

    /// The answer to [`ListS3Keys`].
    pub struct S3Keys {
        /// In the order of their ids.
        pub keys: Vec<ListedS3Key> [MAX_LISTED_S3_KEYS],
        /// The `after` of the next page, if there is one.
        pub next: Option<String> [64],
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
        /// See [`S3Key::capabilities`]. None means all that the caller may do with buckets.
        pub capabilities: Vec<Capability> [16],
    }
    number: family::S3, 0;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| Needs::right(Action::Read, Over::AnyName(Scope::Buckets));
    audit: |it| format!("create the S3 access key {} {}", it.id, it.name);

    /// Removes an access key. Only administrators remove those of others.
    pub struct RevokeS3Key {
        /// The id.
        pub id: String [64],
    }
    number: family::S3, 1;
    reply: RevokedS3Key;
    kind: |_| Kind::Write;
    needs: |_| Needs::right(Action::Read, Over::AnyName(Scope::Buckets));
    audit: |it| format!("revoke the S3 access key {}", it.id);

    /// Lists the caller's access keys; for an administrator, all.
    pub struct ListS3Keys {
        /// Only keys with later ids.
        pub after: Option<String> [64],
    }
    number: family::S3, 2;
    reply: S3Keys;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| Needs::right(Action::Read, Over::AnyName(Scope::Buckets));
}

impl CreateS3Key {
    /// The request for a key whose id and secret are made of random bytes.
    pub fn new(random: &[u8; 40], name: String, capabilities: Vec<Capability>) -> Self {
        let (id, secret) = random.split_at(10);
        let secret = SecretText::new(BASE64URL_NOPAD.encode(secret));
        Self { id: format!("ASPEN{}", BASE32_NOPAD.encode(id)), secret, name, capabilities }
    }

    /// The key as the variables that S3 programs read.
    pub fn variables(&self) -> String {
        format!("AWS_ACCESS_KEY_ID={}\nAWS_SECRET_ACCESS_KEY={}", self.id, self.secret.expose())
    }
}
