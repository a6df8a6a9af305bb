//! Builds the tool list that a client gets first.
//!
//! A model reads the list with every request, and some clients reject long lists. So a host with many tools
//! shows only its first tools, plus helper tools to search and call the others. The helpers are also listed if
//! the tools may change, because many clients list tools only once.

use std::sync::Arc;

use net_tools::{ToolDescriptor, ToolHost, ToolId};
use rmcp::model::{JsonObject, Tool, ToolAnnotations};
use serde_json::{Value, json};

use crate::limits::{
    MAX_FIRST_TOOLS, MAX_FIRST_TOOLS_TOKENS, MAX_FOUND_TOOLS, TOOL_BYTES_PER_TOKEN,
};

/// Finds tools by words.
pub(crate) const SEARCH: &str = "search_tools";
/// Shows the arguments of a tool.
pub(crate) const DESCRIBE: &str = "describe_tool";
/// Calls a tool that the list may not have.
pub(crate) const CALL: &str = "call_tool";
/// Begins a call whose answer is asked for later.
pub(crate) const START: &str = "start_tool";
/// Asks for that answer.
pub(crate) const AWAIT: &str = "await_tool";

/// Tools of this module for a host whose own are not all in the list.
pub(crate) const ALL: &[&str] = &[SEARCH, DESCRIBE, CALL, START, AWAIT];
/// Those for a host whose tools are all in the list, if some of them take their time.
const LATER: &[&str] = &[START, AWAIT];

/// What a client is shown.
pub(crate) struct ToolList {
    pub(crate) tools: Vec<Tool>,
    /// Which tools of this module are among them.
    pub(crate) own: &'static [&'static str],
}

impl ToolList {
    pub(crate) async fn of(host: &dyn ToolHost) -> Self {
        let listing = host.list(MAX_FIRST_TOOLS).await;
        let all: Vec<Tool> = listing.tools.iter().map(|tool| entry(tool)).collect();
        let is_fixed = host.changed(0).is_none();
        let is_taken = |tool: &Tool| ALL.contains(&&*tool.name);
        if is_fixed && listing.total == all.len() && !all.iter().any(is_taken) {
            let takes_time = listing.tools.iter().any(|tool| tool.streaming());
            let own = if takes_time { LATER } else { &[] };
            let tools: Vec<Tool> = all.iter().cloned().chain(own_tools(own)).collect();
            if tools.len() <= MAX_FIRST_TOOLS && tokens(&tools) <= MAX_FIRST_TOOLS_TOKENS {
                return Self { tools, own };
            }
        }
        let mut tools: Vec<Tool> = own_tools(ALL).collect();
        let mut left = MAX_FIRST_TOOLS_TOKENS - tokens(&tools);
        for tool in all {
            let size = tokens(core::slice::from_ref(&tool));
            if !is_taken(&tool) && size <= left && tools.len() < MAX_FIRST_TOOLS {
                left -= size;
                tools.push(tool);
            }
        }
        Self { tools, own: ALL }
    }
}

/// Tokens that a model reads for these tools, estimated from the bytes of their JSON.
fn tokens(tools: &[Tool]) -> usize {
    let bytes = |tool| serde_json::to_vec(tool).map_or(usize::MAX, |text| text.len());
    tools.iter().map(|tool| bytes(tool).div_ceil(TOOL_BYTES_PER_TOKEN)).sum()
}

/// A tool as the protocol has it.
pub(crate) fn entry(tool: &ToolDescriptor) -> Tool {
    let object = |schema: &Value| schema.as_object().cloned().unwrap_or_default();
    let name = tool.id().provider_name();
    let mut entry = Tool::new(name, tool.description().to_owned(), object(&tool.provider_schema()));
    entry.output_schema = tool.output_schema().map(|schema| Arc::new(object(schema)));
    entry.title = Some(tool.title().to_owned()).filter(|title| !title.is_empty());
    let mut hints = ToolAnnotations::new();
    hints.idempotent_hint = tool.idempotent().then_some(true);
    hints.read_only_hint = tool.read_only().then_some(true);
    entry.annotations = Some(hints).filter(|hints| *hints != ToolAnnotations::new());
    entry
}

/// The tools of this module with these names.
fn own_tools(names: &[&str]) -> impl Iterator<Item = Tool> {
    let name = json!({ "type": "string", "description": "The tool's name, as a search or this list gives it." });
    let arguments = json!({
        "type": "object",
        "description": "Its arguments, in the form that its schema has.",
        "additionalProperties": true,
    });
    let words = json!({ "type": "string", "description": "Words from its name or description." });
    let call = json!({ "type": "string", "description": "The id that start_tool gave." });
    let all = [
        (
            SEARCH,
            "Finds tools that are not in this list, by words that describe what you want to do.",
            json!({ "query": words }),
            "query",
        ),
        (
            DESCRIBE,
            "Shows which arguments a tool takes and what it returns. Read this before you call it.",
            json!({ "name": name }),
            "name",
        ),
        (
            CALL,
            "Calls any tool by its name, also one that is not in this list.",
            json!({ "name": name, "arguments": arguments }),
            "name",
        ),
        (
            START,
            "Starts a call of a tool that takes minutes, longer than you can wait for one answer. Returns the id of \
             the call for await_tool.",
            json!({ "name": name, "arguments": arguments }),
            "name",
        ),
        (
            AWAIT,
            "Waits up to 20 seconds for the answer of a call that start_tool has started, and says how far it is. \
             Ask again until it is done.",
            json!({ "call": call }),
            "call",
        ),
    ];
    let tool = |(id, about, properties, required): (&'static str, &'static str, Value, &str)| {
        let mut schema = JsonObject::new();
        schema.insert("type".to_owned(), "object".into());
        schema.insert("properties".to_owned(), properties);
        schema.insert("required".to_owned(), json!([required]));
        Tool::new(id, about, schema)
    };
    all.into_iter().filter(|(id, ..)| names.contains(id)).map(tool)
}

/// Names and descriptions of the tools that a query finds.
pub(crate) async fn search(host: &dyn ToolHost, query: &str) -> Value {
    let found = host.search(query, MAX_FOUND_TOOLS).await;
    let row = |tool: &Arc<ToolDescriptor>| json!({ "name": tool.id().provider_name(), "description": tool.description() });
    json!({ "tools": found.iter().map(row).collect::<Vec<_>>() })
}

/// A sentence about a tool that is not there, and names of tools like it.
pub(crate) async fn missing(host: &dyn ToolHost, name: &str, is_gone: bool) -> String {
    let name = name.get(..name.floor_char_boundary(64)).unwrap_or_default();
    let similar = host.search(name, 3).await;
    let similar: Vec<String> = similar.iter().map(|tool| tool.id().provider_name()).collect();
    let what = if is_gone {
        format!("the tool `{name}` has changed or is no longer offered")
    } else {
        format!("there is no tool `{name}`")
    };
    if similar.is_empty() {
        what
    } else {
        format!("{what}; similar ones are {}", similar.join(", "))
    }
}

/// The tool with this name, if the host has it.
pub(crate) async fn find(host: &dyn ToolHost, name: &str) -> Option<Arc<ToolDescriptor>> {
    host.describe(&ToolId::from_provider_name(name).ok()?).await
}
