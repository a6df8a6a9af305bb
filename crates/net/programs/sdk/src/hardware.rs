//! A program that serves announces the hardware of its machine, for the conditions of calls.
//!
//! Invariant: what the settings withhold is not announced, nor a detected value that the program replaces.

use std::sync::{Arc, Mutex};

use net_detect::{Watch, announce_hardware};
use net_host::machine::MachineError;
use net_node::caps::CapabilitySet;
use net_types::lock;

use crate::{Error, ErrorKind, Node};

/// The detection of one node.
#[derive(Default)]
pub(crate) struct Hardware {
    watch: Option<Watch>,
    /// Keys for which the program announces its own value.
    replaced: Arc<Mutex<Vec<String>>>,
}

impl Hardware {
    pub(crate) fn replace(&self, own: &CapabilitySet) {
        let single = own.tags().filter(|tag| tag.value.is_some() && tag.replaces(*tag));
        *lock(&self.replaced) = single.map(|tag| tag.key.to_owned()).collect();
        self.watch.iter().for_each(Watch::refresh);
    }
}

impl Node {
    /// Starts the detection, unless it runs.
    pub(crate) fn announce_hardware(&self) -> Result<(), Error> {
        let mut hardware = self.hardware();
        if hardware.watch.is_some() {
            return Ok(());
        }
        let withheld = match self.machine() {
            Err(MachineError::NoFolder) => Vec::new(),
            machine => machine?.settings.withhold.unwrap_or_default(),
        };
        let replaced = hardware.replaced.clone();
        let watch =
            announce_hardware(self.mesh()?, move || [&withheld[..], &lock(&replaced)[..]].concat());
        let failed =
            |error| Error::new(ErrorKind::Internal, format!("cannot detect hardware: {error}"));
        hardware.watch = Some(watch.map_err(failed)?);
        Ok(())
    }
}
