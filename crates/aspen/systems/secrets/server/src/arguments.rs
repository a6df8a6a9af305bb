//! Arguments of a call, read as leniently as Vault reads them: a number may be text, and a list may be one text
//! with commas. To read an argument is to promise that the call obeys it ([`CallArguments`]).
//!
//! Only a missing argument and `null` mean the default. An empty text is `false`, 0 or an empty list.

use std::time::Duration;

use data_encoding::BASE64_MIME_PERMISSIVE;
use serde_json::{Map, Value};
use zeroize::Zeroizing;

use crate::call_arguments::{Read, is_unset};
use crate::failure::invalid;
use crate::{CallArguments, Failure};

/// Maximum time that an argument can name: 100 years.
const MAX_SECONDS: u64 = 100 * 365 * 86_400;

/// The arguments of a call, or of one item of a batch.
#[derive(Clone, Copy)]
pub(crate) struct Arguments<'c> {
    given: &'c CallArguments,
    own: &'c Map<String, Value>,
    /// The arguments of the call, which hold for an item that lacks them.
    outer: Option<&'c Map<String, Value>>,
}

impl std::fmt::Debug for Arguments<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.given.fmt(f)
    }
}

impl<'c> Arguments<'c> {
    pub(crate) fn new(given: &'c CallArguments, own: &'c Map<String, Value>) -> Self {
        Self { given, own, outer: None }
    }

    /// The arguments of an item of a batch. Call [`Self::check`] when the item is done.
    pub(crate) fn item(self, item: &'c Map<String, Value>) -> Self {
        Self { given: self.given, own: item, outer: Some(self.own) }
    }

    /// Rejects what was not read.
    pub(crate) fn check(self) -> Result<(), Failure> {
        self.given.check_fields(self.own)
    }

    fn find(self, name: &str) -> Option<&'c Value> {
        let outer = || self.outer?.get(name).filter(|value| !is_unset(value));
        self.own.get(name).filter(|value| !value.is_null()).or_else(outer)
    }

    /// Whether an argument asks for something. This does not read it.
    pub(crate) fn is_set(self, name: &str) -> bool {
        self.find(name).is_some_and(|value| !is_unset(value))
    }

    /// A value that is neither missing nor `null`.
    pub(crate) fn value(self, name: &str) -> Option<&'c Value> {
        self.find(name).inspect(|value| self.given.mark(value, Read::Whole))
    }

    /// All values, for an endpoint that stores them.
    pub(crate) fn all(self) -> &'c Map<String, Value> {
        self.own.values().for_each(|value| self.given.mark(value, Read::Whole));
        self.own
    }

    /// An object whose fields are arguments.
    pub(crate) fn object(self, name: &str) -> Result<Option<Self>, Failure> {
        let Some(value) = self.find(name) else { return Ok(None) };
        let fields =
            value.as_object().ok_or_else(|| invalid(format!("{name} must be an object")))?;
        self.given.mark(value, Read::Fields);
        Ok(Some(Self::new(self.given, fields)))
    }

    /// Whether an argument is an empty text or an empty list. This does not read it.
    pub(crate) fn is_empty(self, name: &str) -> bool {
        self.find(name)
            .is_some_and(|value| value == "" || value.as_array().is_some_and(Vec::is_empty))
    }

    /// The name under which the caller sent an argument that has an older name too. If both are there, the
    /// older one must be unset or have the same value.
    pub(crate) fn either<'n>(self, name: &'n str, older: &'n str) -> Result<&'n str, Failure> {
        match self.find(name) {
            None => Ok(older),
            Some(value) if self.is_set(older) && self.value(older) != Some(value) => {
                Err(invalid(format!("{name} and {older} are the same setting: pass one of them")))
            }
            Some(_) => Ok(name),
        }
    }

    /// Accepts an argument only with values that describe what the endpoint does anyway.
    pub(crate) fn only(self, name: &str, values: &[&str]) -> Result<(), Failure> {
        let Some(value) = self.value(name).filter(|value| !is_unset(value)) else { return Ok(()) };
        let text = match self.list(name) {
            Ok(Some(items)) => items.join(","),
            _ => value.to_string(),
        };
        if values.iter().any(|own| own.eq_ignore_ascii_case(&text)) {
            Ok(())
        } else {
            Err(invalid(format!("unsupported {name}: use {}", values.join(" or "))))
        }
    }

    /// Rejects an argument with a better reason than the general one.
    pub(crate) fn reject(self, name: &str, why: &str) -> Result<(), Failure> {
        if self.is_set(name) {
            Err(invalid(format!("unsupported argument {name:?}: {why}")))
        } else {
            Ok(())
        }
    }

    /// Rejects a condition on a version. Unlike other arguments, it asks for something with the value 0 too.
    pub(crate) fn reject_condition(self, name: &str) -> Result<(), Failure> {
        match self.find(name) {
            Some(_) => {
                Err(invalid(format!("unsupported argument {name:?}: this path has no versions")))
            }
            None => Ok(()),
        }
    }

    /// Accepts arguments whose every value holds here. Say why at the call.
    pub(crate) fn accept(self, names: &[&str]) {
        for name in names {
            self.value(name);
        }
    }

    /// Accepts arguments of Vault that restrict nothing and have no effect here. The answer has a warning for
    /// each that is set.
    pub(crate) fn ignore(self, names: &[&str]) {
        for name in names {
            if self.value(name).is_some_and(|value| !is_unset(value)) {
                self.warn(format!("ignored argument {name:?}: it has no effect here"));
            }
        }
    }

    /// Adds a warning to the answer. The text must have no secret.
    pub(crate) fn warn(self, text: String) {
        self.given.warn(text);
    }

    /// Accepts an argument that repeats what the endpoint knows from elsewhere.
    pub(crate) fn accept_text(self, name: &str, known: &str) {
        if self.find(name).is_some_and(|value| value == known) {
            self.value(name);
        }
    }

    /// A text, which may be empty.
    pub(crate) fn text(self, name: &str) -> Result<Option<&'c str>, Failure> {
        match self.value(name) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text)),
            Some(_) => Err(invalid(format!("{name} must be a string"))),
        }
    }

    /// Sets each field for which the call has an argument. `read` is a method such as [`Self::flag`].
    pub(crate) fn assign<T, V: Into<T>, const N: usize>(
        self,
        read: impl Fn(Self, &str) -> Result<Option<V>, Failure>,
        fields: [(&mut T, &str); N],
    ) -> Result<(), Failure> {
        for (field, name) in fields {
            if let Some(value) = read(self, name)? {
                *field = value.into();
            }
        }
        Ok(())
    }

    /// A number, also as text.
    pub(crate) fn number(self, name: &str) -> Result<Option<u64>, Failure> {
        let wrong = || invalid(format!("{name} must be a number that is not negative"));
        match self.value(name) {
            None => Ok(None),
            Some(Value::Number(number)) => number.as_u64().map(Some).ok_or_else(wrong),
            Some(Value::String(text)) if text.is_empty() => Ok(Some(0)),
            Some(Value::String(text)) => text.parse().map(Some).map_err(|_| wrong()),
            Some(_) => Err(wrong()),
        }
    }

    /// A truth value, also as text or as a number.
    pub(crate) fn flag(self, name: &str) -> Result<Option<bool>, Failure> {
        let wrong = || invalid(format!("{name} must be true or false"));
        match self.value(name) {
            None => Ok(None),
            Some(Value::Bool(flag)) => Ok(Some(*flag)),
            Some(Value::String(text)) => match text.to_ascii_lowercase().as_str() {
                "true" | "t" | "1" => Ok(Some(true)),
                "false" | "f" | "0" | "" => Ok(Some(false)),
                _ => Err(wrong()),
            },
            Some(value) if value == 0 || value == 1 => Ok(Some(value == 1)),
            Some(_) => Err(wrong()),
        }
    }

    /// A list of texts, also as one text with commas. Spaces around items and empty items do not count.
    pub(crate) fn list(self, name: &str) -> Result<Option<Vec<String>>, Failure> {
        let wrong = || invalid(format!("{name} must be a list of strings"));
        let tidy = |items: Vec<&str>| {
            let items = items.into_iter().map(str::trim).filter(|item| !item.is_empty());
            Some(items.map(str::to_owned).collect())
        };
        match self.value(name) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(tidy(text.split(',').collect())),
            Some(Value::Array(items)) => {
                let items: Option<Vec<_>> = items.iter().map(Value::as_str).collect();
                items.map(tidy).ok_or_else(wrong)
            }
            Some(_) => Err(wrong()),
        }
    }

    /// A list that restricts nothing if it is empty. Blank items alone are an error: they often come from a
    /// variable that was not set.
    pub(crate) fn restriction(self, name: &str) -> Result<Option<Vec<String>>, Failure> {
        match self.list(name)? {
            Some(items) if items.is_empty() && !self.is_empty(name) => Err(invalid(format!(
                "{name} has only blank items: pass an empty list for no restriction"
            ))),
            items => Ok(items),
        }
    }

    /// A list of numbers, also as text.
    pub(crate) fn numbers(self, name: &str) -> Result<Vec<u64>, Failure> {
        let wrong = || invalid(format!("{name} must be a list of numbers"));
        let items = match self.value(name) {
            None => return Ok(Vec::new()),
            Some(Value::Array(items)) => items.as_slice(),
            Some(Value::String(text)) => {
                let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
                return items.map(|item| item.parse().map_err(|_| wrong())).collect();
            }
            Some(item) => std::slice::from_ref(item),
        };
        let number = |item: &Value| match item {
            Value::String(text) => text.trim().parse().ok(),
            other => other.as_u64(),
        };
        items.iter().map(|item| number(item).ok_or_else(wrong)).collect()
    }

    /// A time in seconds: a number, or text such as `90m`, `1h30m` or `30d`.
    pub(crate) fn seconds(self, name: &str) -> Result<Option<u64>, Failure> {
        let seconds = match self.value(name) {
            None => return Ok(None),
            Some(Value::Number(number)) => number.as_u64(),
            Some(Value::String(text)) if text.is_empty() => Some(0),
            Some(Value::String(text)) => parse_seconds(text),
            Some(_) => None,
        };
        let seconds = seconds.filter(|seconds| *seconds <= MAX_SECONDS);
        let wrong = || invalid(format!("{name} must be a time such as 3600, 90m or 720h"));
        seconds.map(Some).ok_or_else(wrong)
    }

    /// A date such as `2030-01-31T12:00:00Z`, in Unix seconds.
    pub(crate) fn date(self, name: &str) -> Result<Option<u64>, Failure> {
        let wrong = || invalid(format!("{name} must be a date such as 2030-01-31T12:00:00Z"));
        let text = self.text(name)?.filter(|text| !text.is_empty());
        text.map(|text| parse_date(text).ok_or_else(wrong)).transpose()
    }

    /// Bytes in base64, also in lines, as programs write it.
    pub(crate) fn bytes(self, name: &str) -> Result<Option<Zeroizing<Vec<u8>>>, Failure> {
        let Some(text) = self.text(name)? else { return Ok(None) };
        let bytes = BASE64_MIME_PERMISSIVE.decode(text.as_bytes());
        let bytes = bytes.map_err(|_| invalid(format!("failed to base64-decode {name}")))?;
        Ok(Some(Zeroizing::new(bytes)))
    }
}

/// Reads a date in UTC (RFC 3339) as Unix seconds.
pub(crate) fn parse_date(text: &str) -> Option<u64> {
    let date = humantime::parse_rfc3339(text).ok()?;
    Some(date.duration_since(std::time::UNIX_EPOCH).ok()?.as_secs())
}

/// Reads seconds, or a time as Go writes it, also with days. A time below a second counts as one second, since
/// 0 means no limit.
pub fn parse_seconds(text: &str) -> Option<u64> {
    if let Ok(seconds) = text.parse() {
        return Some(seconds);
    }
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut rest = text;
    let mut seconds = 0.0;
    while !rest.is_empty() {
        let (number, unit) = rest.split_at(rest.find(|c| !is_numeric(c))?);
        let (unit, after) = unit.split_at(unit.find(is_numeric).unwrap_or(unit.len()));
        let scale = match unit {
            "ns" => 1e-9,
            "us" | "\u{b5}s" => 1e-6,
            "ms" => 1e-3,
            "s" => 1.0,
            "m" => 60.0,
            "h" => 3_600.0,
            "d" => 86_400.0,
            _ => return None,
        };
        seconds += number.parse::<f64>().ok()? * scale;
        rest = after;
    }
    let whole = Duration::try_from_secs_f64(seconds).ok()?.as_secs();
    (!text.is_empty()).then_some(whole.max(u64::from(seconds > 0.0)))
}

/// Writes a time as Go does, such as `1h30m0s`.
pub(crate) fn go_time(seconds: u64) -> String {
    let hours = seconds / 3_600;
    let minutes = seconds / 60 % 60;
    let seconds = seconds % 60;
    match (hours, minutes) {
        (0, 0) => format!("{seconds}s"),
        (0, _) => format!("{minutes}m{seconds}s"),
        _ => format!("{hours}h{minutes}m{seconds}s"),
    }
}

/// Writes a moment as Vault does. A moment beyond the calendar is its end.
pub(crate) fn moment(unix_ms: u64) -> String {
    /// The last second of the year 9999.
    const LAST_MS: u64 = 253_402_300_799_000;
    let since = Duration::from_millis(unix_ms.min(LAST_MS));
    humantime::format_rfc3339_nanos(std::time::UNIX_EPOCH + since).to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::call_arguments::tests::given;

    #[test]
    fn times_are_numbers_or_text_with_units() {
        for (text, seconds) in [
            ("3600", Some(3_600)),
            ("1h30m", Some(5_400)),
            ("30d", Some(2_592_000)),
            ("1500ms", Some(1)),
            ("1.5h", Some(5_400)),
            (".5m", Some(30)),
            ("1ns", Some(1)),
            ("0.0000000000001s", Some(1)),
            ("0h0m0.0s", Some(0)),
            ("1.5", None),
            (".s", None),
            ("1.2.3s", None),
            ("", None),
            ("h", None),
            ("-1s", None),
            ("99999999999999999999h", None),
            ("18446744073709551615d", None),
        ] {
            assert_eq!(parse_seconds(text), seconds, "{text}");
        }
        assert_eq!(["0s", "1m30s", "3h0m1s"], [0, 90, 10_801].map(go_time));
        assert_eq!(moment(1_500), "1970-01-01T00:00:01.500000000Z");
        assert!(moment(u64::MAX).starts_with("9999-12-31"));
    }

    #[test]
    fn numbers_and_lists_may_be_text() {
        let arguments =
            json!({ "a": "1, 2,", "b": ["3", 4], "c": "x", "d": true, "e": 7, "f": null });
        let all = given(&arguments);
        let arguments = all.arguments();
        assert_eq!(arguments.numbers("a"), Ok(vec![1, 2]));
        assert_eq!(arguments.numbers("b"), Ok(vec![3, 4]));
        assert_eq!(arguments.numbers("e"), Ok(vec![7]));
        assert_eq!(arguments.list("a"), Ok(Some(vec!["1".to_owned(), "2".to_owned()])));
        assert_eq!((arguments.number("e"), arguments.number("f")), (Ok(Some(7)), Ok(None)));
        assert!(arguments.number("c").is_err() && arguments.numbers("d").is_err());
        assert_eq!(arguments.flag("d"), Ok(Some(true)));
        assert!(arguments.flag("c").is_err() && arguments.text("d").is_err());
        let lines = json!({ "a": "YWJj\r\nZGVm\n" });
        let bytes = given(&lines).arguments().bytes("a").unwrap().unwrap();
        assert_eq!(bytes.as_slice(), b"abcdef");
        assert!(arguments.bytes("c").unwrap_err().text.contains("base64"));
    }
}
