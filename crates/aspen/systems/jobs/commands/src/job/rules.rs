//! The `aspen job limit`, `aspen job pause` and `aspen job resume` commands.

use std::time::Duration;

use aspen_client::Client;
use aspen_command::show::duration;
use aspen_command::values::{millis, parse_rate};
use aspen_command::{Failure, Outcome};
use aspen_jobs::requests::{GetJobStats, SetJobRules};
use aspen_jobs::{JobType, Limit, Rate, Rules};
use clap::Args;
use serde_json::{Value, json};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  aspen job limit mail --running 10 --rate 100/min
  aspen job limit mail --per-key --running 2      # for jobs with the same --limit-key
  aspen job limit mail                            # show the limits
  aspen job limit mail --none

A command changes only what it names. Only an administrator limits shell and wasm jobs.")]
pub(crate) struct LimitArguments {
    /// The type of the jobs.
    #[arg(value_name = "TYPE")]
    job_type: JobType,
    /// Jobs that may run at the same time, on all workers together.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    running: Option<u32>,
    /// How often jobs may start, such as 100/min. The starts are spread evenly.
    #[arg(long, value_name = "COUNT/TIME", value_parser = parse_rate)]
    rate: Option<(u64, Duration)>,
    /// Remove all limits of the type, or with --per-key only those for each key.
    #[arg(long, conflicts_with_all = ["running", "rate"])]
    none: bool,
    /// Set the limit for each --limit-key, instead of the limit for the whole type.
    #[arg(long)]
    per_key: bool,
}

pub(super) async fn limit(client: &Client, arguments: LimitArguments) -> Result<Outcome, Failure> {
    let LimitArguments { job_type, running, rate, none, per_key } = arguments;
    let rate = rate.map(|(count, time)| Rate { count, period_ms: millis(time) });
    let unchanged = SetJobRules { is_partial: !none, ..SetJobRules::of(job_type) };
    let (all, per_key) = if none {
        ((!per_key).then(Limit::default), Some(Limit::default()))
    } else if running.is_some() || rate.is_some() {
        let limit = Some(Limit { running, rate });
        if per_key { (None, limit) } else { (limit, None) }
    } else if per_key {
        return Err(Failure::usage("--per-key needs --running, --rate or --none"));
    } else {
        (None, None)
    };
    set(client, SetJobRules { all, per_key, ..unchanged }).await
}

pub(super) async fn pause(
    client: &Client,
    job_type: JobType,
    is_paused: bool,
) -> Result<Outcome, Failure> {
    set(client, SetJobRules { is_paused: Some(is_paused), ..SetJobRules::of(job_type) }).await
}

async fn set(client: &Client, set: SetJobRules) -> Result<Outcome, Failure> {
    let job_type = set.job_type.clone();
    let stats = client.send(GetJobStats {}).await?;
    let mut counts =
        stats.types.iter().filter(|of| of.job_type == job_type).flat_map(|of| &of.counts);
    let is_known = counts.any(|count| *count > 0)
        || stats.workers.iter().any(|worker| worker.types.contains(&job_type));
    let note = (!is_known)
        .then(|| format!("no job or worker of the type {job_type} is known; check its name"));
    let rules = client.send(set).await?;
    let shown = if rules == Rules::default() { "no limits".to_owned() } else { text(&rules) };
    let json = json!({
        "type": job_type.as_str(),
        "is_paused": rules.is_paused,
        "limit": limit_json(rules.all),
        "limit_per_key": limit_json(rules.per_key),
    });
    Ok(Outcome { note, ..Outcome::new(json, format!("{job_type}: {shown}")) })
}

/// Such as `paused, 10 running, 100/1m`; empty without rules.
pub(super) fn text(rules: &Rules) -> String {
    let parts = |limit: Limit, suffix| {
        let rate =
            limit.rate.map(|rate| format!("{}/{}{suffix}", rate.count, duration(rate.period_ms)));
        limit.running.map(|running| format!("{running} running{suffix}")).into_iter().chain(rate)
    };
    let paused = rules.is_paused.then(|| "paused".to_owned()).into_iter();
    Vec::from_iter(paused.chain(parts(rules.all, "")).chain(parts(rules.per_key, " per key")))
        .join(", ")
}

pub(super) fn limit_json(Limit { running, rate }: Limit) -> Value {
    let rate = rate.map(|it| json!({ "count": it.count, "period_ms": it.period_ms }));
    json!({ "running": running, "rate": rate })
}
