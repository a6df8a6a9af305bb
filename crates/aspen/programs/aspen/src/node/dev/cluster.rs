//! The processes of a development cluster and the client that forms it.
//!
//! Invariants: node `n` stands at index `n - 1` and keeps its port and folder over restarts; no
//! process outlives the cluster.

use std::path::Path;

use aspen_api::cluster::{
    AddLearner, ChangeMembership, GetClusterTicket, GetLeader, PromoteLearner,
};
use aspen_api::{ApiError, ClusterTicket, MemberId};
use aspen_client::{Client, ClientOptions, read_ticket_file};
use data_encoding::HEXLOWER;
use rand_core::{OsRng, RngCore};
use tempfile::TempDir;

use super::process::NodeProcess;
use super::ticket_slot::TicketSlot;
use super::{DevError, flags_of};

/// A cluster of processes. Dropping it kills them.
pub(crate) struct DevCluster {
    nodes: Vec<NodeProcess>,
    client: Client,
    ticket: ClusterTicket,
    slot: Option<TicketSlot>,
    flags: Vec<String>,
    // Last, so that the data goes after the processes.
    folder: TempDir,
}

impl DevCluster {
    /// Starts `count` nodes, makes them the voters of one cluster and leaves its ticket in `slot`, if
    /// there is one.
    pub(crate) async fn start(
        count: u8,
        flags: Vec<String>,
        slot: Option<TicketSlot>,
    ) -> Result<Self, DevError> {
        let folder = tempfile::Builder::new()
            .prefix("aspen-dev-")
            .tempdir()
            .map_err(DevError::io("cannot make a temporary folder"))?;
        let mut secret = [0u8; 32];
        OsRng.fill_bytes(&mut secret);
        let cookie = HEXLOWER.encode(&secret);
        let environment = vec![("ASPEN_COOKIE", cookie)];
        let mut first = NodeProcess::new(1, folder.path(), flags_of(1, &flags), environment)?;
        first.start().await?;
        let ticket = read_ticket_file(&first.ticket_path())
            .ok()
            .flatten()
            .ok_or_else(|| first.failed("wrote no usable ticket"))?;
        let client = Client::connect(&ticket, ClientOptions::default())?;
        let nodes = vec![first];
        let mut cluster = Self { nodes, client, ticket, slot, flags, folder };
        for _ in 1..count {
            cluster.add_learner().await?;
        }
        if count > 1 {
            let members = (1..=u64::from(count)).map(MemberId).collect();
            let change = ChangeMembership { members, accepts_loss: false };
            cluster.client.send(change).await.map_err(DevError::request("change of voters"))?;
        }
        cluster.publish_ticket().await?;
        Ok(cluster)
    }

    /// Starts one more node and adds it as a learner; returns its number.
    pub(crate) async fn add_learner(&mut self) -> Result<u64, DevError> {
        let number = self.nodes.len() as u64 + 1;
        // The ticket brings the mesh secret.
        let environment = vec![("ASPEN_JOIN_TICKET", self.ticket.to_text().expose().to_owned())];
        let mut node = NodeProcess::new(
            number,
            self.folder.path(),
            flags_of(number, &self.flags),
            environment,
        )?;
        node.start().await?;
        let request = AddLearner { node_id: MemberId(number), addr: node.addr()? };
        self.nodes.push(node);
        let what = format!("adding node {number}");
        self.client.send(request).await.map_err(DevError::request(what))?;
        Ok(number)
    }

    /// Makes a learner a voter at once.
    pub(crate) async fn promote(&self, number: u64) -> Result<(), DevError> {
        let request =
            PromoteLearner { learner_id: MemberId(number), replace_node: None, is_force: true };
        let what = format!("promoting node {number}");
        self.client.send(request).await.map_err(DevError::request(what)).map(drop)
    }

    /// Takes a ticket with all members, and leaves it in its place.
    async fn publish_ticket(&mut self) -> Result<(), DevError> {
        let request = GetClusterTicket {};
        let result = self.client.send(request).await.map_err(DevError::request("ticket"))?;
        let parsed: Result<ClusterTicket, _> = result.ticket.expose().parse();
        self.ticket =
            parsed.map_err(|error| DevError::Check(format!("unreadable ticket: {error}")))?;
        if let Some(slot) = &mut self.slot {
            let what = format!("cannot write {}", slot.path().display());
            slot.publish(result.ticket.expose()).map_err(DevError::io(what))?;
            if let Some(token) = self.nodes.first().and_then(NodeProcess::root_token) {
                let what = "cannot write the root token of secrets";
                slot.publish_token(&token).map_err(DevError::io(what))?;
            }
        }
        self.client = self.new_client()?;
        Ok(())
    }

    /// Publishes the ticket again if the cluster has changed its mesh secret.
    pub(crate) async fn follow_secret(&mut self) -> Result<(), DevError> {
        let read = |node: &NodeProcess| read_ticket_file(&node.ticket_path()).ok().flatten();
        let ticket = self.nodes.iter().find_map(read);
        match ticket.filter(|ticket| ticket.mesh_key != self.ticket.mesh_key) {
            Some(ticket) => {
                self.client = Client::connect(&ticket, ClientOptions::default())?;
                self.publish_ticket().await
            }
            None => Ok(()),
        }
    }

    /// A client with an identity and a socket of its own.
    pub(crate) fn new_client(&self) -> Result<Client, DevError> {
        Ok(Client::connect(&self.ticket, ClientOptions::default())?)
    }

    /// The root token of the cluster's secrets.
    pub(crate) fn root_token(&self) -> Option<String> {
        self.nodes.first().and_then(NodeProcess::root_token)
    }

    /// The client that formed the cluster.
    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// A link that logs a browser in at the first node.
    pub(crate) async fn console_link(&mut self) -> Result<String, DevError> {
        let page = self.node(1)?.page()?;
        let addr = self.node(1)?.addr()?;
        // The page itself says how to log in.
        let link = self.client.send_to(&addr, aspen_console::CreateConsoleLink {}).await;
        Ok(page + link.as_ref().map_or("", |link| link.path.expose()))
    }

    pub(crate) fn len(&self) -> usize {
        self.nodes.len()
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// The location of the ticket.
    pub(crate) fn slot(&self) -> Option<&TicketSlot> {
        self.slot.as_ref()
    }

    /// Node `number`, from 1.
    pub(crate) fn node(&mut self, number: u64) -> Result<&mut NodeProcess, DevError> {
        let index = usize::try_from(number).unwrap_or(0).wrapping_sub(1);
        self.nodes.get_mut(index).ok_or_else(|| DevError::Check(format!("no node {number}")))
    }

    /// The number of the node with an id in the mesh.
    pub(crate) fn number_of(&self, id: u64) -> Option<u64> {
        let is_it = |node: &NodeProcess| node.addr().is_ok_and(|at| at.entity_id.node_id().0 == id);
        let index = self.nodes.iter().position(is_it)?;
        Some(index as u64 + 1)
    }

    pub(crate) fn nodes(&mut self) -> impl Iterator<Item = &mut NodeProcess> {
        self.nodes.iter_mut()
    }

    /// The number of the node that leads now.
    pub(crate) async fn leader(&self) -> Result<u64, DevError> {
        let result =
            self.client.send(GetLeader {}).await.map_err(DevError::request("who leads"))?;
        let leader = result.leader.ok_or_else(|| {
            DevError::request("who leads")(ApiError::new(
                aspen_api::ErrorCode::ServiceUnavailable,
                "there is no leader",
            ))
        })?;
        Ok(leader.node_id.0)
    }

    /// Stops the nodes, all at once. Data and ticket go with the cluster.
    pub(crate) async fn stop(&mut self) {
        self.client.shutdown().await;
        self.nodes.iter().for_each(NodeProcess::ask_to_stop);
        for node in &mut self.nodes {
            node.stopped().await;
        }
    }
}
