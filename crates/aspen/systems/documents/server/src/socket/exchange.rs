//! The state of Automerge's sync protocol for one client and one document, without I/O.
//!
//! Invariant: it never changes the document.

use std::collections::HashSet;

use aspen_api::ApiError;
use aspen_documents::limits::MAX_FILE_PAGE_BYTES;
use automerge::Automerge;
use automerge::sync::{self, SyncDoc};
use bytes::Bytes;

use super::messages::SyncMessage;
use crate::library::has_change;
use crate::limits::SESSION_MEMORY;
use crate::measure::{Chunk, malformed};

/// The memory of a hash in a set.
const HASH_MEMORY: usize = 64;

#[derive(Default)]
pub(super) struct Exchange {
    pub(super) state: sync::State,
    /// The client's newest message, until it is answered. It says all that older messages have said.
    unanswered: Option<sync::Message>,
    message_bytes: usize,
    /// The client's changes that are not stored yet. It never sends them again on this connection, and a false
    /// positive of a Bloom filter makes it send changes before their dependencies.
    pub(super) waiting: Vec<Chunk>,
    has_received_changes: bool,
    /// Whether a reset has dropped changes. Only a new connection makes each client send them again.
    pub(super) has_lost_changes: bool,
    /// Whether the client's last message told of changes that it may not store.
    pub(super) has_refused_changes: bool,
}

pub(super) enum Step {
    /// The first chunks of `waiting`, so many, are ready for the leader.
    Store(usize, Bytes),
    Send(Bytes),
    Rest,
}

impl Exchange {
    /// Forgets a document that is gone.
    pub(super) fn reset(&mut self) {
        let old = core::mem::take(self);
        self.state.read_only = old.state.read_only;
        self.has_lost_changes = old.has_lost_changes || old.has_received_changes;
    }

    pub(super) fn receive(&mut self, message: SyncMessage) {
        if message.rest.flags.is_some_and(|flags| flags.contains(sync::MessageFlags::SYNC_RESET)) {
            self.state.sent_hashes.clear();
        }
        // Changes get an answer, even if the client can guess its heads.
        self.state.have_responded &= message.chunks.is_empty() || self.state.read_only;
        (self.unanswered, self.message_bytes) = (Some(message.rest), message.rest_bytes);
        self.has_received_changes |= !message.chunks.is_empty();
        self.waiting.extend(message.chunks);
    }

    pub(super) fn memory(&self) -> u64 {
        let chunk = |it: &Chunk| size_of::<Chunk>() + it.bytes.len() + 32 * it.dependencies.len();
        let waiting: usize = self.waiting.iter().map(chunk).sum();
        SESSION_MEMORY
            + 2 * (waiting + self.message_bytes) as u64
            + (HASH_MEMORY * self.state.sent_hashes.len()) as u64
    }

    /// Moves the chunks for the next import to the front, and returns their number.
    ///
    /// Changes wait until all have arrived, because an edit of an old version can refer to a newer mark without
    /// naming it as a dependency.
    fn sort_waiting(&mut self, doc: &Automerge) -> usize {
        let mut held = HashSet::new();
        let is_read_only = self.state.read_only;
        self.waiting.retain(|chunk| {
            !is_read_only && chunk.hash.is_none_or(|it| !has_change(doc, &it) && held.insert(it))
        });
        self.waiting.sort_by_key(|chunk| chunk.start);
        let newest = self.unanswered.as_ref().map(|message| &message.heads);
        let heads = newest.or(self.state.their_heads.as_ref()).into_iter().flatten();
        let mut needed = heads.chain(self.waiting.iter().flat_map(|chunk| &chunk.dependencies));
        let is_complete = needed.all(|hash| held.contains(hash) || has_change(doc, hash));
        let mut bytes = 0;
        let is_ready = |chunk: &&Chunk| {
            let is_first = bytes == 0;
            bytes += chunk.bytes.len();
            // A saved document needs nothing else.
            (is_complete || chunk.hash.is_none()) && (is_first || bytes <= MAX_FILE_PAGE_BYTES)
        };
        self.waiting.iter().take_while(is_ready).count()
    }

    pub(super) fn step(&mut self, doc: &mut Automerge) -> Result<Step, ApiError> {
        if let ready @ 1.. = self.sort_waiting(doc) {
            let chunks: Vec<_> = self.waiting[..ready].iter().map(|it| &it.bytes[..]).collect();
            return Ok(Step::Store(ready, chunks.concat().into()));
        }
        if let Some(message) = self.unanswered.take() {
            self.has_refused_changes =
                self.state.read_only && !message.heads.iter().all(|hash| has_change(doc, hash));
            doc.receive_sync_message(&mut self.state, message).map_err(malformed)?;
        }
        let Some(mut message) = doc.generate_sync_message(&mut self.state) else {
            return Ok(Step::Rest);
        };
        let held: HashSet<_> = self.waiting.iter().filter_map(|chunk| chunk.hash).collect();
        message.need.extend(self.waiting.iter().flat_map(|chunk| &chunk.dependencies));
        message.need.retain(|hash| !held.contains(hash) && !has_change(doc, hash));
        message.need.sort_unstable();
        message.need.dedup();
        Ok(Step::Send(message.encode().into()))
    }
}
