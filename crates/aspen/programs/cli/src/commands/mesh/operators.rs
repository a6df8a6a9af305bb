//! `admin`, `ice`, `operator` and `audit`: the shared commands, for administrators of the cluster.
//!
//! Nodes are named by their numbers alone. The beginning of an id could mean another node.

use std::time::Duration;

use aspen_api::cluster::GetMembers;
use aspen_client::Client;
use aspen_logs::{ClusterLogs, Intent, OpenLogs};
use clap::Subcommand;
use net_commands::admin::{AdminCommand, run as run_admin};
use net_commands::audit::run as run_audit;
use net_commands::ice::{IceCommand, run as run_ice};
use net_commands::operators::{OperatorCommand, Signer, run as run_operator};
use net_crypto::{EntityKeypair, load_or_create};
use rand_core::{OsRng, RngCore};

use super::{Audit, OfNode, Signed};
use crate::outcome::Failure;

/// Time for a node that may be off.
const ANSWER_TIME: Duration = Duration::from_secs(5);

fn new_seed() -> [u8; 32] {
    let mut seed = [0; 32];
    OsRng.fill_bytes(&mut seed);
    seed
}

impl<C: Subcommand> Signed<C> {
    /// The keys of the operator, or keys for the moment, which are enough while the cluster has no operators.
    fn signer(&self) -> Result<Signer, Failure> {
        let file = self.operator_key.as_deref();
        let found = file.map(|file| load_or_create(file, new_seed)).transpose();
        let found = found.map_err(|error| Failure::usage(format!("--operator-key: {error}")))?;
        let is_kept = found.is_some();
        let new = || EntityKeypair::from_seed(new_seed());
        let keys = found.map_or_else(new, |found| found.keypair);
        Ok(Signer { keys, is_kept, option: "--operator-key FILE" })
    }
}

/// Access for an administrator.
async fn open(client: &Client) -> Result<ClusterLogs, Failure> {
    Ok(ClusterLogs::open(client, vec![Intent::Operate {}]).await?)
}

pub(super) async fn admin(client: &Client, command: OfNode) -> Result<(), Failure> {
    let OfNode { signed, node } = command;
    let is_list = matches!(signed.shared.command, AdminCommand::Ls);
    if let Some(node) = node {
        let members = client.send(GetMembers { asker: None }).await?.state.nodes;
        let member = members.into_iter().find(|member| member.node_id == node);
        let missing = || Failure::not_found(format!("the cluster has no node {}", node.0));
        let addr = member.ok_or_else(missing)?.addr;
        // Its daemons are moved by the node itself, which must let the client in. A member that is offline has
        // none.
        let let_in = client.send_to(&addr, OpenLogs { wants: vec![Intent::Operate {}] });
        let _ = tokio::time::timeout(ANSWER_TIME, let_in).await;
    } else if !is_list {
        return Err(Failure::usage("name the node with --node ID. See: aspen-cli cluster status"));
    }
    let logs = open(client).await?;
    let (mesh, printer) = signed.shared.reach(client, logs.gate()).await?;
    let node = node.map(|node| node.0.to_string());
    run_admin(&mesh, &signed.signer()?, node.as_deref(), &signed.shared.command, &printer).await?;
    Ok(())
}

pub(super) async fn ice(client: &Client, command: Signed<IceCommand>) -> Result<(), Failure> {
    let logs = open(client).await?;
    let (mesh, printer) = command.shared.reach(client, logs.gate()).await?;
    run_ice(&mesh, &command.signer()?, &command.shared.command, &printer).await
}

pub(super) async fn operator(
    client: &Client,
    command: Signed<OperatorCommand>,
) -> Result<(), Failure> {
    let logs = open(client).await?;
    let (mesh, printer) = command.shared.reach(client, logs.gate()).await?;
    run_operator(&mesh, &command.signer()?, &command.shared.command, &printer).await
}

pub(super) async fn audit(client: &Client, command: Audit) -> Result<(), Failure> {
    let logs = open(client).await?;
    let (mesh, printer) = command.globals.reach(client, logs.gate()).await?;
    run_audit(&mesh, &command.options, &printer).await
}
