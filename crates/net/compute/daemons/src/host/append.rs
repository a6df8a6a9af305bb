//! Appends the host's records to the daemon's history.

use std::time::Duration;

use net_daemon::Control;
use net_wire::schema::Wire;
use tokio::time::timeout;

use super::{Host, HostFault};
use crate::history::History;
use crate::record::Record;
use crate::world::{Fault, Follow, Journal, World};

/// Time until something that may work a moment later is tried again.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Time for an event that a log says to have. One that was never safe may be gone.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum size in bytes of a line for the operator.
const MAX_LINE_BYTES: usize = 2_000;

impl<W: World> Host<W> {
    /// Appends to the history what still makes sense after all that others have said. Returns false if nothing
    /// did.
    pub(super) async fn append_record(
        &mut self,
        records: impl Fn(&History) -> Option<Vec<Record>>,
    ) -> Result<bool, HostFault> {
        loop {
            let Some(records) = records(&self.history) else { return Ok(false) };
            for record in &records {
                // Others would not read it.
                record.check().map_err(|error| Fault::Final(error.to_string()))?;
            }
            let events = self.chain.next(&records);
            let at = self.next;
            match self.log.append_at(at, events.clone()).await {
                Ok(first) => {
                    self.is_recovered |= first != at;
                    (first..).zip(&events).for_each(|(seq, event)| self.note_event(seq, event));
                    self.unblock().await?;
                    return Ok(true);
                }
                Err(Fault::Moved(end)) if end < at => return Err(Fault::Lost.into()),
                Err(Fault::Moved(_)) => {
                    let mut is_own = false;
                    while self.next <= at {
                        let Ok(new) = timeout(READ_TIMEOUT, self.tail.next()).await else {
                            self.pause("the daemon's history cannot be read".to_owned()).await?;
                            break;
                        };
                        let new = new?;
                        // The answer to an earlier attempt may have been lost.
                        let taken = new.iter().find(|event| event.seq >= at);
                        is_own |= taken.is_some_and(|event| event.data == events[0]);
                        self.note(new)?;
                    }
                    if is_own {
                        return Ok(true);
                    }
                }
                Err(Fault::Passing(reason)) => self.pause(reason).await?,
                Err(fault) => return Err(fault.into()),
            }
        }
    }

    /// Writes lines for the operator into the history.
    pub(crate) async fn append_lines(&mut self, mut lines: Vec<String>) -> Result<(), HostFault> {
        for line in &mut lines {
            line.truncate(line.floor_char_boundary(MAX_LINE_BYTES));
        }
        let own = self.world.own();
        let noted = |history: &History| {
            let notes = lines.iter().map(|text| Record::Noted { text: text.clone() });
            (history.host == Some(own) && !lines.is_empty()).then(|| notes.collect())
        };
        self.append_record(noted).await.map(drop)
    }

    /// Waits because a log takes nothing, and tells the program and the operator.
    pub(super) async fn pause(&mut self, reason: String) -> Result<(), HostFault> {
        self.show("waiting", Some(reason));
        if !std::mem::replace(&mut self.is_blocked, true) {
            self.control(Control::BackpressureOn { level: 1.0 }).await?;
        }
        tokio::time::sleep(RETRY_DELAY).await;
        Ok(())
    }

    pub(super) async fn unblock(&mut self) -> Result<(), HostFault> {
        if std::mem::take(&mut self.is_blocked) {
            self.control(Control::BackpressureOff).await?;
            self.show("running", None);
        }
        Ok(())
    }
}
