//! The messages between clusters.
//!
//! A question is a [`Envelope`]. Its answer is a stream of [`Part`]s: chunks, and then the source's signature
//! over the letter, the chunks and the outcome. So an answer that is cut, changed or replayed is no answer.

use aspen_api::codec::Wire;
use aspen_api::limits::{MAX_BATCH_OPERATIONS, MAX_CHANGES, MAX_VALUE_BYTES};
use aspen_api::{ApiError, ErrorCode, Key, Revision, SecretText, choice, record};
use aspen_federation::limits::{MAX_ITEM_BYTES, MAX_ITEMS, MAX_LINE_BYTES, MAX_NAME_BYTES};
use aspen_federation::{Announcement, Contact, Item, Standing};
use aspen_part::MAX_SUMMARY_BYTES;
use aspen_plugin_api::requests::CallPlugin;
use bytes::Bytes;
use net_node::{EntityId, EntityKeypair};
use rand_core::{OsRng, RngCore};

use crate::Result;
use crate::limits::{CHUNK_BYTES, PAGE_ITEMS, SMALL_BYTES};
use crate::receipts::{MAX_RECEIPTS, Receipt};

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
        /// The invitation's secret.
        pub secret: SecretText,
        /// Differs for each letter of a session.
        pub number: u64,
        /// The newest state of the source that the follower knows. A source with another past sends no data.
        pub seen: Option<Point>,
        /// The question.
        pub question: Question,
    }

    /// A state of a source.
    #[derive(Copy, Default)]
    pub struct Point {
        /// Differs between two pasts of a cluster that have the same revision.
        pub history: u64,
        /// The revision.
        pub revision: Revision,
    }

    /// The answer to [`Question::Hello`].
    pub struct Welcome {
        /// The way to the source now.
        pub contact: Contact,
        /// What it has.
        pub announcement: Announcement,
        /// What it shares now.
        pub items: Vec<Item> [MAX_ITEMS],
        /// The prefixes under which it does not pass on keys of a third cluster.
        pub withheld: Vec<Item> [MAX_ITEMS],
        /// Its newest revision.
        pub newest: Revision,
        /// Whether its past lacks [`Envelope::seen`].
        pub has_gone_back: bool,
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
    #[derive(Default)]
    pub struct Page {
        /// In the order of their keys.
        pub entries: Vec<Entry> [MAX_CHANGES],
        /// Changes when followers must compare all keys.
        pub generation: u64,
        /// The [`Point::history`] of the revision.
        pub history: u64,
        /// The revision that the entries show.
        pub revision: Revision,
        /// For a list, the key up to which it is complete; absent at its end.
        pub through: Option<Key>,
        /// For changes, the source's newest revision.
        pub newest: Revision,
        /// The size of the later changes, if the source has read them all.
        pub rest_bytes: Option<u64>,
        /// No later change is older than this.
        pub rest_age_ms: Option<u64>,
    }

    /// A repository or a document of the source: see [`aspen_part::About`].
    pub struct Listed {
        /// Its name.
        pub name: String [MAX_ITEM_BYTES],
        /// The revision of its last change.
        pub revision: Revision,
        /// Absent if it was removed.
        pub id: Option<Bytes> [32],
        /// Whether the source only mirrors it.
        pub is_mirror: bool,
        /// Equal in copies with equal content.
        pub digest: Option<Bytes> [32],
        /// Its size.
        pub bytes: u64,
    }

    /// The answer to [`Question::Items`].
    pub struct Listing {
        /// The items.
        pub items: Vec<Listed> [MAX_CHANGES],
        /// The items show this state, or a later one.
        pub point: Point,
        /// The source's newest revision.
        pub newest: Revision,
        /// For a list, whether it continues after its last item.
        pub has_more: bool,
    }

    /// A name that an import can overwrite, such as a branch.
    pub struct Ref {
        /// The name.
        pub name: String [MAX_LINE_BYTES],
        /// Its value.
        pub value: String [MAX_LINE_BYTES],
    }

    /// The answer to [`Question::Refs`].
    pub struct Refs {
        /// The next refs, by name; empty at the end.
        pub refs: Vec<Ref> [PAGE_ITEMS],
    }

    /// The answer to [`Question::Open`].
    pub struct Ticket {
        /// The BLAKE3 hash of the file.
        pub hash: Bytes [32],
        /// Its size.
        pub bytes: u64,
        /// Its first bytes. A small file needs no further question.
        pub start: Bytes [SMALL_BYTES],
        /// The file has all changes up to this revision.
        pub revision: Revision,
        /// It has no changes after this state.
        pub point: Point,
    }
}

choice! {
    /// What a follower reads of the repositories or the documents.
    pub enum ReadItems {
        /// A page of all items, at the newest revision.
        List {
            /// The end of the page before.
            after: Option<String> [MAX_ITEM_BYTES],
        } = 1,
        /// The items that have changed.
        Changes {
            /// The last known revision.
            after: Revision,
            /// Whether to wait for a change.
            waits: bool,
        } = 2,
    }

    /// A file that a follower needs.
    pub enum Wanted {
        /// A value that is stored as a blob. `CONFLICT` if the key has another value now.
        LargeValue {
            /// The key.
            key: Key,
            /// The reference that the key holds.
            reference: Bytes [MAX_ITEM_BYTES],
        } = 1,
        /// What the copy of a repository or a document lacks.
        Export {
            /// The item, by its whole name.
            item: Item,
            /// Describes the copy.
            summary: Bytes [MAX_SUMMARY_BYTES],
        } = 2,
        /// An attachment, such as an LFS object.
        Attachment {
            /// The item that has it.
            item: Item,
            /// Its id.
            id: String [MAX_NAME_BYTES],
        } = 3,
    }

    /// What a follower reads of the keys.
    pub enum Read {
        /// A page of all keys.
        List {
            /// Whether each value is replaced by its digest.
            has_digests: bool,
            /// Absent for the newest.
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
        /// Exchanges announcements.
        Hello {
            /// How far the follower is. It binds an unused share to the sender; a preview has none.
            standing: Option<Standing>,
            /// What has arrived.
            receipts: Vec<Receipt> [MAX_RECEIPTS],
            /// What the follower has.
            announcement: Announcement,
        } = 1,
        /// Ends the share.
        Leave {} = 2,
        /// Reads keys. `COMPACTED` if the revision is no longer kept, or belongs to another generation.
        Keys {
            /// The prefixes.
            items: Vec<Item> [MAX_ITEMS],
            /// The generation of the revision in `read`, if it has one.
            generation: Option<u64>,
            /// The keys to read.
            read: Read,
        } = 3,
        /// Prepares a file. `NOT_FOUND` only if no later attempt can find it.
        Open {
            /// The file.
            wanted: Wanted,
        } = 4,
        /// Lists items of one kind. `COMPACTED` if the revision is no longer kept.
        Items {
            /// Their names and prefixes.
            items: Vec<Item> [MAX_ITEMS],
            /// The items to read.
            read: ReadItems,
        } = 5,
        /// Reads a range of a prepared file. `NOT_FOUND` if the member no longer has the file.
        Range {
            /// The file's [`Wanted::label`].
            label: Bytes [32],
            /// Its hash.
            hash: Bytes [32],
            /// The start of the range.
            offset: u64,
            /// The length of the range. With 0, the member deletes the file.
            bytes: u64,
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
        /// Lists the refs of an item.
        Refs {
            /// The item, by its whole name.
            item: Item,
            /// The end of the page before, or empty.
            after: String [MAX_LINE_BYTES],
        } = 9,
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

impl Page {
    pub(crate) fn point(&self) -> Point {
        Point { history: self.history, revision: self.revision }
    }

    /// For changes, whether the source has no later ones.
    pub(crate) fn is_newest(&self) -> bool {
        self.revision >= self.newest
    }
}

impl Entry {
    pub(crate) fn bytes(&self) -> usize {
        self.key.as_bytes().len() + self.value.as_ref().map_or(0, Bytes::len)
    }
}

impl Wanted {
    /// Names the key, the item or the attachment. Each side keeps one file for a label, so a newer file
    /// replaces an abandoned one.
    pub(crate) fn label(&self) -> Bytes {
        let mut bare = self.clone();
        if let Self::LargeValue { reference: detail, .. } | Self::Export { summary: detail, .. } =
            &mut bare
        {
            detail.clear();
        }
        crate::rows::digest(&bare.to_bytes())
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

pub(crate) fn conflict(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::Conflict, text)
}

pub(crate) fn not_found(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::NotFound, text)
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
