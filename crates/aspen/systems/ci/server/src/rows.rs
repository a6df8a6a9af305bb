//! The tables of pipelines.

use aspen_api::kv::{Compare, CompareTarget, Relation};
use aspen_api::{Key, Revision, choice, record};
use aspen_ci::limits::{MAX_PIPELINE_ERRORS, MAX_PIPELINE_JOBS};
use aspen_ci::{Archive, FileError, Run, RunJob, RunSummary, SavedCache, Stop};
use aspen_forge::{News, Notice, RepoId, RepoName};
use aspen_forge_server::{ApiResult, EVENTS};
use aspen_jobs::JobId;
use aspen_table::{AnyTable, Column, Digest, Hex, RowKey, Scan, StartsWith, Table, Txn, Watch};
use bytes::Bytes;

use crate::Pipelines;

/// The name that keeps the blobs of pipelines.
pub(crate) const BLOB_NAME: &str = "ci";

/// Each new run reads and writes the row of its repository.
pub(crate) const COUNTERS: Table<RepoId, Counter> = Table::new("run_counters", "_ci:repo/{}");
/// What lists show. Each change of a run compares and writes this row.
pub(crate) const SUMMARIES: Table<RunId, RunSummary> =
    Table::<RunId, RunSummary>::new("runs", "_ci:run/{}/{}").key_columns(1).columns(&[
        Column::text("repo_id", |id, _| id.repo.to_string()),
        Column::text("repo", |_, run| run.repo.to_string()),
        Column::number("number", |_, run| run.number),
        Column::text("status", |_, run| run.status.name().into()),
        Column::text("trigger", |_, run| run.trigger.name().into()),
        Column::text("actor", |_, run| run.actor.to_string()),
        Column::text("ref", |_, run| run.ref_name.to_string()),
        Column::text("commit", |_, run| run.commit.to_string()),
        Column::text("title", |_, run| run.title.clone()),
        Column::date("created_ms", |_, run| Some(run.created_ms)),
        Column::date("started_ms", |_, run| run.started_ms),
        Column::date("finished_ms", |_, run| run.finished_ms),
    ]);
pub(crate) const DETAILS: Table<RunId, Details> = Table::new("run_details", "_ci:jobs/{}/{}")
    .blobs(BLOB_NAME, blobs_of_run)
    .known_as("pipeline result");
/// The pipeline files of unfinished runs.
pub(crate) const ACTIVE: Table<RunId, Bytes> = Table::raw("active_runs", "_ci:active/{}/{}");
/// By repository and `LEVEL/KEY/REF`.
pub(crate) const CACHES: Table<(RepoId, String), SavedCache> =
    Table::<(RepoId, String), SavedCache>::new("run_caches", "_ci:cache/{}/{}")
        .blobs(BLOB_NAME, |cache| vec![cache.archive.blob.0])
        .known_as("pipeline cache")
        .key_columns(1)
        .columns(&[
            Column::text("repo_id", |(id, _), _| id.to_string()),
            Column::text("key", |_, cache| cache.key.clone()),
            Column::text("ref", |_, cache| cache.ref_name.to_string()),
            Column::text("level", |_, cache| cache.level.name().into()),
            Column::number("bytes", |_, cache| cache.archive.bytes),
            Column::date("saved_ms", |_, cache| Some(cache.saved_ms)),
        ]);
pub(crate) const TABLES: &[&dyn AnyTable] = &[&COUNTERS, &SUMMARIES, &DETAILS, &ACTIVE, &CACHES];

choice! {
    /// The location of a job's log.
    pub enum Log {
        /// The job service has it, or had it.
        InJob {} = 0,
        /// The job has ended without output.
        Empty {} = 1,
        /// The job has ended, and a blob has the end of its output.
        Stored {
            /// The offset of the blob's first byte.
            from: u64,
            /// The blob.
            blob: Archive,
        } = 2,
    }
}

record! {
    /// A repository that has runs.
    pub struct Counter {
        /// Its name.
        pub name: RepoName,
        /// The number of its newest run.
        pub last_number: u64,
    }

    /// What readers do not see of a job.
    pub struct Task {
        /// Its job in the job service, once the answer to the submit is stored.
        pub id: Option<JobId>,
        /// Its log.
        pub log: Log,
    }

    /// What readers do not see of a run.
    #[derive(Default)]
    pub struct Internals {
        /// The files of the commit, while the run needs them.
        pub source: Option<Archive>,
        /// Why the run is to end.
        pub stop: Option<Stop>,
        /// One for each job.
        pub tasks: Vec<Task> [MAX_PIPELINE_JOBS],
    }

    /// A run without its summary.
    pub struct Details {
        /// The faults of the pipeline file.
        pub errors: Vec<FileError> [MAX_PIPELINE_ERRORS],
        /// The jobs of the run, with their states.
        pub jobs: Vec<RunJob> [MAX_PIPELINE_JOBS],
        /// The rest.
        pub internals: Internals,
    }
}

/// The key of an event of the forge.
pub(crate) type EventId = (RepoId, Hex, Hex);

/// Names a run, also after its repository is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RunId {
    pub(crate) repo: RepoId,
    pub(crate) number: u64,
}

/// A run as it was read, and is to be written.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct RunRows {
    pub(crate) id: RunId,
    pub(crate) run: Run,
    pub(crate) internals: Internals,
    /// The revision of its last change.
    pub(crate) written: Revision,
    /// The revision that was read.
    pub(crate) read: Revision,
}

fn blobs_of_run(Details { jobs, internals, .. }: &Details) -> Vec<Digest> {
    let logs = internals.tasks.iter().filter_map(|task| match task.log {
        Log::Stored { blob, .. } => Some(blob),
        Log::InJob {} | Log::Empty {} => None,
    });
    let all = jobs.iter().filter_map(|job| job.artifact).chain(logs).chain(internals.source);
    all.map(|archive| archive.blob.0).collect()
}

/// Holds while a row exists, whatever is written to it.
pub(crate) fn exists(key: Key) -> Compare {
    Compare { key, relation: Relation::Equal, target: CompareTarget::Exists { exists: true } }
}

impl RowKey for RunId {
    const PARTS: usize = 2;

    fn write_parts(&self, key: &mut aspen_table::KeyWriter) {
        (self.repo, Hex(self.number)).write_parts(key);
    }

    fn parse(parts: &[&[u8]]) -> Option<Self> {
        <(RepoId, Hex)>::parse(parts).map(|(repo, Hex(number))| Self { repo, number })
    }
}

impl StartsWith<RepoId> for RunId {}

impl RunId {
    /// The summaries of the repository's earlier runs.
    pub(crate) fn earlier(self) -> Scan<Self, RunSummary> {
        SUMMARIES.scan().under(&self.repo).before(&self)
    }
}

impl RunRows {
    async fn read(txn: &Txn, id: RunId) -> ApiResult<Option<Self>> {
        txn.load(vec![SUMMARIES.key(&id)?, DETAILS.key(&id)?]).await?;
        let found = txn.get(&SUMMARIES, &id).await?.zip(txn.get(&DETAILS, &id).await?);
        let found = found.zip(txn.written(&SUMMARIES, &id).zip(txn.revision()));
        Ok(found.map(|((summary, Details { errors, jobs, internals }), (written, read))| Self {
            id,
            run: Run { summary, errors, jobs },
            internals,
            written,
            read,
        }))
    }

    /// Writes the next version of the run. A finished run leaves the active ones, and hooks hear of it.
    pub(crate) fn write(&self, txn: &Txn) {
        let Run { mut summary, errors, jobs } = self.run.clone();
        let mut internals = self.internals.clone();
        let is_final = summary.status.is_final();
        summary.version += 1;
        internals.source.take_if(|_| is_final);
        // A run must be able to end. The causes of new runs are refused on a full disk.
        txn.allow_on_full_disk();
        txn.set(&SUMMARIES, &self.id, &summary);
        txn.set(&DETAILS, &self.id, &Details { errors, jobs, internals });
        if is_final {
            let RunSummary { repo, actor, number, status, ref_name, commit, patch, .. } = summary;
            let status = status.name().to_owned();
            let notice = Notice::RunFinished { actor, number, status, ref_name, commit, patch };
            txn.delete(&ACTIVE, &self.id);
            News { repo, notices: vec![notice] }.write(txn);
        }
    }
}

impl Pipelines {
    pub(crate) async fn load(&self, id: RunId) -> ApiResult<Option<RunRows>> {
        RunRows::read(&self.site.transactor().begin(), id).await
    }

    /// Writes a changed run, unless it has changed since it was read.
    pub(crate) async fn save(&self, rows: &RunRows) -> ApiResult<bool> {
        let txn = self.site.transactor().begin();
        txn.expect(&SUMMARIES, &rows.id, rows.written);
        rows.write(&txn);
        txn.commit().await
    }

    /// Tells a run to stop, unless it has ended or stops already. With `event`, only while that event exists.
    pub(crate) async fn stop(
        &self,
        id: RunId,
        stop: &Stop,
        event: Option<&EventId>,
    ) -> ApiResult<()> {
        let change = |txn: Txn| async move {
            if let Some(event) = event
                && txn.get(&EVENTS, event).await?.is_none()
            {
                return Ok(());
            }
            let Some(mut rows) = RunRows::read(&txn, id).await? else { return Ok(()) };
            if !rows.run.summary.status.is_final() && rows.internals.stop.is_none() {
                rows.internals.stop = Some(stop.clone());
                rows.write(&txn);
            }
            Ok(())
        };
        self.site.transactor().run(change).await
    }

    /// The unfinished runs of a repository, or of all.
    pub(crate) async fn active(&self, repo: Option<RepoId>) -> ApiResult<Vec<RunId>> {
        let scan = repo.map_or_else(|| ACTIVE.scan(), |repo| ACTIVE.scan().under(&repo));
        scan.keys(&self.site.store, usize::MAX).await
    }

    /// Waits until a run has changed since it was read. It may return early.
    pub(crate) async fn until_changed(&self, rows: &RunRows) -> ApiResult<()> {
        let store = self.site.store.clone();
        let key = SUMMARIES.key(&rows.id)?;
        Watch::new(store, (&key).into(), |_, _| Some(())).after(rows.read).changed().await;
        Ok(())
    }
}
