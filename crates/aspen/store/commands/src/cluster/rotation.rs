//! The `aspen cluster` subcommands that rotate the mesh secret and the keys that seal secrets.

use std::time::Duration;

use aspen_api::cluster::GetClusterTicket;
use aspen_api::{ClusterTicket, MemberId};
use aspen_backup::ClusterAccess;
use aspen_client::Client;
use aspen_command::members::{agents, known_members};
use aspen_command::{Exit, Failure, Outcome};
use aspen_mesh_secret::{ChangeMeshSecret, EndOldMeshSecret, GetMeshSecret, MeshSecretState};
use aspen_secrets::{ResealRows, RotateKeys, RotatedKeys};
use net_commands::Printer;
use serde_json::json;

/// Time for members to take over the new secret, and how often they are asked.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
const INTERVAL: Duration = Duration::from_millis(200);
/// Time for this machine's ticket file to follow.
const TICKET_TIMEOUT: Duration = Duration::from_secs(4);

/// The servers that do not use the present secret. An agent that misses it gets it later, as a guest.
async fn lacking(
    client: &Client,
    state: &MeshSecretState,
) -> Result<Vec<(MemberId, String)>, Failure> {
    let told = known_members(client).await?;
    let ids = told.state.nodes.iter().map(|node| node.node_id);
    Ok(ids.filter(|id| !state.members.contains(id)).map(|id| (id, told.name(id))).collect())
}

fn named(members: &[(MemberId, String)]) -> String {
    let names: Vec<_> = members.iter().map(|(_, name)| name.as_str()).collect();
    names.join(", ")
}

/// Creates a new secret, and waits until all members have it.
pub(super) async fn begin(client: &Client) -> Result<Outcome, Failure> {
    let mut own = client.node().watch_secrets();
    let ticket = client.send(GetClusterTicket {}).await.ok();
    let ticket = ticket.and_then(|it| it.ticket.expose().parse::<ClusterTicket>().ok());
    let is_guest = ticket.is_some_and(|ticket| ticket.is_guest());
    let mut state = client.send(ChangeMeshSecret {}).await?;
    let mut missing = lacking(client, &state).await?;
    let end = tokio::time::Instant::now() + WAIT_TIMEOUT;
    // Agents that are up would lose their sessions with the old secret.
    let agents = agents(client).await?;
    let has_agents =
        |state: &MeshSecretState| agents.iter().all(|it| state.members.contains(&it.node_id));
    while !(missing.is_empty() && has_agents(&state)) && tokio::time::Instant::now() < end {
        tokio::time::sleep(INTERVAL).await;
        state = client.send(GetMeshSecret {}).await?;
        missing = lacking(client, &state).await?;
    }
    // The next command reads the ticket file again, which the node is about to write.
    let is_renewed = is_guest || tokio::time::timeout(TICKET_TIMEOUT, own.changed()).await.is_ok();
    let mut note = if !missing.is_empty() {
        format!(
            "these members do not have the new secret yet: {}. Start them before you run this command with --finish",
            named(&missing)
        )
    } else if is_guest {
        "Logins stay valid. Now run `aspen cluster rotate-secret --finish`".to_owned()
    } else {
        "Give clients the new ticket from `aspen cluster ticket`. Then run `aspen cluster \
                 rotate-secret --finish`: old tickets become invalid"
            .to_owned()
    };
    if !is_renewed {
        note += ". The ticket of this command is old now: run the next steps on a member, or copy its ticket";
    }
    Ok(outcome("the members accept the new secret and the old one", &state, &missing)
        .with_note(note))
}

/// Ends the old secret.
pub(super) async fn finish(client: &Client, force: bool) -> Result<Outcome, Failure> {
    let state = client.send(GetMeshSecret {}).await?;
    let missing = lacking(client, &state).await?;
    if state.accepts_old && !missing.is_empty() && !force {
        return Err(refusal(&format!(
            "these members do not have the new secret and would lose the cluster: {}. Start them first, with \
             --ticket and the new ticket if they joined with an old one",
            named(&missing)
        )));
    }
    let state = client.send(EndOldMeshSecret {}).await?;
    Ok(outcome("tickets with the old secret are invalid", &state, &missing))
}

/// Both steps at once.
pub(super) async fn replace_secret(client: &Client) -> Result<(), Failure> {
    let end_old = async || {
        let state = client.send(GetMeshSecret {}).await?;
        let missing = named(&lacking(client, &state).await?);
        if state.accepts_old && !missing.is_empty() {
            return Err(Failure::other(format!(
                "the new mesh secret has not reached {missing}. Start or remove them"
            )));
        } else if state.accepts_old {
            client.send(EndOldMeshSecret {}).await?;
        }
        Ok(())
    };
    // A thief may know the secret of a change that has begun.
    end_old().await?;
    begin(client).await?;
    end_old().await
}

fn outcome(text: &str, state: &MeshSecretState, missing: &[(MemberId, String)]) -> Outcome {
    let missing: Vec<_> = missing.iter().map(|(member, _)| member.0).collect();
    Outcome::new(json!({ "accepts_old": state.accepts_old, "without_new": missing }), text)
}

fn refusal(text: &str) -> Failure {
    let message = format!("not changed: {text}; add --force to do it anyway");
    Failure { exit: Exit::Failed, code: "CONFLICT", message }
}

/// `rotate-keys`.
pub(super) async fn keys(
    client: &Client,
    keeps_seal_key: bool,
    printer: &Printer,
) -> Result<Outcome, Failure> {
    let told = known_members(client).await?;
    let rotated = client.send(RotateKeys { keeps_seal_key }).await.map_err(Failure::from);
    let named = |it: Failure| Failure {
        message: aspen_command::members::names(&told).apply(&it.message),
        ..it
    };
    let RotatedKeys { generation, stored_by } = rotated.map_err(named)?;
    let names = |has_key: bool| {
        let members = told.state.nodes.iter();
        let members = members.filter(|it| {
            !keeps_seal_key && stored_by.contains(&it.addr.entity_id.node_id()) == has_key
        });
        members.map(|it| told.name(it.node_id)).collect::<Vec<_>>()
    };
    let stored = names(true);
    let missing = names(false);
    let has_recovery_key =
        ClusterAccess::Client(client).backup_key().await.is_ok_and(|it| it.is_some());
    if !keeps_seal_key && !has_recovery_key {
        printer.note(&format!(
            "the seal key is new, and later backups need it. Copy the key file of one of these to your safe place: {}",
            stored.join(", ")
        ));
    }
    if !missing.is_empty() {
        printer.warn(&format!(
            "no file on {} has the new key. See: aspen cluster health",
            missing.join(", ")
        ));
    }
    let mut pages = client.pages(ResealRows { after: None });
    let mut count = 0;
    let mut damaged = 0;
    while let Some(page) = pages.next().await {
        let page = page.map_err(|error| {
            let failure = Failure::from(error);
            let message = format!(
                "some secrets still have the old key: {}. Repeat the command",
                failure.message
            );
            Failure { message, ..failure }
        })?;
        if (count + page.count) / 10_000 > count / 10_000 {
            printer.note(&format!("encrypted {} rows again", count + page.count));
        }
        (count, damaged) = (count + page.count, damaged + page.damaged_count);
    }
    let json = json!({ "generation": generation, "count": count, "damaged_count": damaged, "stored_by": stored, "not_stored_by": missing });
    let outcome =
        Outcome::new(json, format!("encrypted {count} rows with key number {generation}"));
    Ok(if damaged == 0 {
        outcome
    } else {
        outcome.with_note(format!("no key opens {damaged} damaged rows")).negative()
    })
}
