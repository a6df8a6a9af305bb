//! `ci cache`: the files that jobs keep for later runs.

use aspen_ci::requests::{CacheList, ListCaches, RemoveCaches};
use aspen_ci::short_name;
use aspen_client::Client;
use aspen_command::show::{relative, table};
use aspen_command::{Failure, Outcome};
use aspen_forge::RepoName;
use clap::Subcommand;
use net_console::{Table, size};
use serde_json::json;

#[derive(Debug, Subcommand)]
pub(super) enum CacheCommand {
    /// List the caches of a repository.
    #[command(after_help = "Examples:\n  aspen ci cache ls\n  aspen ci cache ls --repo team/app")]
    Ls,
    /// Remove caches. The next runs start without them.
    #[command(after_help = "Examples:\n  aspen ci cache rm cargo\n  aspen ci cache rm --all")]
    Rm {
        /// The key of the cache in the pipeline. It is removed for all refs.
        #[arg(required_unless_present = "all")]
        key: Option<String>,
        /// Remove all caches of the repository.
        #[arg(long, conflicts_with = "key")]
        all: bool,
    },
}

pub(super) async fn run(
    client: &Client,
    repo: RepoName,
    command: CacheCommand,
) -> Result<Outcome, Failure> {
    let CacheCommand::Rm { key, .. } = command else {
        return Ok(list(&client.send(ListCaches { repo }).await?));
    };
    let removed = client.send(RemoveCaches { repo, key: key.clone() }).await?;
    match (key, removed.caches.is_empty()) {
        (Some(key), true) => Err(Failure::not_found(format!(
            "no cache has the key {key:?}; list them with \"aspen ci cache ls\""
        ))),
        (None, true) => Ok(list(&removed)),
        (_, false) => Ok(list(&removed).with_note("these caches are removed")),
    }
}

fn list(CacheList { caches }: &CacheList) -> Outcome {
    let mut rows = Table::new(&["KEY", "FOR", "LEVEL", " SIZE", "SAVED"]);
    let mut all = Vec::new();
    for cache in caches {
        let level = cache.level.name();
        let bytes = cache.archive.bytes;
        rows.row([
            cache.key.clone(),
            short_name(&cache.ref_name).to_owned(),
            format!("{level}{}", if cache.is_shared { ", shared" } else { "" }),
            size(bytes),
            relative(cache.saved_ms),
        ]);
        all.push(json!({
            "key": cache.key, "ref": cache.ref_name.as_str(), "level": level, "is_shared": cache.is_shared,
            "size_bytes": bytes, "saved_ms": cache.saved_ms,
        }));
    }
    table(json!({ "count": all.len(), "caches": all }), &rows, "the repository has no caches")
}
