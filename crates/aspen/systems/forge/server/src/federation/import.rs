//! Makes a mirror equal to an export of its source. The rules of protected refs are for people, so they do not
//! apply.
//!
//! Invariants: an import writes no event for pipelines; an import that learns nothing writes nothing; an export
//! changes nothing if another import came after its summary.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use aspen_api::{ApiError, ErrorCode};
use aspen_forge::requests::NewSettings;
use aspen_forge::{Branch, InvalidName, RefName, RepoId, RepoName};
use aspen_part::Attachment;
use data_encoding::HEXLOWER;
use ring::digest::{Context, SHA256};

use super::header::Header;
use crate::cache::Refs;
use crate::edit::{Edit, too_many_conflicts};
use crate::limits::{MAX_EDIT_ATTEMPTS, MAX_LFS_BATCH_OBJECTS, MAX_REFS_PER_TRANSACTION};
use crate::person::Actor;
use crate::push::{Command, Objects, checked_tips, obstacle};
use crate::quarantine::Quarantine;
use crate::quotas::team_of;
use crate::rows::Origin;
use crate::{
    ApiResult, Forge, Git, conflict, file_error, invalid, lfs, on_disk, random, unavailable,
};

/// Begins a change of a mirror. `CONFLICT` if the repository is no mirror of this source.
async fn begin(forge: &Arc<Forge>, repo: &RepoName, source: &str, nonce: u64) -> ApiResult<Edit> {
    let edit = Edit::begin(forge, repo, nonce).await?;
    if edit.row.source() == Some(source) {
        Ok(edit)
    } else {
        Err(conflict(format!("the repository {repo} here is no mirror of {source}")))
    }
}

/// The same for an export. It creates the mirror if the name is free, and clears it if its source was cleared:
/// a forced push alone would leave a leaked password readable.
async fn open(
    forge: &Arc<Forge>,
    repo: &RepoName,
    source: &str,
    header: &Header,
) -> ApiResult<Edit> {
    let Header { id, content, .. } = *header;
    let mut edit = match begin(forge, repo, source, random()).await {
        Err(error) if error.code == ErrorCode::NotFound => {
            let origin = Origin { id, source: Some(source.to_owned()), version: 0, content };
            forge
                .create(repo, &NewSettings::default(), false, (None, Some(origin)), random())
                .await?;
            begin(forge, repo, source, random()).await?
        }
        edit => edit?,
    };
    if edit.row.shared_id() != id {
        return Err(conflict(format!("{repo} here mirrors another repository of {source}")));
    }
    let Some(origin) = edit.row.origin.as_mut().filter(|it| it.content != content) else {
        return Ok(edit);
    };
    if origin.version > header.follower_version {
        return Err(changed_meanwhile());
    }
    origin.content = content;
    edit.drop_content();
    if edit.commit(&mut None).await? {
        begin(forge, repo, source, random()).await
    } else {
        Err(changed_meanwhile())
    }
}

fn changed_meanwhile() -> ApiError {
    unavailable("the mirror has changed during the import; try again")
}

/// The LFS objects that the mirror lacks. They arrive before the refs, so that a clone never misses a file.
pub(super) async fn prepare(
    forge: &Arc<Forge>,
    repo: RepoName,
    source: &str,
    file: &Path,
) -> ApiResult<Vec<Attachment>> {
    let (header, _) = Header::read(file).await?;
    let content = open(forge, &repo, source, &header).await?.row.repo.content_id;
    let mut missing = Vec::new();
    for objects in header.lfs.chunks(MAX_LFS_BATCH_OBJECTS) {
        let oids = objects.iter().map(|one| lfs::checked_oid(&one.oid));
        let found = lfs::find(forge, content, &oids.collect::<ApiResult<Vec<_>>>()?).await?;
        for (object, _) in objects.iter().zip(found).filter(|(_, found)| found.is_none()) {
            missing.push(Attachment {
                id: object.oid.clone(),
                bytes: lfs::checked_size(object.bytes)?,
            });
        }
    }
    Ok(missing)
}

pub(super) async fn lfs_object(
    forge: &Arc<Forge>,
    repo: RepoName,
    source: &str,
    oid: &str,
    file: &Path,
) -> ApiResult<()> {
    let mirror = begin(forge, &repo, source, random()).await?.row.repo;
    if sha256(File::open(file).map_err(file_error)?).await? != oid {
        return Err(invalid(format!("the source sent other bytes than the LFS object {oid}")));
    }
    let input = File::open(file).map_err(file_error)?;
    let (data, hold) = forge.store_blob(input, Some(&team_of(&repo))).await?;
    lfs::record(forge, &mirror, oid, data).await?;
    hold.end().await;
    Ok(())
}

async fn sha256(mut file: File) -> ApiResult<String> {
    on_disk(move || {
        let mut hash = Context::new(&SHA256);
        let mut buffer = vec![0; 256 << 10];
        loop {
            match file.read(&mut buffer)? {
                0 => return Ok(HEXLOWER.encode(hash.finish().as_ref())),
                count => hash.update(&buffer[..count]),
            }
        }
    })
    .await
}

struct Import<'a> {
    forge: &'a Arc<Forge>,
    repo: RepoName,
    source: &'a str,
    actor: Actor,
    /// The content that the pack is checked against.
    content: RepoId,
    default_branch: Branch,
    /// The local version at the summary, or after the last transaction of this import.
    version: u64,
    objects: Objects,
}

pub(super) async fn run(
    forge: &Arc<Forge>,
    repo: RepoName,
    source: &str,
    file: &Path,
) -> ApiResult<()> {
    let name =
        format!("cluster:{source}").parse().map_err(|_| invalid("invalid name of a source"))?;
    let actor = Actor { name, may_run_commands: false };
    let _permit = forge.program.push_permit(actor.name.as_str()).await?;
    let (header, pack) = Header::read(file).await?;
    let mut edit = open(forge, &repo, source, &header).await?;
    let cache = edit.load_refs().await?;
    let commands = differences(&edit.refs, &header);
    if commands.is_empty() && edit.row.repo.settings.default_branch == header.default_branch {
        return Ok(());
    }
    let content = edit.row.repo.content_id;
    drop(edit);
    let objects = check_pack(forge, &cache, &commands, pack).await?;
    let Header { default_branch, follower_version: version, .. } = header;
    let mut import =
        Import { forge, repo, source, actor, content, default_branch, version, objects };
    // An import that only changes the default branch takes one transaction too.
    let none = commands.is_empty().then_some(&commands[..]);
    for batch in commands.chunks(MAX_REFS_PER_TRANSACTION).chain(none) {
        import.check(batch, &cache).await?;
        import.commit(batch).await?;
    }
    Ok(())
}

/// The refs that differ at the source. Deletions come first: they free names.
fn differences(local: &Refs, header: &Header) -> Vec<Command> {
    let wanted: BTreeMap<_, _> =
        header.refs.iter().map(|one| (one.name.as_str(), one.oid)).collect();
    let deleted = local.keys().map(String::as_str).filter(|name| !wanted.contains_key(name));
    let commands = deleted.chain(wanted.keys().copied()).map(|name| Command {
        old: local.get(name).copied(),
        new: wanted.get(name).copied(),
        name: name.to_owned(),
    });
    commands.filter(|command| command.old != command.new).collect()
}

/// Checks the pack, unless the repository has all new objects of the refs already.
async fn check_pack(
    forge: &Forge,
    cache: &Git,
    commands: &[Command],
    pack: File,
) -> ApiResult<Objects> {
    let ids: Vec<_> = commands.iter().filter_map(|one| Some(one.new?.to_string())).collect();
    if ids.is_empty() || cache.objects(&ids).await?.iter().all(Option::is_some) {
        return Ok(Objects { checked: None, stored: None });
    }
    let objects = Quarantine::new(forge, cache).await?;
    objects.check_file(pack).await?;
    if objects.git.objects(&ids).await?.iter().all(Option::is_some) {
        Ok(Objects { checked: Some(objects), stored: None })
    } else {
        Err(invalid("the export lacks the object of a ref"))
    }
}

impl Import<'_> {
    /// Refuses objects that would break clones, as a push does.
    async fn check(&self, batch: &[Command], cache: &Git) -> ApiResult<()> {
        let tips = checked_tips(self.objects.git().unwrap_or(cache), batch).await?;
        for (command, tip) in batch.iter().zip(tips) {
            if command.name.starts_with("refs/heads/") && tip.commit != command.new {
                return Err(invalid(format!("{} of the source is no commit", command.name)));
            }
        }
        Ok(())
    }

    /// One transaction. The first also stores the pack.
    async fn commit(&mut self, batch: &[Command]) -> ApiResult<()> {
        let nonce = random();
        for _ in 0..MAX_EDIT_ATTEMPTS {
            let mut edit = begin(self.forge, &self.repo, self.source, nonce).await?;
            let is_late = edit.row.origin.as_ref().is_some_and(|last| last.version > self.version);
            if is_late || edit.row.repo.content_id != self.content {
                return Err(changed_meanwhile());
            }
            edit.load_refs().await?;
            self.plan(&mut edit, batch)?;
            if let Some(checked) = self.objects.checked.take() {
                // That can take minutes, in which others read the repository.
                drop(edit);
                self.objects.stored =
                    Some(checked.store(self.forge, Some(&team_of(&self.repo))).await?);
                continue;
            }
            let version = edit.row.version;
            if edit.commit(&mut self.objects.stored).await? {
                self.version = version;
                return Ok(());
            }
        }
        Err(too_many_conflicts())
    }

    fn plan(&self, edit: &mut Edit, batch: &[Command]) -> ApiResult<()> {
        for Command { name, new, .. } in batch {
            if let Some(other) = new.and(obstacle(edit, name)) {
                return Err(invalid(format!("{name} of the source cannot exist beside {other}")));
            }
            let name: RefName =
                name.parse().map_err(|error: InvalidName| invalid(error.to_string()))?;
            edit.set_ref(&self.actor, &name, *new);
        }
        edit.row.repo.settings.default_branch = self.default_branch.clone();
        edit.outdate_caches();
        if let Some(origin) = &mut edit.row.origin {
            origin.version = edit.row.version;
        }
        Ok(())
    }
}
