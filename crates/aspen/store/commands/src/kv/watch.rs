//! The `aspen kv watch` command: prints changes of keys as they happen.

use std::io::{self, Write};

use aspen_api::kv::{Change, ChangesResult, Consistency, ReadChanges, ScanKeys};
use aspen_api::limits::MAX_WATCH_WAIT;
use aspen_api::{ErrorCode, KeyRange, Revision};
use aspen_client::Client;
use aspen_command::values::shown_value;
use aspen_command::{Failure, Outcome};
use clap::Args;
use net_commands::output_closed;
use net_types::visible;
use serde_json::Value;

use super::scan::{RangeOptions, change_json, change_line};
use super::show::existing;

/// Which changes are shown, and from where on.
#[derive(Debug, Args)]
pub(crate) struct WatchOptions {
    #[command(flatten)]
    pub(super) range: RangeOptions,
    /// First revision to show [default: only new changes]
    #[arg(long, value_name = "REVISION")]
    since: Option<Revision>,
    /// Show what each key held before.
    #[arg(long)]
    previous: bool,
    /// Exit after this many changes. Changes of one revision stay together, so there may be more.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
}

/// Writes changes until it is interrupted, the reader is gone, or enough were shown.
pub(super) async fn watch(
    client: &Client,
    is_json: bool,
    options: WatchOptions,
) -> Result<Outcome, Failure> {
    tokio::select! {
        followed = follow(client, is_json, options) => followed,
        () = output_closed() => aspen_command::streamed(Ok(None)),
    }
}

async fn follow(client: &Client, is_json: bool, options: WatchOptions) -> Result<Outcome, Failure> {
    let range = options.range.range()?;
    // Also with --since: this request does not wait, so a cluster that is down is noticed within --timeout.
    let next = next_revision(client, range.clone()).await?;
    let from = options.since.unwrap_or(next);
    let mut pages = client.pages(ReadChanges {
        consistency: Consistency::Linearizable,
        wait_ms: MAX_WATCH_WAIT.as_millis() as u64,
        should_include_previous: options.previous,
        ..ReadChanges::visible(range, from)
    });
    let mut left = options.count.unwrap_or(u64::MAX);
    let mut has_warned = false;
    while let Some(page) = pages.next().await {
        if let Some(error) = page.as_ref().err().filter(|error| error.code.is_unavailable()) {
            if !std::mem::replace(&mut has_warned, true) && !is_json {
                net_commands::say(&format!("warning: waiting for the cluster: {}", error.message));
            }
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
            continue;
        }
        has_warned = false;
        let page = page.map_err(|error| {
            let is_compacted = error.code == ErrorCode::Compacted;
            let mut failure = Failure::from(error);
            if let Some(next) = pages.request().filter(|_| !is_compacted) {
                failure.message += &format!("; continue with --since {}", next.from);
            }
            failure
        })?;
        match show(&page, is_json, &options, &mut left) {
            Ok(()) if left > 0 => {}
            Ok(()) => break,
            Err(error) => return aspen_command::streamed(Err(error)),
        }
    }
    aspen_command::streamed(Ok(None))
}

/// The revision after the newest one. It asks about the watched keys, since a token may allow no others.
async fn next_revision(client: &Client, range: KeyRange) -> Result<Revision, Failure> {
    let first = ScanKeys { is_keys_only: true, limit: Some(1), ..ScanKeys::newest(range) };
    let newest = client.send(first).await?.revision;
    Ok(Revision(newest.0 + 1))
}

/// How many changes of a page are shown if `left` are wanted: whole revisions, after which --since can
/// continue.
fn shown(changes: &[Change], left: u64) -> usize {
    let wanted = usize::try_from(left).unwrap_or(usize::MAX).min(changes.len());
    let Some(last) = wanted.checked_sub(1) else { return 0 };
    let rest = &changes[wanted..];
    wanted + rest.iter().take_while(|change| change.revision == changes[last].revision).count()
}

fn show(
    page: &ChangesResult,
    is_json: bool,
    options: &WatchOptions,
    left: &mut u64,
) -> io::Result<()> {
    let mut out = io::stdout().lock();
    let count = shown(&page.changes, *left);
    *left = left.saturating_sub(count as u64);
    for (at, change) in page.changes[..count].iter().enumerate() {
        let previous = page.previous.get(at).and_then(Option::as_ref);
        let line = if is_json {
            let mut shown = change_json(change);
            if options.previous {
                let item = previous.map(|item| existing(&change.key, Some(item)));
                shown["previous"] = item.unwrap_or(Value::Null);
            }
            shown.to_string()
        } else {
            let before = previous.map(|item| format!("\tbefore: {}", shown_value(&item.value)));
            change_line(change) + &before.unwrap_or_default()
        };
        writeln!(out, "{}", visible(&line))?;
    }
    out.flush()
}

#[cfg(test)]
mod tests {
    use aspen_api::kv::ChangeKind;

    use super::*;

    #[test]
    fn a_revision_is_shown_whole() {
        let change = |revision| Change {
            revision: Revision(revision),
            committed_at_ms: 0,
            kind: ChangeKind::Deleted,
            key: "k".parse().unwrap(),
            item: None,
        };
        let changes = [1, 2, 2, 2, 3].map(change);
        let counts = [0, 1, 2, 4, 5, 9].map(|left| shown(&changes, left));
        assert_eq!(counts, [0, 1, 4, 4, 5, 5]);
        assert_eq!(shown(&[], 1), 0);
    }
}
