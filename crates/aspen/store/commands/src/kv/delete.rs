//! The `aspen kv rm --prefix` command: deletes many keys, in transactions of bounded size.

use aspen_api::kv::{CountKeys, ScanKeys};
use aspen_api::{ClusterTicket, KeyValueStore, Prefix};
use aspen_client::Client;
use aspen_command::{Exit, Failure, Outcome};
use clap::Args;
use net_commands::input::confirm;
use serde_json::json;

use super::ranges::{self, Cursor, parts};

/// Keys that are named before they are deleted.
const SHOWN_KEYS: usize = 3;

/// What else a deletion is told.
#[derive(Debug, Args)]
pub(crate) struct DeleteOptions {
    /// Delete all keys that start with KEY. Rows of the cluster's systems stay, unless KEY names them.
    #[arg(long)]
    pub(super) prefix: bool,
    /// Do not ask before deleting a prefix.
    #[arg(long, short)]
    yes: bool,
    /// Show what --prefix would delete without deleting it.
    #[arg(long, requires = "prefix", conflicts_with = "yes")]
    dry_run: bool,
}

/// Deletes all keys that start with a prefix, or tells which these are.
pub(super) async fn prefix(
    client: &Client,
    ticket: &ClusterTicket,
    prefix: &Prefix,
    options: &DeleteOptions,
) -> Result<Outcome, Failure> {
    let parts = parts(prefix, prefix.into());
    let request = ScanKeys { is_keys_only: true, ..ScanKeys::newest(prefix) };
    let mut cursor = Cursor::new(parts.clone(), request.clone(), None)?;
    let mut first = Vec::new();
    let mut revision = None;
    while first.len() < SHOWN_KEYS
        && let Some(page) = cursor.next(client, (SHOWN_KEYS - first.len()) as u32).await?
    {
        first.extend(page.entries.iter().map(|entry| entry.key.to_string()));
        revision = Some(page.revision);
    }
    if options.dry_run || (!options.yes && !first.is_empty()) {
        let ScanKeys { range, consistency, .. } = request;
        let keys = CountKeys { range, continuation_token: None, consistency, revision };
        let (count, _) = ranges::count(client, parts.clone(), keys).await?;
        let named = if first.is_empty() {
            String::new()
        } else {
            format!(", {} among them,", first.join(", "))
        };
        // A ticket without an address has led to no client.
        let at = ticket.peers().iter().flat_map(|peer| &peer.addrs).next();
        let at = at.map(ToString::to_string).unwrap_or_default();
        let what = format!("{count} keys{named} of the cluster at {at}");
        if options.dry_run {
            let json =
                json!({ "status": "dry_run", "count": count, "first": first, "cluster": at });
            return Ok(Outcome::new(json, format!("this would delete {what}")));
        }
        confirm(&format!("Delete {what}?")).map_err(|failure| match failure.exit {
            Exit::Declined => failure,
            _ => {
                Failure { message: format!("this deletes {what}: {}", failure.message), ..failure }
            }
        })?;
    }
    let mut deleted = 0;
    for range in parts {
        deleted += client.delete_all(range).await?;
    }
    Ok(Outcome::new(json!({ "deleted": deleted }), format!("{deleted} keys deleted")))
}
