//! The arguments of `aspen backup`, in a mesh and in a cluster.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use clap::{Arg, Args, Subcommand};

/// An archive and its key.
#[derive(Debug, Args)]
pub struct Location {
    /// A folder, or s3://BUCKET/PREFIX with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_ENDPOINT_URL and
    /// AWS_REGION in the environment
    pub location: String,
    /// A file with the recovery key [default: `ASPEN_RECOVERY_KEY`, or a question if the key is needed]
    #[arg(long, value_name = "FILE")]
    pub recovery_key_file: Option<PathBuf>,
}

/// An empty location stands for that of the cluster's schedule.
fn optional(location: Arg) -> Arg {
    let help =
        "A folder, or s3://BUCKET/PREFIX [default: the location of the cluster's backup schedule]";
    location.required(false).default_value("").hide_default_value(true).help(help)
}

/// What `backup create` takes.
#[derive(Debug, Args)]
pub struct Create {
    /// The archive.
    #[command(flatten)]
    pub at: Location,
    /// Afterwards remove all but the newest backups of this cluster or mesh, apart from scheduled ones
    #[arg(long, value_name = "COUNT")]
    pub keep: Option<NonZeroUsize>,
}

/// Commands that need only the archive.
#[derive(Debug, Subcommand)]
pub enum ArchiveCommand {
    /// List the backups, oldest first, without checking their data
    #[command(after_help = "\
Examples:
  aspen backup ls ./backups
  aspen backup ls s3://offsite/prod")]
    #[command(mut_arg("location", optional))]
    Ls(Location),
    /// Show a backup, with the things that it lacks
    #[command(after_help = "Example:\n  aspen backup show ./backups 20270301-030000-5f3a9c")]
    Show {
        /// The archive.
        #[command(flatten)]
        at: Location,
        /// The backup
        id: String,
    },
    /// Prove that the backups and your recovery key restore everything. Names damaged and missing files
    #[command(after_help = "\
Examples:
  aspen backup verify ./backups
  aspen backup verify ./backups --repair")]
    #[command(mut_arg("location", optional))]
    Verify {
        /// The archive.
        #[command(flatten)]
        at: Location,
        /// Write damaged files again from their sound parts. The next backup stores lost data again
        #[arg(long)]
        repair: bool,
    },
    /// Remove backups, and free the space that no other backup needs
    #[command(after_help = "\
Examples:
  aspen backup rm ./backups 20270301-030000-5f3a9c
  aspen backup rm ./backups                           only free space, as after an interrupted backup")]
    Rm {
        /// The archive.
        #[command(flatten)]
        at: Location,
        /// The backups
        #[arg(value_name = "ID")]
        ids: Vec<String>,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

impl ArchiveCommand {
    /// The archive.
    pub fn location(&self) -> &Location {
        let (Self::Ls(at) | Self::Show { at, .. } | Self::Verify { at, .. } | Self::Rm { at, .. }) =
            self;
        at
    }
}
