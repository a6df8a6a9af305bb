//! The arguments of `aspen backup`, in a mesh and in a cluster.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use clap::{Args, Subcommand};

/// An archive and its key.
#[derive(Debug, Args)]
pub struct Location {
    /// A folder, or s3://BUCKET/PREFIX with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_ENDPOINT_URL and
    /// AWS_REGION in the environment
    pub location: String,
    /// The key that encrypts the backups [default: backup.key in your config folder]
    #[arg(long, value_name = "FILE")]
    pub backup_key_file: Option<PathBuf>,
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

/// What `backup restore` takes.
#[derive(Debug, Args)]
pub struct RestoreOnly {
    /// The archive.
    #[command(flatten)]
    pub at: Location,
    /// What to restore, such as log:orders or file:report.pdf
    #[arg(long, value_name = "KIND:NAME", value_parser = parse_only)]
    pub only: (String, String),
    /// The backup [default: the newest, if all have one origin]
    #[arg(long, value_name = "ID")]
    pub backup: Option<String>,
    /// Restore a log under another name
    #[arg(long = "as", value_name = "NAME")]
    pub new_name: Option<String>,
    /// Only say what would be restored
    #[arg(long)]
    pub dry_run: bool,
}

fn parse_only(text: &str) -> Result<(String, String), String> {
    let (kind, name) = text.split_once(':').ok_or("write KIND:NAME, such as log:orders")?;
    Ok((kind.to_owned(), name.to_owned()))
}

/// Commands that need only the archive.
#[derive(Debug, Subcommand)]
pub enum ArchiveCommand {
    /// List the backups, oldest first, without checking their data
    #[command(after_help = "\
Examples:
  aspen backup ls ./backups
  aspen backup ls s3://offsite/prod")]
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
    /// Read all files of the backups, and name those that are damaged or missing
    #[command(after_help = "\
Examples:
  aspen backup verify ./backups
  aspen backup verify ./backups --repair")]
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
