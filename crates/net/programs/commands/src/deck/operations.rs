//! The keyboard shortcuts of `aspen top` that perform actions. They run CLI commands, so rights, checks and the
//! audit are the same.

use net_deck::{Operation, Request};
use net_node::NodeId;
use net_operators::Command;

use crate::admin::{self, DrainOptions, NodeCommand};
use crate::daemons::{self, DaemonCommand, obstacles};
use crate::operators::{AdminSession, Signer};
use crate::preview::{Consent, Preview};
use crate::{Failure, Mesh, Printer};

/// As for `admin drain`.
const DRAIN_TIME: std::time::Duration = std::time::Duration::from_secs(30);

/// Previews or performs an operation. Returns lines for people.
#[net_task::boxed(?Send)]
pub async fn operate(
    mesh: &Mesh,
    signer: &Signer,
    request: &Request,
    printer: &Printer,
) -> Result<Vec<String>, Failure> {
    let printer = &printer.clone().recording();
    let lines = match request {
        Request::Preview(operation) => Box::pin(preview(mesh, signer, operation, printer))
            .await
            .map(|preview| preview.lines(printer)),
        Request::Perform(operation) => Box::pin(perform(mesh, signer, operation.clone(), printer))
            .await
            .map(|()| printer.recorded()),
    };
    lines.map_err(|failure| printer.explain(failure))
}

async fn perform(
    mesh: &Mesh,
    signer: &Signer,
    operation: Operation,
    printer: &Printer,
) -> Result<(), Failure> {
    let consent = Consent { preview: false, yes: true };
    let of_daemon = async |command| daemons::run(mesh, &command, printer).await;
    let of_node = async |node, command| {
        admin::run_on_node(mesh, signer, Some(&NodeId(node).to_string()), &command, printer).await
    };
    match operation {
        Operation::Stop(name) => of_daemon(DaemonCommand::Stop { name }).await,
        Operation::Start(name) => of_daemon(DaemonCommand::Start { name }).await,
        Operation::Scale(name, count) => {
            of_daemon(DaemonCommand::Scale {
                name,
                replicas: count.into(),
                standbys: None,
                yes: true,
            })
            .await
        }
        Operation::Move(name, to) => {
            of_daemon(DaemonCommand::Migrate {
                name,
                to: Some(NodeId(to).to_string()),
                auto: false,
            })
            .await
        }
        Operation::Drain(node) => {
            of_node(
                node,
                NodeCommand::Drain(DrainOptions { drain_for: DRAIN_TIME, force: false, consent }),
            )
            .await
        }
        Operation::Uncordon(node) => of_node(node, NodeCommand::Uncordon(consent)).await,
    }
}

async fn preview(
    mesh: &Mesh,
    signer: &Signer,
    operation: &Operation,
    printer: &Printer,
) -> Result<Preview, Failure> {
    let admin =
        async || AdminSession::open(mesh, signer, printer).await.map(|session| session.admin());
    match operation {
        Operation::Stop(name) => of_stop(mesh, name).await,
        Operation::Start(name) => {
            let lag = mesh
                .daemons()
                .show(name)
                .await?
                .lag
                .map_or("unknown".to_owned(), |lag| lag.to_string());
            Ok(plain(
                format!("start {name}"),
                format!("it continues from its saved state. Events that wait: {lag}"),
            ))
        }
        Operation::Scale(name, count) => of_scale(mesh, name, (*count).into()).await,
        Operation::Move(name, to) => of_move(mesh, name, *to, printer).await,
        Operation::Drain(node) => {
            Preview::of_drain(mesh, &admin().await?, NodeId(*node), printer).await
        }
        Operation::Uncordon(node) => {
            Preview::of(mesh, &admin().await?, &Command::Uncordon { node: *node }, printer).await
        }
    }
}

fn plain(what: String, effect: impl Into<String>) -> Preview {
    Preview { what, effects: vec![effect.into()], ..Preview::default() }
}

async fn of_stop(mesh: &Mesh, name: &str) -> Result<Preview, Failure> {
    let settings = mesh.daemons().show(name).await?.settings;
    let mut preview = plain(
        format!("stop {name}"),
        format!("its state stays, and new events wait in {}", settings.inputs.join(", ")),
    );
    preview.effects.extend(
        (settings.replicas > 1).then(|| format!("all {} replicas stop", settings.replicas)),
    );
    preview.effects.extend(settings.output.map(|log| format!("it writes no more to {log}")));
    Ok(preview)
}

async fn of_scale(mesh: &Mesh, name: &str, to: u32) -> Result<Preview, Failure> {
    let settings = mesh.daemons().show(name).await?.settings;
    let from = settings.replicas.max(1);
    let mut preview = plain(
        format!("scale {name} from {from} to {to} replicas"),
        "each new event goes to one replica",
    );
    let warnings = [
        (to > from, "the new replicas do not get the state of the others"),
        (to < from, "the replicas that stay do not get the state of the others"),
        (
            to != from && settings.key.is_some(),
            "some keys go to other replicas, without their state",
        ),
    ];
    preview.warnings.extend(
        warnings.iter().filter(|(is_true, _)| *is_true).map(|(_, text)| (*text).to_owned()),
    );
    Ok(preview)
}

async fn of_move(mesh: &Mesh, name: &str, to: u64, printer: &Printer) -> Result<Preview, Failure> {
    let what = format!("move {name} to {}", printer.title(NodeId(to)));
    let mut preview = plain(what, "it keeps its state, and each event counts once");
    preview.effects.push(format!("it is pinned there until: daemon migrate {name} --auto"));
    if let Some(score) = mesh.daemons().why(name).await?.nodes.iter().find(|score| score.node == to)
    {
        preview.warnings.extend(obstacles(score).iter().map(|note| format!("the target: {note}")));
        preview
            .warnings
            .extend((score.siblings[2] > 0).then(|| "another replica runs there".to_owned()));
    }
    Ok(preview)
}
