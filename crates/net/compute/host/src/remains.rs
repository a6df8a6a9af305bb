//! What a node in maintenance has not given away yet, and what would go wrong if it stopped.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use net_daemons::DaemonHost;
use net_health::Question;
use net_node::NodeId;
use net_operators::{RemainingWork, STOPPING};
use net_redex::Storage;
use tokio::time::{Instant, sleep};

use crate::health::Monitor;

/// Time in which the logs that the node has led have settled with their new leaders, and between two looks.
const SETTLING: (Duration, Duration) = (Duration::from_secs(3), Duration::from_millis(500));

/// Names the daemons of a node and the logs that it leads, beside `others`, for its report.
pub(crate) fn of(
    logs: &Storage,
    daemons: &Arc<DaemonHost>,
    others: Option<RemainingWork>,
    (own, monitor): (NodeId, Arc<OnceLock<Monitor>>),
) -> RemainingWork {
    let (logs, daemons) = (logs.undelivered(), Arc::downgrade(daemons));
    let logs = Arc::new(logs);
    Arc::new(move || {
        let (logs, daemons, others) = (logs.clone(), daemons.clone(), others.clone());
        let monitor = monitor.clone();
        Box::pin(async move {
            let mut all = logs();
            if let Some(daemons) = daemons.upgrade() {
                let here = daemons.remaining().await;
                all.extend(here.into_iter().map(|(name, why)| (format!("daemon {name}"), why)));
            }
            if let Some(others) = others {
                all.extend(others().await);
            }
            if let Some(monitor) = monitor.get().filter(|_| all.is_empty()) {
                let objections = objections(monitor, own).await.into_iter();
                all.extend(objections.map(|why| (STOPPING.to_owned(), why)));
            }
            all
        })
    })
}

/// What would stop or be at risk without a node.
async fn objections(monitor: &Monitor, node: NodeId) -> Vec<String> {
    let (question, begun) =
        (Question { without: vec![node.0], is_for_good: false }, Instant::now());
    loop {
        let verdict = monitor.verdict(&question).await;
        if verdict.faults.is_empty() || !verdict.is_counting && begun.elapsed() > SETTLING.0 {
            return verdict.lines();
        }
        sleep(SETTLING.1).await;
    }
}
