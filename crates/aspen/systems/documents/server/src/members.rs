//! The requests that members send to the leader.

use aspen_api::cluster::Done;
use aspen_api::kv::Consistency;
use aspen_api::{Kind, Needs, family, record, request};
use aspen_documents::limits::MAX_DOCUMENT_NAME_BYTES;
use aspen_documents::{Document, DocumentId, ImportDocument};
use bytes::Bytes;

use crate::limits::{MAX_EPHEMERAL_BYTES, MAX_PEER_ID_BYTES, MAX_RELAYED_EPHEMERAL};
use crate::presence::WAIT;

record! {
    /// A message to the other editors of a document.
    pub struct Ephemeral {
        /// The member that has received it.
        pub member: u64,
        /// The team of its sender.
        pub team: Option<String> [aspen_api::limits::MAX_TOKEN_BYTES],
        /// The document's name.
        pub name: String [MAX_DOCUMENT_NAME_BYTES],
        /// The document's id.
        pub id: DocumentId,
        /// The sender's peer id.
        pub sender: String [MAX_PEER_ID_BYTES],
        /// The sender's session.
        pub session: String [MAX_PEER_ID_BYTES],
        /// The number of the message in the session.
        pub count: u64,
        /// The content.
        pub data: Bytes [MAX_EPHEMERAL_BYTES],
    }

    /// The answer to [`ReadEphemeral`].
    pub struct Relayed {
        /// The messages, in their order.
        pub messages: Vec<Ephemeral> [MAX_RELAYED_EPHEMERAL],
        /// The number of the next message.
        pub next: u64,
    }
}

request! {
    /// Hands a member's ephemeral messages to the leader.
    pub struct RelayEphemeral {
        /// The messages.
        pub messages: Vec<Ephemeral> [MAX_RELAYED_EPHEMERAL],
    }
    number: family::DOCUMENT, 32;
    reply: Done;
    kind: |_| Kind::Read(Consistency::Lease);
    needs: |_| Needs::Admin("relay messages of editors");

    /// Waits for ephemeral messages.
    pub struct ReadEphemeral {
        /// The number of the first message. For an unknown number, the answer only tells the next one.
        pub from: u64,
    }
    number: family::DOCUMENT, 33;
    reply: Relayed;
    kind: |_| Kind::Read(Consistency::Lease);
    needs: |_| Needs::Admin("read messages of editors");
    waits: |_| WAIT.as_millis() as u64;

    /// An import whose rights the member has checked.
    pub struct ForwardImport {
        /// The team whose quotas it uses.
        pub team: Option<String> [aspen_api::limits::MAX_TOKEN_BYTES],
        /// The import.
        pub import: ImportDocument,
    }
    number: family::DOCUMENT, 34;
    reply: Document;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("forward changes of editors");
}
