//! Runs one tool call, and converts its events to MCP progress notifications and a result.

use futures_util::StreamExt;
use net_tools::{ToolEvent, ToolFailure, ToolRun, exact_numbers};
use rmcp::RoleServer;
use rmcp::model::{CallToolResult, ContentBlock, ProgressNotificationParam, ProgressToken};
use rmcp::service::{Peer, RequestContext};
use serde::Deserialize;
use serde_json::Value;
use tokio::time::timeout;

use crate::limits::MCP_PROGRESS_INTERVAL;

/// Follows a call to its end. Dropping this ends the call.
pub(crate) async fn follow(
    mut run: ToolRun,
    context: &RequestContext<RoleServer>,
) -> Result<Value, ToolFailure> {
    let mut progress = Progress::of(context);
    loop {
        // Nothing for a while is progress as well: clients give up on calls that are silent.
        let Ok(event) = timeout(MCP_PROGRESS_INTERVAL, run.next()).await else {
            progress.tell(None, None).await;
            continue;
        };
        match step(event) {
            Step::Told(pct, message) => progress.tell(pct, message).await,
            Step::End(result) => return result,
        }
    }
}

/// What an event of a call is for its client.
pub(crate) enum Step {
    /// How far the call is in percent, and what happens.
    Told(Option<f64>, Option<String>),
    /// Its answer.
    End(Result<Value, ToolFailure>),
}

/// Reads the next event; there is none after the last one.
pub(crate) fn step(event: Option<ToolEvent>) -> Step {
    Step::End(match event {
        Some(ToolEvent::Start { .. }) => return Step::Told(None, None),
        Some(ToolEvent::Progress { pct, message }) => return Step::Told(pct, message),
        Some(ToolEvent::Delta { data }) => return Step::Told(None, Some(text(&data))),
        Some(ToolEvent::Result { mut data }) => {
            exact_numbers(&mut data);
            Ok(data)
        }
        Some(ToolEvent::Error(failure)) => Err(failure),
        None => {
            let message = "the tool ended without a result";
            Err(ToolFailure::new(ToolFailure::MISSING_TERMINAL, message))
        }
    })
}

/// What a tool returned, for models as text and for programs as it is. What has the form of the protocol's
/// contents, such as images, is passed on as such.
pub(crate) fn success(data: Value) -> CallToolResult {
    if let Some(contents) = contents(&data) {
        return CallToolResult::success(contents);
    }
    let mut result = CallToolResult::success(vec![ContentBlock::text(text(&data))]);
    result.structured_content = Some(data).filter(Value::is_object);
    result
}

/// One content or a list of contents, if all of a result has that form.
fn contents(data: &Value) -> Option<Vec<ContentBlock>> {
    let items = match data {
        Value::Array(items) if !items.is_empty() => items.as_slice(),
        data => core::slice::from_ref(data),
    };
    items.iter().map(|item| ContentBlock::deserialize(item).ok()).collect()
}

/// What went wrong, for a model that may try again.
pub(crate) fn failure(message: impl Into<String>) -> CallToolResult {
    CallToolResult::error(vec![ContentBlock::text(message)])
}

fn text(data: &Value) -> String {
    match data {
        Value::Null => "done".to_owned(),
        Value::String(text) => text.clone(),
        Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => data.to_string(),
    }
}

/// Progress for a client that asked for it, in percent.
struct Progress<'a> {
    client: Option<(&'a Peer<RoleServer>, ProgressToken)>,
    last: f64,
}

impl<'a> Progress<'a> {
    fn of(context: &'a RequestContext<RoleServer>) -> Self {
        let token = context.meta.get_progress_token();
        Self { client: token.map(|token| (&context.peer, token)), last: 0.0 }
    }

    async fn tell(&mut self, pct: Option<f64>, message: Option<String>) {
        let Some((peer, token)) = &self.client else {
            return;
        };
        // Each number must be above the last one, so what has none moves a little towards the end.
        let risen = pct.map(|pct| pct.min(99.9)).filter(|pct| *pct > self.last);
        self.last = risen.unwrap_or(self.last + (100.0 - self.last) / 1_000.0);
        let told = ProgressNotificationParam::new(token.clone(), self.last).with_total(100.0);
        let told = message.into_iter().fold(told, |told, message| told.with_message(message));
        // A client that has gone ends the call by other ways.
        let _ = peer.notify_progress(told).await;
    }
}
