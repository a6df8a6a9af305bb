//! The `aspen ci cache` command: the files that jobs keep for later runs.

use aspen_ci::SavedCache;
use aspen_ci::requests::{CacheList, ListCaches, RemoveCaches};
use aspen_client::Client;
use aspen_command::{Columns, Failure, Outcome, columns};
use aspen_forge::RepoName;
use clap::Subcommand;

const CACHE: Columns<SavedCache> = columns!(|it| {
    key: it.key,
    ref "FOR": it.ref_name.as_str(),
    level: it.level.name(),
    is_shared: it.is_shared,
    size_bytes: it.archive.bytes,
    saved_ms: it.saved_ms,
});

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
    Outcome::list(&CACHE, caches, "the repository has no caches")
}
