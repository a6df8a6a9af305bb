//! Lets a task wait for a condition on the node's state.

use crate::MeshNode;
use crate::shared::Shared;
use crate::state::Core;

impl MeshNode {
    /// Waits until `look` finds something. It looks again whenever the node has heard or done something, so it
    /// must be quick.
    pub async fn until<T>(&self, mut look: impl FnMut(&Self) -> Option<T>) -> T {
        Watch::new(&self.shared).each_turn(|| look(self)).await
    }
}

/// A task that waits for the ends of turns.
pub(crate) struct Watch<'a>(&'a Shared);

impl<'a> Watch<'a> {
    pub(crate) fn new(shared: &'a Shared) -> Self {
        shared.lock().watchers += 1;
        Self(shared)
    }

    /// Waits until `look` finds something in the state.
    pub(crate) async fn until<T>(&self, mut look: impl FnMut(&mut Core) -> Option<T>) -> T {
        self.each_turn(|| look(&mut self.0.lock())).await
    }

    /// Looks now and at the end of each turn.
    async fn each_turn<T>(&self, mut look: impl FnMut() -> Option<T>) -> T {
        loop {
            let mut turn = std::pin::pin!(self.0.turned.notified());
            turn.as_mut().enable();
            if let Some(found) = look() {
                return found;
            }
            turn.await;
        }
    }
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        self.0.lock().watchers -= 1;
    }
}
