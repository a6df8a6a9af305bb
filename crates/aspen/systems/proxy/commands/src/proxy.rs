//! The `aspen service proxy` command: TCP connections through the nodes of the cluster.

use std::net::SocketAddr;

use aspen_command::members::{find, known_members};
use aspen_command::{Failure, Outcome, Session};
use aspen_proxy::{ForwardError, Forwarder};
use clap::{Args, Subcommand};
use serde_json::json;
use tokio::net::TcpListener;

/// Where connections come from, and through which node they go.
#[derive(Debug, Args)]
pub(crate) struct ProxyOptions {
    /// Listen on this address of this machine. Port 0 picks a free port.
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:0")]
    local_addr: SocketAddr,
    /// Go through this node [default: any that allows the target]
    #[arg(long, value_name = "MACHINE")]
    node: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ProxyCommand {
    /// Forward a local port to a target that a node can reach. Ctrl-C ends it.
    #[command(after_help = "\
The node must allow the target: start it with --proxy-allow.

Examples:
  aspen service proxy start --target 127.0.0.1:5432 --local-addr 127.0.0.1:15432
  aspen service proxy start --target db.internal:5432 --node db-2")]
    Start {
        /// Host and port, as seen from the node.
        #[arg(long, value_name = "HOST:PORT")]
        target: String,
        #[command(flatten)]
        options: ProxyOptions,
    },
    /// Run an HTTP proxy whose requests leave from a node. Ctrl-C ends it.
    #[command(after_help = "\
Example:
  aspen service proxy forward --local-addr 127.0.0.1:3128
  curl --proxy http://127.0.0.1:3128 http://intranet/")]
    Forward {
        #[command(flatten)]
        options: ProxyOptions,
    },
}

pub(super) async fn run(session: &Session, command: ProxyCommand) -> Result<Outcome, Failure> {
    let client = session.client()?;
    let (target, options) = match command {
        ProxyCommand::Start { target, options } => (Some(target), options),
        ProxyCommand::Forward { options } => (None, options),
    };
    let node = match &options.node {
        Some(name) => Some(find(&known_members(client).await?, name)?),
        None => None,
    };
    let forwarder = Forwarder::new(client.clone(), node);
    if let Some(target) = &target {
        // The user learns at once why it cannot work.
        forwarder.check(target).await.map_err(refused)?;
    }
    let bound = TcpListener::bind(options.local_addr).await;
    let listener = bound.and_then(|listener| Ok((listener.local_addr()?, listener)));
    let (addr, listener) = listener.map_err(|error| {
        Failure::usage(format!("cannot listen on {}: {error}", options.local_addr))
    })?;
    let announced = json!({ "local_addr": addr.to_string() });
    session.printer().event(format!("listening on {addr}").as_bytes(), &announced)?;
    let work = async {
        match &target {
            Some(target) => forwarder.serve(listener, target).await,
            None => forwarder.serve_http(listener).await,
        }
    };
    tokio::select! {
        () = work => {}
        _ = tokio::signal::ctrl_c() => {}
    }
    Ok(Outcome::written())
}

fn refused(error: ForwardError) -> Failure {
    match error {
        ForwardError::Refused(error) => error.into(),
        ForwardError::Call(error) => Failure::not_connected(error.to_string()),
    }
}
