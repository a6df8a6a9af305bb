//! The CLI commands for repositories, patches and issues.

pub mod forge;
mod issue;
mod patch;
pub mod repo;

use aspen_command::{Credentials, Entry, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::subcommands(
            "repo",
            "Host git repositories, with patches and issues",
            async |session, command: repo::RepoCommand| {
                let own = Credentials {
                    ticket: command.ticket(),
                    token: command.piped_token()?,
                    uses_saved_token: command.uses_saved_token(),
                };
                let cluster = session.cluster_with(own)?;
                repo::run(&cluster.client, &cluster.target.ticket, &cluster.source, command).await
            },
        )
        .section(Section::Code),
        Entry::arguments(
            "repo patch",
            "Review and merge the branches of a repository (pull requests)",
            async |session, command| patch::run(forge::client(session)?, command).await,
        ),
        Entry::arguments(
            "repo issue",
            "Track the bugs and tasks of a repository",
            async |session, command| issue::run(forge::client(session)?, command).await,
        ),
    ]
}
