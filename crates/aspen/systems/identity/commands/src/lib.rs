//! The CLI commands for logins, contexts, people and tokens.

mod app_user;
mod can_i;
pub mod context;
mod login;
mod protect;
mod role;
mod sign_on;
mod sso;
mod token;
mod user;

use aspen_command::{Entry, Scope, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::arguments(
            "login",
            "Log in to a cluster, and set up git",
            async |session, command| login::login(session, command).await,
        )
        .section(Section::Access),
        Entry::arguments(
            "logout",
            "Remove the login of the current context from this machine",
            async |session, command| context::log_out(session, &command).await,
        )
        .section(Section::Access),
        Entry::subcommands(
            "context",
            "List your clusters and meshes, and choose the current one",
            async |session, command| context::run(session, command),
        )
        .section(Section::Access)
        .scope(Scope::Both),
        Entry::subcommands("user", "Manage people and their roles", async |session, command| {
            user::run(session.client()?, command).await
        })
        .section(Section::Access),
        Entry::arguments(
            "user whoami",
            "Show your name and your rights",
            async |session, (): ()| login::whoami(session.cluster()?).await,
        )
        .examples("Examples:\n  aspen user whoami\n  aspen --token billing.token user whoami"),
        Entry::subcommands(
            "role",
            "Define what groups of people may do",
            async |session, command| role::run(session.client()?, command).await,
        )
        .section(Section::Access),
        Entry::subcommands(
            "sso",
            "Let people log in with your identity provider",
            async |session, command| sso::run(session.client()?, command).await,
        )
        .section(Section::Access),
        Entry::arguments("can-i", "Tell whether a command is allowed, and why", can_i::run)
            .section(Section::Access),
        Entry::arguments("kv protect", "Close the keys of a program to roles", protect::protect),
        Entry::arguments("kv unprotect", "Open protected keys to roles again", protect::unprotect),
        Entry::subcommands(
            "token",
            "Create, list, renew and revoke the access tokens of programs",
            async |session, command: token::TokenCommand| match command.offline() {
                Some(outcome) => outcome,
                None => token::run(session.client()?, command).await,
            },
        )
        .section(Section::Access),
        Entry::subcommands(
            "token user",
            "Let the users of your application in",
            async |session, command| app_user::run(session.client()?, command).await,
        ),
    ]
}
