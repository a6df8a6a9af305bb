//! Generates TypeScript modules.

use std::collections::BTreeMap;
use std::fmt::Write;

use serde_json::Value;

use super::model::{Module, Shape};
use super::names::pascal;

const CALLER: &str = "\
/** Calls a tool by its id, and returns what it returns. */
export interface ToolCaller {
  callTool(id: string, args: unknown): Promise<unknown>;
}
";

pub(super) fn write(tools: &[Module<'_>]) -> BTreeMap<String, String> {
    let mut index = "export * from \"./caller.js\";\n".to_owned();
    let mut files = BTreeMap::from([("caller.ts".to_owned(), CALLER.to_owned())]);
    for module in tools {
        let name = &module.name;
        // Names of types may be the same in two modules.
        index += &format!("export * as {name} from \"./{name}.js\";\n");
        files.insert(format!("{name}.ts"), module_text(module));
    }
    files.insert("index.ts".to_owned(), index);
    files
}

fn module_text(module: &Module<'_>) -> String {
    let mut text = "import type { ToolCaller } from \"./caller.js\";\n".to_owned();
    for record in &module.records {
        text += "\n";
        text += &comment("", &record.about);
        text += &format!("export interface {} {{\n", record.name);
        for field in &record.fields {
            text += &comment("  ", &field.about);
            let mark = if field.is_required { "" } else { "?" };
            text += &format!("  {}{mark}: {};\n", literal(&field.key), shape(&field.shape));
        }
        text += "}\n";
    }
    let tool = module.tool;
    let id = literal(tool.id().as_str());
    let about = literal(tool.description());
    let version = literal(tool.version());
    let streaming = tool.streaming();
    let meta = camel("", &format!("{}_meta", module.name));
    let call = camel("call", &module.name);
    let arguments = shape(&module.arguments);
    let result = shape(&module.result);
    text += &format!(
        "\nexport const {meta} = {{\n  id: {id},\n  version: {version},\n  streaming: {streaming},\n  description: \
         {about},\n}} as const;\n\n"
    );
    text += &comment("", tool.description());
    text += &format!(
        "export async function {call}(caller: ToolCaller, args: {arguments}): Promise<{result}> {{\n  return (await \
         caller.callTool({id}, args)) as {result};\n}}\n"
    );
    text
}

fn shape(of: &Shape) -> String {
    match of {
        Shape::Any => "unknown".to_owned(),
        Shape::Null => "null".to_owned(),
        Shape::Bool => "boolean".to_owned(),
        Shape::Integer | Shape::Number => "number".to_owned(),
        Shape::Text => "string".to_owned(),
        Shape::Choice(texts) => {
            texts.iter().map(|text| literal(text)).collect::<Vec<_>>().join(" | ")
        }
        Shape::List(items) => format!("Array<{}>", shape(items)),
        Shape::Map(values) => format!("Record<string, {}>", shape(values)),
        Shape::Union(shapes) => shapes.iter().map(shape).collect::<Vec<_>>().join(" | "),
        Shape::Record(name) | Shape::Reference(name) => name.clone(),
    }
}

/// A name such as `webSearch`, or `callWebSearch` after a word.
fn camel(before: &str, name: &str) -> String {
    let name = pascal(name);
    if before.is_empty() {
        name[..1].to_lowercase() + &name[1..]
    } else {
        format!("{before}{name}")
    }
}

/// A string literal. JSON's are those of JavaScript too.
fn literal(text: &str) -> String {
    Value::from(text).to_string()
}

/// A comment that its text cannot end.
fn comment(indent: &str, text: &str) -> String {
    let mut lines = text.lines().map(|line| line.replace("*/", "* /")).peekable();
    let Some(first) = lines.next() else {
        return String::new();
    };
    if lines.peek().is_none() {
        return format!("{indent}/** {first} */\n");
    }
    let mut comment = format!("{indent}/**\n{indent} * {first}\n");
    for line in lines {
        // Writing to a string does not fail.
        let _ = writeln!(comment, "{indent} * {line}");
    }
    comment + indent + " */\n"
}
