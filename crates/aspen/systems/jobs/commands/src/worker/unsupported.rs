//! `job worker start` on other systems than Linux, which lack the calls that limit and end a job's processes.

use aspen_client::Client;
use aspen_command::{Failure, Outcome, TokenSource};
use clap::Args;

const NEEDS_LINUX: &str = "workers for commands need Linux. Start one on a Linux machine, or write a worker \
                           with the SDK for Python, TypeScript or Rust";

#[derive(Debug, Args)]
#[command(after_help = NEEDS_LINUX)]
pub(crate) struct Start {
    /// Takes any flag, so that the error is about the system.
    #[arg(hide = true, allow_hyphen_values = true, trailing_var_arg = true)]
    _words: Vec<String>,
}

impl Start {
    pub(super) async fn run(&self, _: &Client, _: &TokenSource) -> Result<Outcome, Failure> {
        Err(Failure::usage(NEEDS_LINUX))
    }
}
