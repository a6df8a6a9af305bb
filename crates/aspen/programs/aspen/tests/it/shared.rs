//! Nodes for tests that harm no node, and that use only names of their own.
//!
//! Tests that run at the same time share the nodes. The nodes stop when the last of these tests ends, so they
//! take no processor time from later tests.

use std::sync::{Arc, Mutex, Weak};

use net_types::lock;
use tempfile::TempDir;

use crate::process::Node;
use crate::three::formed;

/// Running nodes, with their folder.
pub(crate) struct Shared<const N: usize> {
    pub(crate) nodes: [Node; N],
    _folder: TempDir,
}

/// A cluster of one node.
pub(crate) fn single() -> Arc<Shared<1>> {
    static RUNNING: Mutex<Weak<Shared<1>>> = Mutex::new(Weak::new());
    join_or_start(&RUNNING, |folder| [Node::start(&folder.path().join("node"), &[]).unwrap()])
}

/// A cluster of three voters.
pub(crate) fn three() -> Arc<Shared<3>> {
    static RUNNING: Mutex<Weak<Shared<3>>> = Mutex::new(Weak::new());
    join_or_start(&RUNNING, formed)
}

fn join_or_start<const N: usize>(
    running: &Mutex<Weak<Shared<N>>>,
    start: fn(&TempDir) -> [Node; N],
) -> Arc<Shared<N>> {
    let mut running = lock(running);
    running.upgrade().unwrap_or_else(|| {
        let folder = TempDir::new().unwrap();
        let mut nodes = start(&folder);
        nodes.iter_mut().for_each(|node| node.log_to(&folder.path().join("log")));
        let shared = Arc::new(Shared { nodes, _folder: folder });
        *running = Arc::downgrade(&shared);
        shared
    })
}
