//! Lists names like the entries of a folder.

use aspen_secrets::limits::MAX_JSON_BYTES;
use aspen_table::{RowKey, Table};
use serde_json::json;

use crate::arguments::Arguments;
use crate::failure::{invalid, missing};
use crate::limits::MAX_LISTED;
use crate::rows::Name;
use crate::{Failure, Reply, Rows};

/// Rows that are read at once.
const PAGE: usize = 1_000;
/// Bytes around a name in JSON, and of the rest of an answer.
const FRAME_BYTES: usize = 8;

/// A key whose last part is a name that can be listed.
pub(crate) trait Listed: RowKey {
    fn name(&self) -> &str;

    /// The key with more text at the end of its name.
    fn with(&self, more: &str) -> Self;
}

impl Listed for String {
    fn name(&self) -> &str {
        self
    }

    fn with(&self, more: &str) -> Self {
        format!("{self}{more}")
    }
}

impl Listed for Name {
    fn name(&self) -> &str {
        &self.1
    }

    fn with(&self, more: &str) -> Self {
        (self.0.clone(), self.1.with(more))
    }
}

/// Lists the names in a folder; the empty name is the top folder. Folders in it end with `/`. The arguments
/// `after` and `limit` ask for a part of a long list.
pub(crate) async fn list<K: Listed, V>(
    rows: &Rows,
    table: &Table<K, V>,
    folder: K,
    arguments: Arguments<'_>,
) -> Result<Reply, Failure> {
    let slash = if folder.name().is_empty() || folder.name().ends_with('/') { "" } else { "/" };
    let limit = arguments.number("limit")?.filter(|limit| *limit > 0);
    let limit = limit.and_then(|limit| usize::try_from(limit).ok());
    let after = arguments.text("after")?.filter(|after| !after.is_empty());
    let names = names(rows, table, &folder.with(slash), after, limit).await?;
    if names.is_empty() { Err(missing()) } else { Ok(Reply::Data(json!({ "keys": names }))) }
}

/// The names in a folder. Fails if they are too many for an answer.
pub(crate) async fn names<K: Listed, V>(
    rows: &Rows,
    table: &Table<K, V>,
    folder: &K,
    after: Option<&str>,
    limit: Option<usize>,
) -> Result<Vec<String>, Failure> {
    let most = limit.unwrap_or(MAX_LISTED + 1).min(MAX_LISTED + 1);
    let mut names: Vec<String> = Vec::new();
    let mut bytes: usize = 0;
    loop {
        let scan = table.scan().starting_like(folder);
        let scan = match names.last().map(String::as_str).or(after) {
            Some(last) if last.ends_with('/') => scan.past(&folder.with(last)),
            Some(last) => scan.after(&folder.with(last)),
            None => scan,
        };
        let page = rows.keys(scan, PAGE.min(most)).await?;
        for row in &page {
            let name = row.name().strip_prefix(folder.name()).unwrap_or_default();
            let end = name.find('/').map_or(name.len(), |slash| slash + 1);
            let name = &name[..end];
            if names.last().is_some_and(|last| last == name) || name.is_empty() {
                continue;
            }
            bytes += name.len() + FRAME_BYTES;
            names.push(name.to_owned());
            if limit.is_some_and(|limit| names.len() >= limit) {
                return Ok(names);
            }
            if names.len() > MAX_LISTED || bytes > MAX_JSON_BYTES {
                let text = "the list is too long: pass after and limit, or list a folder in it";
                return Err(invalid(text));
            }
        }
        if names.is_empty() || page.len() < PAGE.min(most) {
            return Ok(names);
        }
    }
}
