//! The `aspen token revoke-key` command: lists the credentials that depend on a key, asks for confirmation, and
//! revokes the key.

use aspen_api::cluster::{EndedCredentials, GetTime, KeyRevocation, RevokeTokenKey};
use aspen_client::Client;
use aspen_command::dates::parse_date;
use aspen_command::members::{find, known_members};
use aspen_command::{Columns, Failure, Outcome, Text, columns};
use clap::Args;
use net_commands::input::confirm;
use net_commands::say;
use net_types::EntityId;
use serde_json::{Value, json};

/// An administrator's token can do more than create credentials.
const AFTER_A_THEFT: &str = "\
if the key was stolen: the thief could read all secrets and S3 keys, issue certificates, and change data, policies \
and roles. A revocation does not undo that. Also remove what you do not know from `admin operator ls`, `admin status`, \
`daemon ls`, `job ls`, `job schedule ls`, `hook ls`, `plugin ls` and `plugin key ls`: see docs/cluster.md";

#[derive(Debug, Args)]
#[group(skip)]
pub(crate) struct Arguments {
    /// The key, as `token keys` prints it.
    key: EntityId,
    /// Keep the logins, credentials and members that the cluster has recorded before this time, such as
    /// "yesterday 14:00", or `now`. Choose a time at which the key was still safe. [default: keep none]
    #[arg(long, value_name = "TIME", value_parser = parse_safe_time)]
    keep_before: Option<SafeTime>,
    /// Keep nodes that the key's tokens have added, by machine, number or key. Name only the nodes that you
    /// know.
    #[arg(long, value_name = "NODE", value_delimiter = ',')]
    keep_member: Vec<String>,
    /// Expunge the members that the key's tokens have added and that are not kept, in the same step.
    #[arg(long)]
    expunge_others: bool,
    /// Expunge them also during a freeze, and accept a loss of data or of the majority. Lists the loss first.
    #[arg(long, requires = "expunge_others")]
    force: bool,
    /// Only show what would end.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
}

#[derive(Clone, Copy, Debug)]
enum SafeTime {
    /// By the cluster's clock.
    Now,
    /// Unix milliseconds.
    At(u64),
}

fn parse_safe_time(text: &str) -> Result<SafeTime, String> {
    if text == "now" { Ok(SafeTime::Now) } else { parse_date(text).map(SafeTime::At) }
}

pub(super) async fn run(client: &Client, arguments: Arguments) -> Result<Outcome, Failure> {
    let Arguments { key, keep_before, keep_member, expunge_others, force, dry_run, yes } =
        arguments;
    let keep_before_ms = match keep_before {
        None => 0,
        Some(SafeTime::At(ms)) => ms,
        Some(SafeTime::Now) => client.send(GetTime {}).await?.wall_ms,
    };
    let mut request = RevokeTokenKey {
        key,
        keep_before_ms,
        keep_members: Vec::new(),
        keep_keys: Vec::new(),
        should_expunge: expunge_others,
        is_dry_run: dry_run,
        accepts_loss: force,
    };
    for node in keep_member {
        match node.parse() {
            Ok(key) => request.keep_keys.push(key),
            Err(_) => request.keep_members.push(find(&known_members(client).await?, &node)?),
        }
    }
    if force {
        list_loss(client, &request).await?;
    }
    if !yes && !dry_run {
        let ended =
            client.send(RevokeTokenKey { is_dry_run: true, ..request.clone() }).await?.ended;
        confirm(&if ended.is_empty() {
            "End all tokens that were created with this key's file?".to_owned()
        } else {
            format!(
                "{}\nTo keep what was created while the key was safe, pass --keep-before TIME. Rows without \
                 a time cannot be kept.\nEnd these credentials, and all tokens from this key's file?",
                with_ended(json!({}), &ended).section()
            )
        })?;
    }
    let KeyRevocation { ended, keep_before_ms: kept_ms } = client.send(request).await?;
    let json = json!({
        "status": "success",
        "key": key.to_string(),
        "is_dry_run": dry_run,
        "keep_before_ms": kept_ms,
    });
    let mut outcome = with_ended(json, &ended);
    if kept_ms < keep_before_ms {
        outcome = outcome
            .with_note("the key was revoked already; a later --keep-before brings nothing back");
    }
    Ok(outcome.and_note(if dry_run {
        "nothing was changed. All tokens that were created with the key's file would end too"
    } else {
        AFTER_A_THEFT
    }))
}

/// Says why the cluster would refuse a request without `--force`.
async fn list_loss(client: &Client, request: &RevokeTokenKey) -> Result<(), Failure> {
    let trial = RevokeTokenKey { is_dry_run: true, ..request.clone() };
    if let Err(refusal) = client.send(RevokeTokenKey { accepts_loss: false, ..trial.clone() }).await
    {
        // Force does not help against other refusals.
        client.send(trial).await?;
        say(&format!("warning: {}", refusal.message.trim_start_matches("not changed: ")));
    }
    Ok(())
}

fn described(kind: &EndedCredentials) -> Value {
    let named = kind.named.iter().map(|one| json!({ "name": one.name, "since_ms": one.since_ms }));
    json!({ "kind": kind.kind, "count": kind.count, "named": named.collect::<Vec<_>>() })
}

/// A document with the credentials that end, and a table of them.
pub(crate) fn with_ended(json: Value, ended: &[EndedCredentials]) -> Outcome {
    const ROW: Columns<(String, Option<u64>, String)> =
        columns!(|(kind, since_ms, name)| { ends: kind, since_ms: since_ms, name: name });
    let mut rows = Vec::new();
    for EndedCredentials { kind, count, named } in ended {
        rows.extend(named.iter().map(|one| (kind.clone(), one.since_ms, one.name.clone())));
        if let more @ 1.. = count.saturating_sub(named.len() as u64) {
            rows.push((kind.clone(), None, format!("and {more} more")));
        }
    }
    let table = Outcome::list(&ROW, rows, "").section();
    let text = if table.is_empty() { Text::Nothing } else { Text::Lines(table) };
    Outcome { text, ..Outcome::new(json, "") }
        .with("ended", Vec::from_iter(ended.iter().map(described)))
}
