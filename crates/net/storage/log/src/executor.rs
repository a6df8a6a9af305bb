//! Runs the log's writer on its own thread, on a shared thread pool, or by hand in tests, and wakes it.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::Thread;
use std::time::Duration;

use net_types::lock;
use tokio::sync::Notify;

/// Where the writer runs.
#[derive(Clone)]
pub enum WriterDrive {
    /// On a thread of its own, so that a slow sync holds up nothing else.
    Thread,
    /// As a task of the current tokio runtime that sleeps before each batch for the duration that
    /// the function returns, so that a simulated disk has a speed and can stall.
    Task(Arc<dyn Fn() -> Duration + Send + Sync>),
    /// On the threads that it shares with other logs.
    Pool(WriterPool),
}

type Work = Box<dyn FnOnce() + Send>;

/// Threads that write for many logs. They end with the last clone.
#[derive(Clone)]
pub struct WriterPool(Arc<Threads>);

/// Ends the threads when dropped.
#[derive(Default)]
struct Threads(Arc<Mutex<Queue>>);

#[derive(Default)]
struct Queue {
    /// At most one piece for each log.
    work: VecDeque<Work>,
    /// A stack, since the caches still hold the last thread's memory.
    idle: Vec<Thread>,
    is_closed: bool,
}

impl Drop for Threads {
    fn drop(&mut self) {
        let mut queue = lock(&self.0);
        queue.is_closed = true;
        queue.idle.iter().for_each(Thread::unpark);
    }
}

/// Waits for work. Returns `None` after the end of the pool.
fn next_work(queue: &Mutex<Queue>) -> Option<Work> {
    let own = std::thread::current();
    loop {
        let mut queue = lock(queue);
        // A thread may wake up by itself.
        queue.idle.retain(|thread| thread.id() != own.id());
        if queue.is_closed || !queue.work.is_empty() {
            return queue.work.pop_front();
        }
        queue.idle.push(own.clone());
        drop(queue);
        std::thread::park();
    }
}

impl WriterPool {
    /// Starts `threads` threads. Each syncs one log at a time.
    pub fn start(threads: usize) -> io::Result<Self> {
        let pool = Threads::default();
        for _ in 0..threads {
            let queue = pool.0.clone();
            let run = move || std::iter::from_fn(|| next_work(&queue)).for_each(|work| work());
            std::thread::Builder::new().name("logs".into()).spawn(run)?;
        }
        Ok(Self(Arc::new(pool)))
    }

    /// Has a thread do some work. Wakes one thread at most.
    pub(crate) fn run(&self, work: impl FnOnce() + Send + 'static) {
        let mut queue = lock(&self.0.0);
        queue.work.push_back(Box::new(work));
        let thread = queue.idle.pop();
        drop(queue);
        thread.iter().for_each(Thread::unpark);
    }

    /// Whether other work waits for a thread.
    pub(crate) fn is_busy(&self) -> bool {
        !lock(&self.0.0).work.is_empty()
    }
}

/// Wakes the writer.
#[derive(Default)]
pub(crate) struct Wake {
    thread: OnceLock<Thread>,
    pool: OnceLock<Box<dyn Fn() + Send + Sync>>,
    notify: Notify,
}

impl Wake {
    /// Registers the current thread as the writer's.
    pub(crate) fn set_thread(&self) {
        let _ = self.thread.set(std::thread::current());
    }

    /// Registers what has a pool write.
    pub(crate) fn set_pool(&self, wake: impl Fn() + Send + Sync + 'static) {
        let _ = self.pool.set(Box::new(wake));
    }

    /// Wakes the writer; if it does not wait yet, it will not wait.
    pub(crate) fn wake(&self) {
        match (self.thread.get(), self.pool.get()) {
            (Some(thread), _) => thread.unpark(),
            (None, Some(wake)) => wake(),
            (None, None) => self.notify.notify_one(),
        }
    }

    /// Waits until the task is woken.
    pub(crate) async fn woken(&self) {
        self.notify.notified().await;
    }
}
