//! Futures of Rust as futures of asyncio.
//!
//! Invariants: cancelling the future of asyncio drops that of Rust; a panic becomes an exception.

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;
use net_sdk::{Error, ErrorKind, Value, Work};
use pyo3::exceptions::PyStopIteration;
use pyo3::prelude::*;
use tokio::runtime::Handle;
use tokio::task::AbortHandle;

use crate::inbox::Inbox;
use crate::values::{exception, python_of};

/// A result that is there at once, with what Python needs to await it.
#[pyclass(frozen, module = "aspen._native")]
pub(crate) struct Ready(Py<PyAny>);

impl Ready {
    pub(crate) fn with(py: Python<'_>, value: Value) -> PyResult<Bound<'_, PyAny>> {
        Ok(Bound::new(py, Self(python_of(py, value)?.unbind()))?.into_any())
    }
}

#[pymethods]
impl Ready {
    fn __await__(slf: PyRef<'_, Self>) -> PyRef<'_, Self> {
        slf
    }

    fn __iter__(slf: PyRef<'_, Self>) -> PyRef<'_, Self> {
        slf
    }

    fn __next__(&self, py: Python<'_>) -> PyResult<()> {
        // A tuple as the only argument would be taken for all arguments.
        Err(PyStopIteration::new_err((self.0.clone_ref(py),)))
    }

    fn done(&self) -> bool {
        true
    }

    fn result(&self, py: Python<'_>) -> Py<PyAny> {
        self.0.clone_ref(py)
    }

    fn cancel(&self) -> bool {
        false
    }
}

/// Drops the work of a future that is done or cancelled.
#[pyclass(frozen)]
struct Abort(AbortHandle);

#[pymethods]
impl Abort {
    fn __call__(&self, _future: &Bound<'_, PyAny>) {
        self.0.abort();
    }
}

/// The error of an operation that panicked.
pub(crate) fn fault() -> Error {
    Error::new(ErrorKind::Internal, "a fault in aspen ended this operation")
        .with_hint("Please report it")
}

/// Runs `work` on the threads of the mesh, and returns a future of asyncio for its result.
pub(crate) fn spawn<'py>(
    py: Python<'py>,
    runtime: &Handle,
    work: Work,
) -> PyResult<Bound<'py, PyAny>> {
    let (event_loop, inbox) = Inbox::current(py)?;
    let future = event_loop.call_method0("create_future")?;
    let waiting = future.clone().unbind();
    let task = runtime.spawn(async move {
        let result = AssertUnwindSafe(work).catch_unwind().await.unwrap_or_else(|_| Err(fault()));
        inbox.send(move |py| settle(waiting.bind(py), result));
    });
    future.call_method1("add_done_callback", (Abort(task.abort_handle()),))?;
    Ok(future)
}

/// Ends a future, on its event loop.
fn settle(future: &Bound<'_, PyAny>, result: Result<Value, Error>) {
    let py = future.py();
    let is_done = future.call_method0("done").and_then(|done| done.is_truthy());
    if is_done.unwrap_or(true) {
        return;
    }
    let value = match result {
        Ok(value) => python_of(py, value),
        Err(error) => Err(exception(py, &error)),
    };
    let ended = match value {
        Ok(value) => future.call_method1("set_result", (value,)),
        Err(error) => future.call_method1("set_exception", (error.into_value(py),)),
    };
    if let Err(error) = ended {
        error.write_unraisable(py, Some(future));
    }
}
