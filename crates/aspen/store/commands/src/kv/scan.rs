//! `kv scan`, `kv count` and `kv changes`: many rows, written as they come.
//!
//! Invariant: memory holds one page, however much is read.

use std::io::{self, BufWriter, Write};

use aspen_api::kv::{
    Change, ChangesResult, Consistency, CountKeys, KeyValue, Order, ReadChanges, ScanKeys,
};
use aspen_api::{Key, KeyRange, Prefix, Revision};
use aspen_client::Client;
use aspen_command::options::ReadOptions;
use aspen_command::values::{json_value, parse_token, shown_value, token_text};
use aspen_command::{Failure, Outcome};
use bytes::Bytes;
use clap::Args;
use net_types::visible;
use serde_json::{Value, json};

use super::ranges::{self, Cursor, parts};
use super::show::{entry, existing, pair};

/// Rows of one request. A page with large values has fewer.
const PAGE_ROWS: u64 = 1_000;

/// Which keys.
#[derive(Debug, Args)]
pub(crate) struct RangeOptions {
    /// Prefix of the keys [default: all keys]. Scan and count leave out the rows of the cluster's systems,
    /// unless the prefix names them, such as `_sys:`.
    #[arg(default_value = "", hide_default_value = true)]
    pub(super) prefix: Prefix,
    /// First key to include.
    #[arg(long, value_name = "KEY")]
    pub(super) from: Option<Key>,
    /// Stop before this key.
    #[arg(long, value_name = "KEY")]
    pub(super) to: Option<Key>,
}

impl RangeOptions {
    pub(super) fn range(&self) -> Result<KeyRange, Failure> {
        let range = KeyRange::from(&self.prefix);
        if self.from.is_none() && self.to.is_none() {
            return Ok(range);
        }
        let bytes = |key: &Key| Bytes::copy_from_slice(key.as_bytes());
        let start = self.from.as_ref().map(bytes);
        let start = start.unwrap_or_else(|| Bytes::copy_from_slice(range.start()));
        let end = self.to.as_ref().map(bytes).or(range.end().map(Bytes::copy_from_slice));
        let found = KeyRange::new(start, end).map_err(|error| Failure::usage(error.to_string()))?;
        if found.end().is_some_and(|end| end <= found.start()) {
            Err(Failure::usage(format!("no key is in the range {found}")))
        } else {
            Ok(found)
        }
    }
}

/// What is listed and how.
#[derive(Debug, Args)]
pub(crate) struct ScanOptions {
    #[command(flatten)]
    pub(super) range: RangeOptions,
    /// Maximum number of keys.
    #[arg(long, default_value_t = 100, value_name = "N", conflicts_with = "all")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) limit: u64,
    /// Show all keys.
    #[arg(long)]
    all: bool,
    /// Reverse the order.
    #[arg(long)]
    reverse: bool,
    /// Show keys without values.
    #[arg(long)]
    keys_only: bool,
    /// Continue an earlier list: the token that it printed.
    #[arg(long = "token", id = "continuation", value_name = "TOKEN", value_parser = parse_token)]
    #[arg(conflicts_with = "revision")]
    pub(crate) token: Option<Bytes>,
    #[command(flatten)]
    read: ReadOptions,
    #[arg(from_global)]
    json: bool,
}

/// Rows on stdout: lines, or the elements of a list in one JSON document.
struct Rows {
    out: BufWriter<io::StdoutLock<'static>>,
    is_json: bool,
    count: u64,
}

impl Rows {
    /// Begins with the list called `name`.
    fn start(is_json: bool, name: &str) -> io::Result<Self> {
        let mut out = BufWriter::new(io::stdout().lock());
        if is_json {
            write!(out, "{{{}:[", Value::from(name))?;
        }
        Ok(Self { out, is_json, count: 0 })
    }

    fn row(
        &mut self,
        line: impl FnOnce() -> String,
        json: impl FnOnce() -> Value,
    ) -> io::Result<()> {
        let comma = if self.count > 0 { "," } else { "" };
        self.count += 1;
        if self.is_json {
            write!(self.out, "{comma}{}", visible(&json().to_string()))
        } else {
            writeln!(self.out, "{}", visible(&line()))
        }
    }

    /// Ends the document with further fields.
    fn finish(mut self, fields: &Value) -> io::Result<u64> {
        if self.is_json {
            let fields = fields.to_string();
            writeln!(self.out, "],{}", fields.strip_prefix('{').unwrap_or(&fields))?;
        }
        self.out.flush().map(|()| self.count)
    }
}

/// Lists keys.
pub(super) async fn scan(client: &Client, options: ScanOptions) -> Result<Outcome, Failure> {
    let mut left = if options.all { u64::MAX } else { options.limit };
    let range = options.range.range()?;
    let request = ScanKeys {
        order: if options.reverse { Order::Descending } else { Order::Ascending },
        is_keys_only: options.keys_only,
        consistency: options.read.consistency.into(),
        revision: options.read.revision,
        ..ScanKeys::newest(range.clone())
    };
    let mut cursor = Cursor::new(parts(&options.range.prefix, range), request, options.token)?;
    let mut rows = None;
    let mut revision = Revision(0);
    while left > 0
        && let Some(page) = cursor.next(client, left.min(PAGE_ROWS) as u32).await?
    {
        (left, revision) = (left.saturating_sub(page.entries.len() as u64), page.revision);
        let out = rows.take().map_or_else(|| Rows::start(options.json, "entries"), Ok);
        let out = out.and_then(|mut out| {
            for found in &page.entries {
                out.row(|| line(found, options.keys_only), || json_of(found, options.keys_only))?;
            }
            Ok(out)
        });
        match out {
            Ok(out) => rows = Some(out),
            Err(error) => return aspen_command::streamed(Err(error)),
        }
    }
    let token = cursor.token(client).await?;
    aspen_command::streamed(rows.map_or(Ok(None), |rows| finish(rows, token.as_deref(), revision)))
}

fn line(found: &KeyValue, is_keys_only: bool) -> String {
    if is_keys_only { found.key.to_string() } else { pair(&found.key, &found.item) }
}

fn json_of(found: &KeyValue, is_keys_only: bool) -> Value {
    let mut shown = entry(&found.key, &found.item);
    if is_keys_only && let Some(fields) = shown.as_object_mut() {
        fields.remove("value");
    }
    shown
}

fn finish(rows: Rows, token: Option<&[u8]>, revision: Revision) -> io::Result<Option<String>> {
    let token = token.map(token_text);
    let fields = json!({
        "count": rows.count,
        "is_truncated": token.is_some(),
        "continuation_token": token,
        "revision": revision.0,
    });
    rows.finish(&fields)?;
    Ok(token.map(|token| format!("more keys follow: continue with --token {token}")))
}

/// Counts keys.
pub(super) async fn count(
    client: &Client,
    range: &RangeOptions,
    read: &ReadOptions,
) -> Result<Outcome, Failure> {
    let consistency = read.consistency.into();
    let revision = read.revision;
    let prefix = &range.prefix;
    let range = range.range()?;
    let parts = parts(prefix, range.clone());
    let first = CountKeys { range, continuation_token: None, consistency, revision };
    let (count, revision) = ranges::count(client, parts, first).await?;
    Ok(Outcome::new(json!({ "count": count, "revision": revision.0 }), count.to_string()))
}

/// Which changes are told.
#[derive(Debug, Args)]
pub(crate) struct ChangesOptions {
    #[command(flatten)]
    pub(super) range: RangeOptions,
    /// First revision to list.
    #[arg(long, value_name = "REVISION")]
    since: Revision,
    #[arg(from_global)]
    json: bool,
}

/// Tells what happened to keys since a revision.
pub(super) async fn changes(client: &Client, options: ChangesOptions) -> Result<Outcome, Failure> {
    let mut pages = client.pages(ReadChanges {
        consistency: Consistency::Linearizable,
        ..ReadChanges::since(options.range.range()?, options.since)
    });
    let mut rows: Option<Rows> = None;
    while let Some(page) = pages.next().await {
        let page = page?;
        match tell(options.json, &mut rows, &page) {
            Ok(false) => {}
            Ok(true) => {
                let next = page.revision.0 + 1;
                return aspen_command::streamed(Ok(Some(format!("continue with --since {next}"))));
            }
            Err(error) => return aspen_command::streamed(Err(error)),
        }
    }
    aspen_command::streamed(Ok(None))
}

/// Writes a page of changes; whether it was the last.
fn tell(is_json: bool, rows: &mut Option<Rows>, page: &ChangesResult) -> io::Result<bool> {
    let mut out = match rows.take() {
        Some(rows) => rows,
        None => Rows::start(is_json, "changes")?,
    };
    for change in &page.changes {
        out.row(|| change_line(change), || change_json(change))?;
    }
    if page.up_to < page.revision {
        *rows = Some(out);
        return Ok(false);
    }
    let fields = json!({ "count": out.count, "revision": page.revision.0 });
    out.finish(&fields).map(|_| true)
}

pub(super) fn change_line(change: &Change) -> String {
    let revision = change.revision;
    let kind = change.kind.name();
    let key = &change.key;
    match &change.item {
        Some(item) => format!("{revision}\t{kind}\t{key}\t{}", shown_value(&item.value)),
        None => format!("{revision}\t{kind}\t{key}"),
    }
}

pub(super) fn change_json(change: &Change) -> Value {
    let mut shown = match &change.item {
        Some(item) => existing(&change.key, Some(item)),
        None => json!({ "key": json_value(change.key.as_bytes()) }),
    };
    shown["kind"] = change.kind.name().into();
    shown["revision"] = change.revision.0.into();
    shown["committed_at_ms"] = change.committed_at_ms.into();
    shown
}
