//! The encoding of calls between a host and a daemon's WebAssembly module. Both sides use it.
//!
//! ```text
//! events   count u32 · per event: input u32 · sequence u64 · length u32 · bytes
//! control  kind u8 · grace_ms u32 or level f32, else 0
//!
//! answer   1 · content, or 3 · text of an error                 of every export
//! results  per event: 1 · count u32 · per output: length u32 · bytes
//!                  or 3 · length u32 · why the daemon drops the event
//! status   kind u8: 0 healthy, 1 degraded, 2 unhealthy · saturation f32 · text of the reason
//! ```
//!
//! Numbers are little-endian. The state, for `daemon_restore` and from `daemon_snapshot`, is what the daemon
//! makes of it. The host writes with `encode_events` and `encode_control`, and reads the answers with
//! `decode_results`, `decode_state`, `decode_done` and `decode_status`.
//! [`register_daemon!`](crate::register_daemon) uses the others.
//!
//! Invariants: no input causes a panic or makes a decoder allocate more than a few times the input's length. A
//! decoder accepts a whole message only.

use std::fmt;

use crate::{Control, DaemonError, Event, Health};

mod reader;
#[cfg(test)]
mod tests;

use reader::Reader;

/// What `aspen_abi_version` returns.
pub const ABI_VERSION: i32 = 1;
/// Export that handles events. Input: events; answer: results.
pub const PROCESS: &str = "daemon_process";
/// Export that returns the state. Input: empty; answer: the state.
pub const SNAPSHOT: &str = "daemon_snapshot";
/// Export that replaces the state. Input: the state; answer: empty.
pub const RESTORE: &str = "daemon_restore";
/// Export that tells how the daemon is. Input: empty; answer: the status.
pub const HEALTH: &str = "daemon_health";
/// Export that tells the daemon what the node does. Input: the control; answer: empty.
pub const CONTROL: &str = "daemon_control";

const DONE: u8 = 1;
const ERROR: u8 = 3;

/// Why a message was rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WireError {
    /// The message is well-formed: the daemon answered with this error.
    Daemon(DaemonError),
    /// The message ends too early.
    Cut,
    /// The message is longer than its content.
    TooLong,
    /// A field has a value that the format does not know.
    Invalid(&'static str),
}

impl fmt::Display for WireError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Daemon(error) => write!(f, "the daemon failed: {error}"),
            Self::Cut => f.write_str("the message ends too early"),
            Self::TooLong => f.write_str("the message is longer than its content"),
            Self::Invalid(field) => write!(f, "the message has an invalid {field}"),
        }
    }
}

impl std::error::Error for WireError {}

/// The outputs of one event, or why the daemon could not handle it.
pub type Outcome<T> = Result<Vec<T>, DaemonError>;

/// A daemon's status.
#[derive(Clone, Debug, PartialEq)]
pub struct Status {
    /// Whether it can do its work.
    pub health: Health,
    /// How busy it is, from 0.0 to 1.0. A daemon may return any number, also one that is not a number.
    pub saturation: f32,
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    // Both sides refuse messages above 128 MiB long before a length needs more than 32 bits.
    out.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
    out.extend_from_slice(bytes);
}

/// The input of [`PROCESS`].
pub fn encode_events(events: &[Event<'_>]) -> Vec<u8> {
    let bytes: usize = events.iter().map(|event| 16 + event.data.len()).sum();
    let mut out = Vec::with_capacity(4 + bytes);
    out.extend_from_slice(&(events.len() as u32).to_le_bytes());
    for event in events {
        out.extend_from_slice(&event.input.to_le_bytes());
        out.extend_from_slice(&event.sequence.to_le_bytes());
        put_bytes(&mut out, event.data);
    }
    out
}

/// Reads the input of [`PROCESS`].
pub fn decode_events(input: &[u8]) -> Result<Vec<Event<'_>>, WireError> {
    let mut r = Reader(input);
    let count = r.count(16)?;
    let mut events = Vec::with_capacity(count);
    for _ in 0..count {
        events.push(Event { input: r.u32()?, sequence: r.u64()?, data: r.bytes()? });
    }
    r.end(events)
}

/// The answer of [`PROCESS`].
pub fn encode_results<T: AsRef<[u8]>>(results: &[Outcome<T>]) -> Vec<u8> {
    let mut out = encode_done();
    for result in results {
        match result {
            Ok(outputs) => {
                out.push(DONE);
                out.extend_from_slice(&(outputs.len() as u32).to_le_bytes());
                outputs.iter().for_each(|output| put_bytes(&mut out, output.as_ref()));
            }
            Err(error) => {
                out.push(ERROR);
                put_bytes(&mut out, error.to_string().as_bytes());
            }
        }
    }
    out
}

/// Reads the answer of [`PROCESS`] to `events` events. The outputs are slices of the answer.
pub fn decode_results(answer: &[u8], events: usize) -> Result<Vec<Outcome<&[u8]>>, WireError> {
    let mut r = Reader(content(answer)?);
    let mut results = Vec::with_capacity(events.min(answer.len() / 5));
    for _ in 0..events {
        results.push(match r.u8()? {
            DONE => (0..r.count(4)?).map(|_| r.bytes()).collect::<Result<_, _>>().map(Ok)?,
            ERROR => Err(DaemonError::DropEvent(text(r.bytes()?)?)),
            _ => return Err(WireError::Invalid("tag of a result")),
        });
    }
    r.end(results)
}

/// The answer of [`SNAPSHOT`].
pub fn encode_state(state: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(1 + state.len());
    out.push(DONE);
    out.extend_from_slice(state);
    out
}

/// Reads the answer of [`SNAPSHOT`].
pub fn decode_state(answer: &[u8]) -> Result<&[u8], WireError> {
    content(answer)
}

/// The answer of [`RESTORE`] and [`CONTROL`].
pub fn encode_done() -> Vec<u8> {
    vec![DONE]
}

/// Reads the answer of [`RESTORE`] and [`CONTROL`].
pub fn decode_done(answer: &[u8]) -> Result<(), WireError> {
    Reader(content(answer)?).end(())
}

/// The answer of any export that failed as a whole.
pub fn encode_error(text: &str) -> Vec<u8> {
    let mut out = vec![ERROR];
    out.extend_from_slice(text.as_bytes());
    out
}

/// The answer of [`HEALTH`].
pub fn encode_status(status: &Status) -> Vec<u8> {
    let (kind, reason) = match &status.health {
        Health::Healthy => (0, ""),
        Health::Degraded(reason) => (1, reason.as_str()),
        Health::Unhealthy(reason) => (2, reason.as_str()),
    };
    let mut out = vec![DONE, kind];
    out.extend_from_slice(&status.saturation.to_le_bytes());
    out.extend_from_slice(reason.as_bytes());
    out
}

/// Reads the answer of [`HEALTH`].
pub fn decode_status(answer: &[u8]) -> Result<Status, WireError> {
    let mut r = Reader(content(answer)?);
    let kind = r.u8()?;
    let saturation = f32::from_bits(r.u32()?);
    let reason = text(r.0)?;
    let health = match kind {
        0 if reason.is_empty() => Health::Healthy,
        0 => return Err(WireError::TooLong),
        1 => Health::Degraded(reason),
        2 => Health::Unhealthy(reason),
        _ => return Err(WireError::Invalid("kind of health")),
    };
    Ok(Status { health, saturation })
}

/// The input of [`CONTROL`].
pub fn encode_control(control: Control) -> Vec<u8> {
    let (kind, value) = match control {
        Control::Shutdown { grace_ms } => (0, grace_ms),
        Control::DrainStart { grace_ms } => (1, grace_ms),
        Control::DrainFinish => (2, 0),
        Control::BackpressureOn { level } => (3, level.to_bits()),
        Control::BackpressureOff => (4, 0),
    };
    let mut out = vec![kind];
    out.extend_from_slice(&value.to_le_bytes());
    out
}

/// Reads the input of [`CONTROL`].
pub fn decode_control(input: &[u8]) -> Result<Control, WireError> {
    let mut r = Reader(input);
    let kind = r.u8()?;
    let value = r.u32()?;
    r.end(match kind {
        0 => Control::Shutdown { grace_ms: value },
        1 => Control::DrainStart { grace_ms: value },
        2 => Control::DrainFinish,
        3 => Control::BackpressureOn { level: f32::from_bits(value) },
        4 => Control::BackpressureOff,
        _ => return Err(WireError::Invalid("kind of control")),
    })
}

fn content(answer: &[u8]) -> Result<&[u8], WireError> {
    match answer.split_first().ok_or(WireError::Cut)? {
        (&DONE, content) => Ok(content),
        (&ERROR, error) => Err(WireError::Daemon(DaemonError::Crash(text(error)?))),
        _ => Err(WireError::Invalid("tag")),
    }
}

fn text(bytes: &[u8]) -> Result<String, WireError> {
    std::str::from_utf8(bytes).map(Into::into).map_err(|_| WireError::Invalid("text"))
}
