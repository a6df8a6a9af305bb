//! What a node in maintenance has not given away yet.

use std::sync::Arc;

use net_daemons::DaemonHost;
use net_operators::RemainingWork;
use net_redex::Storage;

/// Names the daemons of a node and the logs that it leads, beside `others`, for its report.
pub(crate) fn of(
    logs: &Storage,
    daemons: &Arc<DaemonHost>,
    others: Option<RemainingWork>,
) -> RemainingWork {
    let (logs, daemons) = (logs.undelivered(), Arc::downgrade(daemons));
    let logs = Arc::new(logs);
    Arc::new(move || {
        let (logs, daemons, others) = (logs.clone(), daemons.clone(), others.clone());
        Box::pin(async move {
            let mut all = logs();
            if let Some(daemons) = daemons.upgrade() {
                let here = daemons.remaining().await;
                all.extend(here.into_iter().map(|(name, why)| (format!("daemon {name}"), why)));
            }
            if let Some(others) = others {
                all.extend(others().await);
            }
            all
        })
    })
}
