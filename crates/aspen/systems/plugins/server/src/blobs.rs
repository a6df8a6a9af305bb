//! Accesses blobs by the text form of their hashes, which plugins and manifests use.

use std::io::Cursor;

use bytes::Bytes;
use net_blobs::{BlobError, BlobHash, Blobs, KeepOptions};
use net_types::limits::MAX_WASM_MODULE_BYTES;

fn hash(text: &str) -> Result<BlobHash, String> {
    text.parse().map_err(|error| format!("{error}"))
}

/// Whether a node stores a blob.
pub(crate) async fn has(blobs: &Blobs, text: &str) -> Result<bool, String> {
    let info = blobs.info(hash(text)?).await.map_err(|error| error.to_string())?;
    Ok(info.is_some())
}

/// Reads a blob that is not larger than a module may be; `None` if no node has it.
pub(crate) async fn read(blobs: &Blobs, text: &str) -> Result<Option<Bytes>, String> {
    let hash = hash(text)?;
    let info = blobs.info(hash).await.map_err(|error| error.to_string())?;
    let Some(info) = info else { return Ok(None) };
    if info.bytes > MAX_WASM_MODULE_BYTES as u64 {
        return Err(format!("the blob is too large: {} bytes", info.bytes));
    }
    let mut data = Vec::with_capacity(info.bytes as usize);
    blobs.get(hash, &mut data).await.map_err(|error| error.to_string())?;
    Ok(Some(data.into()))
}

/// Stores a blob under a name, and returns its hash.
pub(crate) async fn store(blobs: &Blobs, name: &str, data: Bytes) -> Result<String, BlobError> {
    Ok(blobs.put(Cursor::new(data), &KeepOptions::named(name)).await?.hash.to_string())
}
