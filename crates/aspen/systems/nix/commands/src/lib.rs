//! The CLI commands for Nix caches and builds.

mod nix;

use aspen_command::{Entry, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::subcommands("nix", "Host binary caches for Nix, and build on workers", nix::run)
            .section(Section::Code),
    ]
}
