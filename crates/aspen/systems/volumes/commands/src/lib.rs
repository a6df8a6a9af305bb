//! The CLI commands for volumes. `aspen mount` is in the crate `aspen-fuse`.

mod volume;

use aspen_command::{Entry, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::subcommands("volume", "Create file systems that many machines mount", volume::run)
            .section(Section::Data),
    ]
}
