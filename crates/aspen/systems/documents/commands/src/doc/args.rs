//! The arguments of the `aspen doc` command.

use std::path::PathBuf;

use aspen_documents::{ChangeId, DocumentId};
use clap::Subcommand;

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
        /// The document's name.
        name: String,
        /// A path such as tasks.0.title, or a JSON Pointer such as /tasks/0/title.
        path: Option<String>,
        /// Read the version after this change of `doc history`. Repeat it for concurrent changes.
        #[arg(long, value_name = "CHANGE")]
        at: Vec<ChangeId>,
    },
    /// Set a value. Missing parents are created.
    #[command(after_help = "\
Examples:
  aspen doc set notes title Plan
  aspen doc set notes tasks.- '{\"title\": \"Ship\"}' -m 'add a task'
  aspen doc set notes zip 10115 --text")]
    Set {
        /// The document's name.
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
        /// The document's name.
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
    /// Show a document's URL, size and version.
    #[command(after_help = "Example:\n  aspen doc show notes")]
    Show {
        /// The document's name.
        name: String,
    },
    /// List the changes of a document, the newest first.
    #[command(after_help = "Example:\n  aspen doc history notes")]
    History {
        /// The document's name.
        name: String,
        /// The number of changes.
        #[arg(long, default_value = "100")]
        limit: std::num::NonZeroUsize,
    },
    /// Print a value as one line of JSON, now and whenever it changes. An absent value is null.
    #[command(after_help = "Example:\n  aspen doc watch notes title")]
    Watch {
        /// The document's name.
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
        /// The document's name.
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
        /// The document's name.
        name: String,
        /// Do not ask.
        #[arg(long, short)]
        yes: bool,
    },
}
