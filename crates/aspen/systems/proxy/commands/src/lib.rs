//! The CLI commands that forward TCP connections.

mod proxy;

use aspen_command::Entry;

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![Entry::subcommands("service proxy", "Forward TCP connections through a node", proxy::run)]
}
