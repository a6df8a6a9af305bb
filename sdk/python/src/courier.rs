//! The one thread that starts functions for programs without an event loop.
//!
//! The threads of the mesh must not wait for the interpreter's lock. They hand their work to this thread, which
//! takes the lock once for all that is there. The work only begins something: a thread of Python does it.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;

use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;

use crate::inbox::Job;

/// The thread that starts functions for programs without an event loop.
pub(crate) struct Courier {
    process: u32,
    /// `None` once the interpreter ends.
    thread: Mutex<Option<(Sender<Job>, JoinHandle<()>)>>,
}

/// Taken only with the interpreter's lock or at its end, so no other thread holds it during a fork.
static COURIER: Mutex<Option<Arc<Courier>>> = Mutex::new(None);

impl Courier {
    /// The courier of this process, which is started if it is not there yet.
    pub(crate) fn current() -> PyResult<Arc<Self>> {
        let mut current = COURIER.lock().unwrap_or_else(PoisonError::into_inner);
        let process = std::process::id();
        if let Some(courier) = current.as_ref().filter(|courier| courier.process == process) {
            return Ok(courier.clone());
        }
        let (sender, jobs) = channel();
        let thread = std::thread::Builder::new().name("aspen-python".to_owned());
        let thread = thread
            .spawn(move || run(&jobs))
            .map_err(|error| PyRuntimeError::new_err(format!("cannot start a thread: {error}")))?;
        let courier = Arc::new(Self { process, thread: Mutex::new(Some((sender, thread))) });
        // The thread of a parent is not here.
        std::mem::forget(current.replace(courier.clone()));
        Ok(courier)
    }

    /// Has `job` run on the thread. Drops it if the interpreter ends.
    pub(crate) fn send(&self, job: impl FnOnce(Python<'_>) + Send + 'static) {
        if let Some((sender, _)) = &*self.thread.lock().unwrap_or_else(PoisonError::into_inner) {
            // The thread ends only after the last sender.
            let _ = sender.send(Box::new(job));
        }
    }
}

/// Ends the thread, and waits for it.
pub(crate) fn end() {
    let current = COURIER.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let Some(courier) = current.filter(|courier| courier.process == std::process::id()) else {
        return;
    };
    let ended = courier.thread.lock().unwrap_or_else(PoisonError::into_inner).take();
    if let Some((sender, thread)) = ended {
        drop(sender);
        // It panics only with the interpreter.
        let _ = thread.join();
    }
}

fn run(jobs: &Receiver<Job>) {
    while let Ok(first) = jobs.recv() {
        let done = Python::try_attach(|py| {
            first(py);
            while let Ok(job) = jobs.try_recv() {
                job(py);
            }
        });
        if done.is_none() {
            return;
        }
    }
}
