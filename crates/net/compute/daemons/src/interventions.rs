//! Executes signed operator commands on daemons, such as a forced restart or a forced cutover.

use std::time::Duration;

use futures_util::future::join_all;
use net_node::NodeId;
use tokio::time::{Instant, sleep};

use crate::node::NodeWorld;
use crate::operator::ask;
use crate::orders::{check_freeze, find};
use crate::placement::Nodes;
use crate::protocol::{Assign, DaemonInfo, DaemonsError, DaemonsResult};
use crate::record::DaemonCommand;
use crate::status::{list, show};
use crate::supervisor::Mesh;
use crate::world::World;

/// Time until a daemon runs again, and between two checks of it.
const START_TIME: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The commands of operators about daemons. Those that are forced also work during a freeze.
pub struct Interventions(pub(crate) NodeWorld);

fn invalid<T>(text: String) -> DaemonsResult<T> {
    Err(DaemonsError::Invalid(text))
}

impl DaemonInfo {
    /// Whether its program handles events now.
    pub fn works(&self) -> bool {
        matches!(&*self.phase, "running" | "degraded" | "unhealthy")
    }
}

impl Interventions {
    async fn daemons_of(&self, node: NodeId) -> DaemonsResult<Vec<DaemonInfo>> {
        let mut all = list(&self.0).await?;
        let may_be_there = |it: &&DaemonInfo| {
            it.phase == "unreachable" && it.host.is_none_or(|host| host == node.0)
        };
        if let Some(daemon) = all.iter().find(may_be_there) {
            return invalid(format!(
                "nothing was changed: the daemon {} is unreachable",
                daemon.name
            ));
        }
        all.retain(|daemon| daemon.host == Some(node.0));
        Ok(all)
    }

    /// Waits until a daemon has started again after an incarnation.
    async fn started(&self, name: &str, incarnation: u64) -> DaemonsResult<()> {
        let end = Instant::now() + START_TIME;
        loop {
            sleep(POLL_INTERVAL).await;
            let daemon = show(&self.0, name).await?;
            let is_new = daemon.incarnation > incarnation;
            if is_new && daemon.works() {
                return Ok(());
            }
            if is_new && daemon.reason.is_some() || Instant::now() >= end {
                return invalid(format!(
                    "the daemon {name} does not run again: {}",
                    daemon.reason.unwrap_or(daemon.phase)
                ));
            }
        }
    }

    /// Restarts the working daemons of a node from their saved states, one at a time. Stops at the first
    /// failure.
    #[net_task::boxed]
    pub async fn restart_all(&self, node: NodeId) -> Result<(), DaemonsError> {
        for daemon in self.daemons_of(node).await?.into_iter().filter(DaemonInfo::works) {
            check_freeze(&self.0).await?;
            // A daemon that has moved meanwhile has started again elsewhere.
            self.0.call::<_, ()>(node.0, "restart", &(&daemon.name, false)).await?;
            self.started(&daemon.name, daemon.incarnation).await?;
        }
        Ok(())
    }

    /// Ends the program of a daemon as a crash would, and starts it without a delay.
    #[net_task::boxed]
    pub async fn force_restart(&self, name: &str) -> Result<(), DaemonsError> {
        let (history, _) = find(&self.0, name).await?;
        let Some(host) = history.host else {
            return invalid(format!("no node runs the daemon {name}"));
        };
        self.0.call::<_, ()>(host, "restart", &(name, true)).await?;
        self.started(name, history.incarnation).await
    }

    /// Lets the daemons of a node move at once, also pinned daemons.
    #[net_task::boxed]
    pub async fn invalidate_placement(&self, node: NodeId) -> Result<(), DaemonsError> {
        for daemon in self.daemons_of(node).await?.iter().filter(|daemon| daemon.target.is_none()) {
            ask(&self.0, &daemon.name, DaemonCommand::Unpin {}).await?;
        }
        Ok(())
    }

    /// Takes a node off the avoid lists of all nodes, or empties the lists. The list of a node that is away
    /// does not count.
    #[net_task::boxed]
    pub async fn stop_avoiding(&self, node: Option<NodeId>) -> Result<(), DaemonsError> {
        let node = node.map(|node| node.0);
        let runners = self.0.runners();
        let calls: Vec<_> = runners
            .into_iter()
            .filter(|(to, _)| *to == self.0.own() || self.0.hears(*to))
            .map(|(to, _)| self.0.call::<_, ()>(to, "forgive", &node))
            .collect();
        join_all(calls).await.into_iter().collect()
    }

    /// The incarnation of a daemon that is moving to a node.
    async fn moving(&self, name: &str, to: NodeId) -> DaemonsResult<u64> {
        let (history, spec) = find(&self.0, name).await?;
        if spec.target == Some(to.0) {
            Ok(history.incarnation)
        } else {
            invalid(format!("the daemon {name} is no longer moving to {to}"))
        }
    }

    /// Has the target of a move take the daemon without its host. The history fences that host, as after a
    /// failure.
    #[net_task::boxed]
    pub async fn force_cutover(&self, name: &str, to: NodeId) -> Result<(), DaemonsError> {
        let gone = self.moving(name, to).await?;
        self.0
            .attend(to.0, Assign { daemon: name.to_owned(), gone: Some(gone), ..Assign::default() })
            .await?;
        self.started(name, gone).await
    }

    /// Gives a move up.
    #[net_task::boxed]
    pub async fn kill_migration(&self, name: &str, to: NodeId) -> Result<(), DaemonsError> {
        self.moving(name, to).await?;
        ask(&self.0, name, DaemonCommand::Stay {}).await?;
        if find(&self.0, name).await?.0.host == Some(to.0) {
            invalid(format!("the daemon {name} has reached {to} meanwhile"))
        } else {
            Ok(())
        }
    }
}
