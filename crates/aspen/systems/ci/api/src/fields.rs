//! Reads JSON values and records each error with its path, so that one pass finds all errors.
//!
//! A reader returns `None` for a value that is absent or wrong.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde_json::Value;

use crate::limits::{
    MAX_PIPELINE_ERRORS, MAX_PIPELINE_LIST, MAX_PIPELINE_NAME_BYTES, MAX_PIPELINE_VALUES_BYTES,
    MAX_RUN_NOTE_BYTES,
};
use crate::{FileError, cut};

/// A location in the file, with the value that it may have.
#[derive(Clone)]
pub(crate) struct Field<'f> {
    value: Option<&'f Value>,
    location: String,
    errors: &'f RefCell<Vec<FileError>>,
}

/// Whether a text is safe as a part of a key, a path or a URL.
pub(crate) fn is_name(text: &str) -> bool {
    text.len() <= MAX_PIPELINE_NAME_BYTES
        && text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

impl<'f> Field<'f> {
    pub(crate) fn root(value: &'f Value, errors: &'f RefCell<Vec<FileError>>) -> Self {
        Self { value: Some(value), location: String::new(), errors }
    }

    pub(crate) fn report(&self, problem: impl Into<String>) {
        let mut errors = self.errors.borrow_mut();
        if errors.len() < MAX_PIPELINE_ERRORS {
            let [location, problem] =
                [self.location.clone(), problem.into()].map(|text| cut(text, MAX_RUN_NOTE_BYTES));
            errors.push(FileError { location, problem });
        }
    }

    pub(crate) fn is_present(&self) -> bool {
        self.value.is_some()
    }

    /// A field of this object.
    pub(crate) fn get(&self, name: &str) -> Self {
        let dot = if self.location.is_empty() { "" } else { "." };
        let location = format!("{}{dot}{}", self.location, name.escape_debug());
        Self { value: self.value.and_then(|value| value.get(name)), location, errors: self.errors }
    }

    pub(crate) fn required(self) -> Self {
        if !self.is_present() {
            self.report("this field is missing");
        }
        self
    }

    fn read<T>(&self, wanted: &str, read: impl FnOnce(&'f Value) -> Option<T>) -> Option<T> {
        let found = read(self.value?);
        if found.is_none() {
            self.report(format!("expected {wanted}"));
        }
        found
    }

    /// Whether this is an object. Other fields than these are errors.
    pub(crate) fn is_object_of(&self, known: &[&str]) -> bool {
        let Some(object) = self.read("an object: { .. }", Value::as_object) else { return false };
        for name in object.keys().filter(|name| !known.contains(&name.as_str())) {
            self.get(name).report(format!("unknown field; the fields are {}", known.join(", ")));
        }
        true
    }

    pub(crate) fn flag(&self) -> Option<bool> {
        self.read("true or false", Value::as_bool)
    }

    pub(crate) fn number(&self, range: RangeInclusive<u64>) -> Option<u64> {
        let wanted = format!("a whole number from {} to {}", range.start(), range.end());
        self.read(&wanted, |value| value.as_u64().filter(|number| range.contains(number)))
    }

    /// A text that a program can get as an argument.
    pub(crate) fn text(&self) -> Option<&'f str> {
        let text = self.read("a text in quotes", Value::as_str)?;
        self.read("a text without \\u0000", |_| Some(text).filter(|text| !text.contains('\0')))
    }

    /// A text that a function reads.
    pub(crate) fn parsed<T>(
        &self,
        parse: impl Fn(&'f str) -> Result<T, &'static str>,
    ) -> Option<T> {
        parse(self.text()?).inspect_err(|problem| self.report(*problem)).ok()
    }

    pub(crate) fn name(&self) -> Option<String> {
        let advice = "write up to 64 letters, digits and . _ -, with a letter or a digit first";
        self.parsed(|text| is_name(text).then(|| text.to_owned()).ok_or(advice))
    }

    /// The items of a list. A single text counts as a list of one.
    pub(crate) fn items(&self, limit: usize) -> Vec<Self> {
        if self.value.is_some_and(Value::is_string) {
            return vec![self.clone()];
        }
        let all = self.read("a list: [ .. ]", Value::as_array).map_or(&[][..], Vec::as_slice);
        if all.len() > limit {
            self.report(format!("the list has more than {limit} items"));
        }
        let item = |(index, value)| Self {
            value: Some(value),
            location: format!("{}[{index}]", self.location),
            errors: self.errors,
        };
        all.iter().take(limit).enumerate().map(item).collect()
    }

    /// The items of a list that must have some.
    pub(crate) fn some_items(&self, limit: usize) -> Vec<Self> {
        if self.value.and_then(Value::as_array).is_some_and(Vec::is_empty) {
            self.report("the list is empty");
        }
        self.items(limit)
    }

    /// The texts of a list, each read by a function.
    pub(crate) fn list<T>(&self, parse: impl Fn(&'f str) -> Result<T, &'static str>) -> Vec<T> {
        self.items(MAX_PIPELINE_LIST).iter().filter_map(|item| item.parsed(&parse)).collect()
    }

    /// Reports if texts are too long together.
    pub(crate) fn limit_bytes<'t>(&self, texts: impl Iterator<Item = &'t String>) {
        if texts.map(String::len).sum::<usize>() > MAX_PIPELINE_VALUES_BYTES {
            self.report(format!("it has more than {MAX_PIPELINE_VALUES_BYTES} bytes; use a file"));
        }
    }

    /// Environment variables.
    pub(crate) fn variables(&self) -> BTreeMap<String, String> {
        let mut variables = BTreeMap::new();
        let object = self.read("an object such as { \"NAME\": \"value\" }", Value::as_object);
        for name in object.into_iter().flat_map(|object| object.keys()) {
            let field = self.get(name);
            let is_letter = |one: char| one.is_ascii_alphabetic() || one == '_';
            if !name.starts_with(is_letter)
                || !name.chars().all(|one| is_letter(one) || one.is_ascii_digit())
            {
                field
                    .report("the name of a variable has letters, digits and _, and no digit first");
            }
            variables.extend(field.text().map(|value| (name.clone(), value.to_owned())));
        }
        self.limit_bytes(variables.iter().flat_map(|(name, value)| [name, value]));
        variables
    }
}
