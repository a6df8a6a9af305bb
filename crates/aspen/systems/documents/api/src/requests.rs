//! The requests of the document service.
//!
//! A *path* is empty for the whole document, has steps between dots (`tasks.0.title`), or is a JSON Pointer
//! (`/hosts/a.example`). A request for an absent document or path fails with `NOT_FOUND`.

use aspen_api::cluster::Done;
use aspen_api::kv::Consistency;
use aspen_api::{Action, ApiError, ErrorCode, Kind, Needs, Over, Role, Scope};
use aspen_api::{family, numbers, record, request};
use bytes::Bytes;

use crate::ids::{ChangeId, DocumentId};
use crate::limits::*;

const READ: Kind = Kind::Read(Consistency::Linearizable);

numbers! {
    /// What an import does if the document does not exist.
    pub enum IfAbsent {
        /// It fails with `NOT_FOUND`.
        Fail = 0 as "fail",
        /// It creates the document, unless a removed document had its id.
        Create = 1 as "create",
        /// It also brings back a removed document with this id. A new name needs `doc-admin` for the old one.
        Restore = 2 as "restore",
    }
}

numbers! {
    /// Why the cluster does not store an editor's changes.
    pub enum RefusalCause {
        /// The token may not change or create the document.
        Forbidden = 0 as "forbidden",
        /// The document was removed or compacted.
        Removed = 1 as "removed",
        /// The document or the message exceeds a limit.
        TooLarge = 2 as "too_large",
        /// Automerge cannot apply the change, or could not load the document again.
        Invalid = 3 as "invalid",
        /// A quota or the node's memory is used up.
        Capacity = 4 as "capacity",
    }
}

record! {
    /// Changes of an editor that were not stored.
    pub struct Refusal {
        /// When they were refused, in Unix milliseconds.
        pub at_ms: u64,
        /// The kind of reason.
        pub cause: RefusalCause,
        /// The text that the editor got.
        pub reason: String [MAX_REFUSAL_BYTES],
    }

    /// A document without its content.
    pub struct Document {
        /// Its name.
        pub name: String [MAX_DOCUMENT_NAME_BYTES],
        /// Its id.
        pub id: DocumentId,
        /// Its version.
        pub heads: Vec<ChangeId> [MAX_HEADS],
        /// The number of its changes.
        pub changes: u64,
        /// Its size in the store.
        pub bytes: u64,
        /// When it was created, in Unix milliseconds.
        pub created_at_ms: u64,
        /// When its last change was stored.
        pub updated_at_ms: u64,
        /// How much it uses of the nearest limit. Deletions can take it above 100.
        pub used_percent: u64,
        /// A refusal of the last day. Only [`ShowDocument`] and [`ListDocuments`] tell it.
        pub refusal: Option<Refusal>,
    }

    /// A version that the cluster has stored.
    pub struct DocumentVersion {
        /// When it was stored, in Unix milliseconds.
        pub stored_at_ms: u64,
        /// Its heads.
        pub heads: Vec<ChangeId> [MAX_HEADS],
    }

    /// The answer to [`ListDocuments`].
    pub struct DocumentList {
        /// The documents, by name.
        pub documents: Vec<Document> [MAX_LISTED],
        /// If more may follow, the name to continue after.
        pub after: Option<String> [MAX_DOCUMENT_NAME_BYTES],
    }

    /// The answer to [`GetDocument`].
    pub struct DocumentValue {
        /// The value. Counters and dates are numbers, and bytes are Base64.
        pub json: String [MAX_READ_JSON_BYTES],
        /// The version that was read.
        pub heads: Vec<ChangeId> [MAX_HEADS],
    }

    /// One change. Its author chooses the actor, the time and the message.
    pub struct ChangeInfo {
        /// Its hash.
        pub id: ChangeId,
        /// The Automerge actor, in hexadecimal.
        pub actor: String [2 * MAX_ACTOR_BYTES],
        /// Unix milliseconds, if it has a time.
        pub time_ms: Option<u64>,
        /// The number of its operations.
        pub operations: u64,
        /// Its message, or nothing.
        pub message: String [MAX_CHANGE_MESSAGE_BYTES],
    }

    /// The answer to [`GetDocumentHistory`].
    pub struct DocumentHistory {
        /// The changes. Each stands before the changes that it builds on.
        pub changes: Vec<ChangeInfo> [MAX_LISTED],
        /// If there are older changes, the change to continue at.
        pub before: Option<ChangeId>,
    }

    /// A position in an export.
    pub struct ExportCursor {
        /// The hash of the whole file.
        pub digest: Bytes [32],
        /// The bytes before the position.
        pub offset: u64,
    }

    /// The answer to [`ExportDocument`].
    pub struct ExportPage {
        /// The next bytes of the file.
        pub bytes: Bytes [MAX_FILE_PAGE_BYTES],
        /// Where the next page begins, if there is one.
        pub next: Option<ExportCursor>,
    }

    /// The pieces that [`StageDocument`] has stored.
    pub struct Staged {
        /// The number of the upload.
        pub upload: u64,
        /// How many pieces it has.
        pub pieces: u64,
    }
}

request! {
    /// Creates a document. `CONFLICT` if the name is taken.
    pub struct CreateDocument {
        /// Its name.
        pub name: String [MAX_DOCUMENT_NAME_BYTES],
        /// Its content: a JSON object, such as `{}`.
        pub json: String [MAX_WRITTEN_JSON_BYTES],
    }
    number: family::DOCUMENT, 0;
    reply: Document;
    kind: |_| Kind::Write;
    needs: |it| Needs::role(Role::Write, Scope::Documents, &it.name);

    /// Describes a document, at once or when it changes.
    pub struct ShowDocument {
        /// Its name.
        pub name: String [MAX_DOCUMENT_NAME_BYTES],
        /// The answer waits while the document has these heads.
        pub known_heads: Vec<ChangeId> [MAX_HEADS],
        /// How long it waits, up to a minute.
        pub wait_ms: u64,
    }
    number: family::DOCUMENT, 1;
    reply: Document;
    kind: |_| READ;
    needs: |it| Needs::role(Role::Read, Scope::Documents, &it.name);
    waits: |it| it.wait_ms;

    /// Reads a value as JSON.
    pub struct GetDocument {
        /// The document.
        pub name: String [MAX_DOCUMENT_NAME_BYTES],
        /// The path of the value.
        pub path: String [MAX_PATH_BYTES],
        /// The version; empty for the newest.
        pub at: Vec<ChangeId> [MAX_HEADS],
    }
    number: family::DOCUMENT, 2;
    reply: DocumentValue;
    kind: |_| READ;
    needs: |it| Needs::role(Role::Read, Scope::Documents, &it.name);

    /// Sets or removes a value, in one change.
    pub struct EditDocument {
        /// The document.
        pub name: String [MAX_DOCUMENT_NAME_BYTES],
        /// The path of the value. Missing parents are created. The step `-` appends to a list.
        pub path: String [MAX_PATH_BYTES],
        /// The new value. `None` removes the value.
        pub json: Option<String> [MAX_WRITTEN_JSON_BYTES],
        /// A message for the history, or nothing.
        pub message: String [MAX_CHANGE_MESSAGE_BYTES],
    }
    number: family::DOCUMENT, 3;
    reply: Document;
    kind: |_| Kind::Write;
    needs: |it| Needs::role(Role::Write, Scope::Documents, &it.name);

    /// Lists the documents that the caller may read.
    pub struct ListDocuments {
        /// The start of their names.
        pub prefix: String [MAX_DOCUMENT_NAME_BYTES],
        /// The name to continue after.
        pub after: Option<String> [MAX_DOCUMENT_NAME_BYTES],
    }
    number: family::DOCUMENT, 4;
    reply: DocumentList;
    kind: |_| READ;
    needs: |_| Needs::right(Action::Read, Over::AnyName(Scope::Documents));
    next: |it, page| page.after.clone().map(|after| Self { after: Some(after), ..it.clone() });

    /// Lists the changes of a document, the newest first.
    pub struct GetDocumentHistory {
        /// The document.
        pub name: String [MAX_DOCUMENT_NAME_BYTES],
        /// The last change of the previous page.
        pub before: Option<ChangeId>,
    }
    number: family::DOCUMENT, 5;
    reply: DocumentHistory;
    kind: |_| READ;
    needs: |it| Needs::role(Role::Read, Scope::Documents, &it.name);
    next: |it, page| page.before.map(|before| Self { before: Some(before), ..it.clone() });

    /// Removes a document with its history.
    pub struct RemoveDocument {
        /// Its name.
        pub name: String [MAX_DOCUMENT_NAME_BYTES],
    }
    number: family::DOCUMENT, 6;
    reply: Document;
    kind: |_| Kind::Write;
    needs: |it| Needs::role(Role::Admin, Scope::Documents, &it.name);
    audit: |it| format!("remove the document {}", it.name);

    /// Reads a document as Automerge saves it. `CONFLICT` if the export must start again.
    pub struct ExportDocument {
        /// Its name.
        pub name: String [MAX_DOCUMENT_NAME_BYTES],
        /// The position to continue at.
        pub from: Option<ExportCursor>,
    }
    number: family::DOCUMENT, 7;
    reply: ExportPage;
    kind: |_| READ;
    needs: |it| Needs::role(Role::Read, Scope::Documents, &it.name);
    next: |it, page| page.next.clone().map(|next| Self { from: Some(next), ..it.clone() });

    /// Merges a saved document, or changes, into a document. It is harmless to repeat.
    pub struct ImportDocument {
        /// The document.
        pub name: String [MAX_DOCUMENT_NAME_BYTES],
        /// The id that it must have or get. `CONFLICT` if it has another id, or the id has another name.
        pub id: Option<DocumentId>,
        /// What happens without the document.
        pub if_absent: IfAbsent,
        /// The bytes before `bytes`: see [`ImportDocument::split`].
        pub staged: Option<Staged>,
        /// Automerge's bytes.
        pub bytes: Bytes [MAX_FILE_PAGE_BYTES],
    }
    number: family::DOCUMENT, 8;
    reply: Document;
    kind: |_| Kind::Write;
    needs: |it| Needs::role(Role::Write, Scope::Documents, &it.name);

    /// Stores a piece of a large import for ten minutes.
    pub struct StageDocument {
        /// The document.
        pub name: String [MAX_DOCUMENT_NAME_BYTES],
        /// A random number for all pieces of the import.
        pub upload: u64,
        /// The position of the piece, from 0.
        pub index: u64,
        /// The piece.
        pub bytes: Bytes [MAX_PIECE_BYTES],
    }
    number: family::DOCUMENT, 9;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |it| Needs::role(Role::Write, Scope::Documents, &it.name);

    /// Finds the last recorded version at a time. The cluster's clock counts, not the times in changes. A time
    /// in the future is `INVALID_REQUEST`.
    pub struct FindDocumentVersion {
        /// The document.
        pub name: String [MAX_DOCUMENT_NAME_BYTES],
        /// The time, in Unix milliseconds.
        pub at_ms: u64,
    }
    number: family::DOCUMENT, 10;
    reply: DocumentVersion;
    kind: |_| READ;
    needs: |it| Needs::role(Role::Read, Scope::Documents, &it.name);

    /// Adds a change that brings back the content of an earlier version, with its types.
    pub struct RestoreDocument {
        /// The document.
        pub name: String [MAX_DOCUMENT_NAME_BYTES],
        /// The version.
        pub at: Vec<ChangeId> [MAX_HEADS],
    }
    number: family::DOCUMENT, 11;
    reply: Document;
    kind: |_| Kind::Write;
    needs: |it| Needs::role(Role::Write, Scope::Documents, &it.name);

    /// Drops the history of a document. It keeps its name and its content, and gets a new id.
    pub struct CompactDocument {
        /// The document.
        pub name: String [MAX_DOCUMENT_NAME_BYTES],
        /// The version to keep; empty for the newest.
        pub at: Vec<ChangeId> [MAX_HEADS],
    }
    number: family::DOCUMENT, 12;
    reply: Document;
    kind: |_| Kind::Write;
    needs: |it| Needs::role(Role::Admin, Scope::Documents, &it.name);
    audit: |it| format!("drop the history of the document {}", it.name);

    /// Describes the document with an id. `NOT_FOUND` also if the caller may not read it.
    pub struct FindDocument {
        /// Its id.
        pub id: DocumentId,
    }
    number: family::DOCUMENT, 13;
    reply: Document;
    kind: |_| READ;
    needs: |_| Needs::right(Action::Read, Over::AnyName(Scope::Documents));
}

impl ImportDocument {
    /// Moves the bytes that exceed one message into pieces. Send these first. `upload` is a random number.
    pub fn split(&mut self, upload: u64) -> Result<Vec<StageDocument>, ApiError> {
        if self.bytes.len() > MAX_IMPORT_BYTES {
            let text = format!("a document has at most {} MiB", MAX_DOCUMENT_BYTES >> 20);
            return Err(ApiError::new(ErrorCode::TooLarge, text));
        }
        let mut pieces = Vec::new();
        while self.bytes.len() > MAX_FILE_PAGE_BYTES {
            let index = pieces.len() as u64;
            let bytes = self.bytes.split_to(MAX_PIECE_BYTES);
            pieces.push(StageDocument { name: self.name.clone(), upload, index, bytes });
            self.staged = Some(Staged { upload, pieces: index + 1 });
        }
        Ok(pieces)
    }
}
