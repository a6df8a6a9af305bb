//! The result of a command: a document, its text for people, and an exit code.

use std::borrow::Borrow;
use std::process::ExitCode;

use net_commands::{Columns, Exit, Failure, Printer, Text, list_json};
use serde::Serialize;
use serde_json::Value;

/// The result of a command that ran.
#[derive(Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The document for `--json`.
    pub json: Value,
    /// The bytes for stdout otherwise.
    pub text: Text,
    /// A remark for people, on stderr.
    pub note: Option<String>,
    /// The exit code.
    pub exit: Exit,
}

impl Outcome {
    /// A document with a text that the command has written, such as `ok`.
    pub fn new(json: Value, text: impl Into<String>) -> Self {
        Self { json, text: Text::Lines(text.into()), note: None, exit: Exit::Done }
    }

    /// A list. Its text is a table, or the note `empty` if it has no items.
    pub fn list<T: ?Sized>(
        columns: &Columns<T>,
        items: impl IntoIterator<Item = impl Borrow<T>>,
        empty: &str,
    ) -> Self {
        let items: Vec<_> = items.into_iter().map(|item| columns.json(item.borrow())).collect();
        let note = items.is_empty().then(|| empty.to_owned());
        Self { json: list_json(items), text: Text::List(columns.layout()), note, exit: Exit::Done }
    }

    /// One item. Its text has a line for each column with a value.
    pub fn record<T: ?Sized>(columns: &Columns<T>, item: &T) -> Self {
        Self {
            json: columns.json(item),
            text: Text::Record(columns.layout()),
            note: None,
            exit: Exit::Done,
        }
    }

    /// A list with the single column `key`. Its text has each value alone on a line, for scripts.
    pub fn plain_list(key: &str, values: &[String], empty: &str) -> Self {
        let items = values.iter().map(|value| serde_json::json!({ key: value })).collect();
        let note = values.is_empty().then(|| empty.to_owned());
        Self { json: list_json(items), text: Text::lines(values), note, exit: Exit::Done }
    }

    /// The text for people, as a section of another outcome.
    pub fn section(&self) -> String {
        self.text.section(&self.json)
    }

    /// Leaves the fields `hidden` out of the text of a record, and appends the sections that are not empty.
    pub fn with_sections(self, hidden: &[&str], more: impl IntoIterator<Item = String>) -> Self {
        let mut shown = self.json.clone();
        hidden.iter().for_each(|key| shown[*key] = Value::Null);
        let all = std::iter::once(self.text.section(&shown)).chain(more);
        let all: Vec<_> = all.filter(|section| !section.is_empty()).collect();
        self.with_text(all.join("\n\n"))
    }

    /// The outcome of a command that has printed its results itself.
    pub fn written() -> Self {
        Self { text: Text::Written, ..Self::new(Value::Null, "") }
    }

    /// Adds a field that only the JSON document has, such as the token for the next page of a list.
    pub fn with(mut self, key: &str, value: impl Serialize) -> Self {
        self.json[key] = serde_json::json!(value);
        self
    }

    /// Replaces the text, and keeps the document.
    pub fn with_text(self, text: impl Into<String>) -> Self {
        Self { text: Text::Lines(text.into()), ..self }
    }

    /// The same outcome with the exit code 1: a condition is false.
    pub fn negative(self) -> Self {
        Self { exit: Exit::Failed, ..self }
    }

    /// The outcome of a command that named one thing. If its document says that the thing was not there,
    /// so does the exit code, and the text is a remark.
    pub fn of_named(self) -> Self {
        let mut facts = ["does_exist", "was_deleted"].iter().map(|name| &self.json[*name]);
        if self.exit != Exit::Done || !facts.any(|fact| *fact == Value::Bool(false)) {
            return self;
        }
        let remark = match self.text {
            Text::Lines(lines) => Some(lines),
            _ => None,
        };
        Self { text: Text::Nothing, note: self.note.or(remark), exit: Exit::NotFound, ..self }
    }

    /// Sets the note.
    pub fn with_note(self, note: impl Into<String>) -> Self {
        Self { note: Some(note.into()), ..self }
    }

    /// Adds a line to the note.
    pub fn and_note(mut self, line: &str) -> Self {
        let earlier = self.note.take().map(|note| note + "\n").unwrap_or_default();
        self.with_note(earlier + line)
    }

    /// Says how many damaged rows a list leaves out.
    pub fn with_damaged(mut self, count: u32) -> Self {
        self.json["damaged_count"] = count.into();
        match count {
            0 => self,
            _ => self.and_note(&format!(
                "warning: {count} damaged rows are left out; the leader's log names them"
            )),
        }
    }

    /// Says whether `--limit` has cut a list.
    pub fn with_truncation(self, is_truncated: bool) -> Self {
        let outcome = self.with("is_truncated", is_truncated);
        if is_truncated {
            outcome.and_note("there are more; raise --limit to see them")
        } else {
            outcome
        }
    }

    /// Prints it, and gives its exit code.
    pub fn print(&self, printer: &Printer) -> ExitCode {
        // People get the note in place of a table that has only titles.
        let is_empty =
            matches!(self.text, Text::List(_)) && self.json["count"] == 0 && !printer.is_csv();
        let text = if is_empty { &Text::Nothing } else { &self.text };
        if let Err(failure) = printer.result(&self.json, text) {
            return printer.failure(&failure);
        }
        self.note.iter().for_each(|note| printer.note(note));
        ExitCode::from(self.exit.code())
    }
}

/// The failure of a request that adds a name.
pub fn taken(error: aspen_api::ApiError) -> Failure {
    match error.code {
        aspen_api::ErrorCode::Conflict => Failure::new(Exit::Exists, error.message),
        _ => error.into(),
    }
}

/// The end of this tool with an exit code that is not its own.
pub fn ended_with(code: u8) -> Outcome {
    Outcome { exit: Exit::Command(code), ..Outcome::written() }
}

/// The outcome after the rows are written. A reader that has seen enough, such as `head`, is no failure.
pub fn streamed(result: std::io::Result<Option<String>>) -> Result<Outcome, Failure> {
    let note = match result {
        Ok(note) => note,
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => None,
        Err(error) => {
            let message = format!("cannot write the result: {error}");
            return Err(Failure { exit: Exit::Failed, code: "OUTPUT_FAILED", message });
        }
    };
    Ok(Outcome { json: Value::Null, text: Text::Written, note, exit: Exit::Done })
}
