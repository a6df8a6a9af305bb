//! Repositories that other clusters mirror: the summary of a mirror, and the export of what it lacks.
//!
//! An export is the length of its [`Header`] in four bytes, the header, and a pack. LFS objects travel beside
//! it, as attachments.
//!
//! Invariants: an export has only branches, tags and the objects that they reach; git gets nothing from another
//! cluster but object ids and a pack; only imports from its source change a mirror.

mod header;
mod import;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use aspen_api::codec::Wire;
use aspen_api::service::BoxFuture;
use aspen_api::{ApiError, ErrorCode, Key, Scope};
use aspen_forge::{InvalidName, Oid, RepoId, RepoName};
use aspen_part::{About, Attachment, Shareable};
use aspen_table::AnyTable;
use bytes::Bytes;
use net_blobs::BlobHash;

use self::header::{CopySummary, ExportedRef, Header, LfsObject, is_shared, lfs_sums};
use crate::edit::{Edit, too_many_conflicts};
use crate::limits::{
    MAX_EDIT_ATTEMPTS, MAX_EXPORT_BYTES, MAX_MIRRORED_LFS_OBJECTS, MAX_SUMMARY_OBJECTS,
};
use crate::quarantine::free_space;
use crate::rows::{self, LFS_OBJECTS, REFS, REPOS, RepoRow};
use crate::{ApiResult, Forge, Git, file_error, invalid, lfs, random, too_large};

impl RepoRow {
    /// The cluster that alone changes the repository, if it is a mirror.
    pub(crate) fn source(&self) -> Option<&str> {
        self.origin.as_ref()?.source.as_deref()
    }

    /// The id that the repository has in common with its copies in other clusters.
    fn shared_id(&self) -> RepoId {
        self.origin.as_ref().map_or(self.repo.id, |origin| origin.id)
    }

    /// `FORBIDDEN` for a mirror.
    pub(crate) fn ensure_writable(&self) -> ApiResult<()> {
        let Some(source) = self.source() else { return Ok(()) };
        let name = &self.repo.name;
        let text = format!(
            "{name} is a read-only mirror of the cluster {source}. Make the change there. If {source} is lost, an \
             administrator runs \"aspen federation promote {name}\""
        );
        Err(ApiError::new(ErrorCode::Forbidden, text))
    }
}

fn repo_name(name: &str) -> ApiResult<RepoName> {
    name.parse().map_err(|error: InvalidName| invalid(error.to_string()))
}

/// The repositories of a node, for the federation.
pub(crate) struct SharedRepos(pub(crate) Arc<Forge>);

type Reply<'a, T> = BoxFuture<'a, ApiResult<T>>;

impl Shareable for SharedRepos {
    fn scope(&self) -> Scope {
        Scope::Repos
    }

    fn row_prefix(&self) -> &'static str {
        REPOS.prefix()
    }

    fn about(&self, key: &Key, row: Bytes) -> ApiResult<About> {
        let row = REPOS.decode(key, row)?;
        Ok(About {
            id: (!row.is_pijul).then(|| row.shared_id().to_bytes()),
            source: row.source().map(str::to_owned),
            is_promoted: row.origin.is_some() && row.source().is_none(),
            digest: None,
            bytes: row.repo.bytes,
        })
    }

    /// A name has one `/`, so `team/app` under `rome/` is `rome/team-app`.
    fn local_name(&self, under: &str, name: &str) -> ApiResult<String> {
        let joined = [under, repo_name(name)?.as_str()].concat();
        let (team, rest) = joined.split_once('/').unwrap_or_default();
        Ok(repo_name(&format!("{team}/{}", rest.replace('/', "-")))?.to_string())
    }

    fn is_mirrored(&self) -> bool {
        true
    }

    fn max_export_bytes(&self) -> u64 {
        MAX_EXPORT_BYTES
    }

    fn summary<'a>(&'a self, name: &'a str) -> Reply<'a, Bytes> {
        Box::pin(async move {
            match Edit::begin(&self.0, &repo_name(name)?, random()).await {
                Err(error) if error.code == ErrorCode::NotFound => Ok(Bytes::new()),
                edit => Ok(summarize(&edit?).await?.to_bytes()),
            }
        })
    }

    fn export<'a>(&'a self, name: &'a str, summary: Bytes, file: &'a Path) -> Reply<'a, ()> {
        Box::pin(async move {
            let mut summary = if summary.is_empty() {
                CopySummary::default()
            } else {
                CopySummary::from_bytes(summary)
                    .map_err(|error| invalid(format!("invalid summary: {error}")))?
            };
            let _permit = self.0.program.fetch_permit("other clusters").await?;
            let edit = Edit::begin(&self.0, &repo_name(name)?, random()).await?;
            let git = edit.sync().await?;
            let content = edit.row.repo.content_id;
            if summary.content != Some(content) {
                summary = CopySummary { version: summary.version, ..CopySummary::default() };
            }
            let header = Header {
                content,
                id: edit.row.shared_id(),
                follower_version: summary.version,
                default_branch: edit.row.repo.settings.default_branch.clone(),
                refs: shared_refs(&edit).await?,
                lfs: summary.may_lack(lfs_objects(&edit).await?),
            };
            drop(edit);
            write_export(&git, &header, &summary, file).await
        })
    }

    fn import<'a>(&'a self, name: &'a str, source: &'a str, file: &'a Path) -> Reply<'a, ()> {
        Box::pin(async move { import::run(&self.0, repo_name(name)?, source, file).await })
    }

    fn prepare<'a>(
        &'a self,
        name: &'a str,
        source: &'a str,
        file: &'a Path,
    ) -> Reply<'a, Vec<Attachment>> {
        Box::pin(async move { import::prepare(&self.0, repo_name(name)?, source, file).await })
    }

    fn attachment<'a>(&'a self, name: &'a str, oid: &'a str) -> Reply<'a, Option<BlobHash>> {
        Box::pin(async move {
            let repo = self.0.git_repo(&repo_name(name)?).await?;
            let mut found = lfs::find(&self.0, repo.content_id, &[lfs::checked_oid(oid)?]).await?;
            Ok(found.pop().flatten().map(|data| data.hash))
        })
    }

    fn import_attachment<'a>(
        &'a self,
        name: &'a str,
        source: &'a str,
        oid: &'a str,
        file: &'a Path,
    ) -> Reply<'a, ()> {
        Box::pin(
            async move { import::lfs_object(&self.0, repo_name(name)?, source, oid, file).await },
        )
    }

    fn refs<'a>(&'a self, name: &'a str) -> Reply<'a, Vec<(String, String)>> {
        Box::pin(async move {
            let edit = Edit::begin(&self.0, &repo_name(name)?, random()).await?;
            let refs = shared_refs(&edit).await?;
            Ok(refs.iter().map(|one| (one.name.to_string(), one.oid.to_string())).collect())
        })
    }

    fn promote<'a>(&'a self, name: &'a str) -> Reply<'a, ()> {
        Box::pin(async move {
            for _ in 0..MAX_EDIT_ATTEMPTS {
                let mut edit = Edit::begin(&self.0, &repo_name(name)?, random()).await?;
                let source = edit.row.origin.as_mut().and_then(|origin| origin.source.take());
                if source.is_none() || edit.commit(&mut None).await? {
                    return Ok(());
                }
            }
            Err(too_many_conflicts())
        })
    }
}

async fn shared_refs(edit: &Edit) -> ApiResult<Vec<ExportedRef>> {
    let scan = || REFS.scan().under(&edit.row.repo.content_id).at(edit.revision());
    let refs = rows::all(&edit.forge.site.store, scan).await?.into_iter().filter_map(|row| {
        Some(ExportedRef { name: row.key.1.parse().ok().filter(is_shared)?, oid: row.value.oid })
    });
    Ok(refs.collect())
}

async fn lfs_objects(edit: &Edit) -> ApiResult<Vec<LfsObject>> {
    let mut scan = LFS_OBJECTS.scan().under(&edit.row.repo.content_id).at(edit.revision());
    let mut objects = Vec::new();
    while let Some(page) = scan.next_page(&edit.forge.site.store).await? {
        let rows = page.complete()?.into_iter();
        objects.extend(rows.map(|row| LfsObject { oid: row.key.1, bytes: row.value.bytes }));
        if objects.len() > MAX_MIRRORED_LFS_OBJECTS {
            return Err(too_large(format!(
                "a mirror has at most {MAX_MIRRORED_LFS_OBJECTS} LFS objects; split the repository"
            )));
        }
    }
    Ok(objects)
}

async fn summarize(edit: &Edit) -> ApiResult<CopySummary> {
    let mut named = BTreeSet::new();
    let objects = shared_refs(edit).await?.into_iter().map(|one| one.oid);
    Ok(CopySummary {
        version: edit.row.version,
        objects: objects.filter(|oid| named.insert(*oid)).take(MAX_SUMMARY_OBJECTS).collect(),
        lfs: lfs_sums(&lfs_objects(edit).await?),
        content: edit.row.origin.as_ref().map(|origin| origin.content),
    })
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
    let call = call.for_new_pack(free_space(path).map_err(file_error)?.min(MAX_EXPORT_BYTES));
    let written = call.input(input).output_file(header.write(path).await?).bytes().await;
    if path.metadata().map_err(file_error)?.len() >= MAX_EXPORT_BYTES {
        return Err(too_large(format!(
            "the mirror lacks more than {} GiB of the repository; move large files to Git LFS",
            MAX_EXPORT_BYTES >> 30
        )));
    }
    written.map(drop)
}
