//! The requests about pipelines and their runs. The leader answers them.
//!
//! The repository's rights apply, as in `aspen_forge::requests`. Reading needs the role `read`, and no right to
//! jobs or blobs. A run that does not exist, or is no longer kept, is `NOT_FOUND`.

use aspen_api::kv::Consistency;
use aspen_api::{Kind, Needs, Right, Role, Scope, family, record, request};
use aspen_forge::limits::MAX_REF_NAME_BYTES;
use aspen_forge::{Oid, RepoName};
use bytes::Bytes;

use crate::limits::{
    MAX_ARTIFACT_PART_BYTES, MAX_PIPELINE_CACHES, MAX_PIPELINE_NAME_BYTES, MAX_RUN_LOG_PART_BYTES,
    MAX_RUN_PAGE,
};
use crate::{JobState, Run, RunSummary, SavedCache};

record! {
    /// A page of runs.
    pub struct RunList {
        /// The runs, newest first.
        pub runs: Vec<RunSummary> [MAX_RUN_PAGE],
        /// Where the next page starts; absent on the last page.
        pub before: Option<u64>,
        /// Whether the repository has pushes or patches that the cluster has not yet turned into runs.
        pub has_waiting_events: bool,
    }

    /// The answer to [`ListCaches`] and [`RemoveCaches`].
    pub struct CacheList {
        /// The caches.
        pub caches: Vec<SavedCache> [3 * MAX_PIPELINE_CACHES],
    }

    /// The answer to [`ReadRunLog`].
    pub struct RunLog {
        /// The offset of the first byte. It is above the offset that was asked for if older bytes were dropped.
        pub from: u64,
        /// What the job has written there. It may end within a character, and may have escape sequences.
        pub bytes: Bytes [MAX_RUN_LOG_PART_BYTES],
        /// Where the job stands.
        pub state: JobState,
        /// Whether the job has ended and no more bytes follow.
        pub is_complete: bool,
        /// Whether the job had a log that is gone.
        pub is_expired: bool,
    }

    /// The answer to [`ReadArtifact`].
    pub struct ArtifactPart {
        /// The next bytes of the archive; none at its end.
        pub bytes: Bytes [MAX_ARTIFACT_PART_BYTES],
    }
}

const READ: Kind = Kind::Read(Consistency::Linearizable);

request! {
    /// Lists the runs of a repository, newest first.
    pub struct ListRuns {
        /// The repository.
        pub repo: RepoName,
        /// Only runs that test this patch.
        pub patch: Option<u64>,
        /// Only runs of this commit.
        pub commit: Option<Oid>,
        /// Only runs with numbers below this.
        pub before: Option<u64>,
        /// Runs of the page; absent is 500, the most.
        pub limit: Option<u32>,
    }
    number: family::CI, 0;
    reply: RunList;
    kind: |_| READ;
    needs: |request| request.repo.needs(Role::Read);
    next: |list, page| page.before.map(|before| Self { before: Some(before), ..list.clone() });

    /// Reads a run with its jobs, and waits for a change if asked to.
    pub struct GetRun {
        /// The repository.
        pub repo: RepoName,
        /// The run.
        pub number: u64,
        /// The version that the caller has, or 0.
        pub known_version: u64,
        /// How long to wait while the run is unfinished and has that version, at most 20 seconds.
        pub wait_ms: u64,
    }
    number: family::CI, 1;
    reply: Run;
    kind: |_| READ;
    needs: |request| request.repo.needs(Role::Read);
    waits: |get| get.wait_ms;

    /// Reads the log of a job, in which secrets are hidden. The newest 4 MiB are kept as long as the run.
    pub struct ReadRunLog {
        /// The repository.
        pub repo: RepoName,
        /// The run.
        pub number: u64,
        /// The name of the job.
        pub job: String [MAX_PIPELINE_NAME_BYTES],
        /// The offset of the first byte, from 0.
        pub from: u64,
        /// How long to wait if the job is unfinished and has written nothing there, at most 20 seconds.
        pub wait_ms: u64,
    }
    number: family::CI, 2;
    reply: RunLog;
    kind: |_| READ;
    needs: |request| request.repo.needs(Role::Read);
    waits: |read| read.wait_ms;

    /// Reads up to 4 MiB of the artifact of a job. `NOT_FOUND` if the job has none.
    pub struct ReadArtifact {
        /// The repository.
        pub repo: RepoName,
        /// The run.
        pub number: u64,
        /// The name of the job.
        pub job: String [MAX_PIPELINE_NAME_BYTES],
        /// The offset of the first byte, from 0.
        pub from: u64,
    }
    number: family::CI, 3;
    reply: ArtifactPart;
    kind: |_| READ;
    needs: |request| request.repo.needs(Role::Read);

    /// Starts a run for the newest commit of a branch, a tag or a patch, whatever the triggers say. Needs the
    /// role `write` and the capability `pipelines`. `NOT_FOUND` if the commit has no pipeline.
    pub struct StartRun {
        /// The repository.
        pub repo: RepoName,
        /// The branch or the tag, such as `main` or `refs/tags/v1`; absent is the default branch.
        pub ref_name: Option<String> [MAX_REF_NAME_BYTES],
        /// An open patch, in place of a branch or a tag.
        pub patch: Option<u64>,
    }
    number: family::CI, 4;
    reply: Run;
    kind: |_| Kind::Write;
    needs: |start| to_run(&start.repo);

    /// Tells a run to stop. It ends once its workers have stopped its jobs. Needs the role `write`. `CONFLICT`
    /// if it has ended in another way.
    pub struct CancelRun {
        /// The repository.
        pub repo: RepoName,
        /// The run.
        pub number: u64,
    }
    number: family::CI, 5;
    reply: Run;
    kind: |_| Kind::Write;
    needs: |request| request.repo.needs(Role::Write);

    /// Starts a new run for the commit of a finished run. Needs the role `write` and the capability
    /// `pipelines`. `CONFLICT` if the run is unfinished.
    pub struct RepeatRun {
        /// The repository.
        pub repo: RepoName,
        /// The earlier run.
        pub number: u64,
    }
    number: family::CI, 6;
    reply: Run;
    kind: |_| Kind::Write;
    needs: |repeat| to_run(&repeat.repo);

    /// Lists the caches of a repository.
    pub struct ListCaches {
        /// The repository.
        pub repo: RepoName,
    }
    number: family::CI, 7;
    reply: CacheList;
    kind: |_| READ;
    needs: |request| request.repo.needs(Role::Read);

    /// Removes caches, and returns them. Needs the role `write`. A running job may save its cache again.
    pub struct RemoveCaches {
        /// The repository.
        pub repo: RepoName,
        /// The caches of all refs with this key; absent is all keys.
        pub key: Option<String> [MAX_PIPELINE_NAME_BYTES],
    }
    number: family::CI, 8;
    reply: CacheList;
    kind: |_| Kind::Write;
    needs: |request| request.repo.needs(Role::Write);
}

/// A run executes commands, so a role in the repository is not enough.
fn to_run(repo: &RepoName) -> Needs<'_> {
    let right = |scope| Right::role(Role::Write, scope, repo.as_str());
    Needs::Rights([Scope::Repos, Scope::Pipelines].map(right).into())
}

impl ListRuns {
    /// The newest runs of a repository.
    pub fn of(repo: RepoName) -> Self {
        Self { repo, patch: None, commit: None, before: None, limit: None }
    }
}

impl GetRun {
    /// Reads a run as it is now.
    pub fn now(repo: RepoName, number: u64) -> Self {
        Self { repo, number, known_version: 0, wait_ms: 0 }
    }
}
