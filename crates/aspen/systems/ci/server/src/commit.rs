//! Reads the pipeline definition and the changed paths from a commit.

use aspen_api::{ApiError, ErrorCode};
use aspen_ci::limits::{MAX_PIPELINE_BYTES, MAX_RUN_NOTE_BYTES};
use aspen_ci::{FileError, Pipeline, Triggers, cut};
use aspen_forge::Oid;
use aspen_forge::limits::MAX_TITLE_BYTES;
use aspen_forge_server::{ApiResult, Event, Forge, Git, PIPELINE_FILE};
use bytes::Bytes;

use crate::limits::MAX_CHANGED_PATH_BYTES;
use crate::unavailable;

/// The pipeline of a commit.
pub(crate) struct Definition {
    /// The first line of the commit's message.
    pub(crate) title: String,
    pub(crate) file: Bytes,
    pub(crate) pipeline: Result<Pipeline, Vec<FileError>>,
}

/// Does work whose time the author of a commit chooses, on a thread that may wait.
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> ApiResult<T> {
    net_task::spawn_blocking(work).await.map_err(|_| unavailable("the node stops"))
}

impl Definition {
    /// `None` if the commit has no pipeline.
    pub(crate) async fn read(git: &Git, commit: Oid) -> ApiResult<Option<Self>> {
        let found = git.objects(&[format!("{commit}:{PIPELINE_FILE}")]).await?.pop().flatten();
        let Some((blob, _)) = found.filter(|(_, kind)| kind == "blob") else { return Ok(None) };
        // One byte too many shows that the file is too large.
        let file =
            start_of(git, &["cat-file", "blob", &blob.to_string()], MAX_PIPELINE_BYTES + 1).await?;
        let title = start_of(
            git,
            &["log", "-1", "--format=%s", &commit.to_string(), "--"],
            MAX_TITLE_BYTES,
        )
        .await?;
        let title = cut(String::from_utf8_lossy(&title).trim().to_owned(), MAX_TITLE_BYTES);
        let copy = file.clone();
        Ok(Some(Self {
            title,
            file,
            pipeline: run_blocking(move || Pipeline::parse(&copy)).await?,
        }))
    }

    /// Stands for a pipeline that the node cannot read.
    pub(crate) fn unreadable(error: &ApiError) -> Self {
        let problem = cut(format!("cannot read the file: {}", error.message), MAX_RUN_NOTE_BYTES);
        let errors = vec![FileError { location: String::new(), problem }];
        Self { title: String::new(), file: Bytes::new(), pipeline: Err(errors) }
    }
}

async fn start_of(git: &Git, arguments: &[&str], bytes: usize) -> ApiResult<Bytes> {
    let output = git.call(arguments).limit(bytes).run().await?;
    Ok(if output.is_truncated { output.stdout } else { output.checked()? }.into())
}

/// Whether an event changes a file that counts; for a patch, whether its merge would. A tag, a new branch, a
/// conflict and a very large change always do.
pub(crate) async fn changes_a_path(
    (forge, git): (&Forge, &Git),
    event: &Event,
    triggers: &Triggers,
    is_patch: bool,
) -> ApiResult<bool> {
    let is_filtered = triggers.filters_paths() && event.ref_name.branch().is_some();
    let Some(before) = event.before.filter(|_| is_filtered) else { return Ok(true) };
    let preview = if is_patch {
        match forge.preview(git, before, event.commit).await {
            Ok(Some(preview)) if preview.conflicts.is_empty() => Some(preview),
            Err(error) if error.code != ErrorCode::TooLarge => return Err(error),
            Ok(_) | Err(_) => return Ok(true),
        }
    } else {
        None
    };
    let (git, after) = preview.as_ref().map_or((git, event.commit), |own| (&own.git, own.result));
    let before = before.to_string();
    let after = after.to_string();
    let diff =
        git.call(["diff-tree", "-r", "-z", "--name-only", "--no-renames", &before, &after, "--"]);
    let names = match diff.limit(MAX_CHANGED_PATH_BYTES).text().await {
        Err(error) if error.code == ErrorCode::TooLarge => return Ok(true),
        names => names?,
    };
    let triggers = triggers.clone();
    run_blocking(move || names.split_terminator('\0').any(|path| triggers.has_path(path))).await
}
