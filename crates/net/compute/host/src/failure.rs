//! The exit codes of this crate's errors.

use net_types::{Exit, Failure};

use crate::HostError;
use crate::machine::MachineError;

impl From<MachineError> for Failure {
    fn from(error: MachineError) -> Self {
        let exit = match error {
            MachineError::NoFolder | MachineError::Settings { .. } | MachineError::Name(_) => {
                Exit::Usage
            }
            MachineError::NoSecret(_) => Exit::NotFound,
            MachineError::Changing => Exit::Exists,
            MachineError::File { .. } | MachineError::Key(_) | MachineError::Secret { .. } => {
                Exit::Failed
            }
        };
        Self::new(exit, error.to_string())
    }
}

impl From<HostError> for Failure {
    fn from(error: HostError) -> Self {
        match error {
            HostError::Logs(error) => error.into(),
            HostError::Blobs(error) => error.into(),
            HostError::Daemons(error) => error.into(),
            HostError::Mark(_) | HostError::Questions(_) => Self::other(error.to_string()),
        }
    }
}
