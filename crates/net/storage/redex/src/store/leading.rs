//! Lists the logs that this node leads, for monitoring.
//!
//! Invariant: listing reads no disk, and costs a few microseconds per log.

use std::sync::Arc;

use super::{LocalLog, ReplicaHandle, Store};
use crate::Manifest;
use crate::seek::next_event;

/// A log, as the node that leads it knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LedLog {
    /// What it is, and which nodes keep it.
    pub manifest: Arc<Manifest>,
    /// Replicas that have answered lately, this one included.
    pub in_contact: usize,
    /// Replicas that must have an event before it is acknowledged.
    pub needed: usize,
    /// The sequence number of the next event, unless that would take the disk.
    pub next: Option<u64>,
    /// Bytes of the files of this replica.
    pub bytes: u64,
    /// What is wrong with it.
    pub fault: Option<String>,
}

impl ReplicaHandle {
    fn led(&self) -> Option<LedLog> {
        if !self.leads() {
            return None;
        }
        let view = self.view.borrow().clone();
        let (in_contact, needed, _) = view.contact;
        let is_at_hand =
            view.committed.checked_sub(1).is_some_and(|last| self.log.is_in_memory(last));
        Some(LedLog {
            manifest: view.manifest,
            in_contact,
            needed,
            next: is_at_hand.then(|| next_event(&self.log, view.committed).ok()).flatten(),
            bytes: self.log.file_bytes(),
            fault: self.fault(),
        })
    }
}

impl Store {
    /// The logs that this node leads, by name.
    pub(crate) fn led(&self) -> Vec<LedLog> {
        let led = |held: &Arc<LocalLog>| held.running().ok()?.led();
        self.all().iter().filter_map(led).collect()
    }
}
