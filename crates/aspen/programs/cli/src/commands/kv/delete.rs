//! `kv delete --prefix`: many keys, in transactions of bounded size.

use aspen_api::kv::{CountKeys, ScanKeys, ScanResult};
use aspen_api::{ClusterTicket, KeyValueStore, Prefix};
use aspen_client::Client;
use clap::Args;
use serde_json::json;

use super::scan::count_all;
use crate::outcome::{Failure, Outcome};

/// Keys that are named before they are deleted.
const SHOWN_KEYS: usize = 3;

/// What else a deletion is told.
#[derive(Debug, Args)]
pub(crate) struct DeleteOptions {
    /// Delete all keys that start with KEY.
    #[arg(long)]
    pub(super) prefix: bool,
    /// Confirm the deletion. Without it, --prefix only says how many keys it would delete.
    #[arg(long, requires = "prefix")]
    yes: bool,
    /// Show what --prefix would delete without deleting it.
    #[arg(long, requires = "prefix", conflicts_with = "yes")]
    dry_run: bool,
}

/// The first page that shows a key. A page that skips many expired keys may be empty and not the last.
async fn next_page(client: &Client, request: &ScanKeys) -> Result<ScanResult, Failure> {
    let mut page = client.send(request.clone()).await?;
    while page.entries.is_empty() && page.is_truncated() {
        let (revision, continuation_token) = (page.continues_at(), page.continuation_token);
        let next = ScanKeys { revision, continuation_token, ..request.clone() };
        page = client.send(next).await?;
    }
    Ok(page)
}

/// Deletes all keys that start with a prefix, or tells which these are.
pub(super) async fn prefix(
    client: &Client,
    ticket: &ClusterTicket,
    prefix: &Prefix,
    options: &DeleteOptions,
) -> Result<Outcome, Failure> {
    let limit = Some(SHOWN_KEYS as u32);
    let request = ScanKeys { is_keys_only: true, limit, ..ScanKeys::newest(prefix) };
    let page = next_page(client, &request).await?;
    if options.dry_run || (!options.yes && !page.entries.is_empty()) {
        let keys = CountKeys {
            range: request.range.clone(),
            continuation_token: None,
            consistency: request.consistency,
            revision: Some(page.revision),
        };
        let (count, _) = count_all(client, keys).await?;
        let first = page.entries.iter().map(|entry| entry.key.to_string());
        let first: Vec<_> = first.collect();
        let named = match first.is_empty() {
            true => String::new(),
            false => format!(", {} among them,", first.join(", ")),
        };
        // A ticket without an address has led to no client.
        let at = ticket.peers().iter().flat_map(|peer| &peer.addrs).next();
        let at = at.map(ToString::to_string).unwrap_or_default();
        let what = format!("{count} keys{named} of the cluster at {at}");
        if !options.dry_run {
            return Err(Failure::usage(format!("this deletes {what}; add --yes to do it")));
        }
        let json = json!({ "status": "dry_run", "count": count, "first": first, "cluster": at });
        return Ok(Outcome::new(json, format!("this would delete {what}")));
    }
    let deleted = client.delete_all(request.range).await?;
    Ok(Outcome::new(json!({ "deleted": deleted }), format!("{deleted} keys deleted")))
}
