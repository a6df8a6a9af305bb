//! The CLI commands for hooks.

mod hook;

use aspen_command::{Entry, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::subcommands(
            "hook",
            "Start a webhook, a job or a plugin when keys, jobs, blobs or logs change",
            async |session, command| hook::run(session.client()?, command).await,
        )
        .section(Section::Work),
    ]
}
