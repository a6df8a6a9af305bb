//! Appends a daemon's outputs to its output log, exactly once.
//!
//! The history records the position of the outputs before they are appended. The id of the append derives from
//! that record, so any later host can ask the log whether the append happened. If another writer has taken the
//! position, the history records a new position.
//!
//! Invariant: outputs are at the position that the history recorded last, or not in the log at all.

use tokio::time::timeout;

use super::append::RETRY_DELAY;
use super::process::Part;
use super::{Host, HostFault};
use crate::history::Last;
use crate::record::Output;
use crate::world::{Fault, Follow, Journal, World};

pub(super) fn title(name: &str) -> String {
    format!("the output log {name:?}")
}

/// The id of the append of the outputs that a record has.
pub(crate) fn append_id(history: &str, record: u64) -> [u8; 16] {
    let history = u128::from_str_radix(history, 16).unwrap_or_default();
    (history ^ u128::from(record)).to_be_bytes()
}

/// Whether an earlier host has appended the outputs, though the log does not know the id of that append.
async fn is_out<L: Journal>(log: &L, last: &Last, end: u64) -> Result<bool, Fault> {
    // The log knows the id of each append that it keeps. Equal bytes prove nothing: replicas write them too.
    Ok(end >= last.at + last.outputs.len() as u64 && log.first().await? > last.at)
}

impl<W: World> Host<W> {
    /// Appends the last outputs of the history to their log, unless they are there. Returns false if the daemon
    /// is to end here first: the next host does it then.
    pub(super) async fn emit(&mut self) -> Result<bool, HostFault> {
        while self.owes {
            let last = self.history.last.clone();
            let Some(log) = self.output.clone().filter(|_| !last.outputs.is_empty()) else { break };
            let id = append_id(self.log.id(), last.record);
            let done = self.world.append_once(&log, id, last.at, last.outputs.clone()).await;
            let fault = match done {
                Ok(()) => break,
                Err(Fault::Moved(end)) => {
                    let is_own = self.placed == Some(last.record);
                    match if is_own { Ok(false) } else { is_out(&log, &last, end).await } {
                        Ok(true) => break,
                        Ok(false) if self.assign_position(last, end).await? => continue,
                        Ok(false) => return Ok(false),
                        Err(fault) => fault,
                    }
                }
                Err(fault) => fault,
            };
            let name = self.history.spec.as_ref().map(|spec| title(&spec.output));
            let is_missing = fault == Fault::Missing;
            match fault.of(&name.unwrap_or_default()) {
                Fault::Passing(reason) if !is_missing => self.pause(reason).await?,
                fault => return Err(fault.into()),
            }
            // What an operator says meanwhile is heard.
            if let Ok(events) = timeout(RETRY_DELAY, self.tail.next()).await {
                self.note(events?)?;
            }
            if self.is_over() || self.heir().is_some() || !self.leads() {
                return Ok(false);
            }
        }
        self.owes = false;
        self.unblock().await?;
        Ok(true)
    }

    /// The position for new outputs. Replicas share their log, so a replica asks where that ends now. Its own
    /// last position may be long trimmed, and the next host would then take the outputs for appended and
    /// dropped.
    pub(super) async fn next_position(&mut self) -> u64 {
        let own = self.history.output_at;
        match self.output.clone().filter(|_| !self.history.group.partitionings.is_empty()) {
            Some(log) => log.end().await.unwrap_or(own),
            None => own,
        }
    }

    /// Gives the last outputs another position, since others have appended to their log. Returns false if
    /// another node is the host.
    async fn assign_position(&mut self, last: Last, at: u64) -> Result<bool, HostFault> {
        let outputs = last.outputs.into_iter().map(|data| Output { data }).collect();
        self.ran(Part { read: self.history.read.clone(), outputs, dropped: 0 }, at).await
    }
}
