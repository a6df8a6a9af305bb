//! Work that the mesh has for an event loop of asyncio.
//!
//! Python code may hold the interpreter's lock for long. The threads of the mesh must not wait for it, or peers
//! would take this node for dead. So they put the work into a queue, and wake the loop through a socket that it
//! watches.
//!
//! Invariant: work runs in the order in which it was sent.

use std::cell::RefCell;
use std::io::{Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, PoisonError};

use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;

/// Work for Python.
pub(crate) type Job = Box<dyn FnOnce(Python<'_>) + Send>;

/// The work that waits for an event loop of asyncio.
pub(crate) struct Inbox {
    /// `None` once the loop is closed.
    jobs: Mutex<Option<Vec<Job>>>,
    /// A byte in it says that there is work.
    wakes: UnixStream,
}

/// An inbox, as Python keeps it for an event loop.
#[pyclass(frozen)]
struct Kept(Arc<Inbox>);

thread_local! {
    /// The loop that this thread runs, and its inbox. The reference keeps other loops from having its address.
    static CURRENT: RefCell<Option<(Py<PyAny>, Arc<Inbox>)>> = const { RefCell::new(None) };
}

/// What an event loop calls when there is work. It drops this when it is closed.
#[pyclass(frozen)]
struct Drain {
    inbox: Arc<Inbox>,
    woken: UnixStream,
    process: u32,
}

impl Drop for Drain {
    fn drop(&mut self) {
        // The work belongs to the parent of a forked process.
        if self.process != std::process::id() {
            return std::mem::forget(self.inbox.clone());
        }
        // What waits for an answer of this work fails then.
        let jobs = self.inbox.jobs().take();
        drop(jobs);
    }
}

#[pymethods]
impl Drain {
    fn __call__(&self, py: Python<'_>) {
        let mut bytes = [0; 64];
        // There may be none: then the work was done with that of the last byte.
        let _ = (&self.woken).read(&mut bytes);
        let jobs = self.inbox.jobs().replace(Vec::new());
        for job in jobs.into_iter().flatten() {
            job(py);
        }
    }
}

impl Inbox {
    fn jobs(&self) -> std::sync::MutexGuard<'_, Option<Vec<Job>>> {
        self.jobs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The event loop that runs this code, and its inbox.
    pub(crate) fn current(py: Python<'_>) -> PyResult<(Bound<'_, PyAny>, Arc<Self>)> {
        static GET: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        let event_loop = GET.import(py, "asyncio", "get_running_loop")?.call0()?;
        let known = CURRENT.with_borrow(|current| {
            let (known, inbox) = current.as_ref()?;
            known.is(&event_loop).then(|| inbox.clone())
        });
        if let Some(inbox) = known {
            return Ok((event_loop, inbox));
        }
        let inbox = Self::of(py, &event_loop)?;
        let new = (event_loop.clone().unbind(), inbox.clone());
        // The old one is dropped outside: that may run code of Python.
        let old = CURRENT.replace(Some(new));
        drop(old);
        Ok((event_loop, inbox))
    }

    /// The inbox of an event loop, which has one as long as it lives.
    fn of(py: Python<'_>, event_loop: &Bound<'_, PyAny>) -> PyResult<Arc<Self>> {
        static ALL: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        let all = ALL.get_or_try_init(py, || {
            Ok::<_, PyErr>(py.import("weakref")?.getattr("WeakKeyDictionary")?.call0()?.unbind())
        })?;
        let all = all.bind(py);
        if let Ok(known) = all.get_item(event_loop) {
            return Ok(known.cast::<Kept>()?.get().0.clone());
        }
        let failed = |error| PyRuntimeError::new_err(format!("cannot make a socket: {error}"));
        let (wakes, woken) = UnixStream::pair().map_err(failed)?;
        wakes.set_nonblocking(true).and_then(|()| woken.set_nonblocking(true)).map_err(failed)?;
        let inbox = Arc::new(Self { jobs: Mutex::new(Some(Vec::new())), wakes });
        let socket = woken.as_raw_fd();
        let drain = Drain { inbox: inbox.clone(), woken, process: std::process::id() };
        event_loop.call_method1("add_reader", (socket, drain))?;
        all.set_item(event_loop, Kept(inbox.clone()))?;
        Ok(inbox)
    }

    /// Has `job` run on the event loop. Drops it if the loop is closed.
    pub(crate) fn send(&self, job: impl FnOnce(Python<'_>) + Send + 'static) {
        let is_first = match &mut *self.jobs() {
            Some(jobs) => {
                jobs.push(Box::new(job));
                jobs.len() == 1
            }
            None => return,
        };
        if is_first {
            // If it is full, the loop wakes anyway.
            let _ = (&self.wakes).write(&[1]);
        }
    }
}
