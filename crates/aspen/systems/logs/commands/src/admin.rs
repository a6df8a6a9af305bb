//! The `aspen admin` command: the commands of operators. In a cluster they need the token of an administrator.
//!
//! Nodes have the names and the numbers of members alone. The beginning of an id could mean another node.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use aspen_api::agents::OpenAgent;
use aspen_api::cluster::{ClusterMember, GetMembers};
use aspen_api::kv::Consistency;
use aspen_client::Client;
use aspen_command::members::{member, servers_and_agents};
use aspen_command::{Failure, Outcome, Session};
use aspen_logs::{ClusterLogs, GetAdminKey, Intent, OpenLogs};
use aspen_table::{AUDIT, Hex};
use clap::Args;
use net_commands::admin::{AdminCommand, NodeCommand, run as run_admin};
use net_commands::attach::Role;
use net_commands::audit::AuditDescription;
use net_commands::operators::Signer;
use net_commands::paths::Paths;
use net_commands::{Mesh, Printer};
use net_crypto::{EntityKeypair, load_or_create};
use net_host::MeshKey;
use net_host::machine::new_seed;

/// Time for a node that may be off.
const ANSWER_TIME: Duration = Duration::from_secs(5);

/// Revisions that a line of the audit may arrive late by: its key has the revision that its node had applied.
const AUDIT_OVERLAP: u64 = 100_000;

#[derive(Debug, Args)]
pub(crate) struct AdminArguments {
    #[command(subcommand)]
    command: AdminCommand,
    #[command(flatten)]
    key: OperatorKey,
}

/// The key with which an operator signs.
#[derive(Debug, Args)]
#[command(about = None, long_about = None)]
pub struct OperatorKey {
    /// Your key file, which signs the command. It is created if it is missing. In a mesh, the default is the
    /// key of --identity
    #[arg(long, global = true, value_name = "FILE", env = "ASPEN_OPERATOR_KEY")]
    operator_key: Option<PathBuf>,
}

impl OperatorKey {
    /// The keys of the operator in a mesh.
    pub fn signer_in(&self, paths: &Paths) -> Result<Signer, Failure> {
        if self.operator_key.is_some() { self.signer() } else { paths.signer() }
    }

    /// The keys of the operator, or keys for the moment, which are enough while the cluster has no operators.
    pub fn signer(&self) -> Result<Signer, Failure> {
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
pub async fn open(session: &Session) -> Result<(ClusterLogs, Mesh, Printer), Failure> {
    let client = session.client()?;
    let logs = ClusterLogs::open(client, vec![Intent::Operate {}]).await?;
    let (mut mesh, printer) = session.through(logs.gate()).await?;
    mesh.admin_key = admin_key(client).await?;
    Ok((logs, mesh, printer))
}

/// A client does not know the first secret of the mesh, from which this key derives.
async fn admin_key(client: &Client) -> Result<MeshKey, Failure> {
    let key = client.send(GetAdminKey {}).await?.key.try_into();
    key.map(MeshKey).map_err(|_| Failure::other("invalid answer from the node"))
}

/// A member moves its daemons itself, so it must let the client in. A member that is offline has none.
pub async fn let_in(client: &Client, member: &net_node::PeerAddr) {
    let open = async {
        let servers = client.send(GetMembers { asker: None }).await?.state.nodes;
        if servers.iter().any(|server| server.addr.entity_id == member.entity_id) {
            client.send_to(member, OpenLogs { wants: vec![Intent::Operate {}] }).await.map(drop)
        } else {
            // An agent must not see the token.
            client.send(OpenAgent { key: member.entity_id }).await.map(drop)
        }
    };
    let _ = tokio::time::timeout(ANSWER_TIME, open).await;
}

pub(crate) async fn run(session: &Session, arguments: AdminArguments) -> Result<Outcome, Failure> {
    let AdminArguments { command, key } = arguments;
    if let Some(mut paths) = session.mesh(true)? {
        let subject =
            if matches!(command, AdminCommand::Node(_)) { paths.take_subject()? } else { None };
        let no_deeds = async || Ok(Vec::new());
        let work = async |mesh: &_, printer: &_| {
            run_admin(
                mesh,
                &key.signer_in(&paths)?,
                subject.as_deref(),
                &command,
                no_deeds,
                printer,
            )
            .await
        };
        let role =
            Role { shows_nodes: !matches!(command, AdminCommand::Operator(_)), ..Role::OPERATOR };
        return session.in_mesh(&paths, role, work).await;
    }
    let client = session.client()?;
    let mut subject = None;
    if let Some(node) = &session.mesh_options.node {
        let told = servers_and_agents(client).await?;
        let ClusterMember { node_id, addr, .. } = member(&told, node)?.clone();
        subject = Some(format!("node-{node_id}"));
        let_in(client, &addr).await;
    } else if matches!(&command, AdminCommand::Node(command) if !matches!(command, NodeCommand::Ls))
    {
        return Err(Failure::usage("name the node with --node MACHINE. See: aspen cluster status"));
    }
    let (_access, mesh, printer) = open(session).await?;
    let seen = RefCell::default();
    let changes = async || deeds(client, &seen).await;
    run_admin(&mesh, &key.signer()?, subject.as_deref(), &command, changes, &printer).await?;
    Ok(Outcome::written())
}

/// The lines of the cluster's audit that are not among `seen` yet.
pub async fn deeds(
    client: &Client,
    seen: &RefCell<BTreeSet<(u64, u64, &'static str)>>,
) -> Result<Vec<AuditDescription>, Failure> {
    let newest = seen.borrow().last().map_or(0, |(revision, ..)| *revision);
    let scan = AUDIT.scan().from(&(Hex(newest.saturating_sub(AUDIT_OVERLAP)), Hex(0)));
    let rows = scan.consistency(Consistency::Stale).all(client).await?.complete()?;
    let new = rows.into_iter().filter(|row| {
        seen.borrow_mut().insert((row.key.0.0, row.key.1.0, row.value.effect.word()))
    });
    Ok(new
        .map(|row| AuditDescription {
            at_ms: row.value.at_ms,
            by: row.value.by,
            what: row.value.what,
            effect: row.value.effect.word(),
        })
        .collect())
}
