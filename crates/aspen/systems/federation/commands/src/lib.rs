//! The commands for federation.

mod federation;

use aspen_command::{Entry, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::arguments(
            "federation",
            "Share keys, repositories and documents with other clusters, and follow theirs",
            async |session, command| federation::run(session.client()?, command).await,
        )
        .section(Section::Network),
    ]
}
