//! The tabs of `aspen top` for keys, jobs and pipelines. Each tab fetches a limited number of rows, and says if
//! there is more.

use std::cmp::Reverse;

use aspen_api::Prefix;
use aspen_api::kv::{KeyValue, ScanKeys};
use aspen_ci::RunStatus;
use aspen_ci::requests::ListRuns;
use aspen_client::Client;
use aspen_command::Failure;
use aspen_command::rights::without_protected;
use aspen_command::values::shown_value;
use aspen_forge::requests::ListRepos;
use aspen_jobs::JobStatus;
use aspen_jobs_commands::job;
use aspen_jobs_commands::job::{Filter, show};
use aspen_store_commands::kv::ranges::{Cursor, parts};
use net_commands::deck::{Cell, Column, List, Tone};

const MAX_ROWS: usize = 200;
/// Size in bytes of values after which no further page of keys is read.
const MAX_VALUE_BYTES: usize = 1 << 20;
const PAGE_KEYS: usize = 50;
const MAX_REPOS: usize = 50;
const MAX_RUNS_OF_REPO: u32 = 20;

const KEYS: &[Column] = &[
    Column::text("KEY", 30, 0),
    Column::number("SIZE", 1),
    Column::number("VERSION", 4),
    Column::number("REVISION", 3),
    Column::text("VALUE", 16, 2),
];
const JOBS: &[Column] = &[
    Column::text("ID", 20, 0),
    Column::text("STATE", 10, 0),
    Column::number("ATTEMPTS", 3),
    Column::number("AGE", 1),
    Column::text("NOTE", 16, 2),
];
const RUNS: &[Column] = &[
    Column::text("RUN", 16, 0),
    Column::text("STATE", 9, 0),
    Column::text("FOR", 10, 2),
    Column::text("BY", 8, 5),
    Column::number("AGE", 1),
    Column::number("TOOK", 3),
    Column::text("TITLE", 16, 4),
    Column::text("NOTE", 16, 6),
];

fn age(at_ms: u64) -> Cell {
    Cell::millis(net_clock::now().0.saturating_sub(at_ms))
}

pub(super) async fn keys(client: &Client, prefix: &str) -> Result<List, Failure> {
    let prefix: Prefix =
        prefix.parse().map_err(|error| Failure::usage(format!("the prefix: {error}")))?;
    let range = aspen_api::KeyRange::from(&prefix);
    let parts = without_protected(client, parts(&prefix, range.clone())).await?;
    let mut cursor = Cursor::new(parts, ScanKeys::newest(range), None)?;
    let mut list = List::new(KEYS);
    let mut rows = 0;
    let mut bytes = 0;
    while rows < MAX_ROWS
        && bytes < MAX_VALUE_BYTES
        && let Some(page) = cursor.next(client, PAGE_KEYS.min(MAX_ROWS - rows) as u32).await?
    {
        for KeyValue { key, item } in &page.entries {
            (rows, bytes) = (rows + 1, bytes + item.value.len());
            let cells = [
                key.to_string().into(),
                Cell::bytes(item.value.len() as u64),
                Cell::count(item.version),
                Cell::count(item.mod_revision.0),
                shown_value(&item.value).into(),
            ];
            list.push(key.to_string(), Tone::Plain, cells);
        }
    }
    let more = cursor.token(client).await?.map(|_| format!("Only the first {rows} keys. "));
    list.note = Some(more.unwrap_or_default() + "A filter begins with a prefix");
    Ok(list)
}

pub(super) async fn jobs(client: &Client) -> Result<List, Failure> {
    let mut list = List::new(JOBS);
    let jobs = job::list(client, Filter::default(), MAX_ROWS + 1).await?;
    list.note = (jobs.len() > MAX_ROWS)
        .then(|| format!("Only the newest {MAX_ROWS} jobs. Search all with: aspen job ls"));
    for job in jobs.iter().take(MAX_ROWS) {
        let tone = match job.status {
            JobStatus::Completed => Tone::Good,
            JobStatus::Running | JobStatus::Retrying => Tone::Busy,
            JobStatus::Failed => Tone::Bad,
            JobStatus::Pending
            | JobStatus::Scheduled
            | JobStatus::Waiting
            | JobStatus::Cancelled => Tone::Plain,
        };
        let cells = [
            job.id.to_string().into(),
            show::standing(job).into(),
            Cell::count(u64::from(job.attempts)),
            age(job.created_ms),
            show::remark(job).into(),
        ];
        list.push(job.id.to_string(), tone, cells);
    }
    Ok(list)
}

pub(super) async fn pipelines(client: &Client, prefix: &str) -> Result<List, Failure> {
    let found = client.send(ListRepos { prefix: prefix.to_owned(), after: None }).await?;
    let mut runs = Vec::new();
    let mut has_more = found.after.is_some() || found.repos.len() > MAX_REPOS;
    for repo in found.repos.into_iter().take(MAX_REPOS) {
        let limit = Some(MAX_RUNS_OF_REPO);
        let page = client
            .send(ListRuns { repo: repo.name, patch: None, commit: None, before: None, limit })
            .await?;
        has_more |= page.before.is_some();
        runs.extend(page.runs);
    }
    runs.sort_by_key(|run| Reverse(run.created_ms));
    let more =
        has_more.then(|| format!("Only {MAX_RUNS_OF_REPO} runs of {MAX_REPOS} repositories. "));
    let mut list = List::new(RUNS);
    list.note = Some(more.unwrap_or_default() + "A filter begins with a repository");
    for run in runs {
        let tone = match run.status {
            RunStatus::Success => Tone::Good,
            RunStatus::Running | RunStatus::Blocked => Tone::Busy,
            RunStatus::Failed => Tone::Bad,
            RunStatus::Queued | RunStatus::Cancelled => Tone::Plain,
        };
        let cells = [
            run.id().into(),
            run.status.name().into(),
            run.target().into(),
            run.actor.as_str().into(),
            age(run.created_ms),
            Cell::millis(
                run.finished_ms.zip(run.started_ms).map(|(end, start)| end.saturating_sub(start)),
            ),
            Cell::from(&run.title),
            run.note.as_deref().unwrap_or_default().into(),
        ];
        list.push(run.id(), tone, cells);
    }
    Ok(list)
}
