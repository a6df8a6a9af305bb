//! The CLI commands for the access keys of the S3 API.

mod s3;

use aspen_command::{Entry, Section};

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::subcommands(
            "s3",
            "Manage access keys for programs that speak S3",
            async |session, command| s3::run(session.client()?, command).await,
        )
        .section(Section::Data),
    ]
}
