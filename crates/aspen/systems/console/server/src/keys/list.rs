//! The web console's page that lists the keys and folders under a prefix. A scan jumps over each folder, so the
//! folder's size costs nothing. A search for a part of a name reads a bounded number of keys in all folders.

use aspen_api::kv::{Consistency, Item, ReadKey, ScanKeys, ScanResult};
use aspen_api::{Action, ApiError, ErrorCode, Key, KeyRange, Prefix, Revision, invalid};
use aspen_console_ui::limits::PAGE_ROWS;
use aspen_console_ui::text::visible;
use aspen_console_ui::{PageResult, Person, Visit, empty, link, pager, table};
use bytes::Bytes;
use maud::{Markup, html};

use super::{folder_link, key_link, lifetime, value_cells, with_command};
use crate::limits::{KEYS_PER_SEARCH_SCAN, MAX_KEY_SEARCH_SCANS};
use crate::values::{entry, folder_of, in_folders};

/// The parts of a prefix in which the person may do something.
fn allowed(visit: &Visit, action: Action, prefix: &Prefix) -> Vec<Prefix> {
    let Person::Holder(_, token) = &visit.person else { return vec![prefix.clone()] };
    let common = |own: Prefix| {
        if own.as_bytes().starts_with(prefix.as_bytes()) {
            Some(own)
        } else {
            prefix.as_bytes().starts_with(own.as_bytes()).then(|| prefix.clone())
        }
    };
    if token.grant.is_admin() {
        vec![prefix.clone()]
    } else {
        token.grant.capabilities().iter().filter_map(|it| common(it.scope(action)?)).collect()
    }
}

struct Listing<'v> {
    visit: &'v Visit,
    prefix: &'v [u8],
    /// No key before this one is missing.
    from: Vec<u8>,
    revision: Option<Revision>,
    /// Each with its first key. One more than a page holds tells where the next page begins.
    rows: Vec<(Vec<u8>, Markup)>,
}

impl Listing<'_> {
    /// Only the first scan needs the leader, unless this member lags.
    async fn scan(&mut self, range: KeyRange, limit: u32) -> Result<ScanResult, ApiError> {
        let scan =
            ScanKeys { limit: Some(limit), revision: self.revision, ..ScanKeys::newest(range) };
        if self.revision.is_some()
            && let Ok(page) =
                self.visit.ask(ScanKeys { consistency: Consistency::Stale, ..scan.clone() }).await
            && (page.entries.len() > 1 || !page.is_truncated())
        {
            return Ok(page);
        }
        let mut page = self.visit.ask(scan.clone()).await?;
        // A page ends early among deleted keys, and its first key may be listed already.
        while page.entries.len() < 2 && page.is_truncated() {
            let more = self
                .visit
                .ask(ScanKeys { continuation_token: page.continuation_token, ..scan.clone() })
                .await?;
            page.entries.extend(more.entries);
            page.continuation_token = more.continuation_token;
        }
        self.revision = Some(page.revision);
        Ok(page)
    }

    fn key_row(&self, key: &[u8], item: &Item) -> Markup {
        let name =
            key.get(folder_of(self.prefix).len()..).filter(|name| !name.is_empty()).unwrap_or(key);
        html! { td { (entry(name, &key_link("key", key, None), false)) } (value_cells(item)) td.soft { (lifetime(self.visit, item)) } }
    }

    /// Adds the keys that contain a text in small letters. Returns whether it has searched all ranges.
    async fn search(&mut self, ranges: &[KeyRange], part: &str) -> Result<bool, ApiError> {
        let mut scans = 0;
        for range in ranges {
            self.from = range.start().max(&self.from).to_vec();
            while range.contains(&self.from) {
                if scans > MAX_KEY_SEARCH_SCANS || self.rows.len() > PAGE_ROWS {
                    return Ok(false);
                }
                // The first scan travels from the leader, so it is short.
                let limit = if self.revision.is_none() { 2 } else { KEYS_PER_SEARCH_SCAN };
                let rest =
                    KeyRange::new(self.from.clone(), range.end().map(Bytes::copy_from_slice));
                let mut page =
                    self.scan(rest.map_err(|error| invalid(error.to_string()))?, limit).await?;
                let next = if page.is_truncated() { page.entries.pop() } else { None };
                for found in &page.entries {
                    let key = found.key.as_bytes();
                    if self.rows.len() <= PAGE_ROWS
                        && String::from_utf8_lossy(key).to_lowercase().contains(part)
                    {
                        self.rows.push((key.to_vec(), self.key_row(key, &found.item)));
                    }
                }
                // Reserved prefixes cut the keys into many ranges, and most of them are almost empty.
                scans += usize::from(next.is_some() || page.entries.len() > PAGE_ROWS);
                let Some(next) = next else { break };
                self.from = next.key.as_bytes().to_vec();
            }
        }
        Ok(true)
    }

    async fn add(&mut self, range: &KeyRange) -> Result<(), ApiError> {
        let mut limit = 2;
        let shown_from = folder_of(self.prefix).len();
        self.from = range.start().max(&self.from).to_vec();
        while self.rows.len() <= PAGE_ROWS && range.contains(&self.from) {
            let rest = KeyRange::new(self.from.clone(), range.end().map(Bytes::copy_from_slice));
            let page = self.scan(rest.map_err(|error| invalid(error.to_string()))?, limit).await?;
            limit = (limit * 2).min(32);
            for found in &page.entries {
                let key = found.key.as_bytes();
                let item = &found.item;
                if *key < *self.from || self.rows.last().is_some_and(|(last, _)| last == key) {
                    continue;
                }
                let row = if let Some(slash) =
                    (self.prefix.len()..key.len()).find(|at| key[*at] == b'/')
                {
                    (self.from, limit) = ([&key[..slash], &[b'/' + 1]].concat(), 2);
                    html! { td colspan="4" { (entry(&key[shown_from..=slash], &folder_link(&key[..=slash]), true)) } }
                } else {
                    self.from = key.to_vec();
                    self.key_row(key, item)
                };
                self.rows.push((key.to_vec(), row));
            }
            if !page.is_truncated() {
                break;
            }
        }
        Ok(())
    }
}

pub(super) async fn show(visit: Visit) -> PageResult {
    let wanted =
        Prefix::new(visit.query.bytes("prefix")).map_err(|error| invalid(error.to_string()))?;
    let readable = allowed(&visit, Action::Read, &wanted);
    let prefix = wanted.as_bytes();
    let mut ranges: Vec<_> =
        readable.iter().flat_map(|it| KeyRange::from(it).visible_parts()).collect();
    if let Person::Holder(_, token) = &visit.person {
        ranges = aspen_api::KeySet::of(ranges).and(token.grant.keys(Action::Read)).into_ranges();
    }
    ranges.retain(|range| visit.may(&ScanKeys::newest(range.clone())));
    ranges.sort_by(|a, b| a.start().cmp(b.start()));
    let Some(first) = readable.first().filter(|_| !ranges.is_empty()) else {
        return Err(ApiError::new(
            ErrorCode::Forbidden,
            "your token may read no keys here. Ask for the capability read:PREFIX",
        )
        .into());
    };
    let mut listing = Listing {
        visit: &visit,
        prefix,
        from: visit.query.bytes("from").into(),
        revision: None,
        rows: Vec::new(),
    };
    let part = visit.query.text("q")?;
    let is_complete = if part.is_empty() {
        for range in &ranges {
            listing.add(range).await?;
        }
        true
    } else {
        listing.search(&ranges, &part.to_lowercase()).await?
    };
    let Listing { rows, from, .. } = listing;
    let next = rows.get(PAGE_ROWS).map(|(key, _)| key).or((!is_complete).then_some(&from));
    let typed = Key::new([prefix, part.as_bytes()].concat())
        .ok()
        .filter(|key| visit.may(&ReadKey::newest(key.clone())));
    let page = in_folders("Keys", prefix, folder_link).actions(html! {
        @if let Some(own) = allowed(&visit, Action::Write, &wanted).first() { a.button.primary href=(key_link("new", own, None)) { "New key" } }
    });
    with_command(page, "ls", first.as_bytes(), &[]).show(html! {
        form.bar role="search" {
            label.grow { "Name contains" input type="search" name="q" value=(part); }
            label.grow { "Starts with" input name="prefix" value=(wanted.as_text().unwrap_or_default()) autocapitalize="off"; }
            button { "Search" }
        }
        @if !rows.is_empty() {
            (table(&["Key", "Value", " Size", "Expires"], html! { @for (_, row) in rows.iter().take(PAGE_ROWS) { tr { (row) } } }))
        } @else if part.is_empty() {
            (empty("No keys here", "Keys hold settings and other small values. A slash in a key makes a folder.", &["aspen kv set app/name Aspen"]))
        } @else if is_complete {
            (empty("No match", "The search has reached the last key here.", &[]))
        }
        @if !is_complete && rows.len() <= PAGE_ROWS {
            p.notice { "The search has stopped at " code { (visible(&from)) } ". Continue with Next, or say how the key starts." }
        }
        @if let Some(key) = typed.filter(|_| rows.is_empty() || !part.is_empty()) {
            p.soft { "Was " code { (visible(&key)) } " deleted? " a href=(key_link("key", &key, None)) { "Look for its history" } "." }
        }
        (pager(None, next.map(|key| link("/keys", &[("prefix", prefix), ("q", part.as_bytes()), ("from", key)]))))
    })
}
