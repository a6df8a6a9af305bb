//! The `aspen job schedule` command: its arguments and its output.

use std::time::Duration;

use aspen_command::show::relative;
use aspen_command::values::millis;
use aspen_command::{Columns, Failure, Outcome, Session, columns};
use aspen_jobs::{JobType, NewJob, Tag};
use aspen_schedules::{
    Calendar, GetSchedule, ListSchedules, Missed, Overlap, PauseSchedule, RemoveSchedule,
    RunSchedule, Schedule, ScheduleSpec, SetSchedule, When, local_time, parse_time,
};
use aspen_worker::Link;
use clap::{ArgGroup, Args, Subcommand};
use net_commands::input::parse_duration;
use serde_json::json;

use super::options::{CommandOptions, Settings, named};
use super::show::OPTIONS;
use super::{follow, submitted};

/// Runs to come that `show` lists.
const UPCOMING: usize = 3;

const SCHEDULE: Columns<Schedule> = columns!(|it| {
    name: it.spec.name.as_str(),
    when: it.spec.when.to_string(),
    type: it.spec.job_type.as_str(),
    last_job: it.last.as_ref().map(|run| run.job.to_string()),
    next_run: next(it);
    next_ms: it.next_ms,
    is_paused: it.is_paused,
    error: it.error,
    last_run_ms: it.last.as_ref().map(|run| run.time_ms),
    runs: it.runs,
    skipped: it.skipped,
    missed: it.missed,
    overlap: it.spec.overlap.name(),
    if_missed: it.spec.missed.name(),
    options: OPTIONS.json(&it.spec.options),
});

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("when").required(true).args(["cron", "every", "at"]))]
#[command(after_help = "\
Examples:
  aspen job schedule create nightly --cron '0 3 * * *' --timezone Europe/Berlin --file backup.sh
  aspen job schedule create sync --every 10m --type sync --data '{\"full\": false}'
  aspen job schedule create launch --at 2030-03-01T08:00 -- ./announce.sh

A schedule with the same name is replaced. Its jobs: aspen job ls --tag schedule=NAME")]
pub(crate) struct ScheduleArguments {
    /// The name of the schedule.
    name: Tag,
    /// Minute, hour, day, month and weekday, as in a crontab; or @hourly, @daily, @weekly, @monthly.
    #[arg(long, value_name = "EXPRESSION")]
    cron: Option<String>,
    /// An interval, such as 10m.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    every: Option<Duration>,
    /// Once, at a time such as 2030-03-01T08:00.
    #[arg(long, value_name = "DATE")]
    at: Option<String>,
    /// The time zone of --cron and --at.
    #[arg(long, value_name = "NAME", default_value = "UTC", conflicts_with = "every")]
    timezone: String,
    /// If the last job is unfinished: skip the run, queue it, or allow both at once.
    #[arg(long, default_value = "skip", value_parser = named(Overlap::ALL, Overlap::name))]
    overlap: Overlap,
    /// After an outage of the cluster: run once, skip the missed runs, or run all of them.
    #[arg(long, default_value = "once", value_parser = named(Missed::ALL, Missed::name))]
    missed: Missed,
    /// Submit jobs of this type, in place of a script or a command.
    #[arg(long = "type", value_name = "TYPE")]
    job_type: Option<JobType>,
    #[command(flatten)]
    command: CommandOptions,
    #[command(flatten)]
    settings: Settings,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ScheduleCommand {
    /// Create a schedule, or replace it.
    #[command(alias = "set")]
    Create(Box<ScheduleArguments>),
    /// List schedules.
    #[command(after_help = "Example:\n  aspen job schedule ls")]
    Ls,
    /// Show a schedule with its next runs.
    #[command(after_help = "Example:\n  aspen job schedule show nightly")]
    Show(Named),
    /// Submit the job of a schedule now, as an extra run.
    #[command(after_help = "Example:\n  aspen job schedule run nightly")]
    Run(Named),
    /// Start no runs until the schedule is resumed.
    #[command(after_help = "Example:\n  aspen job schedule pause nightly")]
    Pause(Named),
    /// Continue with the next run. The runs of the pause are not made up for.
    #[command(after_help = "Example:\n  aspen job schedule resume nightly")]
    Resume(Named),
    /// Remove a schedule. Its jobs stay.
    #[command(after_help = "Example:\n  aspen job schedule rm nightly")]
    Rm {
        /// The schedule.
        name: Tag,
        /// Do not ask.
        #[arg(long, short)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Named {
    /// The schedule.
    name: Tag,
}

pub(super) async fn run(session: &Session, command: ScheduleCommand) -> Result<Outcome, Failure> {
    let client = session.client()?;
    let pause =
        async |name, is_paused| Ok(brief(&client.send(PauseSchedule { name, is_paused }).await?));
    match command {
        ScheduleCommand::Create(arguments) => create(session, *arguments).await,
        ScheduleCommand::Ls => {
            let mut pages = client.pages(ListSchedules::default());
            let mut all = Vec::new();
            while let Some(page) = pages.next().await {
                all.extend(page?.schedules);
            }
            Ok(Outcome::list(&SCHEDULE, all, "no schedules"))
        }
        ScheduleCommand::Show(Named { name }) => {
            Ok(details(&client.send(GetSchedule { name }).await?))
        }
        ScheduleCommand::Run(Named { name }) => {
            Ok(submitted(client, client.send(RunSchedule { name }).await?).await)
        }
        ScheduleCommand::Pause(Named { name }) => pause(name, true).await,
        ScheduleCommand::Resume(Named { name }) => pause(name, false).await,
        ScheduleCommand::Rm { name, yes } => {
            if !yes {
                net_commands::input::confirm(&format!(
                    "Remove the schedule {name} with its script and data?"
                ))?;
            }
            client.send(RemoveSchedule { name: name.clone() }).await?;
            let json = json!({ "name": name.as_str(), "was_deleted": true });
            Ok(Outcome::new(json, format!("removed {name}")))
        }
    }
}

async fn create(session: &Session, arguments: ScheduleArguments) -> Result<Outcome, Failure> {
    let client = session.client()?;
    let ScheduleArguments { name, timezone, overlap, missed, command, settings, .. } = arguments;
    let when = match (arguments.cron, arguments.every, arguments.at) {
        (Some(expression), ..) => When::Cron { expression, timezone },
        (None, Some(every), _) => When::Every { interval_ms: millis(every) },
        (None, None, at) => When::Once {
            time_ms: parse_time(&at.unwrap_or_default(), &timezone).map_err(Failure::usage)?,
        },
    };
    let job = match (arguments.job_type, command.is_given()) {
        (Some(job_type), false) => NewJob::new(job_type, command.data.bytes()?),
        (None, true) => command.job(session, true).await?,
        (Some(_), true) | (None, false) => {
            return Err(Failure::usage(
                "say what runs, in one way: --type TYPE, --file SCRIPT, or a command after --",
            ));
        }
    };
    let NewJob { job_type, data, file, options, .. } = settings.of(job);
    let mut hold = aspen_blobs::Hold::default();
    let data = client.store(None, data, &mut hold).await?;
    let file = client.store(None, file, &mut hold).await?;
    let spec = ScheduleSpec { name, when, job_type, options, overlap, missed };
    let schedule = client.send(SetSchedule { spec, data, file }).await?;
    hold.end().await;
    Ok(Outcome {
        note: follow::lacks_worker(client, &schedule.spec.job_type).await,
        ..brief(&schedule)
    })
}

fn time(schedule: &Schedule, time_ms: u64) -> String {
    match &schedule.spec.when {
        When::Cron { timezone, .. } => local_time(time_ms, timezone),
        When::Every { .. } | When::Once { .. } => local_time(time_ms, "UTC"),
    }
}

fn next(schedule: &Schedule) -> String {
    match (schedule.next_ms, &schedule.error) {
        _ if schedule.is_paused => "paused".to_owned(),
        (_, Some(error)) => format!("stuck: {error}"),
        (Some(next_ms), None) => format!("{} ({})", time(schedule, next_ms), relative(next_ms)),
        (None, None) => "none".to_owned(),
    }
}

fn brief(schedule: &Schedule) -> Outcome {
    let text = format!("next run of {}: {}", schedule.spec.name, next(schedule));
    Outcome::new(SCHEDULE.json(schedule), text)
}

fn details(schedule: &Schedule) -> Outcome {
    let calendar = Calendar::new(&schedule.spec.when).ok().filter(|_| !schedule.is_paused);
    let upcoming =
        std::iter::successors(schedule.next_ms, |last_ms| calendar.as_ref()?.after(*last_ms));
    let later = upcoming.take(UPCOMING).skip(1);
    let later: Vec<_> = later.map(|ms| format!("later run  {}", time(schedule, ms))).collect();
    let options = Outcome::record(&OPTIONS, &schedule.spec.options).section();
    Outcome::record(&SCHEDULE, schedule)
        .with_sections(&["next_ms", "is_paused", "error", "options"], [later.join("\n"), options])
}
