//! The [`ToolHost`] trait: a source of tools for agents.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use serde_json::Value;

use crate::{ToolDescriptor, ToolId, ToolRun};

/// A set of tools that servers offer to agents: functions of this process, or all that a mesh has.
pub trait ToolHost: Send + Sync + 'static {
    /// Up to `most` tools, those first that agents should know without a search.
    fn list(&self, most: usize) -> BoxFuture<'_, Listing>;

    /// Up to `most` tools whose names or descriptions have words of a query, the best match first.
    fn search<'a>(&'a self, query: &'a str, most: usize)
    -> BoxFuture<'a, Vec<Arc<ToolDescriptor>>>;

    /// What a tool says of itself.
    fn describe<'a>(&'a self, id: &'a ToolId) -> BoxFuture<'a, Option<Arc<ToolDescriptor>>>;

    /// Calls a tool. Its last event is a result or an error, an unknown tool's the only one. Dropping the
    /// events ends the call.
    fn call(&self, id: &ToolId, arguments: Value) -> ToolRun;

    /// Waits until the tools are others than at `revision`, and returns the present revision; the first one is
    /// above zero. `None` if the tools never change.
    fn changed(&self, revision: u64) -> Option<BoxFuture<'_, u64>> {
        let _ = revision;
        None
    }
}

/// The first tools of a host.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// Those that were asked for.
    pub tools: Vec<Arc<ToolDescriptor>>,
    /// How many the host has.
    pub total: usize,
}

/// The tools that have words of a query, the best match first and equal ones in their order. The tool whose
/// name is the query comes before all others, and a word counts four times in a name.
pub fn rank<'a>(
    tools: impl IntoIterator<Item = &'a Arc<ToolDescriptor>>,
    query: &str,
    most: usize,
) -> Vec<Arc<ToolDescriptor>> {
    let query = query.to_lowercase();
    // As its function has it, or as clients do.
    let name = query.trim().replace("__", ".");
    let words: Vec<&str> = query.split(|character: char| !character.is_alphanumeric()).collect();
    let mut found: Vec<_> = tools
        .into_iter()
        .filter_map(|tool| {
            let description = tool.description().to_lowercase();
            let score = |word: &&str| {
                let in_name = if tool.id().as_str().contains(word) { 4 } else { 0 };
                in_name + usize::from(description.contains(word))
            };
            let score: usize = words.iter().filter(|word| !word.is_empty()).map(score).sum();
            let is_named = tool.id().as_str() == name || tool.id().without_hash() == Some(&name);
            (score > 0).then_some(((is_named, score), tool))
        })
        .collect();
    found.sort_by_key(|(score, _)| core::cmp::Reverse(*score));
    found.into_iter().take(most).map(|(_, tool)| Arc::clone(tool)).collect()
}
