//! The tables of schedules.

use aspen_api::{ApiError, Scope, record};
use aspen_jobs::{NewJob, Start, Tag, Team};
use aspen_schedules::{Overlap, Schedule};
use aspen_table::{AnyTable, Column, Table, Txn};
use bytes::Bytes;

pub(crate) const SCHEDULES: Table<Tag, Stored> =
    Table::<Tag, Stored>::new("schedules", "_sys:schedule/spec/{}")
        .key_columns(1)
        .columns(&[
            Column::text("name", |name, _| name.to_string()),
            Column::text("when", |_, row| row.schedule.spec.when.to_string()),
            Column::text("type", |_, row| row.schedule.spec.job_type.to_string()),
            Column::flag("is_paused", |_, row| row.schedule.is_paused),
            Column::date("next_ms", |_, row| row.schedule.next_ms),
            Column::number("runs", |_, row| row.schedule.runs),
            Column::number("skipped", |_, row| row.schedule.skipped),
            Column::number("missed", |_, row| row.schedule.missed),
            Column::optional_text("error", |_, row| row.schedule.error.clone()),
        ])
        .readers(Scope::Jobs, |_, row| row.schedule.spec.job_type.as_str())
        .only_if(|caller, _, row| row.team.shows(caller, &row.schedule.spec.job_type));
/// The values of a schedule's jobs. They have rows of their own, as they may refer to blobs.
pub(crate) const DATA: Table<Tag, Bytes> = Table::raw("schedule_data", "_sys:schedule/data/{}");
pub(crate) const FILES: Table<Tag, Bytes> = Table::raw("schedule_files", "_sys:schedule/file/{}");
pub(crate) const TABLES: [&dyn AnyTable; 3] = [&SCHEDULES, &DATA, &FILES];

record! {
    /// A schedule in the store.
    pub struct Stored {
        /// The schedule as users see it.
        pub schedule: Schedule,
        /// Its `next_ms` before the clock was set back, until the schedule reaches that time again; else 0.
        pub rewound_from_ms: u64,
        /// The team that has set it last. The schedule and its jobs use this team's quotas.
        pub team: Team,
        /// Bytes of its settings, its data and its file, with their blobs.
        pub bytes: u64,
    }
}

impl Stored {
    /// The job of the run at a time. Jobs with the same `run` are one job.
    pub(crate) async fn job(
        &self,
        txn: &Txn,
        time_ms: u64,
        run: Option<String>,
    ) -> Result<NewJob, ApiError> {
        let spec = &self.schedule.spec;
        let name = &spec.name;
        let mut options = spec.options.clone();
        options.tags.extend(format!("schedule={name}").parse::<Tag>());
        if spec.overlap != Overlap::Allow {
            options.order_key.get_or_insert_with(|| format!("schedule/{name}"));
        }
        let data = txn.get(&DATA, name).await?.unwrap_or_default();
        Ok(NewJob {
            file: txn.get(&FILES, name).await?.unwrap_or_default(),
            options,
            start: Start::For { time_ms },
            team: Some(self.team.clone()),
            idempotency_key: run.map(|run| format!("schedule/{name}/{run}")),
            should_skip_if_busy: spec.overlap == Overlap::Skip,
            ..NewJob::new(spec.job_type.clone(), data)
        })
    }
}

/// Reads a schedule together with its values. A job must not get the values of another team's schedule that
/// has replaced it.
pub(crate) async fn read(txn: &Txn, name: &Tag) -> Result<Option<Stored>, ApiError> {
    txn.load(vec![SCHEDULES.key(name)?, DATA.key(name)?, FILES.key(name)?]).await?;
    txn.get(&SCHEDULES, name).await
}
