//! Submitting jobs and waiting for them.

use aspen_api::{ApiError, ErrorCode};
use aspen_blobs::{Hold, large};
use aspen_jobs::limits::MAX_JOB_WAIT;
use aspen_jobs::requests::{Admitted, CheckSubmit, GetJob, JobDetails, SubmitJobs};
use aspen_jobs::{JobId, NewJob, Team};
use bytes::Bytes;

use crate::{Link, retry};

/// Submits a job. Its data and its file may have up to 256 MiB.
pub async fn submit(link: &impl Link, job: NewJob) -> Result<Admitted, ApiError> {
    // The blob of a job that is not created would stay on the disks for a day.
    if large::is_large(&job.data) || large::is_large(&job.file) {
        let value_bytes = (job.data.len() + job.file.len()) as u64;
        let job = NewJob { data: Bytes::new(), file: Bytes::new(), ..job.clone() };
        if let Some(stand_in) = link.send(CheckSubmit { job, value_bytes }).await?.jobs.pop() {
            return Ok(stand_in);
        }
    }
    let mut hold = Hold::default();
    let team = job.team.as_ref().and_then(Team::name);
    let data = link.store(team, job.data, &mut hold).await?;
    let file = link.store(team, job.file, &mut hold).await?;
    let mut submitted = link.send(SubmitJobs { jobs: vec![NewJob { data, file, ..job }] }).await?;
    hold.end().await;
    submitted
        .jobs
        .pop()
        .ok_or_else(|| ApiError::new(ErrorCode::InternalError, "the answer has no job"))
}

/// Waits until a job is finished, also through outages of the cluster. Returns it with its whole result.
pub async fn wait(link: &impl Link, id: JobId) -> Result<JobDetails, ApiError> {
    let get = GetJob { wait_ms: MAX_JOB_WAIT.as_millis() as u64, ..GetJob::now(id) };
    loop {
        let details = retry(link, get.clone()).await?;
        if details.job.status.is_final() {
            return Ok(JobDetails { result: link.load(details.result).await?, ..details });
        }
    }
}
