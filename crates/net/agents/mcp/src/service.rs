//! Handles the MCP requests of one client.

use core::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::Arc;

use futures_util::stream::iter;
use futures_util::{FutureExt, StreamExt};
use net_tools::{ToolEvent, ToolFailure, ToolId, ToolRun};
use rmcp::model::{
    CallToolRequestParams, CallToolResponse, CallToolResult, CustomRequest, CustomResult,
    ErrorCode, Implementation, JsonObject, ListToolsResult, PaginatedRequestParams,
    ProtocolVersion, ServerCapabilities, ServerConfig, SubscriptionFilter, Tool,
};
use rmcp::service::{NotificationContext, RequestContext, SubscriptionContext};
use rmcp::{ErrorData, RoleServer, ServerHandler};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::limits::{MCP_AWAIT_WAIT, MCP_CHANGES_INTERVAL, MCP_GONE_INTERVAL, MCP_START_WAIT};
use crate::tool_list::{self, ToolList};
use crate::{McpServer, Shared, call};

const INSTRUCTIONS: &str = "There are more tools than the list shows. Find them with search_tools, read their \
                            arguments with describe_tool, and call them with call_tool. For one that takes \
                            minutes, use start_tool and await_tool.";

impl Shared {
    /// Which tools of [`tool_list`] clients have.
    async fn own_tools(&self) -> &'static [&'static str] {
        if self.host.changed(0).is_some() { tool_list::ALL } else { self.tool_list().await.own }
    }

    /// Waits until a host that looks for its tools, as that of a mesh does, has looked once: a client that asks
    /// at once would get an answer without them.
    async fn first_scan(&self) {
        if let Some(first) = self.host.changed(0)
            && timeout(MCP_AWAIT_WAIT, first).await.is_err()
        {
            // What is there has to do.
            self.listed_early.store(true, Relaxed);
        }
    }

    /// The first list.
    pub(crate) async fn tool_list(&self) -> Arc<ToolList> {
        let tool_list = || async { Arc::new(ToolList::of(&*self.host).await) };
        if self.host.changed(0).is_none() {
            return Arc::clone(self.tool_list.get_or_init(tool_list).await);
        }
        tool_list().await
    }
}

/// Waits for changes of the tools.
struct Changes<'a> {
    shared: &'a Shared,
    /// That of the tools which the client may know; 0 if the host did not say at once.
    revision: u64,
    is_first: bool,
}

impl Changes<'_> {
    /// Waits for the next change, and between two of them at least [`MCP_CHANGES_INTERVAL`]. `None` if there
    /// will be none.
    async fn next(&mut self) -> Option<()> {
        let host = &*self.shared.host;
        if self.revision == 0 {
            self.revision = host.changed(0)?.await;
            // Other lists have waited for the first look, and are of now.
            if self.shared.listed_early.load(Relaxed) {
                self.is_first = false;
                return Some(());
            }
        }
        if !self.is_first {
            sleep(MCP_CHANGES_INTERVAL).await;
        }
        self.revision = host.changed(self.revision)?.await;
        self.is_first = false;
        Some(())
    }
}

/// What serves one client, or one request where there are no sessions.
pub(crate) struct Client {
    shared: Arc<Shared>,
    /// That of the tools when the client came.
    revision: u64,
    /// Whether it is told of changes already.
    is_told: AtomicBool,
}

impl Client {
    pub(crate) fn new(server: &McpServer) -> Self {
        let shared = Arc::clone(&server.shared);
        let revision = shared.host.changed(0).and_then(FutureExt::now_or_never).unwrap_or_default();
        Self { shared, revision, is_told: AtomicBool::new(false) }
    }

    /// Begins a call of a tool of the host.
    fn run(&self, name: &str, arguments: Value) -> ToolRun {
        match ToolId::from_provider_name(name) {
            Ok(id) => self.shared.host.call(&id, arguments),
            Err(_) => {
                let failure = ToolFailure::new(ToolFailure::UNKNOWN_TOOL, "no tool has this name");
                iter([ToolEvent::Error(failure)]).boxed()
            }
        }
    }

    /// Names others if the host does not have a tool.
    async fn explain(&self, name: &str, failure: ToolFailure) -> ToolFailure {
        let is_gone = failure.code == ToolFailure::GONE;
        if !is_gone && failure.code != ToolFailure::UNKNOWN_TOOL {
            return failure;
        }
        let message = tool_list::missing(&*self.shared.host, name, is_gone).await;
        ToolFailure { message, ..failure }
    }

    /// Calls one of the tools of [`tool_list`] that are about others; `name` is that of the other.
    async fn call_own(
        &self,
        tool: &str,
        name: &str,
        arguments: Value,
        context: &RequestContext<RoleServer>,
    ) -> Result<Value, ToolFailure> {
        let result = match tool {
            tool_list::DESCRIBE => match tool_list::find(&*self.shared.host, name).await {
                Some(tool) => Ok(net_tools::Provider::Mcp.tool(&tool)),
                None => Err(ToolFailure::new(ToolFailure::UNKNOWN_TOOL, "no tool has this name")),
            },
            tool_list::START => match self.shared.started.begin(self.run(name, arguments)) {
                Some(call) => self.shared.started.answer(&call, MCP_START_WAIT).await,
                None => {
                    let message = "too many calls were started; wait until one of them has ended";
                    Err(ToolFailure::new(ToolFailure::HANDLER_ERROR, message))
                }
            },
            _ => call::follow(self.run(name, arguments), context).await,
        };
        match result {
            Ok(data) => Ok(data),
            Err(failure) => {
                let mut failure = self.explain(name, failure).await;
                // It is the tool of this server that was called, and it is known.
                if failure.code == ToolFailure::UNKNOWN_TOOL {
                    failure.code = ToolFailure::HANDLER_ERROR.into();
                }
                Err(failure)
            }
        }
    }

    /// Calls a tool by the name that the client gave.
    async fn call(
        &self,
        name: &str,
        mut arguments: JsonObject,
        context: &RequestContext<RoleServer>,
    ) -> Result<Value, ToolFailure> {
        if !self.shared.own_tools().await.contains(&name) {
            let result = call::follow(self.run(name, arguments.into()), context).await;
            return match result {
                Ok(data) => Ok(data),
                Err(failure) => Err(self.explain(name, failure).await),
            };
        }
        let key = match name {
            tool_list::SEARCH => "query",
            tool_list::AWAIT => "call",
            _ => "name",
        };
        let Some(text) = arguments.get(key).and_then(Value::as_str).map(str::to_owned) else {
            let message = format!("`{key}` is missing or no text");
            return Err(ToolFailure::new(ToolFailure::BAD_ARGUMENTS, message));
        };
        match name {
            tool_list::SEARCH => Ok(tool_list::search(&*self.shared.host, &text).await),
            tool_list::AWAIT => self.shared.started.answer(&text, MCP_AWAIT_WAIT).await,
            _ => {
                let arguments = arguments.remove("arguments");
                let arguments = arguments.unwrap_or_else(|| JsonObject::new().into());
                self.call_own(name, &text, arguments, context).await
            }
        }
    }

    async fn answer(
        &self,
        request: CallToolRequestParams,
        context: &RequestContext<RoleServer>,
    ) -> Result<CallToolResult, ErrorData> {
        let Ok(_running) = self.shared.calls.try_acquire() else {
            self.shared.counts.busy.fetch_add(1, Relaxed);
            return Ok(call::failure("the server carries out too many calls; try again later"));
        };
        self.shared.first_scan().await;
        let arguments = request.arguments.unwrap_or_default();
        let failure = match self.call(&request.name, arguments, context).await {
            Ok(data) => {
                self.shared.counts.succeeded.fetch_add(1, Relaxed);
                return Ok(call::success(data));
            }
            Err(failure) => failure,
        };
        self.shared.counts.failed.fetch_add(1, Relaxed);
        // Revisions before 2025-11-25 have no results for arguments that do not fit.
        let version = context.protocol_version();
        let has_results = version.is_none_or(|version| version >= ProtocolVersion::V_2025_11_25);
        let is_protocol_error = match &*failure.code {
            ToolFailure::UNKNOWN_TOOL => true,
            ToolFailure::BAD_ARGUMENTS => !has_results,
            _ => false,
        };
        if is_protocol_error {
            return Err(ErrorData::invalid_params(failure.message, None));
        }
        Ok(call::failure(failure.message))
    }
}

impl ServerHandler for Client {
    fn get_info(&self) -> ServerConfig {
        let changes = self.shared.host.changed(0).is_some();
        let capabilities = if changes {
            ServerCapabilities::builder().enable_tools().enable_tool_list_changed().build()
        } else {
            ServerCapabilities::builder().enable_tools().build()
        };
        let info = Implementation::new(&self.shared.name, &self.shared.version);
        let config = ServerConfig::new(capabilities)
            .with_server_info(info)
            .with_protocol_version(ProtocolVersion::LATEST_WITH_INITIALIZE);
        // The list of a host that never changes is made before the first client comes.
        let is_partial = changes
            || self
                .shared
                .tool_list
                .get()
                .is_some_and(|tool_list| tool_list.own.contains(&tool_list::SEARCH));
        if is_partial { config.with_instructions(INSTRUCTIONS) } else { config }
    }

    async fn on_initialized(&self, context: NotificationContext<RoleServer>) {
        if self.shared.host.changed(0).is_none() || self.is_told.swap(true, Relaxed) {
            return;
        }
        let shared = Arc::clone(&self.shared);
        let peer = context.peer;
        let revision = self.revision;
        net_task::spawn(async move {
            let mut changes = Changes { shared: &shared, revision, is_first: true };
            while !peer.is_transport_closed() {
                match timeout(MCP_GONE_INTERVAL, changes.next()).await {
                    Ok(Some(())) => drop(peer.notify_tool_list_changed().await),
                    Ok(None) => return,
                    Err(_) => {}
                }
            }
        });
    }

    async fn list_tools(
        &self,
        _: Option<PaginatedRequestParams>,
        _: RequestContext<RoleServer>,
    ) -> Result<ListToolsResult, ErrorData> {
        self.shared.first_scan().await;
        Ok(ListToolsResult::with_all_items(self.shared.tool_list().await.tools.clone()))
    }

    fn get_tool(&self, name: &str) -> Option<Tool> {
        // It is asked for headers that repeat arguments. A host that has to wait for its descriptors has none.
        let tool = tool_list::find(&*self.shared.host, name).now_or_never().flatten()?;
        Some(tool_list::entry(&tool))
    }

    async fn call_tool(
        &self,
        request: CallToolRequestParams,
        context: RequestContext<RoleServer>,
    ) -> Result<CallToolResponse, ErrorData> {
        tokio::select! {
            // The answer to a call that was cancelled is not sent.
            () = context.ct.cancelled() => {
                self.shared.counts.cancelled.fetch_add(1, Relaxed);
                Err(ErrorData::internal_error("cancelled", None))
            }
            result = self.answer(request, &context) => result.map(CallToolResponse::from),
        }
    }

    async fn on_custom_request(
        &self,
        request: CustomRequest,
        _: RequestContext<RoleServer>,
    ) -> Result<CustomResult, ErrorData> {
        // Requests whose parameters cannot be read come here too.
        Err(match request.method.as_str() {
            "tools/call" | "tools/list" | "initialize" => {
                ErrorData::invalid_params(format!("bad parameters of {}", request.method), None)
            }
            _ => ErrorData::new(ErrorCode::METHOD_NOT_FOUND, request.method, None),
        })
    }

    fn accepted_subscription_filter(&self, _: &SubscriptionFilter) -> Option<SubscriptionFilter> {
        Some(SubscriptionFilter::builder().tools_list_changed().build())
    }

    async fn listen(&self, subscription: SubscriptionContext) -> Result<(), ErrorData> {
        let shared = &*self.shared;
        let revision = self.revision;
        let mut changes = Changes { shared, revision, is_first: true };
        loop {
            tokio::select! {
                () = subscription.cancelled() => return Ok(()),
                change = changes.next() => {
                    if change.is_none() || subscription.sink().notify_tool_list_changed().await.is_err() {
                        subscription.cancelled().await;
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
