//! `SET` and `SHOW`. A setting is obeyed or rejected, and none reaches DataFusion's own.

use std::time::Duration;

use datafusion::arrow::array::timezone::Tz;
use datafusion::error::Result;
use net_sql_wire::ErrorKind;
use net_sql_wire::limits::{DEFAULT_QUERY_TIME, MAX_QUERY_TIME};

use crate::error::fail;

/// The version of PostgreSQL that drivers should expect.
pub(crate) const SERVER_VERSION: &str = "16.0";

/// The default time zone, as Arrow spells it.
pub(crate) const UTC: &str = "+00:00";

/// Settings that cannot change: the value, and then other values with the same effect.
const FIXED: &[(&str, &[&str])] = &[
    ("bytea_output", &["hex"]),
    ("client_encoding", &["UTF8", "UTF-8", "unicode"]),
    ("client_min_messages", &["warning", "notice"]),
    ("datestyle", &["ISO, YMD", "ISO"]),
    ("default_transaction_read_only", &["on", "true"]),
    ("extra_float_digits", &["1", "2", "3"]),
    ("integer_datetimes", &["on"]),
    ("intervalstyle", &["postgres"]),
    ("max_identifier_length", &["63"]),
    ("search_path", &["public", "$user, public", "pg_catalog"]),
    ("server_encoding", &["UTF8"]),
    ("server_version", &[SERVER_VERSION]),
    ("server_version_num", &["160000"]),
    ("standard_conforming_strings", &["on"]),
    ("transaction_read_only", &["on", "true"]),
];

/// The settings that a statement obeys.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Options {
    pub(crate) timeout: Duration,
    pub(crate) allows_partial: bool,
    pub(crate) pushes_down: bool,
    pub(crate) uses_indexes: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            timeout: DEFAULT_QUERY_TIME,
            allows_partial: false,
            pushes_down: true,
            uses_indexes: true,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Settings {
    pub(crate) options: Options,
    /// Whether transactions are `REPEATABLE READ` unless they name a level.
    pub(crate) repeats_reads: bool,
    /// The same for the current transaction, if it has begun.
    pub(crate) transaction_repeats_reads: Option<bool>,
    /// `None` is UTC.
    zone: Option<String>,
    application: String,
}

impl Settings {
    /// The time zone, as Arrow spells it.
    pub(crate) fn zone(&self) -> &str {
        self.zone.as_deref().unwrap_or(UTC)
    }

    fn flag(&mut self, name: &str) -> Option<&mut bool> {
        match name {
            "allow_partial" => Some(&mut self.options.allows_partial),
            "enable_pushdown" => Some(&mut self.options.pushes_down),
            "enable_indexscan" => Some(&mut self.options.uses_indexes),
            _ => None,
        }
    }

    pub(crate) fn get(&mut self, name: &str) -> Result<String> {
        let name = name.to_ascii_lowercase();
        Ok(match (self.flag(&name), &*name) {
            (Some(flag), _) => if *flag { "on" } else { "off" }.to_owned(),
            (_, "statement_timeout") => format!("{}ms", self.options.timeout.as_millis()),
            (_, "application_name") => self.application.clone(),
            (_, "transaction isolation level") => self.get("transaction_isolation")?,
            (_, "transaction_isolation") => {
                isolation(self.transaction_repeats_reads.unwrap_or(self.repeats_reads))
            }
            (_, "default_transaction_isolation") => isolation(self.repeats_reads),
            (_, "time zone" | "timezone") => self.zone.as_deref().unwrap_or("UTC").to_owned(),
            _ => fixed(&name)?[0].to_owned(),
        })
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) -> Result<()> {
        let name = name.to_ascii_lowercase();
        let is = |words: &[&str]| words.iter().any(|word| word.eq_ignore_ascii_case(value));
        let refuse =
            |allowed: &str| fail(ErrorKind::Unsupported, format!("{name} must be {allowed}"));
        match (self.flag(&name), &*name) {
            _ if is(&["default"]) => self.set(&name, &Self::default().get(&name)?)?,
            (Some(flag), _) if is(&["on", "true", "1"]) => *flag = true,
            (Some(flag), _) if is(&["off", "false", "0"]) => *flag = false,
            (Some(_), _) => return refuse("on or off"),
            (_, "statement_timeout") => match duration(value) {
                Some(Duration::ZERO) => self.options.timeout = MAX_QUERY_TIME,
                Some(time) if time <= MAX_QUERY_TIME => self.options.timeout = time,
                _ => return refuse("a time such as '500ms', '30s' or '5min', and at most '1h'"),
            },
            (_, "application_name") => value.clone_into(&mut self.application),
            (_, "timezone") if is(&["UTC", "Etc/UTC", "GMT", "local", UTC]) => self.zone = None,
            (_, "timezone") if value.parse::<Tz>().is_ok() => self.zone = Some(value.to_owned()),
            (_, "timezone") => return refuse("a place such as 'Europe/Berlin', or 'UTC'"),
            (_, "default_transaction_isolation") => {
                self.repeats_reads = is(&["repeatable read", "serializable"]);
                if !self.repeats_reads && !is(&["read committed", "read uncommitted"]) {
                    return refuse("'read committed' or 'repeatable read'");
                }
            }
            _ if is(fixed(&name)?) => {}
            _ => return refuse(fixed(&name)?[0]),
        }
        Ok(())
    }

    /// Applies the `options` of a connection, such as `-c statement_timeout=5s`.
    pub(crate) fn set_all(&mut self, options: &str) -> Result<()> {
        options.split_whitespace().filter(|word| *word != "-c").try_for_each(|word| {
            let word = word.trim_start_matches("-c").trim_start_matches("--");
            let (name, value) = word.split_once('=').unwrap_or((word, ""));
            self.set(name, value)
        })
    }
}

fn isolation(repeats_reads: bool) -> String {
    if repeats_reads { "repeatable read" } else { "read committed" }.to_owned()
}

fn fixed(name: &str) -> Result<&'static [&'static str]> {
    let known = "statement_timeout, timezone, allow_partial, enable_pushdown and enable_indexscan";
    match FIXED.iter().find(|(fixed, _)| *fixed == name) {
        Some((_, values)) => Ok(values),
        None => fail(ErrorKind::Unsupported, format!("no setting {name:?}. You can set {known}")),
    }
}

fn duration(text: &str) -> Option<Duration> {
    let (count, unit) =
        text.split_at(text.find(|it: char| !it.is_ascii_digit()).unwrap_or(text.len()));
    let units = [("", 1), ("ms", 1), ("s", 1_000), ("min", 60_000), ("h", 3_600_000)];
    let (_, ms) = units.into_iter().find(|(name, _)| *name == unit.trim())?;
    Some(Duration::from_millis(count.parse::<u64>().ok()?.checked_mul(ms)?))
}
