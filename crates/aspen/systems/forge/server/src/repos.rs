//! Creating, configuring, listing and removing repositories.

use std::collections::BTreeSet;
use std::sync::Arc;

use aspen_api::{ApiError, ErrorCode};
use aspen_forge::limits::{MAX_APPROVALS, MAX_FORGE_PAGE, MAX_PROTECTED_BRANCHES, MAX_REPOS};
use aspen_forge::requests::{ListRepos, NewSettings, RepoList};
use aspen_forge::{FoldedRefs, Holder, RefName, Repo, RepoId, RepoName, RepoSettings, Role};
use aspen_part::{Undo, copied_id};
use aspen_table::Txn;
use tokio::time::Instant;

use crate::edit::{Edit, retry, too_many_conflicts};
use crate::limits::{FORGE_RETRY_TIME, MAX_EDIT_ATTEMPTS};
use crate::rows::{self, FREED_NAMES, FreedName, Origin, REFS, REMOVED, REPOS, Receipt, RepoRow};
use crate::{ApiResult, Forge, Person, conflict, invalid, random, too_large};

/// Checks a title or a description.
pub(crate) fn one_line(what: &str, text: &str) -> ApiResult<()> {
    if text.contains(char::is_control) {
        Err(invalid(format!("the {what} must be one line without control characters")))
    } else {
        Ok(())
    }
}

impl Edit {
    /// Begins an empty content. The leader deletes the rows of the old one afterwards (`maintenance.rs`).
    pub(crate) fn drop_content(&mut self) {
        let old = self.row.repo.clone();
        self.set(&REMOVED, &old.content_id, &old.name);
        self.row.repo = Repo { content_id: RepoId(random()), bytes: 0, pushed_ms: None, ..old };
        self.row.last_pack = 0;
    }
}

/// Whether a change has more than the description.
fn changes_rules(new: &NewSettings) -> bool {
    (NewSettings { description: None, ..new.clone() }) != NewSettings::default()
}

fn apply(settings: &mut RepoSettings, new: &NewSettings, is_pijul: bool) -> ApiResult<()> {
    if is_pijul && changes_rules(new) {
        return Err(invalid(
            "a Pijul repository has only the setting --description; leave out the others",
        ));
    }
    if let Some(description) = &new.description {
        one_line("description", description)?;
        settings.description.clone_from(description);
    }
    if let Some(branch) = &new.default_branch {
        settings.default_branch = branch.clone();
    }
    settings.required_approvals = new.required_approvals.unwrap_or(settings.required_approvals);
    settings.protected.retain(|branch| !new.unprotect.contains(branch));
    settings.protected.extend(new.protect.iter().cloned());
    settings.protected.sort();
    settings.protected.dedup();
    settings.protected_tags.retain(|pattern| !new.unprotect_tags.contains(pattern));
    settings.protected_tags.extend(new.protect_tags.iter().cloned());
    settings.protected_tags.sort();
    settings.protected_tags.dedup();
    settings.requires_run = new.requires_run.unwrap_or(settings.requires_run);
    settings.secrets = new.secrets.unwrap_or(settings.secrets);
    if settings.protected_tags.len() > MAX_PROTECTED_BRANCHES {
        return Err(too_large(format!(
            "a repository protects at most {MAX_PROTECTED_BRANCHES} patterns of tags; use one such as v*"
        )));
    }
    if usize::from(settings.required_approvals) > MAX_APPROVALS {
        return Err(invalid(format!("a merge can require at most {MAX_APPROVALS} approvals")));
    }
    if settings.protected.len() > MAX_PROTECTED_BRANCHES {
        return Err(too_large(format!(
            "a repository protects at most {MAX_PROTECTED_BRANCHES} names; a name such as release also protects \
             all branches below it"
        )));
    }
    Ok(())
}

/// Refuses a protection that refs of the repository already get around.
async fn ensure_no_lookalikes(edit: &Edit) -> ApiResult<()> {
    let scan = || REFS.scan().under(&edit.row.repo.content_id).at(edit.revision());
    let found = rows::all(&edit.forge.site.store, scan).await?;
    let names: BTreeSet<RefName> = found.iter().filter_map(|row| row.key.1.parse().ok()).collect();
    let settings = &edit.row.repo.settings;
    let mut folded = FoldedRefs::default();
    names.iter().for_each(|name| folded.add(settings, name));
    let all = names.iter().filter(|name| settings.is_lookalike(name, &folded));
    match all.take(10).map(RefName::as_str).collect::<Vec<_>>().join(" ") {
        none if none.is_empty() => Ok(()),
        some => Err(conflict(format!(
            "git could take these refs for protected ones: {some}. Delete them first, with \"git push origin \
             --delete REF\""
        ))),
    }
}

/// Restores repositories from a backup.
pub(crate) async fn restore(undo: Arc<Undo>) -> ApiResult<()> {
    let rename = |name: &RepoName, mut row: RepoRow| {
        for id in [&mut row.repo.id, &mut row.repo.content_id] {
            id.0 = copied_id(id.0, name.as_str());
        }
        // Under another name, a mirror is a repository of its own.
        row.origin.take_if(|_| row.repo.name != *name);
        row.repo.name = name.clone();
        Ok(row)
    };
    undo.copy_things(&REPOS, rename).await
}

impl Forge {
    /// A repository, without its cache. `NOT_FOUND` if there is none with the name.
    #[net_task::boxed]
    pub async fn repo(&self, name: &RepoName) -> ApiResult<Repo> {
        Ok(self.row(name, Instant::now() + FORGE_RETRY_TIME).await?.0.repo)
    }

    /// The same for a request of git. `INVALID_REQUEST` for a Pijul repository.
    pub(crate) async fn git_repo(&self, name: &RepoName) -> ApiResult<Repo> {
        let (row, _) = self.row(name, Instant::now() + FORGE_RETRY_TIME).await?;
        row.ensure_git().map(|()| row.repo)
    }

    /// The same for an upload. `FORBIDDEN` for a mirror.
    pub(crate) async fn writable_repo(&self, name: &RepoName) -> ApiResult<Repo> {
        let (row, _) = self.row(name, Instant::now() + FORGE_RETRY_TIME).await?;
        row.ensure_git().and(row.ensure_writable()).map(|()| row.repo)
    }

    /// One page of the repositories that a person may read. It may be empty and still have a next page.
    #[net_task::boxed]
    pub async fn repos(&self, person: &Person, list: &ListRepos) -> ApiResult<RepoList> {
        let mut repos = Vec::<Repo>::new();
        let mut after = list.after.clone();
        loop {
            let scan = || REPOS.scan().starting_with(&list.prefix).continuing(after.as_ref());
            let page = retry(|| scan().page(&self.site.store)).await?;
            after.clone_from(&page.next);
            repos.extend(
                page.values().map(|row| row.repo).filter(|repo| person.may(Role::Read, &repo.name)),
            );
            if repos.len() > MAX_FORGE_PAGE {
                repos.truncate(MAX_FORGE_PAGE);
                return Ok(RepoList { after: repos.last().map(|last| last.name.clone()), repos });
            } else if after.is_none() {
                return Ok(RepoList { repos, after });
            }
        }
    }

    pub(crate) async fn create(
        &self,
        name: &RepoName,
        new: &NewSettings,
        is_pijul: bool,
        (maintainer, origin): (Option<Holder>, Option<Origin>),
        nonce: u64,
    ) -> ApiResult<Repo> {
        let mut settings = RepoSettings::default();
        apply(&mut settings, new, is_pijul)?;
        if is_pijul {
            self.program.pijul().await?
        } else {
            self.program.path().await?
        };
        let _creating = self.creating.lock().await;
        let store = &self.site.store;
        let all = REPOS.scan().keys(store, MAX_REPOS).await?;
        if all.len() >= MAX_REPOS {
            return Err(too_large(format!(
                "the cluster has {MAX_REPOS} repositories; remove one first"
            )));
        }
        if self.site.disk_quotas.has_quotas() {
            crate::quotas::check_count(name, &all)?;
        }
        let repo = Repo {
            name: name.clone(),
            id: RepoId(random()),
            content_id: RepoId(random()),
            settings,
            created_ms: self.site.member.wall().0,
            pushed_ms: None,
            bytes: 0,
            open_issues: 0,
            open_patches: 0,
        };
        let receipts = vec![Receipt { nonce, number: 0 }];
        let row = &RepoRow {
            repo,
            version: 1,
            last_pack: 0,
            last_number: 0,
            receipts,
            is_pijul,
            name_freed_ms: None,
            maintainer,
            origin,
        };
        let create = |txn: Txn| async move {
            match txn.get(&REPOS, name).await? {
                None => {
                    let name_freed_ms = txn.get(&FREED_NAMES, name).await?.map(|it| it.freed_ms);
                    txn.delete(&FREED_NAMES, name);
                    txn.set(&REPOS, name, &RepoRow { name_freed_ms, ..row.clone() });
                }
                Some(known) if known.receipts.contains(&row.receipts[0]) => return Ok(known.repo),
                Some(_) => return Err(conflict(format!("the repository {name} exists already"))),
            }
            Ok(row.repo.clone())
        };
        self.site.transactor().run(create).await
    }

    /// `writer` is the caller, unless that is an administrator of the repository.
    pub(crate) async fn configure(
        self: &Arc<Self>,
        name: &RepoName,
        new: &NewSettings,
        writer: Option<Holder>,
        nonce: u64,
    ) -> ApiResult<Repo> {
        for _ in 0..MAX_EDIT_ATTEMPTS {
            let mut edit = Edit::begin(self, name, nonce).await?;
            if edit.receipt().is_some() {
                return Ok(edit.row.repo);
            }
            if writer.is_some() && writer != edit.row.maintainer {
                let text = format!("changing the settings needs the capability repo-admin:{name}");
                return Err(ApiError::new(ErrorCode::Forbidden, text));
            }
            // The creator must not undo the rules of an administrator, or reach the secrets behind them.
            if writer.is_none() && changes_rules(new) {
                edit.row.maintainer = None;
            }
            apply(&mut edit.row.repo.settings, new, edit.row.is_pijul)?;
            if !new.protect.is_empty() || !new.protect_tags.is_empty() {
                ensure_no_lookalikes(&edit).await?;
            }
            edit.outdate_caches();
            let repo = edit.row.repo.clone();
            if edit.commit(&mut None).await? {
                return Ok(repo);
            }
        }
        Err(too_many_conflicts())
    }

    /// Gives a repository new, empty content. The leader deletes the rows of the old content afterwards.
    pub(crate) async fn clear(self: &Arc<Self>, name: &RepoName, nonce: u64) -> ApiResult<Repo> {
        for _ in 0..MAX_EDIT_ATTEMPTS {
            let mut edit = Edit::begin_write(self, name, nonce).await?;
            if edit.receipt().is_some() {
                return Ok(edit.row.repo);
            }
            edit.drop_content();
            let repo = edit.row.repo.clone();
            if edit.commit(&mut None).await? {
                return Ok(repo);
            }
        }
        Err(too_many_conflicts())
    }

    /// Ends a repository at once. The leader deletes its other rows afterwards (`maintenance.rs`).
    pub(crate) async fn remove(self: &Arc<Self>, name: &RepoName) -> ApiResult<Repo> {
        for _ in 0..MAX_EDIT_ATTEMPTS {
            let mut edit = Edit::begin(self, name, random()).await?;
            let repo = edit.row.repo.clone();
            edit.set(&REMOVED, &repo.id, name);
            edit.set(&REMOVED, &repo.content_id, name);
            edit.set(&FREED_NAMES, name, &FreedName { freed_ms: self.site.member.wall().0 });
            if edit.commit_removal().await? {
                return Ok(repo);
            }
        }
        Err(too_many_conflicts())
    }
}
