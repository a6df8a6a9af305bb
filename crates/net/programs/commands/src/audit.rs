//! The `aspen admin audit` command: who did what.

use std::collections::VecDeque;
use std::time::Duration;

use clap::Args;
use net_node::NodeId;
pub use net_operators::describe::AuditDescription;
use net_operators::describe::{self, NodeNames, describe};
use net_operators::{AdminLog, Applied, Author, Command, Notes};
use net_redex::{ADMIN_LOG, NOTES_LOG};
use net_types::{UnixMillis, visible};
use serde_json::{Value, json};

use crate::admin::clock;
use crate::operators::unavailable;
use crate::{Failure, Mesh, Printer, until_stopped};

/// Time between two looks for new deeds.
const DEEDS_LOOK: Duration = Duration::from_secs(2);

/// What `admin audit` takes.
#[derive(Debug, Args)]
pub struct AuditOptions {
    /// Wait for more until Ctrl-C
    #[arg(long, short)]
    pub follow: bool,
    /// Show what one person, program, node or machine did
    #[arg(long, value_name = "NAME")]
    pub who: Option<String>,
}

/// Escapes text of others, so that it can neither begin a line nor control a terminal.
pub(crate) fn one_line(text: &str) -> String {
    visible(text).replace('\n', "\\n").replace(['\t', '\u{2028}', '\u{2029}'], " ")
}

/// A command in words that follow "wants to". Text that its author has chosen is in quotes.
pub(crate) fn words(command: &Command, printer: &Printer) -> String {
    one_line(&describe::words(command, printer))
}

/// Reads all entries that the mesh has kept.
pub(crate) async fn history(
    mesh: &Mesh,
    printer: &Printer,
    mut each: impl FnMut(AuditDescription),
) -> Result<(), Failure> {
    let (mut log, mut notes) = open(mesh).await?;
    log.audit(notes.as_mut().ok(), |entry| {
        let deed = AuditDescription::with_reason(&entry, printer);
        each(AuditDescription { what: one_line(&deed.what), ..deed });
    })
    .await?;
    notes.map(drop)
}

/// The commands can be shown even if the notes cannot be read.
async fn open(mesh: &Mesh) -> Result<(AdminLog, Result<Notes, Failure>), Failure> {
    let logs = mesh.logs();
    let (log, notes) = tokio::join!(
        AdminLog::open(mesh.admin_key, &logs, mesh.timeout),
        Notes::open(&logs, mesh.timeout)
    );
    Ok((
        log.map_err(|error| unavailable(ADMIN_LOG, error))?,
        notes.map_err(|error| unavailable(NOTES_LOG, error)),
    ))
}

/// One line of the audit, and the same as JSON.
fn line(entry: &Applied, printer: &Printer) -> (String, Value) {
    let (AuditDescription { by, what, effect, .. }, reason) = describe(entry, printer);
    let at = clock(entry.at);
    let because = reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
    let text = one_line(&format!("{at}  {by}  {what}  [{effect}{because}]"));
    let operator = match &entry.by {
        Author::Operator(name) => Some(name),
        Author::Node(_) | Author::Unknown => None,
    };
    let node = (entry.by != Author::Unknown).then(|| entry.node.to_string());
    let value = json!({
        "at_ms": entry.at.0, "name": entry.holder, "operator": operator, "node": node,
        "what": one_line(&what), "effect": effect, "reason": reason, "id": entry.id.to_string(),
    });
    (text, printer.with_machines(&value))
}

/// The holder of a delegated token has a name such as `alice/ci`, and acts for `alice`.
fn acts_for(holder: &str, name: &str) -> bool {
    holder.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Whether an entry is of the person, operator, node or machine that is meant.
fn is_by(entry: &Applied, name: &str, printer: &Printer) -> bool {
    if entry.holder.as_ref().is_some_and(|holder| acts_for(holder, name)) {
        return true;
    }
    match &entry.by {
        Author::Operator(operator) => operator == name,
        Author::Unknown => false,
        Author::Node(node) => {
            node.to_string().starts_with(&name.to_lowercase())
                || printer.name_of(*node).split(['/', ' ']).next() == name.split('/').next()
                    && printer.name_of(*node).starts_with(name)
        }
    }
}

impl NodeNames for Printer {
    fn name_of(&self, node: NodeId) -> String {
        Self::name_of(self, node)
    }

    fn title(&self, node: NodeId) -> String {
        Self::title(self, node)
    }

    fn renamed(&self, text: &str) -> String {
        Self::renamed(self, text)
    }
}

/// The line for something that the program knows of beside the logs, such as a change of a cluster's members.
fn deed_line(AuditDescription { at_ms, by, what, effect }: &AuditDescription) -> (String, Value) {
    let at = clock(UnixMillis(*at_ms));
    let name = if by.is_empty() { "(no token)" } else { by };
    let value = json!({
        "at_ms": at_ms, "name": Some(by).filter(|by| !by.is_empty()), "operator": null, "node": null,
        "what": what, "effect": effect, "reason": null, "id": null,
    });
    (one_line(&format!("{at}  {name}  {what}  [{effect}]")), value)
}

/// Prints lines until the reader has seen enough.
struct Output<'o> {
    options: &'o AuditOptions,
    printer: &'o Printer,
    deeds: VecDeque<AuditDescription>,
    is_empty: bool,
    is_read: Result<bool, Failure>,
}

impl Output<'_> {
    fn print(&mut self, (text, value): (String, Value)) {
        if matches!(self.is_read, Ok(true)) {
            (self.is_empty, self.is_read) = (false, self.printer.event(text.as_bytes(), &value));
        }
    }

    fn deeds_until(&mut self, at_ms: u64) {
        while let Some(deed) = self.deeds.pop_front_if(|deed| deed.at_ms <= at_ms) {
            if self.options.who.as_ref().is_none_or(|name| acts_for(&deed.by, name)) {
                self.print(deed_line(&deed));
            }
        }
    }

    fn entry(&mut self, entry: &Applied) {
        self.deeds_until(entry.at.0);
        if self.options.who.as_ref().is_none_or(|name| is_by(entry, name, self.printer)) {
            self.print(line(entry, self.printer));
        }
    }
}

/// Prints what operators commanded and nodes did. Each call of `deeds` returns the new deeds.
pub async fn run(
    mesh: &Mesh,
    options: &AuditOptions,
    deeds: impl AsyncFn() -> Result<Vec<AuditDescription>, Failure>,
    printer: &Printer,
) -> Result<(), Failure> {
    let work = async {
        let (opened, first) = tokio::join!(open(mesh), deeds());
        let (mut log, mut notes) = opened?;
        let mut out =
            Output { options, printer, deeds: first?.into(), is_empty: true, is_read: Ok(true) };
        log.audit(notes.as_mut().ok(), |entry| out.entry(&entry)).await?;
        out.deeds_until(u64::MAX);
        let mut notes = notes?;
        if out.is_empty {
            printer.note("no entries yet");
        }
        while options.follow && matches!(out.is_read, Ok(true)) {
            match tokio::time::timeout(DEEDS_LOOK, log.next(Some(&mut notes))).await {
                Ok(entry) => out.entry(&entry?),
                // A later look finds them if this one fails.
                Err(_) => out.deeds.extend(deeds().await.unwrap_or_default()),
            }
            out.deeds_until(u64::MAX);
        }
        out.is_read.map(drop)
    };
    tokio::select! {
        done = work => done,
        stopped = until_stopped() => stopped,
    }
}
