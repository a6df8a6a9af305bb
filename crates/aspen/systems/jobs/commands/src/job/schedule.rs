//! `job schedule`: what can be typed, and how schedules are shown.

use std::time::Duration;

use aspen_client::Client;
use aspen_command::show::{facts, relative, table};
use aspen_command::values::millis;
use aspen_command::{Failure, Outcome, TokenSource};
use aspen_jobs::{JobType, NewJob, Tag};
use aspen_schedules::{
    Calendar, GetSchedule, ListSchedules, Missed, Overlap, PauseSchedule, RemoveSchedule,
    RunSchedule, Schedule, ScheduleSpec, SetSchedule, When, local_time, parse_time,
};
use aspen_worker::Link;
use clap::{ArgGroup, Args, Subcommand};
use net_commands::input::parse_duration;
use net_console::Table;
use serde_json::{Value, json};

use super::options::{CommandOptions, Settings, named};
use super::show::{option_facts, options_json};
use super::{follow, submitted};

/// Runs to come that `show` lists.
const UPCOMING: usize = 3;

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(group = ArgGroup::new("when").required(true).args(["cron", "every", "at"]))]
#[command(after_help = "\
Examples:
  aspen job schedule nightly --cron '0 3 * * *' --timezone Europe/Berlin --file backup.sh
  aspen job schedule sync --every 10m --type sync --data '{\"full\": false}'
  aspen job schedule launch --at 2030-03-01T08:00 -- ./announce.sh
  aspen job schedule ls

Setting a schedule again replaces it. Its jobs: aspen job ls --tag schedule=NAME")]
pub(crate) struct ScheduleArguments {
    #[command(subcommand)]
    verb: Option<Verb>,
    /// The name of the schedule to set.
    #[arg(required = true)]
    name: Option<Tag>,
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
enum Verb {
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
    Rm(Named),
}

#[derive(Debug, Args)]
struct Named {
    /// The schedule.
    name: Tag,
}

pub(super) async fn run(
    client: &Client,
    token: &TokenSource,
    mut arguments: ScheduleArguments,
) -> Result<Outcome, Failure> {
    let pause =
        async |name, is_paused| Ok(brief(&client.send(PauseSchedule { name, is_paused }).await?));
    match arguments.verb.take() {
        None => set(client, token, arguments).await,
        Some(Verb::Ls) => list(client).await,
        Some(Verb::Show(Named { name })) => Ok(details(&client.send(GetSchedule { name }).await?)),
        Some(Verb::Run(Named { name })) => {
            Ok(submitted(client, client.send(RunSchedule { name }).await?).await)
        }
        Some(Verb::Pause(Named { name })) => pause(name, true).await,
        Some(Verb::Resume(Named { name })) => pause(name, false).await,
        Some(Verb::Rm(Named { name })) => {
            client.send(RemoveSchedule { name: name.clone() }).await?;
            Ok(Outcome::new(
                json!({ "name": name.as_str(), "was_deleted": true }),
                format!("removed {name}"),
            ))
        }
    }
}

async fn set(
    client: &Client,
    token: &TokenSource,
    arguments: ScheduleArguments,
) -> Result<Outcome, Failure> {
    let ScheduleArguments { timezone, overlap, missed, command, settings, .. } = arguments;
    let name = arguments.name.ok_or_else(|| Failure::usage("pass the name of the schedule"))?;
    let when = match (arguments.cron, arguments.every, arguments.at) {
        (Some(expression), ..) => When::Cron { expression, timezone },
        (None, Some(every), _) => When::Every { interval_ms: millis(every) },
        (None, None, at) => When::Once {
            time_ms: parse_time(&at.unwrap_or_default(), &timezone).map_err(Failure::usage)?,
        },
    };
    let job = match (arguments.job_type, command.is_given()) {
        (Some(job_type), false) => NewJob::new(job_type, command.data.bytes()?),
        (None, true) => command.job(client, token, true).await?,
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

fn document(schedule: &Schedule) -> Value {
    let spec = &schedule.spec;
    let last = schedule.last.as_ref();
    let when = match &spec.when {
        When::Cron { expression, timezone } => json!({ "cron": expression, "timezone": timezone }),
        When::Every { interval_ms } => json!({ "interval_ms": interval_ms }),
        When::Once { time_ms } => json!({ "time_ms": time_ms }),
    };
    json!({
        "name": spec.name.as_str(),
        "when": when,
        "type": spec.job_type.as_str(),
        "options": options_json(&spec.options),
        "overlap": spec.overlap.name(),
        "if_missed": spec.missed.name(),
        "is_paused": schedule.is_paused,
        "next_ms": schedule.next_ms,
        "last": last.map(|run| json!({ "time_ms": run.time_ms, "job": run.job.to_string() })),
        "runs": schedule.runs,
        "skipped": schedule.skipped,
        "missed": schedule.missed,
        "error": schedule.error,
    })
}

fn brief(schedule: &Schedule) -> Outcome {
    Outcome::new(
        document(schedule),
        format!("next run of {}: {}", schedule.spec.name, next(schedule)),
    )
}

fn details(schedule: &Schedule) -> Outcome {
    let Schedule { spec, runs, skipped, missed, .. } = schedule;
    let calendar = Calendar::new(&spec.when).ok().filter(|_| !schedule.is_paused);
    let upcoming =
        std::iter::successors(schedule.next_ms, |last_ms| calendar.as_ref()?.after(*last_ms));
    let later =
        upcoming.take(UPCOMING).skip(1).map(|time_ms| ("then", Some(time(schedule, time_ms))));
    let first = [
        ("name", Some(spec.name.to_string())),
        ("when", Some(spec.when.to_string())),
        ("type", Some(spec.job_type.to_string())),
        ("next run", Some(next(schedule))),
    ];
    let last = schedule
        .last
        .as_ref()
        .map(|run| format!("{}, job {}", time(schedule, run.time_ms), run.job));
    let rest = [
        ("last run", last),
        ("runs", Some(format!("{runs} ({skipped} more were skipped, {missed} missed)"))),
        ("overlap", Some(spec.overlap.name().to_owned())),
        ("if missed", Some(spec.missed.name().to_owned())),
    ];
    let all = first.into_iter().chain(later).chain(rest).chain(option_facts(&spec.options));
    Outcome::new(document(schedule), facts(all))
}

async fn list(client: &Client) -> Result<Outcome, Failure> {
    let mut pages = client.pages(ListSchedules::default());
    let mut all = Vec::new();
    let mut rows = Table::new(&["NAME", "WHEN", "TYPE", "LAST JOB", "NEXT RUN"]);
    while let Some(page) = pages.next().await {
        for schedule in page?.schedules {
            let spec = &schedule.spec;
            let last = schedule.last.as_ref();
            let last = last.map_or_else(|| "-".to_owned(), |run| run.job.to_string());
            rows.row([
                spec.name.to_string(),
                spec.when.to_string(),
                spec.job_type.to_string(),
                last,
                next(&schedule),
            ]);
            all.push(document(&schedule));
        }
    }
    Ok(table(json!({ "count": all.len(), "schedules": all }), &rows, "no schedules"))
}
