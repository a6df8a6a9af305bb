//! Prints the results of CLI commands as text, JSON or CSV.
//!
//! Invariants: JSON is the answer of the node, with stable keys; text shows a subset of its fields in columns.
//! Text from other nodes cannot control the terminal: [`visible`] escapes all output but events and values for
//! a file or another program.

use std::borrow::{Borrow, Cow};
use std::io::{IsTerminal, Write, stderr};
use std::process::ExitCode;
use std::sync::{Arc, Mutex};

use net_health::Names;
use net_node::NodeId;
use net_types::{lock, visible};
use serde_json::{Value, json};

use crate::columns::{csv, record};
use crate::{Column, Columns, Failure, Layout, list_json, shown};

/// The result of a command for people.
#[derive(Debug, PartialEq, Eq)]
pub enum Text {
    /// Lines, the last one without its end.
    Lines(String),
    /// A table of the `items` in the JSON document.
    List(Layout),
    /// The fields of the JSON document, one in a line.
    Record(Layout),
    /// Bytes as they are. On a terminal a line end is added.
    Raw(Vec<u8>),
    /// Nothing.
    Nothing,
    /// Nothing more, with `--json` neither: the result was written as it came.
    Written,
}

impl Text {
    /// Lines, or nothing if there are none.
    pub fn lines(lines: &[String]) -> Self {
        match lines {
            [] => Self::Nothing,
            _ => Self::Lines(lines.join("\n")),
        }
    }

    /// The text of the document `json`, as a section of a longer text. An empty list has none.
    pub fn section(&self, json: &Value) -> String {
        match (self, json["items"].as_array()) {
            (Self::List(layout), Some(items)) if !items.is_empty() => {
                layout.table(items, &Value::clone).join("\n")
            }
            (Self::Record(layout), _) => record(&layout.keys(), json, &Value::clone).join("\n"),
            (Self::Lines(lines), _) => lines.clone(),
            _ => String::new(),
        }
    }
}

/// How to print.
#[derive(Clone)]
pub struct Printer {
    is_json: bool,
    is_csv: bool,
    is_quiet: bool,
    /// Whether people see ids beside names.
    is_verbose: bool,
    names: Names,
    /// Takes records, tables and notes while the deck has the terminal.
    recorded: Option<Arc<Mutex<String>>>,
}

impl Printer {
    /// Prints text, or JSON.
    pub fn new(is_json: bool) -> Self {
        Self {
            is_json,
            is_csv: false,
            is_quiet: false,
            is_verbose: false,
            names: Names::default(),
            recorded: None,
        }
    }

    /// Prints CSV in place of text if `is_csv`.
    pub fn csv(self, is_csv: bool) -> Self {
        Self { is_csv, ..self }
    }

    /// Whether results are CSV.
    pub fn is_csv(&self) -> bool {
        self.is_csv
    }

    /// Prints no notes if `is_quiet`.
    pub fn quiet(self, is_quiet: bool) -> Self {
        Self { is_quiet, ..self }
    }

    /// Shows people the ids of nodes beside their names if `is_verbose`.
    pub fn verbose(self, is_verbose: bool) -> Self {
        Self { is_verbose, ..self }
    }

    /// Shows people names instead of node ids. JSON keeps the ids, and gets keys with the names: `machine`
    /// beside `node`, `leader_machine` beside `leader`.
    pub fn names(self, names: Names) -> Self {
        Self { names, ..self }
    }

    /// Keeps the text of records, tables and notes for [`Self::recorded`].
    pub(crate) fn recording(self) -> Self {
        Self { is_json: false, is_csv: false, recorded: Some(Arc::default()), ..self }
    }

    pub(crate) fn recorded(&self) -> Vec<String> {
        self.recorded
            .as_ref()
            .map(|text| lock(text).lines().map(str::to_owned).collect())
            .unwrap_or_default()
    }

    /// The name of the node whose id a text is.
    fn known(&self, id: &str) -> Option<&String> {
        let node =
            u64::from_str_radix(id, 16).ok().map(NodeId).filter(|it| it.to_string() == id)?;
        self.names.0.get(&node)
    }

    /// A message with names in place of the ids of nodes, unless ids are asked for.
    pub fn renamed(&self, text: &str) -> String {
        if self.is_json || self.is_verbose { text.to_owned() } else { self.names.apply(text) }
    }

    /// The same for the message of a failure.
    pub fn explain(&self, failure: Failure) -> Failure {
        Failure { message: self.renamed(&failure.message), ..failure }
    }

    fn named(&self, value: &Value) -> Value {
        match value {
            Value::String(text) => match self.known(text) {
                Some(name) if self.is_verbose => format!("{name} ({text})").into(),
                _ => self.renamed(text).into(),
            },
            Value::Array(values) => values.iter().map(|value| self.named(value)).collect(),
            // Of such a thing only the node is shown.
            Value::Object(fields) if fields.contains_key("node") => self.named(&fields["node"]),
            value => value.clone(),
        }
    }

    /// A node for people, as in tables.
    pub(crate) fn name_of(&self, node: NodeId) -> String {
        shown("", &self.named(&node.to_string().into()))
    }

    /// The same within a sentence.
    pub(crate) fn title(&self, node: NodeId) -> String {
        if self.names.0.contains_key(&node) { self.name_of(node) } else { format!("node {node}") }
    }

    /// The same JSON with keys for the machines of the nodes in it.
    pub(crate) fn with_machines(&self, value: &Value) -> Value {
        let name = |id: &Value| self.known(id.as_str()?).map(|name| json!(name));
        match value {
            Value::Array(values) => values.iter().map(|value| self.with_machines(value)).collect(),
            Value::Object(fields) => {
                let mut all = serde_json::Map::new();
                for (key, value) in fields {
                    all.insert(key.clone(), self.with_machines(value));
                    let names = match value {
                        Value::Array(ids) if ids.iter().any(|id| name(id).is_some()) => {
                            Some(ids.iter().map(|id| name(id).unwrap_or_default()).collect())
                        }
                        value => name(value),
                    };
                    if let Some(names) = names {
                        all.insert(machine_key(key), names);
                    }
                }
                Value::Object(all)
            }
            value => value.clone(),
        }
    }

    /// Whether results are JSON.
    pub fn is_json(&self) -> bool {
        self.is_json
    }

    /// Prints one item, with its fields by the alphabet.
    pub fn record(&self, value: &Value) -> Result<(), Failure> {
        let lines = record(&keys_of(value), value, &|value| self.named(value));
        self.result(&self.with_machines(value), &Text::lines(&lines))
    }

    /// Prints a list. `rows` is an array of objects, of which text and CSV show the `columns`.
    pub fn table(&self, rows: &Value, columns: &[Column]) -> Result<(), Failure> {
        let items = rows.as_array().cloned().unwrap_or_default();
        self.result(&list_json(items), &Text::List(Layout::new(columns)))
    }

    /// Prints a list with declared columns.
    pub fn list<T>(
        &self,
        columns: &Columns<T>,
        items: impl IntoIterator<Item = impl Borrow<T>>,
    ) -> Result<(), Failure> {
        let items = items.into_iter().map(|item| columns.json(item.borrow())).collect();
        self.result(&list_json(items), &Text::List(columns.layout()))
    }

    /// One of a series: its bytes and a newline, or a document in a line. Returns false when what reads stdout
    /// has ended.
    pub fn event(&self, bytes: &[u8], value: &Value) -> Result<bool, Failure> {
        if self.is_json {
            write_text(&format!("{value}\n"))
        } else if std::io::stdout().is_terminal() {
            write_text(&format!("{}\n", String::from_utf8_lossy(bytes)))
        } else {
            write_out(&[bytes, b"\n"].concat())
        }
    }

    /// What programs must know of a series beside its events; it has a line of its own there.
    pub fn remark(&self, text: &str, value: &Value) -> Result<bool, Failure> {
        self.note(text);
        if self.is_json { write_text(&format!("{value}\n")) } else { Ok(true) }
    }

    /// Something beside the result.
    pub fn note(&self, text: &str) {
        if let Some(recorded) = &self.recorded {
            lock(recorded).push_str(&(self.renamed(text) + "\n"));
        } else if !self.is_json && !self.is_quiet {
            say(&self.renamed(text));
        }
    }

    /// A note that `--quiet` does not hide.
    pub fn warn(&self, text: &str) {
        self.clone().quiet(false).note(text);
    }

    /// What a long command does; for terminals alone.
    pub fn progress(&self, text: &str) {
        if stderr().is_terminal() {
            self.note(text);
        }
    }

    /// Prints a result: `json` as one line, or else the text.
    pub fn result(&self, json: &Value, text: &Text) -> Result<(), Failure> {
        let bytes = self.rendered(json, text, std::io::stdout().is_terminal());
        let Some(recorded) = &self.recorded else { return write_out(&bytes).map(drop) };
        lock(recorded).push_str(&String::from_utf8_lossy(&bytes));
        Ok(())
    }

    fn rendered<'t>(&self, json: &Value, text: &'t Text, is_terminal: bool) -> Cow<'t, [u8]> {
        let line = |text: &str| format!("{}\n", visible(text)).into_bytes().into();
        let named = |value: &Value| self.named(value);
        let items = json["items"].as_array().map_or(std::slice::from_ref(json), Vec::as_slice);
        match text {
            Text::Written => Cow::default(),
            Text::List(_) | Text::Record(_) if self.is_json => {
                line(&self.with_machines(json).to_string())
            }
            _ if self.is_json => line(&json.to_string()),
            _ if self.is_csv => {
                let keys = match text {
                    Text::List(layout) | Text::Record(layout) => layout.keys(),
                    _ => items.first().map(keys_of).unwrap_or_default(),
                };
                let csv = csv(&keys, items);
                if is_terminal { line(csv.trim_end()) } else { csv.into_bytes().into() }
            }
            Text::Nothing => Cow::default(),
            Text::Lines(lines) => line(lines),
            Text::List(layout) => line(&layout.table(items, &named).join("\n")),
            Text::Record(layout) => line(&record(&layout.keys(), json, &named).join("\n")),
            Text::Raw(bytes) if is_terminal => {
                line(&String::from_utf8_lossy(bytes.strip_suffix(b"\n").unwrap_or(bytes)))
            }
            Text::Raw(bytes) => bytes.into(),
        }
    }

    /// Says why a command failed, for people or as one JSON document, and gives the exit code.
    pub fn failure(&self, Failure { exit, code, message }: &Failure) -> ExitCode {
        if self.is_json {
            say(&json!({ "status": "error", "code": code, "message": message }).to_string());
        } else {
            let has_colours = stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
            let word = if has_colours { "\x1b[1;31merror:\x1b[0m" } else { "error:" };
            // Nothing can be said if even that fails.
            let _ = writeln!(stderr(), "{word} {}", visible(message));
        }
        ExitCode::from(exit.code())
    }
}

fn keys_of(object: &Value) -> Vec<&str> {
    object.as_object().into_iter().flatten().map(|(key, _)| key.as_str()).collect()
}

/// Writes a line to stderr, also with `--json` and `--quiet`.
pub fn say(text: &str) {
    // One write, so that the lines of several processes do not mix. Nothing can be said if even that fails.
    let _ = stderr().write_all(format!("{}\n", visible(text)).as_bytes());
}

/// Writes text to stdout. Returns false when what reads it has ended.
pub fn write_text(text: &str) -> Result<bool, Failure> {
    write_out(visible(text).as_bytes())
}

/// Returns false when what reads stdout has seen enough, such as `head`; that is no failure.
pub(crate) fn write_out(bytes: &[u8]) -> Result<bool, Failure> {
    let mut out = std::io::stdout().lock();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(Failure::output(error)),
    }
}

/// The key for the machines of the nodes that another key has.
fn machine_key(key: &str) -> String {
    match key {
        "node" => "machine".to_owned(),
        "nodes" => "machines".to_owned(),
        key if key.ends_with('s') => format!("{}_machines", key.trim_end_matches('s')),
        key => format!("{key}_machine"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(is_json: bool, text: Text, is_terminal: bool) -> Vec<u8> {
        Printer::new(is_json).rendered(&json!({ "a": 1 }), &text, is_terminal).into_owned()
    }

    #[test]
    fn bytes_are_written_as_they_are_unless_a_person_reads_them() {
        assert_eq!(printed(false, Text::Raw(vec![0xff]), false), [0xff]);
        assert_eq!(printed(false, Text::Raw(b"v".to_vec()), true), b"v\n");
        assert_eq!(printed(false, Text::Raw(b"v\n".to_vec()), true), b"v\n");
        assert_eq!(printed(false, Text::Raw(vec![]), false), b"");
        assert_eq!(printed(false, Text::Raw(b"\x1b[2J".to_vec()), false), b"\x1b[2J");
        assert_eq!(printed(false, Text::Raw(b"\x1b[2J".to_vec()), true), b"\\u001b[2J\n");
    }

    #[test]
    fn json_is_one_document_whatever_the_text() {
        for text in [Text::Nothing, Text::Lines("x".into()), Text::Raw(vec![1])] {
            assert_eq!(printed(true, text, true), b"{\"a\":1}\n");
        }
    }

    #[test]
    fn people_see_names_and_json_has_ids_too() {
        let names = [(1, "db-1"), (2, "db-2")].map(|(id, name)| (NodeId(id), name.to_owned()));
        let printer = Printer::new(false).names(Names(names.into()));
        let [a, b, c] = [1, 2, 3].map(|id| NodeId(id).to_string());
        let row = json!({ "node": a, "leader": b, "replicas": [b, c], "log": "1" });
        assert_eq!(printer.named(&row["replicas"]), json!(["db-2", c]));
        assert_eq!(printer.clone().verbose(true).named(&row["node"]), format!("db-1 ({a})"));
        let mut all = row.clone();
        all["machine"] = json!("db-1");
        all["leader_machine"] = json!("db-2");
        all["replica_machines"] = json!(["db-2", null]);
        assert_eq!(printer.with_machines(&json!([row])), json!([all]));
    }

    #[test]
    fn json_keeps_its_meaning_when_it_is_made_harmless() {
        let hostile = "a\u{1b}[2J\r\u{7f}\u{9b}31m\u{202e}b\n\té";
        let written = visible(&json!(hostile).to_string()).into_owned();
        assert!(!written.chars().any(char::is_control), "{written}");
        assert_eq!(serde_json::from_str::<Value>(&written).unwrap(), hostile);
    }
}
