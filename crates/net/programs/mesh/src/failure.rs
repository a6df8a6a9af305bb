//! The errors of the `aspen mesh` commands.

pub(crate) use net_commands::{Exit, Failure};
use net_tools::ToolFailure;

/// The failure of a tool.
pub(crate) fn of_tool(failure: ToolFailure) -> Failure {
    let exit = match &*failure.code {
        ToolFailure::BAD_ARGUMENTS => Exit::Usage,
        ToolFailure::UNKNOWN_TOOL | ToolFailure::GONE => Exit::NotFound,
        ToolFailure::NEEDS_APPROVAL => Exit::Denied,
        "no_route" | "transport" => Exit::NotConnected,
        "timeout" => Exit::Timeout,
        _ => Exit::Failed,
    };
    Failure::new(exit, failure.message)
}
