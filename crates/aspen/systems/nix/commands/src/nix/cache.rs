//! The `aspen nix cache` command: binary caches and their settings.

use std::time::Duration;

use aspen_client::Client;
use aspen_command::values::millis;
use aspen_command::{Columns, Failure, Outcome, columns, taken};
use aspen_nix::{
    ChangeNixCache, CollectNixCache, CreateNixCache, GetNixEndpoint, ListNixCaches, NixCache,
    NixCaches, NixChanges, RemoveNixCache, RotateNixKey, ShowNixCache,
};
use clap::{Args, Subcommand};
use net_commands::input::{confirm, parse_bytes, parse_time};
use serde_json::json;

const CACHE: Columns<NixCache> = columns!(|it| {
    name "CACHE": it.name,
    is_public: it.settings.is_public,
    paths: it.paths,
    size_bytes: it.bytes;
    max_size_bytes: limit(it.settings.max_bytes),
    max_age_ms: limit(it.settings.max_age_ms),
    min_age_ms: it.settings.min_age_ms,
    max_path_size_bytes: it.settings.max_path_bytes,
    priority: it.settings.priority,
    upstream_keys: it.settings.upstream_keys.split_whitespace().collect::<Vec<_>>(),
    created_at_ms: it.created_at_ms,
    public_key: it.public_key,
});

/// Without these settings, one silent member blocks Nix for minutes, and then fails the build.
const FAILOVER_SETTINGS: &str = "connect-timeout = 5\nfallback = true";

#[derive(Debug, Subcommand)]
pub(crate) enum CacheCommand {
    /// Create a cache with its own signing key, and print the lines for nix.conf.
    #[command(after_help = "\
Examples:
  aspen nix cache create team >> ~/.config/nix/nix.conf
  aspen nix cache create releases --public --max-size 100GB")]
    Create(CacheOptions),
    /// List the caches.
    #[command(after_help = "Example:\n  aspen nix cache ls")]
    Ls,
    /// Show a cache's size, settings and lines for nix.conf.
    #[command(after_help = "Example:\n  aspen nix cache show team")]
    Show {
        /// The cache's name.
        cache: String,
    },
    /// Change a cache's settings.
    #[command(after_help = "Example:\n  aspen nix cache set team --max-age 30d --max-size none")]
    Set(CacheOptions),
    /// Remove the paths beyond a cache's limits now. The cluster does so every 15 minutes.
    #[command(after_help = "Example:\n  aspen nix cache gc team --dry-run")]
    Gc {
        /// The cache's name.
        cache: String,
        /// Only count the paths.
        #[arg(long)]
        dry_run: bool,
    },
    /// Replace a cache's signing key, and print the new lines for nix.conf.
    #[command(after_help = "Example:\n  aspen nix cache rotate team")]
    Rotate {
        /// The cache's name.
        cache: String,
        /// Do not ask.
        #[arg(long, short)]
        yes: bool,
    },
    /// Remove a cache, its paths and its signing key.
    #[command(after_help = "Example:\n  aspen nix cache rm team --yes")]
    Rm {
        /// The cache's name.
        cache: String,
        /// Do not ask.
        #[arg(long, short)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct CacheOptions {
    /// The cache's name.
    cache: String,
    /// Let everyone download without a token.
    #[arg(long)]
    public: bool,
    /// Let only tokens with nix-read download, as in a new cache.
    #[arg(long, conflicts_with = "public")]
    private: bool,
    /// Remove paths that were not used for this time [at first: none]
    #[arg(long, value_name = "TIME|none", value_parser = max_age)]
    max_age: Option<u64>,
    /// Above this size, remove the least recently used paths [at first: none]
    #[arg(long, value_name = "SIZE|none", value_parser = max_size)]
    max_size: Option<u64>,
    /// Keep each path for this time after a use, even above --max-size [at first: 1h]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    min_age: Option<Duration>,
    /// Reject a path whose unpacked archive is larger [at first: 8GiB]
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
    max_path_size: Option<u64>,
    /// Nix asks caches with lower numbers first; cache.nixos.org has 40 [at first: 30]
    #[arg(long, value_name = "NUMBER")]
    priority: Option<u32>,
    /// Hold no archives of the paths that this public key of another cache has signed. Repeat it for several
    /// keys; it replaces the earlier list [at first: none]
    #[arg(long, value_name = "KEY|none")]
    upstream_key: Vec<String>,
}

fn max_age(text: &str) -> Result<u64, String> {
    if text == "none" { Ok(0) } else { parse_time(text).map(|time| millis(time).max(1)) }
}

fn max_size(text: &str) -> Result<u64, String> {
    if text == "none" { Ok(0) } else { parse_bytes(text) }
}

impl CacheOptions {
    fn changes(&self) -> NixChanges {
        NixChanges {
            is_public: (self.public || self.private).then_some(self.public),
            priority: self.priority,
            max_age_ms: self.max_age,
            max_bytes: self.max_size,
            min_age_ms: self.min_age.map(millis),
            max_path_bytes: self.max_path_size,
            upstream_keys: match &self.upstream_key[..] {
                [] => None,
                [only] if only == "none" => Some(String::new()),
                keys => Some(keys.join(" ")),
            },
        }
    }
}

pub(super) async fn run(client: &Client, command: CacheCommand) -> Result<Outcome, Failure> {
    match command {
        CacheCommand::Create(it) => {
            let cache = client
                .send(CreateNixCache { changes: it.changes(), cache: it.cache })
                .await
                .map_err(taken)?;
            Ok(with_config(client, &cache, "").await)
        }
        CacheCommand::Ls => {
            let NixCaches { caches, damaged_count } = client.send(ListNixCaches {}).await?;
            Ok(Outcome::list(&CACHE, caches, "no caches").with_damaged(damaged_count))
        }
        CacheCommand::Show { cache } => {
            let cache = client.send(ShowNixCache { cache }).await?;
            let fields = Outcome::record(&CACHE, &cache).with_sections(&["public_key"], []);
            Ok(with_config(client, &cache, &(fields.section() + "\n\n")).await)
        }
        CacheCommand::Set(it) if it.changes() == NixChanges::default() => {
            Err(Failure::usage("pass a setting to change, such as --max-age 30d"))
        }
        CacheCommand::Set(it) => {
            let cache =
                client.send(ChangeNixCache { changes: it.changes(), cache: it.cache }).await?;
            Ok(Outcome::record(&CACHE, &cache))
        }
        CacheCommand::Gc { cache, dry_run } => Ok(super::removed(
            client.send(CollectNixCache { cache, is_dry_run: dry_run }).await?,
            dry_run,
        )),
        CacheCommand::Rotate { cache, yes } => {
            if !yes {
                confirm(&format!(
                    "Replace the key of {cache}? Clients need the new key for all later uploads."
                ))?;
            }
            Ok(with_config(client, &client.send(RotateNixKey { cache }).await?, "").await)
        }
        CacheCommand::Rm { cache, yes } => {
            if !yes {
                confirm(&format!("Remove the Nix cache {cache}, its paths and its key?"))?;
            }
            client.send(RemoveNixCache { cache: cache.clone() }).await?;
            Ok(Outcome::new(json!({ "name": cache }), format!("removed the Nix cache {cache}")))
        }
    }
}

/// A text, and the lines for nix.conf. A change has happened even if the URLs are unknown.
async fn with_config(client: &Client, cache: &NixCache, text: &str) -> Outcome {
    let mut json = CACHE.json(cache);
    let rest = format!("extra-trusted-public-keys = {}\n{FAILOVER_SETTINGS}", cache.public_key);
    match client.send(GetNixEndpoint { cache: cache.name.clone() }).await {
        Ok(endpoint) => {
            json["urls"] = endpoint.urls.split(' ').collect();
            Outcome::new(json, format!("{text}extra-substituters = {}\n{rest}", endpoint.urls))
        }
        Err(error) => Outcome::new(json, format!("{text}{rest}"))
            .with_note(format!("cannot tell the cache's URLs: {}", error.message)),
    }
}

fn limit(value: u64) -> Option<u64> {
    (value > 0).then_some(value)
}
