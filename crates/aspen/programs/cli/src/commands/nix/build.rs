//! `nix build`: a job that builds with Nix.

use std::path::PathBuf;

use aspen_client::Client;
use aspen_jobs::shell::{Network, ShellJob, Unpack};
use aspen_jobs::{JobType, NewJob};
use aspen_nix::{BUILD_SCRIPT, GetNixEndpoint, build_args};
use clap::Args;

use crate::commands::job::{Launch, Settings, parse_pool, parse_variable};
use crate::outcome::{Failure, Outcome};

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
    /// A folder or tar archive whose files are all sent with the job [default: this folder, unless all targets
    /// are elsewhere]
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

pub(super) async fn run(client: &Client, build: BuildArguments) -> Result<Outcome, Failure> {
    let endpoint = client.send(GetNixEndpoint { cache: build.cache }).await?;
    let is_local = build.file.is_some()
        || build.targets.is_empty()
        || build.targets.iter().any(|target| target.trim_start_matches("path:").starts_with('.'));
    let mut unpack = Vec::new();
    if let Some(source) = build.source.or_else(|| is_local.then(|| ".".into())) {
        // In the wrong folder, this command would send files that are not meant for workers.
        let main = build.file.as_deref().or(build
            .targets
            .iter()
            .all(|it| it == "." || it.starts_with(".#"))
            .then_some("flake.nix"));
        if let Some(main) = main.filter(|main| source.is_dir() && !source.join(main).exists()) {
            return Err(Failure::usage(format!(
                "the folder {} has no {main}. Pass --source or --file",
                source.display()
            )));
        }
        unpack
            .push(Unpack { blob: aspen_runner::store_image(client, &source).await?, cache: None });
    }
    let shell = ShellJob {
        args: build_args(build.file.as_deref(), &build.targets),
        env: endpoint.variables(!build.no_upload).into_iter().chain(build.env).collect(),
        secrets: build.secrets,
        network: Some(Network::Host),
        unpack,
        ..ShellJob::default()
    };
    let job = NewJob::new(build.pool.unwrap_or_else(JobType::shell), shell.to_data());
    build.launch.run(client, build.settings.of(NewJob { file: BUILD_SCRIPT.into(), ..job })).await
}
