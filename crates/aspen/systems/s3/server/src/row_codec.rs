//! The encoding of rows that hold an object: JSON, and for inline contents a byte 0 and the contents.
//!
//! JSON never contains a byte 0. Contents inside the JSON would take a third more space, and lists would parse
//! them.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::rows::{ObjectRow, VersionRow};

/// A row with at most one object.
pub(crate) trait HasObject: Serialize + DeserializeOwned {
    fn object(&self) -> Option<&ObjectRow>;

    fn object_mut(&mut self) -> Option<&mut ObjectRow>;
}

impl HasObject for ObjectRow {
    fn object(&self) -> Option<&ObjectRow> {
        Some(self)
    }

    fn object_mut(&mut self) -> Option<&mut ObjectRow> {
        Some(self)
    }
}

impl HasObject for VersionRow {
    fn object(&self) -> Option<&ObjectRow> {
        self.object.as_ref()
    }

    fn object_mut(&mut self) -> Option<&mut ObjectRow> {
        self.object.as_mut()
    }
}

pub(crate) fn encode<R: HasObject>(row: &R) -> Result<Bytes, String> {
    let mut out = serde_json::to_vec(row).map_err(|error| error.to_string())?;
    if let Some(contents) = row.object().and_then(|object| object.inline.as_ref()) {
        out.push(0);
        out.extend_from_slice(contents);
    }
    Ok(out.into())
}

pub(crate) fn decode<R: HasObject>(mut bytes: Bytes) -> Result<R, String> {
    let end = bytes.iter().position(|byte| *byte == 0);
    let contents = end.map(|end| bytes.split_off(end).slice(1..));
    let mut row: R = serde_json::from_slice(&bytes).map_err(|error| error.to_string())?;
    if let Some(contents) = contents {
        let object = row.object_mut().filter(|object| object.data.bytes == contents.len() as u64);
        object.ok_or("the inline contents do not have the object's size")?.inline = Some(contents);
    }
    Ok(row)
}
