//! Notes in documents that people also edit.
//!
//! `aspen plugin call notebook add '{"name": "notes/plan", "line": "Ship it"}'` appends a line, and
//! `aspen doc get notes/plan` shows it. `ls` also names the followed clusters, from which notes may arrive.

use aspen_wasm_guest_sdk::{
    AspenPlugin, HostError, Request, Response, Value, host, json, register_plugin,
};

struct Notebook;

fn add(name: &str, line: &Value) -> Result<host::DocInfo, HostError> {
    match host::doc_create(name, &json!({ "lines": [line] })) {
        Err(error) if error.code == "CONFLICT" => host::doc_change(name, "lines.-", Some(line)),
        created => created,
    }
}

impl AspenPlugin for Notebook {
    const MANIFEST: &'static str = include_str!("../plugin.json");

    fn handle(request: Request) -> Result<Response, HostError> {
        let Request::Custom { name: action, payload } = request else {
            return Err(HostError::unhandled());
        };
        let name = payload["name"].as_str().unwrap_or_default();
        let cursor = payload["cursor"].as_str();
        Ok(Response::Custom(match action.as_str() {
            "add" => json!(add(name, &payload["line"])?),
            "show" => json!({
                "lines": host::doc_get(name, "lines")?,
                "history": host::doc_history(name, cursor)?,
            }),
            "ls" => json!({
                "notes": host::doc_list("notes/", cursor)?,
                "sources": host::federation_sources()?,
            }),
            "rm" => json!(host::doc_delete(name)?),
            _ => return Err(HostError::unhandled()),
        }))
    }
}

register_plugin!(Notebook);
