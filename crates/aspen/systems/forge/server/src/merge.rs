//! Merging a patch into its base.
//!
//! Git builds the new commit in a quarantine. The commit then takes the way of a push: it becomes a pack, which
//! is checked and stored as a blob, and one transaction moves the base and ends the patch.

use std::fs::File;

use aspen_forge::{Action, Branch, Holder, Oid, Patch, Review, ReviewKind, State, Strategy};

use crate::edit::Edit;
use crate::person::Actor;
use crate::quarantine::{NewPack, Quarantine};
use crate::reviews::Loaded;
use crate::steps::open_patch;
use crate::{ApiResult, Cause, Forge, Git, Preview, conflict, depth, file_error, invalid};

/// What the person who merges has chosen.
pub(crate) struct MergeOptions<'r> {
    pub(crate) strategy: Strategy,
    pub(crate) commit: Option<&'r str>,
    pub(crate) base: Option<&'r Branch>,
    pub(crate) message: Option<&'r str>,
    pub(crate) should_delete_branch: bool,
}

/// Adds a merge to an edit. Returns the pack with the new commit, if there is one.
pub(crate) async fn merge(
    edit: &mut Edit,
    actor: &Actor,
    loaded: &mut Loaded,
    how: &MergeOptions<'_>,
) -> ApiResult<Option<NewPack>> {
    let review = &loaded.review;
    let number = loaded.review.summary.number;
    if let (Some(seen), Some(Patch { base, .. })) = (how.base, &review.summary.patch)
        && seen != base
    {
        return Err(conflict(format!(
            "the base of the patch is {base} now, not {seen}. Read the patch again"
        )));
    }
    if review.summary.state == State::Merged {
        return Ok(None);
    }
    let patch = open_patch(review, how.commit)?.clone();
    let git = edit.load_refs().await?;
    let forge = edit.forge.clone();
    let settings = edit.row.repo.settings.clone();
    let head = patch.head;
    let preview = forge.preview_patch(&git, &patch).await?;
    let obstacles = forge.obstacles(&edit.row.repo, review, preview.as_ref()).await?;
    let Some(preview) = preview.filter(|_| obstacles.is_empty()) else {
        let texts: Vec<_> = obstacles.into_iter().map(|obstacle| obstacle.text).collect();
        return Err(conflict(texts.join(". Also, ")));
    };
    let Preview { onto, result, scratch, .. } = preview;
    let (commit, pack) = match how.strategy {
        Strategy::FastForward if result == head => (head, None),
        Strategy::FastForward => {
            return Err(conflict(format!(
                "{} has commits that patch {number} lacks; rebase the patch, or merge it",
                patch.base
            )));
        }
        Strategy::Merge | Strategy::Squash => {
            let scratch = match scratch {
                Some(scratch) => scratch,
                None => Quarantine::new(&forge, &git).await?,
            };
            let ids = [onto, head, result];
            let message = message(review, &patch, how)?;
            let commit = commit(&scratch.git, ids, how.strategy, &actor.name, message).await?;
            // A folder that one side has moved takes the other side's new files along.
            depth::check(&scratch.git, &[commit], &[]).await?;
            let objects = pack(&forge, (&git, &scratch), commit, [onto, head]).await?;
            let team = crate::quotas::team_of(&edit.row.repo.name);
            (commit, Some(objects.store(&forge, Some(&team)).await?))
        }
    };
    edit.add(actor, loaded, Action::Merge { strategy: how.strategy, head, onto, commit })?;
    edit.set_ref(actor, &patch.base.to_ref(), Some(commit));
    if patch.base == settings.default_branch {
        edit.close_fixed(actor, &loaded.review).await?;
    }
    let is_kept = settings.is_protected(&patch.branch) || patch.branch == settings.default_branch;
    if how.should_delete_branch && !is_kept {
        edit.set_ref(actor, &patch.branch.to_ref(), None);
        edit.move_patches(actor, &patch.branch, &patch.base).await?;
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

fn message(review: &Review, patch: &Patch, how: &MergeOptions<'_>) -> ApiResult<String> {
    let number = review.summary.number;
    let title = &review.summary.title;
    let text = review.text.trim();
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

/// Returns the first author in lines of `NAME<EMAIL`, and names the others at the end of a message.
fn credit(authors: &str, message: &mut String) -> Option<(String, String)> {
    let mut seen = std::collections::BTreeSet::new();
    let authors = authors.lines().filter_map(|line| line.split_once('<'));
    let mut authors =
        authors.filter(|(name, email)| name.contains(char::is_alphanumeric) && seen.insert(*email));
    let (name, email) = authors.next()?;
    let trailers = authors.map(|(name, email)| format!("Co-authored-by: {name} <{email}>\n"));
    let trailers: String = trailers.filter(|line| !message.contains(line)).collect();
    if !trailers.is_empty() {
        *message += &format!("\n{trailers}");
    }
    Some((name.to_owned(), email.to_owned()))
}

/// Writes the commit that merges or squashes a patch.
async fn commit(
    git: &Git,
    [onto, head, result]: [Oid; 3],
    strategy: Strategy,
    merger: &Holder,
    mut message: String,
) -> ApiResult<Oid> {
    let onto = onto.to_string();
    let head = head.to_string();
    let tree = format!("{result}^{{tree}}");
    let person = merger.person();
    // RFC 2606 reserves the domain.
    let email =
        if person.contains('@') { person.to_owned() } else { format!("{person}@aspen.invalid") };
    let mut author = (person.to_owned(), email.clone());
    let mut arguments = vec!["commit-tree", &tree, "-p", &onto];
    if strategy == Strategy::Squash {
        let commits = format!("{onto}..{head}");
        let log = [
            "log",
            "-1000",
            "--reverse",
            "--no-merges",
            "--no-mailmap",
            "--format=%an<%ae",
            &commits,
        ];
        author = credit(&git.call(log).text().await?, &mut message).unwrap_or(author);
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

/// Packs and checks the objects of a commit that the known commits lack.
async fn pack(
    forge: &Forge,
    (cache, scratch): (&Git, &Quarantine),
    commit: Oid,
    [onto, head]: [Oid; 2],
) -> ApiResult<Quarantine> {
    let path = scratch.file("merged");
    let call = scratch.git.call(["pack-objects", "--revs", "--stdout", "--quiet"]);
    let call = call.input(format!("{commit}\n^{onto}\n^{head}\n"));
    call.output_file(File::create(&path).map_err(file_error)?).bytes().await?;
    let objects = Quarantine::new(forge, cache).await?;
    objects.check(&path).await?;
    Ok(objects)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_squash_belongs_to_the_first_author_and_names_the_others_once() {
        let mut message = "Fix\n".to_owned();
        let author = super::credit("Ann<a@x\nBob<b@x\nAnn<a@x\nBob<b@x\n", &mut message);
        assert_eq!(author, Some(("Ann".into(), "a@x".into())));
        assert_eq!(message, "Fix\n\nCo-authored-by: Bob <b@x>\n");
    }
}
