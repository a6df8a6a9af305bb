//! The server side of jobs. [`aspen_jobs`] has the requests and the invariants.
//!
//! A job is a row of the store (`rows.rs`). The leader keeps the running jobs and the next ones in memory
//! (`job_table.rs`), where one task applies all waiting requests and stores the result in one transaction
//! (`engine.rs`). It finds the other jobs by indexes (`indexes.rs`).

mod engine;
mod indexes;
mod job_table;
pub mod limits;
mod link;
mod loader;
mod metrics;
mod output;
mod pages;
mod quota;
mod reads;
mod rights;
mod rows;
mod service;
mod sweep;
mod workers;

use std::sync::Arc;
use std::time::Duration;

use aspen_part::{InvalidSetting, Part, Site};
use clap::Args;

pub use job_table::stored_bytes;
pub use link::NodeLink;
pub use quota::JobQuota;
pub use rights::check_order_key;
pub use rows::{finished_job, finished_jobs, type_key};

use crate::service::JobService;

const STORAGE_MIB: u32 = (limits::DEFAULT_JOB_STORAGE_BYTES >> 20) as u32;

/// How long a node keeps finished jobs, and how much space jobs get. The settings of the leader count.
#[derive(Clone, Debug, Args)]
#[group(skip)]
pub struct Settings {
    /// How long completed and cancelled jobs are kept, with their results and logs.
    #[arg(long, env = "ASPEN_JOB_RETENTION", value_name = "TIME", default_value = "1day")]
    #[arg(value_parser = humantime::parse_duration)]
    pub job_retention: Duration,
    /// How long failed jobs are kept, so that you can retry them.
    #[arg(long, env = "ASPEN_FAILED_JOB_RETENTION", value_name = "TIME", default_value = "30days")]
    #[arg(value_parser = humantime::parse_duration)]
    pub failed_job_retention: Duration,
    /// The space that teams share for jobs with their data, results and logs. Jobs get at most a fifth of the
    /// space on the disk, and blobs leave that space free.
    #[arg(long, env = "ASPEN_JOB_STORAGE_MIB", value_name = "MIB", default_value_t = STORAGE_MIB)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    pub job_storage_mib: u32,
    /// Stores no log in blobs. For tests with a paused clock.
    #[arg(skip)]
    pub keeps_logs_in_rows: bool,
}

impl Default for Settings {
    fn default() -> Self {
        let day = Duration::from_secs(86_400);
        Self {
            job_retention: day,
            failed_job_retention: 30 * day,
            job_storage_mib: STORAGE_MIB,
            keeps_logs_in_rows: false,
        }
    }
}

/// Jobs as a part of a node.
pub fn part(site: &Site, settings: Settings) -> Result<Part, InvalidSetting> {
    let service = Arc::new(JobService::new(site.clone(), settings.keeps_logs_in_rows));
    let storage = (settings.job_storage_mib as usize) << 20;
    site.disk_quotas.ask_for(storage as u64);
    let part = Part { services: vec![service.clone()], ..Part::default() }.tables(rows::TABLES);
    Ok(part.work(async move {
        let lead = async |_| {
            tokio::join!(
                service.engine.run(&service.site, storage),
                sweep::run(&service, &settings),
                sweep::trim_hooks(&service)
            );
        };
        service.site.while_leading(lead).await;
    }))
}
