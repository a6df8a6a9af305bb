//! The threads on which the mesh runs, and their end.
//!
//! Invariants: they start with the first use, and end before the interpreter does; a process that was forked
//! from one that uses the mesh has none of the threads, and starts its own.

use std::sync::Mutex;
use std::time::Duration;

use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use pyo3::types::PyCFunction;
use tokio::runtime::{Builder, Handle, Runtime};

use crate::courier;

/// Threads of the mesh. They carry packets, and run no code of Python.
const THREADS: usize = 2;
/// Time that nodes have to deliver what was published, and leave the mesh.
const CLOSE_TIME: Duration = Duration::from_secs(3);
/// Time that work has to end with the interpreter.
const END_TIME: Duration = Duration::from_secs(1);

enum State {
    New,
    Running { runtime: Runtime, process: u32 },
    Ended,
}

/// Taken only with the interpreter's lock or at its end, so no other thread holds it during a fork.
static STATE: Mutex<State> = Mutex::new(State::New);

/// The runtime, which is started if it is not there yet.
pub(crate) fn handle() -> PyResult<Handle> {
    let mut state = STATE.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
    match &*state {
        State::Running { runtime, process } if *process == std::process::id() => {
            return Ok(runtime.handle().clone());
        }
        State::Ended => return Err(PyRuntimeError::new_err("the interpreter is shutting down")),
        State::New | State::Running { .. } => {}
    }
    let runtime = Builder::new_multi_thread()
        .worker_threads(THREADS)
        .thread_name("aspen")
        .enable_all()
        .build()
        .map_err(|error| PyRuntimeError::new_err(format!("cannot start threads: {error}")))?;
    let handle = runtime.handle().clone();
    let running = State::Running { runtime, process: std::process::id() };
    // Dropping the runtime of a parent would wait for threads that are not here.
    std::mem::forget(std::mem::replace(&mut *state, running));
    Ok(handle)
}

fn end() {
    let mut state = STATE.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
    let was = std::mem::replace(&mut *state, State::Ended);
    drop(state);
    match was {
        State::Running { runtime, process } if process == std::process::id() => {
            // Programs that end without closing their nodes have published events, too.
            let closing = async { tokio::time::timeout(CLOSE_TIME, net_sdk::close_all()).await };
            let _ = runtime.block_on(closing);
            runtime.shutdown_timeout(END_TIME);
            courier::end();
        }
        // The threads of the parent are not here to be ended.
        State::Running { runtime, .. } => std::mem::forget(runtime),
        State::New | State::Ended => {}
    }
}

/// Has the threads end when the interpreter begins to.
pub(crate) fn end_with_interpreter(py: Python<'_>) -> PyResult<()> {
    let end = PyCFunction::new_closure(py, None, None, |arguments, _| arguments.py().detach(end))?;
    py.import("atexit")?.call_method1("register", (end,)).map(drop)
}
