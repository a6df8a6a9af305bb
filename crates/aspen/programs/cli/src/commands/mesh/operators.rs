//! `admin`, `ice`, `operator` and `audit`: the shared commands, for administrators of the cluster.
//!
//! Nodes have the names and the numbers of members alone. The beginning of an id could mean another node.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use aspen_api::cluster::{ClusterMember, GetMembers};
use aspen_api::kv::Consistency;
use aspen_client::Client;
use aspen_logs::{ClusterLogs, GetAdminKey, Intent, OpenLogs};
use aspen_table::{AUDIT, Hex};
use net_commands::admin::{AdminCommand, run as run_admin};
use net_commands::audit::{Deed, run as run_audit};
use net_commands::ice::{IceCommand, run as run_ice};
use net_commands::operators::{OperatorCommand, Signer, run as run_operator};
use net_commands::{Mesh, Printer};
use net_crypto::{EntityKeypair, load_or_create};
use net_host::MeshKey;
use rand_core::{OsRng, RngCore};

use super::{AuditOptions, Globals, OfNode, OperatorKey, Plain, Signed};
use crate::commands::cluster::members::member;
use crate::outcome::Failure;

/// Time for a node that may be off.
const ANSWER_TIME: Duration = Duration::from_secs(5);

/// Revisions that a line of the audit may arrive late by: its key has the revision that its node had applied.
const AUDIT_OVERLAP: u64 = 100_000;

fn new_seed() -> [u8; 32] {
    let mut seed = [0; 32];
    OsRng.fill_bytes(&mut seed);
    seed
}

impl OperatorKey {
    /// The keys of the operator, or keys for the moment, which are enough while the cluster has no operators.
    pub(super) fn signer(&self) -> Result<Signer, Failure> {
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
pub(super) async fn open(
    client: &Client,
    globals: &Globals,
) -> Result<(ClusterLogs, Mesh, Printer), Failure> {
    let logs = ClusterLogs::open(client, vec![Intent::Operate {}]).await?;
    let (mut mesh, printer) = globals.reach(client, logs.gate()).await?;
    mesh.admin_key = admin_key(client).await?;
    Ok((logs, mesh, printer))
}

/// A client does not know the first secret of the mesh, from which this key derives.
async fn admin_key(client: &Client) -> Result<MeshKey, Failure> {
    let key = client.send(GetAdminKey {}).await?.key.try_into();
    key.map(MeshKey).map_err(|_| Failure::other("invalid answer from the node"))
}

/// A member moves its daemons itself, so it must let the client in. A member that is offline has none.
pub(super) async fn let_in(client: &Client, member: &net_node::PeerAddr) {
    let opened = client.send_to(member, OpenLogs { wants: vec![Intent::Operate {}] });
    let _ = tokio::time::timeout(ANSWER_TIME, opened).await;
}

pub(super) async fn admin(client: &Client, command: OfNode) -> Result<(), Failure> {
    let OfNode { signed, node } = command;
    let is_list = matches!(signed.shared.command, AdminCommand::Ls);
    let mut name = None;
    if let Some(node) = node {
        let told = client.send(GetMembers { asker: None }).await?;
        let ClusterMember { node_id, addr, .. } = member(&told, &node)?.clone();
        name = Some(format!("node-{node_id}"));
        let_in(client, &addr).await;
    } else if !is_list {
        return Err(Failure::usage(
            "name the node with --node MACHINE. See: aspen-cli cluster status",
        ));
    }
    let (_access, mesh, printer) = open(client, &signed.shared.globals).await?;
    run_admin(&mesh, &signed.key.signer()?, name.as_deref(), &signed.shared.command, &printer)
        .await?;
    Ok(())
}

pub(super) async fn ice(client: &Client, command: Signed<IceCommand>) -> Result<(), Failure> {
    let (_access, mesh, printer) = open(client, &command.shared.globals).await?;
    run_ice(&mesh, &command.key.signer()?, &command.shared.command, &printer).await
}

pub(super) async fn operator(
    client: &Client,
    command: Signed<OperatorCommand>,
) -> Result<(), Failure> {
    let (_access, mesh, printer) = open(client, &command.shared.globals).await?;
    run_operator(&mesh, &command.key.signer()?, &command.shared.command, &printer).await
}

pub(super) async fn audit(client: &Client, command: Plain<AuditOptions>) -> Result<(), Failure> {
    let (_access, mesh, printer) = open(client, &command.globals).await?;
    let seen = RefCell::default();
    let changes = async || deeds(client, &seen).await;
    run_audit(&mesh, &command.options, changes, &printer).await
}

/// The lines of the cluster's audit that are not among `seen` yet.
pub(super) async fn deeds(
    client: &Client,
    seen: &RefCell<BTreeSet<(u64, u64, &'static str)>>,
) -> Result<Vec<Deed>, Failure> {
    let newest = seen.borrow().last().map_or(0, |(revision, ..)| *revision);
    let scan = AUDIT.scan().from(&(Hex(newest.saturating_sub(AUDIT_OVERLAP)), Hex(0)));
    let rows = scan.consistency(Consistency::Stale).all(client).await?.complete()?;
    let new = rows.into_iter().filter(|row| {
        seen.borrow_mut().insert((row.key.0.0, row.key.1.0, row.value.effect.word()))
    });
    Ok(new
        .map(|row| Deed {
            at_ms: row.value.at_ms,
            by: row.value.by,
            what: row.value.what,
            effect: row.value.effect.word(),
        })
        .collect())
}
