//! The options of a push: `git push -o NAME=VALUE`.

use aspen_forge::requests::OpenPatch;
use aspen_forge::{Branch, InvalidName, RefName, RepoName};

use crate::push::Command;
use crate::{ApiResult, invalid};

/// Tags of one push that start pipelines. More are an import, which must not release old versions again.
pub(crate) const TAGS_WITH_PIPELINES: usize = 3;

/// What a push does beside changing refs.
pub(crate) struct Options {
    /// The patch that it opens.
    pub(crate) patch: Option<OpenPatch>,
    /// Whether it starts no pipeline.
    pub(crate) skips_pipelines: bool,
    /// Whether it has more than [`TAGS_WITH_PIPELINES`] tags.
    pub(crate) has_many_tags: bool,
}

impl Options {
    pub(crate) fn read(
        repo: &RepoName,
        commands: &[Command],
        options: &[String],
    ) -> ApiResult<Self> {
        let mut title = None;
        let mut text = Vec::new();
        let mut base = None;
        let mut skips_pipelines = false;
        for option in options {
            match option.split_once('=') {
                Some(("patch", value)) => title = Some(value.to_owned()),
                Some(("text", value)) => text.push(value),
                Some(("base", value)) => {
                    base = Some(
                        value.parse().map_err(|error: InvalidName| invalid(error.to_string()))?,
                    );
                }
                Some(("ci", "skip")) => skips_pipelines = true,
                _ => {
                    return Err(invalid(format!(
                        "unknown push option {option:?}; use patch=TITLE, text=PARAGRAPH, base=BRANCH or ci=skip"
                    )));
                }
            }
        }
        let patch = match title {
            Some(title) => {
                let repo = repo.clone();
                let text = text.join("\n\n");
                let branch = only_branch(commands)?;
                Some(OpenPatch { repo, title, text, branch, base })
            }
            None if text.is_empty() && base.is_none() => None,
            None => return Err(invalid("the options text and base need -o patch=TITLE")),
        };
        let tags =
            commands.iter().filter(|one| one.new.is_some() && one.name.starts_with("refs/tags/"));
        Ok(Self { patch, skips_pipelines, has_many_tags: tags.count() > TAGS_WITH_PIPELINES })
    }
}

fn only_branch(commands: &[Command]) -> ApiResult<Branch> {
    let branch =
        |command: &Command| command.new.and(command.name.parse::<RefName>().ok()?.branch());
    match &commands.iter().filter_map(branch).collect::<Vec<_>>()[..] {
        [branch] => Ok(branch.clone()),
        _ => Err(invalid("a push with -o patch=TITLE must update exactly one branch")),
    }
}
