//! The tables of the forge. Packs, LFS objects and refs are stored under the id of a repository's content, and
//! reviews under the id of the repository.

use aspen_api::kv::{BatchRead, Consistency};
use aspen_api::{KeyValueStore, Revision, Scope, record};
use aspen_auth::{TokenId, revocation_key};
use aspen_forge::limits::MAX_SOURCE_NAME_BYTES;
use aspen_forge::{
    Branch, Holder, NEWS, Oid, PijulHash, Repo, RepoId, RepoName, ReviewKind, SignedChange, Summary,
};
use aspen_part::AnyStore;
use aspen_table::{AnyTable, Column, Hex, PartRole, Row, RowKey, Scan, Table};
use net_blobs::{BlobHash, Part};

use crate::edit::retry;
use crate::limits::REMEMBERED_EDITS;
use crate::person::Actor;
use crate::pijul::{ChannelState, LogEntry, PasswordRow};
use crate::{ApiResult, EVENTS};

/// The name that keeps the blobs of packs, LFS objects and Pijul changes.
pub(crate) const BLOB_NAME: &str = "git";

/// What `aspen restore` calls a repository.
pub(crate) const KIND: &str = "repo";

/// The repositories.
pub const REPOS: Table<RepoName, RepoRow> =
    Table::<RepoName, RepoRow>::new("repos", "forge:repo/{}")
        .key_columns(1)
        .columns(&[
            Column::text("name", |name, _| name.to_string()),
            Column::text("id", |_, row| row.repo.id.to_string()),
            Column::text("content_id", |_, row| row.repo.content_id.to_string()),
            Column::text("description", |_, row| row.repo.settings.description.clone()),
            Column::text("default_branch", |_, row| row.repo.settings.default_branch.to_string()),
            Column::number("bytes", |_, row| row.repo.bytes),
            Column::number("open_issues", |_, row| row.repo.open_issues),
            Column::number("open_patches", |_, row| row.repo.open_patches),
            Column::date("created_ms", |_, row| Some(row.repo.created_ms)),
            Column::date("pushed_ms", |_, row| row.repo.pushed_ms),
            Column::text("kind", |_, row| if row.is_pijul { "pijul" } else { "git" }.into()),
            Column::optional_text("mirror_of", |_, row| row.source().map(str::to_owned)),
        ])
        .aliases(|name, RepoRow { repo, .. }| {
            [repo.id, repo.content_id].map(|id| (id.to_string(), name.to_string())).into()
        })
        .part_of(KIND, PartRole::Root)
        .readers(Scope::Repos, |name, _| name.as_str());
/// The ids of removed repositories and contents whose rows are not deleted yet.
pub const REMOVED: Table<RepoId, RepoName> =
    Table::new("removed_repos", "forge:removed/{}").part_of(KIND, PartRole::Removal);
/// The names of removed repositories, until a new repository takes the name.
pub(crate) const FREED_NAMES: Table<RepoName, FreedName> =
    Table::new("freed_repo_names", "forge:freed/{}");
/// By sequence number. The objects of a pack may refer to objects of earlier packs.
pub(crate) const PACKS: Table<(RepoId, Hex), PackRow> = Table::new("packs", "forge:pack/{}/{}")
    .blobs(BLOB_NAME, |pack: &PackRow| vec![pack.blob.0])
    .known_as("repository")
    .part_of(KIND, PartRole::Contents);
/// By SHA-256.
pub(crate) const LFS_OBJECTS: Table<(RepoId, String), Part> =
    Table::new("lfs_objects", "forge:lfs/{}/{}")
        .blobs(BLOB_NAME, |data: &Part| vec![data.hash.0])
        .known_as("LFS store")
        .part_of(KIND, PartRole::Contents);
pub(crate) const REFS: Table<(RepoId, String), RefRow> =
    Table::<(RepoId, String), RefRow>::new("refs", "forge:ref/{}/{}")
        .part_of(KIND, PartRole::Contents)
        .key_columns(2)
        .columns(&[
            Column::text("content_id", |(id, _), _| id.to_string()),
            Column::text("name", |(_, name), _| name.clone()),
            Column::text("object", |_, row| row.oid.to_string()),
            Column::text("pusher", |_, row| row.pusher.name.to_string()),
        ]);
pub(crate) const PIJUL_CHANGES: Table<(RepoId, PijulHash), Part> =
    Table::new("pijul_changes", "forge:pijul-change/{}/{}")
        .blobs(BLOB_NAME, |data: &Part| vec![data.hash.0])
        .known_as("repository")
        .part_of(KIND, PartRole::Contents);
pub(crate) const PIJUL_CHANNELS: Table<(RepoId, Branch), ChannelState> =
    Table::new("pijul_channels", "forge:pijul-channel/{}/{}").part_of(KIND, PartRole::Contents);
/// By sequence number, from 1 and without gaps.
pub(crate) const PIJUL_LOG: Table<(RepoId, Hex), LogEntry> =
    Table::<(RepoId, Hex), LogEntry>::new("pijul_log", "forge:pijul-log/{}/{}")
        .part_of(KIND, PartRole::Contents)
        .key_columns(1)
        .columns(&[
            Column::text("content_id", |(id, _), _| id.to_string()),
            Column::number("number", |(_, number), _| number.0),
            Column::text("channel", |_, entry| entry.channel.to_string()),
            Column::text("change", |_, entry| entry.change.to_string()),
            Column::text("pusher", |_, entry| entry.pusher.to_string()),
        ]);
/// By the id of the repository, and the user name in its address.
pub(crate) const PIJUL_PASSWORDS: Table<(RepoId, String), PasswordRow> =
    Table::new("pijul_passwords", "forge:pijul-password/{}/{}").part_of(KIND, PartRole::Contents);
/// By the number of the review and the id of the change.
pub(crate) const CHANGES: Table<(RepoId, Hex, String), SignedChange> =
    Table::new("review_changes", "forge:change/{}/{}/{}").part_of(KIND, PartRole::Contents);
/// The fold of each issue's changes, for lists.
pub(crate) const ISSUES: Summaries = Table::new("issues", "forge:issue/{}/{}")
    .part_of(KIND, PartRole::Contents)
    .key_columns(1)
    .columns(REVIEW_COLUMNS);
/// The same for patches.
pub(crate) const PATCHES: Summaries = Table::new("patches", "forge:patch/{}/{}")
    .part_of(KIND, PartRole::Contents)
    .key_columns(1)
    .columns(REVIEW_COLUMNS);
pub(crate) const OPEN_PATCHES: Table<(RepoId, Branch), OpenRow> =
    Table::new("open_patches", "forge:open/{}/{}").part_of(KIND, PartRole::Contents);
pub(crate) const TABLES: &[&dyn AnyTable] = &[
    &REPOS,
    &REMOVED,
    &FREED_NAMES,
    &PACKS,
    &LFS_OBJECTS,
    &REFS,
    &PIJUL_CHANGES,
    &PIJUL_CHANNELS,
    &PIJUL_LOG,
    &PIJUL_PASSWORDS,
    &CHANGES,
    &ISSUES,
    &PATCHES,
    &OPEN_PATCHES,
    &NEWS,
    &EVENTS,
];

type Summaries = Table<(RepoId, Hex), Summary>;

const REVIEW_COLUMNS: &[Column<(RepoId, Hex), Summary>] = &[
    Column::text("repo_id", |(id, _), _| id.to_string()),
    Column::number("number", |_, review| review.number),
    Column::text("state", |_, review| review.state.name().into()),
    Column::text("title", |_, review| review.title.clone()),
    Column::text("author", |_, review| review.author.to_string()),
    Column::optional_text("branch", |_, review| Some(review.patch.as_ref()?.branch.to_string())),
    Column::number("comments", |_, review| review.comment_count),
    Column::date("created_ms", |_, review| Some(review.created_ms)),
    Column::date("updated_ms", |_, review| Some(review.updated_ms)),
];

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
        /// The sequence number of the newest pack or entry of the Pijul log, from 1.
        pub last_pack: u64,
        /// The number of the newest review.
        pub last_number: u64,
        /// The newest changes, oldest first.
        pub receipts: Vec<Receipt> [REMEMBERED_EDITS],
        /// Whether it is for Pijul, and not for git.
        pub is_pijul: bool = false,
        /// When a former repository of this name was removed. Runs get no secrets from before that time.
        pub name_freed_ms: Option<u64> = None::<u64>,
        /// See [`RepoDetails::maintainer`](aspen_forge::requests::RepoDetails::maintainer).
        pub maintainer: Option<Holder> = None::<Holder>,
        /// Set if it was copied from another cluster.
        pub origin: Option<Origin> = None::<Origin>,
    }

    /// Where the copy of a repository comes from.
    pub struct Origin {
        /// The id of the repository in the cluster that created it. All copies have the same.
        pub id: RepoId,
        /// The cluster that alone changes this mirror; absent once it is promoted.
        pub source: Option<String> [MAX_SOURCE_NAME_BYTES],
        /// The version of the repository after the last import.
        pub version: u64,
        /// The source's content that the mirror copies. `repo clear` there begins another.
        pub content: RepoId,
    }

    /// The name of a removed repository.
    pub struct FreedName {
        /// The time of the removal, in Unix milliseconds.
        pub freed_ms: u64,
    }

    /// A ref.
    pub struct RefRow {
        /// Its object.
        pub oid: Oid,
        /// The user who set it. A patch that somebody else opens for the branch has this person's rights.
        pub pusher: Actor,
    }

    /// The open patch of a branch.
    pub struct OpenRow {
        /// The patch.
        pub number: u64,
        /// Its base.
        pub base: Branch,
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

pub(crate) fn summaries(kind: ReviewKind) -> &'static Summaries {
    match kind {
        ReviewKind::Issue => &ISSUES,
        ReviewKind::Patch => &PATCHES,
    }
}

/// Deletes all rows under the id of a repository or of its content.
pub(crate) async fn clear(store: &AnyStore, id: RepoId) -> ApiResult<()> {
    PACKS.scan().under(&id).clear(store).await?;
    LFS_OBJECTS.scan().under(&id).clear(store).await?;
    REFS.scan().under(&id).clear(store).await?;
    PIJUL_LOG.scan().under(&id).clear(store).await?;
    PIJUL_CHANNELS.scan().under(&id).clear(store).await?;
    PIJUL_CHANGES.scan().under(&id).clear(store).await?;
    PIJUL_PASSWORDS.scan().under(&id).clear(store).await?;
    CHANGES.scan().under(&id).clear(store).await?;
    ISSUES.scan().under(&id).clear(store).await?;
    PATCHES.scan().under(&id).clear(store).await?;
    OPEN_PATCHES.scan().under(&id).clear(store).await.map(drop)
}

/// All rows of a scan. A damaged row is an error: a part of the packs, refs or approvals would do harm.
pub(crate) async fn all<K: RowKey, V: 'static>(
    store: &AnyStore,
    scan: impl Fn() -> Scan<K, V>,
) -> ApiResult<Vec<Row<K, V>>> {
    retry(|| scan().all(store)).await?.complete()
}

/// The values of up to 1,000 rows, at a revision or at the newest one.
pub(crate) async fn values<K: RowKey, V>(
    store: &AnyStore,
    (table, keys): (&Table<K, V>, &[K]),
    revision: Option<Revision>,
) -> ApiResult<Vec<Option<V>>> {
    let rows = retry(|| table.get_many(store, keys, revision)).await?;
    Ok(rows.into_iter().map(|row| Some(row?.value)).collect())
}

/// Whether each of up to 1,000 tokens is revoked.
pub(crate) async fn revoked(store: &AnyStore, tokens: Vec<TokenId>) -> ApiResult<Vec<bool>> {
    if tokens.is_empty() {
        return Ok(Vec::new());
    }
    let keys = tokens.iter().map(revocation_key).collect();
    let read = BatchRead { keys, consistency: Consistency::Linearizable, revision: None };
    Ok(retry(|| store.batch_read(read.clone())).await?.items.iter().map(Option::is_some).collect())
}

/// The packs of a repository after a sequence number, oldest first.
pub(crate) async fn packs_after(
    store: &AnyStore,
    (id, sequence): (RepoId, u64),
    revision: Option<Revision>,
) -> ApiResult<Vec<(u64, PackRow)>> {
    let packs = all(store, || PACKS.scan().under(&id).after(&(id, Hex(sequence))).at(revision));
    Ok(packs.await?.into_iter().map(|row| (row.key.1.0, row.value)).collect())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use aspen_api::codec::Wire;
    use aspen_forge::{RepoSettings, SecretsFor};

    use super::*;
    use crate::{Cause, Event};

    #[test]
    fn rows_keep_their_bytes() {
        let name = "a/b".parse::<RepoName>().unwrap();
        let branch = "m".parse::<Branch>().unwrap();
        let settings = RepoSettings {
            description: "d".into(),
            default_branch: branch.clone(),
            protected: vec![branch.clone()],
            required_approvals: 3,
            protected_tags: vec!["v".parse().unwrap()],
            requires_run: true,
            secrets: SecretsFor::All,
        };
        let repo = Repo {
            name: name.clone(),
            id: RepoId(1),
            content_id: RepoId(2),
            settings,
            created_ms: 4,
            pushed_ms: Some(5),
            bytes: 6,
            open_issues: 7,
            open_patches: 8,
        };
        let receipts = vec![Receipt { nonce: 12, number: 13 }];
        let row = RepoRow {
            repo,
            version: 9,
            last_pack: 10,
            last_number: 11,
            receipts,
            is_pijul: false,
            name_freed_ms: None,
            maintainer: None,
            origin: None,
        };
        let bytes = b"\x03a/b\x01\x02\x01d\x01m\x01\x01m\x03\x01\x01v\x01\x02\x04\x01\x05\x06\x07\x08\x09\x0a\x0b\x01\x0c\x0d";
        assert_eq!(row.to_bytes(), bytes[..]);
        assert_eq!(RepoRow { is_pijul: true, ..row }.to_bytes(), [&bytes[..], &[1]].concat());
        assert_eq!(
            PackRow { blob: BlobHash([7; 32]), bytes: 5 }.to_bytes(),
            [&[7; 32][..], &[5]].concat()
        );
        let pusher = Actor { name: "x".parse().unwrap(), may_run_commands: true };
        assert_eq!(
            RefRow { oid: Oid([9; 20]), pusher }.to_bytes(),
            [&[9; 20][..], b"\x01x\x01"].concat()
        );
        let event = Event {
            repo: name,
            repo_id: RepoId(1),
            cause: Cause::Approval,
            ref_name: branch.to_ref(),
            before: None,
            commit: Oid([9; 20]),
            patch: Some(4),
            actor: "x".parse().unwrap(),
            may_run_commands: true,
            time_ms: 5,
            is_protected: true,
        };
        let bytes =
            [&b"\x03a/b\x01\x03\x0crefs/heads/m\0"[..], &[9; 20], b"\x01\x04\x01x\x01\x05\x01"];
        assert_eq!(event.to_bytes(), bytes.concat());
    }
}
