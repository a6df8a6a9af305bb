//! The CLI commands for backups of a cluster or a mesh.

mod backup;

use aspen_command::{Entry, Scope, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::subcommands("backup", "Back up all data, and bring it back", backup::run)
            .section(Section::Operation)
            .scope(Scope::Both),
    ]
}
