//! The host role: applies the commands of operators, and feeds input events to the program.

use std::sync::Arc;
use std::time::Duration;

use net_daemon::Control;
use net_types::NodeId;
use tokio::time::Instant;

use super::save::SAVE_TIME;
use super::{HEALTH_CHECK_INTERVAL, Host, HostFault};
use crate::history::History;
use crate::program::{Input, position_of};
use crate::record::{DaemonCommand, Output, Record, Spec};
use crate::world::{Follow, World};

/// Time that a program has to prepare for a move or its end.
pub(super) const GRACE_MS: u32 = 30_000;
/// Maximum size in bytes, and maximum number, of the outputs in one record of the history.
const MAX_RECORD_OUTPUTS: (usize, usize) = (4 << 20, 50_000);
/// Maximum number of lines of a program that the history takes from one step.
const MAX_LINES: usize = 100;
/// The shortest wait for events.
const LEAST_WAIT: Duration = Duration::from_millis(50);

/// The part of a step that one record of the history takes.
pub(super) struct Part {
    /// For each input, the sequence number of the next event.
    pub(super) read: Vec<u64>,
    pub(super) outputs: Vec<Output>,
    /// The number of events that the program has dropped.
    pub(super) dropped: u64,
}

impl<W: World> Host<W> {
    /// Does what an operator wants. Returns false if that was something else than handling events.
    pub(super) async fn apply_commands(&mut self) -> Result<bool, HostFault> {
        let own = self.world.own();
        if self.is_over() {
            self.control(Control::Shutdown { grace_ms: GRACE_MS }).await?;
            if !self.owes && self.missing.is_none() {
                // Who begins with a later state does not know of the outputs before it.
                self.save_now(None).await?;
            }
            self.release().await?;
            return Ok(false);
        }
        let Some(spec) = self.history.spec.clone() else { return Ok(true) };
        self.count(|local| {
            local.read = self.inputs.read();
            let (_, shown) = local.hosting.get_or_insert_with(|| (Instant::now(), Arc::default()));
            if **shown != spec {
                *shown = Arc::new(spec.clone());
            }
        });
        // The next host appends outputs that this one cannot append.
        if self.heir().is_none() {
            if !self.bind().await? || !self.emit().await? {
                return Ok(false);
            }
            self.report_recovery().await?;
            if self.signal.borrow().restarts != self.restarts {
                self.control(Control::Shutdown { grace_ms: GRACE_MS }).await?;
                self.save_now(None).await?;
                return Err(HostFault::Astray);
            }
            if spec.program != self.program_name {
                self.update(spec).await?;
                return Ok(false);
            }
        }
        match spec.target {
            None => self.is_draining = false,
            Some(target) if target == own => {
                let stay = |history: &History| {
                    let ask = DaemonCommand::Stay {};
                    (history.target() == Some(own)).then(|| vec![Record::Asked { ask }])
                };
                self.append_record(stay).await?;
            }
            Some(target) if self.history.ready == Some(target) => {
                self.control(Control::DrainFinish).await?;
                self.hand_over(target).await?;
                return Ok(false);
            }
            Some(_) if !self.is_draining => {
                self.is_draining = true;
                self.control(Control::DrainStart { grace_ms: GRACE_MS }).await?;
            }
            Some(_) => {}
        }
        Ok(true)
    }

    /// Says that this node does no more for the daemon, if it is its host.
    pub(super) async fn release(&mut self) -> Result<(), HostFault> {
        let own = self.world.own();
        let release = move |history: &History| {
            let incarnation = history.incarnation;
            (history.host == Some(own)).then(|| vec![Record::Released { incarnation }])
        };
        self.append_record(release).await.map(drop)
    }

    /// Makes a node the host, unless its move was given up meanwhile.
    async fn hand_over(&mut self, heir: u64) -> Result<(), HostFault> {
        let own = self.world.own();
        let is_emitted = !self.owes;
        let hand = move |history: &History| {
            let spec = history.spec.as_ref().filter(|spec| spec.target == Some(heir))?;
            let reason = &spec.next_move.as_ref()?.reason;
            let text = format!("moved from {} to {}: {reason}", NodeId(own), NodeId(heir));
            let handed = Record::Handed { incarnation: history.incarnation, heir, is_emitted };
            (history.host == Some(own)).then(|| vec![Record::Noted { text }, handed])
        };
        self.append_record(hand).await.map(drop)
    }

    /// Handles the next events, or waits for something to do.
    pub(super) async fn step(&mut self) -> Result<(), HostFault> {
        if !self.may_continue().await? {
            return Ok(());
        }
        let wait = match self.unsaved.0 {
            0 => HEALTH_CHECK_INTERVAL,
            _ => SAVE_TIME
                .saturating_sub(self.saved_at.elapsed())
                .clamp(LEAST_WAIT, HEALTH_CHECK_INTERVAL),
        };
        let ready = tokio::select! {
            biased;
            events = self.tail.next() => { let events = events?; self.note(events)?; return Ok(()); }
            _ = self.signal.changed() => { self.wake(); return Ok(()); }
            ready = self.inputs.wait() => ready,
            () = tokio::time::sleep(wait) => return Ok(()),
        };
        self.wake();
        if let Err(fault) = ready {
            // Events of a log that was removed cannot be repeated.
            self.save_now(None).await?;
            return Err(fault.into());
        }
        if self.pass_gaps().await? {
            return Ok(());
        }
        self.history.skips().clone_into(&mut self.skips);
        let read = self.inputs.read();
        let events = self.inputs.take(&self.skips);
        let skipped = events.last().filter(|it| self.inputs.is_skipped(&self.skips, it)).cloned();
        let parts = self.process(read, events).await?;
        self.commit(parts).await?;
        if let Some(event) = skipped
            && !self.owes
        {
            self.append_lines(vec![format!(
                "skipped {}",
                position_of(&[event], &self.inputs.names())
            )])
            .await?;
            self.save_now(None).await?;
        }
        Ok(())
    }

    /// Writes the parts of a step to the history, and their outputs to their log.
    async fn commit(&mut self, parts: Vec<Part>) -> Result<(), HostFault> {
        let count = parts.len();
        for (number, part) in parts.into_iter().enumerate() {
            // What the program has done beyond that is done again, here or elsewhere.
            let output_at = if part.outputs.is_empty() {
                self.history.output_at
            } else {
                self.next_position().await
            };
            let is_said = self.ran(part, output_at).await?;
            if !is_said || (!self.emit().await? && number + 1 < count) {
                if let Some(heir) = self.heir() {
                    self.hand_over(heir).await?;
                }
                return Err(HostFault::Astray);
            }
        }
        Ok(())
    }

    /// Has the program handle what there is, and cuts its outputs into parts that fit in a record.
    async fn process(
        &mut self,
        mut read: Vec<u64>,
        events: Vec<Input>,
    ) -> Result<Vec<Part>, HostFault> {
        let events = self.own_events(events).await;
        if events.is_empty() {
            // Other replicas handle them. If this host dies, the next one passes them again.
            return Ok(Vec::new());
        }
        let positions: Vec<(u32, u64)> =
            events.iter().map(|one| (one.input, one.sequence)).collect();
        let results = self.handle(events).await?;
        let names = self.inputs.names();
        let mut parts = Vec::new();
        let mut part = Vec::new();
        let mut bytes = 0;
        let mut dropped = 0;
        let mut notes = self.lines();
        for ((input, sequence), result) in positions.iter().zip(results) {
            match result {
                Ok(new) => {
                    let size: usize = new.iter().map(|one| one.len()).sum();
                    if bytes + size > MAX_RECORD_OUTPUTS.0
                        || part.len() + new.len() > MAX_RECORD_OUTPUTS.1
                    {
                        parts.push(Part {
                            read: read.clone(),
                            outputs: std::mem::take(&mut part),
                            dropped,
                        });
                        dropped = 0;
                        self.unsaved.1 += bytes as u64;
                        bytes = 0;
                    }
                    bytes += size;
                    part.extend(new.into_iter().map(|data| Output { data }));
                }
                Err(error) => {
                    let name = names.get(*input as usize).map_or("", String::as_str);
                    notes.push(format!("dropped event {sequence} of {name}: {error}"));
                    dropped += 1;
                }
            }
            if let Some(next) = read.get_mut(*input as usize) {
                *next = sequence + 1;
            }
        }
        notes.truncate(MAX_LINES);
        self.append_lines(notes).await?;
        self.unsaved.0 += positions.len() as u64;
        self.unsaved.1 += bytes as u64;
        self.count(|local| local.events += positions.len() as u64);
        parts.push(Part { read: self.inputs.read(), outputs: part, dropped });
        Ok(parts)
    }

    /// Has the history take what was done. Returns false if another node is the host.
    pub(super) async fn ran(
        &mut self,
        Part { read, outputs, dropped }: Part,
        output_at: u64,
    ) -> Result<bool, HostFault> {
        let own = self.world.own();
        let incarnation = self.history.incarnation;
        let skips = self.skips.clone();
        let ran = |history: &History| {
            let is_host = history.host == Some(own) && history.incarnation == incarnation;
            // The program may have handled an event that an operator has skipped meanwhile.
            let is_valid = history.read == read || history.skips() == skips;
            let is_host = is_host && is_valid && history.may_read(&read);
            let read = read.clone();
            let outputs = outputs.clone();
            is_host.then(|| vec![Record::Ran { incarnation, read, output_at, outputs, dropped }])
        };
        let is_said = self.append_record(ran).await?;
        if is_said {
            if !outputs.is_empty() {
                (self.owes, self.placed) = (true, Some(self.history.last.record));
            }
            self.done = self.history.last_step().or(self.done);
            self.history.forget_steps(self.done);
        }
        Ok(is_said)
    }

    pub(super) fn lines(&mut self) -> Vec<String> {
        self.program.as_mut().map(|program| program.lines()).unwrap_or_default()
    }

    /// Continues with another program, which gets the state of the present one.
    async fn update(&mut self, spec: Spec) -> Result<(), HostFault> {
        let state = self.with(|program| program.snapshot()).await?;
        let started = match self.world.start(&spec.program).await {
            Ok(mut new) => {
                let restore = move || new.restore(&state).map(|()| new);
                self.world.work(restore).await.map_err(|crash| crash.0)
            }
            Err(fault) => Err(fault.to_string()),
        };
        match started {
            Ok(program) => {
                self.program = Some(program);
                let old = std::mem::replace(&mut self.program_name, spec.program);
                self.save_now(None).await?;
                self.world.release(&format!("program of {}", self.name), &old).await;
                Ok(())
            }
            Err(reason) => {
                let old = self.program_name.clone();
                let refused = spec.program;
                let back = move |history: &History| {
                    history.spec.as_ref().filter(|spec| spec.program == refused)?;
                    let text =
                        format!("the old program continues: the new one does not start: {reason}");
                    let ask = DaemonCommand::Program { program: old.clone() };
                    Some(vec![Record::Asked { ask }, Record::Noted { text }])
                };
                self.append_record(back).await.map(drop)
            }
        }
    }
}
