//! The `aspen nix` command: binary caches for Nix, their paths, and builds on workers.

mod build;
mod cache;
mod path;
mod source;

use aspen_command::{Failure, Outcome, Session};
use aspen_nix::NixRemoved;
use clap::Subcommand;
use net_console::{Number, size};
use serde_json::json;

#[derive(Debug, Subcommand)]
pub(crate) enum NixCommand {
    /// Create and manage binary caches.
    #[command(subcommand)]
    Cache(cache::CacheCommand),
    /// List, pin and remove the store paths of a cache.
    #[command(subcommand)]
    Path(path::PathCommand),
    /// Build on a worker that has Nix, and upload the results to a cache.
    #[command(after_help = "\
Examples:
  aspen nix build --cache team .#app
  aspen nix build --cache team --file default.nix --pool nix
  aspen nix build --cache team --secrets nix/team nixpkgs#hello")]
    Build(Box<build::BuildArguments>),
}

pub(super) async fn run(session: &Session, command: NixCommand) -> Result<Outcome, Failure> {
    match command {
        NixCommand::Cache(command) => cache::run(session.client()?, command).await,
        NixCommand::Path(command) => path::run(session.client()?, command).await,
        NixCommand::Build(arguments) => build::run(session, *arguments).await,
    }
}

fn removed(NixRemoved { paths, bytes }: NixRemoved, is_dry_run: bool) -> Outcome {
    let verb = if is_dry_run { "would remove" } else { "removed" };
    let noun = if paths == 1 { "path" } else { "paths" };
    Outcome::new(
        json!({ "paths": paths, "size_bytes": bytes, "is_dry_run": is_dry_run }),
        format!("{verb} {} {noun} ({})", Number(paths), size(bytes)),
    )
}
