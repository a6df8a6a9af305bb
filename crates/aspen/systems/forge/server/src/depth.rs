//! Rejects trees that are nested too deeply. Git accepts them in a pack, and then fails in each clone.
//!
//! Git's own walk reads a tree only once, so it misses a known tree that a commit puts deeper. This walk reads
//! a tree again whenever it meets the tree at a greater depth.
//!
//! Invariant: no ref reaches a commit or a tree with more than [`MAX_TREE_DEPTH`] levels of folders.

use std::collections::HashMap;

use aspen_forge::Oid;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::git::object_ids;
use crate::limits::{
    MAX_CHECKED_TREES, MAX_PUSHED_COMMITS, MAX_TREE_BYTES, MAX_TREE_DEPTH, TREE_CHECK_TIME,
};
use crate::{ApiResult, Git, invalid, too_large, unavailable};

/// Trees that git is asked for at once.
const BATCH: usize = 1_000;
/// Bytes of an id with its line end.
const LINE_BYTES: usize = 41;

/// Checks the commits that no ref reaches yet, and further trees. The caller has a permit.
pub(crate) async fn check(git: &Git, commits: &[Oid], trees: &[Oid]) -> ApiResult<()> {
    if commits.is_empty() && trees.is_empty() {
        return Ok(());
    }
    let checked = async {
        let words = ["rev-list", "--no-commit-header", "--format=%T", "--stdin", "--not", "--all"];
        let call = git.call(words).in_push().input(lines(commits.iter().copied()));
        let output = call.limit(MAX_PUSHED_COMMITS * LINE_BYTES).run().await?;
        if output.is_truncated {
            return Err(too_large("the push has too many commits; push older commits first"));
        }
        let roots: Vec<_> = object_ids(&output.checked()?).chain(trees.iter().copied()).collect();
        if roots.is_empty() { Ok(()) } else { walk(git, roots).await }
    };
    let late = |_| too_large("the check of the folders takes too long; push older commits first");
    timeout(TREE_CHECK_TIME, checked).await.map_err(late)?
}

fn lines(ids: impl Iterator<Item = Oid>) -> String {
    ids.map(|id| format!("{id}\n")).collect()
}

async fn walk(git: &Git, roots: Vec<Oid>) -> ApiResult<()> {
    let (questions, mut asked) = mpsc::channel::<ApiResult<Bytes>>(1);
    let input = stream::poll_fn(move |context| asked.poll_recv(context)).boxed();
    let mut call = git.call(["cat-file", "--batch=%(objectsize)"]).in_push().input_stream(input);
    let mut process = call.spawn().await?;
    let mut output = BufReader::new(process.child.stdout.take().ok_or_else(broken)?);
    let mut deepest = HashMap::new();
    let mut tree = Vec::new();
    for roots in roots.chunks(BATCH) {
        let mut pending: Vec<(Oid, u16)> = roots.iter().map(|root| (*root, 0)).collect();
        while !pending.is_empty() {
            let batch = pending.split_off(pending.len().saturating_sub(BATCH));
            let question = lines(batch.iter().map(|(id, _)| *id));
            questions.send(Ok(question.into())).await.map_err(|_| broken())?;
            for (_, depth) in batch {
                read_tree(&mut output, &mut tree).await?;
                for folder in folders(&tree) {
                    if deepest.get(&folder).is_none_or(|known| *known <= depth) {
                        check_limits(depth, pending.len())?;
                        deepest.insert(folder, depth + 1);
                        pending.push((folder, depth + 1));
                    }
                }
                if deepest.len() > MAX_CHECKED_TREES {
                    deepest.clear();
                }
            }
        }
    }
    Ok(())
}

fn check_limits(depth: u16, pending: usize) -> ApiResult<()> {
    if depth >= MAX_TREE_DEPTH {
        return Err(invalid(format!(
            "a commit has more than {MAX_TREE_DEPTH} folders within each other, which git cannot clone \
             everywhere; remove them from the history"
        )));
    }
    if pending >= MAX_CHECKED_TREES {
        return Err(too_large(format!("the commits have more than {MAX_CHECKED_TREES} folders")));
    }
    Ok(())
}

fn broken() -> aspen_api::ApiError {
    unavailable("git has failed to read the folders of a commit; try again")
}

/// Reads one answer of `git cat-file --batch`: a line with the size, the content, and a line end.
async fn read_tree(output: &mut (impl AsyncBufRead + Unpin), tree: &mut Vec<u8>) -> ApiResult<()> {
    let mut line = String::new();
    output.read_line(&mut line).await.map_err(|_| broken())?;
    let bytes: usize = line.trim_end().parse().map_err(|_| broken())?;
    if bytes > MAX_TREE_BYTES {
        return Err(too_large("the list of one folder has more than 64 MiB; split the folder"));
    }
    tree.resize(bytes + 1, 0);
    output.read_exact(tree).await.map_err(|_| broken())?;
    tree.pop();
    Ok(())
}

/// The folders among the entries of a tree, each of which is `MODE NAME\0ID`.
pub(crate) fn folders(mut tree: &[u8]) -> impl Iterator<Item = Oid> {
    let entries = std::iter::from_fn(move || {
        let (start, rest) = tree.split_at(tree.iter().position(|byte| *byte == 0)? + 1);
        let (id, rest) = rest.split_first_chunk()?;
        tree = rest;
        let digits = start.iter().take_while(|byte| **byte != b' ');
        let mode = digits.fold(0_u32, |mode, digit| mode << 3 | u32::from(digit & 7));
        Some((mode, Oid(*id)))
    });
    entries.filter(|(mode, _)| mode & 0o170_000 == 0o040_000).map(|(_, id)| id)
}
