//! A built-in daemon on every node, which counts the events of its inputs.
//!
//! `aspen daemon run native:counter` works in builds without WebAssembly too, so that people can try
//! daemons before they write one.

use std::collections::BTreeMap;
use std::sync::Arc;

use net_daemon::{DaemonError, Event, MeshDaemon, Outputs};

use crate::Factory;

/// Its kind, after `native:`.
pub const KIND: &str = "counter";

/// Answers each event with the number of events until then.
#[derive(Debug, Default)]
struct Counter(u64);

impl MeshDaemon for Counter {
    fn process(&mut self, _: &Event<'_>, out: &mut Outputs) -> Result<(), DaemonError> {
        self.0 += 1;
        out.send(self.0.to_string());
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.to_le_bytes().to_vec()
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), DaemonError> {
        let bytes = state.try_into().map_err(|_| "the state is not 8 bytes long")?;
        self.0 = u64::from_le_bytes(bytes);
        Ok(())
    }
}

/// The daemons that are part of this program, by their kinds.
pub fn natives() -> BTreeMap<String, Factory> {
    let counter: Factory = Arc::new(|| Box::new(Counter::default()));
    BTreeMap::from([(KIND.to_owned(), counter)])
}
