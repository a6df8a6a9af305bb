//! Settings of a secret, or of all secrets of a mount.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::Failure;
use crate::arguments::{Arguments, go_time};
use crate::failure::invalid;
use crate::limits::{
    MAX_CUSTOM_KEY_BYTES, MAX_CUSTOM_METADATA, MAX_CUSTOM_VALUE_BYTES, MAX_VERSIONS,
};

/// How versions are kept. Zero means that the mount decides, or that it has the default.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) max_versions: u64,
    pub(super) is_cas_required: bool,
    pub(super) delete_after_s: u64,
}

impl Settings {
    /// Takes over the arguments that are given.
    pub(super) fn update(&mut self, arguments: Arguments) -> Result<(), Failure> {
        if let Some(max_versions) = arguments.number("max_versions")? {
            if max_versions > MAX_VERSIONS {
                return Err(invalid(format!("max_versions must be at most {MAX_VERSIONS}")));
            }
            self.max_versions = max_versions;
        }
        if let Some(is_cas_required) = arguments.flag("cas_required")? {
            self.is_cas_required = is_cas_required;
        }
        if let Some(delete_after_s) = arguments.seconds("delete_version_after")? {
            self.delete_after_s = delete_after_s;
        }
        Ok(())
    }

    /// When a version is deleted that is written or undeleted now: after the shorter time of the secret and its
    /// mount.
    pub(super) fn end_ms(&self, mount: &Self, now_ms: u64) -> Option<u64> {
        let times = [self.delete_after_s, mount.delete_after_s].into_iter();
        let seconds = times.filter(|time| *time > 0).min()?;
        Some(now_ms.saturating_add(seconds.saturating_mul(1_000)))
    }

    pub(super) fn to_json(self) -> Value {
        json!({
            "cas_required": self.is_cas_required,
            "delete_version_after": go_time(self.delete_after_s),
            "max_versions": self.max_versions,
        })
    }
}

/// Reads `custom_metadata`. A value is `None` if the key shall go, which only a change of some keys may say.
pub(super) fn custom(
    arguments: Arguments,
) -> Result<Option<BTreeMap<String, Option<String>>>, Failure> {
    let wrong = |what: &str| Err(invalid(format!("custom_metadata validation failed: {what}")));
    let pairs = match arguments.value("custom_metadata") {
        None => return Ok(None),
        Some(Value::Object(pairs)) => pairs,
        Some(_) => return wrong("it must be an object with strings"),
    };
    if pairs.len() > MAX_CUSTOM_METADATA {
        return wrong(&format!("more than {MAX_CUSTOM_METADATA} keys"));
    }
    let mut custom = BTreeMap::new();
    for (key, value) in pairs {
        if key.is_empty() || key.len() > MAX_CUSTOM_KEY_BYTES {
            return wrong(&format!("a key must have 1 to {MAX_CUSTOM_KEY_BYTES} bytes"));
        }
        let value = match value {
            Value::Null => None,
            Value::String(value) if value.len() <= MAX_CUSTOM_VALUE_BYTES => Some(value.clone()),
            Value::String(_) => {
                return wrong(&format!("a value must have at most {MAX_CUSTOM_VALUE_BYTES} bytes"));
            }
            _ => return wrong("a value must be a string"),
        };
        custom.insert(key.clone(), value);
    }
    Ok(Some(custom))
}
