//! What a command came to: something to print and an exit code.

use std::process::ExitCode;

use net_commands::Printer;
use serde_json::Value;

pub(crate) use net_commands::{Exit, Failure, Text};

/// The result of a command that ran.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Outcome {
    /// The document for `--json`.
    pub(crate) json: Value,
    /// The bytes for stdout otherwise.
    pub(crate) text: Text,
    /// A remark for people, on stderr.
    pub(crate) note: Option<String>,
    /// The exit code.
    pub(crate) exit: Exit,
}

impl Outcome {
    pub(crate) fn new(json: Value, text: impl Into<String>) -> Self {
        Self { json, text: Text::Lines(text.into()), note: None, exit: Exit::Done }
    }

    pub(crate) fn negative(self) -> Self {
        Self { exit: Exit::Failed, ..self }
    }

    /// The outcome of a command that named one thing. If its document says that the thing was not there,
    /// so does the exit code, and the text is a remark.
    pub(crate) fn of_named(self) -> Self {
        let mut facts = ["does_exist", "was_deleted"].iter().map(|name| &self.json[*name]);
        if self.exit != Exit::Done || !facts.any(|fact| *fact == Value::Bool(false)) {
            return self;
        }
        let remark = match self.text {
            Text::Lines(lines) => Some(lines),
            Text::Raw(_) | Text::Nothing | Text::Written => None,
        };
        Self { text: Text::Nothing, note: self.note.or(remark), exit: Exit::NotFound, ..self }
    }

    pub(crate) fn with_note(self, note: impl Into<String>) -> Self {
        Self { note: Some(note.into()), ..self }
    }

    /// Adds a line to the note.
    pub(crate) fn and_note(mut self, line: &str) -> Self {
        let earlier = self.note.take().map(|note| note + "\n").unwrap_or_default();
        self.with_note(earlier + line)
    }

    /// Says how many damaged rows a list leaves out.
    pub(crate) fn with_damaged(mut self, count: u32) -> Self {
        self.json["damaged_count"] = count.into();
        match count {
            0 => self,
            _ => self.and_note(&format!(
                "warning: {count} damaged rows are left out; the leader's log names them"
            )),
        }
    }

    /// Prints it, and gives its exit code.
    pub(crate) fn print(&self, printer: &Printer) -> ExitCode {
        if let Err(failure) = printer.result(&self.json, &self.text) {
            return printer.failure(&failure);
        }
        self.note.iter().for_each(|note| printer.note(note));
        ExitCode::from(self.exit.code())
    }
}
