//! Boxed futures and tasks, so that each async function is compiled once.
//!
//! rustc compiles an `async fn` in every crate that awaits it, together with everything that it awaits. It also
//! compiles Tokio's task code again for each type of future that is spawned. The items here hide these types.
//! Each costs one allocation, so code that runs for every packet or event does not use them.
//!
//! The crate also has what tasks wait for: a [`FairSemaphore`] and a [`KeyedMutex`].

mod keyed;
mod semaphore;

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// Makes an `async fn` return a boxed future, which only its own crate compiles. Put it on public functions
/// without type parameters. The future is `Send`, unless the attribute is `#[boxed(?Send)]`.
pub use async_recursion::async_recursion as boxed;
pub use keyed::{KeyedMutex, WeakMap};
use net_features as _;
pub use semaphore::{FairSemaphore, Permit};
use tokio::task::{JoinError, JoinHandle};

/// Like [`tokio::spawn`]. All tasks with the same type of result share their code.
///
/// # Panics
///
/// Outside of a Tokio runtime.
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let task: Pin<Box<dyn Future<Output = T> + Send>> = Box::pin(task);
    tokio::spawn(task)
}

/// Like [`tokio::task::spawn_blocking`]: the work starts at once, and continues if nothing awaits it.
///
/// # Panics
///
/// Outside of a Tokio runtime.
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
    let task = spawn_blocking_boxed(Box::new(move || Box::new(work())));
    Blocking { task, result: PhantomData }
}

/// The result of [`spawn_blocking`]. It is an error if the work panics, or if the runtime stops first.
pub struct Blocking<T> {
    task: JoinHandle<AnyResult>,
    result: PhantomData<fn() -> T>,
}

impl<T: 'static> Future for Blocking<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let result = ready!(Pin::new(&mut self.task).poll(cx))?;
        Poll::Ready(Ok(*result.downcast().expect("the task returns the result of its work")))
    }
}

type AnyResult = Box<dyn Any + Send>;

fn spawn_blocking_boxed(work: Box<dyn FnOnce() -> AnyResult + Send>) -> JoinHandle<AnyResult> {
    tokio::task::spawn_blocking(work)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn blocking_work_starts_before_it_is_awaited_and_reports_a_panic() {
        let (started, has_started) = std::sync::mpsc::channel();
        let work = spawn_blocking(move || started.send(()).map(|()| 7));
        has_started.recv().unwrap();
        assert_eq!(work.await.unwrap(), Ok(7));
        let failed = spawn_blocking::<()>(|| panic!("on purpose")).await;
        assert!(failed.unwrap_err().is_panic());
    }
}
