//! The `aspen mesh mcp` command: lets AI clients call the tools of the mesh.

use net_commands::attach::Attached;
use net_commands::paths::Paths;
use net_commands::stop_signal;
use net_host::machine::new_seed;
use net_mcp::{HttpOptions, McpServer};
use net_mesh_tools::limits::MESH_TOOLS_FIRST_LIST_WAIT;
use serde_json::json;

use crate::approvals;
use crate::args::Mcp;
use crate::failure::Failure;
use crate::print::Printer;
use crate::tools::tools;

/// Serves over stdin and stdout until the client ends, or over HTTP until Ctrl-C.
pub(crate) async fn run(
    paths: &Paths,
    attached: &Attached,
    options: &Mcp,
    printer: &Printer,
) -> Result<(), Failure> {
    let approved = if options.approved { Some(approvals::follow(paths)?) } else { None };
    let tools = tools(&attached.mesh, &options.from, approved, MESH_TOOLS_FIRST_LIST_WAIT).await?;
    let server = McpServer::new(tools.host, "aspen", env!("CARGO_PKG_VERSION"));
    let fail = |error: std::io::Error| Failure::other(format!("cannot serve: {error}"));
    let Some(port) = options.http else { return server.serve_stdio().await.map_err(fail) };
    let token = match &options.token {
        Some(token) => token.clone(),
        None => data_encoding::HEXLOWER.encode(&new_seed()),
    };
    let hosts = options.host.clone();
    let is_ready = Some(attached.is_there.clone());
    let http = HttpOptions { port, token: token.clone(), hosts, is_ready };
    let listener = server.http(http).await.map_err(fail)?;
    printer.record(&json!({ "url": listener.url(), "token": token }))?;
    // A failure to hear of Ctrl-C ends the program too.
    listener.serve(async { _ = stop_signal().await }).await;
    Ok(())
}
