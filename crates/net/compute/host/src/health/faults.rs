//! Collects the faults of this node's logs, blobs and daemons, and the data that the node must still hand over.

use std::sync::{Arc, Mutex, Weak};

use net_blobs::Inventory;
use net_daemons::{DaemonHost, DaemonInfo};
use net_health::{Fault, Handover, Status};
use net_redex::{Logs, NO_LEADER, gone_node};
use net_types::lock;

use super::limits::DROP_REPORT_TIME;

/// Tells faults in words.
type Texts = Box<dyn Fn() -> Vec<String> + Send + Sync>;

/// The parts of a node. They may stop before this is dropped.
pub(crate) struct Parts {
    pub(crate) logs: Logs,
    pub(crate) blobs: Inventory,
    pub(crate) log_faults: Texts,
    pub(crate) blob_faults: Texts,
    pub(crate) daemons: Arc<Mutex<Weak<DaemonHost>>>,
}

impl Parts {
    pub(super) fn faults(&self) -> Vec<Fault> {
        let daemons = lock(&self.daemons).upgrade().map(|host| host.supervised());
        let blobs = (self.blob_faults)().into_iter();
        let blobs = blobs.map(|text| Fault::new(Status::Degraded, "blobs", text));
        let logs = (self.log_faults)().into_iter().filter_map(of_log);
        logs.chain(blobs).chain(daemons.iter().flatten().filter_map(of_daemon)).collect()
    }

    pub(super) fn handover(&self) -> Handover {
        let hosted = lock(&self.daemons).upgrade().map_or(0, |host| host.hosted().len());
        let daemons = Handover { left: hosted as u64, ..Handover::default() };
        self.logs.handover().and(self.blobs.handover()).and(daemons)
    }
}

/// The list of all logs finds those without a leader.
fn of_log(text: String) -> Option<Fault> {
    let caused_by = gone_node(&text).map(|node| node.0).into_iter().collect();
    (!text.ends_with(NO_LEADER))
        .then(|| Fault { caused_by, ..Fault::new(Status::Degraded, "logs", text) })
}

fn of_daemon(daemon: &DaemonInfo) -> Option<Fault> {
    let is_recent = daemon.dropped_at.is_some_and(|at| at.elapsed() < DROP_REPORT_TIME);
    let (state, verb) = match (daemon.phase.as_str(), &daemon.reason) {
        ("running", _) if daemon.dropped > 0 && is_recent => {
            (format!("drops events, {} so far", daemon.dropped), "logs")
        }
        // Only a daemon that its host has stopped has a reason.
        ("running", _) | ("stopped" | "starting", None) => return None,
        ("crash loop", _) => ("is in a crash loop".to_owned(), "logs"),
        ("failed", _) => ("has failed".to_owned(), "logs"),
        ("stopped", _) => ("was stopped by its node".to_owned(), "start"),
        (phase, _) => (format!("is {phase}"), "show"),
    };
    // The reason may have the names and events of a team, so only the command shows it.
    let fault = Fault::new(Status::Degraded, "daemons", format!("a daemon {state}"));
    // A daemon that has not failed by itself waits for its logs.
    let fault = Fault { kind: "daemon".to_owned(), needs_majority: verb == "show", ..fault };
    Some(fault.about(&daemon.name, &format!("daemon {verb}")))
}
