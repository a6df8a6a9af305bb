//! Limits of requests about documents.

/// Bytes of a document's name.
pub const MAX_DOCUMENT_NAME_BYTES: usize = 256;
/// Bytes of a document with its history, as Automerge saves it.
pub const MAX_DOCUMENT_BYTES: usize = 16 << 20;
/// Bytes of one import. Single changes need more space than the saved document.
pub const MAX_IMPORT_BYTES: usize = 20 << 20;
/// Bytes of an import or an export in one message.
pub const MAX_FILE_PAGE_BYTES: usize = 8 << 20;
/// Bytes of a staged piece of an import. Each piece is a row.
pub const MAX_PIECE_BYTES: usize = 1 << 20;
/// Staged pieces of one import.
pub const MAX_PIECES: usize = (MAX_IMPORT_BYTES - MAX_FILE_PAGE_BYTES) / MAX_PIECE_BYTES;
/// Bytes of the JSON that one request writes. Each character of a text becomes an operation.
pub const MAX_WRITTEN_JSON_BYTES: usize = 1 << 20;
/// Bytes of the JSON that one request reads.
pub const MAX_READ_JSON_BYTES: usize = 15 << 20;
/// Bytes of a path in a document.
pub const MAX_PATH_BYTES: usize = 1 << 10;
/// Bytes of a change's message. The history cuts longer messages of editors.
pub const MAX_CHANGE_MESSAGE_BYTES: usize = 1 << 10;
/// Bytes of an Automerge actor id. The libraries use 16.
pub const MAX_ACTOR_BYTES: usize = 64;
/// Concurrent changes that no later change has seen. Each costs 32 bytes in each write of the document's row.
pub const MAX_HEADS: usize = 1_024;
/// Documents or changes in one page of a list.
pub const MAX_LISTED: usize = 200;
