//! What a host says first, and inputs that are removed and created again.
//!
//! Invariant: the host handles events of another log than before only after an operator has started the daemon
//! again. A group whose number of replicas has changed cannot continue so: its shares name places in the old
//! log.

use net_daemon::Control;

use super::work::GRACE_MS;
use super::{Host, Trouble};
use crate::group::group_of;
use crate::history::History;
use crate::record::{Ask, LogId, Record};
use crate::world::World;

/// Says which logs these positions are about.
pub(super) fn bound(inputs: &[String], read: Vec<u64>, stopped: String) -> Record {
    let inputs = inputs.iter().map(|id| LogId { id: id.clone() }).collect();
    Record::Bound { inputs, read, stopped }
}

impl<W: World> Host<W> {
    /// Says which logs the host reads, before it handles any event. Returns false if the daemon was stopped,
    /// since these logs are others than before.
    pub(super) async fn bind(&mut self) -> Result<bool, Trouble> {
        if self.is_bound {
            return Ok(true);
        }
        let replaced = self.inputs.replaced();
        if replaced.is_empty() {
            let (own, ids) = (self.world.own(), self.inputs.ids());
            let bind = |history: &History| {
                let bound = || vec![bound(&ids, history.read.clone(), String::new())];
                (history.host == Some(own)).then(bound)
            };
            self.say(bind).await?;
        } else if !self.emit().await? {
            return Ok(false);
        } else if self.history.is_restarted && !self.history.group.has_places() {
            let text = format!("continues with the first event of {}", replaced.join(", "));
            self.tell(vec![text]).await?;
            self.inputs.begin_replaced();
            self.save_now(None).await?;
        } else {
            self.halt(&replaced).await?;
            return Ok(false);
        }
        self.is_bound = true;
        Ok(true)
    }

    /// Stops the daemon until an operator knows that its inputs are not what they were.
    async fn halt(&mut self, replaced: &[String]) -> Result<(), Trouble> {
        self.control(Control::Shutdown { grace_ms: GRACE_MS }).await?;
        self.save_now(None).await?;
        let (own, ids, name) = (self.world.own(), self.inputs.ids(), &self.name);
        let (has_places, group) = (self.history.group.has_places(), group_of(name).0);
        let advice = match has_places {
            true => format!(
                "Its replicas share the events by places in the old log. Remove the group with `net-mesh daemon \
                 rm {group}`, and run it again"
            ),
            false => {
                format!("To continue with its first event, run `net-mesh daemon start {name}`")
            }
        };
        let reason = format!(
            "the input log {} was removed and created again. {advice}",
            replaced.join(", ")
        );
        let halt = move |history: &History| {
            let incarnation = history.incarnation;
            let is_host = history.host == Some(own) && (has_places || !history.is_restarted);
            is_host.then(|| {
                vec![
                    Record::Noted { text: format!("stopped: {reason}") },
                    bound(&ids, history.read.clone(), reason.clone()),
                    Record::Asked { ask: Ask::Stop {} },
                    Record::Released { incarnation, heir: None },
                ]
            })
        };
        self.say(halt).await.map(drop)
    }
}
