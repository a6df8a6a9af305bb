//! Parses and prints the fields of a secret for `aspen secret`.

use std::io::Read;
use std::path::Path;

use aspen_command::{Columns, Failure, Outcome, Text, columns, input};
use aspen_secrets::limits::MAX_JSON_BYTES;
use serde_json::{Map, Value, json};

/// Reads fields. A repeated field has its last value.
pub(super) fn parse(arguments: &[String]) -> Result<Map<String, Value>, Failure> {
    let mut fields = Map::new();
    for argument in arguments {
        let file = argument.strip_prefix('@').or((argument == "-").then_some("-"));
        if let Some(file) = file {
            let text = text_of(Path::new(file))?;
            let object: Result<Map<String, Value>, _> = serde_json::from_str(&text);
            // The error would repeat a part of the text.
            let named = input::named(Path::new(file));
            fields.extend(
                object.map_err(|_| Failure::usage(format!("{named} is not a JSON object")))?,
            );
            continue;
        }
        // The argument may be a secret without its name.
        let pair = argument.split_once('=').filter(|(name, _)| !name.is_empty());
        let (name, value) =
            pair.ok_or_else(|| Failure::usage("expected FIELD=VALUE, @FILE or -"))?;
        fields.insert(name.to_owned(), Value::String(value_of(value)?));
    }
    Ok(fields)
}

fn value_of(typed: &str) -> Result<String, Failure> {
    let file = match typed {
        "-" => Path::new("-"),
        _ => match typed.strip_prefix('@') {
            Some(file) => Path::new(file),
            None => {
                let is_escaped = typed.starts_with("\\@");
                return Ok(typed[usize::from(is_escaped)..].to_owned());
            }
        },
    };
    let mut text = text_of(file)?;
    // A line end after a password is none of its characters. Certificates and keys keep theirs.
    if text.matches('\n').count() == 1 && text.ends_with('\n') {
        text.truncate(text.trim_end_matches(['\r', '\n']).len());
    }
    Ok(text)
}

fn text_of(file: &Path) -> Result<String, Failure> {
    let named = input::named(file);
    let mut bytes = Vec::new();
    let read = input::open(file)?.take(MAX_JSON_BYTES as u64 + 1).read_to_end(&mut bytes);
    read.map_err(|error| Failure::usage(format!("cannot read {named}: {error}")))?;
    if bytes.len() > MAX_JSON_BYTES {
        return Err(Failure::usage(format!("{named} has more than {MAX_JSON_BYTES} bytes")));
    }
    let text = String::from_utf8(bytes);
    text.map_err(|_| {
        Failure::usage(format!("{named} is not UTF-8 text; encode it first, such as with base64"))
    })
}

/// A value as text: a string without quotes, anything else as JSON.
pub(crate) fn shown(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Prints a secret that was read, or one field of it.
pub(super) fn print(path: &str, found: Value, field: Option<&str>) -> Result<Outcome, Failure> {
    let data = &found["data"];
    let about = &found["metadata"];
    let json = json!({
        "path": path,
        "version": about["version"],
        "created_time": about["created_time"],
        "data": data,
    });
    if let Some(field) = field {
        let value = data.get(field);
        let missing = || Failure::not_found(format!("{path} has no field {field}"));
        let value = value.ok_or_else(missing)?;
        let json =
            json!({ "path": path, "version": about["version"], "field": field, "value": value });
        return Ok(Outcome {
            text: Text::Raw(shown(value).into_bytes()),
            ..Outcome::new(json, "")
        });
    }
    let fields = data.as_object().into_iter().flatten();
    let lines: Vec<_> = fields.map(|(name, value)| format!("{name}={}", shown(value))).collect();
    Ok(Outcome { text: Text::lines(&lines), ..Outcome::new(json, "") })
}

const SETTINGS: Columns<Value> = columns!(|it| {
    current_version: it["current_version"],
    max_versions: it["max_versions"],
    cas_required: it["cas_required"],
    delete_version_after: it["delete_version_after"],
});

const VERSION: Columns<(u64, Value)> = columns!(|(number, it)| {
    version: number,
    created: it["created_time"],
    state: match (it["destroyed"].as_bool(), it["deletion_time"].as_str()) {
        (Some(true), _) => "erased".to_owned(),
        (_, None | Some("")) => "available".to_owned(),
        (_, Some(time)) => format!("deleted at {time}"),
    },
});

/// The settings, remarks and versions of a secret. Its JSON is the document of Vault.
pub(super) fn metadata_text(about: &Value) -> String {
    let entries = |key: &str| about[key].as_object().cloned().unwrap_or_default().into_iter();
    let remarks: Vec<_> =
        entries("custom_metadata").map(|(key, text)| format!("{key}={}", shown(&text))).collect();
    let mut versions: Vec<(u64, Value)> =
        entries("versions").map(|(number, it)| (number.parse().unwrap_or_default(), it)).collect();
    versions.sort_by_key(|(number, _)| *number);
    let sections = [remarks.join("\n"), Outcome::list(&VERSION, versions, "").section()];
    Outcome::record(&SETTINGS, about).with_sections(&[], sections).section()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn values_come_from_arguments_and_files() {
        let folder = tempfile::tempdir().unwrap();
        let file = |name: &str, text: &str| {
            let path = folder.path().join(name);
            fs::write(&path, text).unwrap();
            path.display().to_string()
        };
        let word = file("word", "secret\r\n");
        let lines = file("lines", "a\nb\n");
        let object = file("object", r#"{"n": 1}"#);
        let arguments = [
            "a=b=c".to_owned(),
            "b=".to_owned(),
            "c=\\@d".to_owned(),
            format!("d=@{word}"),
            format!("e=@{lines}"),
            format!("@{object}"),
        ];
        let fields = Value::Object(parse(&arguments).unwrap());
        let expected =
            json!({ "a": "b=c", "b": "", "c": "@d", "d": "secret", "e": "a\nb\n", "n": 1 });
        assert_eq!(fields, expected);
        for wrong in ["hunter2", "=hunter2", &format!("@{word}")] {
            let failure = parse(&[wrong.to_owned()]).unwrap_err();
            assert!(!failure.message.contains("hunter2") && !failure.message.contains("secret\r"));
        }
    }
}
