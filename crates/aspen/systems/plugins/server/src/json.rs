//! JSON from plugins. Its values can need a hundred times the memory of their text, so they are counted first.

use serde::de::DeserializeOwned;

use crate::limits::MAX_PLUGIN_JSON_VALUES;

/// Reads JSON that a plugin has written.
pub(crate) fn read<T: DeserializeOwned>(json: &[u8]) -> Result<T, String> {
    if values(json) > MAX_PLUGIN_JSON_VALUES {
        return Err(format!("the JSON has more than {MAX_PLUGIN_JSON_VALUES} values"));
    }
    serde_json::from_slice(json).map_err(|error| error.to_string())
}

/// About how many values a JSON text has: each begins the text, a list or an object, or follows a comma.
fn values(json: &[u8]) -> usize {
    let mut count = 1;
    let mut is_text = false;
    let mut is_escaped = false;
    for byte in json {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = is_text,
            b'"' => is_text = !is_text,
            b',' | b'[' | b'{' if !is_text => count += 1,
            _ => {}
        }
    }
    count
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use serde_json::Value;

    use super::*;

    #[test]
    fn values_are_counted_and_text_is_not() {
        assert_eq!(values(br#"{"a": [1, 2], "b": ",[{\",,"}"#), 5);
        let list = |count| format!("[{}0]", "0,".repeat(count));
        assert!(read::<Value>(list(100).as_bytes()).is_ok());
        assert!(read::<Value>(list(MAX_PLUGIN_JSON_VALUES).as_bytes()).is_err());
        let text = format!("{:?}", ",".repeat(MAX_PLUGIN_JSON_VALUES));
        assert!(read::<Value>(text.as_bytes()).is_ok());
    }
}
