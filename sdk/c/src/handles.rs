//! Handles: numbers that stand for objects.
//!
//! Invariants: a number is never used twice, so a handle that was freed is an error and nothing else; what a
//! handle stands for lives on while a function uses it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use net_sdk::{Error, ErrorKind, Object, Value};

use crate::queue::Queue;
use crate::runtime;
use crate::serving::Reply;
use crate::status::{aspen_status, entry, invalid};

/// Stands for a node, a stream or another object. 0 is none. Any thread may use it, also several at once.
pub type aspen_handle = u64;

/// Time in which an object must close. A node first waits for its running calls.
const CLOSE_TIME: Duration = Duration::from_secs(10).saturating_add(net_sdk::limits::DRAIN_TIMEOUT);
/// The operations that end an object without `close`. It has one of them or none.
const ENDS: [&str; 3] = ["release", "revoke", "cancel"];

#[derive(Clone)]
pub(crate) enum Entry {
    Object(Arc<dyn Object>),
    Queue(Arc<Queue>),
    Call(Arc<Reply>),
}

struct Table {
    last: aspen_handle,
    entries: BTreeMap<aspen_handle, Entry>,
}

static TABLE: Mutex<Table> = Mutex::new(Table { last: 0, entries: BTreeMap::new() });

fn table() -> MutexGuard<'static, Table> {
    TABLE.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn add(entry: Entry) -> aspen_handle {
    let mut table = table();
    table.last += 1;
    let handle = table.last;
    table.entries.insert(handle, entry);
    handle
}

/// What a handle stood for. It is dropped outside of the table's lock.
pub(crate) fn remove(handle: aspen_handle) -> Option<Entry> {
    table().entries.remove(&handle)
}

fn closed(handle: aspen_handle) -> Error {
    match handle {
        0 => invalid("the handle is 0"),
        _ => Error::new(
            ErrorKind::Closed,
            format!("the handle {handle} is closed, or never was one"),
        ),
    }
}

fn wrong(handle: aspen_handle, expected: &str) -> Error {
    invalid(format!("the handle {handle} is no {expected}"))
}

fn find(handle: aspen_handle) -> Result<Entry, Error> {
    table().entries.get(&handle).cloned().ok_or_else(|| closed(handle))
}

pub(crate) fn object(handle: aspen_handle) -> Result<Arc<dyn Object>, Error> {
    match find(handle)? {
        Entry::Object(object) => Ok(object),
        _ => Err(wrong(handle, "object of the mesh")),
    }
}

pub(crate) fn queue(handle: aspen_handle) -> Result<Arc<Queue>, Error> {
    match find(handle)? {
        Entry::Queue(queue) => Ok(queue),
        _ => Err(wrong(handle, "queue")),
    }
}

/// Takes a call, which can be answered once.
pub(crate) fn take_call(handle: aspen_handle) -> Result<Arc<Reply>, Error> {
    match find(handle)? {
        Entry::Call(_) => match remove(handle) {
            Some(Entry::Call(call)) => Ok(call),
            _ => Err(closed(handle)),
        },
        _ => Err(wrong(handle, "call")),
    }
}

/// The handle of an object that an operation returned.
pub(crate) fn returned(value: Value) -> Result<aspen_handle, Error> {
    match value {
        Value::Object(object) => Ok(add(Entry::Object(object))),
        _ => Err(Error::new(ErrorKind::Internal, "the engine returned no object")),
    }
}

/// Ends what a handle stands for, then frees the handle. Everything that waits for it ends.
///
/// A node first delivers what was published, a lock is released, and a service stops. This takes 10 seconds
/// at most. The handle is free in any case, also if this returns an error.
#[unsafe(no_mangle)]
pub extern "C" fn aspen_close(handle: aspen_handle) -> aspen_status {
    entry(|| {
        let object = match remove(handle).ok_or_else(|| closed(handle))? {
            Entry::Object(object) => object,
            Entry::Queue(queue) => {
                queue.close();
                return Ok(aspen_status::ASPEN_OK);
            }
            Entry::Call(_) => return Ok(aspen_status::ASPEN_OK),
        };
        let mut operations = object.class().operations.iter();
        // The arguments of `close` are optional.
        let end = operations.find(|known| {
            known.name == "close" || (ENDS.contains(&known.name) && known.arguments.is_empty())
        });
        if let Some(end) = end {
            runtime::wait(runtime::begin(object, end.name, Vec::new())?, Some(CLOSE_TIME))?;
        }
        Ok(aspen_status::ASPEN_OK)
    })
}

/// Frees a handle, and waits for nothing. What it stands for ends in the background, unless other objects
/// need it.
///
/// Returns an error if the handle is free already.
#[unsafe(no_mangle)]
pub extern "C" fn aspen_free(handle: aspen_handle) -> aspen_status {
    entry(|| {
        let removed = remove(handle).ok_or_else(|| closed(handle))?;
        if let Entry::Queue(queue) = &removed {
            queue.close();
        }
        // Some objects begin work when they are dropped.
        let runtime = runtime::handle()?;
        let _runtime = runtime.enter();
        drop(removed);
        Ok(aspen_status::ASPEN_OK)
    })
}
