//! Two ways to take a lock of the standard library: [`lock`] for a moment, [`lock_for_disk`] for work that
//! waits.
//!
//! Invariants: a critical section leaves its value whole at every point where it can panic, so a lock whose
//! holder panicked is taken like any other. No thread waits for a disk while it holds a [`Guard`]: tasks that
//! must answer soon, such as a node's driver, take these locks too, and one slow disk would stop the node.
//! Builds with debug assertions panic at such a wait ([`assert_may_wait`]).

use core::ops::{Deref, DerefMut};
use std::sync::{Mutex, MutexGuard, PoisonError};

#[cfg(debug_assertions)]
thread_local! {
    static HELD: core::cell::Cell<u32> = const { core::cell::Cell::new(0) };
}

/// A lock that is held for a moment.
#[derive(Debug)]
pub struct Guard<'a, T: ?Sized>(MutexGuard<'a, T>);

impl<'a, T: ?Sized> Guard<'a, T> {
    /// Counts a lock that was taken otherwise, such as with `try_lock`.
    pub fn new(guard: MutexGuard<'a, T>) -> Self {
        #[cfg(debug_assertions)]
        HELD.set(HELD.get() + 1);
        Self(guard)
    }
}

#[cfg(debug_assertions)]
impl<T: ?Sized> Drop for Guard<'_, T> {
    fn drop(&mut self) {
        // The thread may be ending.
        let _ = HELD.try_with(|held| held.set(held.get() - 1));
    }
}

impl<T: ?Sized> Deref for Guard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: ?Sized> DerefMut for Guard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

/// Takes a lock for a moment, also one whose holder panicked.
pub fn lock<T: ?Sized>(mutex: &Mutex<T>) -> Guard<'_, T> {
    Guard::new(mutex.lock().unwrap_or_else(PoisonError::into_inner))
}

/// Takes a lock that is held while its owner waits for a disk. Only threads that may wait for a disk
/// themselves take such a lock.
pub fn lock_for_disk<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Panics in builds with debug assertions if this thread holds a [`Guard`]. Code that waits for a disk calls
/// this first.
#[track_caller]
pub fn assert_may_wait() {
    #[cfg(debug_assertions)]
    assert!(HELD.get() == 0, "a lock that tasks take is held while its owner waits for a disk");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_is_taken_after_its_holder_panicked() {
        let mutex = Mutex::new(7);
        let panicked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            let _guard = lock(&mutex);
            panic!("while it holds the lock");
        }));
        assert!(panicked.is_err());
        assert_eq!(*lock(&mutex), 7);
        assert_may_wait();
    }

    #[test]
    fn no_thread_waits_for_a_disk_with_a_lock_that_tasks_take() {
        let moment = Mutex::new(());
        let long = Mutex::new(());
        let _guard = lock_for_disk(&long);
        assert_may_wait();
        let held = lock(&moment);
        assert!(std::panic::catch_unwind(assert_may_wait).is_err());
        drop(held);
        assert_may_wait();
    }
}
