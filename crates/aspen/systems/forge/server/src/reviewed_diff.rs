//! Checks that a merge makes only the changes that reviewers saw.
//!
//! The diff of a patch depends on its base, and a reviewer may have read it at any time. So each diff that the
//! patch has had since it got its head must have shown all that the merge changes now.

use std::collections::BTreeMap;

use aspen_api::ErrorCode;
use aspen_forge::limits::MAX_DIFF_BYTES;
use aspen_forge::{Oid, Review, Version};

use crate::git::object_ids;
use crate::limits::{MAX_COMPARED_BASES, MAX_COMPARED_PATH_BYTES};
use crate::{ApiResult, Forge, Git, Preview};

/// Whether the base has taken in commits of the patch since the patch got its head. Git then merges from
/// another commit, so lines that the patch left alone can come back.
pub(crate) async fn has_new_fork(review: &Review, preview: &Preview) -> ApiResult<bool> {
    let Some(&Version { head, onto: Some(onto), .. }) = review.version() else { return Ok(true) };
    if onto == preview.onto {
        return Ok(false);
    }
    // A repository that was cleared may lack the commit.
    let is_known = preview.git.objects(&[onto.to_string()]).await?.pop().flatten().is_some();
    Ok(!is_known || preview.git.merge_bases(onto, head).await? != preview.forks)
}

async fn diff(preview: &Preview, options: &[&str]) -> ApiResult<Vec<u8>> {
    let old = preview.onto.to_string();
    let new = preview.result.to_string();
    let words = [&["diff-tree", "-r", "--no-renames"], options, &[&old, &new]].concat();
    preview.git.call(words).limit(4 * MAX_DIFF_BYTES).bytes().await
}

/// How often a diff has each line in each file, without the lines that only say where a change is.
fn count_lines(diff: &[u8]) -> BTreeMap<(&[u8], &[u8]), usize> {
    let mut counts = BTreeMap::new();
    let mut file = &diff[..0];
    for line in diff.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
        if line.starts_with(b"diff ") {
            file = line;
        }
        if !line.starts_with(b"@@") && !line.starts_with(b"index ") {
            *counts.entry((file, line)).or_default() += 1;
        }
    }
    counts
}

/// The commits of the base after `first` that change a file which the merge changes; one more than the limit
/// at most.
async fn later_bases(first: Oid, preview: &Preview) -> ApiResult<Vec<Oid>> {
    let names = diff(preview, &["-z", "--name-only"]).await?;
    // Without names, git lists all commits.
    let names = str::from_utf8(&names).ok().filter(|all| all.len() <= MAX_COMPARED_PATH_BYTES);
    let range = format!("{first}..{}", preview.onto);
    let most = format!("--max-count={}", MAX_COMPARED_BASES + 1);
    let words = ["rev-list", "--ancestry-path", "--full-history", &most, &range, "--"];
    let words = words.into_iter().chain(names.unwrap_or_default().split_terminator('\0'));
    Ok(object_ids(&preview.git.call(words).bytes().await?).collect())
}

impl Forge {
    /// Whether an earlier diff of the patch may lack a change that the merge makes now: a diff hides what
    /// the base has too, and the base can revert that. Call it only if the patch has no new fork.
    pub(crate) async fn has_unseen_change(
        &self,
        review: &Review,
        preview: &Preview,
    ) -> ApiResult<bool> {
        let Some(&Version { head, onto: Some(first), .. }) = review.version() else {
            return Ok(true);
        };
        if first == preview.onto {
            return Ok(false);
        }
        match self.compare_diffs((first, head), preview).await {
            Err(error) if error.code == ErrorCode::TooLarge => Ok(true),
            answer => answer,
        }
    }

    async fn compare_diffs(&self, (first, head): (Oid, Oid), preview: &Preview) -> ApiResult<bool> {
        let later = later_bases(first, preview).await?;
        if later.len() > MAX_COMPARED_BASES {
            return Ok(true);
        }
        let now = diff(preview, &["-p", "-U0"]).await?;
        let now = count_lines(&now);
        let cache = Git { quarantine: None, ..preview.git.clone() };
        for onto in later.into_iter().chain([first]).filter(|onto| *onto != preview.onto) {
            let Some(earlier) = self.preview(&cache, onto, head).await? else { return Ok(true) };
            let shown = diff(&earlier, &["-p", "-U0"]).await?;
            let shown = count_lines(&shown);
            if now.iter().any(|(line, count)| shown.get(line).is_none_or(|seen| seen < count)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
