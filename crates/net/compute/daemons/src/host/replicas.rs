//! The host of one replica in a group: pauses while the group is resized, and ends when the replica is no
//! longer needed.

use super::{HEALTH_CHECK_INTERVAL, Host, HostFault};
use crate::history::History;
use crate::record::{DaemonCommand, Group, Record};
use crate::world::{Follow, World};

impl<W: World> Host<W> {
    /// Whether this replica is to handle events. While the number of replicas changes, it says how far it has
    /// read and waits.
    pub(super) async fn may_continue(&mut self) -> Result<bool, HostFault> {
        let group = &self.history.group;
        if group.held.is_none() {
            self.inputs.skip(|input, next| group.next_from(input, next));
            return if group.has_passed_all(&self.inputs.read()) {
                self.retire().await.map(|()| false)
            } else {
                Ok(true)
            };
        }
        if group.held_at.is_empty() {
            let own = self.world.own();
            let read = self.inputs.read();
            let held = |history: &History| {
                let is_due = history.group.awaits_position();
                let incarnation = history.incarnation;
                let read = read.clone();
                let held = || vec![Record::Held { incarnation, read }];
                (history.host == Some(own) && is_due).then(held)
            };
            self.append_record(held).await?;
            return Ok(false);
        }
        tokio::select! {
            events = self.tail.next() => { let events = events?; self.note(events)?; }
            _ = self.signal.changed() => {}
            () = tokio::time::sleep(HEALTH_CHECK_INTERVAL) => {}
        }
        Ok(false)
    }

    /// Stops this replica, which has handled all of its events.
    async fn retire(&mut self) -> Result<(), HostFault> {
        let own = self.world.own();
        let stop = |history: &History| {
            let text = "stopped: the group has fewer replicas now".to_owned();
            let group = Group { is_over: true, ..history.group.clone() };
            let is_due = history.is_wanted() && history.group.held.is_none();
            let stop = || {
                let grouped = Record::Grouped { group };
                vec![grouped, Record::Noted { text }, Record::Asked { ask: DaemonCommand::Stop {} }]
            };
            (history.host == Some(own) && is_due).then(stop)
        };
        self.append_record(stop).await.map(drop)
    }
}
