//! The arguments of the `aspen mesh` subcommands for collections and signed chains.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum DbCommand {
    /// Manage tasks
    Tasks {
        #[command(subcommand)]
        command: TaskCommand,
    },
    /// Store and search notes with tags
    Memories {
        #[command(subcommand)]
        command: MemoryCommand,
    },
    /// Store a JSON value under a key of a collection
    #[command(after_help = "\
Examples:
  aspen mesh db set users ann '{\"age\": 31}'")]
    Set {
        /// Name of the collection; it is created if it is missing
        collection: String,
        /// Key of the value
        key: String,
        /// The value, as JSON or text
        #[arg(allow_hyphen_values = true)]
        value: String,
    },
    /// Print the value of a key
    #[command(after_help = "\
Examples:
  aspen mesh db get users ann")]
    Get {
        /// Name of the collection
        collection: String,
        /// Key of the value
        key: String,
    },
    /// List the collections, or the keys and values of one
    #[command(after_help = "\
Examples:
  aspen mesh db ls
  aspen mesh db ls users")]
    Ls {
        /// Name of the collection
        collection: Option<String>,
        /// Only keys that begin with this text
        #[arg(long, default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Remove a key with its value
    #[command(after_help = "\
Examples:
  aspen mesh db rm users ann")]
    Rm {
        /// Name of the collection
        collection: String,
        /// Key of the value
        key: String,
    },
    /// Save all collections in a file
    #[command(after_help = "\
Examples:
  aspen mesh db snapshot backup.ndb")]
    Snapshot {
        /// File to write; an older one is replaced
        file: PathBuf,
    },
    /// Load collections from a file, also in another mesh
    #[command(after_help = "\
Examples:
  aspen mesh db restore backup.ndb
  aspen mesh db restore backup.ndb --force     replace what is there")]
    Restore {
        /// File that `mesh db snapshot` wrote
        file: PathBuf,
        /// Replace collections that have rows
        #[arg(long)]
        force: bool,
    },
    /// Delete old changes that newer ones replaced
    #[command(after_help = "\
Examples:
  aspen mesh db compact")]
    Compact,
}

#[derive(Subcommand)]
pub(crate) enum TaskCommand {
    /// Create a task
    #[command(after_help = "\
Examples:
  aspen mesh db tasks create \"ship it\"")]
    Create {
        /// What is to be done
        title: String,
    },
    /// List tasks
    #[command(after_help = "\
Examples:
  aspen mesh db tasks ls
  aspen mesh db tasks ls --open --search ship")]
    Ls {
        /// Only tasks that are not done
        #[arg(long, conflicts_with = "done")]
        open: bool,
        /// Only tasks that are done
        #[arg(long)]
        done: bool,
        /// Only tasks with this text in their title
        #[arg(long, value_name = "TEXT")]
        search: Option<String>,
        /// Maximum number of tasks to list
        #[arg(long, value_name = "N")]
        limit: Option<usize>,
    },
    /// Mark a task as done
    #[command(after_help = "\
Examples:
  aspen mesh db tasks complete 1")]
    Complete {
        /// Number of the task
        id: u64,
    },
    /// Change the title of a task
    #[command(after_help = "\
Examples:
  aspen mesh db tasks rename 1 \"ship it today\"")]
    Rename {
        /// Number of the task
        id: u64,
        /// The new title
        title: String,
    },
    /// Delete a task
    #[command(after_help = "\
Examples:
  aspen mesh db tasks rm 1")]
    Rm {
        /// Number of the task
        id: u64,
    },
}

#[derive(Subcommand)]
pub(crate) enum MemoryCommand {
    /// Store a memory
    #[command(after_help = "\
Examples:
  aspen mesh db memories create \"the door code changed\" --tag office --tag door")]
    Create {
        /// The text
        content: String,
        /// A tag; can be repeated
        #[arg(long, value_name = "TAG")]
        tag: Vec<String>,
        /// Where the text comes from
        #[arg(long, default_value = "", hide_default_value = true)]
        source: String,
    },
    /// List memories
    #[command(after_help = "\
Examples:
  aspen mesh db memories ls --tag office
  aspen mesh db memories ls --search code --pinned")]
    Ls {
        /// Only memories with this tag; can be repeated
        #[arg(long, value_name = "TAG")]
        tag: Vec<String>,
        /// Only memories with this text
        #[arg(long, value_name = "TEXT")]
        search: Option<String>,
        /// Only pinned memories
        #[arg(long)]
        pinned: bool,
        /// Maximum number of memories to list
        #[arg(long, value_name = "N")]
        limit: Option<usize>,
    },
    /// Pin a memory
    #[command(after_help = "\
Examples:
  aspen mesh db memories pin 1")]
    Pin {
        /// Number of the memory
        id: u64,
    },
    /// Unpin a memory
    #[command(after_help = "\
Examples:
  aspen mesh db memories unpin 1")]
    Unpin {
        /// Number of the memory
        id: u64,
    },
    /// Replace the tags of a memory
    #[command(after_help = "\
Examples:
  aspen mesh db memories tag 1 office door")]
    Tag {
        /// Number of the memory
        id: u64,
        /// The new tags
        tags: Vec<String>,
    },
    /// Delete a memory
    #[command(after_help = "\
Examples:
  aspen mesh db memories rm 1")]
    Rm {
        /// Number of the memory
        id: u64,
    },
}

#[derive(Subcommand)]
pub(crate) enum ChainCommand {
    /// Append signed events to a log, which is created if it is missing
    #[command(after_help = "\
Examples:
  aspen mesh chain append audit \"opened the vault\"
  aspen --identity ann mesh chain append audit \"approved\"")]
    Append {
        /// Name of the log
        log: String,
        /// Events to sign with the key of --identity
        #[arg(required = true, allow_negative_numbers = true)]
        events: Vec<OsString>,
    },
    /// Print the signed events of a log with their authors
    #[command(after_help = "\
Examples:
  aspen mesh chain show audit
  aspen --json mesh chain show audit | jq .event")]
    Show {
        /// Name of the log
        log: String,
    },
    /// Check all signatures and the order of events; exits with 1 if something is wrong
    #[command(after_help = "\
Examples:
  aspen mesh chain verify audit")]
    Verify {
        /// Name of the log
        log: String,
    },
}
