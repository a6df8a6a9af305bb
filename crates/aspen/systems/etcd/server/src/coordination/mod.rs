//! Locks and elections of the etcd API, stored as keys under a name. The owner of the oldest key holds the lock
//! or leads.
//!
//! Clients of etcd build the same keys themselves, so both kinds of callers wait for each other. A key is
//! `NAME/LEASE`, the lease in hexadecimal digits. Invariant: a caller that gives up leaves no key.

mod election;
mod lock;
mod wait_queue;

pub(crate) use election::{campaign, leader, observe, proclaim, resign};
pub(crate) use lock::{lock, unlock};
