//! Restricts JSON Schemas to the subset that every common model provider accepts.
//!
//! A provider rejects a whole request, with all its tools, for one unsupported schema. So these rules combine
//! the strictest rules of all providers.

use std::collections::BTreeSet;

use blake3::Hasher;
use serde_json::{Map, Value, json};

use crate::descriptor::readable;
use crate::limits::{MAX_TOOL_SCHEMA_BYTES, MAX_TOOL_SCHEMA_DEFINITIONS, MAX_TOOL_SCHEMA_DEPTH};

/// Why a schema is not taken.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadSchema {
    /// The value at the root has another type, or several.
    #[error(
        "the root is not of type `object`; make the argument a struct, with an enum in one of its fields"
    )]
    RootNoObject,
    /// The root says what it is by a keyword that providers refuse there.
    #[error("the root has `{0}`")]
    RootKeyword(&'static str),
    /// A reference names none of the schema's definitions.
    #[error("`{at}` refers to `{to}`, which is no definition of the schema")]
    NoTarget {
        /// Where the reference stands, as a JSON pointer.
        at: String,
        /// What it names.
        to: String,
    },
    /// A part that should be a schema is none.
    #[error("`{0}` is no schema")]
    NoSchema(String),
    /// A type that JSON does not have.
    #[error("`{0}` has an unknown type")]
    UnknownType(String),
    /// A property's name has characters that a provider refuses.
    #[error(
        "the property `{0}` has a name with other than 1 to 64 letters, digits, `_`, `.` and `-`"
    )]
    PropertyName(String),
    /// A list does not say what its items are.
    #[error("the list `{0}` does not say what its items are; use a struct in place of a tuple")]
    NoItems(String),
    /// An integer may have more digits than a double holds.
    #[error(
        "`{0}` is an integer of 64 bits, which many clients round; use `Id64`, a smaller type, or a range within 2^53"
    )]
    Rounded(String),
    /// More schemas within schemas than providers take.
    #[error("`{0}` is too deep")]
    TooDeep(String),
    /// More definitions than [`MAX_TOOL_SCHEMA_DEFINITIONS`].
    #[error("it has too many definitions")]
    TooMany,
    /// More bytes than [`MAX_TOOL_SCHEMA_BYTES`].
    #[error("it is too large")]
    TooLarge,
}

/// Largest integer that a double holds together with all below it.
pub(crate) const MAX_EXACT: u64 = (1 << 53) - 1;

/// Keywords whose value is a schema, a list of schemas, and schemas by name.
const ONE: [&str; 9] = [
    "additionalProperties",
    "contains",
    "else",
    "if",
    "items",
    "not",
    "propertyNames",
    "then",
    "unevaluatedProperties",
];
const LISTS: [&str; 4] = ["allOf", "anyOf", "oneOf", "prefixItems"];
const MAPS: [&str; 4] = ["$defs", "definitions", "patternProperties", "properties"];
/// Keywords whose value is text for people and models.
const TEXTS: [&str; 3] = ["$comment", "description", "title"];
const REFUSED_AT_ROOT: [&str; 6] = ["$ref", "allOf", "anyOf", "enum", "not", "oneOf"];
const TYPES: [&str; 7] = ["array", "boolean", "integer", "null", "number", "object", "string"];
/// Types whose name says all of them.
const SIMPLE: [&str; 4] = ["boolean", "integer", "number", "string"];

/// Bytes of a copied value that count as a schema.
const PART_BYTES: usize = 64;

/// The schema without what no reader needs or sees, if every provider takes it.
pub(crate) fn checked(mut schema: Value) -> Result<Value, BadSchema> {
    let Some(root) = schema.as_object_mut() else {
        return Err(BadSchema::RootNoObject);
    };
    root.remove("$schema");
    if root.get("type").and_then(Value::as_str) != Some("object") {
        return Err(BadSchema::RootNoObject);
    }
    if let Some(keyword) = REFUSED_AT_ROOT.into_iter().find(|keyword| root.contains_key(*keyword)) {
        return Err(BadSchema::RootKeyword(keyword));
    }
    let definitions =
        ["$defs", "definitions"].into_iter().filter_map(|key| root.get(key)?.as_object());
    if definitions.map(Map::len).sum::<usize>() > MAX_TOOL_SCHEMA_DEFINITIONS {
        return Err(BadSchema::TooMany);
    }
    check(&schema, &schema, &mut String::new(), 0)?;
    // Its depth is bounded by now.
    if schema.to_string().len() > MAX_TOOL_SCHEMA_BYTES {
        return Err(BadSchema::TooLarge);
    }
    clean(&mut schema);
    Ok(schema)
}

/// Makes the texts of a schema, and of all within it, readable as a tool's description is.
fn clean(schema: &mut Value) {
    for (keyword, value) in schema.as_object_mut().into_iter().flatten() {
        if let (true, Some(text)) = (TEXTS.contains(&keyword.as_str()), value.as_str()) {
            *value = readable(text).into();
        }
    }
    parts_mut(schema).into_iter().for_each(clean);
}

/// The schemas within a schema.
fn parts_mut(schema: &mut Value) -> Vec<&mut Value> {
    let mut parts = Vec::new();
    for (keyword, value) in schema.as_object_mut().into_iter().flatten() {
        let is_in = |keywords: &[&str]| keywords.contains(&keyword.as_str());
        if is_in(&ONE) {
            parts.push(value);
        } else if is_in(&LISTS) {
            parts.extend(value.as_array_mut().into_iter().flatten());
        } else if is_in(&MAPS) {
            parts.extend(value.as_object_mut().into_iter().flatten().map(|(_, schema)| schema));
        }
    }
    parts
}

/// Adds to the schema of arguments what Rust's types leave out and providers need: a range for integers of 64
/// bits, within which no client rounds them, and the types in a tuple as those of its items.
pub(crate) fn complete(schema: &mut Value, depth: usize) {
    let Some(fields) = schema.as_object_mut().filter(|_| depth <= MAX_TOOL_SCHEMA_DEPTH) else {
        return;
    };
    if is_rounded(fields) {
        let is_unsigned = fields["format"].as_str().is_some_and(|format| format.starts_with('u'));
        let least = if is_unsigned { 0 } else { -(MAX_EXACT as i64) };
        for (keyword, edge) in [("minimum", json!(least)), ("maximum", json!(MAX_EXACT))] {
            if !is_exact(fields, keyword) {
                fields.insert(keyword.to_owned(), edge);
            }
        }
    }
    if has_type(fields, "array") && !fields.contains_key("items") {
        let items = fields.get("prefixItems").and_then(Value::as_array).into_iter().flatten();
        let types = items.map(|item| item["type"].as_str().filter(|kind| SIMPLE.contains(kind)));
        if let Some(types) =
            types.collect::<Option<BTreeSet<_>>>().filter(|types| !types.is_empty())
        {
            fields.insert("items".to_owned(), json!({ "type": types }));
        }
    }
    parts_mut(schema).into_iter().for_each(|part| complete(part, depth + 1));
}

/// Whether some values of an integer are rounded by clients that read numbers as doubles.
fn is_rounded(fields: &Map<String, Value>) -> bool {
    let format = fields.get("format").and_then(Value::as_str);
    let is_wide = matches!(format, Some("int64" | "uint64" | "int128" | "uint128"));
    is_wide
        && has_type(fields, "integer")
        && !(is_exact(fields, "minimum") && is_exact(fields, "maximum"))
}

fn is_exact(fields: &Map<String, Value>, keyword: &str) -> bool {
    let edge = fields.get(keyword).and_then(Value::as_f64);
    edge.is_some_and(|edge| edge.abs() <= MAX_EXACT as f64)
}

/// What a copy of a value counts of [`MAX_TOOL_SCHEMA_PARTS`](crate::limits::MAX_TOOL_SCHEMA_PARTS).
pub(crate) fn weight(value: &Value) -> usize {
    value.to_string().len() / PART_BYTES
}

/// Judges the schema at `at` and all within it.
fn check(root: &Value, schema: &Value, at: &mut String, depth: usize) -> Result<(), BadSchema> {
    let fields = match schema {
        Value::Object(fields) => fields,
        Value::Bool(_) => return Ok(()),
        Value::Null | Value::Number(_) | Value::String(_) | Value::Array(_) => {
            return Err(BadSchema::NoSchema(at.clone()));
        }
    };
    if depth > MAX_TOOL_SCHEMA_DEPTH {
        return Err(BadSchema::TooDeep(at.clone()));
    }
    check_fields(root, fields, at)?;
    let length = at.len();
    for (keyword, name, part) in parts(fields) {
        at.push('/');
        at.push_str(keyword);
        if let Some(name) = name {
            at.push('/');
            at.push_str(&name);
        }
        // Schemas that others refer to begin at the depth of a property.
        let depth = if keyword == "$defs" || keyword == "definitions" { 1 } else { depth + 1 };
        check(root, part, at, depth)?;
        at.truncate(length);
    }
    Ok(())
}

/// Judges what a schema says beside the schemas within it.
fn check_fields(root: &Value, fields: &Map<String, Value>, at: &str) -> Result<(), BadSchema> {
    if let Some(to) = fields.get("$ref") {
        let to = to.as_str().unwrap_or_default();
        if target(root, to).is_none() {
            return Err(BadSchema::NoTarget { at: at.to_owned(), to: to.to_owned() });
        }
    }
    if let Some(kind) = fields.get("type")
        && !types(kind).is_some_and(|mut types| types.all(|kind| TYPES.contains(&kind)))
    {
        return Err(BadSchema::UnknownType(at.to_owned()));
    }
    if has_type(fields, "array") && !fields.contains_key("items") {
        return Err(BadSchema::NoItems(at.to_owned()));
    }
    if let Some(properties) = fields.get("properties").and_then(Value::as_object)
        && let Some(name) = properties.keys().find(|name| !is_property_name(name))
    {
        return Err(BadSchema::PropertyName(name.clone()));
    }
    if is_rounded(fields) {
        return Err(BadSchema::Rounded(at.to_owned()));
    }
    Ok(())
}

fn is_property_name(name: &str) -> bool {
    (1..=64).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte))
}

/// The types that the value of `type` names; `None` if it names none.
fn types(kind: &Value) -> Option<impl Iterator<Item = &str>> {
    let list = match kind {
        Value::String(_) => core::slice::from_ref(kind),
        Value::Array(list) if list.iter().all(Value::is_string) => list.as_slice(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => {
            return None;
        }
    };
    Some(list.iter().filter_map(Value::as_str))
}

/// Whether a schema names this type, alone or with others.
pub(crate) fn has_type(fields: &Map<String, Value>, wanted: &str) -> bool {
    fields.get("type").and_then(types).is_some_and(|mut types| types.any(|kind| kind == wanted))
}

/// The definition that a reference names, or the whole schema.
pub(crate) fn target<'a>(root: &'a Value, reference: &str) -> Option<&'a Value> {
    let pointer = reference.strip_prefix('#')?;
    let name = pointer.strip_prefix("/$defs/").or_else(|| pointer.strip_prefix("/definitions/"));
    let is_known = pointer.is_empty() || name.is_some_and(|name| !name.contains('/'));
    root.pointer(pointer).filter(|found| is_known && (found.is_object() || found.is_boolean()))
}

/// The schemas within a schema, by keyword and by name or index.
pub(crate) fn parts(
    fields: &Map<String, Value>,
) -> impl Iterator<Item = (&'static str, Option<String>, &Value)> {
    let field = |keyword: &'static str| fields.get(keyword).map(|value| (keyword, value));
    let one = ONE.into_iter().filter_map(field).map(|(keyword, part)| (keyword, None, part));
    let lists = LISTS.into_iter().filter_map(field).flat_map(|(keyword, list)| {
        let list = list.as_array().into_iter().flatten().enumerate();
        list.map(move |(position, part)| (keyword, Some(position.to_string()), part))
    });
    let maps = MAPS.into_iter().filter_map(field).flat_map(|(keyword, map)| {
        let map = map.as_object().into_iter().flatten();
        map.map(move |(name, part)| (keyword, Some(name.clone()), part))
    });
    one.chain(lists).chain(maps)
}

/// Feeds JSON with sorted keys to a hash, so that equal schemas have equal hashes in every program.
pub(crate) fn hash_into(hasher: &mut Hasher, value: &Value) {
    match value {
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {
            hasher.update(value.to_string().as_bytes());
        }
        Value::Array(items) => {
            hasher.update(b"[");
            for item in items {
                hash_into(hasher, item);
                hasher.update(b",");
            }
            hasher.update(b"]");
        }
        Value::Object(fields) => {
            let mut fields: Vec<_> = fields.iter().collect();
            fields.sort_unstable_by_key(|(name, _)| *name);
            hasher.update(b"{");
            for (name, field) in fields {
                hasher.update(Value::from(name.as_str()).to_string().as_bytes());
                hasher.update(b":");
                hash_into(hasher, field);
                hasher.update(b",");
            }
            hasher.update(b"}");
        }
    }
}
