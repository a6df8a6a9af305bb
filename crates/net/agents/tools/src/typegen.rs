//! Generates types and call helpers for programs that know at build time which tools they call.
//!
//! Invariants:
//! - Equal snapshots give equal files, whatever the order of their tools.
//! - Text from a descriptor cannot inject code: it becomes a string literal, an escaped comment, or an
//!   alphanumeric name.

mod model;
mod names;
mod python;
mod rust;
mod typescript;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{ToolDescriptor, ToolHash, ToolId};

/// For what programs types are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    /// ES modules with interfaces.
    TypeScript,
    /// Modules with models of Pydantic 2, for Python 3.9 and later.
    Python,
    /// Modules that need `serde` and `serde_json`.
    Rust,
}

/// The tools of a moment, to generate types from and to compare.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "Document")]
pub struct Snapshot {
    format: u32,
    /// By id, which none has twice.
    tools: Vec<ToolDescriptor>,
}

/// A snapshot as it is read.
#[derive(Deserialize)]
struct Document {
    format: u32,
    tools: Vec<ToolDescriptor>,
}

/// Why tools make no snapshot.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadSnapshot {
    /// A later program has written it.
    #[error("format {0} of snapshots is unknown; this program writes format 1")]
    Format(u32),
    /// Two tools have one name, for which there can be one type.
    #[error("there are two tools with the name {0}")]
    Twice(ToolId),
}

/// Types for the tools of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Types<'a> {
    /// The files of a module by name. Each tool has a module of its own in it.
    pub files: BTreeMap<String, String>,
    /// Tools without types: their schemas have more than
    /// [`MAX_TOOL_SCHEMA_PARTS`](crate::limits::MAX_TOOL_SCHEMA_PARTS), with those that they refer to.
    pub too_large: Vec<&'a ToolId>,
}

/// How a tool differs between two snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// The later one has it alone.
    Added,
    /// The earlier one has it alone.
    Removed,
    /// It takes other arguments, or gives another result.
    Schema,
    /// Its version, description or way of answering differs; programs that call it need no change.
    About,
}

const FORMAT: u32 = 1;

impl Snapshot {
    /// The tools in the order of their ids.
    ///
    /// # Errors
    ///
    /// If two have the same id.
    pub fn new(tools: impl IntoIterator<Item = ToolDescriptor>) -> Result<Self, BadSnapshot> {
        let mut tools: Vec<_> = tools.into_iter().collect();
        tools.sort_by(|a, b| a.id().cmp(b.id()));
        if let Some(twice) = tools.windows(2).find(|pair| pair[0].id() == pair[1].id()) {
            return Err(BadSnapshot::Twice(twice[0].id().clone()));
        }
        Ok(Self { format: FORMAT, tools })
    }

    /// Those tools.
    pub fn tools(&self) -> &[ToolDescriptor] {
        &self.tools
    }
}

impl TryFrom<Document> for Snapshot {
    type Error = BadSnapshot;

    fn try_from(document: Document) -> Result<Self, BadSnapshot> {
        match document.format {
            FORMAT => Self::new(document.tools),
            format => Err(BadSnapshot::Format(format)),
        }
    }
}

/// Writes the types of all tools, and a call of each.
pub fn generate(snapshot: &Snapshot, language: Language) -> Types<'_> {
    let mut taken = names::Taken::default();
    let mut tools = Vec::new();
    let mut too_large = Vec::new();
    let mut uses = BTreeMap::<&str, usize>::new();
    for name in snapshot.tools.iter().filter_map(|tool| tool.id().without_hash()) {
        *uses.entry(name).or_default() += 1;
    }
    for tool in &snapshot.tools {
        // The hash changes with every word that a tool says of itself. Where it tells two apart, it stays.
        let short = tool.id().without_hash().filter(|name| uses[name] == 1);
        let name = short.unwrap_or(tool.id().as_str());
        match model::Module::of(tool, taken.snake(name)) {
            Some(module) => tools.push(module),
            None => too_large.push(tool.id()),
        }
    }
    let files = match language {
        Language::TypeScript => typescript::write(&tools),
        Language::Python => python::write(&tools),
        Language::Rust => rust::write(&tools),
    };
    Types { files, too_large }
}

/// What differs between two snapshots, by the names of the tools. In those of a mesh the hash does not count,
/// since it changes with all that a tool says.
pub fn diff<'a>(before: &'a Snapshot, after: &'a Snapshot) -> BTreeMap<&'a str, Change> {
    let mut tools: BTreeMap<&str, [Vec<&ToolDescriptor>; 2]> = BTreeMap::new();
    for (side, snapshot) in [before, after].into_iter().enumerate() {
        for tool in &snapshot.tools {
            let name = tool.id().without_hash().unwrap_or(tool.id().as_str());
            tools.entry(name).or_default()[side].push(tool);
        }
    }
    let schemas = |tools: &[&ToolDescriptor]| -> BTreeSet<ToolHash> {
        tools.iter().map(|tool| tool.schema_hash()).collect()
    };
    let change = |[before, after]: [Vec<&ToolDescriptor>; 2]| match (&before[..], &after[..]) {
        ([], _) => Some(Change::Added),
        (_, []) => Some(Change::Removed),
        (before, after) if before == after => None,
        (before, after) if schemas(before) == schemas(after) => Some(Change::About),
        (_, _) => Some(Change::Schema),
    };
    tools.into_iter().filter_map(|(name, tools)| Some((name, change(tools)?))).collect()
}
