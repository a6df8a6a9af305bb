//! A run of a pipeline, and its jobs. Times are Unix milliseconds.
//!
//! Names, titles, notes and errors may have text from the repository: escape them before you show them.

use aspen_api::{numbers, record};
use aspen_forge::limits::MAX_TITLE_BYTES;
use aspen_forge::{Holder, Oid, RefName, RepoName};
use net_blobs::BlobHash;

use crate::limits::{
    MAX_PIPELINE_ERRORS, MAX_PIPELINE_JOBS, MAX_PIPELINE_NAME_BYTES, MAX_RUN_NOTE_BYTES,
};

numbers! {
    /// What started a run.
    pub enum Trigger {
        /// A push to a branch or a tag.
        Push = 0 as "push",
        /// The merge of a patch into a branch.
        Merge = 1 as "merge",
        /// A new patch, or a new commit of a patch.
        Patch = 2 as "patch",
        /// The approval of a patch.
        Approval = 3 as "approval",
        /// `ci run`.
        Manual = 4 as "manual",
        /// `ci rerun`.
        Rerun = 5 as "rerun",
    }

    /// Where a run stands. All but the first two are final.
    pub enum RunStatus {
        /// No job has started yet.
        Queued = 0 as "queued",
        /// A job has started.
        Running = 1 as "running",
        /// All jobs that count have succeeded.
        Success = 2 as "success",
        /// A job has failed, the time is over, or the file is invalid.
        Failed = 3 as "failed",
        /// A person or a newer commit has stopped it.
        Cancelled = 4 as "cancelled",
        /// Its actor may not run commands, so it never starts. An approval or a rerun creates a new run.
        Blocked = 5 as "blocked",
    }

    /// Which runs share caches. A run never gets files that a run of a lower level has saved.
    pub enum CacheLevel {
        /// Runs without secrets.
        Open = 0 as "open",
        /// Runs with secrets whose ref is not protected.
        Trusted = 1 as "trusted",
        /// Runs of protected branches and tags.
        Protected = 2 as "protected",
    }

    /// Where a job of a run stands. All but the first three are final.
    pub enum JobState {
        /// It waits for other jobs.
        Waiting = 0 as "waiting",
        /// It waits for a worker, or for its next attempt.
        Queued = 1 as "queued",
        /// A worker runs it.
        Running = 2 as "running",
        /// It has succeeded.
        Success = 3 as "success",
        /// It has no attempts left.
        Failed = 4 as "failed",
        /// It was stopped, or its run was stopped before it could start.
        Cancelled = 5 as "cancelled",
        /// It does not run. Its note says why.
        Skipped = 6 as "skipped",
    }
}

record! {
    /// A tar archive without compression, or a log, stored as a blob.
    #[derive(Copy)]
    pub struct Archive {
        /// The blob.
        pub blob: BlobHash,
        /// Its size.
        pub bytes: u64,
    }

    /// A run without its jobs, as lists show it.
    pub struct RunSummary {
        /// The repository.
        pub repo: RepoName,
        /// Its number in the repository, from 1.
        pub number: u64,
        /// Rises with each change of the run or of its jobs, from 1.
        pub version: u64,
        /// The name of the pipeline.
        pub name: String [MAX_PIPELINE_NAME_BYTES],
        /// Where it stands.
        pub status: RunStatus,
        /// A sentence on why it waits, was stopped or has failed, and on what to do.
        pub note: Option<String> [MAX_RUN_NOTE_BYTES],
        /// What started it.
        pub trigger: Trigger,
        /// Who started it.
        pub actor: Holder,
        /// The branch or the tag; for a patch, its base.
        pub ref_name: RefName,
        /// The commit whose files the jobs get.
        pub commit: Oid,
        /// The first line of that commit's message.
        pub title: String [MAX_TITLE_BYTES],
        /// The patch that it tests. The run of a merge has none: it tests the branch.
        pub patch: Option<u64>,
        /// Whether its jobs get the secrets that they name, and may use trusted pools.
        pub is_trusted: bool,
        /// Whether it tests a commit that its ref had while that ref was protected.
        pub is_protected: bool,
        /// When it was created.
        pub created_ms: u64,
        /// When its first job started.
        pub started_ms: Option<u64>,
        /// When it reached a final status.
        pub finished_ms: Option<u64>,
    }

    /// A job of a run.
    pub struct RunJob {
        /// The name of its stage.
        pub stage: String [MAX_PIPELINE_NAME_BYTES],
        /// Its name, which is unique in the run. It has only letters, digits and `. _ -`.
        pub name: String [MAX_PIPELINE_NAME_BYTES],
        /// Where it stands.
        pub state: JobState,
        /// Why it waits, has failed or does not run.
        pub note: Option<String> [MAX_RUN_NOTE_BYTES],
        /// Whether the run continues, and can succeed, if this job fails.
        pub allow_failure: bool,
        /// Whether it names secrets and does not get them, because the run is not trusted.
        pub lacks_secrets: bool,
        /// Attempts that have begun.
        pub attempts: u32,
        /// The name of the worker of its last attempt.
        pub worker: Option<String> [MAX_RUN_NOTE_BYTES],
        /// When its last attempt began.
        pub started_ms: Option<u64>,
        /// When it ended, if it had started.
        pub finished_ms: Option<u64>,
        /// The files that it has kept. After a failure, they may be incomplete.
        pub artifact: Option<Archive>,
    }

    /// A run.
    pub struct Run {
        /// What lists show.
        pub summary: RunSummary,
        /// The errors of an invalid file. Such a run has failed, and has no jobs.
        pub errors: Vec<FileError> [MAX_PIPELINE_ERRORS],
        /// The jobs, in the order of the file.
        pub jobs: Vec<RunJob> [MAX_PIPELINE_JOBS],
    }

    /// Files that a job has saved for later runs.
    pub struct SavedCache {
        /// The `key` in the pipeline.
        pub key: String [MAX_PIPELINE_NAME_BYTES],
        /// The branch, the tag or the patch whose runs write it.
        pub ref_name: RefName,
        /// The level of these runs.
        pub level: CacheLevel,
        /// Whether runs of lower levels may read it.
        pub is_shared: bool,
        /// The hash of its `paths` and of the contents of its `key_files`.
        pub fingerprint: String [64],
        /// The files.
        pub archive: Archive,
        /// When it was saved.
        pub saved_ms: u64,
    }

    /// An error in `.aspen/ci.json`. As text it is `PLACE: PROBLEM`.
    pub struct FileError {
        /// Where it is, such as `stages[0].jobs[1].name`; empty for the whole file.
        pub location: String [MAX_RUN_NOTE_BYTES],
        /// The mistake, and how to fix it.
        pub problem: String [MAX_RUN_NOTE_BYTES],
    }
}

impl core::fmt::Display for FileError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        if self.location.is_empty() {
            f.write_str(&self.problem)
        } else {
            write!(f, "{}: {}", self.location, self.problem)
        }
    }
}

impl RunStatus {
    /// Whether the run never changes again.
    pub fn is_final(self) -> bool {
        !matches!(self, Self::Queued | Self::Running)
    }
}

impl JobState {
    /// Whether the job never changes again.
    pub fn is_final(self) -> bool {
        !matches!(self, Self::Waiting | Self::Queued | Self::Running)
    }
}

impl RunSummary {
    /// How users name the run: `team/app/12`.
    pub fn id(&self) -> String {
        format!("{}/{}", self.repo, self.number)
    }

    /// The branch or the tag, or the ref of its patch.
    pub fn own_ref(&self) -> RefName {
        self.patch.map_or_else(|| self.ref_name.clone(), RefName::of_patch)
    }

    /// The level of the caches that it saves.
    pub fn cache_level(&self) -> CacheLevel {
        match (self.is_trusted, self.is_protected) {
            (true, true) => CacheLevel::Protected,
            (true, false) => CacheLevel::Trusted,
            (false, _) => CacheLevel::Open,
        }
    }

    /// Where the secret with a name is, in the mount `secret`.
    pub fn secret_path(&self, name: &str) -> String {
        format!("ci/{}/{name}", self.repo)
    }

    /// What it tests: `patch 3`, or the short name of a branch or a tag.
    pub fn target(&self) -> String {
        self.patch
            .map_or_else(|| short_name(&self.ref_name).to_owned(), |patch| format!("patch {patch}"))
    }
}

impl Run {
    /// The stages in the order of the file, each with its name and its jobs.
    pub fn stages(&self) -> impl Iterator<Item = (&str, &[RunJob])> {
        let stages = self.jobs.chunk_by(|one, next| one.stage == next.stage);
        stages.filter_map(|jobs| Some((jobs.first()?.stage.as_str(), jobs)))
    }
}

/// The name of a branch or a tag without `refs/heads/` or `refs/tags/`.
pub fn short_name(name: &RefName) -> &str {
    let short =
        ["refs/heads/", "refs/tags/"].iter().find_map(|start| name.as_str().strip_prefix(start));
    short.unwrap_or(name.as_str())
}

/// The start of a text that fits into so many bytes.
pub fn cut(mut text: String, bytes: usize) -> String {
    text.truncate(text.floor_char_boundary(bytes));
    text
}
