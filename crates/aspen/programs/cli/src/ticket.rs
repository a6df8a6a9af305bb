//! Which cluster is meant.

use aspen_client::{Target, TicketFileError};

use crate::outcome::{Exit, Failure};

/// What named the ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TicketSource {
    /// `--ticket`.
    Flag,
    /// `ASPEN_TICKET`.
    Environment,
}

/// The cluster that the user has named, or else that of this machine or of the current context.
pub(crate) fn find(
    given: Option<&str>,
    context: Option<&str>,
    source: TicketSource,
) -> Result<Target, Failure> {
    Target::find(given, context).map_err(|error| unusable(&error, source))?.ok_or_else(|| {
        Failure::not_connected(
            "no cluster to talk to: no node runs on this machine. Log in with \"aspen-cli login\", start a \
             development cluster with \"aspen-node dev\" or the installed node with \"sudo systemctl start aspen\", \
             or name a cluster with --ticket or ASPEN_TICKET",
        )
    })
}

fn unusable(error: &TicketFileError, source: TicketSource) -> Failure {
    let name = match source {
        TicketSource::Flag => "--ticket",
        TicketSource::Environment => "ASPEN_TICKET",
    };
    match error {
        TicketFileError::Text(_) | TicketFileError::Neither { .. } => {
            Failure::usage(format!("{name}: {error}"))
        }
        TicketFileError::NoContext { .. } => Failure::usage(error.to_string()),
        TicketFileError::NotInGroup { .. } => {
            Failure { exit: Exit::Denied, code: "FORBIDDEN", message: error.to_string() }
        }
        TicketFileError::Io { .. }
        | TicketFileError::Unsafe { .. }
        | TicketFileError::Malformed { .. } => {
            Failure { exit: Exit::Usage, code: "BAD_TICKET_FILE", message: error.to_string() }
        }
    }
}
