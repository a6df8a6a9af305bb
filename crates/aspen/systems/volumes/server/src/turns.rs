//! Queues the changes of one inode, so that they do not conflict and repeat. Safety does not depend on it.
//!
//! Invariant: a queue exists only while a request uses it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use net_types::lock;
use tokio::sync::OwnedMutexGuard;

type Queue = Arc<tokio::sync::Mutex<()>>;
/// The volume's name, since a caller may state any id, and the inode.
type QueueKey = (String, u64);

#[derive(Default)]
pub(crate) struct Turns(Mutex<HashMap<QueueKey, (Queue, usize)>>);

pub(crate) struct Turn<'t> {
    turns: &'t Turns,
    key: QueueKey,
    guard: Option<OwnedMutexGuard<()>>,
}

impl Turns {
    /// Waits for earlier requests. Take several turns in the order of their inodes.
    pub(crate) async fn take(&self, volume: &str, inode: u64) -> Turn<'_> {
        let key = (volume.to_owned(), inode);
        let queue = {
            let mut queues = lock(&self.0);
            let (queue, users) = queues.entry(key.clone()).or_default();
            *users += 1;
            queue.clone()
        };
        let mut turn = Turn { turns: self, key, guard: None };
        turn.guard.replace(queue.lock_owned().await);
        turn
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut queues = lock(&self.turns.0);
        match queues.get_mut(&self.key) {
            Some((_, users)) if *users > 1 => *users -= 1,
            _ => drop(queues.remove(&self.key)),
        }
    }
}
