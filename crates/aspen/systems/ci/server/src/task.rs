//! Runs one job of a pipeline through the job service: submits it, follows its progress and collects its
//! results.

use std::io::Cursor;

use aspen_api::{ApiError, ErrorCode, Revision, SHELL_JOBS};
use aspen_blobs::Hold;
use aspen_ci::limits::{MAX_RUN_NOTE_BYTES, MAX_RUN_WAIT_MS};
use aspen_ci::{Archive, Glob, JobSpec, JobState, RunJob, RunSummary, cut};
use aspen_forge_server::{ApiResult, REPOS};
use aspen_jobs::requests::{CancelJob, GetJob, JobDetails, ReadJobLog, SubmitJobs, Until};
use aspen_jobs::shell::{Network, Pack, Packed, ShellJob, Unpack};
use aspen_jobs::{Job, JobId, JobOptions, JobStatus, JobType, NewJob, Policy, Start};
use aspen_nix::{BUILD_SCRIPT, GetNixEndpoint, NixEndpoint, build_args};

use crate::driver::Driver;
use crate::rows::{Log, RunRows};
use crate::{if_found, not_found, unavailable};

/// The names of the archives that a job leaves.
const ARTIFACTS: &str = "artifacts";
const CACHE: &str = "cache";
/// The delay of a job that is submitted only to be cancelled: a day.
const NEVER_MS: u64 = 86_400_000;

pub(crate) fn state_of(job: &Job) -> JobState {
    match job.status {
        JobStatus::Pending | JobStatus::Scheduled | JobStatus::Waiting | JobStatus::Retrying => {
            JobState::Queued
        }
        JobStatus::Running => JobState::Running,
        JobStatus::Completed => JobState::Success,
        JobStatus::Failed => JobState::Failed,
        JobStatus::Cancelled => JobState::Cancelled,
    }
}

fn set(job: &mut RunJob, state: JobState, note: Option<String>) {
    (job.state, job.note) = (state, note.map(|note| cut(note, MAX_RUN_NOTE_BYTES)));
}

/// Copies what the job service knows.
fn update(own: &mut RunJob, job: &Job, spec: &JobSpec) {
    let state = state_of(job);
    let note = match (state, &job.error) {
        (JobState::Queued, Some(error)) => {
            Some(format!("the last attempt failed ({error}); {}", spec.queue_note()))
        }
        (JobState::Queued, None) => Some(spec.queue_note()),
        (JobState::Failed, Some(error)) if own.lacks_secrets => Some(format!(
            "{error}. It got no secrets, which are for protected refs; see --secrets of \"aspen repo set\""
        )),
        (JobState::Failed, Some(error)) if spec.cache.is_some() => Some(format!(
            "{error}. If its cache is the cause, \"aspen ci rerun\" starts without it"
        )),
        (JobState::Failed | JobState::Cancelled, error) => error.clone(),
        _ => None,
    };
    set(own, state, note);
    (own.attempts, own.worker, own.started_ms) = (job.attempts, job.worker.clone(), job.started_ms);
    own.finished_ms = job.started_ms.and(job.finished_ms);
}

impl Driver {
    /// Submits a queued job, cancels it if the run stops, and notes what has become of it.
    pub(crate) async fn follow(
        &self,
        rows: &mut RunRows,
        index: usize,
        hold: &mut Hold,
    ) -> ApiResult<()> {
        let others = &self.node.site.others;
        let Some(id) = self.submitted(rows, index).await? else { return Ok(()) };
        let Some(mut found) = if_found(others.ask(&GetJob::now(id.clone())).await)? else {
            let note = format!("the job {id} was removed before its result was read");
            set(&mut rows.run.jobs[index], JobState::Failed, Some(note));
            return Ok(());
        };
        if let Some(stop) = &rows.internals.stop
            && !found.job.status.is_final()
            && !found.job.is_cancelling
        {
            match others.ask(&CancelJob { id: id.clone(), reason: Some(stop.note.clone()) }).await {
                Err(error) if error.code != ErrorCode::Conflict => return Err(error),
                Ok(_) | Err(_) => found = others.ask(&GetJob::now(id)).await?,
            }
        }
        let mut own = rows.run.jobs[index].clone();
        update(&mut own, &found.job, &self.pipeline.jobs[index]);
        if matches!(own.state, JobState::Success | JobState::Failed) {
            match self.collect(rows, index, &found, hold).await {
                Ok(artifact) => own.artifact = artifact,
                // The job's own error says more.
                Err(_) if self.is_last_attempt && own.state == JobState::Failed => {}
                Err(error) if self.is_last_attempt => {
                    set(
                        &mut own,
                        JobState::Failed,
                        Some(format!("cannot keep its artifacts: {}", error.message)),
                    );
                }
                Err(error) => return Err(error),
            }
        }
        if own.state.is_final() {
            // A full disk must not keep the run from ending. Its log then expires with the job.
            rows.internals.tasks[index].log = self.copy_log(&rows.run.summary, &found.job, hold).await.unwrap_or_else(|error| {
                tracing::warn!(%error, job = %found.job.id, "cannot keep the log of a pipeline's job");
                Log::InJob {}
            });
        }
        rows.run.jobs[index] = own;
        Ok(())
    }

    /// The job in the job service; `None` if it has ended because it cannot have one.
    async fn submitted(&self, rows: &mut RunRows, index: usize) -> ApiResult<Option<JobId>> {
        if let Some(id) = &rows.internals.tasks[index].id {
            return Ok(Some(id.clone()));
        }
        let nix = match self.nix_endpoint(index).await {
            Err(error) if !error.code.is_retryable() => {
                set(&mut rows.run.jobs[index], JobState::Failed, Some(error.message));
                return Ok(None);
            }
            endpoint => endpoint?,
        };
        let submit = SubmitJobs { jobs: vec![self.new_job(rows, index, nix).await?] };
        let own = &mut rows.run.jobs[index];
        let is_stopping = rows.internals.stop.is_some();
        match self.node.site.others.ask(&submit).await {
            Ok(mut submitted) => {
                let id = submitted.jobs.pop().ok_or_else(|| unavailable("the job got no id"))?.id;
                return Ok(Some(rows.internals.tasks[index].id.insert(id).clone()));
            }
            // A job that exists already would have been found.
            Err(ApiError { code: ErrorCode::RateLimited | ErrorCode::QuotaExceeded, .. })
                if is_stopping =>
            {
                set(own, JobState::Cancelled, None);
            }
            Err(error) if error.code == ErrorCode::RateLimited || error.code.is_out_of_space() => {
                set(
                    own,
                    JobState::Queued,
                    Some(format!("cannot submit it yet: {}", error.message)),
                );
                return Err(error);
            }
            Err(error) if error.code.is_retryable() => return Err(error),
            Err(error) => {
                set(own, JobState::Failed, Some(format!("cannot submit it: {}", error.message)));
            }
        }
        Ok(None)
    }

    /// The cache of a job that builds with Nix.
    async fn nix_endpoint(&self, index: usize) -> ApiResult<Option<NixEndpoint>> {
        let Some(build) = &self.pipeline.jobs[index].nix else { return Ok(None) };
        self.node.site.others.ask(&GetNixEndpoint { cache: build.cache.clone() }).await.map(Some)
    }

    async fn new_job(
        &self,
        rows: &RunRows,
        index: usize,
        nix: Option<NixEndpoint>,
    ) -> ApiResult<NewJob> {
        let spec = &self.pipeline.jobs[index];
        let run = &rows.run.summary;
        let pool = spec.pool.as_ref().and_then(|pool| format!("{SHELL_JOBS}:{pool}").parse().ok());
        let policy = Policy {
            retries: Some(spec.retries),
            timeout_ms: Some(spec.timeout_seconds * 1_000),
            ..Policy::default()
        };
        let tags = [
            format!("repo={}", run.repo),
            format!("run={}", run.number),
            format!("job={}", spec.name),
        ];
        // The name of a repository may be too long for a tag.
        let tags = tags.iter().filter_map(|tag| tag.parse().ok()).collect();
        let mut shell = self.shell_job(rows, spec).await?;
        let mut script = spec.script.as_str();
        if let Some((build, endpoint)) = spec.nix.as_ref().zip(nix) {
            // A run that overrides this still lacks the secret with the cache's token.
            let should_upload = build.should_upload && run.is_trusted && run.is_protected;
            shell.env = endpoint.variables(should_upload).into_iter().chain(shell.env).collect();
            (script, shell.args) =
                (BUILD_SCRIPT, build_args(build.file.as_deref(), &build.targets));
        }
        Ok(NewJob {
            file: script.to_owned().into(),
            options: JobOptions { policy, tags, ..JobOptions::default() },
            // An earlier leader may have submitted the job, and only a submit finds it.
            start: Start::After {
                delay_ms: if rows.internals.stop.is_some() { NEVER_MS } else { 0 },
            },
            team: Some(aspen_jobs::Team::Named { name: crate::blobs::team_of(&run.repo) }),
            idempotency_key: Some(format!("ci/{}/{}/{index}", rows.id.repo, rows.id.number)),
            ..NewJob::new(pool.unwrap_or_else(JobType::shell), shell.to_data())
        })
    }

    async fn shell_job(&self, rows: &RunRows, spec: &JobSpec) -> ApiResult<ShellJob> {
        let run = &rows.run.summary;
        let cache = match &spec.cache {
            Some(cache) => self.node.cache_for(rows, &spec.name, cache).await?,
            None => None,
        };
        let unpack = |archive: Archive| Unpack { blob: archive.blob.to_string(), cache: None };
        let artifacts =
            spec.artifact_from.iter().filter_map(|source| rows.run.jobs[*source].artifact);
        let inputs = rows.internals.source.into_iter().chain(artifacts).map(unpack);
        let pack = |name: &str, paths: &[Glob]| {
            let paths: Vec<String> = paths.iter().map(|path| path.as_str().to_owned()).collect();
            (!paths.is_empty()).then(|| (name.to_owned(), Pack { paths, is_cache: name == CACHE }))
        };
        let cache = cache.zip(spec.cache.as_ref()).map(|(archive, cache)| Unpack {
            cache: pack(CACHE, &cache.paths).map(|(_, pack)| pack.paths),
            ..unpack(archive)
        });
        let new_cache = spec.cache.as_ref().and_then(|cache| pack(CACHE, &cache.paths));
        let secrets = spec.secrets.iter().filter(|_| run.is_trusted);
        let repo = REPOS.get(&self.node.site.store, &run.repo).await?.map(|row| row.value);
        let repo = repo.filter(|row| row.repo.id == rows.id.repo);
        // A run of a removed repository must not get the secrets of its successor.
        let secrets = secrets.filter(|_| repo.is_some());
        Ok(ShellJob {
            args: spec.args.clone(),
            env: self.pipeline.variables(spec, run),
            secrets: secrets.map(|name| run.secret_path(name)).collect(),
            secrets_since_ms: repo.and_then(|row| row.name_freed_ms),
            input: String::new(),
            image: None,
            network: spec.needs_network.then_some(Network::Host),
            unpack: cache.into_iter().chain(inputs).collect(),
            working_dir: spec.working_dir.clone(),
            pack: pack(ARTIFACTS, &spec.artifacts).into_iter().chain(new_cache).collect(),
        })
    }

    /// Returns the artifact of a finished job, and keeps its cache if it has succeeded.
    ///
    /// The worker writes the result only if it was told to pack. Otherwise the command writes it, and could
    /// name the blob of another repository. So only what was asked for is read.
    async fn collect(
        &self,
        rows: &RunRows,
        index: usize,
        job: &JobDetails,
        hold: &mut Hold,
    ) -> ApiResult<Option<Archive>> {
        let spec = &self.pipeline.jobs[index];
        let packed: Packed = serde_json::from_slice(&job.result).unwrap_or_default();
        let has_failed = job.job.status == JobStatus::Failed;
        if let Some(cache) = &spec.cache
            && !has_failed
            && let Some(new) = packed.get(CACHE)
            && let Err(error) = self.node.save_cache(rows, cache, new).await
        {
            tracing::warn!(%error, run = rows.run.summary.id(), "cannot keep the cache of a pipeline");
        }
        if spec.artifacts.is_empty() || has_failed && !packed.contains_key(ARTIFACTS) {
            return Ok(None);
        }
        let artifact =
            packed.get(ARTIFACTS).ok_or_else(|| not_found("the worker reported none"))?;
        let (archive, held) = self.node.adopt(&rows.run.summary, artifact).await?;
        hold.add(held);
        Ok(Some(archive))
    }

    /// Copies the log of a finished job into a blob.
    async fn copy_log(&self, run: &RunSummary, job: &Job, hold: &mut Hold) -> ApiResult<Log> {
        let mut all = Vec::new();
        let mut next = 0;
        while next < job.log_bytes {
            let read = ReadJobLog { id: job.id.clone(), from: next, wait_ms: 0 };
            let part = self.node.site.others.ask(&read).await?;
            if part.bytes.is_empty() {
                break;
            }
            next = part.from + part.bytes.len() as u64;
            all.extend_from_slice(&part.bytes);
        }
        if all.is_empty() {
            return Ok(Log::Empty {});
        }
        let (blob, held) = self.node.store(run, Cursor::new(all)).await?;
        hold.add(held);
        Ok(Log::Stored { from: next - blob.bytes, blob })
    }

    /// Waits until the job service has news about a job, other than more output.
    pub(crate) async fn until_job_differs(&self, id: &JobId, known: &RunJob) -> ApiResult<()> {
        let mut revision = Revision(0);
        loop {
            let until = Until::Changed { revision };
            let get = GetJob { until, wait_ms: MAX_RUN_WAIT_MS, ..GetJob::now(id.clone()) };
            match if_found(self.node.site.others.ask(&get).await)? {
                Some(found)
                    if (state_of(&found.job), found.job.attempts)
                        == (known.state, known.attempts) =>
                {
                    revision = found.revision;
                }
                Some(_) | None => return Ok(()),
            }
        }
    }
}
