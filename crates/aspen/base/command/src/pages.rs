//! Lists that a node sends page by page.

use aspen_api::Request;
use aspen_client::Client;

use crate::{Columns, Failure, Outcome};

/// Lists at most `limit` items of a request. `split` gives the items of a page, and its number of damaged rows.
pub async fn list_pages<R: Request, T>(
    client: &Client,
    request: R,
    limit: usize,
    columns: &Columns<'_, T>,
    empty: &str,
    split: impl Fn(R::Reply) -> (Vec<T>, u32),
) -> Result<Outcome, Failure> {
    let mut pages = client.pages(request);
    let mut items = Vec::new();
    let mut damaged = 0_u32;
    while items.len() < limit
        && let Some(page) = pages.next().await
    {
        let (found, skipped) = split(page?);
        items.extend(found);
        damaged = damaged.saturating_add(skipped);
    }
    let is_truncated = items.len() > limit || pages.request().is_some();
    items.truncate(limit);
    Ok(Outcome::list(columns, items, empty).with_damaged(damaged).with_truncation(is_truncated))
}
