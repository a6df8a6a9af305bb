//! The collection of memories: tagged texts that agents and people store and search.

use std::collections::BTreeMap;
use std::sync::Arc;

use net_wire::record;
use serde::{Deserialize, Serialize};

use crate::collection::{Collection, Write};
use crate::model::split_map;
use crate::query::{arrange, contains};
use crate::{Change, Changes, DbError, FoldError, Model, Order, Texts};

/// Maximum size of a content in bytes.
const MAX_CONTENT_BYTES: usize = 64 << 10;
/// Maximum size of a source in bytes.
const MAX_SOURCE_BYTES: usize = 256;

const STORED: u8 = 0x20;
const RETAGGED: u8 = 0x21;
const PINNED: u8 = 0x22;
const UNPINNED: u8 = 0x23;
const DELETED: u8 = 0x24;

record! {
    /// A new memory.
    pub struct NewMemory {
        /// The text.
        pub content: String [MAX_CONTENT_BYTES],
        /// Its tags.
        pub tags: Texts,
        /// Where it comes from.
        pub source: String [MAX_SOURCE_BYTES],
    }

    /// Other tags.
    pub struct Retagged {
        /// The memory.
        pub id: u64,
        /// Its tags.
        pub tags: Texts,
    }

    /// A memory that is pinned, unpinned or deleted.
    pub struct Picked {
        /// The memory.
        pub id: u64,
    }
}

/// A memory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Memory {
    /// Its number, from 1; never given to another memory.
    pub id: u64,
    /// The text.
    pub content: String,
    /// Its tags.
    pub tags: Vec<String>,
    /// Where it comes from; may be empty.
    pub source: String,
    /// Whether it is pinned.
    pub pinned: bool,
    /// When it was stored, Unix milliseconds.
    pub created_ms: u64,
    /// When it changed last.
    pub updated_ms: u64,
    /// Sequence number of the event that stored it.
    pub seq: u64,
}

/// Which memories to find.
#[derive(Clone, Debug, Default)]
pub struct MemoryQuery {
    /// Only those with this text, in any case of its letters.
    pub text: Option<String>,
    /// Only those with all of these tags.
    pub all_tags: Vec<String>,
    /// Only those with one of these tags; none of them for all memories.
    pub any_tag: Vec<String>,
    /// Only those that are pinned, or are not.
    pub pinned: Option<bool>,
    /// The order.
    pub order: Order,
    /// Memories to leave out at the beginning.
    pub offset: usize,
    /// The most memories to return.
    pub limit: Option<usize>,
}

impl MemoryQuery {
    fn is_met_by(&self, memory: &Memory) -> bool {
        let has = |tag: &String| memory.tags.contains(tag);
        self.pinned.is_none_or(|pinned| memory.pinned == pinned)
            && self.all_tags.iter().all(has)
            && (self.any_tag.is_empty() || self.any_tag.iter().any(has))
            && self.text.as_ref().is_none_or(|part| contains(&memory.content, part))
    }
}

/// All memories.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct MemoryState {
    last_id: u64,
    memories: BTreeMap<u64, Arc<Memory>>,
}

impl MemoryState {
    fn change(&mut self, id: u64, time: u64, change: impl FnOnce(&mut Memory)) {
        // One that was deleted meanwhile stays so.
        if let Some(memory) = self.memories.get_mut(&id) {
            let memory = Arc::make_mut(memory);
            change(memory);
            memory.updated_ms = time;
        }
    }
}

impl Model for MemoryState {
    const NAME: &str = "memories";

    fn apply(&mut self, change: &Change) -> Result<(), FoldError> {
        let time = change.time.0;
        match change.dispatch {
            STORED => {
                let NewMemory { content, tags: Texts(tags), source } = change.body()?;
                self.last_id += 1;
                let memory = Memory {
                    id: self.last_id,
                    content,
                    tags,
                    source,
                    pinned: false,
                    created_ms: time,
                    updated_ms: time,
                    seq: change.seq,
                };
                self.memories.insert(self.last_id, Arc::new(memory));
            }
            RETAGGED => {
                let Retagged { id, tags: Texts(tags) } = change.body()?;
                self.change(id, time, |memory| memory.tags = tags);
            }
            PINNED | UNPINNED => {
                let Picked { id } = change.body()?;
                self.change(id, time, |memory| memory.pinned = change.dispatch == PINNED);
            }
            DELETED => {
                self.memories.remove(&change.body::<Picked>()?.id);
            }
            _ => return Err(change.unknown()),
        }
        Ok(())
    }

    fn split(&mut self, bytes: usize) -> Option<Self> {
        let bytes_of = |memory: &Memory| {
            let tags: usize = memory.tags.iter().map(|tag| tag.len() + 3).sum();
            (memory.content.len() + memory.source.len() + tags) * 2 + 200
        };
        let memories = split_map(&mut self.memories, bytes, |_, memory| bytes_of(memory))?;
        Some(Self { last_id: self.last_id, memories })
    }

    fn merge(&mut self, rows: Self) {
        self.last_id = self.last_id.max(rows.last_id);
        self.memories.extend(rows.memories);
    }
}

/// The memories of the mesh.
pub struct Memories(pub(crate) Collection<MemoryState>);

impl Memories {
    async fn change(&self, dispatch: u8, id: u64) -> Result<Write, DbError> {
        self.exists_or_fail(id).await?;
        Ok(Write::new(id, self.0.write(dispatch, &Picked { id }).await?))
    }

    async fn exists_or_fail(&self, id: u64) -> Result<(), DbError> {
        let key = ("memory", &id.to_string()[..]);
        self.0.find(key, |state| state.memories.get(&id).map(drop)).await
    }

    /// Stores a memory; [`Write::id`] is its number, or 0 if another node has deleted it already.
    #[net_task::boxed]
    pub async fn create(
        &self,
        content: &str,
        tags: &[String],
        source: &str,
    ) -> Result<Write, DbError> {
        let content = content.to_owned();
        let tags = Texts(tags.to_vec());
        let new = NewMemory { content, tags, source: source.to_owned() };
        let token = self.0.write(STORED, &new).await?;
        let is_new = |memory: &&Arc<Memory>| memory.seq == token.seq();
        let id =
            self.0.read(|state| state.memories.values().rev().find(is_new).map(|found| found.id));
        Ok(Write::new(id.unwrap_or_default(), token))
    }

    /// Replaces the tags.
    #[net_task::boxed]
    pub async fn retag(&self, id: u64, tags: &[String]) -> Result<Write, DbError> {
        self.exists_or_fail(id).await?;
        let retagged = Retagged { id, tags: Texts(tags.to_vec()) };
        Ok(Write::new(id, self.0.write(RETAGGED, &retagged).await?))
    }

    /// Pins a memory.
    #[net_task::boxed]
    pub async fn pin(&self, id: u64) -> Result<Write, DbError> {
        self.change(PINNED, id).await
    }

    /// Pins a memory no more.
    #[net_task::boxed]
    pub async fn unpin(&self, id: u64) -> Result<Write, DbError> {
        self.change(UNPINNED, id).await
    }

    /// Deletes a memory.
    #[net_task::boxed]
    pub async fn delete(&self, id: u64) -> Result<Write, DbError> {
        self.change(DELETED, id).await
    }

    /// A memory by its number.
    pub fn find_unique(&self, id: u64) -> Option<Arc<Memory>> {
        self.0.read(|state| state.memories.get(&id).cloned())
    }

    /// The memories of a query.
    pub fn find_many(&self, query: &MemoryQuery) -> Vec<Arc<Memory>> {
        self.0.read(|state| {
            let found = state.memories.values().filter(|memory| query.is_met_by(memory)).cloned();
            arrange(found, query.order, |memory| memory.updated_ms, query.offset, query.limit)
        })
    }

    /// How many memories a query finds.
    pub fn count(&self, query: &MemoryQuery) -> usize {
        self.find_many(query).len()
    }

    /// Waits until this node has every memory that was written before this call, on any node.
    #[net_task::boxed]
    pub async fn refresh(&self) -> Result<(), DbError> {
        self.0.refresh().await
    }

    /// Tells of changes from now on.
    pub fn changes(&self) -> Changes {
        self.0.changes()
    }
}
