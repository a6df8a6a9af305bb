//! The `aspen mesh tool` and `aspen mesh typegen` commands: the tools of the mesh, and types for programs that
//! call them.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use net_commands::input::text_of;
use net_commands::paths::{Paths, create_folder};
use net_commands::rpc::takes_calls;
use net_commands::{Mesh, aborted_by_signal, stop_signal};
use net_mesh_tools::limits::MESH_TOOLS_FIRST_LIST_WAIT;
use net_mesh_tools::{MeshTools, Selection};
use net_node::caps::Predicate;
use net_node::{EntityId, NodeId};
use net_tools::typegen::{Language, Snapshot, Types, diff, generate};
use net_tools::{ToolDescriptor, ToolEvent, ToolHost, ToolId, ToolRun};
use serde_json::{Value, json};

use crate::approvals::{self, Approved};
use crate::args::{CallTool, Generate, ToolCommand, TypegenCommand};
use crate::failure::{Exit, Failure, of_tool};
use crate::print::{Column, Printer};

const COLUMNS: &[Column] =
    &[("TOOL", "tool"), ("VERSION", "version"), ("NODES", "nodes"), ("DESCRIPTION", "description")];
const CHANGE_COLUMNS: &[Column] = &[("TOOL", "tool"), ("CHANGE", "change")];
/// What holds for nodes that offer tools.
const OFFERS: &str = "metadata.tools";
/// Time for this program's own node to hear of what the other one knows.
const GREETING: Duration = Duration::from_secs(3);

/// The tools of the mesh, and the nodes that offer some.
pub(crate) struct Offered {
    pub(crate) host: MeshTools,
    nodes: Vec<NodeId>,
    begun: Instant,
    /// Time for answers since then.
    timeout: Duration,
}

/// The tools of the nodes that the one that is asked knows, or of some of them alone. Nodes that are slow have
/// `max_wait` to tell theirs, and no longer than --timeout.
pub(crate) async fn tools(
    mesh: &Mesh,
    from: &[String],
    approved: Option<Approved>,
    max_wait: Duration,
) -> Result<Offered, Failure> {
    let begun = Instant::now();
    let timeout = mesh.timeout;
    let mut publishers = BTreeSet::new();
    for node in from {
        publishers.insert(mesh.resolve(node).await?.entity_id.node_id());
    }
    let rows = mesh.offers(Some(OFFERS)).await?;
    let offering = rows.iter().filter(|row| takes_calls(row));
    let identities = offering.filter_map(|row| row["identity"].as_str()?.parse().ok());
    let mut nodes: Vec<NodeId> = identities.map(|id: EntityId| id.node_id()).collect();
    nodes.retain(|node| publishers.is_empty() || publishers.contains(node));
    let offers = OFFERS.parse::<Predicate>().map_err(|error| Failure::other(error.to_string()))?;
    let heard = mesh.node.until(|own| {
        let heard: BTreeSet<NodeId> = own.find(&offers).into_iter().map(|(id, _)| id).collect();
        nodes.iter().all(|node| heard.contains(node)).then_some(())
    });
    // Those that are not heard by then may be gone, and come later if not.
    let _ = tokio::time::timeout(GREETING.min(left(begun, timeout)), heard).await;
    let selection = Selection {
        publishers: (!publishers.is_empty()).then_some(publishers),
        approved,
        max_wait: Some(max_wait.min(left(begun, timeout))),
    };
    let host = MeshTools::new(mesh.node.clone(), selection);
    Ok(Offered { host, nodes, begun, timeout })
}

fn left(begun: Instant, timeout: Duration) -> Duration {
    timeout.saturating_sub(begun.elapsed())
}

impl Offered {
    /// The tools of all nodes that have told theirs.
    pub(crate) async fn all(&self) -> Vec<Arc<ToolDescriptor>> {
        if let Some(looked) = self.host.changed(0) {
            looked.await;
        }
        self.host.list(usize::MAX).await.tools
    }

    /// Fails if nodes are silent that offer tools, and names them.
    pub(crate) fn check_answers(&self) -> Result<(), Failure> {
        let silent = self.nodes.iter().filter(|node| !self.host.has_answered(**node));
        let silent: Vec<String> = silent.map(ToString::to_string).collect();
        if silent.is_empty() {
            return Ok(());
        }
        let message = format!("some nodes with tools do not answer: {}", silent.join(", "));
        Err(Failure::new(Exit::Timeout, message))
    }

    /// The tool with a name. Nodes that are slow are waited for only if the others do not have it.
    pub(crate) async fn find(&self, name: &str) -> Result<ToolId, Failure> {
        loop {
            let next_scan = self.host.next_scan();
            let found = find(&self.all().await, name);
            if !found.as_ref().is_err_and(|failure| failure.exit == Exit::NotFound) {
                return found;
            }
            match self.check_answers() {
                Ok(()) => return found,
                Err(Failure { exit, message, .. }) if left(self.begun, self.timeout).is_zero() => {
                    return Err(Failure::new(exit, format!("no tool {name:?} found; {message}")));
                }
                Err(_) => {
                    let _ = tokio::time::timeout(left(self.begun, self.timeout), next_scan).await;
                }
            }
        }
    }
}

fn rows(host: &MeshTools, tools: &[Arc<ToolDescriptor>]) -> Value {
    let row = |tool: &Arc<ToolDescriptor>| {
        json!({
            "tool": tool.id().as_str(),
            "nodes": owners(&host.approvals(tool.id())),
            "version": tool.version(),
            "description": tool.description(),
            "streaming": tool.streaming(),
            "input_schema": tool.input_schema(),
            "output_schema": tool.output_schema(),
        })
    };
    tools.iter().map(row).collect()
}

/// The nodes that approvals are about.
pub(crate) fn owners(approvals: &[String]) -> Vec<String> {
    let identities = approvals.iter().filter_map(|line| line.split(' ').next()?.parse().ok());
    identities.map(|identity: EntityId| identity.node_id().to_string()).collect()
}

/// The tool with a name, with or without the hash at its end.
fn find(tools: &[Arc<ToolDescriptor>], name: &str) -> Result<ToolId, Failure> {
    let is_named = |tool: &&Arc<ToolDescriptor>| {
        tool.id().as_str() == name || tool.id().without_hash() == Some(name)
    };
    let found: Vec<&Arc<ToolDescriptor>> = tools.iter().filter(is_named).collect();
    match found[..] {
        [tool] => Ok(tool.id().clone()),
        [] => {
            let message =
                format!("no tool {name:?} in the mesh. List the tools with `aspen mesh tool ls`");
            Err(Failure::new(Exit::NotFound, message))
        }
        _ => {
            let ids: Vec<&str> = found.iter().map(|tool| tool.id().as_str()).collect();
            let message = format!("several tools have this name. Choose one: {}", ids.join(", "));
            Err(Failure::usage(message))
        }
    }
}

fn arguments(options: &CallTool) -> Result<Value, Failure> {
    let text = text_of(options.arguments.as_deref().unwrap_or("{}"))?;
    serde_json::from_str(&text)
        .map_err(|error| Failure::usage(format!("the arguments are not valid JSON: {error}")))
}

async fn call(
    mesh: &Mesh,
    options: &CallTool,
    arguments: Value,
    printer: &Printer,
) -> Result<(), Failure> {
    // The call itself needs most of the time.
    let max_wait = MESH_TOOLS_FIRST_LIST_WAIT.min(mesh.timeout / 4);
    let tools = tools(mesh, &options.from, None, max_wait).await?;
    let id = tools.find(&options.tool).await?;
    let nodes = owners(&tools.host.approvals(&id)).join(" or ");
    let followed = follow(tools.host.call(&id, arguments), printer);
    let Some(time) = mesh.work_time else { return followed.await };
    tokio::time::timeout(left(tools.begun, time), followed).await.unwrap_or_else(|_| {
        let message = format!(
            "timeout: {id} of {nodes} did not finish within {time:?}. It may have done its work. Allow more time with \
             --timeout"
        );
        Err(Failure::new(Exit::Timeout, message))
    })
}

/// Prints what a tool yields until it ends.
async fn follow(mut events: ToolRun, printer: &Printer) -> Result<(), Failure> {
    while let Some(event) = events.next().await {
        let value = serde_json::to_value(&event).unwrap_or_default();
        match event {
            ToolEvent::Error(failure) => return Err(of_tool(failure)),
            ToolEvent::Progress { .. } | ToolEvent::Start { .. } => {
                printer.progress(&value.to_string());
            }
            ToolEvent::Delta { data } | ToolEvent::Result { data } => {
                let text = data.as_str().map_or_else(|| data.to_string(), str::to_owned);
                if !printer.event(text.as_bytes(), &value)? {
                    break;
                }
            }
        }
    }
    Ok(())
}

/// Prints tools as they come and go, until Ctrl-C.
async fn watch(tools: &MeshTools, printer: &Printer) -> Result<(), Failure> {
    let mut revision = 0;
    let mut known = Vec::new();
    while let Some(changed) = tools.changed(revision) {
        revision = changed.await;
        let now = tools.list(usize::MAX).await.tools;
        let news = now.iter().filter(|tool| !known.contains(*tool)).map(|tool| ("added", tool));
        let gone = known.iter().filter(|tool| !now.contains(tool)).map(|tool| ("removed", tool));
        for (change, tool) in gone.chain(news) {
            let value = json!({ "change": change, "tool": tool.id().as_str() });
            if !printer.event(format!("{change:8} {}", tool.id()).as_bytes(), &value)? {
                return Ok(());
            }
        }
        known = now;
    }
    Ok(())
}

pub(crate) async fn run(
    paths: &Paths,
    mesh: &Mesh,
    command: &ToolCommand,
    printer: &Printer,
) -> Result<(), Failure> {
    match command {
        ToolCommand::Ls { from } => {
            let tools = tools(mesh, from, None, Duration::MAX).await?;
            printer.table(&rows(&tools.host, &tools.all().await), COLUMNS)?;
            tools.check_answers()
        }
        ToolCommand::Call(options) => {
            let arguments = arguments(options)?;
            tokio::select! {
                ended = call(mesh, options, arguments, printer) => ended,
                stopped = aborted_by_signal() => stopped,
            }
        }
        ToolCommand::Approve { tools, remove, from } => {
            approvals::change(paths, mesh, tools, remove, from, printer).await
        }
        ToolCommand::Watch { from } => {
            let tools = tools(mesh, from, None, MESH_TOOLS_FIRST_LIST_WAIT).await?;
            tokio::select! {
                ended = watch(&tools.host, printer) => ended,
                stopped = stop_signal() => stopped,
            }
        }
    }
}

fn read(file: &Path) -> Result<Snapshot, Failure> {
    let text = fs::read_to_string(file)
        .map_err(|error| Failure::new(Exit::NotFound, format!("{}: {error}", file.display())))?;
    serde_json::from_str(&text)
        .map_err(|error| Failure::usage(format!("{} is not a snapshot: {error}", file.display())))
}

fn write(file: &Path, text: &str) -> Result<(), Failure> {
    fs::write(file, text)
        .map_err(|error| Failure::other(format!("cannot write {}: {error}", file.display())))
}

async fn snapshot(mesh: &Mesh, from: &[String]) -> Result<Snapshot, Failure> {
    let offered = tools(mesh, from, None, Duration::MAX).await?;
    let tools = offered.all().await;
    // A part of them would look as if the others were gone.
    offered.check_answers()?;
    Snapshot::new(tools.iter().map(|tool| ToolDescriptor::clone(tool)))
        .map_err(|error| Failure::other(error.to_string()))
}

fn write_types(snapshot: &Snapshot, options: &Generate, printer: &Printer) -> Result<(), Failure> {
    create_folder(&options.out)?;
    let Types { files, too_large } = generate(snapshot, Language::from(options.language));
    for (name, text) in &files {
        let file = options.out.join(name);
        if let Some(folder) = file.parent() {
            create_folder(folder)?;
        }
        write(&file, text)?;
    }
    for tool in &too_large {
        printer.note(&format!("no types for {tool}: its schema is too large"));
    }
    printer.record(&json!({
        "folder": options.out.display().to_string(),
        "tools": snapshot.tools().len() - too_large.len(),
        "too_large": too_large,
        "files": files.keys().collect::<Vec<_>>(),
    }))
}

/// What needs no node; false for the rest.
pub(crate) fn run_offline(command: &TypegenCommand, printer: &Printer) -> Result<bool, Failure> {
    match command {
        TypegenCommand::Diff { before, after } => {
            let before = read(before)?;
            let after = read(after)?;
            let changes = diff(&before, &after);
            let row = |(tool, change)| json!({ "tool": tool, "change": change });
            let are_equal = changes.is_empty();
            printer.table(&changes.into_iter().map(row).collect(), CHANGE_COLUMNS)?;
            if are_equal {
                Ok(true)
            } else {
                Err(Failure::other("the snapshots differ; see above"))
            }
        }
        TypegenCommand::Generate(options) => match &options.from_snapshot {
            Some(file) => write_types(&read(file)?, options, printer).map(|()| true),
            None => Ok(false),
        },
        TypegenCommand::Snapshot { .. } => Ok(false),
    }
}

pub(crate) async fn run_typegen(
    mesh: &Mesh,
    command: &TypegenCommand,
    printer: &Printer,
) -> Result<(), Failure> {
    match command {
        TypegenCommand::Generate(options) => {
            write_types(&snapshot(mesh, &options.from).await?, options, printer)
        }
        TypegenCommand::Snapshot { out, from } => {
            let snapshot = snapshot(mesh, from).await?;
            let text = serde_json::to_string_pretty(&snapshot)
                .map_err(|error| Failure::other(error.to_string()))?;
            write(out, &format!("{text}\n"))?;
            let file = out.display().to_string();
            printer.record(&json!({ "file": file, "tools": snapshot.tools().len() }))
        }
        TypegenCommand::Diff { .. } => Ok(()),
    }
}
