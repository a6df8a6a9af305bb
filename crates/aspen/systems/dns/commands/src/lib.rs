//! The CLI commands for DNS records and zones.

mod dns;

use aspen_command::{Entry, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::subcommands("dns", "Manage DNS records and zones", async |session, command| {
            dns::run(session.client()?, command).await
        })
        .section(Section::Network),
    ]
}
