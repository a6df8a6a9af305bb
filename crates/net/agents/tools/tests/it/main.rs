//! What the crate promises, by subject.

mod events;
mod functions;
mod ids;
#[path = "../../../../../testing/installed.rs"]
mod installed;
mod providers;
mod schemas;
mod typegen;

use std::fs;
use std::path::Path;

use net_tools::{ToolDescriptor, ToolParts};
use serde_json::{Value, json};

/// A tool with this schema for its arguments.
fn parts(input_schema: Value) -> ToolParts {
    ToolParts {
        id: "acme.weather_now".to_owned(),
        version: "2.1.0".to_owned(),
        title: String::new(),
        description: "The weather at a place.".to_owned(),
        input_schema,
        output_schema: None,
        streaming: false,
        idempotent: false,
        read_only: false,
    }
}

/// A tool whose schemas have what schemas usually have.
fn weather() -> ToolDescriptor {
    let place = json!({
        "type": "object",
        "description": "A place, and those near it.",
        "properties": {
            "city": { "type": "string", "minLength": 1 },
            "near": { "type": "array", "items": { "$ref": "#/$defs/Place" } },
        },
        "required": ["city"],
    });
    let input = json!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "type": "object",
        "properties": {
            "place": { "$ref": "#/$defs/Place", "description": "Where." },
            "unit": { "enum": ["celsius", "kelvin"], "type": "string" },
            "days": { "type": "integer", "format": "uint8", "minimum": 0, "maximum": 255 },
            "note": { "type": ["string", "null"] },
            "station": { "anyOf": [{ "$ref": "#/$defs/Place" }, { "type": "null" }] },
            "options": { "type": "object", "additionalProperties": { "type": "boolean" } },
        },
        "required": ["place"],
        "additionalProperties": false,
        "$defs": { "Place": place },
    });
    let output = json!({
        "type": "object",
        "properties": { "degrees": { "type": "number" }, "id": { "type": "string" } },
        "required": ["degrees", "id"],
    });
    ToolDescriptor::new(ToolParts { output_schema: Some(output), ..parts(input) })
        .expect("every provider takes it")
}

/// Compares a text with a file of `tests/golden`. With `UPDATE_GOLDEN` set it writes the file.
#[track_caller]
fn assert_golden(name: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name);
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::create_dir_all(path.parent().expect("it is in a folder"))
            .expect("the folder can be made");
        fs::write(&path, text).expect("the file can be written");
    }
    let golden = fs::read_to_string(&path).expect("the file is there");
    assert_eq!(text, golden, "{name}");
}
