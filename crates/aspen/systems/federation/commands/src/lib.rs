//! The CLI commands for federation.

mod federation;

use aspen_command::{Entry, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::subcommands(
            "federation",
            "Share keys, repositories and documents with other clusters, and follow theirs",
            federation::run,
        )
        .section(Section::Network),
    ]
}
