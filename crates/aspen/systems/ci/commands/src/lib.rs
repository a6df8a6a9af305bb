//! The CLI commands for pipelines.

mod ci;

use aspen_command::{Entry, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::arguments("ci", "Follow, start and stop the pipelines of a repository", ci::run)
            .section(Section::Code),
    ]
}
