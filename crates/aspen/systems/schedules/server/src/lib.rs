//! The server side of job schedules. [`aspen_schedules`] has the requests and the calendar.
//!
//! A schedule is a row of the store with the time of its next run. The leader submits the job of a run under an
//! idempotency key made of the schedule and that time, and then moves the time on (`runner.rs`).
//!
//! Invariant: whichever leaders fail between these two steps, a run has one job.

pub mod limits;
mod metrics;
mod rows;
mod runner;
mod service;

use std::sync::Arc;

use aspen_part::{InvalidSetting, Part, Site};

use crate::metrics::Metrics;
use crate::service::ScheduleService;

/// There are no settings.
pub type Settings = ();

/// Schedules as a part of a node.
pub fn part(site: &Site, (): Settings) -> Result<Part, InvalidSetting> {
    let site = site.clone();
    let metrics = Arc::<Metrics>::default();
    let part = Part::service(ScheduleService(site.clone(), metrics.clone(), Default::default()));
    let part = part.tables(&rows::TABLES);
    Ok(part.work(async move { site.while_active(|_| runner::run(&site, &metrics)).await }))
}
