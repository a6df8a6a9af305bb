//! The CLI commands for secrets, encryption keys and certificates.

mod pki;
mod policy;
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
            secret::run,
        )
        .section(Section::Data),
        Entry::arguments(
            "secret run",
            "Run a command with secrets as environment variables",
            run::run,
        ),
        Entry::subcommands(
            "secret transit",
            "Encrypt and sign with keys that stay in the cluster",
            transit::run,
        ),
        Entry::subcommands(
            "secret policy",
            "Edit the policies that give rights to secrets",
            policy::run,
        ),
        Entry::subcommands("secret pki", "Issue and revoke certificates", pki::run),
    ]
}
