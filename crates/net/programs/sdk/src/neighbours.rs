//! Connects an SDK program to the other nodes on this machine.
//!
//! Invariants:
//! - A node that starts later, or restarts on another port, is found within [`SCAN_INTERVAL`].
//! - If no such node is left, this program becomes the machine's entry point, so that others still find the
//!   mesh.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use net_host::machine::{Machine, RunFile};
use net_node::{EntityId, MeshNode, PeerAddr};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::{Error, ErrorKind};

/// Name under which a program is found as the node of this machine.
const RUN_FILE_NAME: &str = "program";
/// Time between two checks of which nodes run.
const SCAN_INTERVAL: Duration = Duration::from_millis(500);
/// The same while this node is new: programs that start together find each other before they publish.
const FIRST_SCAN_INTERVAL: Duration = Duration::from_millis(20);
/// Time for which it is.
const FAST_SCAN_PERIOD: Duration = Duration::from_secs(3);
/// Time for the first session.
pub(crate) const CONNECT_TIME: Duration = Duration::from_secs(10);

/// Keeps sessions with the other nodes of this machine.
pub(crate) struct Neighbours {
    mesh: MeshNode,
    machine: Machine,
    /// Where each of them listens, and what keeps the session.
    known: BTreeMap<EntityId, (SocketAddr, AbortHandle)>,
    run_file: Option<RunFile>,
}

impl Drop for Neighbours {
    fn drop(&mut self) {
        self.known.values().for_each(|(_, keeping)| keeping.abort());
    }
}

impl Neighbours {
    pub(crate) fn new(mesh: MeshNode, machine: Machine) -> Self {
        Self { mesh, machine, known: BTreeMap::new(), run_file: None }
    }

    /// Waits for a session with one of the nodes. If none runs, has others find this one.
    pub(crate) async fn join(&mut self) -> Result<(), Error> {
        let end = Instant::now() + CONNECT_TIME;
        loop {
            // The node that was there at first may end meanwhile.
            self.scan()?;
            let has_session = |entity: &EntityId| self.mesh.has_session(entity.node_id());
            if self.run_file.is_some() || self.known.keys().any(has_session) {
                return Ok(());
            }
            if Instant::now() >= end {
                let addresses: Vec<_> =
                    self.known.values().map(|(addr, _)| addr.to_string()).collect();
                let message = format!("the node at {} does not answer", addresses.join(" and "));
                return Err(Error::new(ErrorKind::Unavailable, message)
                    .with_hint("Check that it runs, and that it uses the same mesh secret"));
            }
            tokio::time::sleep(FIRST_SCAN_INTERVAL).await;
        }
    }

    /// Keeps up with the nodes of this machine until it is dropped.
    pub(crate) async fn follow(mut self) {
        let begun = Instant::now();
        loop {
            let is_new = begun.elapsed() < FAST_SCAN_PERIOD;
            tokio::time::sleep(if is_new { FIRST_SCAN_INTERVAL } else { SCAN_INTERVAL }).await;
            if let Err(error) = self.scan() {
                tracing::warn!(%error, "other programs do not find this node");
            }
        }
    }

    fn scan(&mut self) -> Result<(), Error> {
        let own = self.mesh.entity_id();
        let running = self.machine.running().into_iter().map(|it| (it.identity, it.addr));
        let running: BTreeMap<_, _> = running.filter(|(entity, _)| *entity != own).collect();
        self.known.retain(|entity, (addr, keeping)| {
            let now = running.get(entity);
            if now == Some(addr) {
                return true;
            }
            keeping.abort();
            if now.is_some() {
                // It listens at another port since it started again.
                self.mesh.disconnect(entity.node_id());
            }
            false
        });
        for (entity, addr) in &running {
            if !self.known.contains_key(entity) {
                self.mesh.add_peer(PeerAddr::direct(*entity, *addr));
                let mesh = self.mesh.clone();
                let peer = entity.node_id();
                let keeping = net_task::spawn(async move { mesh.keep_session(peer).await });
                self.known.insert(*entity, (*addr, keeping.abort_handle()));
            }
        }
        if running.is_empty() && self.run_file.is_none() {
            self.run_file = self.machine.claim_run_file(RUN_FILE_NAME)?;
            if let Some(run_file) = &mut self.run_file {
                run_file.tell(own, self.mesh.local_addr())?;
            }
        }
        Ok(())
    }
}
