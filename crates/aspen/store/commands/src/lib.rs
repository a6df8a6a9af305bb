//! The CLI commands for keys, leases, quotas and the members of the cluster.

mod cluster;
pub mod kv;
mod lease;
mod quota;
mod settings;

use aspen_command::{Entry, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::arguments("kv", "Read and write keys", kv::run).section(Section::Data),
        Entry::subcommands(
            "kv lease",
            "Create and renew leases. Keys can expire with a lease",
            async |session, command| lease::run(session.client()?, command).await,
        ),
        Entry::subcommands("cluster", "Inspect and change the cluster", cluster::run)
            .section(Section::Operation),
        Entry::subcommands(
            "cluster settings",
            "List and change the settings that all members share",
            async |session, command| settings::run(session.client()?, command).await,
        ),
        Entry::subcommands(
            "quota",
            "Show what each team stores, and its limit",
            async |session, command| quota::run(session.client()?, command).await,
        )
        .section(Section::Operation),
        Entry::arguments(
            "support-bundle",
            "Collect the health, settings, metrics and logs of all members in one archive",
            cluster::support_bundle::run,
        )
        .section(Section::Operation),
    ]
}
