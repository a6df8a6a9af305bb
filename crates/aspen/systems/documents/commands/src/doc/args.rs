//! The arguments of the `aspen doc` command.

use std::path::PathBuf;

use aspen_command::dates::parse_date;
use aspen_documents::{ChangeId, DocumentId};
use clap::Subcommand;

/// A value of `--at`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum At {
    Change(ChangeId),
    /// Unix milliseconds.
    Time(u64),
}

fn parse_at(text: &str) -> Result<At, String> {
    text.parse().map(At::Change).or_else(|_| {
        parse_date(text).map(At::Time).map_err(|why| format!("{why}, or a change of `doc history`"))
    })
}

#[derive(Debug, Subcommand)]
pub(crate) enum DocCommand {
    /// Create a document, and print its URL for automerge-repo.
    #[command(after_help = "\
Examples:
  aspen doc create notes
  aspen doc create team/plan '{\"tasks\": []}'")]
    Create {
        /// The document's name.
        name: String,
        /// Its content: a JSON object, or - for stdin.
        #[arg(default_value = "{}")]
        content: String,
    },
    /// Print a document or one of its values as JSON. A text is printed as it is.
    #[command(after_help = "Examples:\n  aspen doc get notes\n  aspen doc get notes tasks.0.title")]
    Get {
        /// The document's name or URL.
        name: String,
        /// A path such as tasks.0.title, or a JSON Pointer such as /tasks/0/title.
        path: Option<String>,
        /// Read an earlier version: a time such as "2h ago", or a change of `doc history`. Repeat it for
        /// concurrent changes.
        #[arg(long, value_name = "TIME|CHANGE", value_parser = parse_at)]
        at: Vec<At>,
    },
    /// Set a value. Missing parents are created.
    #[command(after_help = "\
Examples:
  aspen doc set notes title Plan
  aspen doc set notes tasks.- '{\"title\": \"Ship\"}' -m 'add a task'
  aspen doc set notes zip 10115 --text")]
    Set {
        /// The document's name or URL.
        name: String,
        /// A path such as tasks.0.title, or a JSON Pointer. The step - appends to a list.
        path: String,
        /// JSON, a text, or - for stdin.
        #[arg(allow_negative_numbers = true)]
        value: String,
        /// Store the value as a text, even if it looks like JSON.
        #[arg(long)]
        text: bool,
        /// A message for the history.
        #[arg(long, short)]
        message: Option<String>,
    },
    /// Remove a value. The history keeps it.
    #[command(after_help = "Example:\n  aspen doc unset notes tasks.0")]
    Unset {
        /// The document's name or URL.
        name: String,
        /// A path such as tasks.0, or a JSON Pointer.
        path: String,
        /// A message for the history.
        #[arg(long, short)]
        message: Option<String>,
    },
    /// List the documents that you may read.
    #[command(after_help = "Example:\n  aspen doc ls team/")]
    Ls {
        /// Only names with this prefix.
        prefix: Option<String>,
    },
    /// Show a document's URL, size and version, and why an editor's changes were last refused.
    #[command(after_help = "Example:\n  aspen doc show notes")]
    Show {
        /// The document's name or URL.
        name: String,
    },
    /// List the changes of a document, the newest first.
    #[command(after_help = "Example:\n  aspen doc history notes")]
    History {
        /// The document's name or URL.
        name: String,
        /// The number of changes.
        #[arg(long, default_value = "100")]
        limit: std::num::NonZeroUsize,
    },
    /// Bring back an earlier version, as a new change. Open editors receive it, and the history stays.
    #[command(after_help = "\
Examples:
  aspen doc restore team/plan --at \"yesterday 14:00\"
  aspen doc restore team/plan --at \"2h ago\"")]
    Restore {
        /// The document's name or URL.
        name: String,
        /// The version that the cluster had at a time, such as "2h ago", "yesterday 14:00" or
        /// 2027-03-01T14:00:00Z. Or a change of `doc history`; repeat it for concurrent changes.
        #[arg(long, required = true, value_name = "TIME|CHANGE", value_parser = parse_at)]
        at: Vec<At>,
    },
    /// Drop the history of a document, and print its new URL. Editors must open the new URL.
    #[command(after_help = "Example:\n  aspen doc compact team/plan")]
    Compact {
        /// The document's name or URL.
        name: String,
        /// Keep an earlier version in place of the newest, as in `doc restore`.
        #[arg(long, value_name = "TIME|CHANGE", value_parser = parse_at)]
        at: Vec<At>,
        /// Do not ask.
        #[arg(long, short)]
        yes: bool,
    },
    /// Print a value as one line of JSON, now and whenever it changes. An absent value is null.
    #[command(after_help = "Example:\n  aspen doc watch notes title")]
    Watch {
        /// The document's name or URL.
        name: String,
        /// A path such as tasks.0.title, or a JSON Pointer.
        path: Option<String>,
    },
    /// Create a document with the content and the history of another one, and with a new URL.
    #[command(after_help = "Example:\n  aspen doc fork notes draft")]
    Fork {
        /// The document to copy.
        source: String,
        /// The name of the copy.
        name: String,
    },
    /// Add all changes of another document to a document.
    #[command(after_help = "Example:\n  aspen doc merge notes --from draft")]
    Merge {
        /// The document that gets the changes.
        name: String,
        /// The other document, which stays as it is.
        #[arg(long, value_name = "NAME")]
        from: String,
    },
    /// Write a document with its history to a new Automerge file.
    #[command(after_help = "Example:\n  aspen doc export notes notes.automerge")]
    Export {
        /// The document's name or URL.
        name: String,
        /// The file, or - for stdout.
        file: PathBuf,
    },
    /// Merge an Automerge file into a document. A missing document is created.
    #[command(after_help = "Example:\n  aspen doc import notes notes.automerge")]
    Import {
        /// The document's name.
        name: String,
        /// The file, or - for stdin.
        file: PathBuf,
        /// The URL that the document had before, so that its editors find it again.
        #[arg(long)]
        url: Option<DocumentId>,
    },
    /// Remove a document with its history. Editors keep their copies, but cannot bring it back.
    #[command(after_help = "Example:\n  aspen doc rm notes")]
    Rm {
        /// The document's name or URL.
        name: String,
        /// Do not ask.
        #[arg(long, short)]
        yes: bool,
    },
}

impl DocCommand {
    /// The arguments that name a document which must exist. A URL can stand in their place.
    pub(super) fn existing_documents(&mut self) -> Vec<&mut String> {
        match self {
            Self::Create { .. } | Self::Ls { .. } | Self::Import { .. } => Vec::new(),
            Self::Merge { name, from } => vec![name, from],
            Self::Fork { source: name, .. }
            | Self::Get { name, .. }
            | Self::Set { name, .. }
            | Self::Unset { name, .. }
            | Self::Show { name }
            | Self::History { name, .. }
            | Self::Restore { name, .. }
            | Self::Compact { name, .. }
            | Self::Watch { name, .. }
            | Self::Export { name, .. }
            | Self::Rm { name, .. } => vec![name],
        }
    }
}
