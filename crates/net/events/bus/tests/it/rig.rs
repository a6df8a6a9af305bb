//! A memory adapter that does with each batch what a test says.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use net_bus::{
    Ack, Adapter, AdapterError, AdapterFuture, Batch, MemoryAdapter, Page, Position, ReadError,
};

/// What becomes of an attempt to store a batch.
pub(crate) enum StoreOutcome {
    Store,
    Fail(AdapterError),
    Panic,
    Hang,
}

pub(crate) fn away() -> StoreOutcome {
    StoreOutcome::Fail(AdapterError::Transient("away".into()))
}

pub(crate) fn broken() -> StoreOutcome {
    StoreOutcome::Fail(AdapterError::Fatal("broken".into()))
}

type Script = dyn Fn(u64, &Batch) -> StoreOutcome + Send + Sync;

pub(crate) struct Rig {
    memory: MemoryAdapter,
    attempts: AtomicU64,
    /// Gets the number of the attempt, from 0.
    script: Box<Script>,
}

impl Rig {
    pub(crate) fn new(
        script: impl Fn(u64, &Batch) -> StoreOutcome + Send + Sync + 'static,
    ) -> Arc<Self> {
        let memory = MemoryAdapter::new(usize::MAX, usize::MAX);
        Arc::new(Self { memory, attempts: AtomicU64::new(0), script: Box::new(script) })
    }

    /// Number of attempts to store a batch.
    pub(crate) fn attempts(&self) -> u64 {
        self.attempts.load(Ordering::SeqCst)
    }
}

impl Adapter for Rig {
    fn name(&self) -> &'static str {
        "memory"
    }

    fn ack(&self) -> Ack {
        Ack::Memory
    }

    fn init(&self) -> AdapterFuture<'_, Result<u16, AdapterError>> {
        self.memory.init()
    }

    fn resume(&self, shard: u16) -> AdapterFuture<'_, Result<u64, AdapterError>> {
        self.memory.resume(shard)
    }

    fn on_batch(&self, batch: Batch) -> AdapterFuture<'_, Result<(), AdapterError>> {
        let attempt = self.attempts.fetch_add(1, Ordering::SeqCst);
        match (self.script)(attempt, &batch) {
            StoreOutcome::Store => self.memory.on_batch(batch),
            StoreOutcome::Fail(error) => Box::pin(async { Err(error) }),
            StoreOutcome::Panic => panic!("the test's script says so"),
            StoreOutcome::Hang => Box::pin(std::future::pending()),
        }
    }

    fn poll_shard(
        &self,
        shard: u16,
        from: Option<Position>,
        limit: usize,
    ) -> AdapterFuture<'_, Result<Page, ReadError>> {
        self.memory.poll_shard(shard, from, limit)
    }

    fn flush(&self) -> AdapterFuture<'_, Result<(), AdapterError>> {
        self.memory.flush()
    }

    fn is_healthy(&self) -> AdapterFuture<'_, bool> {
        self.memory.is_healthy()
    }

    fn shutdown(&self) -> AdapterFuture<'_, Result<(), AdapterError>> {
        self.memory.shutdown()
    }
}
