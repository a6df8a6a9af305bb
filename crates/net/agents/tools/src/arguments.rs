//! Validates a tool's arguments against its schema, with error messages from which a model can fix its call.

use core::fmt;

use serde_json::{Map, Value};

use crate::ToolDescriptor;
use crate::limits::{MAX_TOOL_CHECK_DEPTH, MAX_TOOL_CHECK_STEPS};
use crate::schema::{has_type, target};

/// The first location where a value does not fit its schema.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{path}` {problem}")]
pub struct Mismatch {
    /// Where, such as `stops[2].city`; `arguments` for the whole.
    pub path: String,
    /// What does not fit.
    pub problem: String,
}

/// Checks arguments against what a tool takes: types, names, choices and ranges. What else a schema says, such
/// as patterns, is left to the tool.
///
/// # Errors
///
/// With the first location that does not fit.
pub fn check_arguments(tool: &ToolDescriptor, arguments: &Value) -> Result<(), Mismatch> {
    let root = tool.input_schema();
    let mut check = Check { root, path: Vec::new(), steps: MAX_TOOL_CHECK_STEPS, depth: 0 };
    check.value(root, arguments).map_err(|problem| Mismatch { path: check.location(), problem })
}

enum Step<'a> {
    Field(&'a str),
    Item(usize),
}

struct Check<'a> {
    root: &'a Value,
    path: Vec<Step<'a>>,
    /// Schemas that may still be looked at, so that branches within branches end.
    steps: usize,
    /// Schemas that are being looked at, as references may name each other in a circle.
    depth: usize,
}

impl<'a> Check<'a> {
    fn location(&self) -> String {
        let mut location = String::new();
        for step in &self.path {
            match step {
                Step::Field(name) if location.is_empty() => location.push_str(name),
                Step::Field(name) => location.extend([".", name]),
                Step::Item(at) => location.push_str(&format!("[{at}]")),
            }
        }
        if location.is_empty() { "arguments".to_owned() } else { location }
    }

    /// On an error, the path is that of the value that does not fit.
    fn value(&mut self, schema: &'a Value, value: &'a Value) -> Result<(), String> {
        let Some(fields) = schema.as_object() else {
            return if schema == &Value::Bool(false) {
                Err("is not allowed".to_owned())
            } else {
                Ok(())
            };
        };
        if self.steps == 0 || self.depth == MAX_TOOL_CHECK_DEPTH {
            return Err("is too deep to be checked".to_owned());
        }
        self.steps -= 1;
        self.depth += 1;
        let result = self.fields(fields, value);
        self.depth -= 1;
        result
    }

    fn fields(&mut self, fields: &'a Map<String, Value>, value: &'a Value) -> Result<(), String> {
        if let Some(schema) = fields.get("$ref").and_then(|to| target(self.root, to.as_str()?)) {
            self.value(schema, value)?;
        }
        for keyword in ["anyOf", "oneOf"] {
            if let Some(choices) = fields.get(keyword).and_then(Value::as_array) {
                self.any(choices, value)?;
            }
        }
        for schema in fields.get("allOf").and_then(Value::as_array).into_iter().flatten() {
            self.value(schema, value)?;
        }
        fits_itself(fields, value)?;
        match value {
            Value::Object(values) => self.object(fields, values),
            Value::Array(items) => self.array(fields, items),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Ok(()),
        }
    }

    /// One choice must fit; the error is that of the choice that got furthest.
    fn any(&mut self, choices: &'a [Value], value: &'a Value) -> Result<(), String> {
        let depth = self.path.len();
        let mut closest: Option<(Vec<Step<'a>>, String)> = None;
        for choice in choices {
            let Err(problem) = self.value(choice, value) else {
                return Ok(());
            };
            let path = self.path.split_off(depth);
            if closest.as_ref().is_none_or(|(longest, _)| path.len() > longest.len()) {
                closest = Some((path, problem));
            }
        }
        let (path, problem) = closest.unwrap_or_default();
        self.path.extend(path);
        Err(problem)
    }

    fn object(
        &mut self,
        fields: &'a Map<String, Value>,
        values: &'a Map<String, Value>,
    ) -> Result<(), String> {
        let required = fields.get("required").and_then(Value::as_array).into_iter().flatten();
        if let Some(name) =
            required.filter_map(Value::as_str).find(|name| !values.contains_key(*name))
        {
            self.path.push(Step::Field(name));
            return Err("is missing".to_owned());
        }
        let properties = fields.get("properties").and_then(Value::as_object);
        let others = fields.get("additionalProperties");
        for (name, value) in values {
            let schema = properties.and_then(|properties| properties.get(name)).or(others);
            if let Some(schema) = schema {
                self.path.push(Step::Field(name));
                self.value(schema, value)?;
                self.path.pop();
            }
        }
        Ok(())
    }

    fn array(&mut self, fields: &'a Map<String, Value>, items: &'a [Value]) -> Result<(), String> {
        let Some(schema) = fields.get("items") else {
            return Ok(());
        };
        let first = fields.get("prefixItems").and_then(Value::as_array).map_or(0, Vec::len);
        for (at, item) in items.iter().enumerate().skip(first) {
            self.path.push(Step::Item(at));
            self.value(schema, item)?;
            self.path.pop();
        }
        Ok(())
    }
}

/// What can be judged without the schemas within a schema.
fn fits_itself(fields: &Map<String, Value>, value: &Value) -> Result<(), String> {
    let is_whole = || value.as_f64().is_some_and(|number| number.fract() == 0.0);
    let fits = match value {
        Value::Null => has_type(fields, "null"),
        Value::Bool(_) => has_type(fields, "boolean"),
        Value::Number(_) => {
            has_type(fields, "number") || (has_type(fields, "integer") && is_whole())
        }
        Value::String(_) => has_type(fields, "string"),
        Value::Array(_) => has_type(fields, "array"),
        Value::Object(_) => has_type(fields, "object"),
    };
    if !fits && let Some(kind) = fields.get("type") {
        return Err(format!("is not of type {}", Choices(kind)));
    }
    if let Some(choices) = fields.get("enum").and_then(Value::as_array)
        && !choices.contains(value)
    {
        return Err(format!("is none of {}", Choices(&fields["enum"])));
    }
    if let Some(wanted) = fields.get("const")
        && wanted != value
    {
        return Err(format!("is not {wanted}"));
    }
    let edge =
        |keyword| Some((fields.get(keyword)?, value.as_f64()?, fields.get(keyword)?.as_f64()?));
    match (edge("minimum"), edge("maximum")) {
        (Some((least, number, edge)), _) if number < edge => Err(format!("is less than {least}")),
        (_, Some((most, number, edge))) if number > edge => Err(format!("is more than {most}")),
        (None | Some(_), None | Some(_)) => Ok(()),
    }
}

/// Up to ten values of a list, or the one value.
struct Choices<'a>(&'a Value);

impl fmt::Display for Choices<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(list) = self.0.as_array() else {
            return write!(f, "{}", self.0);
        };
        for (at, value) in list.iter().take(10).enumerate() {
            write!(f, "{}{value}", if at == 0 { "" } else { ", " })?;
        }
        if list.len() > 10 { f.write_str(" and others") } else { Ok(()) }
    }
}
