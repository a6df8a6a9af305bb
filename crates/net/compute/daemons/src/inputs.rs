//! Reads a daemon's input logs, and cuts the events into steps.
//!
//! Invariants:
//! - The order of events is reproducible from the history: each step has the events of the first input, then
//!   those of the second input, and so on.
//! - A position is valid only for the log that it was read from, not for a later log with the same name.
//! - No step crosses a [`Gap`]. So a gap inside a replayed step means that handled events are lost.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::select_all;
use net_redex::Event;
use net_types::NodeId;
use tokio::time::timeout;

use crate::history::History;
use crate::probe::Probe;
use crate::program::Input;
use crate::record::Skip;
use crate::world::{Fault, Follow, Journal, World};

/// Events that are handled together, and about how many bytes of them.
const STEP_SIZE: (usize, usize) = (8_192, 1 << 20);

/// Time for events that a log is to have. Those that it has dropped never come.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// Why events cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The log has dropped them.
    Dropped,
    /// The log was removed.
    Removed,
    /// A recovery of the log has left their numbers unused. Events that had them are lost.
    Recovered,
}

/// Sequence numbers of an input under which its log has no events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Gap {
    pub(crate) input: usize,
    pub(crate) name: String,
    pub(crate) events: Range<u64>,
    pub(crate) cause: Cause,
}

impl std::fmt::Display for Gap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = &self.name;
        let first = self.events.start;
        let last = self.events.end - 1;
        match self.cause {
            Cause::Dropped => write!(f, "the log {name} has dropped its events {first} to {last}"),
            Cause::Removed => {
                write!(f, "the events {first} to {last} were removed with the log {name}")
            }
            Cause::Recovered => {
                write!(f, "the log {name} was recovered, and has no events {first} to {last}")
            }
        }
    }
}

/// One input.
struct Reader<L: Journal> {
    name: String,
    log: L,
    tail: L::Tail,
    ready: VecDeque<Event>,
    /// The sequence number of the next event, and the id of the log that it is about.
    next: u64,
    id: String,
    probe: Probe,
}

fn title(name: &str) -> String {
    format!("the input log {name:?}")
}

impl<L: Journal> Reader<L> {
    async fn fill(&mut self) -> Result<(), Fault> {
        let events = self.tail.next().await.map_err(|fault| match fault {
            Fault::Missing => {
                Fault::Passing(format!("{} was removed, or has lost its name", title(&self.name)))
            }
            fault => fault.of(&title(&self.name)),
        })?;
        self.ready.extend(events.into_iter().filter(|event| event.seq >= self.next));
        Ok(())
    }

    /// The next event, unless a gap comes first.
    fn pop(&mut self, input: u32) -> Option<Input> {
        let Event { seq, time, data, metadata, .. } =
            self.ready.pop_front_if(|event| event.seq == self.next)?;
        self.next = seq + 1;
        let envelope = metadata.map(|it| it.wrap(Default::default())).unwrap_or_default();
        Some(Input { input, sequence: seq, data, time_ms: time.0, envelope })
    }

    /// Continues at a later number.
    fn pass(&mut self, input: usize, to: u64, cause: Cause) -> Gap {
        let events = std::mem::replace(&mut self.next, to)..to;
        Gap { input, name: self.name.clone(), events, cause }
    }

    /// Passes the gap before the next event that is ready, up to `until` at most.
    fn pass_gap(&mut self, input: usize, until: u64) -> Option<Gap> {
        let event = self.ready.front().filter(|event| event.seq > self.next)?;
        let (to, cause) = if event.follows > self.next {
            (event.follows, Cause::Dropped)
        } else {
            (event.seq, Cause::Recovered)
        };
        Some(self.pass(input, to.min(until), cause))
    }

    /// Why no event before `until` arrives, if none ever will.
    async fn why_silent(&mut self, until: u64) -> Result<Option<Cause>, Fault> {
        if self.log.first().await? >= until {
            return Ok(Some(Cause::Dropped));
        }
        Ok((self.log.end().await? <= self.next).then_some(Cause::Recovered))
    }

    fn is_skipped(&self, skips: &[Skip], sequence: u64) -> bool {
        skips.iter().any(|skip| skip.sequence == sequence && skip.log == self.id)
    }

    /// Whether another log has the name now.
    fn is_replaced(&self) -> bool {
        self.id != self.log.id()
    }
}

/// All inputs.
pub(crate) struct Inputs<L: Journal> {
    all: Vec<Reader<L>>,
}

impl<L: Journal> Inputs<L> {
    /// Opens the logs, each where the last saved state is. A new daemon begins with the oldest events.
    pub(crate) async fn open<W: World<Log = L>>(
        world: &W,
        names: &[&str],
        history: &History,
    ) -> Result<Self, Fault> {
        let mut all = Vec::new();
        let read = history.saved.as_ref().map(|saved| &saved.read[..]).unwrap_or_default();
        for (at, name) in names.iter().enumerate() {
            let next = read.get(at).copied().unwrap_or(0);
            let log = world.open(name).await.map_err(|fault| fault.of(&title(name)))?;
            let known = history.inputs.get(at);
            all.push(Reader {
                name: (*name).to_owned(),
                id: known.map_or_else(|| log.id().to_owned(), String::clone),
                tail: log.tail(next),
                log,
                ready: VecDeque::new(),
                next,
                probe: Probe::default(),
            });
        }
        Ok(Self { all })
    }

    /// The names of the logs.
    pub(crate) fn names(&self) -> Vec<String> {
        self.all.iter().map(|reader| reader.name.clone()).collect()
    }

    /// For each input, the sequence number of the next event.
    pub(crate) fn read(&self) -> Vec<u64> {
        self.all.iter().map(|reader| reader.next).collect()
    }

    /// Continues at later events, as `next_from` says for each input and its next event.
    pub(crate) fn skip(&mut self, next_from: impl Fn(usize, u64) -> u64) {
        for (input, reader) in self.all.iter_mut().enumerate() {
            let next = next_from(input, reader.next);
            if next > reader.next {
                reader.next = next;
                reader.tail = reader.log.tail(next);
                reader.ready.clear();
            }
        }
    }

    /// For each input, the id of the log that this number is about.
    pub(crate) fn ids(&self) -> Vec<String> {
        self.all.iter().map(|reader| reader.id.clone()).collect()
    }

    /// Whether an event is among the skipped ones.
    pub(crate) fn is_skipped(&self, skips: &[Skip], event: &Input) -> bool {
        self.all.get(event.input as usize).is_some_and(|it| it.is_skipped(skips, event.sequence))
    }

    /// Names of inputs that are other logs than before.
    pub(crate) fn replaced(&self) -> Vec<String> {
        let replaced = self.all.iter().filter(|reader| reader.is_replaced());
        replaced.map(|reader| reader.name.clone()).collect()
    }

    /// Begins with the oldest events of these.
    pub(crate) fn begin_replaced(&mut self) {
        for reader in self.all.iter_mut().filter(|reader| reader.is_replaced()) {
            (reader.next, reader.id) = (0, reader.log.id().to_owned());
            reader.tail = reader.log.tail(0);
            reader.ready.clear();
        }
    }

    /// Why an input cannot be read, if that is so. Each call asks the logs, and the next one has the answers.
    pub(crate) fn read_error(&mut self) -> Option<String> {
        self.all.iter_mut().fold(None, |first, reader| {
            let fault = reader.probe.check(&reader.log, reader.next, reader.ready.is_empty());
            first.or(fault.map(|fault| fault.of(&title(&reader.name)).to_string()))
        })
    }

    /// Whether all logs have confirmed that they have no further events.
    pub(crate) fn are_at_end(&self) -> bool {
        self.all.iter().all(|reader| reader.probe.is_at_end())
    }

    /// The live holders of each log.
    pub(crate) fn live_holders(&self) -> Vec<Vec<NodeId>> {
        self.all.iter().map(|reader| reader.log.live_holders()).collect()
    }

    /// Waits until there are events. Nothing is lost if the caller stops waiting.
    pub(crate) async fn wait(&mut self) -> Result<(), Fault> {
        // Each input is asked, so that a busy one does not starve the others.
        for reader in self.all.iter_mut().filter(|reader| reader.ready.is_empty()) {
            reader.fill().now_or_never().transpose()?;
        }
        if self.all.iter().any(|reader| !reader.ready.is_empty()) {
            return Ok(());
        }
        if self.all.is_empty() {
            return std::future::pending().await;
        }
        let fills = self.all.iter_mut().map(|reader| Box::pin(reader.fill()));
        select_all(fills).await.0
    }

    /// Passes the gaps that come before the next events.
    pub(crate) fn pass_gaps(&mut self) -> Vec<Gap> {
        let readers = self.all.iter_mut().enumerate();
        readers.filter_map(|(input, reader)| reader.pass_gap(input, u64::MAX)).collect()
    }

    /// The events of the next step, a part of each input. A skipped event ends the step.
    pub(crate) fn take(&mut self, skips: &[Skip]) -> Vec<Input> {
        let mut events = Vec::new();
        let inputs = self.all.len().max(1);
        for (input, reader) in (0..).zip(&mut self.all) {
            let mut count = 0;
            let mut bytes = 0;
            while count < (STEP_SIZE.0 / inputs).max(1)
                && bytes < STEP_SIZE.1 / inputs
                && let Some(event) = reader.pop(input)
            {
                (count, bytes) = (count + 1, bytes + event.data.len());
                let is_skipped = reader.is_skipped(skips, event.sequence);
                events.push(event);
                if is_skipped {
                    return events;
                }
            }
        }
        events
    }

    /// The events of a step that the history has: all up to these positions. Also returns those that are gone.
    pub(crate) async fn repeat(&mut self, until: &[u64]) -> Result<(Vec<Input>, Vec<Gap>), Fault> {
        let mut events = Vec::new();
        let mut gaps = Vec::new();
        for ((input, reader), until) in (0..).zip(&mut self.all).zip(until.iter().copied()) {
            let at = input as usize;
            while reader.next < until {
                if reader.is_replaced() {
                    gaps.push(reader.pass(at, until, Cause::Removed));
                } else if let Some(event) = reader.pop(input) {
                    events.push(event);
                } else if let Some(gap) = reader.pass_gap(at, until) {
                    gaps.push(gap);
                } else if let Ok(filled) = timeout(READ_TIMEOUT, reader.fill()).await {
                    filled?;
                } else if let Some(cause) = reader.why_silent(until).await? {
                    gaps.push(reader.pass(at, until, cause));
                }
            }
        }
        Ok((events, gaps))
    }
}
