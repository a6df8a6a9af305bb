//! A job that counts the words of a text:
//!
//! ```text
//! aspen job run --file $(examples/guests/build word-count) --data '{"text": "to be or not"}'
//! ```

use aspen_wasm_guest_sdk::{HostError, Value, host, json, register_job};

fn count(data: Value) -> Result<Value, HostError> {
    let text =
        data["text"].as_str().ok_or_else(|| HostError::new("INVALID", "the data has no text"))?;
    host::log_info_msg(&format!("counting {} bytes", text.len()));
    Ok(json!({ "words": text.split_whitespace().count() }))
}

register_job!(count);
