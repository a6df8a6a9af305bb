//! `cluster remove --stolen` and `cluster rotate-keys --all`: replace each key that a member's disk has.
//!
//! Invariants: the stolen node is out before any new key exists; the commands can be repeated after any step.

use std::path::{Path, PathBuf};
use std::time::Duration;

use aspen_api::cluster::{
    ExpungeNode, GetClusterTicket, GetTime, ListTokenKeys, MembersResult, Ping, RevokeTokenKey,
    TokenKey, TransferLeader,
};
use aspen_api::{ClusterIdentity, ClusterTicket};
use aspen_backup::{ClusterAccess, new_cluster_keys};
use aspen_client::Client;
use aspen_command::members::{explain, known_members, member};
use aspen_command::show::shown_time;
use aspen_command::{Exit, Failure, Outcome};
use aspen_secrets::SetClusterKeys;
use clap::Args;
use net_commands::Printer;
use net_commands::input::confirm;
use net_commands::recovery::{RecoveryKey, read_key};
use serde_json::json;

use super::change::LeaveOptions;
use super::one_node::ask;
use super::rotation;

/// Age up to which the credentials of a stolen key are listed for a review, in milliseconds.
pub(super) const REVIEW_MS: u64 = 7 * 86_400_000;
/// Looks whether a member has the new keys, and the time between them.
const LOOKS: (usize, Duration) = (100, Duration::from_millis(100));

const NEXT_STEPS: &str = "\
Logins that are not listed above stay valid. Now:
  1. Make a backup. Older ones have the old keys.
  2. Give HTTPS clients the new authority: aspen cluster authority > ca.pem
     Yesterday's file works for 88 more days, but it trusts the old key too.";
const AFTER_A_THEFT: &str = "\
  3. The thief can read all data up to the theft. Replace your own secrets, S3 access keys and secrets of
     webhooks, and first the credentials of the backup storage. See \"A stolen machine\" in docs/recovery.md.";

#[derive(Debug, Args)]
pub(crate) struct StolenOptions {
    /// Others have its disk: refuse the machine for good, and replace every key that it had. Needs the recovery
    /// key. It also works for a former member.
    #[arg(long)]
    pub(super) stolen: bool,
    /// When the machine was last safe, such as "yesterday 18:00". Credentials and members that its key has
    /// created since then end too [default: now]
    #[arg(long, value_name = "TIME", requires = "stolen", value_parser = aspen_command::dates::parse_date)]
    since: Option<u64>,
    /// A file with the recovery key [default: `ASPEN_RECOVERY_KEY`, or a question]
    #[arg(long, value_name = "FILE", requires = "stolen")]
    recovery_key_file: Option<PathBuf>,
}

async fn identity(client: &Client) -> Result<Option<ClusterIdentity>, Failure> {
    let text = client.send(GetClusterTicket {}).await?.ticket;
    Ok(text.expose().parse::<ClusterTicket>().ok().and_then(|ticket| ticket.identity))
}

/// Makes new keys, and changes nothing yet.
async fn next_keys(client: &Client, file: Option<&Path>) -> Result<SetClusterKeys, Failure> {
    let old = ClusterAccess::Client(client).backup_key().await?.ok_or_else(|| {
        let text = "this cluster has no recovery key. Create one: aspen cluster rotate-keys --new-recovery-key";
        Failure::new(Exit::NotFound, text)
    })?;
    let recovery = read_key(file)?;
    if recovery.backup_key(0).id() != old.id() {
        let text = "nothing was changed: this is not the recovery key of this cluster";
        return Err(Failure::new(Exit::Denied, text));
    }
    let generation = old.generation().checked_add(1).ok_or_else(|| {
        Failure::other("the recovery key has made all its 256 keys. Run: aspen cluster rotate-keys --new-recovery-key")
    })?;
    let last_ms = identity(client).await?.map_or(0, |it| it.epoch.keys_ms);
    let keys_ms = client.send(GetTime {}).await?.wall_ms.max(last_ms.saturating_add(1));
    Ok(SetClusterKeys {
        replaces_authority: true,
        ..new_cluster_keys(&recovery, keys_ms, generation)
    })
}

/// Stores keys, and gives the member time to put them into the login that this command saves.
async fn install(client: &Client, keys: SetClusterKeys) -> Result<(), Failure> {
    let keys_ms = keys.certificate.keys_ms;
    client.send(keys).await?;
    for _ in 0..LOOKS.0 {
        match identity(client).await {
            Ok(told) if told.as_ref().is_none_or(|it| it.epoch.keys_ms != keys_ms) => {}
            _ => break,
        }
        tokio::time::sleep(LOOKS.1).await;
    }
    Ok(())
}

async fn replace(client: &Client, keys: SetClusterKeys, printer: &Printer) -> Result<(), Failure> {
    let steps = async {
        // First, since the keys below are stored under these.
        let resealed = rotation::keys(client, false, printer).await?;
        resealed.note.iter().for_each(|note| printer.warn(note));
        printer.note("replaced the keys of the secrets");
        install(client, keys).await?;
        printer.note("replaced the cluster's key, the key of backups, and the TLS authority");
        rotation::replace_secret(client).await.map(|()| printer.note("replaced the mesh secret"))
    };
    steps.await.map_err(|failure| Failure {
        message: format!(
            "some keys are not replaced yet: {}. Repeat this command",
            failure.message
        ),
        ..failure
    })
}

/// `rotate-keys --all`.
pub(super) async fn rotate_all(
    client: &Client,
    file: Option<&Path>,
    printer: &Printer,
) -> Result<Outcome, Failure> {
    replace(client, next_keys(client, file).await?, printer).await?;
    Ok(Outcome::new(json!({ "status": "success" }), "all keys are new").with_note(NEXT_STEPS))
}

/// `rotate-keys --new-recovery-key`.
pub(super) async fn new_recovery_key(client: &Client, yes: bool) -> Result<Outcome, Failure> {
    let effects = "Backups need a new location, and older backups need the old key. Programs need new logins \
                   before the machines are replaced.";
    if !yes {
        confirm(&format!("{effects} Replace the recovery key?"))?;
    }
    let recovery = RecoveryKey::random();
    let keys = new_cluster_keys(&recovery, client.send(GetTime {}).await?.wall_ms, 0);
    install(client, SetClusterKeys { replaces_root: true, ..keys }).await?;
    let text = recovery.to_text();
    let note = format!("Keep this key in a safe place. It is not shown again. {effects}");
    Ok(Outcome::new(json!({ "recovery_key": &**text }), &**text).with_note(note))
}

/// The key of a member, or of a former one, and the earlier keys of machines with its name.
async fn find_key(
    client: &Client,
    told: &MembersResult,
    name: &str,
) -> Result<(TokenKey, Vec<TokenKey>), Failure> {
    let present = member(told, name).map(|it| it.addr.entity_id);
    // Members that share a machine's name are shown as NAME/NUMBER.
    let number = name.rsplit('/').next().unwrap_or(name);
    let is_meant = |it: &TokenKey| {
        present.as_ref().is_ok_and(|key| *key == it.key)
            || it.machine.as_deref() == Some(name)
            || it.is_member && told.name(it.node_id).split('/').next() == Some(name)
            || [it.node_id.to_string(), it.key.to_string()].iter().any(|text| text == number)
    };
    let mut pages = client.pages(ListTokenKeys { after: None });
    let mut found = Vec::new();
    while let Some(page) = pages.next().await {
        found.extend(page?.keys.into_iter().filter(is_meant));
    }
    // A successor often gets the name of the stolen machine.
    found.sort_by_key(|it| (it.is_member, it.added_ms));
    if found.iter().filter(|it| it.is_member).count() > 1
        || found.len() > 1 && ask(client, Some(name.to_owned()), Ping {}).await.is_ok()
    {
        let line = |it: &TokenKey| {
            let state = if it.is_member { "member" } else { "former member" };
            format!("\n  {name}/{}  {state}, added {}", it.node_id, shown_time(it.added_ms))
        };
        let lines: String = found.iter().map(line).collect();
        return Err(Failure::usage(format!(
            "nothing was changed: several machines have had this name. Name the stolen one:{lines}"
        )));
    }
    let unknown = || Failure::not_found(format!("{name} has no key; see `aspen token keys`"));
    Ok((found.pop().ok_or_else(|| present.err().unwrap_or_else(unknown))?, found))
}

/// Revokes a key. Without `since`, lists its recent credentials, which stay.
async fn revoke(
    client: &Client,
    request: RevokeTokenKey,
    lists_recent: bool,
    printer: &Printer,
) -> Result<(), Failure> {
    let list = async |request| {
        let ended = client.send::<RevokeTokenKey>(request).await?.ended;
        let lines = ended.iter().map(|it| {
            let names: Vec<_> = it.named.iter().map(|one| one.name.as_str()).collect();
            format!("\n  {} ({}): {}", it.kind, it.count, names.join(", "))
        });
        Ok::<String, Failure>(lines.collect())
    };
    let ended = list(request.clone()).await?;
    let ended = if ended.is_empty() { ended } else { format!(". These end with it:{ended}") };
    printer.note(&format!("revoked the key {:.12}{ended}", request.key.to_string()));
    let keep_before_ms = request.keep_before_ms.saturating_sub(REVIEW_MS);
    let review = RevokeTokenKey { keep_before_ms, is_dry_run: true, accepts_loss: true, ..request };
    if lists_recent {
        let recent = list(review).await.unwrap_or_else(|_| " see `aspen token ls`".to_owned());
        if !recent.is_empty() {
            printer.warn(&format!(
                "the credentials that its key has created in the last week stay valid. If one is not yours, \
                 repeat this command with --since:{recent}"
            ));
        }
    }
    Ok(())
}

/// `remove --stolen`.
pub(super) async fn remove(
    client: &Client,
    name: &str,
    (options, leave): (StolenOptions, LeaveOptions),
    changer: super::Changer<'_>,
    printer: &Printer,
) -> Result<Outcome, Failure> {
    let told = known_members(client).await?;
    let (TokenKey { key, node_id, is_member, .. }, earlier) = find_key(client, &told, name).await?;
    let keys = next_keys(client, options.recovery_key_file.as_deref()).await?;
    // A thief hands nothing over.
    if let Some(dry_run) = changer.prepare_loss(is_member.then_some(node_id), leave).await? {
        return Ok(dry_run);
    }
    if is_member {
        if told.state.nodes.iter().any(|it| it.node_id == node_id && it.is_leader) {
            // It fails if the leader is gone, and the others then elect one.
            let _ = client.send(TransferLeader { target: None }).await;
        }
        let sent = client.send(ExpungeNode { node_id, accepts_loss: true }).await;
        sent.map_err(|error| explain(&told, error.into()))?;
        printer.note(&format!("removed {name}"));
    }
    let request = RevokeTokenKey {
        key,
        keep_before_ms: options.since.unwrap_or(client.send(GetTime {}).await?.wall_ms),
        keep_members: Vec::new(),
        keep_keys: Vec::new(),
        should_expunge: true,
        is_dry_run: false,
        accepts_loss: false,
    };
    // A machine gets a new key when it joins again, and its disk may still have tokens of the old one.
    for old in earlier.iter().filter(|it| !it.is_revoked) {
        revoke(client, RevokeTokenKey { key: old.key, ..request.clone() }, false, printer).await?;
    }
    revoke(client, request, options.since.is_none(), printer).await?;
    replace(client, keys, printer).await?;
    super::agents::warn_of_recent(client, options.since, printer).await?;
    let json = json!({ "status": "success", "node_id": node_id.0, "key": key.to_string() });
    let text = format!("{name} is refused for good, and the cluster's keys are new");
    Ok(Outcome::new(json, text).with_note(format!("{NEXT_STEPS}\n  {AFTER_A_THEFT}")))
}
