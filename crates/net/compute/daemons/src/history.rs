//! Folds the records of a daemon's history into its current state: settings, host, input positions and last
//! snapshot.
//!
//! Invariants:
//! - A daemon has one host at a time: the last node that claimed it and has not released it.
//! - Progress that any other node records has no effect.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::limits::MAX_SKIPS;
use crate::record::{DaemonCommand, Group, Move, Precondition, Record, Saved, Skip, Spec};

/// The last outputs, which may not be in their log yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Last {
    /// Where the first one is to be.
    pub(crate) at: u64,
    pub(crate) outputs: Vec<Bytes>,
    /// Number of the record that has them.
    pub(crate) record: u64,
}

/// The state of a daemon, folded from its history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct History {
    pub(crate) spec: Option<Spec>,
    pub(crate) incarnation: u64,
    pub(crate) host: Option<u64>,
    /// A node that can take it over at once.
    pub(crate) ready: Option<u64>,
    pub(crate) saved: Option<Saved>,
    /// For each input, the id of the log and the sequence number of the next event.
    pub(crate) inputs: Vec<String>,
    pub(crate) read: Vec<u64>,
    /// The id of the output log; empty until a host has named it.
    pub(crate) output: String,
    pub(crate) output_at: u64,
    /// The number of events that the program has dropped since its creation or its last rewind.
    pub(crate) dropped: u64,
    pub(crate) last: Last,
    /// How far the inputs were read each time, with the number of the record: steps that a program has yet to
    /// make.
    pub(crate) steps: VecDeque<(u64, Vec<u64>)>,
    /// The daemon's part in a group of replicas.
    pub(crate) group: Group,
    /// Why a host has stopped the daemon.
    pub(crate) stopped: Option<String>,
    /// Whether an operator has started the daemon since, and so has accepted the reason.
    pub(crate) is_restarted: bool,
    /// Whether a host has stopped the daemon because its state cannot be rebuilt. See [`Record::Incomplete`].
    pub(crate) is_incomplete: bool,
}

impl From<Saved> for History {
    /// What the history said when the state was saved.
    fn from(saved: Saved) -> Self {
        let Saved { spec, incarnation, host, read, output_at, dropped, .. } = saved.clone();
        let spec = Some(spec);
        Self {
            spec,
            incarnation,
            host,
            read,
            output_at,
            dropped,
            saved: Some(saved),
            ..Self::default()
        }
    }
}

impl History {
    /// Takes note of a record with its number. Returns whether it has an effect.
    pub(crate) fn apply(&mut self, at: u64, record: Record) -> bool {
        match record {
            Record::Wanted { spec } => {
                self.spec = Some(spec);
                self.dropped = 0;
            }
            Record::Asked { ask } => return self.apply_command(at, ask),
            Record::AskedIf { ask, expected } => {
                return self.meets(&expected) && self.apply_command(at, ask);
            }
            Record::Claimed { host, incarnation } => {
                if incarnation != self.incarnation + 1 {
                    return false;
                }
                self.change_host(host);
            }
            Record::Handed { incarnation, heir, is_emitted } => {
                if !self.is_host(incarnation) {
                    return false;
                }
                if is_emitted {
                    self.last.outputs.clear();
                }
                self.change_host(heir);
            }
            Record::Ran { incarnation, read, output_at, outputs, dropped } => {
                if !self.is_host(incarnation) || !self.may_read(&read) {
                    return false;
                }
                self.dropped = self.dropped.saturating_add(dropped);
                self.output_at = output_at + outputs.len() as u64;
                if !outputs.is_empty() {
                    let outputs = outputs.into_iter().map(|one| one.data).collect();
                    self.last = Last { at: output_at, outputs, record: at };
                }
                self.read.clone_from(&read);
                self.steps.push_back((at, read));
            }
            Record::Kept { saved } => {
                if self.read.is_empty() {
                    self.read.clone_from(&saved.read);
                    self.output_at = saved.output_at;
                }
                self.saved = Some(saved);
            }
            Record::Ready { node } => self.ready = Some(node),
            Record::Released { incarnation } => {
                if !self.is_host(incarnation) {
                    return false;
                }
                self.host = None;
            }
            Record::Noted { .. } => {}
            Record::Bound { inputs, read, stopped } => {
                self.inputs = inputs.into_iter().map(|log| log.id).collect();
                self.read = read;
                self.stopped = (!stopped.is_empty()).then_some(stopped);
                (self.is_restarted, self.is_incomplete) = (false, false);
            }
            Record::Writes { output } => self.output = output.id,
            Record::Incomplete {} => self.is_incomplete = true,
            Record::Grouped { group } => self.group = group,
            Record::Held { incarnation, read } => {
                if !self.is_host(incarnation) || self.group.held.is_none() {
                    return false;
                }
                self.group.held_at = read;
            }
        }
        true
    }

    fn change_host(&mut self, host: u64) {
        // A daemon that crashes starts again on its node, or lets go, and then any node may be quicker than the
        // target. Its move continues.
        let still_moves =
            self.host.is_none_or(|last| last == host) && self.target().is_some_and(|to| to != host);
        (self.incarnation, self.host, self.ready) = (self.incarnation + 1, Some(host), None);
        if let Some(spec) = self.spec.as_mut().filter(|_| !still_moves) {
            // The move is over, wherever the daemon is now.
            spec.target = None;
            let moves = [spec.next_move.take(), spec.last_move.take()];
            spec.last_move = moves.into_iter().flatten().find(|change| change.to == host);
        }
    }

    fn apply_command(&mut self, at: u64, ask: DaemonCommand) -> bool {
        let Some(spec) = &mut self.spec else { return false };
        match ask {
            DaemonCommand::Start {} => {
                self.is_restarted |= self.stopped.is_some();
                (spec.is_running, self.stopped) = (true, None);
            }
            DaemonCommand::Stop {} => (spec.is_running, spec.target) = (false, None),
            DaemonCommand::Program { program } => spec.program = program,
            DaemonCommand::Stay {} => spec.target = None,
            DaemonCommand::Unpin {} => (spec.target, spec.last_move) = (None, None),
            DaemonCommand::Move { change } => {
                if self.host == Some(change.to) {
                    spec.last_move = Some(change.clone());
                }
                (spec.target, spec.next_move) = (Some(change.to), Some(change));
            }
            DaemonCommand::Skip { skip } => {
                // A node that repeats the steps must give the program each event that it once had.
                let mut positions = self.inputs.iter().zip(&self.read);
                let is_handled =
                    positions.any(|(log, next)| *log == skip.log && *next > skip.sequence);
                if is_handled || spec.skips.contains(&skip) {
                    return false;
                }
                spec.skips.push(skip);
                spec.skips.drain(..spec.skips.len().saturating_sub(MAX_SKIPS));
            }
            DaemonCommand::Scale { .. }
            | DaemonCommand::Hold { .. }
            | DaemonCommand::Partition { .. } => {
                return self.group.apply(at, ask);
            }
        }
        spec.next_move.take_if(|_| spec.target.is_none());
        self.ready = self.ready.filter(|node| spec.target == Some(*node));
        true
    }

    /// Whether the daemon runs as an operator has seen it.
    pub(crate) fn meets(&self, expected: &Precondition) -> bool {
        let runs = |spec: &Spec| spec.is_running && spec.program == expected.program;
        self.host == expected.host && self.spec.as_ref().is_some_and(runs)
    }

    /// The events that the program does not get.
    pub(crate) fn skips(&self) -> &[Skip] {
        self.spec.as_ref().map_or(&[], |spec| &spec.skips)
    }

    /// The move that has brought the daemon to its host, if one has.
    pub(crate) fn arrival(&self) -> Option<&Move> {
        self.spec.as_ref()?.last_move.as_ref().filter(|change| self.host == Some(change.to))
    }

    /// Whether the host may have read so far. While the replica is held, it can only give outputs another
    /// position.
    pub(crate) fn may_read(&self, read: &[u64]) -> bool {
        self.group.held.is_none() || self.read == read
    }

    /// Whether the last host has this incarnation.
    fn is_host(&self, incarnation: u64) -> bool {
        self.host.is_some() && incarnation == self.incarnation
    }

    /// The first step after a record, if there is one: its number, and how far it read.
    pub(crate) fn step_after(&self, done: Option<u64>) -> Option<(u64, Vec<u64>)> {
        self.steps.iter().find(|(at, _)| done.is_none_or(|done| *at > done)).cloned()
    }

    /// The number of the last step.
    pub(crate) fn last_step(&self) -> Option<u64> {
        self.steps.back().map(|(at, _)| *at)
    }

    /// Forgets steps up to a record that a program has made.
    pub(crate) fn forget_steps(&mut self, done: Option<u64>) {
        while let Some(done) = done
            && self.steps.pop_front_if(|(at, _)| *at <= done).is_some()
        {}
    }

    /// Whether the daemon is to run.
    pub(crate) fn is_wanted(&self) -> bool {
        self.spec.as_ref().is_some_and(|spec| spec.is_running)
    }

    /// Whether the daemon is stopped until a person accepts that its state lacks events.
    pub(crate) fn needs_person(&self) -> bool {
        self.is_incomplete && !self.is_restarted
    }

    /// The node that is to take the daemon over.
    pub(crate) fn target(&self) -> Option<u64> {
        self.spec.as_ref().and_then(|spec| spec.target)
    }
}
