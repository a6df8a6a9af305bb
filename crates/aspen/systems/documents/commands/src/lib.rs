//! The CLI commands for documents.

mod doc;

use aspen_command::{Entry, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::subcommands(
            "doc",
            "Edit JSON documents together, also offline (Automerge)",
            doc::run,
        )
        .section(Section::Data),
    ]
}
