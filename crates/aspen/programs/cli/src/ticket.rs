//! Which cluster is meant.

use aspen_client::Target;

use crate::outcome::Failure;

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
    let option = match source {
        TicketSource::Flag => "--ticket",
        TicketSource::Environment => "ASPEN_TICKET",
    };
    Target::require(given, context, option)
}
