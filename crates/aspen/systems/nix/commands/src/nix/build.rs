//! The `aspen nix build` command: a job that builds with Nix.

use std::path::PathBuf;

use aspen_client::Client;
use aspen_command::{Failure, Outcome, Session};
use aspen_jobs::shell::{Network, ShellJob, Unpack};
use aspen_jobs::{JobType, NewJob};
use aspen_jobs_commands::job::{Launch, Settings, parse_pool, parse_variable};
use aspen_nix::{BUILD_SCRIPT, GetNixEndpoint, build_args};
use clap::Args;

use super::source::Source;

#[derive(Debug, Args)]
pub(crate) struct BuildArguments {
    /// Outputs of flakes, or attributes of --file [default: the flake in the source]
    targets: Vec<String>,
    /// The cache that the build reads and fills.
    #[arg(long, value_name = "NAME")]
    cache: String,
    /// A file of the source with derivations, in place of a flake.
    #[arg(long, value_name = "PATH")]
    file: Option<String>,
    /// The folder in which targets and --file are found, or a tar archive [default: this folder]
    #[arg(long, value_name = "PATH")]
    source: Option<PathBuf>,
    /// Only read from the cache.
    #[arg(long)]
    no_upload: bool,
    /// A secret whose field nix_token has a token for the cache; can be repeated.
    #[arg(long, value_name = "PATH")]
    secrets: Vec<String>,
    /// An environment variable, such as NIX_CONFIG; can be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_variable)]
    env: Vec<(String, String)>,
    /// Run on a worker of this pool.
    #[arg(long, value_name = "NAME", value_parser = parse_pool)]
    pool: Option<JobType>,
    #[command(flatten)]
    launch: Launch,
    #[command(flatten)]
    settings: Settings,
}

/// Stores the files that the build needs, if it needs any, and renames its targets for the job.
async fn send(client: &Client, build: &mut BuildArguments) -> Result<Option<String>, Failure> {
    let base = build.source.clone().unwrap_or_else(|| ".".into());
    if !base.is_dir() {
        return Ok(Some(aspen_worker::store_image(client, &base).await?));
    }
    if build.file.is_none() && build.targets.is_empty() {
        build.targets.push(".".to_owned());
    }
    let source = match &mut build.file {
        Some(file) => Source::of_file(&base, file).map(Some),
        None => Source::of_flakes(&base, &mut build.targets),
    };
    let failed = |error: std::io::Error| Failure::usage(format!("cannot send the source: {error}"));
    let Some(source) = source.map_err(failed)? else {
        return match build.source {
            Some(_) => Err(Failure::usage("no target is in --source. Name one, such as .#app")),
            None => Ok(None),
        };
    };
    let copy = source.tracked_copy().map_err(failed)?;
    let folder = copy.as_ref().map_or(source.root.as_path(), tempfile::TempDir::path);
    Ok(Some(aspen_worker::store_image(client, folder).await?))
}

pub(super) async fn run(session: &Session, mut build: BuildArguments) -> Result<Outcome, Failure> {
    let client = session.client()?;
    let endpoint = client.send(GetNixEndpoint { cache: build.cache.clone() }).await?;
    let blob = send(client, &mut build).await?;
    let unpack = blob.into_iter().map(|blob| Unpack { blob, cache: None }).collect();
    let shell = ShellJob {
        args: build_args(build.file.as_deref(), &build.targets),
        env: endpoint.variables(!build.no_upload).into_iter().chain(build.env).collect(),
        secrets: build.secrets,
        network: Some(Network::Host),
        unpack,
        ..ShellJob::default()
    };
    let job = NewJob::new(build.pool.unwrap_or_else(JobType::shell), shell.to_data());
    build.launch.run(session, build.settings.of(NewJob { file: BUILD_SCRIPT.into(), ..job })).await
}
