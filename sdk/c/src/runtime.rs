//! The threads on which the mesh runs.
//!
//! Invariants: they start with the first use, and run no code of the program; a process that was forked from
//! one that uses the mesh gets an error, since it has none of the threads.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::FutureExt;
use net_sdk::{Error, ErrorKind, Object, Value, Work, owned};
use tokio::runtime::{Builder, Handle, Runtime};

use crate::handles::{self, aspen_handle};
use crate::status::fault;

/// Threads of the mesh. They carry packets.
const THREADS: usize = 2;

static RUNTIME: Mutex<Option<(Runtime, u32)>> = Mutex::new(None);

/// The runtime, which is started if it is not there yet.
pub(crate) fn handle() -> Result<Handle, Error> {
    let mut slot = RUNTIME.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((runtime, process)) = &*slot {
        if *process == std::process::id() {
            return Ok(runtime.handle().clone());
        }
        let message = "aspen does not work in a process that was forked after its first use";
        return Err(Error::new(ErrorKind::Unavailable, message)
            .with_hint("Fork before it, or start a new program"));
    }
    let builder = Builder::new_multi_thread()
        .worker_threads(THREADS)
        .thread_name("aspen")
        .enable_all()
        .build();
    let runtime = builder.map_err(|error| {
        Error::new(ErrorKind::Internal, format!("cannot start threads: {error}"))
    })?;
    let handle = runtime.handle().clone();
    *slot = Some((runtime, std::process::id()));
    Ok(handle)
}

/// Milliseconds of the program as a time; negative ones are no limit.
pub(crate) fn limit(ms: i64) -> Option<Duration> {
    u64::try_from(ms).ok().map(Duration::from_millis)
}

/// A time as an argument of an operation.
pub(crate) fn seconds(time: Option<Duration>) -> Value {
    time.map(|time| time.as_secs_f64()).into()
}

/// Waits for the result of `work` on this thread, which is the program's. Gives up after `timeout`.
pub(crate) fn wait(work: Work, timeout: Option<Duration>) -> Result<Value, Error> {
    let work = std::panic::AssertUnwindSafe(work).catch_unwind();
    let done = handle()?.block_on(async {
        match timeout {
            Some(timeout) => tokio::time::timeout(timeout, work).await.ok(),
            None => Some(work.await),
        }
    });
    match done {
        Some(done) => done.unwrap_or_else(|_| Err(fault())),
        None => Err(Error::new(ErrorKind::TimedOut, "nothing came in time")),
    }
}

/// Begins an operation of an object. `Object::call` may need the runtime.
pub(crate) fn begin(
    object: Arc<dyn Object>,
    operation: &str,
    arguments: Vec<Value>,
) -> Result<Work, Error> {
    let handle = handle()?;
    let _runtime = handle.enter();
    let work = object.clone().call(operation, arguments);
    Ok(Box::pin(async move { work.await.map(|value| owned(value, &object)) }))
}

/// Does an operation of the object of a handle, and waits for its result.
pub(crate) fn run(
    object: aspen_handle,
    operation: &str,
    arguments: Vec<Value>,
) -> Result<Value, Error> {
    wait(begin(handles::object(object)?, operation, arguments)?, None)
}
