//! The commands for pipelines.

mod ci;

use aspen_command::{Entry, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::arguments(
            "ci",
            "Follow, start and stop the pipelines of a repository",
            async |session, command: ci::CiArguments| match command.offline() {
                Some(outcome) => outcome,
                None => ci::run(aspen_forge_commands::forge::client(session)?, command).await,
            },
        )
        .section(Section::Code),
    ]
}
