//! Lets an idle daemon sleep: its host asks neither the program nor the input logs how they are.
//!
//! A daemon falls asleep when it is healthy, its state is saved, and nothing has happened for [`SLEEP_AFTER`].
//! An event, a record in its history or a signal wakes it. So does a change in the live holders of an input,
//! because that log may be unreachable now.
//!
//! Invariant: a sleeping daemon sends nothing. Its readers only wait, so its logs can sleep too.

use std::sync::Arc;
use std::time::Duration;

use net_types::NodeId;
use tokio::time::Instant;

use super::Host;
use crate::protocol::DaemonInfo;
use crate::status::info;
use crate::world::World;

/// Time without activity after which a daemon sleeps. Several health checks fit into it.
const SLEEP_AFTER: Duration = Duration::from_secs(30);

/// How long a daemon has been idle.
pub(super) struct Idle {
    since: Instant,
    /// The live holders of its inputs during that time.
    holders: Vec<Vec<NodeId>>,
    is_asleep: bool,
}

impl Idle {
    pub(super) fn new() -> Self {
        Self { since: Instant::now(), holders: Vec::new(), is_asleep: false }
    }
}

impl<W: World> Host<W> {
    /// Notes that something has happened.
    pub(super) fn wake(&mut self) {
        self.idle.since = Instant::now();
        if std::mem::take(&mut self.idle.is_asleep) {
            self.count(|local| local.asleep = None);
        }
    }

    /// Puts the daemon to sleep or wakes it, as is due. Returns whether it sleeps.
    pub(super) fn update_sleep(&mut self) -> bool {
        let holders = self.inputs.live_holders();
        if self.idle.holders != holders {
            self.idle.holders = holders;
            self.wake();
        }
        if !self.idle.is_asleep && self.may_sleep() {
            self.idle.is_asleep = true;
            let identity = self.chain.entity().to_string();
            let status = self.history.spec.as_ref().map(|spec| DaemonInfo {
                phase: "running".to_owned(),
                lag: Some(0),
                ..info(&self.name, identity, spec, &self.history)
            });
            self.count(|local| local.asleep = status.map(Arc::new));
        }
        self.idle.is_asleep
    }

    fn may_sleep(&self) -> bool {
        let is_saved = self.unsaved.0 == 0 && self.saving.is_none() && !self.owes;
        let is_changing = self.history.target().is_some() || self.history.group.held.is_some();
        self.idle.since.elapsed() >= SLEEP_AFTER
            && self.local.borrow().phase == "running"
            && self.inputs.are_at_end()
            && is_saved
            && !is_changing
    }
}
