//! Merges an export into the local copy, as a push by `cluster:SOURCE`, who is no administrator.
//!
//! Invariants: an import writes no event for pipelines; an import that learns nothing writes nothing; an export
//! changes nothing if another import from its source came after its summary.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use aspen_api::{ErrorCode, KeyValueStore};
use aspen_forge::requests::NewSettings;
use aspen_forge::{Branch, Holder, RepoId, RepoName, RepoSettings};
use aspen_part::SourceId;

use super::decision::{Decision, RefState};
use super::{ExportedRef, Header};
use crate::edit::{Edit, too_many_conflicts};
use crate::limits::{MAX_EDIT_ATTEMPTS, MAX_IMPORT_CONFLICTS, MAX_IMPORTED_REFS, MAX_REF_HOPS};
use crate::options::Options;
use crate::person::Actor;
use crate::push::{Command, Objects, Push, Tip};
use crate::quarantine::Quarantine;
use crate::quotas::team_of;
use crate::rows::{self, REFS, SOURCE_REFS, SOURCES, SourceRefRow, SourceRow};
use crate::{ApiResult, Forge, Git, OpenRepo, conflict, invalid, random};

const OPTIONS: Options = Options { patch: None, skips_pipelines: true, has_many_tags: false };

struct Import {
    push: Push,
    /// The id of the source's content.
    copy: RepoId,
    since: u64,
    refs: BTreeMap<String, ExportedRef>,
    /// The source's default branch, if that exists.
    default_branch: Option<Branch>,
    /// The local version at the summary, or after the last transaction of this import.
    version: u64,
}

/// Imports an export. Returns the conflicts.
pub(super) async fn run(
    forge: &Arc<Forge>,
    repo: RepoName,
    source: SourceId<'_>,
    file: &Path,
) -> ApiResult<Vec<String>> {
    let SourceId { name: source, since } = source;
    let name = format!("cluster:{source}").parse::<Holder>().ok().filter(|_| !source.contains('/'));
    let name = name.ok_or_else(|| invalid("invalid name of a source"))?;
    let _permit = forge.program.push_permit(name.as_str()).await?;
    let (header, pack) = Header::read(file).await?;
    let open = open_or_create(forge, &repo).await?;
    let push = Push {
        forge: forge.clone(),
        team: Some(team_of(&repo)),
        repo,
        id: open.repo.content_id,
        actor: Actor { name, may_run_commands: false },
        is_admin: false,
        pages: None,
        is_atomic: false,
    };
    let refs: BTreeMap<_, _> =
        header.refs.into_iter().map(|one| (one.name.to_string(), one)).collect();
    let default_branch =
        Some(header.default_branch).filter(|branch| refs.contains_key(branch.to_ref().as_str()));
    let mut import = Import {
        push,
        copy: header.copy,
        since,
        refs,
        default_branch,
        version: header.follower_version,
    };
    import.forget_namesake().await?;
    let pending = import.pending().await?;
    let objects = check_pack(forge, &open.git, &pending, pack).await?;
    import.commit_all(&pending, objects).await
}

async fn open_or_create(forge: &Arc<Forge>, repo: &RepoName) -> ApiResult<OpenRepo> {
    match forge.open(repo).await {
        Err(error) if error.code == ErrorCode::NotFound => {}
        open => return open,
    }
    match forge.create(repo, &NewSettings::default(), false, None, random()).await {
        Err(error) if error.code != ErrorCode::Conflict => Err(error),
        Ok(_) | Err(_) => forge.open(repo).await,
    }
}

/// Checks the pack, unless the repository has all new objects of the refs already.
async fn check_pack(
    forge: &Forge,
    cache: &Git,
    pending: &[Command],
    pack: File,
) -> ApiResult<Objects> {
    let ids: Vec<_> = pending.iter().filter_map(|one| Some(one.new?.to_string())).collect();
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

impl Import {
    fn source_key(&self) -> (RepoId, Holder) {
        (self.push.id, self.push.actor.name.clone())
    }

    fn ref_key(&self, name: &str) -> (RepoId, Holder, String) {
        (self.push.id, self.push.actor.name.clone(), name.to_owned())
    }

    fn is_echo(&self, name: &str) -> bool {
        self.refs.get(name).is_some_and(|one| one.route.contains(&self.push.id))
    }

    async fn begin(&self, nonce: u64) -> ApiResult<(Edit, Git)> {
        let mut edit = Edit::begin(&self.push.forge, &self.push.repo, nonce).await?;
        if edit.row.repo.content_id != self.push.id {
            return Err(conflict("the repository was removed or cleared during the import"));
        }
        edit.starts_pipelines = false;
        let cache = edit.load_refs().await?;
        Ok((edit, cache))
    }

    /// Makes the refs local that came under the source's name from another cluster, or from another repository.
    async fn forget_namesake(&self) -> ApiResult<()> {
        let store = &self.push.forge.site.store;
        let key = self.source_key();
        let known = SOURCES.get(store, &key).await?;
        if known
            .is_some_and(|row| (row.value.since, row.value.copy) != (self.since, Some(self.copy)))
        {
            SOURCE_REFS.scan().under(&key).clear(store).await?;
            store.write(vec![SOURCES.delete(&key)?]).await?;
        }
        Ok(())
    }

    /// The refs that have changed at the source or are in conflict. Deletions come first: they free names.
    async fn pending(&self) -> ApiResult<Vec<Command>> {
        let (edit, _) = self.begin(random()).await?;
        let scan = || SOURCE_REFS.scan().under(&self.source_key()).at(edit.revision());
        let known = rows::all(&edit.forge.site.store, scan).await?;
        let known: BTreeMap<_, _> = known.into_iter().map(|row| (row.key.2, row.value)).collect();
        let deleted = known.keys().filter(|name| !self.refs.contains_key(*name));
        let changed = self.refs.iter().filter(|(name, one)| {
            let is_done = known.get(*name).is_some_and(|row| row.is_merged && row.oid == one.oid);
            !(is_done || self.is_echo(name) && edit.refs.get(*name) == Some(&one.oid))
        });
        let command = |name: &String| Command {
            old: None,
            new: self.refs.get(name).map(|one| one.oid),
            name: name.clone(),
        };
        Ok(deleted.chain(changed.map(|(name, _)| name)).map(command).collect())
    }

    async fn commit_all(
        &mut self,
        mut pending: &[Command],
        mut objects: Objects,
    ) -> ApiResult<Vec<String>> {
        let mut conflicts = Vec::new();
        let mut count = MAX_IMPORTED_REFS;
        loop {
            let (batch, rest) = pending.split_at(count.min(pending.len()));
            let tips = self.push.checked_tips(batch, &objects).await?;
            let had_pack = objects.git().is_some();
            match self.commit(batch, &tips, &mut objects).await {
                // The pack could not be stored, and is gone.
                Err(error) if had_pack && objects.git().is_none() => return Err(error),
                // The open patches of these branches need space in the transaction too.
                Err(error) if error.code == ErrorCode::TooLarge && batch.len() > 1 => {
                    count = batch.len() / 2;
                    continue;
                }
                found => conflicts.extend(found?),
            }
            conflicts.truncate(MAX_IMPORT_CONFLICTS);
            if rest.is_empty() {
                return Ok(conflicts);
            }
            pending = rest;
        }
    }

    /// One transaction. It also stores the objects of conflicts, so that people can fetch and merge them.
    async fn commit(
        &mut self,
        batch: &[Command],
        tips: &[Tip],
        objects: &mut Objects,
    ) -> ApiResult<Vec<String>> {
        let nonce = random();
        for _ in 0..MAX_EDIT_ATTEMPTS {
            let (mut edit, cache) = self.begin(nonce).await?;
            let known = edit.get(&SOURCES, self.source_key()).await?.unwrap_or_default();
            let default_branch = self.new_default_branch(&edit, &known);
            let git = objects.git().unwrap_or(&cache);
            let conflicts =
                self.plan(&mut edit, git, (batch, tips), default_branch.as_ref()).await?;
            if !edit.has_writes() && default_branch == known.default_branch {
                return Ok(conflicts);
            } else if known.version > self.version {
                return Err(conflict("another import from this source came first; try again"));
            }
            if let Some(checked) = objects.checked.take() {
                // That can take minutes, in which others change the repository.
                drop(edit);
                let team = self.push.team.as_deref();
                objects.stored = Some(checked.store(&self.push.forge, team).await?);
                continue;
            }
            edit.outdate_caches();
            let version = edit.row.version;
            edit.set(
                &SOURCES,
                &self.source_key(),
                &SourceRow { version, default_branch, since: self.since, copy: Some(self.copy) },
            );
            if edit.commit(&mut objects.stored).await? {
                self.version = version;
                return Ok(conflicts);
            }
        }
        Err(too_many_conflicts())
    }

    /// The source that brought the first branch chooses the default branch, until a person chooses or protects
    /// one.
    fn new_default_branch(&self, edit: &Edit, known: &SourceRow) -> Option<Branch> {
        let settings = &edit.row.repo.settings;
        let is_new = settings.default_branch == RepoSettings::default().default_branch
            && !edit.refs.keys().any(|name| name.starts_with("refs/heads/"));
        let follows = is_new || known.default_branch.as_ref() == Some(&settings.default_branch);
        let wanted = self.default_branch.as_ref().or(known.default_branch.as_ref());
        wanted.filter(|_| follows && !settings.is_protected(&settings.default_branch)).cloned()
    }

    async fn states(&self, edit: &Edit, batch: &[Command]) -> ApiResult<Vec<RefState>> {
        let store = &edit.forge.site.store;
        let at = Some(edit.revision());
        let keys: Vec<_> = batch.iter().map(|one| (self.push.id, one.name.clone())).collect();
        let local = rows::values(store, (&REFS, &keys), at).await?;
        let keys: Vec<_> = batch.iter().map(|one| self.ref_key(&one.name)).collect();
        let known = rows::values(store, (&SOURCE_REFS, &keys), at).await?;
        let states = batch.iter().zip(local).zip(known).map(|((command, local), known)| RefState {
            name: command.name.clone(),
            local: local.as_ref().map(|row| row.oid),
            remote: command.new,
            is_from_source: local.is_some_and(|row| row.pusher == self.push.actor)
                && known.as_ref().is_some_and(|row| !row.route.is_empty()),
            is_echo: self.is_echo(&command.name),
            known,
        });
        Ok(states.collect())
    }

    /// Adds the changes of some refs to an edit. Returns the conflicts.
    async fn plan(
        &self,
        edit: &mut Edit,
        git: &Git,
        (batch, tips): (&[Command], &[Tip]),
        default_branch: Option<&Branch>,
    ) -> ApiResult<Vec<String>> {
        let mut conflicts = Vec::new();
        let mut followed = Vec::new();
        let mut commands = Vec::new();
        let mut new_tips = Vec::new();
        for (state, tip) in self.states(edit, batch).await?.into_iter().zip(tips) {
            match state.decide(git).await? {
                Decision::Follow => {
                    let name = state.name.clone();
                    commands.push(Command { old: state.local, new: state.remote, name });
                    new_tips.push(tip.clone());
                    followed.push(state);
                }
                decision => conflicts.extend(self.record(edit, &state, decision)),
            }
        }
        // The old default branch can be deleted only after this, and a first push would choose its own.
        let default_branch =
            default_branch.unwrap_or(&edit.row.repo.settings.default_branch).clone();
        edit.row.repo.settings.default_branch = default_branch.clone();
        let report = self.push.plan(edit, &commands, &new_tips, &OPTIONS).await?;
        edit.row.repo.settings.default_branch = default_branch;
        edit.follow_bases(&self.push.actor, git).await?;
        for (state, result) in followed.iter().zip(report.results) {
            let decision = result.map_or_else(Decision::Conflict, |()| Decision::Follow);
            conflicts.extend(self.record(edit, state, decision));
        }
        Ok(conflicts)
    }

    /// Records the source's value of a ref. Returns the sentence about a conflict.
    fn record(&self, edit: &mut Edit, state: &RefState, decision: Decision) -> Option<String> {
        let exported = self.refs.get(&state.name);
        let mut route = state.known.as_ref().map(|row| row.route.clone()).unwrap_or_default();
        let has_other_commits = state.has_other_commits();
        let conflict = match decision {
            Decision::Ignore => return None,
            Decision::Keep => None,
            Decision::Follow => {
                let earlier = exported.into_iter().flat_map(|one| one.route.iter().copied());
                route = earlier.take(MAX_REF_HOPS - 1).chain([self.copy]).collect();
                None
            }
            Decision::Conflict(why) => Some(state.describe_conflict(&why)),
        };
        let key = self.ref_key(&state.name);
        match state.remote.map(|oid| SourceRefRow {
            oid,
            is_merged: conflict.is_none(),
            route,
            has_other_commits,
        }) {
            row if row == state.known => {}
            Some(row) => edit.set(&SOURCE_REFS, &key, &row),
            // A later import tries the rejected deletion again.
            None if state.is_from_source && conflict.is_some() => {}
            None => edit.delete(&SOURCE_REFS, &key),
        }
        conflict
    }
}
