//! How an agent reaches the servers. It stays with one server, and tries the others if that one fails.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::ClusterTicket;
use aspen_api::service::BoxFuture;
use aspen_client::find_members;
use net_node::{Client, MeshNode, NodeId, PeerAddr, RpcError};
use net_redex::{Listed, LogsError, NameChange, NameChanges, NameStore};
use net_types::lock;

use super::protocol::{
    CALL_TIMEOUT, NamePage, READ_NAMES, ReadNames, SERVER, SYNC, SYNC_WAIT, SyncReply, SyncRequest,
    WRITE_NAME, WriteName,
};
use crate::node::host;

/// Time for servers at new addresses to answer a search.
const SEARCH_TIME: Duration = Duration::from_secs(1);

/// The servers of an agent. Clones are handles of the same link.
#[derive(Clone)]
pub(super) struct Link {
    mesh: MeshNode,
    /// The server that has answered last comes first.
    servers: Arc<Mutex<Vec<NodeId>>>,
}

impl Link {
    pub(super) fn new(mesh: &MeshNode, ticket: &ClusterTicket) -> Self {
        let link = Self { mesh: mesh.clone(), servers: Arc::default() };
        link.set_servers(ticket.peers());
        // Agents spread over the servers.
        let mut servers = lock(&link.servers);
        let first = mesh.node_id().0.checked_rem(servers.len() as u64).unwrap_or(0);
        servers.rotate_left(first as usize);
        drop(servers);
        link
    }

    /// Uses these servers from now on, and forgets all others.
    pub(super) fn set_servers(&self, peers: &[PeerAddr]) {
        let is_listed = |id: &NodeId| peers.iter().any(|peer| peer.entity_id.node_id() == *id);
        let gone: Vec<NodeId> = lock(&self.servers).extract_if(.., |id| !is_listed(id)).collect();
        gone.into_iter().for_each(|id| self.mesh.remove_peer(id));
        peers.iter().for_each(|peer| self.add_server(peer));
    }

    fn add_server(&self, peer: &PeerAddr) {
        self.mesh.add_peer(peer.clone());
        let mut servers = lock(&self.servers);
        if !servers.contains(&peer.entity_id.node_id()) {
            servers.push(peer.entity_id.node_id());
        }
    }

    /// Looks for servers under the names of the cluster. They may all have moved, or been replaced.
    pub(super) async fn search(&self, ticket: &ClusterTicket) {
        let Some(identity) = &ticket.identity else { return };
        let found = find_members(identity, ticket.peers(), SEARCH_TIME, SEARCH_TIME).await;
        for (certificate, peer) in found {
            // A stolen server still has a certificate of an earlier epoch.
            if certificate.epoch() >= identity.epoch {
                self.add_server(&peer);
            }
        }
    }

    /// Makes a call at one server after the other. Returns the last error if all fail.
    async fn call<T, F>(&self, wait: Duration, call: impl Fn(Client) -> F) -> Result<T, String>
    where
        F: Future<Output = Result<T, RpcError>>,
    {
        let mut why = "no server is known".to_owned();
        let servers = lock(&self.servers).clone();
        for server in servers {
            let client = self.mesh.client(SERVER).at(server).deadline(wait + CALL_TIMEOUT);
            match self.mesh.while_alive(server, call(client)).await {
                Some(Ok(answer)) => {
                    lock(&self.servers).sort_by_key(|other| *other != server);
                    return Ok(answer);
                }
                Some(Err(error)) => why = error.explanation(),
                None => why = "no server answers".to_owned(),
            }
        }
        Err(why)
    }

    pub(super) async fn sync(&self, request: &SyncRequest) -> Result<SyncReply, String> {
        self.call(SYNC_WAIT, |client| async move { client.call(SYNC, request).await }).await
    }

    fn write(&self, request: WriteName) -> BoxFuture<'_, Result<(), LogsError>> {
        Box::pin(async move {
            let request = &request;
            let call = |client: Client| async move { client.call(WRITE_NAME, request).await };
            self.call(Duration::ZERO, call).await.map_err(LogsError::Unreachable)
        })
    }
}

/// Adds the next page of an answer to the earlier pages.
fn append(all: &mut NameChanges, page: NamePage) {
    // A server that lags must not take the agent back.
    all.version = all.version.max(page.version);
    for (version, change) in page.changes {
        match (all.changes.last_mut(), change) {
            (Some((_, NameChange::All(first))), NameChange::All(more)) => first.extend(more),
            (_, change) => all.changes.push((version, change)),
        }
    }
}

impl NameStore for Link {
    fn id(&self) -> BoxFuture<'_, Result<String, LogsError>> {
        Box::pin(std::future::ready(Ok(host::derive_list_id(&self.mesh))))
    }

    fn add(&self, log: Listed) -> BoxFuture<'_, Result<(), LogsError>> {
        self.write(WriteName::Add(log))
    }

    fn update(&self, log: Listed) -> BoxFuture<'_, Result<(), LogsError>> {
        self.write(WriteName::Update(log))
    }

    fn remove(&self, name: String, id: String) -> BoxFuture<'_, Result<(), LogsError>> {
        self.write(WriteName::Remove { name, id })
    }

    fn changes(&self, since: u64, waits: bool) -> BoxFuture<'_, Result<NameChanges, LogsError>> {
        let read = move |client: Client| async move {
            let mut pages = client.server_stream(READ_NAMES, &ReadNames { since, waits }).await?;
            let mut all = NameChanges { version: since, changes: Vec::new() };
            while let Some(page) = pages.next().await {
                append(&mut all, page?);
            }
            Ok(all)
        };
        let wait = if waits { aspen_logs_server::NAMES_WAIT } else { Duration::ZERO };
        Box::pin(async move { self.call(wait, read).await.map_err(LogsError::Unreachable) })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::node::agents::service::pages;

    #[test]
    fn names_arrive_as_they_were_sent_however_many_pages_they_need() {
        let log = |number: u64| -> Listed {
            let name = number.to_string();
            serde_json::from_value(serde_json::json!({ "name": name, "id": name, "members": [1] }))
                .unwrap()
        };
        let all = |count| vec![(9, NameChange::All((0..count).map(log).collect()))];
        let created = (0..600).map(|number| (9, NameChange::Created(log(number)))).collect();
        for (changes, page_count) in [(vec![], 1), (all(0), 1), (all(600), 3), (created, 3)] {
            let sent = NameChanges { version: 9, changes };
            let pages = pages(sent.clone());
            assert_eq!(pages.len(), page_count);
            let mut received = NameChanges::default();
            pages.into_iter().for_each(|page| append(&mut received, page));
            assert_eq!(received, sent);
        }
    }
}
