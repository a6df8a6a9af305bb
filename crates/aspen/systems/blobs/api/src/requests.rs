//! The requests about the blobs of a cluster.

use aspen_api::cluster::Done;
use aspen_api::{Action, Kind, Needs, Over, family, numbers, record, request};
use net_blobs::{Access, BlobHash};

numbers! {
    /// What a client wants to do with blobs. Each includes those before it.
    pub enum Rights {
        /// Read blobs whose hash it knows. The token must allow to read some key, to run a daemon or to use
        /// jobs.
        Read = 0,
        /// Store blobs. The token must allow to write some key, to run a daemon or to use jobs.
        Write = 1,
        /// List and release the blobs of others. The token must be one of an administrator.
        Manage = 2,
    }
}

record! {
    /// The answer to [`OpenBlobs`].
    pub struct Opened {
        /// For how long the node answers, in milliseconds.
        pub ttl_ms: u64,
    }

    /// The answer to [`ReleaseBlobs`].
    pub struct Released {
        /// Blobs that rows need and that no member has; a thousand at most. The member logs their hashes.
        pub lost_count: u64,
    }
}

request! {
    /// Asks a member to let the caller's node use its blobs.
    pub struct OpenBlobs {
        /// What for.
        pub rights: Rights,
    }
    number: family::BLOB, 0;
    reply: Opened;
    kind: |_| Kind::Node;
    needs: |open| needs(open.rights);

    /// Releases the blobs that no row of the store needs any more, such as the blobs of deleted S3 objects.
    pub struct ReleaseBlobs {
        /// Blobs that were stored within this time stay, in milliseconds.
        pub age_ms: u64,
    }
    number: family::BLOB, 1;
    reply: Released;
    kind: |_| Kind::Once;
    needs: |_| needs(Rights::Manage);
    audit: |_| "release the blobs that no row needs".to_owned();

    /// Begins, renews or ends a hold, which keeps a blob from being released until its row is written.
    pub struct HoldBlob {
        /// The blob.
        pub blob: BlobHash,
        /// A random number of the writer.
        pub id: u64,
        /// For how long, in milliseconds; a day at most. 0 ends the hold.
        pub ttl_ms: u64,
    }
    number: family::BLOB, 2;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| needs(Rights::Write);
}

fn needs(rights: Rights) -> Needs<'static> {
    match rights {
        Rights::Read => Needs::right(Action::Read, Over::Blobs),
        Rights::Write => Needs::right(Action::Write, Over::Blobs),
        Rights::Manage => Needs::Admin("list and release blobs"),
    }
}

impl From<Rights> for Access {
    fn from(rights: Rights) -> Self {
        match rights {
            Rights::Read => Self::Read,
            Rights::Write => Self::Write,
            Rights::Manage => Self::Manage,
        }
    }
}
