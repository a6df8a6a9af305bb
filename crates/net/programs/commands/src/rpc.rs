//! The `aspen rpc` command: lists and calls the services of the mesh.
//!
//! Requests and responses are JSON, which every typed service understands.

mod args;
mod methods;

use std::collections::BTreeSet;
use std::time::Duration;

pub use args::{Call, Filter, RpcCommand, Search, Target};
use futures_util::TryFutureExt;
use futures_util::future::select_ok;
use net_node::{Client, NO_MATCH, NodeId, RpcError, Status, Verb, parse_condition};
use serde_json::Value;

use crate::input::text_of;
use crate::{Exit, Failure, Mesh, Printer, aborted_by_signal, stop_signal};

/// Nodes of a service that are tried at once.
const TRIED_NODES: usize = 8;

/// Whether the node of a row of offers takes work now.
pub fn takes_calls(row: &Value) -> bool {
    row["state"] == "available" || row["state"] == "busy"
}

fn not_served(name: &str, condition: Option<&str>) -> Failure {
    let with = condition.map(|condition| format!(" with {condition}")).unwrap_or_default();
    let message = format!("no node{with} serves {name}. List the services with `aspen rpc ls`");
    Failure::new(Exit::NotFound, message)
}

fn service_of(method: &str) -> Option<&str> {
    method.rsplit_once('.').map(|(service, _)| service)
}

/// The method that a name means, if this node may call it: itself, or the only method of this service.
async fn whole_name(mesh: &Mesh, name: &str) -> Result<String, Failure> {
    let rows = mesh.offers(None).await?;
    let all: BTreeSet<&str> = rows.iter().flat_map(methods::names).collect();
    let may_call = |name: &str| mesh.node.check_right(Verb::Call, name);
    let is_meant =
        |it: &&str| !all.contains(name) && service_of(it) == Some(name) && may_call(it).is_ok();
    let meant: Vec<&str> = all.iter().copied().filter(is_meant).collect();
    match meant[..] {
        [] if may_call(&format!("{name}.")).is_ok() => Ok(name.to_owned()),
        [] => may_call(name)
            .map(|()| name.to_owned())
            .map_err(|lack| Failure::new(Exit::Denied, lack.to_string())),
        [only] => Ok(only.to_owned()),
        _ => Err(Failure::usage(format!(
            "{name} has several methods. Name one: {}",
            meant.join(", ")
        ))),
    }
}

/// Asks the node that is reached first, and the next one if that does not meet the condition.
async fn at_any<T, F: Future<Output = Result<T, RpcError>>>(
    mesh: &Mesh,
    name: &str,
    mut nodes: Vec<&str>,
    ask: impl Fn(NodeId) -> F,
) -> Result<T, Failure> {
    let mut failure = not_served(name, None);
    while !nodes.is_empty() {
        // Some may be gone without a word.
        let tried = nodes.iter().take(TRIED_NODES).enumerate();
        let reached = tried.map(|(at, node)| mesh.reach(node, None).map_ok(move |peer| (at, peer)));
        let (at, peer) = select_ok(reached).await?.0;
        nodes.remove(at);
        match ask(peer).await {
            Err(error) if is_no_match(&error) => failure = failed(name, error),
            answer => return answer.map_err(|error| failed(name, error)),
        }
    }
    Err(failure)
}

fn is_no_match(error: &RpcError) -> bool {
    matches!(error, RpcError::ServerError { status: Status::NOT_FOUND, kind, .. } if kind == NO_MATCH)
}

/// Has `ask` call a node of the target. Its client has the whole name of the method as its service.
async fn at_target<T, F: Future<Output = Result<T, RpcError>>>(
    mesh: &Mesh,
    target: &Target,
    ask: impl Fn(Client) -> F,
) -> Result<T, Failure> {
    let name = whole_name(mesh, &target.method).await?;
    let parts =
        target.filter.only.clone().into_iter().chain(target.filter.version_condition(&name));
    let parts: Result<Vec<_>, _> = parts.map(|text| parse_condition(&text)).collect();
    let condition = parts.map_err(Failure::usage)?.into_iter().reduce(|all, part| all.and(part));
    let text = condition.as_ref().map(ToString::to_string);
    let client = mesh.node.client(&name).json().deadline(mesh.timeout);
    let client = condition.into_iter().fold(client, Client::only);
    let ask = |peer| ask(client.clone().at(peer));
    if let Some(node) = &target.on {
        return at_any(mesh, &name, vec![node], ask).await;
    }
    let rows = mesh.offers(text.as_deref()).await?;
    let serves = |row: &&Value| {
        takes_calls(row)
            && methods::names(row).any(|it| it == name || Some(it) == service_of(&name))
    };
    let nodes: Vec<&str> =
        rows.iter().filter(serves).filter_map(|row| row["node"].as_str()).collect();
    if nodes.is_empty() {
        return Err(not_served(&name, text.as_deref()));
    }
    at_any(mesh, &name, nodes, ask).await
}

/// The request: JSON, or a text that does not begin like any.
fn request(options: &Call) -> Result<Value, Failure> {
    let text = text_of(options.request.as_deref().unwrap_or("null"))?;
    match serde_json::from_str(&text) {
        Err(error) if text.trim_start().starts_with(['{', '[', '"']) => {
            Err(Failure::usage(format!("the request is not valid JSON: {error}")))
        }
        read => Ok(read.unwrap_or_else(|_| text.into())),
    }
}

fn failed(method: &str, error: RpcError) -> Failure {
    let RpcError::ServerError { status, kind, detail, .. } = &error else { return error.into() };
    let exit = match *status {
        Status::NOT_FOUND => Exit::NotFound,
        Status::CAPABILITY_DENIED | Status::UNAUTHORIZED => Exit::Denied,
        Status::TIMEOUT => Exit::Timeout,
        Status::TYPED_BAD_REQUEST => Exit::Usage,
        _ => Exit::Failed,
    };
    Failure::new(exit, format!("{method}: {detail} ({kind})"))
}

fn print(printer: &Printer, value: &Value) -> Result<bool, Failure> {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    printer.event(text.as_bytes(), value)
}

async fn call(
    mesh: &Mesh,
    target: &Target,
    request: &Value,
    printer: &Printer,
) -> Result<(), Failure> {
    let ask = |client: Client| async move { client.call::<Value, Value>("", request).await };
    print(printer, &at_target(mesh, target, ask).await?).map(drop)
}

async fn stream(
    mesh: &Mesh,
    target: &Target,
    request: &Value,
    printer: &Printer,
) -> Result<(), Failure> {
    let open = |client: Client| async move {
        // It lasts as long as the service has something to say.
        let client = client.deadline(Duration::MAX);
        let mut responses = client.server_stream::<Value, Value>("", request).await?;
        Ok((responses.next().await.transpose()?, responses))
    };
    let (mut next, mut responses) = at_target(mesh, target, open).await?;
    while let Some(response) = next
        && print(printer, &response)?
    {
        next = responses.next().await.transpose().map_err(|error| failed(&target.method, error))?;
    }
    Ok(())
}

/// Runs a command about services.
#[net_task::boxed(?Send)]
pub async fn run(mesh: &Mesh, command: &RpcCommand, printer: &Printer) -> Result<(), Failure> {
    match command {
        RpcCommand::Ls(search) => methods::ls(mesh, search, printer).await,
        RpcCommand::Show(target) => methods::show(mesh, target, printer).await,
        // The standard input is read before Ctrl-C is listened for, which would not end the wait for it.
        RpcCommand::Call(options) => {
            let request = request(options)?;
            tokio::select! {
                ended = call(mesh, &options.target, &request, printer) => ended,
                stopped = aborted_by_signal() => stopped,
            }
        }
        RpcCommand::Stream(options) => {
            let request = request(options)?;
            tokio::select! {
                ended = stream(mesh, &options.target, &request, printer) => ended,
                stopped = stop_signal() => stopped,
            }
        }
    }
}
