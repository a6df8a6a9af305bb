//! The `aspen quota` command: each team's storage usage and limit.

use aspen_api::cluster::GetMembers;
use aspen_api::cluster::QuotaUsage;
use aspen_client::Client;
use aspen_command::{Columns, Failure, Outcome, columns};
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum QuotaCommand {
    /// List the stored bytes of each team, and its limit. Only administrators see other teams.
    #[command(after_help = "\
Fails if some usage is unknown, for example because a member does not answer.

Examples:
  aspen quota ls
  aspen quota ls shop")]
    Ls {
        /// Only this team.
        team: Option<String>,
    },
}

pub(super) async fn run(
    client: &Client,
    QuotaCommand::Ls { team }: QuotaCommand,
) -> Result<Outcome, Failure> {
    let report = client.quotas().await?;
    let members = client.send(GetMembers { asker: None }).await?;
    let columns: Columns<QuotaUsage> = columns!(|it| {
        resource: it.resource,
        member: it.node_id.map(|id| members.name(id)),
        team: it.team.as_deref().unwrap_or("(administrators)"),
        used_bytes: it.used_bytes,
        limit_bytes: it.limit_bytes,
    });
    let rows = report.rows.iter().filter(|row| team.is_none() || row.team == team);
    let unknown = report.gaps.iter().map(|gap| {
        let member = gap.node_id.map(|id| format!(" on {}", members.name(id))).unwrap_or_default();
        format!("the usage of {}{member} is unknown: {}", gap.resource, gap.reason)
    });
    let unknown: Vec<String> = unknown.collect();
    let outcome = Outcome::list(&columns, rows, "no team stores data").with("unknown", &unknown);
    Ok(if unknown.is_empty() { outcome } else { outcome.with_note(unknown.join("\n")).negative() })
}
