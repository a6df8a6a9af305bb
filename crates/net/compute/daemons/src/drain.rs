//! Drains a node: moves all its daemons to other nodes.

use std::time::Duration;

use tokio::time::{Instant, timeout};

use crate::hosts::Hosts;
use crate::node::NodeWorld;
use crate::operator::{self, read_history};
use crate::orders::check_freeze;
use crate::placement::candidates;
use crate::protocol::DaemonsResult;
use crate::record::{DaemonCommand, Spec};
use crate::server::{SHUTDOWN_TIMEOUT, closed};
use crate::supervisor::Mesh;
use crate::world::World;

/// Time between two checks of daemons that are to move.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The daemons of a node that is to have none, and why each is still there.
pub(crate) async fn remaining(world: &NodeWorld) -> Vec<(String, String)> {
    let own = world.own();
    let mut left = Vec::new();
    for name in world.hosts.get().map(Hosts::list).unwrap_or_default().into_keys() {
        let history = match read_history(world, &name).await {
            Ok(history) => history,
            Err(fault) => {
                left.push((name, format!("its history cannot be read: {fault}")));
                continue;
            }
        };
        let Some(spec) = history.spec.as_ref().filter(|_| history.host == Some(own)) else {
            continue;
        };
        let reason = match spec.target.filter(|target| *target != own) {
            Some(target) => format!("it is moving to {}", world.title(target)),
            None => {
                let targets = candidates(world, &name, spec, Some(own)).await;
                if !targets.is_empty() {
                    "it moves next".to_owned()
                } else if spec.requires.is_empty() {
                    "no other node runs daemons".to_owned()
                } else {
                    format!("no other node has `{}`", spec.requires)
                }
            }
        };
        left.push((name, reason));
    }
    left
}

/// Moves all daemons of this node to others. Those that no other node takes in time are stopped here, and start
/// elsewhere as soon as a node takes them. Returns their names.
pub(crate) async fn drain(world: &NodeWorld, time: Duration) -> DaemonsResult<Vec<String>> {
    let until = Instant::now() + time;
    let own = world.own();
    let hosts = world.hosts.get().ok_or_else(closed)?;
    hosts.close(true);
    while Instant::now() < until {
        let names = hosts.list().into_keys().collect::<Vec<_>>();
        if names.is_empty() {
            return Ok(Vec::new());
        }
        for name in names {
            // One that cannot be read now is read again.
            let Ok(history) = read_history(world, &name).await else { continue };
            match history.spec.as_ref().filter(|_| history.host == Some(own)) {
                Some(spec) if spec.target.is_none() => {
                    move_away(world, &name, spec).await?;
                }
                Some(_) => {}
                // A standby: the node that cares for the daemon finds another one.
                None => hosts.dismiss(&name),
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    // A freeze would keep them from starting elsewhere.
    check_freeze(world).await?;
    let left = hosts.list().into_keys().collect();
    let _ = timeout(SHUTDOWN_TIMEOUT, hosts.leave()).await;
    Ok(left)
}

async fn move_away(world: &NodeWorld, name: &str, spec: &Spec) -> DaemonsResult<()> {
    let others = candidates(world, name, spec, Some(world.own())).await;
    let Some(to) = others.into_iter().next() else { return Ok(()) };
    let reason = format!("its host {} is drained", world.title(world.own()));
    let Some(begun) = world.reconciler.begin("move daemon", name, &reason) else {
        return check_freeze(world).await;
    };
    let asked = operator::ask(world, name, DaemonCommand::move_to(to, &reason)).await;
    begun.end(asked.clone().map_err(|fault| fault.to_string()));
    Ok(asked?)
}
