//! Reads the fields of a DNS record's JSON object. Every error names its field.

use serde_json::{Map, Value};
use thiserror::Error;

use crate::RecordType;
use crate::limits::{MAX_DNS_DATA_BYTES, MAX_DNS_VALUES};

/// Why the data of a record is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("invalid {} record: {field}: {text}", record_type.name())]
pub struct InvalidData {
    /// The type of the record.
    pub record_type: RecordType,
    /// The field, such as `addresses[1]`.
    pub field: String,
    /// The problem with the field.
    pub text: String,
}

/// The fields that were not read yet.
pub(crate) struct Fields {
    record_type: RecordType,
    /// Where the object is in its record, such as `records[1].`.
    at: String,
    map: Map<String, Value>,
}

impl Fields {
    /// Reads a JSON object. Its field `type` must fit.
    pub(crate) fn read(record_type: RecordType, json: &str) -> Result<Self, InvalidData> {
        let mut fields = Self { record_type, at: String::new(), map: Map::new() };
        if json.len() > MAX_DNS_DATA_BYTES {
            return Err(
                fields.fault("data", format!("it has more than {MAX_DNS_DATA_BYTES} bytes"))
            );
        }
        match serde_json::from_str(json) {
            Ok(Value::Object(map)) => fields.map = map,
            Ok(_) => return Err(fields.fault("data", "expected a JSON object")),
            Err(error) => return Err(fields.fault("data", error.to_string())),
        }
        let is_other = |named: &Value| {
            !named.as_str().is_some_and(|named| named.eq_ignore_ascii_case(record_type.name()))
        };
        match fields.map.remove("type") {
            Some(named) if is_other(&named) => {
                Err(fields.fault("type", format!("expected {:?}, or no type", record_type.name())))
            }
            _ => Ok(fields),
        }
    }

    fn fault(&self, field: &str, text: impl Into<String>) -> InvalidData {
        let field = format!("{}{field}", self.at);
        InvalidData { record_type: self.record_type, field, text: text.into() }
    }

    fn take(&mut self, name: &str, expected: &str) -> Result<Value, InvalidData> {
        let found = self.map.remove(name);
        found.ok_or_else(|| self.fault(name, format!("it is missing; {expected}")))
    }

    /// Accepts another name for a field.
    pub(crate) fn rename(&mut self, other: &str, name: &str) {
        if let Some(value) = self.map.remove(other) {
            self.map.entry(name).or_insert(value);
        }
    }

    /// Ignores a field.
    pub(crate) fn drop(&mut self, name: &str) {
        self.map.remove(name);
    }

    /// A number that `N` holds.
    pub(crate) fn number<N: TryFrom<u64>>(&mut self, name: &str) -> Result<N, InvalidData> {
        let expected =
            format!("expected a number from 0 to {}", (1_u128 << (8 * size_of::<N>())) - 1);
        let value = self.take(name, &expected)?;
        let number = value.as_u64().and_then(|number| N::try_from(number).ok());
        number.ok_or_else(|| self.fault(name, expected))
    }

    /// A number, or what stands for none.
    pub(crate) fn number_or(
        &mut self,
        name: &str,
        expected: &str,
        default: u32,
    ) -> Result<u32, InvalidData> {
        let Some(value) = self.map.remove(name) else { return Ok(default) };
        let number = value.as_u64().and_then(|number| u32::try_from(number).ok());
        number.ok_or_else(|| self.fault(name, expected))
    }

    /// A text that `read` understands.
    pub(crate) fn text<T>(
        &mut self,
        name: &str,
        expected: &str,
        read: impl Fn(&str) -> Option<T>,
    ) -> Result<T, InvalidData> {
        let value = self.take(name, expected)?;
        value.as_str().and_then(read).ok_or_else(|| self.fault(name, expected))
    }

    fn list(&mut self, name: &str, expected: &str) -> Result<Vec<Value>, InvalidData> {
        match self.take(name, expected)? {
            Value::Array(all) if (1..=MAX_DNS_VALUES).contains(&all.len()) => Ok(all),
            _ => Err(self.fault(name, format!("expected a list of 1 to {MAX_DNS_VALUES} values"))),
        }
    }

    /// A list of texts that `read` understands.
    pub(crate) fn texts<T>(
        &mut self,
        name: &str,
        expected: &str,
        read: impl Fn(&str) -> Option<T>,
    ) -> Result<Vec<T>, InvalidData> {
        let all = self.list(name, expected)?.into_iter().enumerate();
        let values = all.map(|(at, value)| {
            let value = value.as_str().and_then(&read);
            value.ok_or_else(|| self.fault(&format!("{name}[{at}]"), expected))
        });
        values.collect()
    }

    /// The list under `records`, or the object itself.
    pub(crate) fn records<T>(
        &mut self,
        read: impl Fn(&mut Self) -> Result<T, InvalidData>,
    ) -> Result<Vec<T>, InvalidData> {
        if !self.map.contains_key("records") {
            return Ok(vec![read(self)?]);
        }
        let all = self.list("records", "")?.into_iter().enumerate();
        let values = all.map(|(at, value)| {
            let Value::Object(map) = value else {
                return Err(self.fault(&format!("records[{at}]"), "expected a JSON object"));
            };
            let record_type = self.record_type;
            let at = format!("records[{at}].");
            let mut fields = Self { record_type, at, map };
            let value = read(&mut fields)?;
            fields.end()?;
            Ok(value)
        });
        values.collect()
    }

    /// Fails if there are further fields.
    pub(crate) fn end(self) -> Result<(), InvalidData> {
        match self.map.keys().next() {
            Some(name) => {
                let name: String = name.chars().take(40).collect();
                Err(self.fault(&name, "there is no such field"))
            }
            None => Ok(()),
        }
    }
}
