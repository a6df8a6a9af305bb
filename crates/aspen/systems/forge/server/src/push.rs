//! Checks the ref updates of a push, and commits them in one transaction.
//!
//! Invariants: a ref changes only if it still has the object that the client saw; a protected branch or tag
//! never changes, and no ref looks like one; an atomic push changes all of its refs or none; an open patch
//! follows its branch.

use std::collections::BTreeSet;
use std::sync::Arc;

use aspen_api::{ApiError, ErrorCode};
use aspen_forge::requests::OpenPatch;
use aspen_forge::{Branch, FoldedRefs, InvalidName, Oid, RefName, RepoId, RepoName, ReviewKind};

use crate::amend::{Amendment, Editor};
use crate::edit::{Edit, too_many_conflicts};
use crate::limits::{MAX_EDIT_ATTEMPTS, MAX_REFS, MAX_REFS_PER_TRANSACTION};
use crate::options::{Options, TAGS_WITH_PIPELINES};
use crate::person::Actor;
use crate::quarantine::{NewPack, Quarantine};
use crate::reviews::Loaded;
use crate::rows::RefRow;
use crate::{
    ApiResult, Cause, Forge, Git, PIPELINE_FILE, conflict, depth, invalid, random, tags, too_large,
};

/// The refs that clients push.
const NAMESPACES: [&str; 3] = ["refs/heads/", "refs/tags/", "refs/notes/"];

/// What a client wants of one ref. `None` is a ref that does not exist.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Command {
    pub(crate) old: Option<Oid>,
    pub(crate) new: Option<Oid>,
    pub(crate) name: String,
}

/// What became of a push.
#[derive(Default)]
pub(crate) struct Report {
    /// For each command, nothing or why it was refused.
    pub(crate) results: Vec<Result<(), String>>,
    /// Lines for the person.
    pub(crate) notes: Vec<String>,
}

/// A push whose pack has arrived.
pub(crate) struct Push {
    pub(crate) forge: Arc<Forge>,
    pub(crate) repo: RepoName,
    /// The content that the pack is checked against.
    pub(crate) id: RepoId,
    pub(crate) actor: Actor,
    /// The team that the pack counts for.
    pub(crate) team: Option<String>,
    /// Whether that person administers the repository.
    pub(crate) is_admin: bool,
    /// The address of the repository's pages, if the push came over HTTP.
    pub(crate) pages: Option<String>,
    pub(crate) is_atomic: bool,
}

/// The new object of a ref.
#[derive(Clone, Default)]
pub(crate) struct Tip {
    exists: bool,
    /// The name inside it, if it is an annotated tag.
    inner_name: Option<String>,
    /// The commit that it is, or that it is a tag of.
    pub(crate) commit: Option<Oid>,
    /// The tree that it is, or that it is a tag of.
    tree: Option<Oid>,
    has_pipeline: bool,
}

/// The pack of a push. It becomes a blob only if the push changes a ref, and is gone once its row is written.
pub(crate) struct Objects {
    pub(crate) checked: Option<Quarantine>,
    pub(crate) stored: Option<NewPack>,
}

impl Objects {
    /// Git with the objects that the cache does not have yet.
    pub(crate) fn git(&self) -> Option<&Git> {
        let stored = self.stored.as_ref().map(|pack| &pack.objects);
        self.checked.as_ref().or(stored).map(|objects| &objects.git)
    }
}

impl Report {
    /// The report of a push of which nothing happens.
    pub(crate) fn refusal(commands: usize, error: &ApiError) -> Self {
        let mut report = Self::default();
        report.fail(commands, error);
        report
    }

    /// Refuses all commands that have no result yet.
    fn fail(&mut self, commands: usize, error: &ApiError) {
        self.notes.extend(error.message.lines().map(|line| format!("error: {line}")));
        if error.message.contains("did not receive expected object") {
            self.notes.push(
                "hint: if your clone is shallow, run \"git fetch --unshallow\" first".to_owned(),
            );
        }
        let why = match error.code {
            ErrorCode::Timeout => "outcome unknown; fetch to see it",
            _ => "see the error above",
        };
        self.results.resize(commands, Err(why.to_owned()));
    }
}

async fn tips(git: &Git, commands: &[Command]) -> ApiResult<Vec<Tip>> {
    let questions = |oid: Oid| {
        [
            oid.to_string(),
            format!("{oid}^{{commit}}"),
            format!("{oid}:{PIPELINE_FILE}"),
            format!("{oid}^{{tree}}"),
        ]
    };
    let names: Vec<_> =
        commands.iter().filter_map(|command| command.new).flat_map(questions).collect();
    let objects = if names.is_empty() { Vec::new() } else { git.objects(&names).await? };
    let annotated = objects.iter().step_by(4).flatten().filter(|(_, kind)| kind == "tag");
    let annotated: Vec<_> = annotated.map(|(oid, _)| *oid).collect();
    let inner_names = tags::inner_names(git, &annotated).await?;
    let mut found = objects.chunks_exact(4).map(|answers| Tip {
        inner_name: answers[0].as_ref().and_then(|(oid, _)| inner_names.get(oid).cloned()),
        exists: answers[0].is_some(),
        commit: answers[1].as_ref().map(|(oid, _)| *oid),
        has_pipeline: answers[2].is_some(),
        tree: answers[3].as_ref().filter(|_| answers[1].is_none()).map(|(oid, _)| *oid),
    });
    Ok(commands
        .iter()
        .map(|command| command.new.and_then(|_| found.next()).unwrap_or_default())
        .collect())
}

/// The new object of each command, unless its folders are nested too deeply.
pub(crate) async fn checked_tips(git: &Git, commands: &[Command]) -> ApiResult<Vec<Tip>> {
    let tips = tips(git, commands).await?;
    let commits: Vec<_> = tips.iter().filter_map(|tip| tip.commit).collect();
    let trees: Vec<_> = tips.iter().filter_map(|tip| tip.tree).collect();
    depth::check(git, &commits, &trees).await?;
    Ok(tips)
}

/// The ref that a new ref cannot exist beside: clones store `a` as a file, and `a/b` in a folder.
pub(crate) fn obstacle<'e>(edit: &'e Edit, name: &str) -> Option<&'e String> {
    let mut folders =
        name.match_indices('/').filter_map(|(at, _)| edit.refs.get_key_value(&name[..at]));
    let below = format!("{name}/");
    let inside =
        edit.refs.range(below.clone()..).next().filter(|(other, _)| other.starts_with(&below));
    folders.next().or(inside).map(|(other, _)| other)
}

impl Push {
    /// The file in the quarantine that has the pack.
    pub(crate) const PACK: &str = "pushed";

    pub(crate) async fn run(
        self,
        commands: &[Command],
        options: &[String],
        objects: Option<Quarantine>,
    ) -> Report {
        let mut report = Report::default();
        if let Err(error) = self.decide(commands, options, objects, &mut report).await {
            report.fail(commands.len(), &error);
        }
        report
    }

    async fn decide(
        &self,
        commands: &[Command],
        options: &[String],
        objects: Option<Quarantine>,
        report: &mut Report,
    ) -> ApiResult<()> {
        let options = Options::read(&self.repo, commands, options)?;
        if commands.iter().map(|command| &command.name).collect::<BTreeSet<_>>().len()
            < commands.len()
        {
            return Err(invalid("the push names a ref twice"));
        }
        if self.is_atomic && commands.len() > MAX_REFS_PER_TRANSACTION {
            return Err(too_large(format!(
                "an atomic push changes at most {MAX_REFS_PER_TRANSACTION} refs"
            )));
        }
        if let Some(objects) = &objects {
            objects.check(&objects.file(Self::PACK)).await?;
        }
        let mut objects = Objects { checked: objects, stored: None };
        for commands in commands.chunks(MAX_REFS_PER_TRANSACTION) {
            let done = self.commit(commands, &options, &mut objects).await?;
            report.results.extend(done.results);
            report.notes.extend(done.notes);
        }
        Ok(())
    }

    /// The new object of each command. The check of their folders takes long, so it needs no lock.
    async fn checked_tips(&self, commands: &[Command], objects: &Objects) -> ApiResult<Vec<Tip>> {
        let git = match objects.git() {
            Some(git) => git.clone(),
            None => self.forge.open(&self.repo).await?.git,
        };
        checked_tips(&git, commands).await
    }

    /// One transaction. It takes the pack if it changes any ref.
    async fn commit(
        &self,
        commands: &[Command],
        options: &Options,
        objects: &mut Objects,
    ) -> ApiResult<Report> {
        let nonce = random();
        let tips = self.checked_tips(commands, objects).await?;
        for _ in 0..MAX_EDIT_ATTEMPTS {
            let mut edit = Edit::begin_write(&self.forge, &self.repo, nonce).await?;
            if edit.row.repo.content_id != self.id {
                return Err(conflict("the repository was removed or cleared during the push"));
            }
            let cache = edit.load_refs().await?;
            let mut report = self.plan(&mut edit, commands, &tips, options).await?;
            report
                .notes
                .extend(edit.follow_bases(&self.actor, objects.git().unwrap_or(&cache)).await?);
            if self.is_atomic && report.results.iter().any(Result::is_err) {
                let others = report.results.iter_mut().filter(|result| result.is_ok());
                others.for_each(|result| *result = Err("atomic push failed".to_owned()));
                return Ok(Report { notes: Vec::new(), ..report });
            }
            if let Some(checked) = objects.checked.take_if(|_| edit.has_writes()) {
                // That can take minutes, in which others change the repository. So the push is judged again.
                drop(edit);
                objects.stored = Some(checked.store(&self.forge, self.team.as_deref()).await?);
            } else if !edit.has_writes() || edit.commit(&mut objects.stored).await? {
                return Ok(report);
            }
        }
        Err(too_many_conflicts())
    }

    /// Adds the commands that are allowed to an edit, with their patches and events.
    async fn plan(
        &self,
        edit: &mut Edit,
        commands: &[Command],
        tips: &[Tip],
        options: &Options,
    ) -> ApiResult<Report> {
        let mut report = Report::default();
        let mut changed = Vec::new();
        let patch = options.patch.as_ref();
        let had_branches = edit.refs.keys().any(|name| name.starts_with("refs/heads/"));
        let mut folded = folded_refs(edit);
        for (command, tip) in commands.iter().zip(tips) {
            let judged = self.judge(edit, &folded, command, tip);
            if let Ok(Some(name)) = &judged {
                if command.new.is_some() {
                    folded.add(&edit.row.repo.settings, name);
                }
                edit.set_ref(&self.actor, name, command.new);
                let has_pipeline = tip.has_pipeline && !options.skips_pipelines;
                changed.push((name.clone(), command, Tip { has_pipeline, ..tip.clone() }));
            }
            report.results.push(judged.map(drop));
        }
        let branches: Vec<_> = changed.iter().filter_map(|(name, ..)| name.branch()).collect();
        if !had_branches && patch.is_none() {
            adopt_default_branch(edit, &branches);
        }
        let mut numbers = edit.open_patches(&branches).await?.into_iter();
        let mut has_capacity = true;
        for (name, command, tip) in changed {
            if let Some(branch) = name.branch() {
                let patch = patch.filter(|patch| patch.branch == branch);
                has_capacity &=
                    self.follow(edit, (numbers.next().flatten(), patch), &tip, &mut report).await?;
            }
            let is_tag = command.name.starts_with("refs/tags/");
            if tip.has_pipeline && is_tag && options.has_many_tags {
                has_capacity = false;
            } else if let Some(commit) =
                tip.commit.filter(|_| tip.has_pipeline && (is_tag || name.branch().is_some()))
            {
                let event =
                    edit.event(&self.actor, (Cause::Push, None), (name, command.old), commit);
                has_capacity &= edit.tell(&event);
            }
        }
        if !has_capacity {
            report.notes.push(format!(
                "warning: not all refs of this push start pipelines: it has more than {TAGS_WITH_PIPELINES} tags, or \
                 many branches. Start one with \"aspen ci run\""
            ));
        }
        Ok(report)
    }

    /// The ref that a command changes; `None` if the ref is as wanted already.
    fn judge(
        &self,
        edit: &Edit,
        folded: &FoldedRefs,
        command: &Command,
        tip: &Tip,
    ) -> Result<Option<RefName>, String> {
        let name: RefName = command.name.parse().map_err(|error: InvalidName| error.to_string())?;
        let now = edit.refs.get(&command.name).copied();
        let settings = &edit.row.repo.settings;
        if now == command.new {
            return Ok(None);
        }
        if !NAMESPACES.iter().any(|namespace| command.name.starts_with(namespace)) {
            match (self.administers_patch(edit, &name), now, command.new) {
                // Clients are not told the refs of patches, so they cannot name the old object.
                (true, _, None) => return Ok(Some(name)),
                (true, None, Some(_)) => {}
                _ => return Err("only branches, tags and notes can be pushed".to_owned()),
            }
        }
        self.judge_name(edit, folded, &name, now.is_none())?;
        if let Some(inner) = tip.inner_name.as_deref().filter(|inner| name.tag() != Some(inner)) {
            self.judge_inner_name(edit, folded, inner, command.new)?;
        }
        if command.name.starts_with("refs/heads/") {
            let branch = name.branch().ok_or("invalid branch name")?;
            match (settings.is_protected(&branch), now) {
                (true, Some(_)) => Err(
                    "protected branch: push another branch with -o patch=TITLE, and merge the patch",
                ),
                (true, None) if !self.creates_protected_refs(edit) => {
                    Err("protected branch: only an administrator of the repository creates it")
                }
                _ if command.new.is_none() && branch == settings.default_branch => {
                    Err("the default branch cannot be deleted; choose another one first")
                }
                _ if tip.exists && tip.commit != command.new => {
                    Err("a branch must point at a commit")
                }
                _ => Ok(()),
            }?;
        }
        if now != command.old {
            return Err("another push came first; fetch, and push again".to_owned());
        }
        if command.new.is_some() && !tip.exists {
            return Err("the pack lacks the object".to_owned());
        }
        match obstacle(edit, &command.name) {
            _ if now.is_some() => Ok(Some(name)),
            Some(other) => Err(format!("it cannot exist beside {other}")),
            None if edit.refs.len() >= MAX_REFS => {
                Err(format!("a repository has at most {MAX_REFS} refs"))
            }
            None => Ok(Some(name)),
        }
    }

    fn creates_protected_refs(&self, edit: &Edit) -> bool {
        self.is_admin || edit.row.maintainer.as_ref() == Some(&self.actor.name)
    }

    /// Keeps protected tags as they are, and new refs from standing in for protected ones.
    fn judge_name(
        &self,
        edit: &Edit,
        folded: &FoldedRefs,
        name: &RefName,
        is_new: bool,
    ) -> Result<(), &'static str> {
        let settings = &edit.row.repo.settings;
        // Few clones have a remote called `fix`, so an administrator may create `fix/main`.
        let hides_remote = name.branch().is_some_and(|own| settings.hides_remote_branch(&own));
        if is_new && (settings.is_lookalike(name, folded) || hides_remote && !self.is_admin) {
            return Err(
                "git could take this name for a protected branch or tag; choose another name",
            );
        }
        match name.tag().filter(|_| settings.protects(name)) {
            Some(_) if !is_new => Err("protected tag: it cannot be moved or deleted"),
            Some(_) if !self.creates_protected_refs(edit) => {
                Err("protected tag: only an administrator of the repository creates it")
            }
            Some(tag) if folded.has_branch(tag) => Err(
                "protected tag: git could take the branch of this name for it; delete that branch first",
            ),
            Some(_) | None => Ok(()),
        }
    }

    /// Keeps an annotated tag from calling itself a protected tag, under a ref with another name.
    fn judge_inner_name(
        &self,
        edit: &Edit,
        folded: &FoldedRefs,
        inner: &str,
        object: Option<Oid>,
    ) -> Result<(), &'static str> {
        let settings = &edit.row.repo.settings;
        let name = format!("refs/tags/{inner}");
        // `git tag stable v1.0` gives a tag a second ref.
        let is_alias = edit.refs.get(&name).copied() == object;
        let is_harmless = name
            .parse()
            .is_ok_and(|name| !settings.protects(&name) && !settings.is_lookalike(&name, folded));
        if self.is_admin || !settings.has_protection() || is_alias || is_harmless {
            Ok(())
        } else {
            Err(
                "git could take the name inside this annotated tag for a protected one; create the tag again",
            )
        }
    }

    /// Whether an administrator names the ref of a patch: to delete it, or to restore it after the repository
    /// was cleared.
    fn administers_patch(&self, edit: &Edit, name: &RefName) -> bool {
        let number = name.as_str().split('/').nth(2).and_then(|number| number.parse().ok());
        let is_old = |number| {
            (1..=edit.row.last_number).contains(&number) && *name == RefName::of_patch(number)
        };
        self.is_admin && number.is_some_and(is_old)
    }

    /// Applies the options of the push to an open patch, and moves the patch if the push deletes its base.
    async fn amend(
        &self,
        edit: &mut Edit,
        loaded: &mut Loaded,
        wanted: Option<&OpenPatch>,
    ) -> ApiResult<()> {
        if let Some(OpenPatch { title, text, base, .. }) = wanted {
            let text = Some(text.as_str()).filter(|text| !text.is_empty());
            let new = Amendment { title: Some(title), text, base: base.as_ref() };
            edit.amend(Editor { actor: &self.actor, is_admin: self.is_admin }, loaded, &new)
                .await?;
        }
        let default = edit.row.repo.settings.default_branch.clone();
        let patch = loaded.review.summary.patch.as_ref();
        if patch.is_some_and(|patch| edit.deletes(&patch.base) && patch.branch != default) {
            edit.retarget(&self.actor, loaded, &default)?;
        }
        Ok(())
    }

    /// Opens, revises or closes the patch of a branch that has changed. Returns whether the transaction has
    /// space for its event.
    async fn follow(
        &self,
        edit: &mut Edit,
        (open, wanted): (Option<u64>, Option<&OpenPatch>),
        tip: &Tip,
        report: &mut Report,
    ) -> ApiResult<bool> {
        let (verb, summary) = match (open, wanted, tip.commit) {
            (Some(number), wanted, head) => {
                let mut loaded = edit.load(ReviewKind::Patch, number).await?;
                if head.is_some() {
                    self.amend(edit, &mut loaded, wanted).await?;
                }
                match head {
                    Some(head) => edit.revise(&self.actor, &mut loaded, head)?,
                    None => edit.add(&self.actor, &mut loaded, aspen_forge::Action::Close {})?,
                };
                (if head.is_some() { "Updated" } else { "Closed" }, loaded.review.summary)
            }
            (None, Some(wanted), Some(head)) => (
                "Opened",
                edit.open_patch(
                    &self.actor,
                    wanted,
                    &RefRow { oid: head, pusher: self.actor.clone() },
                )?,
            ),
            (None, _, _) => return Ok(true),
        };
        let number = summary.number;
        let title = &summary.title;
        report.notes.push(format!("{verb} patch {number}: {title}"));
        report.notes.extend(self.pages.iter().map(|pages| format!("  {pages}/patches/{number}")));
        Ok(!tip.has_pipeline || edit.tell_of_patch(&self.actor, Cause::Patch, &summary))
    }
}

/// The refs that the names of new refs are compared with.
fn folded_refs(edit: &Edit) -> FoldedRefs {
    let settings = &edit.row.repo.settings;
    let mut folded = FoldedRefs::default();
    if !settings.protected_tags.is_empty() {
        let names = edit.refs.keys().filter_map(|name| name.parse().ok());
        names.for_each(|name| folded.add(settings, &name));
    }
    folded
}

/// A first push without `main` decides the default branch, unless the settings name or protect one.
fn adopt_default_branch(edit: &mut Edit, pushed: &[Branch]) {
    let settings = &mut edit.row.repo.settings;
    let usual = pushed.iter().find(|branch| branch.as_str() == "master").or(pushed.first());
    let is_chosen = settings.default_branch.as_str() != "main"
        || pushed.contains(&settings.default_branch)
        || settings.is_protected(&settings.default_branch);
    if let Some(branch) = usual.filter(|_| !is_chosen) {
        settings.default_branch = branch.clone();
    }
}
