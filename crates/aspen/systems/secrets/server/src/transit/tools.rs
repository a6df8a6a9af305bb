//! Hashes and random bytes, which need no key.

use data_encoding::{BASE64, HEXLOWER};
use serde_json::json;

use super::digest::Hash;
use crate::arguments::Arguments;
use crate::failure::invalid;
use crate::key_bytes::KeyBytes;
use crate::limits::MAX_RANDOM_BYTES;
use crate::{Failure, Reply};

/// Writes bytes as the argument `format` says.
fn formatted(bytes: &[u8], arguments: Arguments, default: &str) -> Result<String, Failure> {
    match arguments.text("format")?.filter(|format| !format.is_empty()).unwrap_or(default) {
        "hex" => Ok(HEXLOWER.encode(bytes)),
        "base64" => Ok(BASE64.encode(bytes)),
        _ => Err(invalid("unsupported encoding format; must be \"hex\" or \"base64\"")),
    }
}

/// Hashes the input, with the function that the path may name.
pub(super) fn hash(path: &str, arguments: Arguments) -> Result<Reply, Failure> {
    let named = Some(path).filter(|path| !path.is_empty());
    let hash = Hash::wanted(named, arguments)?;
    let input = arguments.bytes("input")?.ok_or_else(|| invalid("missing input"))?;
    let sum = formatted(hash.of(&input).as_ref(), arguments, "hex")?;
    Ok(Reply::Data(json!({ "sum": sum })))
}

/// Random bytes. The path may name a source, of which there is one, and the number of bytes.
pub(super) fn random(path: &str, arguments: Arguments) -> Result<Reply, Failure> {
    let (source, count) = path.split_once('/').unwrap_or(("", path));
    let (source, count) = match count {
        "platform" | "seal" | "all" => (count, ""),
        _ => (source, count),
    };
    arguments.only("source", &["platform", "all"])?;
    if !["", "platform", "all"].contains(&source) {
        return Err(invalid(format!("unsupported entropy source {source:?}")));
    }
    let count = match count {
        "" => arguments.number("bytes")?.unwrap_or(32),
        count => count.parse().map_err(|_| invalid("error parsing url-set byte count"))?,
    };
    if count == 0 || count > MAX_RANDOM_BYTES {
        return Err(invalid(format!("\"bytes\" must be from 1 to {MAX_RANDOM_BYTES}")));
    }
    let bytes = KeyBytes::random(usize::try_from(count).unwrap_or_default())?;
    let text = formatted(bytes.expose(), arguments, "base64")?;
    Ok(Reply::Data(json!({ "random_bytes": text })))
}
