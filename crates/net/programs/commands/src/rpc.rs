//! `rpc`: lists and calls the services of the mesh.
//!
//! Requests and responses are JSON, which every typed service understands.

mod args;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::select_ok;
use net_node::{Client, RpcError, Status, Verb};
use serde_json::{Value, json};

use crate::input::text_of;
use crate::{Column, Exit, Failure, Mesh, Printer, aborted_by_signal, stop_signal};

pub use args::{Call, RpcCommand};

const COLUMNS: &[Column] = &[("SERVICE", "service"), ("NODES", "nodes"), ("CALLERS", "callers")];

/// Nodes of a service that are tried at once.
const TRIED_NODES: usize = 8;

/// Services by name, with the rows of the nodes that answer them.
fn services(rows: &[Value]) -> BTreeMap<&str, Vec<&Value>> {
    let mut services: BTreeMap<&str, Vec<&Value>> = BTreeMap::new();
    for row in rows {
        let tags = row["tags"].as_array().into_iter().flatten().filter_map(Value::as_str);
        // Nodes offer some services to each other alone.
        let names = tags.filter_map(|tag| tag.strip_prefix("nrpc:"));
        for service in names.filter(|name| !name.starts_with("net.")) {
            services.entry(service).or_default().push(row);
        }
    }
    services
}

fn ls(rows: &[Value], printer: &Printer) -> Result<(), Failure> {
    let row = |(service, rows): (&str, Vec<&Value>)| {
        let are_open = rows.iter().all(|row| row["callers"][service].is_null());
        let nodes: Vec<&Value> = rows.iter().map(|row| &row["node"]).collect();
        json!({ "service": service, "nodes": nodes, "callers": if are_open { "all" } else { "some" } })
    };
    printer.table(&services(rows).into_iter().map(row).collect(), COLUMNS)
}

/// Whether the node of a row of offers takes work now.
pub fn takes_calls(row: &Value) -> bool {
    row["state"] == "available" || row["state"] == "busy"
}

/// A client of the service at a node that answers it, and the method.
async fn client<'a>(mesh: &Mesh, options: &'a Call) -> Result<(Client, &'a str), Failure> {
    let Some((service, method)) = options.method.rsplit_once('.') else {
        let message = format!("invalid method {:?}: expected SERVICE.METHOD", options.method);
        return Err(Failure::usage(message));
    };
    let right = mesh.node.check_right(Verb::Call, &options.method);
    right.map_err(|lack| Failure::new(Exit::Denied, lack.to_string()))?;
    let peer = match &options.on {
        Some(node) => mesh.reach(node, None).await?,
        None => {
            let rows = mesh.offers(None).await?;
            let mut found = services(&rows);
            let answering = [options.method.as_str(), service].iter().find_map(|s| found.remove(s));
            let nodes = answering.iter().flatten().filter(|row| takes_calls(row));
            let nodes: Vec<&str> = nodes.filter_map(|row| row["node"].as_str()).collect();
            if nodes.is_empty() {
                let message =
                    format!("no node serves {service}. List the services with `net-mesh rpc ls`");
                return Err(Failure::new(Exit::NotFound, message));
            }
            // Some may be gone without a word.
            let reached = nodes.iter().take(TRIED_NODES).map(|node| mesh.reach(node, None).boxed());
            select_ok(reached).await?.0
        }
    };
    Ok((mesh.node.client(service).at(peer).json().deadline(mesh.timeout), method))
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

fn failed(options: &Call, error: RpcError) -> Failure {
    let RpcError::ServerError { status, kind, detail, .. } = &error else { return error.into() };
    let exit = match *status {
        Status::NOT_FOUND => Exit::NotFound,
        Status::CAPABILITY_DENIED | Status::UNAUTHORIZED => Exit::Denied,
        Status::TIMEOUT => Exit::Timeout,
        Status::TYPED_BAD_REQUEST => Exit::Usage,
        _ => Exit::Failed,
    };
    Failure::new(exit, format!("{}: {detail} ({kind})", options.method))
}

fn print(printer: &Printer, value: &Value) -> Result<bool, Failure> {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    printer.event(text.as_bytes(), value)
}

async fn call(
    mesh: &Mesh,
    options: &Call,
    request: Value,
    printer: &Printer,
) -> Result<(), Failure> {
    let (client, method) = client(mesh, options).await?;
    let response = client.call::<Value, Value>(method, &request).await;
    print(printer, &response.map_err(|error| failed(options, error))?).map(drop)
}

async fn stream(
    mesh: &Mesh,
    options: &Call,
    request: Value,
    printer: &Printer,
) -> Result<(), Failure> {
    let (client, method) = client(mesh, options).await?;
    // It lasts as long as the service has something to say.
    let client = client.deadline(Duration::MAX);
    let responses = client.server_stream::<Value, Value>(method, &request).await;
    let mut responses = responses.map_err(|error| failed(options, error))?;
    while let Some(response) = responses.next().await {
        if !print(printer, &response.map_err(|error| failed(options, error))?)? {
            break;
        }
    }
    Ok(())
}

/// Runs a command about services.
pub async fn run(mesh: &Mesh, command: &RpcCommand, printer: &Printer) -> Result<(), Failure> {
    match command {
        RpcCommand::Ls => ls(&mesh.offers(None).await?, printer),
        // The standard input is read before Ctrl-C is listened for, which would not end the wait for it.
        RpcCommand::Call(options) => {
            let request = request(options)?;
            tokio::select! {
                ended = call(mesh, options, request, printer) => ended,
                stopped = aborted_by_signal() => stopped,
            }
        }
        RpcCommand::Stream(options) => {
            let request = request(options)?;
            tokio::select! {
                ended = stream(mesh, options, request, printer) => ended,
                stopped = stop_signal() => stopped,
            }
        }
    }
}
