//! The registry of tasks that wait for changes in a key range.
//!
//! A change of a key wakes the tasks whose range has the key, and no others. Finding them costs one lookup for
//! the key, one for each length of prefix in use, and one comparison for each range of another form.
//!
//! A waiter learns up to which revision its range has not changed. So it needs no history of the time in which
//! it waited, and a compaction costs it nothing.
//!
//! Invariant: a waiter that is dropped leaves nothing behind.

use core::future::Future;
use core::pin::Pin;
use core::task::{Context, Poll};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex};

use aspen_api::{ApiError, ErrorCode, Extent, KeyRange, Revision};
use bytes::Bytes;
use futures_channel::oneshot;
use net_types::lock;

use crate::limits::{MAX_RANGE_WATCHES, MAX_WATCHERS};

/// The waiters of one range, by number.
type Waiting = BTreeMap<u64, oneshot::Sender<Wakeup>>;

/// What a waiter knows at the end of its wait.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wakeup {
    /// No key of its range has changed from the start of the wait up to this revision.
    pub unchanged_up_to: Revision,
    /// Whether a compaction ended the wait.
    pub is_compacted: bool,
}

fn send(waiting: impl IntoIterator<Item = Waiting>, woken: Wakeup) {
    for sender in waiting.into_iter().flat_map(BTreeMap::into_values) {
        // The waiter may have been dropped meanwhile.
        let _ = sender.send(woken);
    }
}

/// The tasks of a node that wait for changes of keys.
#[derive(Debug, Default)]
pub struct Watchers(Mutex<Ranges>);

#[derive(Debug, Default)]
struct Ranges {
    waiting: HashMap<Extent, Waiting>,
    /// How many prefixes of each length wait.
    lengths: BTreeMap<usize, usize>,
    others: BTreeSet<KeyRange>,
    next: u64,
    waiters: usize,
    is_closed: bool,
    /// The newest revision whose changes were compared with all waiters.
    checked: Revision,
    /// The oldest change that each history kept then.
    oldest: [Revision; 2],
}

/// Ends once a key of its range has changed after it was made.
#[derive(Debug)]
pub struct Waiter {
    watchers: Arc<Watchers>,
    extent: Extent,
    number: u64,
    changed: oneshot::Receiver<Wakeup>,
}

impl Ranges {
    fn add(&mut self, extent: Extent) -> (u64, oneshot::Receiver<Wakeup>) {
        if !self.waiting.contains_key(&extent) {
            match &extent {
                Extent::Key(_) => {}
                Extent::Prefix(prefix) => *self.lengths.entry(prefix.len()).or_default() += 1,
                Extent::Other(range) => {
                    self.others.insert(range.clone());
                }
            }
        }
        let (sender, receiver) = oneshot::channel();
        self.next += 1;
        self.waiters += 1;
        self.waiting.entry(extent).or_default().insert(self.next, sender);
        (self.next, receiver)
    }

    /// Takes out all waiters of a range.
    fn take(&mut self, extent: &Extent) -> Option<Waiting> {
        let waiting = self.waiting.remove(extent)?;
        match extent {
            Extent::Key(_) => {}
            Extent::Prefix(prefix) => {
                if let Some(count) = self.lengths.get_mut(&prefix.len()) {
                    *count -= 1;
                    if *count == 0 {
                        self.lengths.remove(&prefix.len());
                    }
                }
            }
            Extent::Other(range) => {
                self.others.remove(range);
            }
        }
        Some(waiting)
    }

    /// Takes out all waiters.
    fn take_all(&mut self) -> HashMap<Extent, Waiting> {
        (self.lengths, self.others) = Default::default();
        core::mem::take(&mut self.waiting)
    }

    fn remove(&mut self, extent: &Extent, number: u64) {
        self.waiters -= 1;
        let Some(waiting) = self.waiting.get_mut(extent) else { return };
        waiting.remove(&number);
        if waiting.is_empty() {
            self.take(extent);
        }
    }

    /// Takes out the waiters whose range has a key.
    fn take_of(&mut self, key: &[u8], woken: &mut Vec<Waiting>) {
        let prefixes = self.lengths.keys().take_while(|len| **len <= key.len());
        let prefixes = prefixes.map(|len| Extent::Prefix(Bytes::copy_from_slice(&key[..*len])));
        let others = self.others.iter().filter(|range| range.contains(key));
        let mut extents = vec![Extent::Key(Bytes::copy_from_slice(key))];
        extents.extend(prefixes.chain(others.cloned().map(Extent::Other)));
        woken.extend(extents.iter().filter_map(|extent| self.take(extent)));
    }
}

impl Watchers {
    /// Begins to wait for a change of a key in a range.
    ///
    /// `SERVICE_UNAVAILABLE` if the node is stopping, or has as many waiters as it may.
    pub fn wait(self: &Arc<Self>, range: &KeyRange) -> Result<Waiter, ApiError> {
        let mut ranges = lock(&self.0);
        let refuse = |text: String| Err(ApiError::new(ErrorCode::ServiceUnavailable, text));
        if ranges.is_closed {
            return refuse("the node is stopping".to_owned());
        }
        if ranges.waiters >= MAX_WATCHERS {
            return refuse(format!("{MAX_WATCHERS} watches wait at this node; ask another member"));
        }
        let extent = range.extent();
        // Each change is compared with all of these.
        if matches!(extent, Extent::Other(_))
            && ranges.others.len() >= MAX_RANGE_WATCHES
            && !ranges.waiting.contains_key(&extent)
        {
            return refuse(format!(
                "{MAX_RANGE_WATCHES} ranges are watched at this node; watch a key or a prefix, or ask another \
                 member"
            ));
        }
        let (number, changed) = ranges.add(extent.clone());
        Ok(Waiter { watchers: self.clone(), extent, number, changed })
    }

    /// Wakes the waiters of the keys that a revision has changed. Call it for the revisions in order.
    pub fn wake<K: AsRef<[u8]>>(&self, revision: Revision, keys: impl IntoIterator<Item = K>) {
        let mut woken = Vec::new();
        let mut ranges = lock(&self.0);
        for key in keys {
            if ranges.waiting.is_empty() {
                break;
            }
            ranges.take_of(key.as_ref(), &mut woken);
        }
        // A waiter that is woken may take the lock.
        drop(ranges);
        send(
            woken,
            Wakeup { unchanged_up_to: Revision(revision.0.saturating_sub(1)), is_compacted: false },
        );
    }

    /// Notes that [`Watchers::wake`] has seen all changes up to `newest`. Wakes all waiters if the store was
    /// compacted, which `oldest` shows.
    pub fn advance(&self, newest: Revision, oldest: [Revision; 2]) {
        let mut ranges = lock(&self.0);
        ranges.checked = newest;
        if core::mem::replace(&mut ranges.oldest, oldest) != oldest {
            let woken = ranges.take_all();
            drop(ranges);
            send(woken.into_values(), Wakeup { unchanged_up_to: newest, is_compacted: true });
        }
    }

    /// Wakes all.
    pub fn wake_all(&self) {
        let mut ranges = lock(&self.0);
        // A snapshot may have replaced the state, and its revisions with it.
        let unchanged_up_to = core::mem::take(&mut ranges.checked);
        let woken = ranges.take_all();
        drop(ranges);
        send(woken.into_values(), Wakeup { unchanged_up_to, is_compacted: false });
    }

    /// Wakes all, and lets none wait from now on.
    pub fn close(&self) {
        lock(&self.0).is_closed = true;
        self.wake_all();
    }

    /// Whether the node is stopping.
    pub fn is_closed(&self) -> bool {
        lock(&self.0).is_closed
    }

    /// Whether none waits.
    pub fn is_empty(&self) -> bool {
        lock(&self.0).waiting.is_empty()
    }

    /// How many wait.
    pub fn len(&self) -> usize {
        lock(&self.0).waiters
    }
}

impl Waiter {
    /// Ends the wait early.
    pub fn stop(mut self) -> Wakeup {
        let ranges = lock(&self.watchers.0);
        let waiting = ranges.waiting.get(&self.extent);
        if waiting.is_some_and(|waiting| waiting.contains_key(&self.number)) {
            return Wakeup { unchanged_up_to: ranges.checked, is_compacted: false };
        }
        drop(ranges);
        self.changed.try_recv().ok().flatten().unwrap_or_default()
    }
}

impl Future for Waiter {
    type Output = Wakeup;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Wakeup> {
        Pin::new(&mut self.changed).poll(cx).map(Result::unwrap_or_default)
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        lock(&self.watchers.0).remove(&self.extent, self.number);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use aspen_api::{Key, Prefix};

    use super::*;

    fn key(text: &str) -> Key {
        text.parse().unwrap()
    }

    fn is_woken(waiter: &mut Waiter) -> bool {
        let mut cx = Context::from_waker(core::task::Waker::noop());
        Pin::new(waiter).poll(&mut cx).is_ready()
    }

    #[test]
    fn a_change_wakes_the_ranges_that_have_the_key_and_no_others() {
        let watchers = Arc::new(Watchers::default());
        let wait = |range: KeyRange| watchers.wait(&range).unwrap();
        let prefix = |text: &str| KeyRange::from(text.parse::<Prefix>().unwrap());
        let between = |from: &str, to: &str| {
            KeyRange::new(from.to_owned(), Some(to.to_owned().into())).unwrap()
        };
        let mut waiters = [
            wait(KeyRange::from(&key("app/b"))),
            wait(KeyRange::from(&key("app/c"))),
            wait(prefix("app/")),
            wait(prefix("app")),
            wait(prefix("web/")),
            wait(KeyRange::ALL),
            wait(between("app/a", "app/b\0x")),
            wait(between("app/c", "b")),
        ];
        watchers.wake(Revision(1), [key("app/b")]);
        let woken: Vec<_> = waiters.iter_mut().map(is_woken).collect();
        assert_eq!(woken, [true, false, true, true, false, true, true, false]);
        watchers.wake(Revision(1), [key("app/c"), key("web/x")]);
        assert!(waiters.iter_mut().all(is_woken));
        assert!((watchers.is_empty(), watchers.len()) == (true, waiters.len()));
    }

    #[test]
    fn a_waiter_that_is_dropped_leaves_nothing_behind() {
        let watchers = Arc::new(Watchers::default());
        for range in [KeyRange::from(&key("a")), KeyRange::ALL] {
            let pair = [watchers.wait(&range).unwrap(), watchers.wait(&range).unwrap()];
            let [first, mut second] = pair;
            drop(first);
            assert!(!watchers.is_empty());
            watchers.wake(Revision(1), [key("a")]);
            assert!(is_woken(&mut second));
        }
        let ranges = lock(&watchers.0);
        assert_eq!((ranges.waiters, ranges.lengths.len(), ranges.others.len()), (0, 0, 0));
    }

    #[test]
    fn a_node_that_stops_wakes_all_and_takes_none() {
        let watchers = Arc::new(Watchers::default());
        let mut waiter = watchers.wait(&KeyRange::ALL).unwrap();
        watchers.close();
        assert!(is_woken(&mut waiter));
        assert_eq!(watchers.wait(&KeyRange::ALL).unwrap_err().code, ErrorCode::ServiceUnavailable);
    }
}
