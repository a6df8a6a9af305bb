//! `admin`, `ice`, `operator` and `audit`: the shared commands, for administrators of the cluster.
//!
//! Nodes have the names and the numbers of members alone. The beginning of an id could mean another node.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use aspen_api::cluster::{ClusterMember, GetMembers};
use aspen_api::kv::Consistency;
use aspen_client::Client;
use aspen_logs::{ClusterLogs, Intent, MEMBER_CHANGES, OpenLogs};
use clap::Subcommand;
use net_commands::admin::{AdminCommand, run as run_admin};
use net_commands::audit::{Deed, run as run_audit};
use net_commands::ice::{IceCommand, run as run_ice};
use net_commands::operators::{OperatorCommand, Signer, run as run_operator};
use net_crypto::{EntityKeypair, load_or_create};
use rand_core::{OsRng, RngCore};

use super::{Audit, OfNode, Signed};
use crate::commands::cluster::members::member;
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
    let mut name = None;
    if let Some(node) = node {
        let told = client.send(GetMembers { asker: None }).await?;
        let ClusterMember { node_id, addr, .. } = member(&told, &node)?.clone();
        name = Some(format!("node-{node_id}"));
        // Its daemons are moved by the node itself, which must let the client in. A member that is offline has
        // none.
        let let_in = client.send_to(&addr, OpenLogs { wants: vec![Intent::Operate {}] });
        let _ = tokio::time::timeout(ANSWER_TIME, let_in).await;
    } else if !is_list {
        return Err(Failure::usage(
            "name the node with --node MACHINE. See: aspen-cli cluster status",
        ));
    }
    let logs = open(client).await?;
    let (mesh, printer) = signed.shared.reach(client, logs.gate()).await?;
    run_admin(&mesh, &signed.signer()?, name.as_deref(), &signed.shared.command, &printer).await?;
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
    let known = AtomicUsize::new(0);
    let changes = async || {
        let rows =
            MEMBER_CHANGES.scan().consistency(Consistency::Stale).all(client).await?.complete()?;
        let new = rows.into_iter().skip(known.load(Ordering::Relaxed)).map(|row| row.value);
        let new: Vec<_> =
            new.map(|it| Deed { at_ms: it.at_ms, by: it.by, what: it.what }).collect();
        known.fetch_add(new.len(), Ordering::Relaxed);
        Ok(new)
    };
    run_audit(&mesh, &command.options, changes, &printer).await
}
