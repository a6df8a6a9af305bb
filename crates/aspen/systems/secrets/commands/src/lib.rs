//! The commands for secrets, encryption keys and certificates.

mod pki;
pub mod run;
mod secret;
pub mod secrets_call;
mod transit;

use aspen_command::{Entry, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::subcommands(
            "secret",
            "Store passwords, encrypt data, and issue certificates",
            async |session, command| {
                let cluster = session.cluster()?;
                secret::run(&cluster.client, &cluster.source, command).await
            },
        )
        .section(Section::Data),
        Entry::arguments(
            "secret run",
            "Run a command with secrets as environment variables",
            async |session, command| {
                let cluster = session.cluster()?;
                run::run(&cluster.client, &cluster.source, command).await
            },
        ),
        Entry::subcommands(
            "secret transit",
            "Encrypt and sign with keys that stay in the cluster",
            async |session, command| {
                let cluster = session.cluster()?;
                transit::run(&cluster.client, &cluster.source, command).await
            },
        ),
        Entry::subcommands(
            "secret pki",
            "Issue and revoke certificates",
            async |session, command| {
                let cluster = session.cluster()?;
                pki::run(&cluster.client, &cluster.source, command).await
            },
        ),
    ]
}
