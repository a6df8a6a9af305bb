//! Events and calls.

use std::ffi::{c_char, c_void};

use bytes::Bytes;
use net_sdk::{Error, ErrorKind, Value};

use crate::handles::{self, aspen_handle, returned};
use crate::memory::{
    aspen_bytes, bytes, free_text, json, new_text, optional_out, optional_text, out, text,
};
use crate::runtime::{begin, limit, run, seconds, wait};
use crate::status::{aspen_status, entry, invalid};

/// An event of a channel.
#[repr(C)]
#[derive(Debug)]
pub struct aspen_event {
    /// The channel.
    pub channel: *mut c_char,
    /// What was published.
    pub data: aspen_bytes,
    /// The identity of the node that published it.
    pub publisher: *mut c_char,
    /// Its number among the events of this publisher on this channel.
    pub sequence: u64,
    /// Events that the program missed before this one, because it was too slow or cut off.
    pub lost: u64,
}

/// The fields of a record, one after the other.
pub(crate) struct Fields(std::vec::IntoIter<Value>);

impl Fields {
    pub(crate) fn owned_text(&mut self) -> String {
        match self.0.next() {
            Some(Value::Text(text)) => text,
            _ => String::new(),
        }
    }

    pub(crate) fn text(&mut self) -> *mut c_char {
        new_text(&self.owned_text())
    }

    /// Bytes, or zero for nothing.
    pub(crate) fn data(&mut self) -> aspen_bytes {
        match self.0.next() {
            Some(Value::Bytes(data)) => aspen_bytes::new(&data),
            _ => aspen_bytes { data: std::ptr::null_mut(), len: 0 },
        }
    }

    pub(crate) fn number(&mut self) -> u64 {
        match self.0.next() {
            Some(Value::Int(number)) => number.cast_unsigned(),
            _ => 0,
        }
    }
}

/// The name of a record, which must be one of those expected, and its fields.
pub(crate) fn record_of(value: Value, expected: &[&str]) -> Result<(&'static str, Fields), Error> {
    match value {
        Value::Record(name, fields) if expected.contains(&name) => {
            Ok((name, Fields(fields.into_iter())))
        }
        Value::Record(name, _) => {
            Err(invalid(format!("these items are of the type {name}, not {}", expected[0])))
        }
        _ => Err(invalid(format!("these items are not of the type {}", expected[0]))),
    }
}

/// Waits for the next item of a stream; `None` at its end.
pub(crate) fn next(
    stream: aspen_handle,
    expected: &[&str],
    timeout_ms: i64,
) -> Result<Option<(&'static str, Fields)>, Error> {
    let work = begin(handles::object(stream)?, "next", Vec::new())?;
    match wait(work, limit(timeout_ms))? {
        Value::List(items) => {
            items.into_iter().next().map(|item| record_of(item, expected)).transpose()
        }
        _ => Err(invalid("the handle is no stream")),
    }
}

fn optional(text: Option<String>) -> Value {
    text.into()
}

/// Joins the mesh of this machine, or starts one. All texts may be NULL.
///
/// With a name in `identity`, the node has the same identity in each run; only one program at a time can use
/// it. `config_dir` is the folder with the mesh secret, instead of `~/.config/net`. With a folder in
/// `storage`, the node stores logs and blobs for the mesh there. End the node with `aspen_close`, which
/// delivers what was published.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_start(
    identity: *const c_char,
    config_dir: *const c_char,
    storage: *const c_char,
    node: *mut aspen_handle,
) -> aspen_status {
    entry(|| {
        // SAFETY: see the rules for pointers in the header.
        let (node, identity, config_dir, storage) = unsafe {
            let node = out(node, "node")?;
            let identity = optional_text(identity, "identity")?;
            (
                node,
                identity,
                optional_text(config_dir, "config_dir")?,
                optional_text(storage, "storage")?,
            )
        };
        let arguments = [identity, config_dir, storage].map(optional).to_vec();
        let work = begin(std::sync::Arc::new(aspen_sdk::Engine::default()), "start", arguments)?;
        *node = returned(wait(work, None)?)?;
        Ok(aspen_status::ASPEN_OK)
    })
}

/// The node's identity, as other nodes see it. Free it with `aspen_text_free`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_identity(
    node: aspen_handle,
    identity: *mut *mut c_char,
) -> aspen_status {
    entry(|| {
        // SAFETY: see the rules for pointers in the header.
        let identity = unsafe { out(identity, "identity") }?;
        match run(node, "identity", Vec::new())? {
            Value::Text(text) => *identity = new_text(&text),
            _ => return Err(invalid("the handle is no node")),
        }
        Ok(aspen_status::ASPEN_OK)
    })
}

/// Publishes an event. `subscribers` may be NULL; it gets how many subscribers have joined so far.
///
/// A new channel keeps its first events for two seconds, for subscribers that have yet to hear of it.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_publish(
    node: aspen_handle,
    channel: *const c_char,
    data: *const c_void,
    data_len: usize,
    subscribers: *mut u64,
) -> aspen_status {
    entry(|| {
        // SAFETY: see the rules for pointers in the header.
        let (subscribers, channel, data) = unsafe {
            let subscribers = optional_out(subscribers, "subscribers")?;
            (subscribers, text(channel, "channel")?, bytes(data, data_len, "data")?)
        };
        let count = run(node, "publish", vec![channel.into(), data.into()])?;
        if let (Some(subscribers), Value::Int(count)) = (subscribers, count) {
            *subscribers = count.cast_unsigned();
        }
        Ok(aspen_status::ASPEN_OK)
    })
}

/// Subscribes to a channel, or to all channels below a name that ends with a slash. End it with `aspen_close`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_subscribe(
    node: aspen_handle,
    channel: *const c_char,
    events: *mut aspen_handle,
) -> aspen_status {
    entry(|| {
        // SAFETY: see the rules for pointers in the header.
        let (events, channel) = unsafe { (out(events, "events")?, text(channel, "channel")?) };
        *events = returned(run(node, "subscribe", vec![channel.into()])?)?;
        Ok(aspen_status::ASPEN_OK)
    })
}

/// Waits for the next event, without end if `timeout_ms` is negative. Free the event with `aspen_event_free`.
///
/// Returns `ASPEN_END` after the last event, and `ASPEN_TIMED_OUT` if none came in time.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_next_event(
    events: aspen_handle,
    timeout_ms: i64,
    event: *mut aspen_event,
) -> aspen_status {
    entry(|| {
        // SAFETY: see the rules for pointers in the header.
        let event = unsafe { out(event, "event") }?;
        let Some((_, mut fields)) = next(events, &["Event"], timeout_ms)? else {
            return Ok(aspen_status::ASPEN_END);
        };
        *event = aspen_event {
            channel: fields.text(),
            data: fields.data(),
            publisher: fields.text(),
            sequence: fields.number(),
            lost: fields.number(),
        };
        Ok(aspen_status::ASPEN_OK)
    })
}

/// Frees what is in an event, and sets it to zero. NULL is fine.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_event_free(event: *mut aspen_event) {
    // SAFETY: the program gives what `aspen_next_event` wrote, or zero.
    unsafe {
        if let Some(event) = event.as_mut() {
            free_text(&mut event.channel);
            free_text(&mut event.publisher);
            crate::memory::aspen_bytes_free(&mut event.data);
            (event.sequence, event.lost) = (0, 0);
        }
    }
}

/// Calls a method of a service, at any node that serves it. Request and response are JSON text; a request
/// that is NULL is `null`. Free the response with `aspen_text_free`.
///
/// Returns `ASPEN_TIMED_OUT` after `timeout_ms`, or after 30 seconds if that is negative.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn aspen_call(
    node: aspen_handle,
    service: *const c_char,
    method: *const c_char,
    request: *const c_char,
    timeout_ms: i64,
    response: *mut *mut c_char,
) -> aspen_status {
    entry(|| {
        // SAFETY: see the rules for pointers in the header.
        let (response, service, method, request) = unsafe {
            let response = out(response, "response")?;
            let request = if request.is_null() {
                Bytes::from_static(b"null")
            } else {
                json(request, "request")?
            };
            (response, text(service, "service")?, text(method, "method")?, request)
        };
        let arguments =
            vec![service.into(), method.into(), Value::Json(request), seconds(limit(timeout_ms))];
        match run(node, "call", arguments)? {
            Value::Json(text) => *response = new_text(&String::from_utf8_lossy(&text)),
            _ => return Err(Error::new(ErrorKind::Internal, "the engine returned no JSON")),
        }
        Ok(aspen_status::ASPEN_OK)
    })
}
