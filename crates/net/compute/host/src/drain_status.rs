//! Reports what a node in maintenance still has to hand over, and what would break if it stopped now.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use net_daemons::DaemonHost;
use net_health::Question;
use net_node::NodeId;
use net_operators::{RemainingWork, STOPPING};
use net_reconcile::Objections;
use net_redex::Storage;
use tokio::time::{Instant, sleep};

use crate::health::Monitor;

/// Time in which the logs that the node has led have settled with their new leaders, and between two checks.
const SETTLE_TIMES: (Duration, Duration) = (Duration::from_secs(3), Duration::from_millis(500));
/// Time for a count of all data. It continues afterwards, so that a later request finds its result.
const COUNT_TIME: Duration = Duration::from_secs(20);

/// Names the daemons of a node and the logs that it leads, beside `others`, for its report.
pub(crate) fn of(
    logs: &Storage,
    daemons: &Arc<DaemonHost>,
    others: Option<RemainingWork>,
    objections: Objections,
) -> RemainingWork {
    let logs = logs.undelivered();
    let daemons = Arc::downgrade(daemons);
    let logs = Arc::new(logs);
    Arc::new(move || {
        let logs = logs.clone();
        let daemons = daemons.clone();
        let others = others.clone();
        let objections = objections.clone();
        Box::pin(async move {
            let mut all = logs();
            if let Some(daemons) = daemons.upgrade() {
                let here = daemons.remaining().await;
                all.extend(here.into_iter().map(|(name, why)| (format!("daemon {name}"), why)));
            }
            if let Some(others) = others {
                all.extend(others().await);
            }
            if all.is_empty() {
                all.extend(objections().await.into_iter().map(|why| (STOPPING.to_owned(), why)));
            }
            all
        })
    })
}

/// What would stop or be at risk without a node. It guards the node's drain and maintenance.
pub(crate) fn objections(node: NodeId, monitor: &Arc<OnceLock<Monitor>>) -> Objections {
    let monitor = Arc::downgrade(monitor);
    Arc::new(move || {
        let monitor = monitor.upgrade().and_then(|monitor| monitor.get().cloned());
        Box::pin(async move {
            let Some(monitor) = monitor else {
                return vec!["cannot tell what depends on the node: it starts or stops".to_owned()];
            };
            let question = Question { without: vec![node.0], is_for_good: false };
            let begun = Instant::now();
            loop {
                let verdict = monitor.verdict(&question).await;
                let max_wait = if verdict.is_counting { COUNT_TIME } else { SETTLE_TIMES.0 };
                if verdict.faults.is_empty() || begun.elapsed() > max_wait {
                    return verdict.lines();
                }
                sleep(SETTLE_TIMES.1).await;
            }
        })
    })
}
