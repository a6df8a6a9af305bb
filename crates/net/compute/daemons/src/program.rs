//! The [`Program`] interface through which a host calls a daemon's code: a native Rust type or a WebAssembly
//! module.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use bytes::Bytes;
use net_daemon::{Control, DaemonError, Event, Health, MeshDaemon};

use crate::limits::MAX_EVENT_OUTPUT_BYTES;

/// An event with its input.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct Input {
    pub(crate) input: u32,
    pub(crate) sequence: u64,
    pub(crate) data: Bytes,
    pub(crate) time_ms: u64,
    /// Its subject, key and headers; empty without any.
    pub(crate) envelope: Bytes,
}

impl Input {
    pub(crate) fn event(&self) -> Event<'_> {
        Event { input: self.input, sequence: self.sequence, data: &self.data }
    }
}

/// Says which events a program gets in one call, with the names of its inputs.
pub(crate) fn position_of(events: &[Input], names: &[String]) -> String {
    let position = |event: &Input| {
        let name = names.get(event.input as usize).map_or("", String::as_str);
        format!("event {} of {name}", event.sequence)
    };
    match events {
        [event] => position(event),
        [first, .., last] => format!("between {} and {}", position(first), position(last)),
        [] => String::new(),
    }
}

/// The program has failed and must be started again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Crash(pub(crate) String);

/// For each event its outputs, or why the program has dropped it.
pub(crate) type Results = Vec<Result<Vec<Bytes>, String>>;

/// A program that runs.
pub(crate) trait Program: Send + 'static {
    fn process(&mut self, events: &[Input]) -> Result<Results, Crash>;
    fn snapshot(&mut self) -> Result<Bytes, Crash>;
    fn restore(&mut self, state: &[u8]) -> Result<(), Crash>;
    fn control(&mut self, control: Control);
    fn health(&mut self) -> Health;
    /// What it has written for people since the last call.
    fn lines(&mut self) -> Vec<String>;
}

/// How many events a program gets in one call: as many as it handles in a short time. Its limits of time and of
/// memory are for one call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallSizer {
    events: usize,
    /// Events that it gets one by one first.
    singles: usize,
}

/// The most events of a call, the time from which on there are fewer, and the bytes of their outputs.
const CALL_LIMITS: (usize, Duration, usize) = (8_192, Duration::from_millis(50), 1 << 20);

impl Default for CallSizer {
    fn default() -> Self {
        Self { events: 1, singles: 0 }
    }
}

impl CallSizer {
    /// For a program that has crashed: it gets the events of the next step one by one, so that the event is
    /// known at which it crashes again.
    pub(crate) fn careful() -> Self {
        Self { events: 1, singles: CALL_LIMITS.0 }
    }

    /// Has a program handle events. If it crashes, some of them are the reason.
    pub(crate) fn process(
        &mut self,
        program: &mut dyn Program,
        events: &[Input],
    ) -> Result<Results, (Crash, Range<usize>)> {
        let mut results = Results::with_capacity(events.len());
        let mut rest = events;
        while !rest.is_empty() {
            let (now, later) = rest.split_at(self.events.min(rest.len()));
            let begun = Instant::now();
            let done = results.len();
            let new = program.process(now).map_err(|crash| (crash, done..done + now.len()))?;
            let mut bytes = 0;
            for (index, outputs) in (done..).zip(&new) {
                let size: usize = outputs.iter().flatten().map(Bytes::len).sum();
                if size > MAX_EVENT_OUTPUT_BYTES {
                    let reason = format!(
                        "its outputs have {size} bytes; {MAX_EVENT_OUTPUT_BYTES} are possible"
                    );
                    return Err((Crash(reason), index..index + 1));
                }
                bytes += size;
            }
            let is_slow = begun.elapsed() > CALL_LIMITS.1 || bytes > CALL_LIMITS.2;
            self.singles = self.singles.saturating_sub(now.len());
            self.events = if self.singles > 0 {
                1
            } else if is_slow {
                (self.events / 2).max(1)
            } else {
                (self.events * 2).min(CALL_LIMITS.0)
            };
            results.extend(new);
            rest = later;
        }
        Ok(results)
    }
}

/// A type of this program.
pub(crate) struct Native(pub(crate) Box<dyn MeshDaemon>);

impl Native {
    /// Does something with the daemon. A panic ends the daemon and not the node.
    fn guarded<T>(&mut self, act: impl FnOnce(&mut dyn MeshDaemon) -> T) -> Result<T, Crash> {
        catch_unwind(AssertUnwindSafe(|| act(&mut *self.0))).map_err(|panic| {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("no reason given");
            Crash(format!("the daemon panicked: {text}"))
        })
    }
}

impl Program for Native {
    fn process(&mut self, events: &[Input]) -> Result<Results, Crash> {
        self.guarded(|daemon| {
            let process = |input: &Input| {
                daemon.on_metadata(input.time_ms, &input.envelope);
                match net_daemon::process(daemon, &input.event()) {
                    Ok(outputs) => Ok(Ok(outputs.into_iter().map(Bytes::from).collect())),
                    Err(DaemonError::DropEvent(reason)) => Ok(Err(reason)),
                    Err(DaemonError::Crash(reason)) => Err(Crash(reason)),
                }
            };
            events.iter().map(process).collect()
        })?
    }

    fn snapshot(&mut self) -> Result<Bytes, Crash> {
        self.guarded(|daemon| daemon.snapshot().into())
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), Crash> {
        self.guarded(|daemon| daemon.restore(state))?
            .map_err(|error| Crash(format!("the daemon refuses its state: {error}")))
    }

    fn control(&mut self, control: Control) {
        // A daemon that panics here does so again with its next event.
        let _ = self.guarded(|daemon| daemon.on_control(control));
    }

    fn health(&mut self) -> Health {
        self.guarded(|daemon| daemon.health()).unwrap_or_else(|crash| Health::Unhealthy(crash.0))
    }

    fn lines(&mut self) -> Vec<String> {
        Vec::new()
    }
}
