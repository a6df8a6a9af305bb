//! Functions of Python that answer calls.
//!
//! Invariants: a function runs on the event loop or in the threads that it was given with; it is cancelled when
//! its caller is gone.

use std::sync::{Arc, Mutex, PoisonError};

use net_sdk::{Error, ErrorKind, Value, Work};
use pyo3::prelude::*;
use pyo3::types::PyTuple;
use tokio::sync::oneshot;

use crate::courier::Courier;
use crate::inbox::Inbox;
use crate::values::{python_of, value_of};

/// Where Python code runs: on an event loop, or on the courier's thread.
#[derive(Clone)]
enum Executor {
    Loop(Arc<Inbox>),
    Thread(Arc<Courier>),
}

impl Executor {
    fn send(&self, job: impl FnOnce(Python<'_>) + Send + 'static) {
        match self {
            Self::Loop(inbox) => inbox.send(job),
            Self::Thread(courier) => courier.send(job),
        }
    }
}

/// A function that answers calls. `answer` gets an object that takes the result, and the arguments, and returns
/// something with `cancel()`. It must not wait. It runs on this event loop, or on a thread of its own.
#[pyclass(frozen, module = "aspen._native")]
pub(crate) struct Function {
    executor: Executor,
    answer: Arc<Py<PyAny>>,
}

#[pymethods]
impl Function {
    #[new]
    fn new(py: Python<'_>, answer: Py<PyAny>, on_event_loop: bool) -> PyResult<Self> {
        let executor = if on_event_loop {
            Executor::Loop(Inbox::current(py)?.1)
        } else {
            Executor::Thread(Courier::current()?)
        };
        Ok(Self { executor, answer: Arc::new(answer) })
    }
}

/// Takes the result of a function.
#[pyclass(frozen)]
struct Reply(Mutex<Option<oneshot::Sender<Result<Value, Error>>>>);

impl Reply {
    fn send(&self, result: Result<Value, Error>) {
        let sender = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        // Without a receiver the caller is gone.
        let _ = sender.map(|sender| sender.send(result));
    }
}

#[pymethods]
impl Reply {
    fn ok(&self, result: &Bound<'_, PyAny>) -> PyResult<()> {
        self.send(Ok(value_of(result)?));
        Ok(())
    }

    fn fail(&self, class: &str, message: String, code: String) {
        self.send(Err(Error::new(ErrorKind::of_class(class), message).with_code(code)));
    }
}

/// What runs the function, with `cancel()`.
type Task = Arc<Mutex<Option<Py<PyAny>>>>;

/// Cancels a function when its call ends without a result.
struct Running {
    executor: Executor,
    task: Task,
    is_answered: bool,
}

impl Drop for Running {
    fn drop(&mut self) {
        if self.is_answered {
            return;
        }
        let task = self.task.clone();
        // It comes after the job that starts the function.
        self.executor.send(move |py| {
            let task = task.lock().unwrap_or_else(PoisonError::into_inner).take();
            if let Some(Err(error)) = task.map(|task| task.call_method0(py, "cancel")) {
                error.write_unraisable(py, None);
            }
        });
    }
}

fn begin(
    py: Python<'_>,
    answer: &Py<PyAny>,
    reply: Reply,
    arguments: Vec<Value>,
) -> PyResult<Py<PyAny>> {
    let mut all = vec![Bound::new(py, reply)?.into_any()];
    for argument in arguments {
        all.push(python_of(py, argument)?);
    }
    answer.call1(py, PyTuple::new(py, all)?)
}

impl net_sdk::Function for Function {
    fn call(&self, arguments: Vec<Value>) -> Work {
        let (sender, result) = oneshot::channel();
        let executor = self.executor.clone();
        let answer = self.answer.clone();
        Box::pin(async move {
            let task = Task::default();
            let started = task.clone();
            executor.send(move |py| {
                match begin(py, &answer, Reply(Mutex::new(Some(sender))), arguments) {
                    Ok(begun) => {
                        *started.lock().unwrap_or_else(PoisonError::into_inner) = Some(begun);
                    }
                    Err(error) => error.write_unraisable(py, Some(answer.bind(py))),
                }
            });
            let mut running = Running { executor, task, is_answered: false };
            let result = result.await;
            running.is_answered = result.is_ok();
            result.unwrap_or_else(|_| {
                let message = "the program that serves this method has stopped it";
                Err(Error::new(ErrorKind::Internal, message))
            })
        })
    }
}
