//! Starts the SQL engine's process, and the threads that serve it.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream as Socket;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::LazyLock;

use net_sql_wire::limits::MAX_ENGINE_BYTES;
use net_sql_wire::{ErrorKind, PROTOCOL, QueryError, QueryResult};
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use tokio::process::{Child, Command};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

const PROGRAM: &str = "net-sql";

/// Maximum size in bytes of an engine's last words that are read.
const MAX_STDERR_BYTES: u64 = 2_000;

/// Its threads never end. That matters, since the kernel kills an engine with the thread that started it.
static RUNTIME: LazyLock<io::Result<Runtime>> =
    LazyLock::new(|| Builder::new_multi_thread().thread_name("query").enable_all().build());

/// Does work on the threads for queries. Dropping the future ends it.
pub(crate) async fn on_query_threads<T: Send + 'static>(
    work: impl Future<Output = QueryResult<T>> + Send + 'static,
) -> QueryResult<T> {
    let mut task = JoinSet::new();
    task.spawn_on(work, RUNTIME.as_ref().map_err(cannot_start)?.handle());
    let result = task.join_next().await.and_then(Result::ok);
    result.unwrap_or_else(|| {
        Err(ErrorKind::Failed.error("the node has failed in this query; see its log"))
    })
}

fn cannot_start(error: &io::Error) -> QueryError {
    match error.kind() {
        io::ErrorKind::NotFound => ErrorKind::Unsupported.error(
            "the node lacks the SQL engine: put the program net-sql beside the node's program. Packages \
             contain it, and `sql/build` builds it from the source",
        ),
        _ => ErrorKind::Unavailable.error(format!("cannot start the SQL engine: {error}")),
    }
}

/// The engine beside this program, or else in `PATH`.
fn program() -> io::Result<PathBuf> {
    let beside = std::env::current_exe().map(|own| own.with_file_name(PROGRAM));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let others =
        std::env::split_paths(&path).filter(|it| it.is_absolute()).map(|it| it.join(PROGRAM));
    beside.into_iter().chain(others).find(|it| it.is_file()).ok_or(io::ErrorKind::NotFound.into())
}

/// Fails with advice if this node lacks the engine.
pub fn find_engine() -> QueryResult<()> {
    program().map(drop).map_err(|error| cannot_start(&error))
}

/// A running engine. Dropping it kills the process.
pub(crate) struct Engine(Child);

impl Engine {
    /// Starts an engine, and returns the socket to it. `client` carries PostgreSQL's protocol.
    pub(crate) fn start(client: Option<Socket>) -> QueryResult<(Self, UnixStream)> {
        let start = || {
            let (own, theirs) = Socket::pair()?;
            own.set_nonblocking(true)?;
            let client = client.map_or_else(|| Socket::pair().map(|(unused, _)| unused), Ok)?;
            let mut command = Command::new(program()?);
            // The node's environment may have secrets.
            command.arg(PROTOCOL).env_clear().kill_on_drop(true);
            command
                .stdin(OwnedFd::from(theirs))
                .stdout(OwnedFd::from(client))
                .stderr(Stdio::piped());
            Ok((Self(command.spawn()?), UnixStream::from_std(own)?))
        };
        start().map_err(|error| cannot_start(&error))
    }

    /// Waits for the end of the process, and explains it.
    pub(crate) async fn ended(&mut self) -> QueryResult<()> {
        let mut said = Vec::new();
        if let Some(stderr) = self.0.stderr.take() {
            // The status tells enough without the text.
            let _ = stderr.take(MAX_STDERR_BYTES).read_to_end(&mut said).await;
        }
        let status = self.0.wait().await.map_err(|error| cannot_start(&error))?;
        let said = String::from_utf8_lossy(&said);
        Err(match status.code() {
            Some(0) => return Ok(()),
            Some(2) => ErrorKind::Unsupported.error(said.trim()),
            _ if said.contains("alloc") => ErrorKind::TooLarge.error(format!(
                "the query needs more than {} MiB of memory. Select fewer or shorter values",
                MAX_ENGINE_BYTES >> 20
            )),
            _ if said.contains("overflowed its stack") => {
                ErrorKind::Invalid.error("the query is nested too deeply")
            }
            _ if status.signal().is_some() && said.is_empty() => ErrorKind::Unavailable.error(
                format!("the SQL engine was stopped ({status}). Its machine may lack memory"),
            ),
            _ => ErrorKind::Failed
                .error(format!("the SQL engine has failed ({status}): {}", said.trim())),
        })
    }
}
