//! Saves snapshots of a daemon's state for other nodes, while the program keeps running.

use std::time::Duration;

use bytes::Bytes;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::bind::{bound, writes};
use super::{Host, HostFault};
use crate::history::History;
use crate::record::{Group, Record, Saved, State};
use crate::world::{Fault, Follow, World};

/// Events, and bytes of outputs, after which the state is saved.
const SAVE_THRESHOLD: (u64, u64) = (10_000, 64 << 20);
/// Time after which it is, if there were any events.
pub(super) const SAVE_TIME: Duration = Duration::from_secs(60);
/// How much sooner a small state is saved, so that another node has less to repeat, and its bytes.
const SMALL_STATE: (u32, usize) = (10, 64 << 10);
/// Time until a state is saved again that could not be.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// A state on its way.
pub(super) struct Saving {
    program: String,
    since: u64,
    read: Vec<u64>,
    inputs: Vec<String>,
    output_at: u64,
    dropped: u64,
    state: JoinHandle<Result<State, Fault>>,
}

impl<W: World> Host<W> {
    async fn snapshot(&mut self) -> Result<Bytes, HostFault> {
        self.with(|program| program.snapshot()).await
    }

    /// Saves the state now and then.
    pub(super) async fn save(&mut self) -> Result<(), HostFault> {
        if self.owes {
            // Who begins with a later state does not know of the outputs before it.
            return Ok(());
        }
        if let Some(saving) = self.saving.take_if(|saving| saving.state.is_finished()) {
            // If it failed, the state before is good until the next attempt.
            if !self.saved(saving).await? {
                self.unsaved.0 += 1;
            }
            return Ok(());
        }
        let (events, bytes) = self.unsaved;
        let is_small = self.state_bytes <= SMALL_STATE.1;
        let sooner = if is_small { SMALL_STATE.0 } else { 1 };
        let is_due = events >= SAVE_THRESHOLD.0 / u64::from(sooner)
            || bytes >= SAVE_THRESHOLD.1
            || self.saved_at.elapsed() >= SAVE_TIME / sooner;
        if self.saving.is_some() || events == 0 || !is_due {
            return Ok(());
        }
        let state = self.snapshot().await?;
        self.saving = Some(self.begin(state, self.history.output_at));
        Ok(())
    }

    fn begin(&mut self, state: Bytes, output_at: u64) -> Saving {
        (self.unsaved, self.saved_at) = ((0, 0), Instant::now());
        self.state_bytes = state.len();
        self.count(|local| local.state_bytes = state.len() as u64);
        let world = self.world.clone();
        let name = self.name.clone();
        let team = self.history.spec.as_ref().map(|spec| spec.team.clone()).unwrap_or_default();
        Saving {
            program: self.program_name.clone(),
            since: self.next,
            read: self.inputs.read(),
            inputs: self.inputs.ids(),
            output_at,
            dropped: self.history.dropped,
            state: net_task::spawn(async move { world.save(&name, &team, state).await }),
        }
    }

    /// Saves the state and waits for it, as long as this node is the host.
    pub(super) async fn save_now(&mut self, output_at: Option<u64>) -> Result<(), HostFault> {
        self.saving = None;
        let state = self.snapshot().await?;
        while self.leads() {
            let saving = self.begin(state.clone(), output_at.unwrap_or(self.history.output_at));
            if self.saved(saving).await? {
                break;
            }
            if self.refusal.is_some() {
                self.wait_for_quota().await?;
            } else {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
        Ok(())
    }

    /// Waits before the next attempt. A daemon that is to end does so without its state, as after a crash:
    /// removing it may be the only way to free space.
    async fn wait_for_quota(&mut self) -> Result<(), HostFault> {
        self.show("waiting", self.refusal.clone());
        if let Ok(events) = timeout(RETRY_DELAY, self.tail.next()).await {
            self.note(events?)?;
        }
        if self.is_over() {
            let line = "ended without saving its state, because the quota of its team is full. Do not trim its \
                        inputs: the next start repeats the events since the last saved state";
            self.append_lines(vec![line.to_owned()]).await?;
            self.release().await?;
        }
        if self.leads() { Ok(()) } else { Err(HostFault::Astray) }
    }

    /// Notes in the history where the state is. Returns false if it is nowhere.
    async fn saved(&mut self, saving: Saving) -> Result<bool, HostFault> {
        let Saving { program, since, read, inputs, output_at, dropped, state } = saving;
        let was_refused = self.refusal.take().is_some();
        let state = match state.await {
            Ok(Ok(state)) => state,
            Ok(Err(fault)) => {
                if let Fault::Full(reason) = &fault {
                    self.refusal = Some(format!("its state is not saved: {reason}"));
                }
                if !was_refused {
                    tracing::warn!(target: "net::daemons", daemon = %self.name, %fault, "a state is not saved");
                }
                return Ok(false);
            }
            Err(error) => return Err(Fault::Passing(error.to_string()).into()),
        };
        let old = self.history.saved.as_ref().map(|saved| saved.state.clone());
        let new = state.clone();
        let own = self.world.own();
        let output = self.output_id();
        let kept = move |history: &History| {
            let spec = history.spec.clone().filter(|_| history.host == Some(own))?;
            let incarnation = history.incarnation;
            let host = history.host;
            let program = program.clone();
            let read = read.clone();
            let state = state.clone();
            // The host may have read on since, unless the logs are others.
            let is_known = history.inputs == inputs;
            let now = if is_known { history.read.clone() } else { read.clone() };
            let group = history.group.clone();
            let saved =
                Saved { spec, incarnation, host, program, since, read, output_at, dropped, state };
            let kept = [Record::Kept { saved }, bound(&inputs, now, String::new())];
            let grouped = (group != Group::default()).then_some(Record::Grouped { group });
            Some(kept.into_iter().chain(grouped).chain(writes(&output)).collect())
        };
        if self.append_record(kept).await?
            && let Some(State::Blob { hash, .. }) = old.filter(|old| *old != new)
        {
            self.world.release(&format!("state of {}", self.name), &hash).await;
        }
        Ok(true)
    }
}
