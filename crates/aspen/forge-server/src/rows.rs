//! The rows of the forge in the store. Numbers in keys have 16 hexadecimal digits.
//!
//! ```text
//! forge:repo/NAME                     a repository (RepoRow)
//! forge:pack/ID/SEQUENCE              a pack (PackRow). It may need objects of earlier packs.
//! forge:in/ID/ref/REF                 the object that a ref names
//! forge:in/ID/change/NUMBER/CHANGE    a signed change of a review
//! forge:in/ID/issue/NUMBER            the fold of an issue's changes, for lists (Summary); also patch/NUMBER
//! forge:in/ID/open/BRANCH             the number of the branch's open patch
//! forge:removed/ID                    a removed repository whose other rows are not deleted yet
//! forge:event/..                      what pipelines have not seen yet (Event)
//! ```

use aspen_api::codec::Wire;
use aspen_api::kv::{KeyValue, ScanKeys};
use aspen_api::{Key, KeyRange, KeyValueStore, Prefix, Request, Revision, record};
use aspen_forge::{Branch, ChangeId, Repo, RepoId, RepoName, ReviewKind};
use aspen_part::{AnyStore, Referrer};
use net_blobs::BlobHash;

use crate::Answer;
use crate::edit::patiently;
use crate::limits::REMEMBERED_EDITS;

/// The name that keeps the blobs of packs.
pub(crate) const BLOB_NAME: &str = "git";
pub(crate) const REPOS: &str = "forge:repo/";
pub(crate) const REMOVED: &str = "forge:removed/";
const PACKS: &str = "forge:pack/";

record! {
    /// A change of a repository that was committed.
    pub struct Receipt {
        /// Names the request.
        pub nonce: u64,
        /// The review that it was about, or 0.
        pub number: u64,
    }

    /// A repository as it is stored. Every change of the repository writes this row.
    pub struct RepoRow {
        /// What users see.
        pub repo: Repo,
        /// Rises whenever a cache has to change.
        pub version: u64,
        /// The sequence number of the newest pack, from 1.
        pub last_pack: u64,
        /// The number of the newest review.
        pub last_number: u64,
        /// The newest changes, oldest first.
        pub receipts: Vec<Receipt> [REMEMBERED_EDITS],
    }

    /// A pack.
    #[derive(Copy)]
    pub struct PackRow {
        /// Its blob.
        pub blob: BlobHash,
        /// Its size.
        pub bytes: u64,
    }
}

pub(crate) fn referrer() -> Referrer {
    Referrer {
        name: BLOB_NAME,
        prefix: PACKS,
        blobs: |value| Ok(vec![PackRow::from_newer(value.to_vec().into())?.blob]),
    }
}

pub(crate) fn key(text: String) -> Key {
    Key::new(text).expect("names are far shorter than keys")
}

pub(crate) fn under(prefix: impl Into<String>) -> KeyRange {
    Prefix::new(prefix.into()).expect("names are far shorter than keys").into()
}

/// The keys of a range from `start` on, and before `end`.
pub(crate) fn between(range: &KeyRange, start: Option<Key>, end: Option<Key>) -> Answer<KeyRange> {
    let start = start.as_ref().map_or(range.start(), Key::as_bytes).max(range.start());
    let end = end.as_ref().map(Key::as_bytes).into_iter().chain(range.end()).min();
    let range = KeyRange::new(start.to_vec(), end.map(|end| end.to_vec().into()));
    range.map_err(|_| crate::invalid("the page lies outside of the list"))
}

pub(crate) fn repo(name: &RepoName) -> Key {
    key(format!("{REPOS}{name}"))
}

pub(crate) fn removed(id: RepoId) -> Key {
    key(format!("{REMOVED}{id}"))
}

/// All rows of a repository but its own row.
pub(crate) fn content(id: RepoId) -> [KeyRange; 2] {
    [under(format!("forge:in/{id}/")), packs(id)]
}

pub(crate) fn packs(id: RepoId) -> KeyRange {
    under(format!("{PACKS}{id}/"))
}

pub(crate) fn pack(id: RepoId, sequence: u64) -> Key {
    key(format!("{PACKS}{id}/{sequence:016x}"))
}

pub(crate) fn refs(id: RepoId) -> KeyRange {
    under(format!("forge:in/{id}/ref/"))
}

pub(crate) fn git_ref(id: RepoId, name: &str) -> Key {
    key(format!("forge:in/{id}/ref/{name}"))
}

pub(crate) fn changes(id: RepoId, number: u64) -> KeyRange {
    under(format!("forge:in/{id}/change/{number:016x}/"))
}

pub(crate) fn change(id: RepoId, number: u64, change: ChangeId) -> Key {
    key(format!("forge:in/{id}/change/{number:016x}/{change}"))
}

pub(crate) fn summaries(id: RepoId, kind: ReviewKind) -> KeyRange {
    under(format!("forge:in/{id}/{}/", kind.name()))
}

pub(crate) fn summary(id: RepoId, kind: ReviewKind, number: u64) -> Key {
    key(format!("forge:in/{id}/{}/{number:016x}", kind.name()))
}

pub(crate) fn open_patch(id: RepoId, branch: &Branch) -> Key {
    key(format!("forge:in/{id}/open/{branch}"))
}

/// The number at the end of a key.
pub(crate) fn number_of(key: &Key) -> Answer<u64> {
    let digits = key.as_text().and_then(|text| text.rsplit('/').next());
    let number = digits.and_then(|digits| u64::from_str_radix(digits, 16).ok());
    number.ok_or_else(|| crate::unavailable(format!("the row {key} is damaged")))
}

/// All rows of a range, at a revision or at the newest one.
pub(crate) async fn scan(
    store: &AnyStore,
    range: KeyRange,
    revision: Option<Revision>,
) -> Answer<Vec<KeyValue>> {
    let (mut scan, mut rows) = (ScanKeys { revision, ..ScanKeys::newest(range) }, Vec::new());
    loop {
        let page = patiently(|| store.scan(scan.clone())).await?;
        let next = scan.next(&page);
        rows.extend(page.entries);
        match next {
            Some(next) => scan = next,
            None => return Ok(rows),
        }
    }
}

/// The packs of a repository after a sequence number, oldest first.
pub(crate) async fn packs_after(
    store: &AnyStore,
    (id, sequence): (RepoId, u64),
    revision: Option<Revision>,
) -> Answer<Vec<(u64, PackRow)>> {
    let range = between(&packs(id), Some(pack(id, sequence + 1)), None)?;
    let read = |row: KeyValue| Ok((number_of(&row.key)?, PackRow::from_newer(row.item.value)?));
    scan(store, range, revision).await?.into_iter().map(read).collect()
}
