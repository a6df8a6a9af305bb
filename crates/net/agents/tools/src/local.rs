//! The functions of this process as a host of tools.

use core::fmt;
use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::{BoxFuture, ready};
use futures_util::{FutureExt, StreamExt};
use serde_json::Value;

use crate::{
    BadTool, Listing, Tool, ToolDescriptor, ToolEvent, ToolFailure, ToolHost, ToolId, ToolRun, rank,
};

/// Tools that are functions of this process. The set never changes.
#[derive(Clone, Debug, Default)]
pub struct LocalTools {
    /// With descriptors that are all good.
    tools: BTreeMap<ToolId, (Arc<ToolDescriptor>, Tool)>,
}

/// Functions that cannot be tools, by name, and why. The program needs a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadTools(pub Vec<(String, BadTool)>);

impl fmt::Display for BadTools {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (name, reason)) in self.0.iter().enumerate() {
            let next = if at == 0 { "" } else { "\n" };
            write!(f, "{next}the function `{name}` cannot be a tool: {reason}")?;
        }
        Ok(())
    }
}

impl std::error::Error for BadTools {}

impl LocalTools {
    /// A host of these tools.
    ///
    /// # Errors
    ///
    /// If a common provider refuses one of them, or two have the same name.
    pub fn new(tools: impl IntoIterator<Item = Tool>) -> Result<Self, BadTools> {
        let mut taken = Self::default();
        let mut bad = Vec::new();
        for tool in tools {
            match tool.descriptor() {
                Ok(descriptor) if taken.tools.contains_key(descriptor.id()) => {
                    bad.push((tool.id().to_owned(), BadTool::Taken));
                }
                Ok(descriptor) => {
                    let descriptor = Arc::clone(descriptor);
                    taken.tools.insert(descriptor.id().clone(), (descriptor, tool));
                }
                Err(reason) => bad.push((tool.id().to_owned(), reason.clone())),
            }
        }
        if bad.is_empty() { Ok(taken) } else { Err(BadTools(bad)) }
    }

    /// What the served tools say of themselves, by name.
    pub fn descriptors(&self) -> impl Iterator<Item = &Arc<ToolDescriptor>> {
        self.tools.values().map(|(descriptor, _)| descriptor)
    }
}

impl ToolHost for LocalTools {
    fn list(&self, most: usize) -> BoxFuture<'_, Listing> {
        let tools = self.descriptors().take(most).cloned().collect();
        ready(Listing { tools, total: self.tools.len() }).boxed()
    }

    fn search<'a>(
        &'a self,
        query: &'a str,
        most: usize,
    ) -> BoxFuture<'a, Vec<Arc<ToolDescriptor>>> {
        ready(rank(self.descriptors(), query, most)).boxed()
    }

    fn describe<'a>(&'a self, id: &'a ToolId) -> BoxFuture<'a, Option<Arc<ToolDescriptor>>> {
        ready(self.tools.get(id).map(|(descriptor, _)| Arc::clone(descriptor))).boxed()
    }

    fn call(&self, id: &ToolId, arguments: Value) -> ToolRun {
        match self.tools.get(id) {
            Some((_, tool)) => tool.run(arguments),
            None => {
                let failure = ToolFailure::new(ToolFailure::UNKNOWN_TOOL, "no tool has this name");
                futures_util::stream::iter([ToolEvent::Error(failure)]).boxed()
            }
        }
    }
}
