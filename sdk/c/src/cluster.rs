//! The keys and locks of a cluster.

use std::ffi::{c_char, c_void};
use std::sync::Arc;

use net_sdk::{Error, ErrorKind, Value};

use crate::handles::{aspen_handle, returned};
use crate::memory::{
    aspen_bytes, aspen_bytes_free, bytes, free_text, optional_out, optional_text, out, text,
};
use crate::node::{Fields, next, record_of};
use crate::runtime::{begin, limit, run, seconds, wait};
use crate::status::{aspen_status, entry};

/// What happened to a key.
#[repr(i32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum aspen_change {
    /// The entry is a key that is there.
    ASPEN_SET = 0,
    /// The program or another deleted it.
    ASPEN_DELETED = 1,
    /// Its time to live is over.
    ASPEN_EXPIRED = 2,
    /// Its lease has ended.
    ASPEN_REVOKED = 3,
}

/// A key of the cluster with its value, or a change of it.
#[repr(C)]
#[derive(Debug)]
pub struct aspen_entry {
    /// What happened to the key, for `aspen_watch`; `ASPEN_SET` otherwise.
    pub change: aspen_change,
    /// The key.
    pub key: *mut c_char,
    /// The value. Its `data` is NULL if the key is gone.
    pub value: aspen_bytes,
    /// The revision that wrote this.
    pub revision: u64,
}

/// Connects to a cluster. The handle is also a node for events and calls. End it with `aspen_close`.
///
/// `ticket` names the cluster. If it is NULL, `ASPEN_TICKET` counts, or else the cluster of this
/// machine. `token` is an access token, for a cluster that requires tokens. If it is NULL, `ASPEN_TOKEN`
/// counts. Both are texts, or files with them that only you can read.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_connect(
    ticket: *const c_char,
    token: *const c_char,
    cluster: *mut aspen_handle,
) -> aspen_status {
    entry(|| {
        // SAFETY: see the rules for pointers in the header.
        let (cluster, ticket, token) = unsafe {
            let cluster = out(cluster, "cluster")?;
            (cluster, optional_text(ticket, "ticket")?, optional_text(token, "token")?)
        };
        let engine = Arc::new(aspen_sdk::Engine::default());
        let work = begin(engine, "connect", vec![ticket.into(), token.into()])?;
        *cluster = returned(wait(work, None)?)?;
        Ok(aspen_status::ASPEN_OK)
    })
}

fn entry_of(mut fields: Fields) -> aspen_entry {
    let key = fields.text();
    let value = fields.data();
    aspen_entry { change: aspen_change::ASPEN_SET, key, value, revision: fields.number() }
}

/// Reads the newest value of a key. Returns `ASPEN_NOT_FOUND` if it is absent. Free the entry with
/// `aspen_entry_free`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_get(
    cluster: aspen_handle,
    key: *const c_char,
    found: *mut aspen_entry,
) -> aspen_status {
    entry(|| {
        // SAFETY: see the rules for pointers in the header.
        let (found, key) = unsafe { (out(found, "found")?, text(key, "key")?) };
        match run(cluster, "get", vec![key.as_str().into()])? {
            Value::Null => return Err(Error::new(ErrorKind::NotFound, format!("no key {key}"))),
            value => *found = entry_of(record_of(value, &["Entry"])?.1),
        }
        Ok(aspen_status::ASPEN_OK)
    })
}

/// Sets a key, for `ttl_ms` milliseconds, or forever if that is negative. `revision` may be NULL; it gets the
/// revision of the write.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_set(
    cluster: aspen_handle,
    key: *const c_char,
    value: *const c_void,
    value_len: usize,
    ttl_ms: i64,
    revision: *mut u64,
) -> aspen_status {
    entry(|| {
        // SAFETY: see the rules for pointers in the header.
        let (revision, key, value) = unsafe {
            (
                optional_out(revision, "revision")?,
                text(key, "key")?,
                bytes(value, value_len, "value")?,
            )
        };
        let written = run(cluster, "set", vec![key.into(), value.into(), seconds(limit(ttl_ms))])?;
        if let (Some(revision), Value::Int(written)) = (revision, written) {
            *revision = written.cast_unsigned();
        }
        Ok(aspen_status::ASPEN_OK)
    })
}

fn tell(told: Option<&mut bool>, result: &Value) -> aspen_status {
    if let Some(told) = told {
        *told = matches!(result, Value::Bool(true));
    }
    aspen_status::ASPEN_OK
}

/// Deletes a key. `was_there` may be NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_delete(
    cluster: aspen_handle,
    key: *const c_char,
    was_there: *mut bool,
) -> aspen_status {
    entry(|| {
        // SAFETY: see the rules for pointers in the header.
        let (was_there, key) =
            unsafe { (optional_out(was_there, "was_there")?, text(key, "key")?) };
        Ok(tell(was_there, &run(cluster, "delete", vec![key.into()])?))
    })
}

/// Sets a key if it holds the expected value, or if it is absent and `expected` is NULL. `was_set` gets
/// whether it did.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_compare_and_swap(
    cluster: aspen_handle,
    key: *const c_char,
    expected: *const c_void,
    expected_len: usize,
    value: *const c_void,
    value_len: usize,
    was_set: *mut bool,
) -> aspen_status {
    entry(|| {
        // SAFETY: see the rules for pointers in the header.
        let (was_set, key, expected, value) = unsafe {
            let was_set = out(was_set, "was_set")?;
            let expected = if expected.is_null() && expected_len == 0 {
                Value::Null
            } else {
                bytes(expected, expected_len, "expected")?.into()
            };
            (was_set, text(key, "key")?, expected, bytes(value, value_len, "value")?)
        };
        let swapped = run(cluster, "compare_and_swap", vec![key.into(), expected, value.into()])?;
        Ok(tell(Some(was_set), &swapped))
    })
}

/// Reads the entries whose keys have a prefix, in order, with `aspen_next_entry`. An empty prefix means all
/// keys.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_scan(
    cluster: aspen_handle,
    prefix: *const c_char,
    entries: *mut aspen_handle,
) -> aspen_status {
    entry(|| {
        // SAFETY: see the rules for pointers in the header.
        let (entries, prefix) = unsafe { (out(entries, "entries")?, text(prefix, "prefix")?) };
        *entries = returned(run(cluster, "scan", vec![prefix.into()])?)?;
        Ok(aspen_status::ASPEN_OK)
    })
}

/// Watches the keys with a prefix, with `aspen_next_entry`: from the revision `since` on, or from now on if
/// that is 0.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_watch(
    cluster: aspen_handle,
    prefix: *const c_char,
    since: u64,
    changes: *mut aspen_handle,
) -> aspen_status {
    entry(|| {
        // SAFETY: see the rules for pointers in the header.
        let (changes, prefix) = unsafe { (out(changes, "changes")?, text(prefix, "prefix")?) };
        let since = Some(since).filter(|since| *since > 0);
        *changes = returned(run(cluster, "watch", vec![prefix.into(), since.into()])?)?;
        Ok(aspen_status::ASPEN_OK)
    })
}

/// Waits for the next entry of `aspen_scan` or the next change of `aspen_watch`, without end if `timeout_ms` is
/// negative. Free it with `aspen_entry_free`.
///
/// Returns `ASPEN_END` after the last one, and `ASPEN_TIMED_OUT` if none came in time.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_next_entry(
    entries: aspen_handle,
    timeout_ms: i64,
    found: *mut aspen_entry,
) -> aspen_status {
    entry(|| {
        // SAFETY: see the rules for pointers in the header.
        let found = unsafe { out(found, "found") }?;
        let Some(item) = next(entries, &["Entry", "Change"], timeout_ms)? else {
            return Ok(aspen_status::ASPEN_END);
        };
        *found = match item {
            ("Entry", fields) => entry_of(fields),
            (_, mut fields) => {
                let change = match &fields.owned_text()[..] {
                    "set" => aspen_change::ASPEN_SET,
                    "expired" => aspen_change::ASPEN_EXPIRED,
                    "revoked" => aspen_change::ASPEN_REVOKED,
                    _ => aspen_change::ASPEN_DELETED,
                };
                aspen_entry { change, ..entry_of(fields) }
            }
        };
        Ok(aspen_status::ASPEN_OK)
    })
}

/// Frees what is in an entry, and sets it to zero. NULL is fine.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_entry_free(found: *mut aspen_entry) {
    // SAFETY: the program gives what a function wrote, or zero.
    unsafe {
        if let Some(found) = found.as_mut() {
            free_text(&mut found.key);
            aspen_bytes_free(&mut found.value);
            (found.change, found.revision) = (aspen_change::ASPEN_SET, 0);
        }
    }
}

/// Waits for a lock, and renews it until `aspen_close` releases it. Waits without end if `timeout_ms` is
/// negative, and returns `ASPEN_TIMED_OUT` if another program still holds it then.
///
/// If this program dies, others get the lock after `ttl_ms`, or after 15 seconds if that is negative.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_lock(
    cluster: aspen_handle,
    name: *const c_char,
    ttl_ms: i64,
    timeout_ms: i64,
    lock: *mut aspen_handle,
) -> aspen_status {
    entry(|| {
        // SAFETY: see the rules for pointers in the header.
        let (lock, name) = unsafe { (out(lock, "lock")?, text(name, "name")?) };
        let arguments = vec![name.into(), seconds(limit(ttl_ms)), seconds(limit(timeout_ms))];
        *lock = returned(run(cluster, "lock", arguments)?)?;
        Ok(aspen_status::ASPEN_OK)
    })
}

/// Says whether a lock is still held. Returns `ASPEN_CONFLICT` if it is lost: another program may hold it then.
#[unsafe(no_mangle)]
pub extern "C" fn aspen_lock_check(lock: aspen_handle) -> aspen_status {
    entry(|| run(lock, "check", Vec::new()).map(|_| aspen_status::ASPEN_OK))
}
