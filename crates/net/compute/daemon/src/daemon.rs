//! The [`MeshDaemon`] trait that a daemon implements, and its input and output types.

use std::fmt;

/// Maximum number of outputs per event.
pub const MAX_OUTPUTS: usize = 1_024;
/// Maximum total size in bytes of all outputs of one event.
pub const MAX_OUTPUT_BYTES: usize = 8 << 20;

/// A small stateful program that a node runs in a sandbox.
pub trait MeshDaemon: Send + 'static {
    /// Handles one event.
    ///
    /// The result and the new state must depend on the old state and the event only: after a crash, another
    /// machine repeats the event. So read no clock and no random source, and do not iterate over a `HashMap`.
    ///
    /// An error is a crash: the daemon restarts from its saved state, and gets the event again. Only
    /// [`DaemonError::DropEvent`] continues with the next event.
    fn process(&mut self, event: &Event<'_>, out: &mut Outputs) -> Result<(), DaemonError>;

    /// Is told the time of the next event in Unix milliseconds, and its `net_wire::envelope` without data. Only
    /// a type in a program is told so, and no module.
    fn on_metadata(&mut self, _time_ms: u64, _envelope: &[u8]) {}

    /// Returns the whole state as bytes, less than 128 MiB.
    fn snapshot(&self) -> Vec<u8>;

    /// Replaces the state with one that [`snapshot`](Self::snapshot) returned, perhaps in an older version of
    /// the daemon.
    fn restore(&mut self, state: &[u8]) -> Result<(), DaemonError>;

    /// Says whether the daemon can do its work.
    fn health(&self) -> Health {
        Health::Healthy
    }

    /// Says how busy the daemon is, from 0.0 for idle to 1.0 for full.
    fn saturation(&self) -> f32 {
        0.0
    }

    /// Is told what the node is about to do. Changes to the state here are lost after a crash.
    fn on_control(&mut self, _: Control) {}
}

/// An event of an input log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event<'a> {
    /// Which input of the daemon, from 0 in the order of its configuration.
    pub input: u32,
    /// Position in the log of this input.
    pub sequence: u64,
    /// The content.
    pub data: &'a [u8],
}

/// Collects the outputs of one event.
#[derive(Debug, Default)]
pub struct Outputs {
    sent: Vec<Vec<u8>>,
    bytes: usize,
    is_full: bool,
}

impl Outputs {
    /// Adds an output. If an event has more than [`MAX_OUTPUTS`] outputs or [`MAX_OUTPUT_BYTES`], the daemon
    /// crashes.
    pub fn send(&mut self, bytes: impl Into<Vec<u8>>) {
        let bytes = bytes.into();
        let total = self.bytes.saturating_add(bytes.len());
        if self.is_full || self.sent.len() == MAX_OUTPUTS || total > MAX_OUTPUT_BYTES {
            self.is_full = true;
            return;
        }
        self.bytes = total;
        self.sent.push(bytes);
    }

    fn finish(self) -> Result<Vec<Vec<u8>>, DaemonError> {
        if self.is_full {
            let text = format!(
                "too many outputs for one event: at most {MAX_OUTPUTS} outputs and {} MiB are possible",
                MAX_OUTPUT_BYTES >> 20
            );
            return Err(text.into());
        }
        Ok(self.sent)
    }
}

/// Lets a daemon handle one event, and returns its outputs: for hosts that run daemons natively.
pub fn process(
    daemon: &mut (impl MeshDaemon + ?Sized),
    event: &Event<'_>,
) -> Result<Vec<Vec<u8>>, DaemonError> {
    let mut out = Outputs::default();
    daemon.process(event, &mut out)?;
    out.finish()
}

/// The failure of a daemon, with a text for the operator. A plain text converts to [`Self::Crash`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DaemonError {
    /// The daemon cannot continue. It loses no event, and waits for a repair.
    Crash(String),
    /// The event is invalid. It has no outputs, and health counts it. Changes to the state stay.
    DropEvent(String),
}

impl fmt::Display for DaemonError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Crash(text) | Self::DropEvent(text)) = self;
        f.write_str(text)
    }
}

impl std::error::Error for DaemonError {}

impl From<&str> for DaemonError {
    fn from(text: &str) -> Self {
        Self::Crash(text.into())
    }
}

impl From<String> for DaemonError {
    fn from(text: String) -> Self {
        Self::Crash(text)
    }
}

/// Whether a daemon can do its work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// It works.
    Healthy,
    /// It works, but not as it should; with the reason.
    Degraded(String),
    /// It cannot work; with the reason.
    Unhealthy(String),
}

/// What the node is about to do with a daemon.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Control {
    /// The node stops the daemon.
    Shutdown {
        /// Milliseconds until then.
        grace_ms: u32,
    },
    /// The daemon moves to another node, and gets its last events here.
    DrainStart {
        /// Milliseconds that are left for them.
        grace_ms: u32,
    },
    /// The daemon got its last event here.
    DrainFinish,
    /// Readers of the outputs are behind.
    BackpressureOn {
        /// How far, from 0.0 to 1.0.
        level: f32,
    },
    /// Readers of the outputs have caught up.
    BackpressureOff,
}
