//! Ensures that each daemon has a live host, and the configured standbys and replicas.
//!
//! The leader of a daemon's history log supervises that daemon, so there is no central scheduler. The
//! supervisor only asks nodes to start. If it wrongly suspects a host, the history decides which node is the
//! host.
//!
//! Invariant: a healthy daemon costs no messages. One [`Heartbeat`] for each node stands for all its daemons.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use net_reconcile::Task;
use net_types::lock;
use tokio::task::JoinHandle;

use crate::controller::Controller;
use crate::placement::Nodes;
use crate::protocol::{Assign, Assignment, DaemonInfo};
use crate::world::Fault;

/// Time until a history is read again that could not be.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Time between two pings of a node that runs supervised daemons. A session rests after a minute without use.
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// Time for the answer.
const PING_TIME: Duration = Duration::from_secs(2);

/// What a supervisor needs of the nodes.
pub(crate) trait Mesh: Nodes {
    /// The daemons whose histories this node leads, once they may be other than in an earlier answer, whose
    /// number is `known`; and the number of this answer.
    fn led(&self, known: Option<u64>) -> impl Future<Output = (u64, Vec<String>)> + Send;

    /// Has a node look after a daemon, and waits until it does something else than is known. Fails if it does
    /// nothing.
    fn attend(
        &self,
        node: u64,
        attend: Assign,
    ) -> impl Future<Output = Result<Assignment, Fault>> + Send + 'static;

    /// Whether a node gives signs of life, as far as this one knows.
    fn hears(&self, node: u64) -> bool;

    /// A node, for people.
    fn title(&self, node: u64) -> String;
}

struct Watched(JoinHandle<()>);

impl Drop for Watched {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// What a node knows of the daemons that it cares for.
#[derive(Default)]
pub(crate) struct Known {
    pub(crate) daemons: Mutex<BTreeMap<String, DaemonInfo>>,
}

pub(crate) type Seen = Arc<Known>;

/// Keeps a live host, standbys and replicas for each daemon.
pub(crate) struct Supervisor<M: Mesh> {
    mesh: M,
    watched: BTreeMap<String, Watched>,
    known: Option<u64>,
    seen: Seen,
}

impl<M: Mesh> Supervisor<M> {
    pub(crate) fn new(mesh: M, seen: Seen) -> Self {
        Self { mesh, watched: BTreeMap::new(), known: None, seen }
    }
}

impl<M: Mesh> Task for Supervisor<M> {
    /// Begins to care for the daemons whose histories this node leads now, as soon as that changes.
    async fn reconcile(&mut self) -> Duration {
        let (answer, led) = self.mesh.led(self.known).await;
        self.known = Some(answer);
        self.watched.retain(|name, _| led.contains(name));
        lock(&self.seen.daemons).retain(|name, _| led.contains(name));
        for name in led {
            let mesh = self.mesh.clone();
            let seen = self.seen.clone();
            self.watched
                .entry(name.clone())
                .or_insert_with(|| Watched(net_task::spawn(controller(mesh, name, seen))));
        }
        Duration::ZERO
    }
}

/// Keeps the sessions with the hosts of the supervised daemons in use. On a session that rests, the death of a
/// host would show seconds later.
pub(crate) struct Heartbeat<M: Mesh> {
    pub(crate) mesh: M,
    pub(crate) seen: Seen,
}

impl<M: Mesh> Task for Heartbeat<M> {
    async fn reconcile(&mut self) -> Duration {
        let hosts: BTreeSet<u64> =
            lock(&self.seen.daemons).values().filter_map(|daemon| daemon.host).collect();
        let pings =
            hosts.into_iter().map(|node| tokio::time::timeout(PING_TIME, self.mesh.ping(node)));
        join_all(pings).await;
        PING_INTERVAL
    }
}

/// Cares for one daemon until this node does not lead its history any more.
async fn controller<M: Mesh>(mesh: M, name: String, seen: Seen) {
    loop {
        let done = match Controller::open(&mesh, &name, &seen).await {
            Ok(mut controller) => controller.run().await,
            Err(fault) => Err(fault),
        };
        if let Err(fault) = done {
            tracing::debug!(target: "net::daemons", daemon = %name, %fault, "a history cannot be read");
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}
