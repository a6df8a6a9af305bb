//! Generated types: their text, and whether the languages take it.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use futures_util::FutureExt;
use net_tools::typegen::{BadSnapshot, Change, Language, Snapshot, diff, generate};
use net_tools::{ToolDescriptor, ToolId, ToolParts};
use serde_json::{Value, json};

use crate::installed::installed;
use crate::{assert_golden, parts, weather};

#[path = "../golden/rust/mod.rs"]
#[rustfmt::skip]
#[allow(unreachable_pub, missing_docs, dead_code)]
mod generated;

const ALL: [(Language, &str); 3] =
    [(Language::TypeScript, "typescript"), (Language::Python, "python"), (Language::Rust, "rust")];

pub(crate) fn write_all(tool: &ToolDescriptor) {
    let snapshot = Snapshot::new([tool.clone()]).expect("it is one tool");
    for (language, _) in ALL {
        let types = generate(&snapshot, language);
        assert!(types.files.len() + types.too_large.len() >= 2);
    }
}

/// A tool that tries to leave the texts that it stands in.
fn hostile() -> ToolDescriptor {
    let text = "*/ \" ' \\ \"\"\" `${x}` #[x]\nimport os // \u{2028} é";
    let input_schema = json!({
        "type": "object",
        "description": text,
        "properties": {
            "class": { "type": "string", "description": text },
            "a-b": { "enum": [text], "type": "string" },
            "a_b": { "$ref": "#/$defs/*~1 x() {" },
            "json": { "type": "integer" },
            "model_config": { "type": ["string", "integer"] },
            "_x": { "const": text },
        },
        "required": ["a-b"],
        "$defs": { "*/ x() {": { "type": "object", "properties": { "field": {} } } },
    });
    let about = parts(input_schema);
    let hostile = ToolParts {
        id: "import".to_owned(),
        version: "\"'\\*/".to_owned(),
        description: text.to_owned(),
        ..about
    };
    ToolDescriptor::new(hostile).expect("every provider takes it")
}

fn snapshot() -> Snapshot {
    Snapshot::new([weather(), hostile()]).expect("their names differ")
}

#[test]
fn types_have_their_text() {
    for (language, folder) in ALL {
        for (name, text) in generate(&snapshot(), language).files {
            assert_golden(&format!("{folder}/{name}"), &text);
        }
    }
}

#[test]
fn a_snapshot_survives_its_file_and_forgets_the_order() {
    let text = serde_json::to_string_pretty(&snapshot()).expect("it is JSON");
    assert_golden("snapshot.json", &(text.clone() + "\n"));
    assert_eq!(serde_json::from_str::<Snapshot>(&text).expect("it is a snapshot"), snapshot());
    assert_eq!(Snapshot::new([hostile(), weather()]), Ok(snapshot()));
    let twice = Snapshot::new([weather(), weather()]);
    assert_eq!(twice, Err(BadSnapshot::Twice(weather().id().clone())));
    let later = text.replacen("\"format\": 1", "\"format\": 2", 1);
    let error = serde_json::from_str::<Snapshot>(&later).expect_err("it is unknown");
    assert!(error.to_string().contains("format 2"), "{error}");
}

#[test]
fn snapshots_are_compared_by_tool() {
    let with = |change: fn(&mut Value)| {
        let mut document = serde_json::to_value(weather()).expect("it is JSON");
        change(&mut document);
        let tool = serde_json::from_value::<ToolDescriptor>(document).expect("it is a tool");
        Snapshot::new([tool]).expect("it is one tool")
    };
    let before = Snapshot::new([weather()]).expect("it is one tool");
    type Edit = fn(&mut Value);
    let cases: [(Edit, Option<Change>); 4] = [
        (|_| {}, None),
        (|tool| tool["version"] = "3".into(), Some(Change::About)),
        (|tool| tool["input_schema"]["properties"]["more"] = json!({}), Some(Change::Schema)),
        (|tool| tool["output_schema"] = Value::Null, Some(Change::Schema)),
    ];
    for (change, expected) in cases {
        assert_eq!(diff(&before, &with(change)).into_values().next(), expected);
    }
    let other = snapshot();
    let changes = diff(&before, &other);
    assert_eq!(changes, BTreeMap::from([("import", Change::Added)]));
    assert_eq!(diff(&other, &before), BTreeMap::from([("import", Change::Removed)]));
}

#[test]
fn tools_of_a_mesh_are_compared_without_the_hashes_in_their_names() {
    let of_mesh = |description: &str| {
        let parts = ToolParts {
            description: description.to_owned(),
            ..parts(json!({ "type": "object", "properties": {} }))
        };
        let tool = ToolDescriptor::new(parts.clone()).expect("it is taken");
        let id = tool.id().with_hash(tool.hash()).expect("it is short").into();
        Snapshot::new([ToolDescriptor::new(ToolParts { id, ..parts }).expect("it is taken")])
            .expect("it is one tool")
    };
    let before = of_mesh("One.");
    let after = of_mesh("Two.");
    assert_ne!(before.tools()[0].id(), after.tools()[0].id());
    assert_eq!(diff(&before, &after), BTreeMap::from([("acme.weather_now", Change::About)]));
    assert_eq!(diff(&before, &before), BTreeMap::new());
}

/// A schema of 64 definitions, of which each is made with a reference to the next.
fn chained(definition: impl Fn(Value) -> Value) -> Value {
    let next = |at: usize| json!({ "$ref": format!("#/$defs/d{}", (at + 1) % 64) });
    let definitions: serde_json::Map<_, _> =
        (0..64).map(|at| (format!("d{at}"), definition(next(at)))).collect();
    let first = json!({ "$ref": "#/$defs/d0" });
    json!({ "type": "object", "properties": { "a": first }, "$defs": definitions })
}

#[test]
fn a_hostile_schema_costs_its_tool_the_types_and_no_other() {
    // Names that are one name in every language.
    let name = |at: usize| {
        let separator = |digit: u32| ["_", ".", "-"][at / 3usize.pow(digit) % 3];
        "a".to_owned() + &(0..8).map(separator).collect::<String>()
    };
    let wide: serde_json::Map<_, _> = (0..5_000).map(|at| (name(at), json!({}))).collect();
    let choices = json!({ "enum": ["x".repeat(100_000)] });
    let many: serde_json::Map<_, _> =
        (0..1_000).map(|at| (name(at), json!({ "$ref": "#/$defs/A" }))).collect();
    let deep = |inner| (0..7).fold(inner, |inner, _| json!({ "type": "array", "items": inner }));
    let cases = [
        ("doubles", chained(|next| json!({ "anyOf": [next, next] })), false),
        ("wide", json!({ "type": "object", "properties": wide }), false),
        ("long", json!({ "type": "object", "properties": many, "$defs": { "A": choices } }), false),
        ("deep", chained(deep), false),
        ("flat", chained(|next| json!({ "type": "array", "items": next })), true),
    ];
    for (id, schema, has_types) in cases {
        let parts = ToolParts { id: id.to_owned(), ..parts(schema) };
        let hostile = ToolDescriptor::new(parts).expect("every provider takes it");
        crate::providers::write_all(&hostile);
        let snapshot = Snapshot::new([weather(), hostile]).expect("their names differ");
        for (language, _) in ALL {
            let types = generate(&snapshot, language);
            let of = |name: &str| types.files.keys().any(|file| file.starts_with(name));
            assert!(of("acme_weather_now") && of(id) == has_types, "{id}");
            let expected =
                if has_types { vec![] } else { vec![ToolId::new(id).expect("it is one")] };
            assert!(types.too_large.into_iter().eq(&expected), "{id}");
        }
    }
}

#[test]
fn generated_rust_calls_a_tool() {
    use generated::acme_weather_now::{
        AcmeWeatherNowArguments, AcmeWeatherNowPlace, ID, call_acme_weather_now,
    };

    struct Caller;
    impl generated::ToolCaller for Caller {
        type Error = serde_json::Error;

        async fn call_tool(&self, id: &str, arguments: Value) -> Result<Value, serde_json::Error> {
            assert_eq!((id, arguments), (ID, json!({ "place": { "city": "Ulm" } })));
            Ok(json!({ "degrees": 21.5, "id": "7" }))
        }
    }
    let place = Box::new(AcmeWeatherNowPlace { city: "Ulm".to_owned(), near: None });
    let arguments = AcmeWeatherNowArguments {
        place,
        unit: None,
        days: None,
        note: None,
        options: None,
        station: None,
    };
    let result =
        call_acme_weather_now(&Caller, &arguments).now_or_never().expect("it waits for nothing");
    assert_eq!(result.expect("it is a result").degrees, 21.5);
}

/// Writes the files of a language, and a program that uses them.
fn folder(language: Language, program: &str, text: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("there is a folder");
    let tools = folder.path().join("tools");
    fs::create_dir(&tools).expect("it is empty");
    for (name, text) in generate(&snapshot(), language).files {
        fs::write(tools.join(name), text).expect("the file can be written");
    }
    fs::write(folder.path().join(program), text).expect("the file can be written");
    folder
}

#[track_caller]
fn succeeds(command: &mut Command) {
    let output = command.output().expect("it starts");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn the_compiler_of_typescript_takes_its_types() {
    let tsc = installed("clients/node_modules/.bin/tsc");
    let program = "
import { acme_weather_now as weather, type ToolCaller } from \"./tools/index.js\";
const caller: ToolCaller = { callTool: async (id, args) => ({ degrees: 1, id, args }) };
const good = await weather.callAcmeWeatherNow(caller, { place: { city: \"Ulm\" }, unit: \"kelvin\", note: null });
export const degrees: number = good.degrees;
// @ts-expect-error a place has a city
await weather.callAcmeWeatherNow(caller, { place: {} });
// @ts-expect-error no such unit
await weather.callAcmeWeatherNow(caller, { place: { city: \"Ulm\" }, unit: \"rankine\" });
";
    let folder = folder(Language::TypeScript, "program.ts", program);
    let options =
        ["--strict", "--noEmit", "--module", "nodenext", "--target", "es2022", "--types", ""];
    fs::write(folder.path().join("package.json"), "{\"type\":\"module\"}")
        .expect("the file can be written");
    succeeds(Command::new(tsc).args(options).arg("program.ts").current_dir(folder.path()));
}

#[test]
fn pydantic_takes_its_models() {
    let python = installed("clients/old/bin/python");
    let program = "
import asyncio, warnings
warnings.simplefilter('error')
from tools import acme_weather_now as weather, import_
from pydantic import ValidationError

class Caller:
    async def call_tool(self, id, arguments):
        assert id == 'acme.weather_now', id
        assert arguments == {'place': {'city': 'Ulm', 'near': [{'city': 'Jena'}]}, 'note': None}, arguments
        return {'degrees': 21.5, 'id': '7'}

place = weather.AcmeWeatherNowPlace(city='Ulm', near=[{'city': 'Jena'}])
arguments = weather.AcmeWeatherNowArguments(place=place, note=None)
assert asyncio.run(weather.call_acme_weather_now(Caller(), arguments)).degrees == 21.5
try:
    weather.AcmeWeatherNowArguments(place={})
    raise SystemExit('a place without a city was taken')
except ValidationError:
    pass
assert '\"\"\"' in import_.ImportMeta['description']
";
    let folder = folder(Language::Python, "program.py", program);
    succeeds(Command::new(python).arg("program.py").current_dir(folder.path()));
}
