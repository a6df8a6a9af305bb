//! Generates Rust modules. They need `serde` with `derive`, and `serde_json`.

use std::collections::BTreeMap;

use super::model::{Field, Module, Record, Shape};

const HEAD: &str = "//! Types of tools, and calls of them.\n\n";

const CALLER: &str = "\
/// Calls a tool by its id, and returns what it returns.
pub trait ToolCaller {
    /// Why a call fails, or its arguments or its result cannot be converted.
    type Error: From<serde_json::Error>;

    fn call_tool(
        &self,
        id: &str,
        arguments: serde_json::Value,
    ) -> impl Future<Output = Result<serde_json::Value, Self::Error>>;
}
";

pub(super) fn write(tools: &[Module<'_>]) -> BTreeMap<String, String> {
    let mut index = String::new();
    let mut files = BTreeMap::new();
    for module in tools {
        index += &format!("pub mod {};\n", module.name);
        files.insert(format!("{}.rs", module.name), module_text(module));
    }
    files.insert("mod.rs".to_owned(), format!("{HEAD}{index}\n{CALLER}"));
    files
}

fn module_text(module: &Module<'_>) -> String {
    let mut text = format!(
        "//! Types of the tool `{}`, and a call of it.\n\nuse serde::{{Deserialize, Serialize}};\n\nuse \
         super::ToolCaller;\n",
        module.tool.id()
    );
    for record in &module.records {
        text += &structure(record);
    }
    let tool = module.tool;
    let id = tool.id().as_str();
    let version = tool.version();
    let about = tool.description();
    let streaming = tool.streaming();
    let arguments = shape(&module.arguments);
    let result = shape(&module.result);
    text += &format!(
        "\npub const ID: &str = {id:?};\npub const VERSION: &str = {version:?};\npub const STREAMING: bool = \
         {streaming};\npub const DESCRIPTION: &str = {about:?};\n"
    );
    text += &format!(
        "\n{}pub async fn call_{}<C: ToolCaller>(\n    caller: &C,\n    arguments: &{arguments},\n) \
         -> Result<{result}, C::Error> {{\n    let arguments = serde_json::to_value(arguments)?;\n    \
         Ok(serde_json::from_value(caller.call_tool(ID, arguments).await?)?)\n}}\n",
        documentation("", about),
        module.name
    );
    text
}

fn structure(record: &Record) -> String {
    let mut text = format!(
        "\n{}#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]\npub struct {} {{\n",
        documentation("", &record.about),
        record.name
    );
    for field in &record.fields {
        text += &member(field);
    }
    text + "}\n"
}

fn member(field: &Field) -> String {
    let Field { key, name, about, is_required, .. } = field;
    let (plain, is_nullable) = field.shape.without_null();
    let kind = shape(&plain);
    let kind = if is_nullable || !is_required { format!("Option<{kind}>") } else { kind };
    let absent =
        if *is_required { "" } else { ", default, skip_serializing_if = \"Option::is_none\"" };
    let about = documentation("    ", about);
    format!("{about}    #[serde(rename = {key:?}{absent})]\n    pub {name}: {kind},\n")
}

fn documentation(indent: &str, about: &str) -> String {
    if about.is_empty() { String::new() } else { format!("{indent}#[doc = {about:?}]\n") }
}

fn shape(of: &Shape) -> String {
    match of {
        Shape::Any => "serde_json::Value".to_owned(),
        Shape::Null => "()".to_owned(),
        Shape::Bool => "bool".to_owned(),
        Shape::Integer => "i64".to_owned(),
        Shape::Number => "f64".to_owned(),
        Shape::Text | Shape::Choice(_) => "String".to_owned(),
        Shape::List(items) => format!("Vec<{}>", apart(items)),
        Shape::Map(values) => format!("std::collections::BTreeMap<String, {}>", apart(values)),
        Shape::Union(_) => match of.without_null() {
            (Shape::Union(_), _) => "serde_json::Value".to_owned(),
            (only, _) => format!("Option<{}>", shape(&only)),
        },
        Shape::Record(name) => name.clone(),
        // It may have itself within it.
        Shape::Reference(name) => format!("Box<{name}>"),
    }
}

/// The type of values that a collection keeps apart from the record around it.
fn apart(of: &Shape) -> String {
    if let Shape::Reference(name) = of { name.clone() } else { shape(of) }
}
