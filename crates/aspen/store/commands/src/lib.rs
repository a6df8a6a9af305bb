//! The commands for keys, leases, quotas and the members of the cluster.

mod cluster;
pub mod kv;
mod lease;
mod quota;

use aspen_command::{Entry, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::arguments("kv", "Read and write keys", async |session, command: kv::KvArguments| {
            kv::check(&command.command)?;
            if session.globals.json {
                session.client_with_dates().await?;
            }
            let cluster = session.cluster()?;
            kv::run(&cluster.client, &cluster.target.ticket, command).await
        })
        .section(Section::Data),
        Entry::subcommands(
            "kv lease",
            "Create and renew leases. Keys can expire with a lease",
            async |session, command| lease::run(session.client()?, command).await,
        ),
        Entry::arguments(
            "cluster",
            "Inspect and change the cluster",
            async |session, command: cluster::ClusterArguments| {
                cluster::check(&command.command)?;
                cluster::run(session.client()?, command).await
            },
        )
        .section(Section::Operation),
        Entry::subcommands(
            "quota",
            "Show what each team stores, and its limit",
            async |session, command| quota::run(session.client()?, command).await,
        )
        .section(Section::Operation),
    ]
}
