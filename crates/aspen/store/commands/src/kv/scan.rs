//! The `aspen kv ls`, `kv count` and `kv changes` commands: read many rows, and print results as they arrive.
//!
//! Invariant: memory holds one page, however much is read.

use std::io::{self, BufWriter, IsTerminal, Write};

use aspen_api::kv::{Change, Consistency, CountKeys, KeyValue, Order, ReadChanges, ScanKeys};
use aspen_api::{Key, KeyRange, Prefix, Revision};
use aspen_client::Client;
use aspen_command::options::ReadOptions;
use aspen_command::rights::without_protected;
use aspen_command::values::{json_value, parse_token, shown_value, token_text};
use aspen_command::{Failure, Outcome, Printer, streamed};
use bytes::Bytes;
use clap::Args;
use net_commands::csv_row;
use net_types::visible;
use serde_json::{Value, json};

use super::ranges::{self, Cursor, parts};
use super::show::{entry, existing, pair};

/// Rows of one request. A page with large values has fewer.
const PAGE_ROWS: u64 = 1_000;
const ENTRY_KEYS: &[&str] =
    &["key", "value", "version", "create_revision", "mod_revision", "expires_at_ms", "lease_id"];
const CHANGE_KEYS: &[&str] = &["revision", "kind", "key", "value", "committed_at_ms"];

/// Which keys.
#[derive(Debug, Args)]
pub(crate) struct RangeOptions {
    /// Prefix of the keys [default: all keys]. `ls` and `count` leave out the rows of the cluster's systems,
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
}

impl ScanOptions {
    /// Lists every key that starts with `key`.
    pub(super) fn all_below(key: &Key, read: ReadOptions) -> Result<Self, Failure> {
        let prefix = Prefix::new(key.as_bytes().to_vec())
            .map_err(|error| Failure::usage(error.to_string()))?;
        let range = RangeOptions { prefix, from: None, to: None };
        Ok(Self {
            range,
            limit: u64::MAX,
            all: true,
            reverse: false,
            keys_only: false,
            token: None,
            read,
        })
    }
}

/// A list on stdout, as lines, JSON or CSV. It prints nothing before its first row or its end, so a failed
/// request leaves stdout empty.
struct Rows<'p> {
    out: BufWriter<io::StdoutLock<'static>>,
    printer: &'p Printer,
    /// The columns of CSV.
    keys: &'static [&'static str],
    count: u64,
}

impl<'p> Rows<'p> {
    fn new(printer: &'p Printer, keys: &'static [&'static str]) -> Self {
        Self { out: BufWriter::new(io::stdout().lock()), printer, keys, count: 0 }
    }

    fn begin(&mut self) -> io::Result<()> {
        match self.count {
            0 if self.printer.is_json() => write!(self.out, "{{\"items\":["),
            0 if self.printer.is_csv() => writeln!(self.out, "{}", self.keys.join(",")),
            _ => Ok(()),
        }
    }

    fn row(
        &mut self,
        line: impl FnOnce() -> String,
        json: impl FnOnce() -> Value,
    ) -> io::Result<()> {
        self.begin()?;
        let comma = if self.count > 0 { "," } else { "" };
        self.count += 1;
        if self.printer.is_json() {
            return write!(self.out, "{comma}{}", visible(&json().to_string()));
        }
        let line = if self.printer.is_csv() { csv_row(self.keys, &json()) } else { line() };
        if self.printer.is_csv() && !self.out.get_ref().is_terminal() {
            return writeln!(self.out, "{line}");
        }
        writeln!(self.out, "{}", visible(&line))
    }

    /// Ends the list. JSON gets the count and the other `fields`.
    fn finish(mut self, mut fields: Value) -> io::Result<()> {
        self.begin()?;
        if self.printer.is_json() {
            fields["count"] = self.count.into();
            writeln!(self.out, "],{}", &fields.to_string()[1..])?;
        }
        self.out.flush()
    }
}

/// Lists keys.
pub(super) async fn scan(
    client: &Client,
    printer: &Printer,
    options: ScanOptions,
) -> Result<Outcome, Failure> {
    let mut left = if options.all { u64::MAX } else { options.limit };
    let range = options.range.range()?;
    let request = ScanKeys {
        order: if options.reverse { Order::Descending } else { Order::Ascending },
        is_keys_only: options.keys_only,
        consistency: options.read.consistency.into(),
        revision: options.read.revision,
        ..ScanKeys::newest(range.clone())
    };
    let parts = without_protected(client, parts(&options.range.prefix, range)).await?;
    let mut cursor = Cursor::new(parts, request, options.token)?;
    let mut rows = Rows::new(printer, ENTRY_KEYS);
    let mut revision = Revision(0);
    while left > 0
        && let Some(page) = cursor.next(client, left.min(PAGE_ROWS) as u32).await?
    {
        left = left.saturating_sub(page.entries.len() as u64);
        revision = page.revision;
        let written = page.entries.iter().try_for_each(|found| {
            rows.row(|| line(found, options.keys_only), || json_of(found, options.keys_only))
        });
        if let Err(error) = written {
            return streamed(Err(error));
        }
    }
    let token = cursor.token(client).await?.as_deref().map(token_text);
    let fields = json!({ "is_truncated": token.is_some(), "continuation_token": token, "revision": revision.0 });
    let note = token.map(|token| format!("more keys follow: continue with --token {token}"));
    streamed(rows.finish(fields).map(|()| note))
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
    let parts = without_protected(client, parts(prefix, range.clone())).await?;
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
}

/// Tells what happened to keys since a revision.
pub(super) async fn changes(
    client: &Client,
    printer: &Printer,
    options: ChangesOptions,
) -> Result<Outcome, Failure> {
    let mut pages = client.pages(ReadChanges {
        consistency: Consistency::Linearizable,
        ..ReadChanges::visible(options.range.range()?, options.since)
    });
    let mut rows = Rows::new(printer, CHANGE_KEYS);
    let mut revision = 0;
    while let Some(page) = pages.next().await {
        let page = page?;
        let written =
            page.changes.iter().try_for_each(|it| rows.row(|| change_line(it), || change_json(it)));
        if let Err(error) = written {
            return streamed(Err(error));
        }
        revision = page.revision.0;
        if page.up_to >= page.revision {
            break;
        }
    }
    let note = format!("continue with --since {}", revision + 1);
    streamed(rows.finish(json!({ "revision": revision })).map(|()| Some(note)))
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
