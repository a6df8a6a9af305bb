//! `aspen federation follow`: the preview of an invitation, and the wait for the first copy.

use std::io::Read;
use std::time::Duration;

use aspen_api::Prefix;
use aspen_client::Client;
use aspen_command::{Failure, Outcome};
use aspen_federation::limits::MAX_INVITATION_BYTES;
use aspen_federation::{
    Follow, FollowPreview, GetFederation, Invitation, Item, ListConflicts, PreviewFollow,
    SourceState, SourceStatus,
};
use clap::Args;
use net_commands::{Exit, Printer};
use net_console::{Number, size};
use serde_json::json;

use super::show;

/// Time between two looks at a source.
const LOOK: Duration = Duration::from_millis(100);
/// Looks between two lines about its progress.
const LOOKS_PER_LINE: u64 = 20;

#[derive(Debug, Args)]
pub(crate) struct FollowArguments {
    /// The invitation, or - for standard input.
    invitation: String,
    /// Your name for the source, in place of its own.
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    /// Put this text before the names of its keys, repositories and documents.
    #[arg(long, value_name = "PREFIX")]
    under: Option<Prefix>,
    /// From 1; 100 at first. If two sources have a key, the lower number wins.
    #[arg(long)]
    priority: Option<u32>,
    /// Send calls of its shared plugins to the source, if this cluster lacks them.
    #[arg(long)]
    forward: bool,
    /// Follow a source that has gone back in time. This cluster loses what --dry-run lists.
    #[arg(long)]
    accept_loss: bool,
    /// Only show what the source may write, which names are taken, and what this cluster would lose.
    #[arg(long)]
    dry_run: bool,
    /// Do not wait for the first copy.
    #[arg(long)]
    detach: bool,
}

pub(super) async fn follow(
    client: &Client,
    printer: &Printer,
    arguments: FollowArguments,
) -> Result<Outcome, Failure> {
    let FollowArguments {
        mut invitation,
        name,
        under,
        priority,
        forward,
        accept_loss,
        dry_run,
        detach,
    } = arguments;
    if invitation == "-" {
        let read = std::io::read_to_string(std::io::stdin().take(2 * MAX_INVITATION_BYTES as u64));
        invitation =
            read.map_err(|error| Failure::usage(format!("cannot read the invitation: {error}")))?;
    }
    let invitation: Invitation = invitation.parse()?;
    let forwards = forward.then_some(true);
    let request = Follow { invitation, name, under, priority, forwards, accepts_loss: accept_loss };
    if dry_run {
        return preview(client, request).await;
    }
    let mut source = client.send(request).await?;
    if !detach {
        source = wait(client, printer, &source.name)
            .await?
            .ok_or_else(|| Failure::other("the source was removed meanwhile"))?;
    }
    if source.standing.state == SourceState::Stopped {
        let losses = client.send(ListConflicts { source: Some(source.name.clone()) }).await?;
        show::lines(&losses).for_each(|line| printer.warn(&line));
        return Err(Failure::other(format!(
            "{}: {}",
            source.name,
            source.error.unwrap_or_default()
        )));
    }
    if source.standing.state == SourceState::Paused {
        printer
            .warn("nothing is copied while the source is paused, or this cluster is not released");
    }
    show::notes(&source).iter().for_each(|note| printer.warn(note));
    Ok(Outcome::new(
        show::SOURCE.json(&source),
        format!("following {}: {}", source.name, Item::list(&source.items)),
    ))
}

async fn preview(client: &Client, follow: Follow) -> Result<Outcome, Failure> {
    let key = follow.invitation.key;
    let FollowPreview { name, items, left_out, losses } =
        client.send(PreviewFollow { follow }).await?;
    let mut lines =
        vec![format!("{name} offers: {}", Item::list(&items)), format!("its key is {key}")];
    let went_back = "it has gone back in time. With --accept-loss, this cluster would lose:";
    for (title, list) in [("would be left out:", &left_out), (went_back, &losses)] {
        lines.extend(list.conflicts.first().map(|_| title.to_owned()));
        lines.extend(show::lines(list));
    }
    let json = json!({
        "name": name,
        "key": key.to_string(),
        "items": show::items(&items),
        "left_out": show::conflicts(&left_out).json,
        "losses": show::conflicts(&losses).json,
    });
    Ok(Outcome::new(json, lines.join("\n")))
}

/// Waits until a source has no more work, or is removed. Fails if it keeps failing for the client's deadline.
pub(super) async fn wait(
    client: &Client,
    printer: &Printer,
    name: &str,
) -> Result<Option<SourceStatus>, Failure> {
    let at_rest =
        [SourceState::Current, SourceState::Incomplete, SourceState::Stopped, SourceState::Paused];
    let mut looks = 0;
    let mut worked = tokio::time::Instant::now();
    loop {
        let sources = client.send(GetFederation {}).await?.sources;
        let source = match sources.into_iter().find(|it| it.name == name) {
            Some(it) if !at_rest.contains(&it.standing.state) => it,
            done => return Ok(done),
        };
        match &source.error {
            None => worked = tokio::time::Instant::now(),
            Some(_) if worked.elapsed() < client.deadline() => {}
            Some(error) => {
                return Err(Failure::new(
                    Exit::Timeout,
                    format!("{name}: {error}. The cluster keeps trying"),
                ));
            }
        }
        looks += 1;
        if looks % LOOKS_PER_LINE == 0 {
            let left = source
                .standing
                .lag_bytes
                .map(|bytes| format!(", {} left", size(bytes)))
                .unwrap_or_default();
            printer.progress(&format!(
                "{name}: {}, {} keys{left}",
                source.standing.state.name(),
                Number(source.keys)
            ));
        }
        tokio::time::sleep(LOOK).await;
    }
}
