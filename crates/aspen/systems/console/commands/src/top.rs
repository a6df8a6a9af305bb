//! The `aspen top` command: shows the cluster's status in a live tab, or prints it once. A member makes the
//! report; the console shows the same report.

use std::io::{IsTerminal, stdout};

use aspen_api::status::{ClusterStatus, Count, GetStatus, MemberStatus};
use aspen_api::{ApiError, ErrorCode};
use aspen_client::Client;
use aspen_command::{Failure, Outcome, Session};
use aspen_logs_commands::admin::OperatorKey;
use clap::Args;
use net_commands::deck::{Column, List, Tone};
use net_console::{Number, Table, age, size};
use net_types::visible;

use crate::deck;

/// Width of lines that go to a file or another program.
const WIDTH: usize = 100;

#[derive(Debug, Args)]
pub(crate) struct TopArguments {
    /// Print the state once and exit. This is the default if stdout is not a terminal, and with --json
    #[arg(long)]
    once: bool,
    /// Begin with the overview of nodes, logs and daemons; with --json, print it. A mesh has no other report
    #[arg(long)]
    overview: bool,
    #[command(flatten)]
    key: OperatorKey,
}

pub(crate) const EXAMPLES: &str = "\
Press ? for the keys.

Examples:
  aspen top
  aspen top --once | grep SILENT
  aspen --json top | jq .writes_per_second
  aspen --json top --overview | jq .failures";

pub(crate) async fn run(session: &Session, arguments: TopArguments) -> Result<Outcome, Failure> {
    let is_live = !arguments.once && !session.globals.json && stdout().is_terminal();
    if let Some(paths) = session.mesh(false)? {
        return deck::of_mesh(session, &paths, &arguments.key, is_live).await;
    }
    if arguments.overview {
        return deck::overview(session, &arguments.key, is_live).await;
    }
    let status = ask(session.client()?).await?;
    if is_live {
        return deck::top(session, &arguments.key).await;
    }
    let json = serde_json::from_str(&status).unwrap_or_default();
    Ok(Outcome::new(json, lines(&parse(&status)?, WIDTH).join("\n")))
}

/// The tab of the deck.
pub(super) async fn tab(client: &Client, width: usize) -> Result<List, Failure> {
    let mut list = List::new(&[Column::text("", 1, 0)]);
    for (at, line) in lines(&parse(&ask(client).await?)?, width).iter().enumerate() {
        list.push(at.to_string(), Tone::Plain, [line.into()]);
    }
    Ok(list)
}

/// The report as JSON, with names if the token allows them.
async fn ask(client: &Client) -> Result<String, ApiError> {
    let ask = async |has_names| client.send(GetStatus { has_names }).await;
    match ask(true).await {
        Err(error) if matches!(error.code, ErrorCode::Forbidden | ErrorCode::Unauthorized) => {
            ask(false).await.map(|status| status.json)
        }
        status => status.map(|status| status.json),
    }
}

fn parse(json: &str) -> Result<ClusterStatus, Failure> {
    serde_json::from_str(json).map_err(|error| Failure::other(format!("invalid answer: {error}")))
}

/// The report in lines of `width` characters, if names are not longer.
fn lines(status: &ClusterStatus, width: usize) -> Vec<String> {
    let mut all = vec![format!("{}: {}", status.health, status.summary)];
    for reason in &status.reasons {
        all.extend(wrapped(reason, width));
    }
    let numbers = [
        ("reads/s", rate(status.reads_per_second)),
        ("writes/s", rate(status.writes_per_second)),
        ("keys", Number(status.keys).to_string()),
        ("data", optional(status.data_bytes, size)),
        ("leases", Number(status.leases).to_string()),
        ("watches", Number(status.watches).to_string()),
    ];
    let numbers = numbers.map(|(name, value)| format!("{name} {value}")).join("   ");
    all.extend([String::new(), numbers, String::new()]);
    let tables = [
        members(status),
        latencies(status),
        locks(status),
        queues(status),
        jobs(status),
        services(status),
    ];
    for (table, more) in tables.iter().flatten() {
        all.extend(table.lines(width));
        all.extend(more.clone());
        all.push(String::new());
    }
    all.pop();
    // Names are what others chose: they must not control the terminal.
    all.into_iter().map(|line| visible(&line.replace('\n', " ")).into_owned()).collect()
}

/// A table, and a line below it if it does not have everything.
type Section = Option<(Table, Option<String>)>;

fn members(status: &ClusterStatus) -> Section {
    let mut table =
        Table::new(&["MACHINE", "STATE", " UP FOR", "VERSION", " MEMORY", " REQ/S", " BEHIND"]);
    for member in &status.members {
        let unknown = || "-".to_owned();
        table.row([
            member.name.clone(),
            state(member),
            optional(member.uptime_seconds, age),
            member.version.clone().unwrap_or_else(unknown),
            optional(member.memory_bytes, size),
            member.requests_per_second.map_or_else(unknown, rate),
            optional(member.entries_behind, |behind| Number(behind).to_string()),
        ]);
    }
    let shown = status.members.len();
    let more = status.member_count > shown;
    Some((table, more.then(|| format!("the first {shown} of {} members", status.member_count))))
}

fn state(member: &MemberStatus) -> String {
    match (member.is_up, member.silent_seconds) {
        (true, _) => member.role.clone(),
        (false, None) => "SILENT".to_owned(),
        (false, Some(seconds)) => format!("SILENT {}", age(seconds)),
    }
}

fn latencies(status: &ClusterStatus) -> Section {
    let mut table = Table::new(&["LATENCY", " P50", " P99"]);
    let time = |ms: Option<f64>| ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms} ms"));
    for latency in &status.latencies {
        table.row([latency.name.replace('_', " "), time(latency.p50_ms), time(latency.p99_ms)]);
    }
    (!status.latencies.is_empty()).then_some((table, None))
}

fn locks(status: &ClusterStatus) -> Section {
    let mut table = Table::new(&["LOCK", "HOLDER", " ENDS IN"]);
    for lock in &status.lock_holders {
        let ends_in = age(lock.ends_in_ms.div_ceil(1_000));
        table.row([lock.name.clone(), lock.holder.clone(), ends_in]);
    }
    section(status.locks, status.lock_holders.len(), table, "locks")
}

fn queues(status: &ClusterStatus) -> Section {
    let mut table = Table::new(&["QUEUE", " READY", " DELAYED", " IN FLIGHT", " DEAD"]);
    for queue in &status.queues {
        let numbers = [queue.ready, queue.delayed, queue.in_flight, queue.dead];
        let numbers = numbers.map(|count| counted(Count { count, has_more: queue.has_more }));
        table.row([queue.name.clone()].into_iter().chain(numbers));
    }
    section(status.queue_count, status.queues.len(), table, "queues")
}

fn jobs(status: &ClusterStatus) -> Section {
    let types = &status.work.as_ref().filter(|work| !work.jobs.is_empty())?.jobs;
    let mut table = Table::new(&[
        "JOB TYPE",
        " WORKERS",
        " PENDING",
        " DELAYED",
        " RUNNING",
        " COMPLETED",
        " FAILED",
    ]);
    for of in types {
        let numbers = [of.workers, of.pending, of.delayed, of.running, of.completed, of.failed];
        table.row(
            [of.name.clone()].into_iter().chain(numbers.map(|count| Number(count).to_string())),
        );
    }
    Some((table, None))
}

fn services(status: &ClusterStatus) -> Section {
    let mut table = Table::new(&["SERVICE", " INSTANCES"]);
    for service in &status.services {
        let instances = Count { count: service.instances, has_more: service.has_more };
        table.row([service.name.clone(), counted(instances)]);
    }
    section(status.service_count, status.services.len(), table, "services")
}

/// Things of which the caller may see `shown`; nothing if there are none.
fn section(all: Option<Count>, shown: usize, table: Table, items: &str) -> Section {
    let all = all.filter(|all| all.count > 0)?;
    let has_more = all.has_more || all.count > shown as u64;
    match shown {
        // Only callers with an admin token see names.
        0 => Some((Table::new(&[&format!("{} {items}", counted(all))]), None)),
        _ => Some((
            table,
            has_more.then(|| format!("the first {shown} of {} {items}", counted(all))),
        )),
    }
}

/// A number, with a plus if there may be more.
fn counted(Count { count, has_more }: Count) -> String {
    format!("{}{}", Number(count), if has_more { "+" } else { "" })
}

fn rate(rate: f64) -> String {
    if rate < 10.0 { rate.to_string() } else { Number(rate as u64).to_string() }
}

fn optional(value: Option<u64>, shown: impl Fn(u64) -> String) -> String {
    value.map_or_else(|| "-".to_owned(), shown)
}

/// A text in lines of `width` characters, at most as long as its longest word.
fn wrapped(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::from("!")];
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.chars().count() + word.chars().count() < width => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(format!("  {word}")),
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use aspen_api::status::{Latency, LockHolder, QueueStatus};

    use super::*;

    fn status() -> ClusterStatus {
        let member = |node_id, is_up| MemberStatus {
            node_id,
            name: format!("db-{}", node_id % 10),
            role: "follower".into(),
            is_up,
            silent_seconds: (!is_up).then_some(75),
            version: Some("0.1.0".into()),
            uptime_seconds: is_up.then_some(7_300),
            memory_bytes: is_up.then_some(45 << 20),
            requests_per_second: is_up.then_some(1_234.5),
            entries_behind: Some(0),
            ..MemberStatus::default()
        };
        let latency = Latency { name: "read".into(), p50_ms: Some(0.25), p99_ms: None };
        let lock = LockHolder {
            name: "deploy".into(),
            holder: "ci-7@build\u{1b}[2J".into(),
            ends_in_ms: 4_100,
            ..LockHolder::default()
        };
        ClusterStatus {
            summary: "1 of 2 nodes are up, db-1 leads".into(),
            reasons: vec![
                "db-2: does not answer. Reads and writes still work. Fewer copies: 3 objects. Start it again"
                    .into(),
            ],
            member_count: 2,
            members: vec![member(1_234_567_891, true), member(1_234_567_892, false)],
            latencies: vec![latency],
            locks: Some(Count { count: 30, has_more: false }),
            lock_holders: vec![lock],
            queue_count: Some(Count { count: 2, has_more: false }),
            queues: vec![QueueStatus { name: "mail".into(), ready: 7, ..QueueStatus::default() }],
            ..ClusterStatus::default()
        }
    }

    #[test]
    fn the_state_fits_eighty_columns() {
        let lines = lines(&status(), 80);
        assert!(lines.iter().all(|line| line.chars().count() <= 80), "{lines:#?}");
        for shown in [
            "! db-2: does not answer. Reads and writes still work. Fewer copies: 3 objects.",
            "  Start it again",
            "db-1     follower        2 h  0.1.0    45 MiB  1,234       0",
            "db-2     SILENT 75 s       -  0.1.0         -      -       0",
            "read     0.25 ms    -",
            "the first 1 of 30 locks",
            "mail       7        0          0     0",
        ] {
            assert!(lines.iter().any(|line| line == shown), "{shown} in {lines:#?}");
        }
        let text = lines.join("");
        assert!(text.contains("ci-7@build") && !text.contains('\u{1b}'), "{text}");
    }

    #[test]
    fn without_names_there_are_numbers() {
        let hidden = ClusterStatus { lock_holders: Vec::new(), queues: Vec::new(), ..status() };
        let lines = lines(&hidden, 80);
        assert!(lines.contains(&"30 locks".to_owned()) && lines.contains(&"2 queues".to_owned()));
    }
}
