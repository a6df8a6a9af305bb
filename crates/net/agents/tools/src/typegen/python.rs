//! Generates Python modules with Pydantic 2 models.

use std::collections::BTreeMap;

use serde_json::Value;

use super::model::{Module, Record, Shape};
use super::names::pascal;

const CALLER: &str = "\
\"\"\"What carries out calls.\"\"\"

from typing import Any, Protocol


class ToolCaller(Protocol):
    \"\"\"Calls a tool by its id, and returns what it returns.\"\"\"

    async def call_tool(self, id: str, arguments: Any) -> Any: ...
";

const HEAD: &str = "\
from __future__ import annotations

from typing import Any, Dict, List, Literal, Optional, Union

from pydantic import BaseModel, ConfigDict, Field, TypeAdapter

from .caller import ToolCaller
";

pub(super) fn write(tools: &[Module<'_>]) -> BTreeMap<String, String> {
    let mut index = "from .caller import ToolCaller as ToolCaller\n".to_owned();
    let mut files = BTreeMap::from([("caller.py".to_owned(), CALLER.to_owned())]);
    for module in tools {
        let name = &module.name;
        index += &format!("from . import {name} as {name}\n");
        files.insert(format!("{name}.py"), module_text(module));
    }
    files.insert("__init__.py".to_owned(), index);
    files
}

fn module_text(module: &Module<'_>) -> String {
    let mut text = format!("{}\n\n{HEAD}", literal(module.tool.description()));
    for record in &module.records {
        text += &class(record);
    }
    let tool = module.tool;
    let id = literal(tool.id().as_str());
    let about = literal(tool.description());
    let version = literal(tool.version());
    let streaming = if tool.streaming() { "True" } else { "False" };
    let name = &module.name;
    let title = pascal(&module.name);
    let arguments = shape(&module.arguments);
    let result = shape(&module.result);
    text += &format!(
        "\n\n{title}Meta: Dict[str, Any] = {{\n    \"id\": {id},\n    \"version\": {version},\n    \"streaming\": \
         {streaming},\n    \"description\": {about},\n}}\n"
    );
    text += &format!(
        "\n\nasync def call_{name}(caller: ToolCaller, arguments: {arguments}) -> {result}:\n    {about}\n    plain = \
         TypeAdapter({arguments}).dump_python(arguments, mode=\"json\", by_alias=True, exclude_unset=True)\n    return \
         TypeAdapter({result}).validate_python(await caller.call_tool({id}, plain))\n"
    );
    text
}

fn class(record: &Record) -> String {
    let mut text = format!("\n\nclass {}(BaseModel):\n", record.name);
    if !record.about.is_empty() {
        text += &format!("    {}\n\n", literal(&record.about));
    }
    text += "    model_config = ConfigDict(populate_by_name=True, extra=\"allow\")\n";
    for field in &record.fields {
        let (plain, is_nullable) = field.shape.without_null();
        let kind = shape(&plain);
        let kind =
            if is_nullable || !field.is_required { format!("Optional[{kind}]") } else { kind };
        let mut arguments = if field.is_required { "..." } else { "None" }.to_owned();
        if field.key != field.name {
            arguments += &format!(", alias={}", literal(&field.key));
        }
        if !field.about.is_empty() {
            arguments += &format!(", description={}", literal(&field.about));
        }
        text += &format!("    {}: {kind} = Field({arguments})\n", field.name);
    }
    text
}

fn shape(of: &Shape) -> String {
    match of {
        Shape::Any => "Any".to_owned(),
        Shape::Null => "None".to_owned(),
        Shape::Bool => "bool".to_owned(),
        Shape::Integer => "int".to_owned(),
        Shape::Number => "float".to_owned(),
        Shape::Text => "str".to_owned(),
        Shape::Choice(texts) => {
            let texts: Vec<_> = texts.iter().map(|text| literal(text)).collect();
            format!("Literal[{}]", texts.join(", "))
        }
        Shape::List(items) => format!("List[{}]", shape(items)),
        Shape::Map(values) => format!("Dict[str, {}]", shape(values)),
        Shape::Union(shapes) => {
            format!("Union[{}]", shapes.iter().map(shape).collect::<Vec<_>>().join(", "))
        }
        Shape::Record(name) | Shape::Reference(name) => name.clone(),
    }
}

/// A string literal. All escapes of JSON are Python's too.
fn literal(text: &str) -> String {
    Value::from(text).to_string()
}
