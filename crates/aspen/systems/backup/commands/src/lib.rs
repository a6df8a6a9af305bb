//! The CLI commands for backups of a cluster or a mesh.

mod backup;
mod restore;

use aspen_command::{Entry, Scope, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::subcommands("backup", "Back up all data, and check the backups", backup::run)
            .section(Section::Operation)
            .scope(Scope::Both),
        Entry::arguments(
            "restore",
            "Undo a mistake: bring single things back from a backup",
            restore::run,
        )
        .examples(restore::EXAMPLES)
        .section(Section::Operation)
        .scope(Scope::Both),
    ]
}
