//! A tool's descriptor: its name, description and schemas.

use core::fmt;

use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::limits::{MAX_TOOL_DESCRIPTION_BYTES, MAX_TOOL_VERSION_BYTES};
use crate::schema::{self, BadSchema};
use crate::{BadToolId, ToolId};

/// A tool as agents see it. It only exists if every common provider takes it.
///
/// Its JSON is that of [`ToolParts`], with `schema_hash` as 64 hex digits beside it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "ToolParts")]
pub struct ToolDescriptor {
    #[serde(flatten)]
    parts: ToolParts,
    #[serde(skip)]
    id: ToolId,
    schema_hash: ToolHash,
}

/// What a descriptor is made of, unchecked.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ToolParts {
    /// The tool's name; [`ToolId`] has the form.
    pub id: String,
    /// Version of the tool: 1 to 32 printable characters without blanks.
    pub version: String,
    /// A name for people, if the tool has one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub title: String,
    /// What a model reads to decide whether to call it.
    pub description: String,
    /// JSON Schema of the arguments, which are an object.
    pub input_schema: Value,
    /// JSON Schema of the result, if that is an object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output_schema: Option<Value>,
    /// Whether a call yields events before its result.
    #[serde(default)]
    pub streaming: bool,
    /// Whether a call that is made twice does no more than one.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub idempotent: bool,
    /// Whether a call changes nothing.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub read_only: bool,
}

/// Why a tool cannot be offered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadTool {
    /// Its name has another form.
    #[error(transparent)]
    Id(#[from] BadToolId),
    /// Its version is empty, too long or has blanks.
    #[error("its version is not 1 to 32 printable characters without blanks")]
    Version,
    /// Its arguments have a schema that some provider refuses.
    #[error("the schema of its arguments is refused by some providers: {0}")]
    Input(#[from] BadSchema),
    /// Another tool has the name.
    #[error("another tool has this name")]
    Taken,
}

/// BLAKE3 of a tool's schemas, or of all that it says.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ToolHash([u8; 32]);

impl ToolDescriptor {
    /// Checks the parts of a descriptor. Of each description, those in the schemas too, it keeps up to 1 KiB,
    /// without control characters. A result's schema that providers refuse is left out, since tools work
    /// without.
    ///
    /// # Errors
    ///
    /// If some provider would refuse the tool, and every other one in the same request.
    pub fn new(mut parts: ToolParts) -> Result<Self, BadTool> {
        let id = ToolId::new(&parts.id)?;
        let is_version = parts.version.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_version || !(1..=MAX_TOOL_VERSION_BYTES).contains(&parts.version.len()) {
            return Err(BadTool::Version);
        }
        parts.title = readable(&parts.title).replace('\n', " ");
        parts.description = readable(&parts.description);
        schema::complete(&mut parts.input_schema, 0);
        parts.input_schema = schema::checked(parts.input_schema)?;
        parts.output_schema = parts.output_schema.and_then(|output| schema::checked(output).ok());
        let output = parts.output_schema.as_ref().unwrap_or(&Value::Null);
        let schema_hash = ToolHash::of([&parts.input_schema, output]);
        Ok(Self { parts, id, schema_hash })
    }

    /// The tool's name.
    pub fn id(&self) -> &ToolId {
        &self.id
    }

    /// Version of the tool.
    pub fn version(&self) -> &str {
        &self.parts.version
    }

    /// A name for people; empty if the tool has none.
    pub fn title(&self) -> &str {
        &self.parts.title
    }

    /// What a model reads to decide whether to call it.
    pub fn description(&self) -> &str {
        &self.parts.description
    }

    /// JSON Schema of the arguments.
    pub fn input_schema(&self) -> &Value {
        &self.parts.input_schema
    }

    /// The same for clients that pass it on to OpenAI, which refuses objects without `properties`.
    pub fn provider_schema(&self) -> Value {
        let mut schema = self.parts.input_schema.clone();
        if let Some(fields) = schema.as_object_mut() {
            fields.entry("properties").or_insert_with(|| json!({}));
        }
        schema
    }

    /// JSON Schema of the result, if that is an object.
    pub fn output_schema(&self) -> Option<&Value> {
        self.parts.output_schema.as_ref()
    }

    /// Whether a call yields events before its result.
    pub fn streaming(&self) -> bool {
        self.parts.streaming
    }

    /// Whether a call that is made twice does no more than one. It is then made again elsewhere if its answer
    /// does not come.
    pub fn idempotent(&self) -> bool {
        self.parts.idempotent
    }

    /// Whether a call changes nothing. Clients may then make it without asking their user.
    pub fn read_only(&self) -> bool {
        self.parts.read_only
    }

    /// Hash of all that the tool says of itself.
    pub fn hash(&self) -> ToolHash {
        let ToolParts { id, version, title, description, streaming, idempotent, read_only, .. } =
            &self.parts;
        let schemas = self.schema_hash.to_string();
        let said = json!([id, version, description, streaming, schemas]);
        // Tools that do not say these have the hash of programs that do not know them.
        let more = [
            idempotent.then(|| json!("idempotent")),
            read_only.then(|| json!("read_only")),
            (!title.is_empty()).then(|| json!({ "title": title })),
        ];
        ToolHash::of([said].iter().chain(more.iter().flatten()))
    }

    /// Hash of both schemas: tools with the same one take and give the same.
    pub fn schema_hash(&self) -> ToolHash {
        self.schema_hash
    }
}

impl ToolHash {
    fn of<'a>(values: impl IntoIterator<Item = &'a Value>) -> Self {
        let mut hasher = blake3::Hasher::new();
        values.into_iter().for_each(|value| schema::hash_into(&mut hasher, value));
        Self(hasher.finalize().into())
    }
}

impl TryFrom<ToolParts> for ToolDescriptor {
    type Error = BadTool;

    fn try_from(parts: ToolParts) -> Result<Self, BadTool> {
        Self::new(parts)
    }
}

impl fmt::Display for ToolHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        HEXLOWER.encode_write(&self.0, f)
    }
}

impl fmt::Debug for ToolHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Serialize for ToolHash {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Text that people and models read: without what hides text or drives a terminal, and not too long.
pub(crate) fn readable(text: &str) -> String {
    let is_hidden = |character: char| {
        (character.is_control() && character != '\n')
            // Marks of direction, characters without width and tags, with which text can be hidden from people.
            || matches!(character, '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
            || matches!(character, '\u{feff}' | '\u{e0000}'..='\u{e007f}')
    };
    let mut kept: String = text.chars().filter(|character| !is_hidden(*character)).collect();
    kept.truncate(kept.floor_char_boundary(MAX_TOOL_DESCRIPTION_BYTES));
    kept.trim().to_owned()
}
