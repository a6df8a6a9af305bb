//! The messages between clusters.
//!
//! A question is a [`Envelope`]. Its answer is a stream of [`Part`]s: chunks, and then the source's signature
//! over the letter, the chunks and the outcome. So an answer that is cut, changed or replayed is no answer.

use aspen_api::codec::Wire;
use aspen_api::limits::{MAX_BATCH_OPERATIONS, MAX_CHANGES, MAX_VALUE_BYTES};
use aspen_api::{ApiError, ErrorCode, Key, Revision, SecretText, choice, record};
use aspen_federation::limits::{MAX_ITEMS, MAX_NAME_BYTES};
use aspen_federation::{Announcement, Contact, Item};
use aspen_part::MAX_SUMMARY_BYTES;
use aspen_plugin_api::requests::CallPlugin;
use bytes::Bytes;
use net_node::{EntityId, EntityKeypair};
use rand_core::{OsRng, RngCore};

use crate::Result;
use crate::limits::CHUNK_BYTES;

/// The service of the mesh that answers other clusters. It checks its callers, so guests may reach it.
pub const SERVICE: &str = "aspen.federation";
pub(crate) const METHOD: &str = "ask";

/// Signs the key of a session that speaks for the cluster.
pub(crate) const SESSION: &[u8] = b"aspen federation session v1";
/// Signs a [`Transcript`].
pub(crate) const ANSWER: &[u8] = b"aspen federation answer v1";
/// Signs the key of a cluster that may relay to the signer.
pub(crate) const PASS: &[u8] = b"aspen federation pass v1";

record! {
    /// A question and its sender.
    pub struct Envelope {
        /// The sender's key.
        pub cluster: EntityId,
        /// Its signature of the session's key.
        pub proof: Bytes [64],
        /// The share's name at the source.
        pub share: String [MAX_NAME_BYTES],
        /// Differs for each letter of a session.
        pub number: u64,
        /// The question.
        pub question: Question,
    }

    /// The answer to [`Question::Hello`].
    pub struct Welcome {
        /// The way to the source now.
        pub contact: Contact,
        /// What it has.
        pub announcement: Announcement,
    }

    /// The answer to [`Question::Meet`].
    pub struct Meeting {
        /// The way to the relay now.
        pub contact: Contact,
        /// The key of the session that the wanted cluster has with the relay.
        pub session: EntityId,
        /// That cluster's signature of it.
        pub proof: Bytes [64],
    }

    /// The state of one key.
    pub struct Entry {
        /// The key.
        pub key: Key,
        /// Absent if the source has no value of its own.
        pub value: Option<Bytes> [MAX_VALUE_BYTES],
    }

    /// The answer to [`Question::Keys`].
    pub struct Page {
        /// In the order of their keys.
        pub entries: Vec<Entry> [MAX_CHANGES],
        /// The source's history.
        pub generation: u64,
        /// The revision that the entries show.
        pub revision: Revision,
        /// For a list, the key up to which it is complete; absent at its end.
        pub through: Option<Key>,
        /// For changes, whether the source has no later ones.
        pub is_newest: bool,
    }

    /// The answer to [`Question::Versions`].
    pub struct Versions {
        /// The revision of the last change of each thing; absent without the thing.
        pub revisions: Vec<Option<Revision>> [MAX_ITEMS],
    }
}

choice! {
    /// What a follower reads of the keys.
    pub enum Read {
        /// A page of all keys.
        List {
            /// Absent for the first page, which reads the newest.
            revision: Option<Revision>,
            /// The end of the page before.
            after: Option<Key>,
        } = 1,
        /// The keys that whole revisions have changed.
        Changes {
            /// The last known revision.
            after: Revision,
            /// Whether to wait for a change.
            waits: bool,
        } = 2,
        /// As many of the first keys as a page holds.
        Fetch {
            /// The revision to read.
            revision: Revision,
            /// The keys, in order.
            keys: Vec<Key> [MAX_BATCH_OPERATIONS],
        } = 3,
    }

    /// What one cluster asks another.
    pub enum Question {
        /// Exchanges announcements, and binds an unused share to the sender.
        Hello {
            /// The invitation's secret.
            secret: SecretText,
            /// What the follower has.
            announcement: Announcement,
        } = 1,
        /// Ends the share.
        Leave {} = 2,
        /// Reads keys. `COMPACTED` if the revision is no longer kept, or belongs to another history.
        Keys {
            /// The prefixes.
            items: Vec<Item> [MAX_ITEMS],
            /// The history of the revision in `read`, if it has one.
            generation: Option<u64>,
            /// The keys to read.
            read: Read,
        } = 3,
        /// Reads a value that is stored as a blob.
        LargeValue {
            /// The key.
            key: Key,
            /// The revision to read.
            revision: Revision,
        } = 4,
        /// Waits until one of some things has changed.
        Versions {
            /// The things.
            items: Vec<Item> [MAX_ITEMS],
            /// The last answer.
            known: Versions,
        } = 5,
        /// Reads what a copy of a thing lacks.
        Export {
            /// The thing.
            item: Item,
            /// Describes the copy.
            summary: Bytes [MAX_SUMMARY_BYTES],
        } = 6,
        /// Calls a plugin.
        Call {
            /// The call.
            call: CallPlugin,
        } = 7,
        /// Asks to be relayed to a follower of this cluster. It needs no share.
        Meet {
            /// That follower's key.
            cluster: EntityId,
            /// Its signature of this cluster's key.
            pass: Bytes [64],
        } = 8,
    }

    /// One message of an answer.
    pub enum Part {
        /// The next bytes.
        Chunk {
            /// The bytes.
            bytes: Bytes [CHUNK_BYTES],
        } = 1,
        /// The end.
        End {
            /// Why the chunks are no answer.
            error: Option<ApiError>,
            /// The signature of the transcript.
            signature: Bytes [64],
        } = 2,
    }
}

impl Read {
    /// The revision that the follower knows.
    pub(crate) fn revision(&self) -> Option<Revision> {
        match *self {
            Self::List { revision, .. } => revision,
            Self::Changes { after: revision, .. } | Self::Fetch { revision, .. } => Some(revision),
        }
    }
}

/// The hash of a letter and its answer.
pub(crate) struct Transcript(blake3::Hasher);

impl Transcript {
    pub(crate) fn of(letter: &[u8]) -> Self {
        Self(blake3::Hasher::new_keyed(blake3::hash(letter).as_bytes()))
    }

    pub(crate) fn add(&mut self, chunk: &[u8]) {
        self.0.update(chunk);
    }

    pub(crate) fn end(&self, error: &Option<ApiError>) -> Vec<u8> {
        [self.0.finalize().as_bytes(), &error.to_bytes()[..]].concat()
    }
}

pub(crate) fn sign(key: &EntityKeypair, domain: &'static [u8], message: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&key.sign(domain, message))
}

pub(crate) fn verify(
    key: &EntityId,
    domain: &'static [u8],
    message: &[u8],
    signature: &[u8],
) -> Result<()> {
    let is_valid =
        signature.try_into().is_ok_and(|it| net_crypto::verify(key, domain, message, it).is_ok());
    is_valid.then_some(()).ok_or_else(|| forbidden("a signature does not match its cluster's key"))
}

pub(crate) fn forbidden(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::Forbidden, text)
}

pub(crate) fn unavailable(why: impl ToString) -> ApiError {
    ApiError::new(ErrorCode::ServiceUnavailable, why.to_string())
}

/// Text of another cluster, without characters that steer a terminal or begin a line of a log.
pub(crate) fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

pub(crate) fn random() -> Result<[u8; 32]> {
    let mut bytes = [0; 32];
    OsRng.try_fill_bytes(&mut bytes).map(|()| bytes).map_err(unavailable)
}

pub(crate) fn new_secret() -> Result<SecretText> {
    Ok(SecretText::new(blake3::Hash::from(random()?).to_string()))
}
