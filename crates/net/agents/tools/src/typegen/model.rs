//! A language-neutral model of the types in a tool's schemas.

use serde_json::{Map, Value};

use super::names::{Taken, pascal};
use crate::ToolDescriptor;
use crate::limits::{MAX_TOOL_CHECK_DEPTH, MAX_TOOL_NAME_BYTES, MAX_TOOL_SCHEMA_PARTS};
use crate::schema::{has_type, target, weight};

/// What one tool needs.
pub(super) struct Module<'a> {
    pub(super) tool: &'a ToolDescriptor,
    /// Name of the module, and with `call_` before it of the call.
    pub(super) name: String,
    /// Records that others refer to, and those of arguments and result.
    pub(super) records: Vec<Record>,
    pub(super) arguments: Shape,
    pub(super) result: Shape,
}

/// An object with known fields.
pub(super) struct Record {
    pub(super) name: String,
    pub(super) about: String,
    pub(super) fields: Vec<Field>,
}

pub(super) struct Field {
    /// As it is in JSON.
    pub(super) key: String,
    /// As the languages with names of fields have it.
    pub(super) name: String,
    pub(super) about: String,
    pub(super) shape: Shape,
    pub(super) is_required: bool,
}

/// The type of a value.
#[derive(Clone, PartialEq)]
pub(super) enum Shape {
    Any,
    Null,
    Bool,
    Integer,
    Number,
    Text,
    /// One of these texts.
    Choice(Vec<String>),
    List(Box<Shape>),
    /// An object with any keys.
    Map(Box<Shape>),
    /// One of several; none of them is one of several.
    Union(Vec<Shape>),
    Record(String),
    /// A record that may have itself within it.
    Reference(String),
}

impl Shape {
    /// The shape without null, and whether null is allowed.
    pub(super) fn without_null(&self) -> (Self, bool) {
        let Self::Union(shapes) = self else {
            return (self.clone(), false);
        };
        let others =
            shapes.iter().filter(|shape| **shape != Self::Null).cloned().collect::<Vec<_>>();
        let is_nullable = others.len() < shapes.len();
        (union(others), is_nullable)
    }
}

impl<'a> Module<'a> {
    /// `None` if the schemas have more than [`MAX_TOOL_SCHEMA_PARTS`], or lead deeper than
    /// [`MAX_TOOL_CHECK_DEPTH`].
    pub(super) fn of(tool: &'a ToolDescriptor, name: String) -> Option<Self> {
        let title = pascal(&name);
        let mut taken = Taken::default();
        // What the languages call the constant with the tool's description.
        taken.pascal(&title, "Meta");
        let mut builder = Builder {
            root: tool.input_schema(),
            title: title.clone(),
            taken,
            records: Vec::new(),
            named: Vec::new(),
            open: Vec::new(),
            parts: 0,
            depth: 0,
        };
        let arguments = builder.shape(tool.input_schema(), &format!("{title}Arguments"));
        let result = match tool.output_schema() {
            Some(schema) => {
                builder.root = schema;
                builder.named.clear();
                builder.shape(schema, &format!("{title}Result"))
            }
            None => Shape::Any,
        };
        let is_whole = builder.parts <= MAX_TOOL_SCHEMA_PARTS;
        is_whole.then_some(Self { tool, name, records: builder.records, arguments, result })
    }
}

struct Builder<'a> {
    root: &'a Value,
    /// Begins all names, so that none is one of the language's own.
    title: String,
    taken: Taken,
    records: Vec<Record>,
    /// Records by the references that name them.
    named: Vec<(&'a str, String)>,
    /// References to other types that are being read.
    open: Vec<&'a str>,
    /// Schemas that were read, each as often as it is written. Beyond the limit none is.
    parts: usize,
    /// Those that lead to each other.
    depth: usize,
}

impl<'a> Builder<'a> {
    /// The type for a schema; `name` is for a record.
    fn shape(&mut self, schema: &'a Value, name: &str) -> Shape {
        let Some(fields) = schema.as_object() else {
            return Shape::Any;
        };
        self.parts += if self.depth < MAX_TOOL_CHECK_DEPTH { 1 } else { MAX_TOOL_SCHEMA_PARTS };
        if self.parts > MAX_TOOL_SCHEMA_PARTS {
            return Shape::Any;
        }
        self.depth += 1;
        let shape = self.described(fields, name);
        self.depth -= 1;
        shape
    }

    fn described(&mut self, fields: &'a Map<String, Value>, name: &str) -> Shape {
        if let Some(reference) = fields.get("$ref").and_then(Value::as_str) {
            return self.reference(reference);
        }
        let choices = ["enum", "const"].into_iter().filter_map(|keyword| fields.get(keyword));
        self.parts += choices.map(weight).sum::<usize>();
        if let Some(choices) = fields.get("enum").and_then(Value::as_array) {
            let texts = choices.iter().map(|choice| choice.as_str().map(str::to_owned)).collect();
            if let Some(texts) = texts {
                return Shape::Choice(texts);
            }
        }
        if let Some(text) = fields.get("const").and_then(Value::as_str) {
            return Shape::Choice(vec![text.to_owned()]);
        }
        for keyword in ["anyOf", "oneOf"] {
            if let Some(choices) = fields.get(keyword).and_then(Value::as_array) {
                return union(choices.iter().map(|choice| self.shape(choice, name)).collect());
            }
        }
        let is_one = |kind| has_type(fields, kind);
        let mut shapes = Vec::new();
        if is_one("object") {
            shapes.push(self.object(fields, name));
        }
        if is_one("array") {
            let items = fields.get("items").unwrap_or(&Value::Null);
            shapes.push(Shape::List(Box::new(self.shape(items, &format!("{name}Item")))));
        }
        let simple = [
            ("boolean", Shape::Bool),
            ("integer", Shape::Integer),
            ("number", Shape::Number),
            ("string", Shape::Text),
            ("null", Shape::Null),
        ];
        shapes.extend(simple.into_iter().filter(|(kind, _)| is_one(kind)).map(|(_, shape)| shape));
        union(shapes)
    }

    fn reference(&mut self, reference: &'a str) -> Shape {
        if let Some((_, name)) = self.named.iter().find(|(known, _)| *known == reference) {
            return Shape::Reference(name.clone());
        }
        let Some(schema) = target(self.root, reference).filter(|_| !self.open.contains(&reference))
        else {
            return Shape::Any;
        };
        let mut name = pascal(reference.rsplit('/').next().unwrap_or_default());
        name.truncate(MAX_TOOL_NAME_BYTES);
        let has_fields = schema.get("properties").is_some_and(Value::is_object);
        if has_fields && let Some(fields) = schema.as_object() {
            let name = self.taken.pascal(&self.title, if name.is_empty() { "Root" } else { &name });
            self.named.push((reference, name.clone()));
            self.record(fields, name.clone());
            return Shape::Reference(name);
        }
        self.open.push(reference);
        let shape = self.shape(schema, &format!("{}{name}", self.title));
        self.open.pop();
        shape
    }

    fn object(&mut self, fields: &'a Map<String, Value>, name: &str) -> Shape {
        if fields.get("properties").is_some_and(Value::is_object) {
            let name = self.taken.pascal("", name);
            self.record(fields, name.clone());
            return Shape::Record(name);
        }
        let values = fields.get("additionalProperties").unwrap_or(&Value::Null);
        Shape::Map(Box::new(self.shape(values, &format!("{name}Value"))))
    }

    fn record(&mut self, schema: &'a Map<String, Value>, name: String) {
        let required = schema.get("required").and_then(Value::as_array);
        let mut taken = Taken::default();
        let properties = schema.get("properties").and_then(Value::as_object).into_iter().flatten();
        let fields = properties.map(|(key, property)| Field {
            key: key.clone(),
            name: taken.snake(key),
            about: about(property.get("description")),
            shape: self.shape(property, &format!("{name}{}", pascal(key))),
            is_required: required.is_some_and(|required| required.iter().any(|name| name == key)),
        });
        let fields = fields.collect();
        self.records.push(Record { about: about(schema.get("description")), name, fields });
    }
}

fn about(description: Option<&Value>) -> String {
    description.and_then(Value::as_str).unwrap_or_default().to_owned()
}

/// One of several shapes, each named once.
fn union(shapes: Vec<Shape>) -> Shape {
    let mut different: Vec<Shape> = Vec::new();
    for shape in shapes {
        let parts = if let Shape::Union(parts) = shape { parts } else { vec![shape] };
        for part in parts {
            if !different.contains(&part) {
                different.push(part);
            }
        }
    }
    match different.len() {
        0 => Shape::Any,
        1 => different.remove(0),
        _ => Shape::Union(different),
    }
}
