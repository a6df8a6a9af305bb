//! The columns of a CLI command's output. A command declares them once; its text, JSON and CSV all come from
//! them.
//!
//! A key ends with its unit, such as `used_bytes` or `ttl_ms`. JSON and CSV have the plain number, and text
//! shows it for people. Each list is the JSON document `{"count": 2, "items": [{..}, {..}]}`.

use net_console::{Table, age, size};
use net_types::UnixMillis;
use serde_json::{Value, json};

/// A column: its title in a table, and its key in JSON. An empty title is derived from the key.
pub type Column = (&'static str, &'static str);

/// Maximum number of characters in a cell in a table; JSON and CSV have all.
const MAX_CELL_CHARS: usize = 200;
/// Milliseconds from this value on are a date, not a duration. It is September 2001, or 31 years.
const FIRST_DATE_MS: u64 = 1_000_000_000_000;

/// The columns of the replies about items of the type `T`. Write them with [`columns!`](crate::columns).
pub struct Columns<'a, T: ?Sized> {
    /// The columns of a table.
    pub listed: &'static [Column],
    /// More columns for a single item, JSON and CSV.
    pub details: &'static [Column],
    /// The values of an item, in the order of the columns.
    pub values: &'a dyn Fn(&T) -> Vec<Value>,
}

/// Declares the columns of a reply, as `key: value` or `key "TITLE": value`. Tables leave out those after `;`.
///
/// ```text
/// const VOLUME: Columns<VolumeInfo> = columns!(|it| {
///     name: it.volume.name,
///     used_bytes: it.used_bytes;
///     id: it.volume.id,
/// });
/// ```
#[macro_export]
macro_rules! columns {
    (|$item:pat_param| {
        $($key:ident $($title:literal)?: $value:expr),* $(,)?
        $(; $($detail:ident: $detail_value:expr),* $(,)?)?
    }) => {
        $crate::Columns {
            listed: &[$((concat!("" $(, $title)?), stringify!($key))),*],
            details: &[$($(("", stringify!($detail))),*)?],
            values: &|$item| vec![$($crate::json!($value),)* $($($crate::json!($detail_value)),*)?],
        }
    };
}

impl<T: ?Sized> Columns<'_, T> {
    /// An item as a JSON object.
    pub fn json(&self, item: &T) -> Value {
        self.layout().object((self.values)(item))
    }

    /// The titles and keys.
    pub fn layout(&self) -> Layout {
        Layout { columns: [self.listed, self.details].concat(), listed: self.listed.len() }
    }
}

/// The titles and keys of a reply, in their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layout {
    columns: Vec<Column>,
    /// How many of the columns a table shows.
    listed: usize,
}

/// The JSON document of a list.
pub fn list_json(items: Vec<Value>) -> Value {
    json!({ "count": items.len(), "items": items })
}

impl Layout {
    /// The layout of a table that shows all of `columns`.
    pub fn new(columns: &[Column]) -> Self {
        Self { columns: columns.to_vec(), listed: columns.len() }
    }

    /// The same with the first `count` columns in a table.
    #[must_use]
    pub fn listing(self, count: usize) -> Self {
        Self { listed: count.min(self.columns.len()), ..self }
    }

    /// The same with one column before all others.
    pub(crate) fn starting_with(mut self, first: &str) -> Self {
        self.columns.sort_by_key(|(_, key)| *key != first);
        self
    }

    pub(crate) fn keys(&self) -> Vec<&str> {
        self.columns.iter().map(|(_, key)| *key).collect()
    }

    fn object(&self, values: Vec<Value>) -> Value {
        self.keys().into_iter().zip(values).collect()
    }

    /// A table with a row for each item. `named` replaces the ids of nodes.
    pub(crate) fn table(&self, items: &[Value], named: &dyn Fn(&Value) -> Value) -> Vec<String> {
        let columns = &self.columns[..self.listed];
        let title = |(title, key): &Column| {
            let title =
                if title.is_empty() { label(key).to_uppercase() } else { (*title).to_owned() };
            let is_number = |item: &Value| item[*key].is_number() && !is_date(key, &item[*key]);
            // A space before the title aligns the column to the right.
            if items.iter().any(is_number) { format!(" {title}") } else { title }
        };
        let titles: Vec<String> = columns.iter().map(title).collect();
        let mut table = Table::new(&titles.iter().map(String::as_str).collect::<Vec<_>>());
        for item in items {
            table.row(columns.iter().map(|(_, key)| shortened(shown(key, &named(&item[*key])))));
        }
        table.lines(usize::MAX)
    }
}

fn shortened(text: String) -> String {
    match text.char_indices().nth(MAX_CELL_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

/// One item, with a line for each key that has a value.
pub(crate) fn record(keys: &[&str], item: &Value, named: &dyn Fn(&Value) -> Value) -> Vec<String> {
    let is_empty = |value: &Value| value.is_null() || value.as_array().is_some_and(Vec::is_empty);
    let keys = keys.iter().filter(|key| !is_empty(&item[**key]));
    let rows: Vec<_> = keys.map(|key| row(key, &named(&item[*key]))).collect();
    let width = rows.iter().map(|(label, _)| label.len()).max().unwrap_or(0);
    rows.iter().map(|(label, value)| format!("{label:width$}  {value}")).collect()
}

/// The label and the value of a field. A negative lag is shown as a lead.
fn row(key: &str, value: &Value) -> (String, String) {
    match value.as_f64() {
        Some(behind) if behind < 0.0 && key.contains("_behind_") => {
            row(&key.replace("_behind_", "_ahead_"), &json!(-behind))
        }
        _ => (label(key), shown(key, value)),
    }
}

/// Items as CSV (RFC 4180), with the keys as the header.
pub(crate) fn csv(keys: &[&str], items: &[Value]) -> String {
    let rows = items.iter().map(|item| csv_row(keys, item));
    std::iter::once(keys.join(",")).chain(rows).map(|line| line + "\n").collect()
}

/// One item as a line of CSV, without the line's end.
pub fn csv_row(keys: &[&str], item: &Value) -> String {
    let field = |key: &&str| match &item[*key] {
        Value::Null => String::new(),
        Value::String(text) => csv_field(text),
        value => csv_field(&value.to_string()),
    };
    keys.iter().map(field).collect::<Vec<_>>().join(",")
}

/// A text as a field of CSV. An empty text has quotes, so that it differs from a missing value.
pub(crate) fn csv_field(text: &str) -> String {
    if text.is_empty() || text.contains([',', '"', '\n', '\r']) {
        format!("\"{}\"", text.replace('"', "\"\""))
    } else {
        text.to_owned()
    }
}

/// A key for people: without its unit, which the value shows.
fn label(key: &str) -> String {
    let units = ["_at_ms", "_us", "_ms", "_s", "_bytes"];
    let name =
        units.iter().find_map(|unit| key.strip_suffix(unit)).filter(|_| !key.contains("_per_s"));
    let name = name.unwrap_or(key);
    name.strip_prefix("is_").unwrap_or(name).replace('_', " ")
}

fn is_date(key: &str, value: &Value) -> bool {
    let is_late = value.as_u64().is_some_and(|ms| ms >= FIRST_DATE_MS);
    key.ends_with("_at_ms") || key.ends_with("_ms") && is_late
}

/// A date in Unix milliseconds, as in RFC 3339.
pub fn shown_date(unix_ms: u64) -> String {
    match UnixMillis(unix_ms) {
        time if time > UnixMillis::LAST_DATE => "never".to_owned(),
        time => humantime::format_rfc3339_seconds(net_clock::date(time)).to_string(),
    }
}

/// A value for people, in the unit that its key names.
pub fn shown(key: &str, value: &Value) -> String {
    let seconds = |unit: f64| {
        let seconds = value.as_f64().unwrap_or_default() * unit;
        match seconds.abs() {
            0.0..0.1 => format!("{:.3} ms", seconds * 1e3),
            0.1..1.0 => format!("{:.0} ms", seconds * 1e3),
            1.0..100.0 => format!("{seconds:.1} s"),
            _ if seconds >= 1_000.0 => age(seconds as u64),
            _ => format!("{seconds:.0} s"),
        }
    };
    match value {
        Value::Null => "-".to_owned(),
        // A text of several lines makes no rows of its own.
        Value::String(text) => text.replace('\n', " "),
        Value::Bool(true) => "yes".to_owned(),
        Value::Bool(false) => "no".to_owned(),
        Value::Array(values) if values.is_empty() => "-".to_owned(),
        Value::Array(values) => {
            let one = |value: &Value| match value["node"].as_str() {
                Some(node) => node.to_owned(),
                None => shown("", value),
            };
            values.iter().map(one).collect::<Vec<_>>().join(" ")
        }
        Value::Object(fields) if fields.len() == 1 && fields.contains_key("base64") => {
            format!("base64:{}", shown("", &fields["base64"]))
        }
        Value::Number(_) if key.contains("_per_s") => value.to_string(),
        Value::Number(bytes) if key.ends_with("_bytes") => size(bytes.as_u64().unwrap_or_default()),
        Value::Number(ms) if is_date(key, value) => shown_date(ms.as_u64().unwrap_or_default()),
        Value::Number(_) if key.ends_with("_us") => seconds(1e-6),
        Value::Number(_) if key.ends_with("_ms") => seconds(1e-3),
        Value::Number(_) if key.ends_with("_s") => seconds(1.0),
        value => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: Columns<(&str, u64)> = columns!(|it| {
        name "FILE": it.0,
        used_bytes: it.1,
        created_at_ms: 1_800_000_000_000_u64;
        owner: None::<String>,
        is_shared: true,
    });

    #[test]
    fn text_json_and_csv_come_from_one_declaration() {
        let items = [FILE.json(&("a, \"b\"", 2_048))];
        let layout = FILE.layout();
        assert_eq!(items[0]["used_bytes"], 2_048);
        let table = layout.table(&items, &Value::clone);
        assert_eq!(table, ["FILE       USED  CREATED", "a, \"b\"  2.0 KiB  2027-01-15T08:00:00Z"]);
        let lines = record(&layout.keys(), &items[0], &Value::clone);
        assert_eq!(
            lines[1..],
            ["used     2.0 KiB", "created  2027-01-15T08:00:00Z", "shared   yes"]
        );
        let expected = "name,used_bytes,created_at_ms,owner,is_shared\n\"a, \"\"b\"\"\",2048,1800000000000,,true\n";
        assert_eq!(csv(&layout.keys(), &items), expected);
    }

    #[test]
    fn a_negative_delay_is_shown_as_being_ahead() {
        let shown = |ms: i64| row("clock_behind_ms", &json!(ms));
        assert_eq!(shown(480_000), ("clock behind".to_owned(), "480 s".to_owned()));
        assert_eq!(shown(-480_000), ("clock ahead".to_owned(), "480 s".to_owned()));
    }
}
