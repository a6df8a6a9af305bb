//! Objects of the engine, as Python holds them.
//!
//! Invariant: a forked process neither uses nor ends an object of its parent. Both share its sockets and files.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::FutureExt;
use net_sdk::{Error, ErrorKind, Value, Work, owned};
use pyo3::prelude::*;
use pyo3::types::PyTuple;

use crate::bridge::{Ready, fault, spawn};
use crate::runtime;
use crate::values::{exception, value_of};

/// Time between two looks for signals such as Ctrl-C while Python waits.
const SIGNAL_TIME: Duration = Duration::from_millis(100);

/// Something with operations.
#[pyclass(frozen, module = "aspen._native")]
pub(crate) struct Object {
    inner: Arc<dyn net_sdk::Object>,
    process: u32,
}

impl Drop for Object {
    fn drop(&mut self) {
        if self.process != std::process::id() {
            std::mem::forget(self.inner.clone());
        }
    }
}

/// The object where everything begins.
#[pyfunction]
pub(crate) fn engine() -> Object {
    Object::new(Arc::new(aspen_sdk::Engine::default()))
}

/// The object that starts event buses.
#[pyfunction]
pub(crate) fn buses() -> Object {
    Object::new(Arc::new(net_sdk_bus::Buses))
}

impl Object {
    pub(crate) fn new(inner: Arc<dyn net_sdk::Object>) -> Self {
        Self { inner, process: std::process::id() }
    }

    /// The object of the engine, if it belongs to this process.
    pub(crate) fn own(&self, py: Python<'_>) -> PyResult<Arc<dyn net_sdk::Object>> {
        if self.process == std::process::id() {
            return Ok(self.inner.clone());
        }
        let name = self.inner.class().name;
        let message = format!("this {name} belongs to the process from which this one was forked");
        let error =
            Error::new(ErrorKind::Closed, message).with_hint("Connect again after the fork");
        Err(exception(py, &error))
    }

    fn begin(&self, operation: &str, arguments: &Bound<'_, PyTuple>) -> PyResult<Work> {
        let owner = match self.own(arguments.py()) {
            // A child may leave the `with` blocks of its parent.
            Err(_) if operation == "close" => return Ok(Box::pin(async { Ok(Value::Null) })),
            owner => owner?,
        };
        let arguments = arguments.iter().map(|argument| value_of(&argument));
        let work = owner.clone().call(operation, arguments.collect::<PyResult<_>>()?);
        Ok(Box::pin(async move { work.await.map(|value| owned(value, &owner)) }))
    }
}

#[pymethods]
impl Object {
    fn __repr__(&self) -> String {
        format!("<aspen {}>", self.inner.class().name)
    }

    /// Begins an operation, and returns something to await. Raises errors that are known at once.
    #[pyo3(signature = (operation, *arguments))]
    fn call<'py>(
        &self,
        py: Python<'py>,
        operation: &str,
        arguments: &Bound<'py, PyTuple>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let runtime = runtime::handle()?;
        let mut work = self.begin(operation, arguments)?;
        let begun = py.detach(|| {
            let _runtime = runtime.enter();
            let mut context = Context::from_waker(Waker::noop());
            let poll = AssertUnwindSafe(|| work.as_mut().poll(&mut context));
            std::panic::catch_unwind(poll).unwrap_or_else(|_| Poll::Ready(Err(fault())))
        });
        match begun {
            Poll::Ready(Ok(value)) => Ready::with(py, value),
            Poll::Ready(Err(error)) => Err(exception(py, &error)),
            Poll::Pending => spawn(py, &runtime, work),
        }
    }

    /// Does an operation, and waits for its result.
    #[pyo3(signature = (operation, *arguments))]
    fn call_blocking<'py>(
        &self,
        py: Python<'py>,
        operation: &str,
        arguments: &Bound<'py, PyTuple>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let runtime = runtime::handle()?;
        let work = self.begin(operation, arguments)?;
        let mut work = AssertUnwindSafe(work).catch_unwind();
        loop {
            let waited = py.detach(|| {
                runtime.block_on(async { tokio::time::timeout(SIGNAL_TIME, &mut work).await })
            });
            match waited {
                Ok(done) => {
                    let done: Result<Value, Error> = done.unwrap_or_else(|_| Err(fault()));
                    return crate::values::python_of(py, done.map_err(|e| exception(py, &e))?);
                }
                Err(_) => py.check_signals()?,
            }
        }
    }
}
