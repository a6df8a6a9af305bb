//! The commands for documents.

mod doc;

use aspen_command::{Entry, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::subcommands(
            "doc",
            "Edit JSON documents together, also offline (Automerge)",
            async |session, command| doc::run(session.client()?, command).await,
        )
        .section(Section::Data),
    ]
}
