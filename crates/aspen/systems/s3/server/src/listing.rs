//! Lists the S3 object names with a prefix, and groups names that are equal up to a delimiter.
//!
//! Invariants: names come in the order of their bytes, each once over all pages; a shared part counts as one
//! name.

use aspen_api::Revision;
use aspen_table::{Row, Table};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::dto::{CommonPrefix, EncodingType};
use s3s::{S3Result, s3_error};

use crate::catalog::{Catalog, failed};
use crate::rows::Path;

/// More bytes than any name has, also with the id of an upload. So many still fit into a key.
const LONGEST: usize = 1_100;

/// What to list.
pub(crate) struct Query<'a> {
    pub(crate) bucket: &'a str,
    pub(crate) prefix: &'a str,
    pub(crate) delimiter: Option<&'a str>,
    /// Names up to this one are left out, and a shared part that is this one.
    pub(crate) after: Option<&'a str>,
    pub(crate) limit: usize,
    /// The revision to read. `None` is the newest.
    pub(crate) revision: Option<Revision>,
}

/// A page of names.
pub(crate) struct Page<V> {
    pub(crate) rows: Vec<Row<Path, V>>,
    pub(crate) shared: Vec<String>,
    /// The last name, if there are more.
    pub(crate) next: Option<String>,
    /// The revision that was read, if the range may have rows.
    pub(crate) revision: Option<Revision>,
}

/// The name in the key of a row. What follows a byte 0 is not part of it.
pub(crate) fn name_of((_, text): &Path) -> &str {
    text.split('\0').next().unwrap_or(text)
}

impl Query<'_> {
    /// The start of a name up to the first delimiter behind the prefix.
    fn shared<'n>(&self, name: &'n str) -> Option<&'n str> {
        let delimiter = self.delimiter.filter(|delimiter| !delimiter.is_empty())?;
        let at = name.get(self.prefix.len()..)?.find(delimiter)?;
        Some(&name[..self.prefix.len() + at + delimiter.len()])
    }
}

impl Catalog {
    /// Lists names. A damaged row fails the list: a client that mirrors it would take the object for deleted.
    pub(crate) async fn list<V>(
        &self,
        table: Table<Path, V>,
        query: &Query<'_>,
    ) -> S3Result<Page<V>> {
        let mut page = Page { rows: vec![], shared: vec![], next: None, revision: query.revision };
        let mut last = None;
        if query.limit == 0 {
            return Ok(page);
        } else if query.prefix.len() > LONGEST {
            return Err(s3_error!(InvalidArgument, "the prefix is too long"));
        }
        let key = |name: &str| (query.bucket.to_owned(), name.to_owned());
        let all = || table.scan().starting_like(&key(query.prefix));
        let start =
            |text: &str| key((LONGEST..text.len()).find_map(|end| text.get(..end)).unwrap_or(text));
        let mut rest = all().continuing(query.after.map(start).as_ref());
        let after = query.after.and_then(|after| after.split('\0').next());
        loop {
            let remaining = query.limit - page.rows.len() - page.shared.len();
            let found =
                rest.limit(remaining + 1).at(page.revision).page(&self.0).await.map_err(failed)?;
            page.revision = Some(found.revision).filter(|revision| revision.0 > 0);
            let next = found.next.clone();
            for row in found.complete().map_err(failed)? {
                let shared = query.shared(name_of(&row.key));
                if shared.is_some() && (shared == after || shared == last.as_deref()) {
                    continue;
                } else if page.rows.len() + page.shared.len() == query.limit {
                    return Ok(Page { next: last, ..page });
                }
                last = Some(shared.unwrap_or(name_of(&row.key)).to_owned());
                match shared {
                    Some(shared) => page.shared.push(shared.to_owned()),
                    None => page.rows.push(row),
                }
            }
            let Some(next) = next else { return Ok(page) };
            rest = match query.shared(name_of(&next)) {
                Some(shared) => all().past(&key(shared)),
                None => all().after(&next),
            };
        }
    }
}

/// Writes names so that XML can hold them, if a client asked for that.
pub(crate) struct Encoding(pub(crate) bool);

impl Encoding {
    pub(crate) fn new(asked: Option<&EncodingType>) -> Self {
        Self(asked.is_some_and(|asked| asked.as_str() == EncodingType::URL))
    }

    pub(crate) fn name(&self, name: &str) -> String {
        if !self.0 {
            return name.to_owned();
        }
        const ESCAPED: &AsciiSet =
            &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'/');
        utf8_percent_encode(name, ESCAPED).to_string()
    }

    pub(crate) fn shared(&self, shared: &[String]) -> Vec<CommonPrefix> {
        shared.iter().map(|name| CommonPrefix { prefix: Some(self.name(name)) }).collect()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::sync::Arc;

    use aspen_api::KeyValueStore;
    use aspen_kv::{MemoryStore, Store};
    use aspen_part::testing::SingleNode;
    use aspen_table::AnyStore;

    use super::*;

    const NAMES: Table<Path, u64> = Table::new("names", "_sys:name/{}/{}");

    #[tokio::test]
    async fn pages_of_any_size_have_each_name_and_shared_part_once() {
        let catalog =
            Catalog(AnyStore::new(Store(Arc::new(MemoryStore::new()))), Arc::new(SingleNode));
        let names = ["a", "b/", "b/1", "b/2", "b/3/x", "b0", "c/1", "d/1", "d/2", "é"];
        let keys = names.map(|name| ("b", name)).into_iter().chain([("b0", "other")]);
        let rows = keys.map(|(bucket, name)| NAMES.set(&(bucket.into(), name.into()), &0).unwrap());
        catalog.0.write(rows.collect()).await.unwrap();
        let long = format!("c{}", "é".repeat(2_000));
        for (prefix, delimiter, start, expected) in [
            ("", None, None, &names[..]),
            ("", Some("/"), None, &["a", "b/", "b0", "c/", "d/", "é"]),
            ("b/", Some("/"), Some("a"), &["b/", "b/1", "b/2", "b/3/"]),
            ("", Some("/"), Some(&*long), &["d/", "é"]),
            ("b", None, Some("c"), &[]),
        ] {
            for limit in 1..=names.len() {
                let mut found = Vec::new();
                let mut next = start.map(str::to_owned);
                loop {
                    let query = Query {
                        bucket: "b",
                        prefix,
                        delimiter,
                        after: next.as_deref(),
                        limit,
                        revision: None,
                    };
                    let page = catalog.list(NAMES, &query).await.unwrap();
                    found.extend(page.rows.into_iter().map(|row| row.key.1).chain(page.shared));
                    let Some(last) = page.next else { break };
                    next = Some(last);
                }
                found.sort();
                assert_eq!(found, expected, "{prefix:?} in pages of {limit}");
            }
        }
    }
}
