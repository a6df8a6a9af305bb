//! The `aspen kv lease` command: leases and their keys. Defines the arguments, and the request that each
//! subcommand sends.

use aspen_api::LeaseId;
use aspen_api::lease::{
    LeaseGrant, LeaseInfo, LeaseKeepalive, LeaseList, LeaseRevoke, LeaseTimeToLive,
    LeaseTimeToLiveResult,
};
use aspen_client::Client;
use aspen_command::values::{json_value, shown_value};
use aspen_command::{Columns, Failure, Outcome, columns};
use clap::Subcommand;
use net_commands::input::parse_seconds;
use serde_json::json;

const LEASE: Columns<LeaseInfo> = columns!(|it| {
    lease_id: it.lease_id.0,
    remaining_ms: it.remaining_ms,
    granted_ttl_seconds: it.granted_ttl_seconds,
    key_count: it.key_count,
});

#[derive(Debug, Subcommand)]
pub(crate) enum LeaseCommand {
    /// Create a lease. Keys that use it are deleted when it ends.
    #[command(
        alias = "create",
        after_help = "\
Examples:
  aspen kv lease grant 1m           a generated id
  aspen kv lease grant 1m --id 7"
    )]
    Grant {
        /// The lease ends after this time without a keepalive.
        #[arg(value_name = "TIME", value_parser = parse_seconds)]
        ttl: u64,
        /// The lease's id [default: chosen by the cluster]
        #[arg(long)]
        id: Option<LeaseId>,
    },
    /// End a lease and delete its keys.
    #[command(
        alias = "rm",
        after_help = "\
Examples:
  aspen kv lease revoke 7 --dry-run    the keys that would be deleted
  aspen kv lease revoke 7"
    )]
    Revoke {
        /// The lease.
        id: LeaseId,
        /// Show the keys that would be deleted, and delete nothing.
        #[arg(long)]
        dry_run: bool,
        /// Do not ask, although the lease has several keys.
        #[arg(long, short)]
        yes: bool,
    },
    /// Renew a lease.
    #[command(after_help = "Example:\n  aspen kv lease keepalive 7")]
    Keepalive {
        /// The lease.
        id: LeaseId,
    },
    /// Show the remaining time of a lease.
    #[command(alias = "ttl", after_help = "Example:\n  aspen kv lease show 7 --keys")]
    Show {
        /// The lease.
        id: LeaseId,
        /// List its keys too.
        #[arg(long)]
        keys: bool,
    },
    /// List leases.
    #[command(after_help = "Example:\n  aspen --json kv lease ls")]
    Ls,
}

pub(crate) async fn run(client: &Client, command: LeaseCommand) -> Result<Outcome, Failure> {
    match command {
        LeaseCommand::Grant { ttl: ttl_seconds, id } => {
            let result = client.send(LeaseGrant { lease_id: id, ttl_seconds }).await?;
            let lease = result.lease_id.0;
            let ttl_seconds = result.ttl_seconds;
            let json =
                json!({ "status": "success", "lease_id": lease, "ttl_seconds": ttl_seconds });
            Ok(Outcome::new(json, lease.to_string()))
        }
        LeaseCommand::Revoke { id, dry_run: true, .. } => {
            let request = LeaseTimeToLive { lease_id: id, should_include_keys: true };
            let outcome =
                time_to_live(&client.send(request).await?, true).with("status", "dry_run");
            Ok(outcome.with_note("nothing was deleted; these keys would be deleted with the lease"))
        }
        LeaseCommand::Revoke { id, dry_run: false, yes } => {
            if !yes {
                let lease = client
                    .send(LeaseTimeToLive { lease_id: id, should_include_keys: true })
                    .await?;
                if lease.keys.len() > 1 {
                    net_commands::input::confirm(&format!(
                        "Revoke the lease {}, and delete its keys?",
                        id.0
                    ))?;
                }
            }
            let keys = client.send(LeaseRevoke { lease_id: id }).await?.keys_deleted;
            let json = json!({ "status": "success", "lease_id": id.0, "keys_deleted": keys });
            Ok(Outcome::new(json, format!("{keys} keys deleted")))
        }
        LeaseCommand::Keepalive { id } => {
            let ttl = client.send(LeaseKeepalive { lease_id: id }).await?.ttl_seconds;
            let json = json!({ "status": "success", "lease_id": id.0, "ttl_seconds": ttl });
            Ok(Outcome::new(json, format!("lives for {ttl} s")))
        }
        LeaseCommand::Show { id, keys } => {
            let request = LeaseTimeToLive { lease_id: id, should_include_keys: keys };
            Ok(time_to_live(&client.send(request).await?, keys))
        }
        LeaseCommand::Ls => Ok(Outcome::list(&LEASE, all_leases(client).await?, "no leases")),
    }
}

async fn all_leases(client: &Client) -> Result<Vec<LeaseInfo>, Failure> {
    let mut leases: Vec<LeaseInfo> = Vec::new();
    loop {
        let after = leases.last().map(|lease| lease.lease_id);
        let page = client.send(LeaseList { after, limit: None }).await?;
        let is_last = !page.is_truncated || page.leases.is_empty();
        leases.extend(page.leases);
        if is_last {
            return Ok(leases);
        }
    }
}

fn time_to_live(result: &LeaseTimeToLiveResult, should_list: bool) -> Outcome {
    let &LeaseTimeToLiveResult { lease_id, granted_ttl_seconds, remaining_ms, key_count, .. } =
        result;
    let outcome = Outcome::record(
        &LEASE,
        &LeaseInfo { lease_id, granted_ttl_seconds, remaining_ms, key_count },
    );
    if !should_list {
        return outcome;
    }
    let keys = || result.keys.iter().map(|key| key.as_bytes());
    let first =
        format!("{} of {granted_ttl_seconds} s remain, {key_count} keys", remaining_ms / 1_000);
    let lines: Vec<_> = std::iter::once(first).chain(keys().map(shown_value)).collect();
    let outcome =
        outcome.with("keys", Vec::from_iter(keys().map(json_value))).with_text(lines.join("\n"));
    match key_count.saturating_sub(result.keys.len() as u64) {
        0 => outcome,
        hidden => outcome.with_note(format!("{hidden} more keys are not listed")),
    }
}

#[cfg(test)]
mod tests {
    use aspen_command::Text;

    use super::*;

    #[test]
    fn keys_are_listed_only_if_asked_for() {
        let mut result = LeaseTimeToLiveResult {
            lease_id: LeaseId(7),
            granted_ttl_seconds: 60,
            remaining_ms: 59_500,
            key_count: 2,
            keys: vec![],
        };
        let outcome = time_to_live(&result, false);
        assert_eq!(
            (&outcome.json["remaining_ms"], &outcome.json["key_count"]),
            (&json!(59_500), &json!(2))
        );
        assert_eq!((outcome.json.get("keys"), outcome.note), (None, None));
        result.keys = vec!["a".parse().unwrap()];
        let outcome = time_to_live(&result, true);
        assert_eq!(outcome.json["keys"], json!(["a"]));
        assert_eq!(outcome.text, Text::Lines("59 of 60 s remain, 2 keys\na".into()));
        assert_eq!(outcome.note.as_deref(), Some("1 more keys are not listed"));
    }

    #[test]
    fn no_lease_is_an_empty_list() {
        let outcome = Outcome::list(&LEASE, Vec::<LeaseInfo>::new(), "no leases");
        assert_eq!(outcome.json, json!({ "count": 0, "items": [] }));
    }
}
