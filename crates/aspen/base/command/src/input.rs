//! Values and documents that a command is given in files or on standard input.

use std::io::{BufRead, BufReader, Cursor, Read};
use std::path::Path;

use aspen_api::ApiError;
use aspen_api::codec::within;
use aspen_api::limits::MAX_VALUE_BYTES;
use aspen_blobs::large;
use bytes::Bytes;
use net_types::limits::MAX_COMMAND_BYTES;

use crate::Failure;

/// Maximum size of a JSON document: a whole command, twice over for escapes and base64.
const MAX_DOCUMENT_BYTES: usize = 2 * MAX_COMMAND_BYTES;

/// Bytes of input that is too large, up to which it is read to say how large it is.
const MOST_COUNTED: u64 = 1 << 30;

/// The value that was typed, or else that of the file that was named, or else none.
pub fn value(typed: Option<String>, file: Option<&Path>) -> Result<Option<Bytes>, Failure> {
    match (typed, file) {
        (Some(typed), _) => Ok(Some(typed.into())),
        (None, Some(file)) => Ok(Some(read(file, MAX_VALUE_BYTES, "value")?.into())),
        (None, None) => Ok(None),
    }
}

/// A value for a key.
pub enum Value {
    /// A value that the store keeps itself.
    Small(Bytes),
    /// A value that must be stored as a blob.
    Large(Box<dyn Read + Send>),
}

/// The value that was typed, or that of the file that was named, of any size.
pub fn any_value(typed: Option<String>, file: Option<&Path>) -> Result<Value, Failure> {
    let mut rest: Box<dyn Read + Send> = match file {
        Some(file) => Box::new(open(file)?),
        None => Box::new(std::io::empty()),
    };
    let mut value = typed.unwrap_or_default().into_bytes();
    let read = rest.by_ref().take(MAX_VALUE_BYTES as u64 + 1).read_to_end(&mut value);
    read.map_err(|error| Failure::usage(format!("cannot read the value: {error}")))?;
    Ok(if large::is_large(&value) {
        Value::Large(Box::new(Cursor::new(value).chain(rest)))
    } else {
        Value::Small(value.into())
    })
}

/// A document as text.
pub fn document(file: &Path) -> Result<String, Failure> {
    let bytes = read(file, MAX_DOCUMENT_BYTES, "document")?;
    String::from_utf8(bytes)
        .map_err(|_| Failure::usage(format!("{} is not UTF-8 text", named(file))))
}

/// A file of any size, or standard input for "-", to be read piece by piece.
pub fn open(path: &Path) -> Result<Box<dyn BufRead + Send>, Failure> {
    if path == Path::new("-") {
        return Ok(Box::new(BufReader::new(std::io::stdin())));
    }
    match std::fs::File::open(path) {
        Ok(file) => Ok(Box::new(BufReader::new(file))),
        Err(error) => Err(Failure::usage(format!("cannot read {}: {error}", named(path)))),
    }
}

/// The bytes of a file, or of standard input for "-". Of an input that is too large, only bytes up to the limit
/// are kept.
pub fn read(path: &Path, limit: usize, what: &'static str) -> Result<Vec<u8>, Failure> {
    let fail = |error: std::io::Error| {
        Failure::usage(format!("cannot read the {what} from {}: {error}", named(path)))
    };
    let mut reader = open(path)?.take(MOST_COUNTED);
    let mut bytes = Vec::new();
    reader.by_ref().take(limit as u64 + 1).read_to_end(&mut bytes).map_err(fail)?;
    let more = std::io::copy(&mut reader, &mut std::io::sink()).map_err(fail)?;
    // In the words in which the client refuses it.
    within(what, bytes.len() + more as usize, limit).map_err(ApiError::from)?;
    Ok(bytes)
}

/// A file as a message calls it.
pub fn named(path: &Path) -> String {
    if path == Path::new("-") { "standard input".to_owned() } else { path.display().to_string() }
}
