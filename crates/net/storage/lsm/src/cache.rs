//! The block cache, shared by all files of a tree.

use std::sync::Arc;

use quick_cache::Weighter;
use quick_cache::sync::Cache;

use crate::block::Block;

/// File and offset of a block.
type BlockKey = (u64, u64);

#[derive(Clone)]
struct Weight;

impl Weighter<BlockKey, Arc<Block>> for Weight {
    fn weight(&self, _: &BlockKey, block: &Arc<Block>) -> u64 {
        block.memory_bytes() as u64
    }
}

/// Blocks that were read lately, up to a number of bytes.
pub(crate) struct BlockCache(Cache<BlockKey, Arc<Block>, Weight>);

impl BlockCache {
    pub(crate) fn new(bytes: usize) -> Self {
        Self(Cache::with_weighter(bytes / 4_096, bytes as u64, Weight))
    }

    pub(crate) fn get(&self, file: u64, offset: u64) -> Option<Arc<Block>> {
        self.0.get(&(file, offset))
    }

    pub(crate) fn insert(&self, file: u64, offset: u64, block: &Arc<Block>) {
        self.0.insert((file, offset), block.clone());
    }
}
