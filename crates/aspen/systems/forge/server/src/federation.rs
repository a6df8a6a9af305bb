//! Repositories that other clusters follow: the summary of a copy, and the export of what the copy lacks.
//!
//! An export is the length of its [`Header`] in four bytes, the header, and a pack.
//!
//! Invariants: an export has only branches, tags and the objects that they reach; git gets nothing from another
//! cluster but object ids and a pack.

mod decision;
mod import;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{Read, Write};
use std::path::Path;
use std::sync::Arc;

use aspen_api::codec::Wire;
use aspen_api::service::BoxFuture;
use aspen_api::{ErrorCode, Key, Scope, record};
use aspen_forge::{Branch, InvalidName, Oid, RefName, RepoId, RepoName};
use aspen_part::{Shareable, SourceId};
use bytes::Bytes;

use crate::edit::Edit;
use crate::git::object_ids;
use crate::limits::{
    MAX_EXPORT_HEADER_BYTES, MAX_PUSH_BYTES, MAX_REF_HOPS, MAX_REFS, MAX_SUMMARY_OBJECTS,
    RECENT_SUMMARY_COMMITS,
};
use crate::quarantine::free_space;
use crate::rows::{self, REFS, REPOS, SOURCE_REFS};
use crate::{ApiResult, Forge, Git, file_error, invalid, on_disk, random, too_large};

record! {
    /// What a follower has.
    #[derive(Default)]
    pub struct CopySummary {
        /// The version of its repository.
        pub version: u64,
        /// Objects that it has, with their history.
        pub objects: Vec<Oid> [MAX_SUMMARY_OBJECTS],
    }

    /// A branch or a tag of the source.
    pub struct ExportedRef {
        /// Its full name.
        pub name: RefName,
        /// Its object.
        pub oid: Oid,
        /// The copies through which the value reached the source. Empty if it was pushed there.
        pub route: Vec<RepoId> [MAX_REF_HOPS],
    }

    /// The state of the source.
    pub struct Header {
        /// The id of its content.
        pub copy: RepoId,
        /// The version in the summary that this export answers.
        pub follower_version: u64,
        /// Its default branch.
        pub default_branch: Branch,
        /// All of its branches and tags.
        pub refs: Vec<ExportedRef> [MAX_REFS],
    }
}

fn is_shared(name: &RefName) -> bool {
    name.branch().is_some() || name.tag().is_some()
}

fn repo_name(name: &str) -> ApiResult<RepoName> {
    name.parse().map_err(|error: InvalidName| invalid(error.to_string()))
}

impl Header {
    /// Starts an export. Returns its file, at the offset for the pack.
    async fn write(&self, path: &Path) -> ApiResult<File> {
        let bytes = self.to_bytes();
        let path = path.to_owned();
        on_disk(move || {
            let mut file = File::options().write(true).open(path)?;
            file.write_all(&u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_be_bytes())?;
            file.write_all(&bytes).map(|()| file)
        })
        .await
    }

    /// The header of an export, and its file at the start of the pack.
    async fn read(path: &Path) -> ApiResult<(Self, File)> {
        let path = path.to_owned();
        let (bytes, file) = on_disk(move || {
            let file = File::open(path)?;
            let mut length = Vec::new();
            let mut bytes = Vec::new();
            (&file).take(4).read_to_end(&mut length)?;
            let length = u64::from(length.try_into().map_or(0, u32::from_be_bytes));
            (&file).take(length.min(MAX_EXPORT_HEADER_BYTES)).read_to_end(&mut bytes)?;
            Ok((bytes, file))
        })
        .await?;
        let header = Self::from_bytes(bytes.into())
            .map_err(|error| invalid(format!("invalid export of a repository: {error}")))?;
        if header.refs.iter().all(|one| is_shared(&one.name)) {
            Ok((header, file))
        } else {
            Err(invalid("the export has a ref that is neither a branch nor a tag"))
        }
    }
}

/// The repositories of a node, for the federation.
pub(crate) struct SharedRepos(pub(crate) Arc<Forge>);

impl Shareable for SharedRepos {
    fn scope(&self) -> Scope {
        Scope::Repos
    }

    fn row(&self, name: &str) -> ApiResult<Key> {
        REPOS.key(&repo_name(name)?)
    }

    fn max_export_bytes(&self) -> u64 {
        MAX_PUSH_BYTES
    }

    fn summary<'a>(&'a self, name: &'a str) -> BoxFuture<'a, ApiResult<Bytes>> {
        Box::pin(async move {
            match Edit::begin(&self.0, &repo_name(name)?, random()).await {
                Err(error) if error.code == ErrorCode::NotFound => Ok(Bytes::new()),
                edit => Ok(summarize(edit?).await?.to_bytes()),
            }
        })
    }

    fn export<'a>(
        &'a self,
        name: &'a str,
        summary: Bytes,
        file: &'a Path,
    ) -> BoxFuture<'a, ApiResult<()>> {
        Box::pin(async move {
            let summary = if summary.is_empty() {
                CopySummary::default()
            } else {
                CopySummary::from_bytes(summary)
                    .map_err(|error| invalid(format!("invalid summary: {error}")))?
            };
            let _permit = self.0.program.fetch_permit("other clusters").await?;
            let edit = Edit::begin(&self.0, &repo_name(name)?, random()).await?;
            let git = edit.sync().await?;
            let header = header(&edit, &summary).await?;
            drop(edit);
            write_export(&git, &header, &summary, file).await
        })
    }

    fn import<'a>(
        &'a self,
        name: &'a str,
        source: SourceId<'a>,
        file: &'a Path,
    ) -> BoxFuture<'a, ApiResult<Vec<String>>> {
        Box::pin(async move { import::run(&self.0, repo_name(name)?, source, file).await })
    }
}

/// Names recent commits as well as refs, because the source does not know the tip of a branch that is ahead.
async fn summarize(mut edit: Edit) -> ApiResult<CopySummary> {
    let git = edit.load_refs().await?;
    let scan = || SOURCE_REFS.scan().under(&edit.row.repo.content_id).at(edit.revision());
    let imported = rows::all(&edit.forge.site.store, scan).await?;
    let version = edit.row.version;
    let refs = std::mem::take(&mut edit.refs);
    drop(edit);
    let count = format!("--max-count={RECENT_SUMMARY_COMMITS}");
    let recent = git.call(["rev-list", &count, "--branches"]).bytes().await?;
    let own = refs.iter().filter(|(name, _)| name.parse().is_ok_and(|name| is_shared(&name)));
    let mut named = BTreeSet::new();
    let objects = object_ids(&recent)
        .chain(imported.iter().map(|row| row.value.oid))
        .chain(own.map(|(_, oid)| *oid))
        .filter(|oid| named.insert(*oid));
    Ok(CopySummary { version, objects: objects.take(MAX_SUMMARY_OBJECTS).collect() })
}

async fn header(edit: &Edit, summary: &CopySummary) -> ApiResult<Header> {
    let store = &edit.forge.site.store;
    let copy = edit.row.repo.content_id;
    let at = edit.revision();
    let imported = rows::all(store, || SOURCE_REFS.scan().under(&copy).at(at)).await?;
    let mut routes: BTreeMap<_, _> =
        imported.into_iter().map(|row| (row.key, row.value.route)).collect();
    let refs = rows::all(store, || REFS.scan().under(&copy).at(at)).await?;
    let refs = refs.into_iter().filter_map(|row| {
        let name = row.key.1.parse().ok().filter(is_shared)?;
        let route = routes.remove(&(copy, row.value.pusher.name, row.key.1)).unwrap_or_default();
        Some(ExportedRef { name, oid: row.value.oid, route })
    });
    let default_branch = edit.row.repo.settings.default_branch.clone();
    Ok(Header { copy, follower_version: summary.version, default_branch, refs: refs.collect() })
}

/// The pack is not thin: a delta could reveal parts of a hidden object that the summary names.
async fn write_export(
    git: &Git,
    header: &Header,
    summary: &CopySummary,
    path: &Path,
) -> ApiResult<()> {
    let named: Vec<_> = summary.objects.iter().map(Oid::to_string).collect();
    let common = git.objects(&named).await?;
    let wanted = header.refs.iter().map(|one| format!("{}\n", one.oid));
    let input: String =
        wanted.chain(common.iter().flatten().map(|(oid, _)| format!("^{oid}\n"))).collect();
    let call = git.call(["pack-objects", "--revs", "--stdout", "--delta-base-offset", "--quiet"]);
    let call = call.for_new_pack(free_space(path).map_err(file_error)?.min(MAX_PUSH_BYTES));
    let written = call.input(input).output_file(header.write(path).await?).bytes().await;
    if path.metadata().map_err(file_error)?.len() >= MAX_PUSH_BYTES {
        return Err(too_large(
            "the follower lacks more than 2 GiB of the repository; push older commits to it first",
        ));
    }
    written.map(drop)
}
