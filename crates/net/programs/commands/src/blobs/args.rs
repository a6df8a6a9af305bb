//! The arguments of the `aspen blob` command.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use net_blobs::{BlobHash, Erasure};

use crate::input::parse_duration;

/// `blob`.
#[derive(Debug, Subcommand)]
pub enum BlobCommand {
    /// Store a file, and print its hash
    #[command(after_help = "\
Examples:
  aspen blob put big.iso                     three nodes store it, or all if there are fewer
  aspen blob put big.iso --replicas 2        fail unless two nodes have stored it
  pg_dump shop | aspen blob put - --name shop.sql")]
    Put(PutBlob),
    /// Write a blob to a file or to stdout
    #[command(after_help = "\
Examples:
  aspen blob get HASH --out big.iso          run it again to continue after an interruption
  aspen blob get HASH | tar x")]
    Get {
        /// Hash of the blob, as `blob put` and `blob ls` print it
        hash: BlobHash,
        /// The new file [default: stdout]
        #[arg(long, short, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// Send a folder, and print its reference
    #[command(after_help = "\
Examples:
  aspen blob send-dir ./photos           receive it elsewhere within a day
  aspen blob send-dir ./photos --store   keep it until `blob unpin`")]
    SendDir {
        /// The folder
        folder: PathBuf,
        /// Keep the folder on three nodes. Otherwise one node stores it for at least a day
        #[arg(long)]
        store: bool,
    },
    /// Receive a folder. It appears once it is complete
    #[command(after_help = "\
Examples:
  aspen blob recv-dir REFERENCE --dest ./photos    run it again to continue after an interruption")]
    RecvDir {
        /// The reference that `blob send-dir` printed
        reference: BlobHash,
        /// The new folder
        #[arg(long, value_name = "DIR")]
        dest: PathBuf,
        /// Replace the folder if it exists
        #[arg(long)]
        replace: bool,
    },
    /// List the blobs that nodes keep, with their names
    #[command(after_help = "\
Examples:
  aspen blob ls
  aspen --json blob ls | jq -r '.items[].hash'")]
    Ls,
    /// Show a blob: its size, its names, and the nodes that store it
    #[command(after_help = "\
Examples:
  aspen blob show HASH")]
    Show {
        /// Hash of the blob
        hash: BlobHash,
    },
    /// Keep a blob by one more name, or on more nodes
    #[command(after_help = "\
Examples:
  aspen blob pin HASH --name release-2
  aspen blob pin HASH --name release-2 --replicas 5")]
    Pin {
        /// Hash of the blob
        hash: BlobHash,
        /// Name by which to keep it
        #[arg(long, default_value = "pinned")]
        name: String,
        /// Nodes that must store it, 1 to 16 [default: 3, or all if there are fewer]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=16))]
        replicas: Option<u8>,
    },
    /// Release a blob, so that `blob gc` removes it
    #[command(after_help = "\
Examples:
  aspen blob unpin HASH                      release all its names
  aspen blob unpin HASH --name release-1     keep it if it has other names")]
    #[command(alias = "rm")]
    Unpin {
        /// Hash of the blob
        hash: BlobHash,
        /// Release only this name
        #[arg(long)]
        name: Option<String>,
    },
    /// Delete blobs that have no name from the disks of all nodes, for good. Nodes do so themselves once an
    /// hour
    ///
    /// This removes blobs after `blob unpin`, folders that were sent without --store, and the remains of
    /// interrupted uploads. In a cluster it also removes the contents of deleted or replaced values, S3
    /// objects, repositories, jobs, runs and plugins; --dry-run does not count those. Blobs in use and uploads
    /// under way stay, at any age.
    #[command(after_help = "\
Examples:
  aspen blob gc --dry-run                    show how much it would remove
  aspen blob gc --older-than 1h")]
    Gc {
        /// Keep blobs that were stored within this time, so that interrupted uploads can continue
        #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "24h")]
        older_than: Duration,
        /// Remove nothing
        #[arg(long)]
        dry_run: bool,
        /// Do not ask, although --older-than is less than a day
        #[arg(long, short)]
        yes: bool,
    },
    /// Have each node read all its blobs now, and repair damaged ones from other copies. Nodes do so themselves
    /// once a week, at a low pace
    #[command(after_help = "\
Examples:
  aspen blob scrub                           \"blob status\" shows how far the nodes are
  aspen blob scrub --wait                    fails if a blob is lost, and lists the lost blobs")]
    Scrub {
        /// Wait for the end, and show the result. After Ctrl-C the nodes continue
        #[arg(long)]
        wait: bool,
    },
    /// Store old blobs as Reed-Solomon shards or on an outside S3 server; or list the policies
    ///
    /// With 4+2, six machines each store a quarter of a blob, and any two of them may be lost. A policy applies
    /// to a blob of 64 KiB or more if each of its names has one. All S3 objects have the name "s3". Without the
    /// policy, the blobs get whole copies again.
    #[command(after_help = "\
Examples:
  aspen blob policy archive/ --erasure 4+2 --after 7days
  aspen blob policy old/ --cold s3://archive/mesh --after 90days
  aspen blob policy                          list the policies
  aspen blob policy archive/ --remove")]
    Policy(PolicyOptions),
    /// Show for each node what it stores, its free space, missing and damaged copies, its cache, its moves, and
    /// its last scrub
    #[command(after_help = "\
Examples:
  aspen blob status")]
    Status,
}

/// What `blob policy` takes.
#[derive(Debug, Args)]
pub struct PolicyOptions {
    /// How the names of the blobs begin; "" for all. The longest prefix counts
    pub prefix: Option<String>,
    /// Data shards and parity shards
    #[arg(long, value_name = "DATA+PARITY", requires = "prefix", group = "tier")]
    pub erasure: Option<Erasure>,
    /// Keep their only copy, encrypted, on an S3 server. Each node needs AWS_ACCESS_KEY_ID,
    /// AWS_SECRET_ACCESS_KEY and AWS_ENDPOINT_URL in its environment, or --credentials
    #[arg(long, value_name = "s3://BUCKET/PREFIX", requires = "prefix", group = "tier")]
    pub cold: Option<String>,
    /// In a cluster: the secret that has these variables as its fields
    #[arg(long, value_name = "SECRET", requires = "cold", conflicts_with_all = ["erasure", "remove"])]
    pub credentials: Option<String>,
    /// Time after a blob was last stored or pinned [default: 7days]
    #[arg(long, value_name = "TIME", value_parser = parse_duration, requires = "tier", conflicts_with = "remove")]
    pub after: Option<Duration>,
    /// Remove the policy
    #[arg(long, requires = "prefix", conflicts_with = "tier")]
    pub remove: bool,
}

/// What `blob put` takes.
#[derive(Debug, Args)]
pub struct PutBlob {
    /// The file; "-" reads stdin
    pub file: PathBuf,
    /// Name that keeps the blob [default: the name of the file]
    #[arg(long)]
    pub name: Option<String>,
    /// Nodes that must store it, 1 to 16 [default: 3, or all if there are fewer]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=16))]
    pub replicas: Option<u8>,
}

impl PutBlob {
    /// The name that keeps the blob, if there is one.
    pub fn name(&self) -> Option<String> {
        let file = self.file.file_name().filter(|_| self.file.as_os_str() != "-");
        self.name.clone().or_else(|| file.map(|name| name.to_string_lossy().into_owned()))
    }
}
