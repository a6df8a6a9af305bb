//! Reads the settings file of a node. Its keys are the names of flags, and each entry counts as a flag that
//! neither the command line nor the environment sets.
//!
//! Invariant: no error shows a value, which may be a secret.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;

use clap::error::ContextKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, Command};
use toml::{Spanned, Value};

use crate::node::settings::SettingsError;

/// The entries of a file, and their lines.
struct SettingsFile<'p> {
    path: &'p Path,
    lines: BTreeMap<String, usize>,
    flags: Vec<OsString>,
}

/// Adds the entries of a settings file to a command line, and parses that again. `matches` is what the line
/// means without the file.
pub(crate) fn complete(
    command: &Command,
    line: &mut Vec<OsString>,
    matches: &ArgMatches,
    path: &Path,
) -> Result<ArgMatches, SettingsError> {
    let text = std::fs::read_to_string(path)
        .map_err(|source| SettingsError::File { path: path.to_owned(), source })?;
    let file = SettingsFile::read(path, &text, command, matches)?;
    line.extend(file.flags.iter().cloned());
    command.clone().try_get_matches_from(&*line).map_err(|error| file.explain(&error))
}

impl<'p> SettingsFile<'p> {
    fn read(
        path: &'p Path,
        text: &str,
        command: &Command,
        matches: &ArgMatches,
    ) -> Result<Self, SettingsError> {
        let line_at = |at: usize| text.get(..at).unwrap_or(text).matches('\n').count() + 1;
        let error = |line, what: &str| invalid(path, Some(line), what);
        let entries = toml::from_str::<BTreeMap<Spanned<String>, Value>>(text);
        let entries = entries.map_err(|error| {
            invalid(path, error.span().map(|span| line_at(span.start)), error.message())
        })?;
        let mut file = Self { path, lines: BTreeMap::new(), flags: Vec::new() };
        for (key, value) in entries {
            let line = line_at(key.span().start);
            let key = key.into_inner();
            let mut flags = command.get_arguments().filter(|flag| flag.get_id() != "config");
            let Some(flag) = flags.find(|flag| flag.get_long() == Some(&key)) else {
                return Err(error(line, &format!("no setting is called {key:?}")));
            };
            let values = texts(value);
            let values = values.ok_or_else(|| {
                error(
                    line,
                    &format!("{key}: not a text, a number, true, false, or a list of these"),
                )
            })?;
            let source = matches.value_source(flag.get_id().as_str());
            let is_given =
                matches!(source, Some(ValueSource::CommandLine | ValueSource::EnvVariable));
            if !is_given {
                file.flags.extend(values.iter().map(|value| format!("--{key}={value}").into()));
            }
            file.lines.insert(key, line);
        }
        Ok(file)
    }

    /// Says which entry cannot be used.
    fn explain(&self, error: &clap::Error) -> SettingsError {
        let flag = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
        let name = flag.trim_start_matches('-').split([' ', '=', '[']).next().unwrap_or_default();
        let reason = match (error.get(ContextKind::PriorArg), std::error::Error::source(error)) {
            (Some(other), _) => format!("cannot be used with {other}"),
            (None, Some(reason)) => reason.to_string(),
            (None, None) => match error.get(ContextKind::ValidValue) {
                Some(values) => format!("possible values are {values}"),
                None => error.kind().to_string(),
            },
        };
        invalid(self.path, self.lines.get(name).copied(), &format!("{name}: {reason}"))
    }
}

fn invalid(path: &Path, line: Option<usize>, what: &str) -> SettingsError {
    let line = line.map(|line| format!("line {line}: ")).unwrap_or_default();
    SettingsError::Syntax { path: path.to_owned(), text: format!("{line}{what}") }
}

/// The values of an entry as a command line has them.
fn texts(value: Value) -> Option<Vec<String>> {
    Some(match value {
        Value::String(text) => vec![text],
        Value::Integer(number) => vec![number.to_string()],
        Value::Float(number) => vec![number.to_string()],
        Value::Boolean(is_true) => vec![is_true.to_string()],
        Value::Array(values) => values.into_iter().map(texts).collect::<Option<Vec<_>>>()?.concat(),
        Value::Datetime(_) | Value::Table(_) => return None,
    })
}
