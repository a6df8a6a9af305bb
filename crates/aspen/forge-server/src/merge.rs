//! Merging a patch into its base, and what the patch changes there.
//!
//! Git builds the new commit in a quarantine. The commit then takes the way of a push: it becomes a pack, which
//! is checked and stored as a blob, and one transaction moves the base and ends the patch.

use std::fs::File;
use std::sync::Arc;

use aspen_forge::limits::MAX_DIFF_BYTES;
use aspen_forge::requests::{GetPatchDiff, PatchDiff};
use aspen_forge::{Action, Holder, Oid, Patch, Review, ReviewKind, State, Strategy};

use crate::edit::Edit;
use crate::person::Actor;
use crate::quarantine::{NewPack, Quarantine};
use crate::reviews::Loaded;
use crate::steps::open_patch;
use crate::{Answer, Cause, Forge, Git, OpenRepo, conflict, file_error, invalid};

/// What the person who merges has chosen.
pub(crate) struct How<'r> {
    pub(crate) strategy: Strategy,
    pub(crate) commit: Option<&'r str>,
    pub(crate) message: Option<&'r str>,
    pub(crate) should_delete_branch: bool,
}

/// Adds a merge to an edit. Returns the pack with the new commit, if there is one.
pub(crate) async fn merge(
    edit: &mut Edit,
    actor: &Actor,
    loaded: &mut Loaded,
    how: &How<'_>,
) -> Answer<Option<NewPack>> {
    let summary = &loaded.review.summary;
    if summary.state == State::Merged {
        return Ok(None);
    }
    let (patch, number) = (open_patch(summary, how.commit)?.clone(), summary.number);
    let settings = edit.row.repo.settings.clone();
    let (have, need) = (summary.independent_approvals(), usize::from(settings.required_approvals));
    if settings.is_protected(&patch.base) && have < need {
        return Err(conflict(format!(
            "patch {number} has {have} of the {need} approvals that {} requires. Approvals of its author and of \
             the person who pushed last do not count",
            patch.base
        )));
    }
    let git = edit.load_refs().await?;
    let (onto, head) = (edit.branch(&patch.base)?, patch.head);
    let (commit, pack) = match (git.merge_base(onto, head).await?, how.strategy) {
        (None, _) => {
            return Err(conflict(format!("patch {number} shares no history with {}", patch.base)));
        }
        (Some(shared), _) if shared == head => {
            return Err(conflict(format!(
                "{} has all commits of patch {number}; close the patch",
                patch.base
            )));
        }
        (Some(shared), Strategy::FastForward) if shared == onto => (head, None),
        (Some(_), Strategy::FastForward) => {
            let text = format!(
                "{} has commits that patch {number} lacks; rebase the patch, or merge it",
                patch.base
            );
            return Err(conflict(text));
        }
        (Some(_), Strategy::Merge | Strategy::Squash) => {
            let scratch = Quarantine::new(&edit.forge, &git).await?;
            let message = message(&loaded.review, &patch, how)?;
            let commit =
                commit(&scratch.git, (onto, &patch), how.strategy, &actor.name, message).await?;
            (commit, Some(pack(&edit.forge, (&git, &scratch), commit, [onto, head]).await?))
        }
    };
    edit.add(actor, loaded, Action::Merge { strategy: how.strategy, head, onto, commit })?;
    edit.set_ref(actor, &patch.base.to_ref(), Some(commit));
    let is_kept = settings.is_protected(&patch.branch) || patch.branch == settings.default_branch;
    if how.should_delete_branch && !is_kept {
        edit.set_ref(actor, &patch.branch.to_ref(), None);
    }
    let event =
        edit.event(actor, (Cause::Merge, Some(number)), (patch.base.to_ref(), Some(onto)), commit);
    edit.tell(&event);
    // The base may be the branch of another patch.
    if let [Some(above)] = edit.open_patches(std::slice::from_ref(&patch.base)).await?[..] {
        let mut above = edit.load(ReviewKind::Patch, above).await?;
        edit.revise(actor, &mut above, commit)?;
        edit.tell_of_patch(actor, Cause::Patch, &above.review.summary);
    }
    Ok(pack)
}

fn message(review: &Review, patch: &Patch, how: &How<'_>) -> Answer<String> {
    let (number, title, text) = (review.summary.number, &review.summary.title, review.text.trim());
    let message = match (how.message, how.strategy) {
        (Some(message), _) => message.to_owned(),
        (None, Strategy::Squash) => format!("{title} (#{number})\n\n{text}"),
        (None, _) => format!("Merge patch #{number} from {}: {title}\n\n{text}", patch.branch),
    };
    match message.trim() {
        "" => Err(invalid("the message of the merge is empty")),
        message => Ok(format!("{}\n", message.replace('\0', ""))),
    }
}

/// Writes the commit that merges or squashes a patch. `CONFLICT` names the files that conflict.
async fn commit(
    git: &Git,
    (onto, patch): (Oid, &Patch),
    strategy: Strategy,
    merger: &Holder,
    message: String,
) -> Answer<Oid> {
    let (onto, head) = (onto.to_string(), patch.head.to_string());
    let merged =
        git.call(["merge-tree", "--write-tree", "--name-only", "--no-messages", &onto, &head]);
    let merged = merged.run().await?;
    if merged.code == Some(1) && !merged.stdout.is_empty() {
        let files = String::from_utf8_lossy(&merged.stdout);
        return Err(conflict(format!(
            "the patch conflicts with {base}. Merge {base} into {}, and push again. Conflicts: {}",
            patch.branch,
            files.lines().skip(1).take(20).collect::<Vec<_>>().join(", "),
            base = patch.base,
        )));
    }
    let tree = merged.oid()?.to_string();
    let person = merger.person();
    // RFC 2606 reserves the domain.
    let email =
        if person.contains('@') { person.to_owned() } else { format!("{person}@aspen.invalid") };
    let (mut author, mut arguments) =
        ((person.to_owned(), email.clone()), vec!["commit-tree", &tree, "-p", &onto]);
    if strategy == Strategy::Squash {
        let found =
            git.call(["log", "-1", "--no-mailmap", "--format=%an%n%ae", &head]).text().await?;
        let found = found
            .trim_end()
            .split_once('\n')
            .filter(|(name, _)| name.contains(char::is_alphanumeric));
        author = found.map_or(author, |(name, email)| (name.to_owned(), email.to_owned()));
    } else {
        arguments.extend(["-p", &head]);
    }
    let call = git.call(arguments).input(message);
    let call = call.variable("GIT_AUTHOR_NAME", author.0).variable("GIT_AUTHOR_EMAIL", author.1);
    call.variable("GIT_COMMITTER_NAME", person)
        .variable("GIT_COMMITTER_EMAIL", email)
        .run()
        .await?
        .oid()
}

/// Packs and stores the objects that a commit has beyond those of the known commits.
async fn pack(
    forge: &Forge,
    (cache, scratch): (&Git, &Quarantine),
    commit: Oid,
    [onto, head]: [Oid; 2],
) -> Answer<NewPack> {
    let path = scratch.file("merged");
    let call = scratch.git.call(["pack-objects", "--revs", "--stdout", "--quiet"]);
    let call = call.input(format!("{commit}\n^{onto}\n^{head}\n"));
    call.output_file(File::create(&path).map_err(file_error)?).bytes().await?;
    let objects = Quarantine::new(forge, cache).await?;
    objects.check(&path).await?;
    objects.store(forge).await
}

impl OpenRepo {
    /// The commit from which a patch's diff and its list of commits start: the newest commit that it shares
    /// with its base. `None` if the base is gone or unrelated.
    pub async fn fork_point(&self, patch: &Patch) -> Answer<Option<Oid>> {
        let base = match &patch.merged {
            Some(merged) => Some(merged.onto),
            None => {
                let found = self.git.objects(&[patch.base.to_ref().to_string()]).await?;
                found.into_iter().flatten().next().map(|(oid, _)| oid)
            }
        };
        let Some(base) = base else { return Ok(None) };
        self.git.merge_base(base, patch.head).await
    }
}

impl Forge {
    pub(crate) async fn patch_diff(self: &Arc<Self>, request: &GetPatchDiff) -> Answer<PatchDiff> {
        let repo = self.repo(&request.repo).await?;
        let review = self.review(&repo, ReviewKind::Patch, request.number).await?;
        let patch = review.summary.patch.ok_or_else(|| invalid("only patches have a diff"))?;
        // Opened after the patch was read, so that it has the patch's head.
        let open = self.open(&request.repo).await?;
        let unrelated = || conflict(format!("the patch shares no history with {}", patch.base));
        let start = open.fork_point(&patch).await?.ok_or_else(unrelated)?;
        let call =
            open.git.call(["diff-tree", "-p", "-M", &start.to_string(), &patch.head.to_string()]);
        let output = call.limit(MAX_DIFF_BYTES).run().await?;
        let is_truncated = output.is_truncated;
        let diff = if is_truncated { output.stdout } else { output.checked()? };
        Ok(PatchDiff { head: patch.head, diff: diff.into(), is_truncated })
    }
}
