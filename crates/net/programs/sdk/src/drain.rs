//! Counts the calls that a program is answering, so that a node that closes can wait for them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::watch;

use crate::{Function, Value, Work};

/// Time for callers to hear that a node has withdrawn its methods. Until then the node declines their calls,
/// and they try another node. After the end of a session, they could not tell whether a call has begun.
/// A node announces its offer once a second at most.
const WITHDRAWAL_TIME: Duration = Duration::from_millis(1_300);

/// The running calls of a node.
#[derive(Default)]
pub(crate) struct RunningCalls {
    /// Each running call holds a receiver.
    running: watch::Sender<()>,
    has_callers: AtomicBool,
}

impl RunningCalls {
    /// Counts a call until the result is dropped.
    pub(crate) fn enter(&self) -> watch::Receiver<()> {
        self.has_callers.store(true, Ordering::Relaxed);
        self.running.subscribe()
    }

    /// Whether the node has ever answered a call.
    pub(crate) fn has_callers(&self) -> bool {
        self.has_callers.load(Ordering::Relaxed)
    }

    /// Counts each call of a function.
    pub(crate) fn track(self: &Arc<Self>, function: Arc<dyn Function>) -> Arc<dyn Function> {
        Arc::new(Tracked { calls: self.clone(), function })
    }

    /// Waits until no call runs. Withdraw the methods first.
    pub(crate) async fn drain(&self) {
        if self.has_callers() {
            tokio::time::sleep(WITHDRAWAL_TIME).await;
            self.running.closed().await;
        }
    }
}

struct Tracked {
    calls: Arc<RunningCalls>,
    function: Arc<dyn Function>,
}

impl Function for Tracked {
    fn call(&self, arguments: Vec<Value>) -> Work {
        let running = self.calls.enter();
        let work = self.function.call(arguments);
        Box::pin(async move {
            let _running = running;
            work.await
        })
    }
}
