//! What a push may do, and the transaction that does it.
//!
//! Invariants: a ref changes only if it still has the object that the client saw; a protected branch never
//! changes; an atomic push changes all of its refs or none; an open patch follows its branch.

use std::collections::BTreeSet;
use std::sync::Arc;

use aspen_api::{ApiError, ErrorCode};
use aspen_forge::requests::OpenPatch;
use aspen_forge::{Branch, InvalidName, Oid, RefName, RepoId, RepoName, ReviewKind, Role};

use crate::edit::{Edit, overtaken};
use crate::limits::{MAX_EDIT_ATTEMPTS, MAX_REFS, MAX_REFS_PER_TRANSACTION};
use crate::quarantine::{NewPack, Quarantine};
use crate::{
    Answer, Cause, Forge, Git, PIPELINE_FILE, Person, conflict, invalid, random, too_large,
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
    pub(crate) person: Person,
    /// The address of the repository's pages, if the push came over HTTP.
    pub(crate) pages: Option<String>,
    pub(crate) is_atomic: bool,
}

/// The new object of a ref.
#[derive(Clone, Copy, Default)]
struct Tip {
    exists: bool,
    /// The commit that it is, or that it is a tag of.
    commit: Option<Oid>,
    has_pipeline: bool,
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

async fn tips(git: &Git, commands: &[Command]) -> Answer<Vec<Tip>> {
    let questions =
        |oid: Oid| [oid.to_string(), format!("{oid}^{{commit}}"), format!("{oid}:{PIPELINE_FILE}")];
    let names: Vec<_> =
        commands.iter().filter_map(|command| command.new).flat_map(questions).collect();
    let objects = if names.is_empty() { Vec::new() } else { git.objects(&names).await? };
    let mut found = objects.chunks_exact(3).map(|answers| Tip {
        exists: answers[0].is_some(),
        commit: answers[1].as_ref().map(|(oid, _)| *oid),
        has_pipeline: answers[2].is_some(),
    });
    Ok(commands
        .iter()
        .map(|command| command.new.and_then(|_| found.next()).unwrap_or_default())
        .collect())
}

/// The ref that a new ref cannot exist beside: clones store `a` as a file, and `a/b` in a folder.
fn obstacle<'e>(edit: &'e Edit, name: &str) -> Option<&'e String> {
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
    ) -> Answer<()> {
        let patch = self.patch(commands, options)?;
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
        let mut pack = match objects {
            Some(objects) => {
                let file = objects.file(Self::PACK);
                Some(objects.admit(&self.forge, &file).await?)
            }
            None => None,
        };
        for commands in commands.chunks(MAX_REFS_PER_TRANSACTION) {
            let done = self.commit(commands, patch.as_ref(), &mut pack).await?;
            report.results.extend(done.results);
            report.notes.extend(done.notes);
        }
        Ok(())
    }

    /// The patch that the options of a push ask for.
    fn patch(&self, commands: &[Command], options: &[String]) -> Answer<Option<OpenPatch>> {
        let (mut title, mut text, mut base) = (None, Vec::new(), None);
        for option in options {
            match option.split_once('=') {
                Some(("patch", value)) => title = Some(value.to_owned()),
                Some(("text", value)) => text.push(value),
                Some(("base", value)) => {
                    base = Some(
                        value.parse().map_err(|error: InvalidName| invalid(error.to_string()))?,
                    );
                }
                _ => {
                    return Err(invalid(format!(
                        "unknown push option {option:?}; use -o patch=TITLE, -o text=PARAGRAPH or -o base=BRANCH"
                    )));
                }
            }
        }
        if options.is_empty() {
            return Ok(None);
        }
        let title =
            title.ok_or_else(|| invalid("the options text and base need -o patch=TITLE"))?;
        let branch =
            |command: &Command| command.new.and(command.name.parse::<RefName>().ok()?.branch());
        match &commands.iter().filter_map(branch).collect::<Vec<Branch>>()[..] {
            [branch] => {
                let (repo, text, branch) = (self.repo.clone(), text.join("\n\n"), branch.clone());
                Ok(Some(OpenPatch { repo, title, text, branch, base }))
            }
            _ => Err(invalid("a push with -o patch=TITLE must update exactly one branch")),
        }
    }

    /// One transaction. It takes the pack if it changes any ref.
    async fn commit(
        &self,
        commands: &[Command],
        patch: Option<&OpenPatch>,
        pack: &mut Option<NewPack>,
    ) -> Answer<Report> {
        let (nonce, mut known) = (random(), None);
        for _ in 0..MAX_EDIT_ATTEMPTS {
            let mut edit = Edit::begin(&self.forge, &self.repo, nonce).await?;
            if edit.row.repo.content_id != self.id {
                return Err(conflict("the repository was removed or cleared during the push"));
            }
            let cache = edit.load_refs().await?;
            let tips = match &known {
                Some(tips) => tips,
                None => known.insert(
                    tips(pack.as_ref().map_or(&cache, |pack| &pack.objects.git), commands).await?,
                ),
            };
            let mut report = self.plan(&mut edit, commands, tips, patch).await?;
            if self.is_atomic && report.results.iter().any(Result::is_err) {
                let others = report.results.iter_mut().filter(|result| result.is_ok());
                others.for_each(|result| *result = Err("atomic push failed".to_owned()));
                return Ok(Report { notes: Vec::new(), ..report });
            }
            if !edit.has_writes() || edit.commit(pack).await? {
                return Ok(report);
            }
        }
        Err(overtaken())
    }

    /// Adds the commands that are allowed to an edit, with their patches and events.
    async fn plan(
        &self,
        edit: &mut Edit,
        commands: &[Command],
        tips: &[Tip],
        patch: Option<&OpenPatch>,
    ) -> Answer<Report> {
        let (mut report, mut changed) = (Report::default(), Vec::new());
        let had_branches = edit.refs.keys().any(|name| name.starts_with("refs/heads/"));
        for (command, tip) in commands.iter().zip(tips) {
            let judged = self.judge(edit, command, *tip);
            if let Ok(Some(name)) = &judged {
                edit.set_ref(name, command.new);
                changed.push((name.clone(), command, *tip));
            }
            report.results.push(judged.map(drop));
        }
        let branches: Vec<_> = changed.iter().filter_map(|(name, ..)| name.branch()).collect();
        if !had_branches && patch.is_none() {
            adopt_default_branch(edit, &branches);
        }
        let mut numbers = edit.open_patches(&branches).await?.into_iter();
        let mut has_room = true;
        for (name, command, tip) in changed {
            if let Some(branch) = name.branch() {
                let patch = patch.filter(|patch| patch.branch == branch);
                has_room &=
                    self.follow(edit, (numbers.next().flatten(), patch), tip, &mut report).await?;
            }
            if let Some(commit) = tip.commit.filter(|_| tip.has_pipeline) {
                let event =
                    edit.event(&self.person, (Cause::Push, None), (name, command.old), commit)?;
                has_room &= edit.tell(&event);
            }
        }
        if !has_room {
            report.notes.push(
                "warning: the push changes many refs, and only the first ones start pipelines"
                    .to_owned(),
            );
        }
        Ok(report)
    }

    /// The ref that a command changes; `None` if the ref is as wanted already.
    fn judge(&self, edit: &Edit, command: &Command, tip: Tip) -> Result<Option<RefName>, String> {
        let name: RefName = command.name.parse().map_err(|error: InvalidName| error.to_string())?;
        if !NAMESPACES.iter().any(|namespace| command.name.starts_with(namespace)) {
            return Err("only branches, tags and notes can be pushed".to_owned());
        }
        let (now, settings) = (edit.refs.get(&command.name).copied(), &edit.row.repo.settings);
        if now == command.new {
            return Ok(None);
        }
        if command.name.starts_with("refs/heads/") {
            let branch = name.branch().ok_or("invalid branch name")?;
            match (settings.is_protected(&branch), now) {
                (true, Some(_)) => Err(
                    "protected branch: push another branch with -o patch=TITLE, and merge the patch",
                ),
                (true, None) if !self.person.may(Role::Admin, &self.repo) => {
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

    /// Opens, revises or closes the patch of a branch that has changed. Returns whether the transaction has room
    /// for its event.
    async fn follow(
        &self,
        edit: &mut Edit,
        (open, wanted): (Option<u64>, Option<&OpenPatch>),
        tip: Tip,
        report: &mut Report,
    ) -> Answer<bool> {
        let (verb, summary) = match (open, wanted, tip.commit) {
            (Some(number), _, head) => {
                let mut loaded = edit.load(ReviewKind::Patch, number).await?;
                match head {
                    Some(head) => edit.revise(&self.person, &mut loaded, head)?,
                    None => edit.add(&self.person, &mut loaded, aspen_forge::Action::Close {})?,
                };
                (if head.is_some() { "Updated" } else { "Closed" }, loaded.review.summary)
            }
            (None, Some(wanted), Some(head)) => {
                ("Opened", edit.open_patch(&self.person, wanted, head)?)
            }
            (None, _, _) => return Ok(true),
        };
        let (number, title) = (summary.number, &summary.title);
        report.notes.push(format!("{verb} patch {number}: {title}"));
        report.notes.extend(self.pages.iter().map(|pages| format!("  {pages}/patches/{number}")));
        if tip.has_pipeline {
            edit.tell_of_patch(&self.person, Cause::Patch, &summary)
        } else {
            Ok(true)
        }
    }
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
