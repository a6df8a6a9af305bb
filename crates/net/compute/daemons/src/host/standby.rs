//! The standby role: replays the host's steps, and takes over on a move or a failure.

use std::time::Duration;

use bytes::Bytes;
use net_types::EntityId;
use tokio::time::{Instant, timeout};

use super::{Host, HostFault, Signal};
use crate::history::History;
use crate::operator::send;
use crate::record::{ForkPoint, Record};
use crate::world::{Fault, Follow, Journal, World};

/// Time until a node says again that it is ready.
const READY_INTERVAL: Duration = Duration::from_secs(1);

/// Time until a node looks again whether it is still needed.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(60);

impl<W: World> Host<W> {
    /// Makes the steps of the history that the program has not made.
    async fn catch_up(&mut self) -> Result<(), HostFault> {
        if self.history.inputs != self.bound.0 || self.history.output != self.bound.1 {
            // From there on the steps are about other logs.
            return Err(HostFault::Astray);
        }
        if self.history.spec.as_ref().is_some_and(|spec| spec.rewinds != self.rewinds) {
            return Err(HostFault::Astray);
        }
        while let Some((at, until)) = self.history.step_after(self.done) {
            if self.history.saved.as_ref().is_some_and(|saved| {
                // From there on another program made the steps.
                saved.program != self.program_name && at >= saved.since
            }) {
                return Err(HostFault::Astray);
            }
            let (events, gaps) = self.inputs.repeat(&until).await?;
            self.note_missing(gaps);
            self.check_missing()?;
            let events = self.own_events(events).await;
            // As the host, this node must save them soon: their log may drop them.
            self.unsaved.0 += events.len() as u64;
            self.handle(events).await?;
            self.done = Some(at);
            // The host has told them.
            self.lines();
        }
        self.count(|local| local.done = self.missing.is_none().then(|| self.done.unwrap_or(0)));
        self.history.forget_steps(self.done);
        self.check_missing()?;
        let saved = self.history.saved.as_ref();
        if saved.is_some_and(|saved| saved.program != self.program_name) {
            Err(HostFault::Astray)
        } else {
            Ok(())
        }
    }

    /// The state after all steps of the history, and the point at which a fork with it begins.
    pub(crate) async fn fork(
        &mut self,
        fork_key: EntityId,
    ) -> Result<(Bytes, ForkPoint), HostFault> {
        self.catch_up().await?;
        if let Some(missing) = &self.missing {
            return Err(Fault::Final(missing.text()).into());
        }
        if let Some(log) = self.inputs.replaced().first() {
            return Err(
                Fault::Final(format!("its input {log} was replaced. Start it first")).into()
            );
        }
        let state = self.with(|program| program.snapshot()).await?;
        let hashed = state.clone();
        let hash =
            self.world.work(move || net_crypto::digest(b"net-daemon-state-v1", &[&hashed])).await;
        let point = ForkPoint {
            parent: self.name.clone(),
            parent_key: self.chain.entity(),
            fork_key,
            history: self.log.id().to_owned(),
            head: self.chain.head(),
            read: self.inputs.read(),
            state: hash.to_vec().into(),
        };
        Ok((state, point))
    }

    /// The ids of the logs that the program has read.
    pub(crate) fn input_ids(&self) -> Vec<String> {
        self.inputs.ids()
    }

    /// Follows the host until this node may take over. Returns false if it will not.
    pub(super) async fn stand_by(&mut self) -> Result<bool, HostFault> {
        let own = self.world.own();
        let known = self.history.incarnation;
        loop {
            self.catch_up().await?;
            let Signal { gone, leaves, standby_until, .. } = *self.signal.borrow_and_update();
            let may_claim = |history: &History| {
                history.host.is_none_or(|host| host == own) || gone == Some(history.incarnation)
            };
            if leaves || !self.history.is_wanted() {
                // A former run of this node may not have said that it ended.
                self.release().await?;
                return Ok(false);
            }
            if self.leads() && self.history.incarnation > known {
                // The host has handed the daemon over. No earlier run of this node has used the incarnation.
                return Ok(true);
            }
            if may_claim(&self.history) {
                let claim = |history: &History| {
                    let may = history.is_wanted() && may_claim(history);
                    let incarnation = history.incarnation + 1;
                    may.then(|| vec![Record::Claimed { host: own, incarnation }])
                };
                if self.append_record(claim).await? {
                    // The host before may have said more.
                    self.catch_up().await?;
                    return Ok(true);
                }
                continue;
            }
            let standby_until = standby_until.filter(|until| *until > Instant::now());
            if self.history.target() == Some(own) {
                if self.history.ready != Some(own) && self.missing.is_none() {
                    self.report().await?;
                    // What came with it may have made this node the next host.
                    continue;
                }
            } else if self.history.host.is_some() && standby_until.is_none() {
                // Nothing more is asked of this node.
                return Ok(false);
            }
            let end = standby_until.unwrap_or_else(|| Instant::now() + IDLE_CHECK_INTERVAL);
            tokio::select! {
                events = self.tail.next() => { let events = events?; self.note(events)?; }
                changed = self.signal.changed() => if changed.is_err() { return Ok(false); },
                () = tokio::time::sleep_until(end) => {}
            }
        }
    }

    /// Says that this node can take the daemon over, and waits until that is in the history.
    async fn report(&mut self) -> Result<(), HostFault> {
        let own = self.world.own();
        match send(&self.world, &self.name, &Record::Ready { node: own }).await {
            // It is said again.
            Ok(()) | Err(Fault::Passing(_) | Fault::Moved(_)) => {}
            Err(fault) => return Err(fault.into()),
        }
        let read = async {
            while self.history.target() == Some(own) && self.history.ready != Some(own) {
                let events = self.tail.next().await?;
                self.note(events)?;
            }
            Ok::<(), Fault>(())
        };
        Ok(timeout(READY_INTERVAL, read).await.unwrap_or(Ok(()))?)
    }
}
