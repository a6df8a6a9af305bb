//! The key ranges that `aspen kv` reads: users' keys, without the rows of the cluster's own systems.
//!
//! Reserved prefixes cut the keys of users into several ranges. A command reads them one after the
//! other, at one revision.

use aspen_api::kv::{CountKeys, Order, ScanKeys, ScanResult};
use aspen_api::{KeyRange, Prefix, Revision};
use aspen_client::Client;
use aspen_command::Failure;
use bytes::{Buf, Bytes};

/// The parts of `range` that a command with this prefix covers, in ascending order. Never empty.
pub fn parts(prefix: &Prefix, range: KeyRange) -> Vec<KeyRange> {
    // Who begins a prefix like `_sys:` asks for such rows.
    if prefix.as_bytes().starts_with(b"_") {
        return vec![range];
    }
    let parts = range.clone().visible_parts();
    // The user has asked for reserved keys alone.
    if parts.is_empty() { vec![range] } else { parts }
}

/// Counts the keys of all parts, and tells at which revision.
pub(crate) async fn count(
    client: &Client,
    parts: Vec<KeyRange>,
    mut request: CountKeys,
) -> Result<(u64, Revision), Failure> {
    let mut count = 0;
    for range in parts {
        let mut pages = client.pages(CountKeys { range, ..request.clone() });
        while let Some(page) = pages.next().await {
            let page = page?;
            (count, request.revision) = (count + page.count, Some(page.revision));
        }
    }
    Ok((count, request.revision.unwrap_or(Revision(0))))
}

/// A scan of several parts.
pub struct Cursor {
    /// The parts that are left. The present part is the last.
    parts: Vec<KeyRange>,
    request: ScanKeys,
}

impl Cursor {
    /// Begins at the start, or at the position in a [`Cursor::token`].
    pub fn new(
        mut parts: Vec<KeyRange>,
        mut request: ScanKeys,
        token: Option<Bytes>,
    ) -> Result<Self, Failure> {
        if request.order == Order::Ascending {
            parts.reverse();
        }
        if let Some(mut token) = token {
            let invalid =
                || Failure::usage("invalid token: use the one that the last list printed");
            let left = token.try_get_u8().ok().map(usize::from);
            parts.truncate(
                left.filter(|left| (1..=parts.len()).contains(left)).ok_or_else(invalid)?,
            );
            let revision = Revision(token.try_get_u64().map_err(|_| invalid())?);
            request.continuation_token = Some(token).filter(|token| !token.is_empty());
            // A token of the node has its revision.
            request.revision = request.continuation_token.is_none().then_some(revision);
        }
        Ok(Self { parts, request })
    }

    /// The next page of at most `limit` keys, which may be empty. `None` after the last page.
    pub async fn next(
        &mut self,
        client: &Client,
        limit: u32,
    ) -> Result<Option<ScanResult>, Failure> {
        let Some(range) = self.parts.last().cloned() else { return Ok(None) };
        let page =
            client.send(ScanKeys { range, limit: Some(limit), ..self.request.clone() }).await?;
        self.request.continuation_token.clone_from(&page.continuation_token);
        self.request.revision = (!page.is_truncated()).then_some(page.revision);
        if !page.is_truncated() {
            self.parts.pop();
        }
        Ok(Some(page))
    }

    /// The position, if keys follow: the number of parts that are left, the revision, and the node's token.
    pub async fn token(mut self, client: &Client) -> Result<Option<Vec<u8>>, Failure> {
        loop {
            let left = self.parts.len() as u8;
            let within = self.request.continuation_token.clone();
            let revision = self.request.revision.unwrap_or(Revision(0)).0.to_be_bytes();
            let token = [&[left][..], &revision, within.as_deref().unwrap_or_default()].concat();
            if within.is_some() {
                return Ok(Some(token));
            }
            match self.next(client, 1).await? {
                None => return Ok(None),
                Some(page) if page.entries.is_empty() => {}
                Some(_) => return Ok(Some(token)),
            }
        }
    }
}
