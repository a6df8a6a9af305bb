//! The `aspen import` commands, which copy the data of other servers into a cluster.
//!
//! Invariants: an import only reads its source; it can be repeated, also after an interruption; it replaces
//! nothing that clients have written here, unless the user says so; and it ends with a comparison.

mod etcd;
mod http;
mod limits;
mod s3;
mod vault;

use aspen_command::{Entry, Section};
pub use url::Url;

pub use crate::etcd::{EtcdImport, EtcdOptions, INTERRUPTED};
pub use crate::http::parse_url;
pub use crate::s3::OwnBucket;

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::group("import", "Move in from etcd, Vault or an S3 server")
            .section(Section::Operation),
        etcd::entry(),
        Entry::arguments(
            "import vault",
            "Copy secrets, policies, roles and keys from Vault",
            vault::run,
        ),
        Entry::arguments("import s3", "Copy a bucket from an S3 server", s3::run),
    ]
}
