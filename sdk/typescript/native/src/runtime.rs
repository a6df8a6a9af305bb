//! The threads on which the mesh runs. They start with the first use, and end with the process.

use std::sync::OnceLock;

use napi::{Error, Result, Status};
use tokio::runtime::{Builder, Handle, Runtime};

/// Threads of the mesh. They carry packets, and run no JavaScript.
const THREADS: usize = 2;

/// The runtime, which is started if it is not there yet.
pub(crate) fn handle() -> Result<Handle> {
    static RUNTIME: OnceLock<std::io::Result<Runtime>> = OnceLock::new();
    let start = || {
        Builder::new_multi_thread()
            .worker_threads(THREADS)
            .thread_name("aspen")
            .enable_all()
            .build()
    };
    match RUNTIME.get_or_init(start) {
        Ok(runtime) => Ok(runtime.handle().clone()),
        Err(error) => {
            Err(Error::new(Status::GenericFailure, format!("cannot start threads: {error}")))
        }
    }
}
