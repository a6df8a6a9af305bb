//! The CLI commands for plugins and their trusted authors.

mod plugin;
mod plugin_keys;

use aspen_command::{Entry, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::subcommands(
            "plugin",
            "Install and call programs that extend the cluster",
            plugin::run,
        )
        .section(Section::Work),
        Entry::subcommands(
            "plugin key",
            "Choose whose plugins the cluster trusts",
            async |session, command| plugin_keys::run(session.client()?, command).await,
        ),
    ]
}
