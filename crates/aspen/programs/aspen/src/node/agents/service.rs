//! What a server does for agents: adds and removes them, tells them the members, and keeps the names of their
//! logs in the store.

use std::sync::Arc;

use aspen_api::agents::{
    Agent, AgentList, Build, GetAgentMetrics, ListAgents, OpenAgent, RemoveAgent,
};
use aspen_api::cluster::{
    ClusterMember, ClusterStateResult, Done, MAX_VERSION_BYTES, MetricsResult, member_name,
};
use aspen_api::kv::Consistency;
use aspen_api::limits::{MAX_AGENTS, MAX_MACHINE_NAME_BYTES};
use aspen_api::service::{Caller, Family, Origin, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, KeyValueStore, Level, MemberId, Revision, family, invalid};
use aspen_cluster::{ClusterNode, MemberGuard, Proposal};
use aspen_identity::invitations::{INVITATIONS, INVITED};
use aspen_identity::settings::SETTINGS;
use aspen_part::Site;
use aspen_table::{Hex, Only, Txn};
use net_node::{CallContext, PeerAddr, RpcFailure, RpcSender, ServeError, Served};
use net_redex::{NameChange, NameChanges, NameStore};
use net_types::EntityId;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::protocol::{
    ADMIT, AGENT, Admit, CALL_TIMEOUT, METRICS, NamePage, Peer, Peers, READ_NAMES, ReadNames,
    SERVER, SYNC, SYNC_WAIT, Start, SyncReply, SyncRequest, View, WRITE_NAME, WriteName,
};
use super::{AGENTS, Agents};
use crate::node::members::{Guard, LEAVING};
use crate::node::{cluster_settings, health};

/// Names of logs in one message. Each has up to a few KiB.
const NAMES_PER_PAGE: usize = 256;

/// Answers the requests about agents, and the calls of agents.
pub(crate) struct AgentService {
    pub(crate) site: Site,
    pub(crate) node: ClusterNode,
    pub(crate) agents: Agents,
    pub(crate) guard: Arc<Guard>,
}

impl Service for AgentService {
    fn family(&self) -> Family {
        Family { number: family::AGENT, name: "agents", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default()
            .on(&self, |service, _, _: ListAgents| async move {
                Ok(AgentList { agents: service.agents.0.borrow().clone() })
            })
            .on(&self, Self::remove)
            .on(&self, Self::open)
            .on(&self, |service, _, GetAgentMetrics { key }| async move {
                Ok(MetricsResult { text: service.call(key, METRICS, &()).await? })
            })
    }
}

fn unknown(agent: impl std::fmt::Display) -> ApiError {
    let text = format!("node {agent} is no agent. See: aspen cluster status");
    ApiError::new(ErrorCode::NotFound, text)
}

fn unavailable(error: impl ToString) -> RpcFailure {
    RpcFailure::refused("unavailable", error.to_string())
}

impl AgentService {
    /// A service that knows no agent yet.
    pub(crate) fn new(site: &Site, node: &ClusterNode, guard: &Arc<Guard>) -> Arc<Self> {
        let agents = Agents::default();
        Arc::new(Self { site: site.clone(), node: node.clone(), agents, guard: guard.clone() })
    }

    /// Makes an agent of a node whose invitation is valid, and ends the invitation.
    pub(crate) async fn add(
        &self,
        (node_id, addr): (MemberId, PeerAddr),
        (invitation, inviter): (&String, &str),
    ) -> Result<(), ApiError> {
        let key = addr.entity_id;
        let machine = self.site.mesh.machine_of(key.node_id()).unwrap_or_default();
        let place = if machine.is_empty() { String::new() } else { format!(" on {machine}") };
        let what = format!("add the agent {node_id}{place}, invited by {inviter}");
        let agent = Agent { node_id, addr, machine, added_ms: self.node.wall().0, build: None };
        let change = async {
            let others = super::read(&self.site.store, Consistency::Linearizable).await?;
            if others.len() >= MAX_AGENTS {
                let text = format!("a cluster has at most {MAX_AGENTS} agents. Remove one first");
                return Err(ApiError::new(ErrorCode::AtCapacity, text));
            }
            self.ensure_free(node_id, &others)?;
            let key = key.to_string();
            // Without these rows, the agent's key cannot ask to become a server.
            let ended = [INVITATIONS.delete(invitation)?, INVITED.delete(&key)?];
            self.site.store.write([&ended[..], &[AGENTS.set(&key, &agent)?]].concat()).await?;
            Ok(self.node.cluster_state())
        };
        let proposal = Proposal { what, ..Proposal::default() };
        self.guard.admit(&Caller::process(), proposal, Box::pin(change)).await.map(drop)
    }

    /// Refuses a new server with the number of an agent.
    pub(crate) fn ensure_no_agent(&self, node_id: MemberId) -> Result<(), ApiError> {
        ensure_unused(node_id, self.agents.0.borrow().iter().map(|agent| agent.node_id))
    }

    fn ensure_free(&self, node_id: MemberId, agents: &[Agent]) -> Result<(), ApiError> {
        let (members, _) = super::with_servers(&self.node, agents);
        ensure_unused(node_id, members.iter().map(|member| member.node_id))
    }

    async fn remove(
        self: Arc<Self>,
        caller: Caller,
        RemoveAgent { node_id, accepts_loss }: RemoveAgent,
    ) -> Result<ClusterStateResult, ApiError> {
        let agents = super::read(&self.site.store, Consistency::Linearizable).await?;
        let agent =
            agents.iter().find(|it| it.node_id == node_id).ok_or_else(|| unknown(node_id))?;
        let (_, machines) = super::with_servers(&self.node, &agents);
        let what = format!("remove the agent {}", member_name(node_id, &machines));
        let proposal =
            Proposal { what, voters: Vec::new(), leaving: vec![agent.member()], accepts_loss };
        let change = async {
            self.site.store.write(vec![AGENTS.delete(&agent.addr.entity_id.to_string())?]).await?;
            self.agents.load(&self.site.store).await;
            Ok(self.node.cluster_state())
        };
        self.guard.admit(&caller, proposal, Box::pin(change)).await
    }

    /// The agent gets the verdict on the token, and never the token, which it could use itself.
    async fn open(
        self: Arc<Self>,
        caller: Caller,
        OpenAgent { key }: OpenAgent,
    ) -> Result<Done, ApiError> {
        let Origin::Mesh(client) = caller.origin else {
            return Err(invalid("only nodes of the mesh operate agents"));
        };
        let holder = match &caller.token {
            Some(token) => {
                Some((self.site.check_token)(caller.origin, token.0.clone()).await?.holder)
            }
            None => None,
        };
        let admit = Admit { client: client.node_id().0, holder };
        self.call(key, ADMIT, &admit).await.map(|()| Done {})
    }

    async fn call<A: DeserializeOwned>(
        &self,
        key: EntityId,
        method: &str,
        request: &(impl Serialize + Sync),
    ) -> Result<A, ApiError> {
        if !self.agents.contains(key) {
            return Err(unknown(key.node_id()));
        }
        let client = self.site.mesh.client(AGENT).at(key.node_id()).deadline(CALL_TIMEOUT);
        client.call(method, request).await.map_err(|error| {
            let name = health::names(&self.node, &self.agents).of(key.node_id());
            let text = format!("{name} does not answer: {}", error.explanation());
            ApiError::new(ErrorCode::ServiceUnavailable, text)
        })
    }

    /// Answers agents until the result is dropped.
    pub(crate) fn serve(self: &Arc<Self>, names: Arc<dyn NameStore>) -> Result<Served, ServeError> {
        let own = self.clone();
        let service = self.site.mesh.service(SERVER).unlisted();
        let service = service.unary(SYNC, move |context: CallContext, request: SyncRequest| {
            let own = own.clone();
            async move { own.sync(context.entity, request).await.map_err(unavailable) }
        });
        let guarded = GuardedNames { names, agents: self.agents.clone() };
        let reader = guarded.clone();
        service
            .server_stream(READ_NAMES, move |context: CallContext, request, pages| {
                reader.clone().read(context.entity, request, pages)
            })
            .unary(WRITE_NAME, move |context: CallContext, request| {
                guarded.clone().write(context.entity, request)
            })
            .start()
    }

    async fn sync(&self, key: EntityId, request: SyncRequest) -> Result<SyncReply, ApiError> {
        // Before the read, so that no change is missed.
        let mut agent_changes = self.agents.changes();
        let mut server_changes = self.node.watch_members();
        let mut secret_changes = self.site.mesh.watch_secrets();
        let store = &self.site.store;
        let Some(agent) = AGENTS.get(store, &key.to_string()).await? else {
            return Ok(SyncReply::Removed);
        };
        if let Some(start) = &request.start {
            if Level(start.top_level) < self.site.member.feature_level() {
                return Ok(SyncReply::TooOld);
            }
            self.note_start(key, start).await?;
        }
        let view = self.view(agent.value.node_id, Revision(request.secrets_revision)).await?;
        let text = serde_json::to_vec(&view).map_err(|error| invalid(error.to_string()))?;
        let mut hash = [0; 8];
        hash.copy_from_slice(&blake3::hash(&text).as_bytes()[..8]);
        let hash = u64::from_le_bytes(hash);
        if hash != request.known {
            return Ok(SyncReply::Changed { hash, view: Box::new(view) });
        }
        tokio::select! {
            _ = agent_changes.changed() => {}
            _ = server_changes.changed() => {}
            _ = secret_changes.changed() => {}
            () = tokio::time::sleep(SYNC_WAIT) => {}
        }
        Ok(SyncReply::Waited)
    }

    /// Stores the address, the machine and the version of an agent, if they have changed.
    async fn note_start(&self, key: EntityId, start: &Start) -> Result<(), ApiError> {
        let row_key = &key.to_string();
        let machine = &start.machine[..start.machine.floor_char_boundary(MAX_MACHINE_NAME_BYTES)];
        let version = &start.version[..start.version.floor_char_boundary(MAX_VERSION_BYTES)];
        let update = |txn: Txn| async move {
            let Some(old) = txn.get(&AGENTS, row_key).await? else { return Ok(()) };
            let addr = PeerAddr::direct(key, start.addr);
            let build =
                Some(Build { version: version.to_owned(), top_level: Level(start.top_level) });
            let new = Agent { addr, machine: machine.to_owned(), build, ..old.clone() };
            if new != old {
                txn.allow_on_full_disk();
                txn.set(&AGENTS, row_key, &new);
            }
            Ok::<(), ApiError>(())
        };
        self.site.transactor().run(update).await
    }

    async fn view(&self, agent: MemberId, has_secrets: Revision) -> Result<View, ApiError> {
        let store = &self.site.store;
        let agents = super::read(store, Consistency::Linearizable).await?;
        let leaving = LEAVING.scan().keys(store, usize::MAX).await?;
        let settings = SETTINGS.get(store, &Only).await?;
        let (secrets, revision) =
            aspen_mesh_secret_server::secrets_for(&self.site, agent, has_secrets).await?;
        let (members, machines) = super::with_servers(&self.node, &agents);
        let peer = |member: &ClusterMember| {
            let node = member.addr.entity_id.node_id().0;
            Peer {
                node,
                name: member_name(member.node_id, &machines),
                is_server: !member.is_agent(),
                is_voter: member.is_voter,
                is_leaving: leaving.contains(&Hex(node)),
            }
        };
        Ok(View {
            ticket: self.node.ticket()?.to_text().expose().to_owned(),
            secrets: secrets.to_string(),
            secrets_revision: revision.0,
            settings: settings.map(|row| cluster_settings::values(row.value)).unwrap_or_default(),
            peers: Peers(members.iter().map(peer).collect()),
        })
    }
}

fn ensure_unused(id: MemberId, mut used: impl Iterator<Item = MemberId>) -> Result<(), ApiError> {
    if used.any(|other| other == id) {
        let text = format!("another member has the number {id}. Join on an empty folder");
        Err(ApiError::new(ErrorCode::Unauthorized, text))
    } else {
        Ok(())
    }
}

/// The names of the logs, for agents alone.
#[derive(Clone)]
struct GuardedNames {
    names: Arc<dyn NameStore>,
    agents: Agents,
}

impl GuardedNames {
    fn check(&self, caller: EntityId) -> Result<(), RpcFailure> {
        if self.agents.contains(caller) {
            Ok(())
        } else {
            Err(RpcFailure::refused("no_agent", "this server knows no such agent"))
        }
    }

    async fn read(
        self,
        caller: EntityId,
        ReadNames { since, waits }: ReadNames,
        mut sender: RpcSender<NamePage>,
    ) -> Result<(), RpcFailure> {
        self.check(caller)?;
        let changes = self.names.changes(since, waits).await.map_err(unavailable)?;
        // The agent may have been removed during the wait.
        self.check(caller)?;
        for page in pages(changes) {
            sender.send(&page).await?;
        }
        Ok(())
    }

    async fn write(self, caller: EntityId, request: WriteName) -> Result<(), RpcFailure> {
        self.check(caller)?;
        let written = match request {
            WriteName::Add(log) => self.names.add(log),
            WriteName::Update(log) => self.names.update(log),
            WriteName::Remove { name, id } => self.names.remove(name, id),
        };
        written.await.map_err(unavailable)
    }
}

/// Splits changes into at least one page.
pub(super) fn pages(NameChanges { version, changes }: NameChanges) -> Vec<NamePage> {
    let page = |changes| NamePage { version, changes };
    match &changes[..] {
        [] => vec![page(changes)],
        [(at, NameChange::All(logs))] if !logs.is_empty() => {
            let parts = logs.chunks(NAMES_PER_PAGE);
            parts.map(|part| page(vec![(*at, NameChange::All(part.to_vec()))])).collect()
        }
        all => all.chunks(NAMES_PER_PAGE).map(|part| page(part.to_vec())).collect(),
    }
}
