//! The `aspen nix path` command: the store paths of a cache.

use aspen_client::Client;
use aspen_command::{Columns, Failure, Outcome, columns};
use aspen_nix::{ListNixPaths, NixPath, PathHash, PinNixPath, RemoveNixPath, StorePath};
use clap::{Args, Subcommand};
use serde_json::json;

const PATH: Columns<NixPath> = columns!(|it| {
    path: it.path.absolute(),
    size_bytes: it.bytes,
    used_at_ms: it.used_at_ms,
    is_pinned: it.is_pinned,
    is_upstream: it.is_upstream;
    uploaded_by: it.uploaded_by,
    uploaded_at_ms: it.uploaded_at_ms,
});

#[derive(Debug, Subcommand)]
pub(crate) enum PathCommand {
    /// List the paths of a cache.
    #[command(
        after_help = "Examples:\n  aspen nix path ls team\n  aspen nix path ls team --pinned"
    )]
    Ls {
        /// The cache's name.
        cache: String,
        /// Only pinned paths.
        #[arg(long)]
        pinned: bool,
    },
    /// Show a path, and who has uploaded it.
    #[command(after_help = "Example:\n  aspen nix path show team ./result")]
    Show(Target),
    /// Keep a path and its dependencies, whatever the cache's limits are.
    #[command(after_help = "Example:\n  aspen nix path pin team ./result")]
    Pin(Target),
    /// Let the cache's limits apply to a path again.
    #[command(after_help = "Example:\n  aspen nix path unpin team ./result")]
    Unpin(Target),
    /// Remove a path. Its dependencies stay.
    #[command(after_help = "Example:\n  aspen nix path rm team ./result")]
    Rm {
        #[command(flatten)]
        target: Target,
        /// Also remove the paths that need it.
        #[arg(long)]
        force: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Target {
    /// The cache's name.
    cache: String,
    /// A store path, its hash, or a link to it.
    path: String,
}

impl Target {
    fn hash(&self) -> Result<PathHash, Failure> {
        let path = self.path.trim_end_matches('/');
        let in_store = |text: &str| StorePath::from_absolute(text).ok().map(|path| path.hash);
        let linked = || in_store(std::fs::read_link(path).ok()?.to_str()?);
        let hash = path.parse().ok().or_else(|| in_store(path)).or_else(linked);
        hash.ok_or_else(|| {
            Failure::usage(format!("{} is not a store path, its hash, or a link to it", self.path))
        })
    }
}

pub(super) async fn run(client: &Client, command: PathCommand) -> Result<Outcome, Failure> {
    match command {
        PathCommand::Ls { cache, pinned } => {
            let (paths, damaged) = all_paths(client, cache).await?;
            let wanted = paths.iter().filter(|it| it.is_pinned || !pinned);
            Ok(Outcome::list(&PATH, wanted, "no paths").with_damaged(damaged))
        }
        PathCommand::Show(target) => {
            let hash = target.hash()?;
            let missing = format!("the cache {} has no path {}", target.cache, target.path);
            let (paths, _) = all_paths(client, target.cache).await?;
            let found = paths.iter().find(|it| it.path.hash == hash);
            Ok(Outcome::record(&PATH, found.ok_or_else(|| Failure::not_found(missing))?))
        }
        PathCommand::Pin(target) => pin(client, target, true).await,
        PathCommand::Unpin(target) => pin(client, target, false).await,
        PathCommand::Rm { target, force } => {
            let request =
                RemoveNixPath { hash: target.hash()?, cache: target.cache, with_referrers: force };
            Ok(super::removed(client.send(request).await?, false))
        }
    }
}

async fn pin(client: &Client, target: Target, is_pinned: bool) -> Result<Outcome, Failure> {
    let hash = target.hash()?;
    client.send(PinNixPath { cache: target.cache, hash, is_pinned }).await?;
    let text = format!("{} {hash}", if is_pinned { "pinned" } else { "unpinned" });
    Ok(Outcome::new(json!({ "hash": hash.to_string(), "is_pinned": is_pinned }), text))
}

/// The paths of a cache, and the number of damaged rows.
async fn all_paths(client: &Client, cache: String) -> Result<(Vec<NixPath>, u32), Failure> {
    let mut pages = client.pages(ListNixPaths { cache, after: None });
    let mut all = Vec::new();
    let mut damaged = 0;
    while let Some(page) = pages.next().await.transpose()? {
        damaged += page.damaged_count;
        all.extend(page.paths);
    }
    Ok((all, damaged))
}
