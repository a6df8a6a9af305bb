//! Drives one run to its end. Each step reads the run, does what is due, and writes the run or waits for a
//! change.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::{ErrorCode, KeyValueStore};
use aspen_blobs::Hold;
use aspen_ci::limits::MAX_RUN_NOTE_BYTES;
use aspen_ci::{JobSpec, JobState, Pipeline, RunStatus, Stop, cut};
use aspen_forge_server::ApiResult;
use aspen_jobs::requests::RemoveJob;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::Pipelines;
use crate::leader::Attempts;
use crate::limits::MAX_PIPELINE_ATTEMPTS;
use crate::rows::{ACTIVE, Log, RunId, RunRows};

/// A run in the hands of the leader.
pub(crate) struct Driver {
    pub(crate) node: Arc<Pipelines>,
    pub(crate) pipeline: Pipeline,
    /// Whether this node reads the file as the creator of the run did. Another version may not.
    is_understood: bool,
    /// Whether so many steps have failed that a blob is not worth another attempt.
    pub(crate) is_last_attempt: bool,
}

fn failure(note: String) -> Stop {
    Stop { status: RunStatus::Failed, note: cut(note, MAX_RUN_NOTE_BYTES) }
}

impl Pipelines {
    pub(crate) async fn drive(self: Arc<Self>, id: RunId) {
        let mut attempts = Attempts::new();
        let mut driver = loop {
            match attempts.check(self.driver(id).await).await {
                Some(Some(driver)) => break driver,
                Some(None) => return,
                None => {}
            }
        };
        while attempts.check(driver.step(id).await).await != Some(true) {
            driver.is_last_attempt = attempts.failures >= MAX_PIPELINE_ATTEMPTS;
        }
    }

    /// `None` if the run has ended.
    async fn driver(self: &Arc<Self>, id: RunId) -> ApiResult<Option<Driver>> {
        let Some(file) = ACTIVE.get(&self.site.store, &id).await? else { return Ok(None) };
        let Some(RunRows { run, .. }) = self.load(id).await? else {
            return self.site.store.delete(ACTIVE.key(&id)?).await.map(|_| None);
        };
        let parsed =
            Pipeline::parse(&file.value).ok().filter(|parsed| parsed.jobs.len() == run.jobs.len());
        let is_understood = parsed.is_some();
        let blank =
            || Pipeline { jobs: vec![JobSpec::default(); run.jobs.len()], ..Pipeline::default() };
        let mut pipeline = parsed.unwrap_or_else(blank);
        for job in
            pipeline.jobs.iter_mut().filter(|job| job.has_trusted_pool() && !run.summary.is_trusted)
        {
            job.pool = None;
        }
        Ok(Some(Driver { node: self.clone(), pipeline, is_understood, is_last_attempt: false }))
    }
}

impl Driver {
    /// Returns whether the run has ended.
    async fn step(&self, id: RunId) -> ApiResult<bool> {
        let known = self.node.load(id).await?.filter(|rows| !rows.run.summary.status.is_final());
        let Some(known) = known else { return Ok(true) };
        let mut rows = known.clone();
        let now_ms = || self.node.site.member.wall().0;
        let (deadline_ms, late) = self.pipeline.deadline(&known.run.summary);
        let stop = &mut rows.internals.stop;
        if stop.is_none() && !self.is_understood {
            *stop = Some(failure(
                "the new leader has another version, and cannot read the pipeline".to_owned(),
            ));
        } else if stop.is_none() && now_ms() >= deadline_ms {
            *stop = Some(late);
        }
        // Keeps the blobs that this step stores until the run refers to them.
        let mut hold = Hold::default();
        if rows.internals.stop.is_none() && rows.internals.source.is_none() {
            if let Some(earlier) = self.earlier_run(&known).await? {
                let left = Duration::from_millis(deadline_ms.saturating_sub(now_ms()));
                return self.wait_for(rows, &earlier, left).await.map(|()| false);
            }
            tokio::select! {
                prepared = self.prepare(&mut rows, &mut hold) => prepared?,
                changed = self.node.until_changed(&known) => return changed.map(|()| false),
            }
        }
        // Trouble with one job does not hold up the others.
        let mut followed = Ok(());
        for index in 0..rows.run.jobs.len() {
            if matches!(rows.run.jobs[index].state, JobState::Queued | JobState::Running) {
                followed = followed.and(self.follow(&mut rows, index, &mut hold).await);
            }
        }
        self.pipeline.advance(&mut rows.run, rows.internals.stop.as_ref(), now_ms());
        if rows == known {
            followed?;
            let left = Duration::from_millis(deadline_ms.saturating_sub(now_ms()));
            return self.wait(&rows, left).await.map(|()| false);
        }
        let is_saved = self.node.save(&rows).await?;
        if is_saved {
            hold.end().await;
        }
        let has_ended = is_saved && rows.run.summary.status.is_final();
        if has_ended {
            self.remove_jobs(&rows).await;
        }
        followed.map(|()| has_ended)
    }

    /// The newest unfinished run of the same branch or tag before a run. If both ran at once, the older commit
    /// could be deployed last.
    async fn earlier_run(&self, own: &RunRows) -> ApiResult<Option<RunRows>> {
        let name = &own.run.summary.ref_name;
        if own.run.summary.patch.is_some() {
            return Ok(None);
        }
        let active = self.node.active(Some(own.id.repo)).await?;
        for id in active.into_iter().rev().filter(|id| *id < own.id) {
            if let Some(other) = self.node.load(id).await?
                && other.run.summary.own_ref() == *name
                && !other.run.summary.status.is_final()
            {
                return Ok(Some(other));
            }
        }
        Ok(None)
    }

    /// Notes which run comes first, or waits until one of both runs has changed.
    async fn wait_for(
        &self,
        mut rows: RunRows,
        earlier: &RunRows,
        left: Duration,
    ) -> ApiResult<()> {
        let id = earlier.run.summary.id();
        let target = earlier.run.summary.target();
        let note =
            format!("waiting for the earlier run of {target}; stop it with: aspen ci cancel {id}");
        if rows.run.summary.note.as_ref() != Some(&note) {
            rows.run.summary.note = Some(note);
            return self.node.save(&rows).await.map(drop);
        }
        tokio::select! {
            changed = self.node.until_changed(earlier) => changed,
            changed = self.node.until_changed(&rows) => changed,
            () = tokio::time::sleep(left) => Ok(()),
        }
    }

    /// Stores the files of the commit, or stops the run.
    async fn prepare(&self, rows: &mut RunRows, hold: &mut Hold) -> ApiResult<()> {
        match self.node.store_source(&rows.run.summary).await {
            Ok((source, held)) => {
                rows.internals.source = Some(source);
                hold.add(held);
            }
            Err(error)
                if self.is_last_attempt
                    || matches!(error.code, ErrorCode::TooLarge | ErrorCode::QuotaExceeded) =>
            {
                rows.internals.stop = Some(failure(format!(
                    "cannot store the files of the commit: {}",
                    error.message
                )));
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Waits until a job or the run has changed, or the run's time is over.
    async fn wait(&self, rows: &RunRows, left: Duration) -> ApiResult<()> {
        let jobs = rows
            .run
            .jobs
            .iter()
            .zip(&rows.internals.tasks)
            .filter(|(job, _)| !job.state.is_final());
        let mut changes: FuturesUnordered<_> = jobs
            .filter_map(|(job, task)| Some(self.until_job_differs(task.id.as_ref()?, job)))
            .collect();
        tokio::select! {
            Some(changed) = changes.next() => changed,
            changed = self.node.until_changed(rows) => changed,
            () = tokio::time::sleep(left), if rows.internals.stop.is_none() => Ok(()),
        }
    }

    /// The run has all that its jobs had. Without this, `job retry --status failed` would run old pipelines.
    async fn remove_jobs(&self, rows: &RunRows) {
        let tasks = rows.internals.tasks.iter().filter(|task| !matches!(task.log, Log::InJob {}));
        for id in tasks.filter_map(|task| task.id.clone()) {
            // After an error the job service removes the job in its own time.
            let _ = self.node.site.others.ask(&RemoveJob { id }).await;
        }
    }
}
