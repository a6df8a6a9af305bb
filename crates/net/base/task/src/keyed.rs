//! A value or a lock for each key, which exists only while the key is in use.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex, Weak};

use net_types::lock;
use tokio::sync::OwnedMutexGuard;

/// Values by key. All users of a key get the same value, and the last user drops it.
pub struct WeakMap<K, V>(Mutex<HashMap<K, Weak<V>>>);

impl<K, V> Default for WeakMap<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Eq + Hash, V> WeakMap<K, V> {
    /// The value of a key; a new one if the key is not in use.
    pub fn get_or_insert_with(&self, key: K, new: impl FnOnce() -> V) -> Arc<V> {
        let mut values = lock(&self.0);
        if let Some(value) = values.get(&key).and_then(Weak::upgrade) {
            return value;
        }
        // Unused keys are removed before the map grows, so its size follows the keys in use.
        if values.len() == values.capacity() {
            values.retain(|_, value| value.strong_count() > 0);
        }
        let value = Arc::new(new());
        values.insert(key, Arc::downgrade(&value));
        value
    }
}

/// An async lock for each key. Waiters get a lock in the order of arrival.
pub struct KeyedMutex<K>(WeakMap<K, tokio::sync::Mutex<()>>);

impl<K> Default for KeyedMutex<K> {
    fn default() -> Self {
        Self(WeakMap::default())
    }
}

impl<K: Eq + Hash> KeyedMutex<K> {
    /// Waits for the lock of a key. To avoid deadlocks, lock several keys in a fixed order.
    pub async fn lock(&self, key: K) -> OwnedMutexGuard<()> {
        self.0.get_or_insert_with(key, Default::default).lock_owned().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_of_a_key_get_one_value_and_unused_keys_are_forgotten() {
        let map = WeakMap::default();
        let _held = map.get_or_insert_with(0, || "first");
        for key in 1..1_000 {
            map.get_or_insert_with(key, || "unused");
        }
        assert_eq!(*map.get_or_insert_with(0, || "second"), "first");
        assert_eq!(*map.get_or_insert_with(999, || "second"), "second");
        assert!(lock(&map.0).len() < 10);
    }
}
