//! Limits of requests about documents.

/// Maximum size of a document's name in bytes.
pub const MAX_DOCUMENT_NAME_BYTES: usize = 256;
/// Maximum size in bytes of a document with its history, as Automerge saves it.
pub const MAX_DOCUMENT_BYTES: usize = 16 << 20;
/// Maximum size of one import in bytes. Single changes need more space than the saved document.
pub const MAX_IMPORT_BYTES: usize = 20 << 20;
/// Maximum size in bytes of an import or an export in one message.
pub const MAX_FILE_PAGE_BYTES: usize = 8 << 20;
/// Maximum size in bytes of a staged piece of an import. Each piece is a row.
pub const MAX_PIECE_BYTES: usize = 1 << 20;
/// Maximum number of staged pieces per import.
pub const MAX_PIECES: usize = (MAX_IMPORT_BYTES - MAX_FILE_PAGE_BYTES) / MAX_PIECE_BYTES;
/// Maximum size in bytes of the JSON that one request writes. Each character of a text becomes an operation.
pub const MAX_WRITTEN_JSON_BYTES: usize = 1 << 20;
/// Maximum size in bytes of the JSON that one request reads.
pub const MAX_READ_JSON_BYTES: usize = 15 << 20;
/// Maximum size in bytes of a path in a document.
pub const MAX_PATH_BYTES: usize = 1 << 10;
/// Maximum size of a change's message in bytes. The history cuts longer messages of editors.
pub const MAX_CHANGE_MESSAGE_BYTES: usize = 1 << 10;
/// Maximum size of an Automerge actor id in bytes. The libraries use 16.
pub const MAX_ACTOR_BYTES: usize = 64;
/// Maximum number of concurrent changes that no later change has seen. Each costs 32 bytes in each write of the
/// document's row.
pub const MAX_HEADS: usize = 1_024;
/// Maximum size in bytes of the reason for a refusal. Longer reasons are cut.
pub const MAX_REFUSAL_BYTES: usize = 512;
/// Maximum number of documents or changes in one page of a list.
pub const MAX_LISTED: usize = 200;
