//! etcd's `Watch` service. One stream carries many watches, and each watch reads the changes of its keys page
//! by page.
//!
//! Invariants: a watch sends every change of its keys once and in order, whole revisions at a time; a progress
//! notice at a revision follows all events up to that revision, of every watch on the stream, and comes before
//! all later events; a cancelled watch sends nothing more.

mod events;
mod stream;
mod watcher;

pub(crate) use stream::watch;
