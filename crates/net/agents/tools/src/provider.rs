//! Converts tool definitions and tool calls to and from the JSON formats of LLM providers.

use serde_json::{Map, Value, json};

use crate::limits::{MAX_TOOL_CHECK_DEPTH, MAX_TOOL_SCHEMA_PARTS};
use crate::schema::{parts, target, weight};
use crate::{ToolDescriptor, ToolId};

/// The provider or protocol that defines a tool format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Provider {
    /// Functions of OpenAI's chat completions.
    OpenAi,
    /// Tools of Anthropic's messages.
    Anthropic,
    /// Function declarations of Google's Gemini, whose schemas are a subset of OpenAPI 3.0.
    Gemini,
    /// Tools of the Model Context Protocol.
    Mcp,
}

/// A call that a model asks for.
#[derive(Clone, Debug, PartialEq)]
pub struct CallSpec {
    /// The tool that it names.
    pub tool_id: ToolId,
    /// An object.
    pub arguments: Value,
    /// What the provider calls this call, to be given back with the result.
    pub provider_call_id: Option<String>,
}

/// A call in another form than the provider's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadCall {
    /// A field is missing or has another type.
    #[error("`{0}` is missing or has another type")]
    Field(&'static str),
    /// The arguments are no JSON object.
    #[error("the arguments are no JSON object")]
    Arguments,
    /// No tool can have the name.
    #[error("no tool can have this name")]
    Name,
}

/// Keywords that a schema of Gemini may have; others are refused.
const GEMINI_KEYWORDS: [&str; 20] = [
    "anyOf",
    "default",
    "description",
    "enum",
    "example",
    "format",
    "items",
    "maxItems",
    "maxLength",
    "maxProperties",
    "maximum",
    "minItems",
    "minLength",
    "minProperties",
    "minimum",
    "nullable",
    "pattern",
    "properties",
    "required",
    "type",
];
/// Formats that it takes.
const GEMINI_FORMATS: [&str; 6] = ["date-time", "double", "enum", "float", "int32", "int64"];

impl Provider {
    /// The entry for a tool in a request.
    pub fn tool(self, tool: &ToolDescriptor) -> Value {
        let name = tool.id().provider_name();
        let description = tool.description();
        let schema = tool.provider_schema();
        match self {
            Self::OpenAi => json!({
                "type": "function",
                "function": { "name": name, "description": description, "parameters": schema },
            }),
            Self::Anthropic => {
                json!({ "name": name, "description": description, "input_schema": schema })
            }
            Self::Gemini => {
                let mut left = MAX_TOOL_SCHEMA_PARTS;
                let schema = tool.input_schema();
                let schema = gemini_schema(schema, schema, &mut Vec::new(), (&mut left, 0));
                json!({ "name": name, "description": description, "parameters": schema })
            }
            Self::Mcp => {
                let mut entry =
                    json!({ "name": name, "description": description, "inputSchema": schema });
                if let Some(output) = tool.output_schema() {
                    entry["outputSchema"] = output.clone();
                }
                if !tool.title().is_empty() {
                    entry["title"] = tool.title().into();
                }
                if tool.idempotent() {
                    entry["annotations"]["idempotentHint"] = true.into();
                }
                if tool.read_only() {
                    entry["annotations"]["readOnlyHint"] = true.into();
                }
                entry
            }
        }
    }

    /// Reads a call from a provider's answer.
    ///
    /// # Errors
    ///
    /// If it has another form.
    pub fn call(self, call: &Value) -> Result<CallSpec, BadCall> {
        let text = |value: &Value, field: &'static str| {
            value[field].as_str().map(str::to_owned).ok_or(BadCall::Field(field))
        };
        let id = || if call["id"].is_null() { Ok(None) } else { text(call, "id").map(Some) };
        let (name, arguments, provider_call_id) = match self {
            Self::OpenAi => {
                let function = &call["function"];
                let arguments = text(function, "arguments")?;
                let arguments = serde_json::from_str(&arguments).map_err(|_| BadCall::Arguments)?;
                (text(function, "name")?, arguments, Some(text(call, "id")?))
            }
            Self::Anthropic => {
                (text(call, "name")?, call["input"].clone(), Some(text(call, "id")?))
            }
            Self::Gemini => (text(call, "name")?, call["args"].clone(), id()?),
            Self::Mcp => (text(call, "name")?, call["arguments"].clone(), None),
        };
        let arguments = match arguments {
            Value::Object(_) => arguments,
            // Calls without arguments may leave them out.
            Value::Null => Value::Object(Map::new()),
            Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_) => {
                return Err(BadCall::Arguments);
            }
        };
        let tool_id = ToolId::from_provider_name(&name).map_err(|_| BadCall::Name)?;
        Ok(CallSpec { tool_id, arguments, provider_call_id })
    }
}

/// Writes a schema with what Gemini has. References are replaced by what they name. Where that has no end, or
/// is larger than `left` schemas or deeper than [`MAX_TOOL_CHECK_DEPTH`], any object is allowed.
fn gemini_schema<'a>(
    root: &'a Value,
    schema: &'a Value,
    open: &mut Vec<&'a str>,
    (left, depth): (&mut usize, usize),
) -> Value {
    let is_within = *left > 0 && depth < MAX_TOOL_CHECK_DEPTH;
    let Some(fields) = schema.as_object().filter(|_| is_within) else {
        return json!({ "type": "object" });
    };
    *left -= 1;
    if let Some(reference) = fields.get("$ref").and_then(Value::as_str) {
        let found = target(root, reference).filter(|_| !open.contains(&reference));
        let Some(found) = found else {
            return json!({ "type": "object" });
        };
        open.push(reference);
        let mut schema = gemini_schema(root, found, open, (left, depth + 1));
        open.pop();
        if let Some(description) = fields.get("description") {
            schema["description"] = description.clone();
        }
        return schema;
    }
    let mut kept = Map::new();
    for (keyword, value) in fields {
        let is_known = GEMINI_KEYWORDS.contains(&keyword.as_str())
            && (keyword != "format" || GEMINI_FORMATS.iter().any(|format| value == format));
        if is_known && !parts(fields).any(|(part, ..)| part == keyword) {
            *left = left.saturating_sub(weight(value));
            kept.insert(keyword.clone(), value.clone());
        }
    }
    if let Some(value) = fields.get("const") {
        *left = left.saturating_sub(weight(value));
        kept.insert("enum".to_owned(), json!([value]));
    }
    // Choices are texts there.
    let is_text =
        |choices: &Value| choices.as_array().is_some_and(|list| list.iter().all(Value::is_string));
    if !kept.get("enum").is_none_or(is_text) {
        kept.remove("enum");
    }
    for (keyword, name, part) in parts(fields) {
        let keyword = if keyword == "oneOf" { "anyOf" } else { keyword };
        if !GEMINI_KEYWORDS.contains(&keyword) {
            continue;
        }
        let part = gemini_schema(root, part, open, (left, depth + 1));
        match (keyword, name) {
            ("properties", Some(name)) => {
                kept.entry(keyword).or_insert_with(|| json!({}))[name] = part;
            }
            ("anyOf", _) => {
                if let Some(list) = kept.entry(keyword).or_insert_with(|| json!([])).as_array_mut()
                {
                    list.push(part);
                }
            }
            (_, _) => {
                kept.insert(keyword.to_owned(), part);
            }
        }
    }
    one_type(&mut kept);
    Value::Object(kept)
}

/// Gemini has one type for a value, and a flag for null.
fn one_type(fields: &mut Map<String, Value>) {
    if let Some(types) = fields.get("type").and_then(Value::as_array) {
        let choices = types.iter().map(|kind| json!({ "type": kind })).collect();
        fields.remove("type");
        fields.insert("anyOf".to_owned(), choices);
    }
    let Some(choices) = fields.get_mut("anyOf").and_then(Value::as_array_mut) else {
        return;
    };
    let before = choices.len();
    choices.retain(|choice| choice["type"] != "null");
    let is_nullable = choices.len() < before;
    if let [Value::Object(only)] = choices.as_mut_slice() {
        let only = core::mem::take(only);
        fields.remove("anyOf");
        for (keyword, value) in only {
            // Keywords beside the reference override its target.
            fields.entry(keyword).or_insert(value);
        }
    }
    if is_nullable {
        fields.insert("nullable".to_owned(), true.into());
    }
}
