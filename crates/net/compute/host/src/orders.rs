//! Executes the one-time orders of operators on daemons and logs.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use net_daemons::{DaemonHost, DaemonsError};
use net_node::NodeId;
use net_operators::{Executor, Order};
use net_redex::Logs;
use net_types::lock;
use tokio::time::{Instant, sleep};

/// Time after which replicas are reported that are still on their node, and between two checks of them.
const EVICTION_TIME: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

type Failures = Vec<(String, String)>;

pub(crate) fn executor(logs: Logs, host: Arc<Mutex<Weak<DaemonHost>>>) -> Executor {
    Arc::new(move |order| {
        let logs = logs.clone();
        let host = lock(&host).clone();
        Box::pin(async move {
            let done = execute(&logs, &host, order).await;
            done.unwrap_or_else(|error| vec![("daemons".to_owned(), error.to_string())])
        })
    })
}

async fn execute(
    logs: &Logs,
    host: &Weak<DaemonHost>,
    order: Order,
) -> Result<Failures, DaemonsError> {
    let none = || DaemonsError::Invalid("this node runs no daemons. Use another node".to_owned());
    let daemons = host.upgrade().map(|host| host.interventions()).ok_or_else(none);
    match order {
        Order::DropReplicas { node, logs: names } => {
            return Ok(evict(logs, NodeId(node), &names, false).await);
        }
        Order::ForceEvictReplica { node, log } => {
            return Ok(evict(logs, NodeId(node), &log, true).await);
        }
        Order::RestartDaemons { node } => daemons?.restart_all(NodeId(node)).await?,
        Order::ClearAvoidList { node } => daemons?.stop_avoiding(Some(NodeId(node))).await?,
        Order::FlushAvoidLists {} => daemons?.stop_avoiding(None).await?,
        Order::InvalidatePlacement { node } => daemons?.invalidate_placement(NodeId(node)).await?,
        Order::ForceRestartDaemon { daemon } => daemons?.force_restart(&daemon).await?,
        Order::ForceCutover { daemon, to } => daemons?.force_cutover(&daemon, NodeId(to)).await?,
        Order::KillMigration { daemon, to } => daemons?.kill_migration(&daemon, NodeId(to)).await?,
    }
    Ok(Vec::new())
}

/// Takes the replicas of some logs from a node, and waits until they are gone. Without force, no name means
/// all.
async fn evict(logs: &Logs, node: NodeId, names: &str, is_forced: bool) -> Failures {
    let mut names: Vec<String> = names.split_whitespace().map(str::to_owned).collect();
    if names.is_empty() && !is_forced {
        let all = match logs.list().await {
            Ok((all, _)) => all.into_iter().map(|log| log.manifest),
            Err(error) => return vec![("the list of logs".to_owned(), error.to_string())],
        };
        names = all.filter(|log| log.members.contains(&node.0)).map(|log| log.name).collect();
    }
    let mut failures = Vec::new();
    let mut moving = Vec::new();
    for name in names {
        match logs.evict(&name, node, is_forced).await {
            Ok(()) => moving.push(name),
            Err(error) => failures.push((format!("log {name}"), error.to_string())),
        }
    }
    let end = Instant::now() + EVICTION_TIME;
    for name in moving {
        while !logs
            .status(&name)
            .await
            .is_ok_and(|it| it.log.manifest.members().all(|id| id != node))
        {
            if Instant::now() >= end {
                failures.push((format!("log {name}"), "its replica has not moved yet".to_owned()));
                break;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
    failures
}
