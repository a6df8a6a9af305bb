//! MCP over stdin and stdout, for a client that started this process.
//!
//! Invariants:
//! - Only protocol messages reach the client's stdout. Prints, panics and output of children go to the log.
//! - Logging never blocks: lines that the client does not read are dropped.
//! - Serving ends when stdin closes, stdout has no reader, or the parent process exits.

use core::pin::Pin;
use core::task::{Context, Poll, ready};
use core::time::Duration;
use std::fs::File;
use std::io::{self, PipeReader, Read, Write};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::UnixStream as StdUnixStream;
use std::sync::{Arc, mpsc};
use std::thread;

use rmcp::ServiceExt;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{FileType, OFlags, fstat};
use rustix::io::fcntl_dupfd_cloexec;
use rustix::process::{Pid, getppid};
use rustix::stdio::{dup2_stderr, dup2_stdin, dup2_stdout, stderr, stdin, stdout};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::UnixStream;
use tokio::net::unix::pipe;
use tokio::sync::Notify;
use tokio::time::{interval, sleep};

use crate::McpServer;
use crate::limits::{MCP_DRAIN_TIMEOUT, MCP_PARENT_INTERVAL};
use crate::lines::Lines;
use crate::service::Client;

impl McpServer {
    /// Serves the process that started this one over the standard streams, until it ends or closes them. Calls
    /// that run then have a second to finish.
    ///
    /// A thread that reads a terminal, or that a tool blocks, can hold up the end of a runtime;
    /// [`Self::run_stdio`] does not wait for it.
    ///
    /// # Errors
    ///
    /// If the streams cannot be used.
    #[net_task::boxed]
    pub async fn serve_stdio(&self) -> io::Result<()> {
        // Before the first answer, after which the parent may end at any time.
        let parent = getppid();
        let log = Log::begin()?;
        let client = Arc::new(Notify::new());
        let input = fcntl_dupfd_cloexec(stdin(), 3)?;
        let output = fcntl_dupfd_cloexec(log.client(), 3)?;
        dup2_stdin(File::open("/dev/null")?)?;
        let reader = Watched { stream: reader(input)?, gone: Arc::clone(&client) };
        let writer = Watched { stream: writer(output)?, gone: Arc::clone(&client) };
        let serving = async {
            self.shared.tool_list().await;
            // A client that leaves before it has said anything is no failure.
            if let Ok(running) = Client::new(self).serve(Lines::new(reader, writer)).await {
                let _ = running.waiting().await;
            }
        };
        tokio::select! {
            () = serving => {}
            () = async { client.notified().await; sleep(MCP_DRAIN_TIMEOUT).await } => {}
            () = parent_gone(parent) => {}
        }
        Ok(())
    }

    /// The same in a runtime of its own, which it does not wait for in the end: return from `main` after it.
    ///
    /// # Errors
    ///
    /// If the streams cannot be used, or no runtime can be started.
    pub fn run_stdio(&self) -> io::Result<()> {
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
        let result = runtime.block_on(self.serve_stdio());
        runtime.shutdown_background();
        result
    }
}

/// Waits until this process has another parent. The pipes of a parent can outlive it in other children.
async fn parent_gone(parent: Option<Pid>) {
    let mut interval = interval(MCP_PARENT_INTERVAL);
    while getppid() == parent {
        interval.tick().await;
    }
}

type Reader = Box<dyn AsyncRead + Send + Unpin>;
type Writer = Box<dyn AsyncWrite + Send + Unpin>;

fn reader(fd: OwnedFd) -> io::Result<Reader> {
    Ok(match FileType::from_raw_mode(fstat(&fd)?.st_mode) {
        FileType::Fifo => match reopen(&fd, OFlags::RDONLY) {
            Ok(file) => Box::new(pipe::Receiver::from_file(file)?),
            Err(_) => Box::new(tokio::fs::File::from_std(fd.into())),
        },
        FileType::Socket => Box::new(socket(fd)?),
        _ => Box::new(tokio::fs::File::from_std(fd.into())),
    })
}

fn writer(fd: OwnedFd) -> io::Result<Writer> {
    Ok(match FileType::from_raw_mode(fstat(&fd)?.st_mode) {
        FileType::Fifo => match reopen(&fd, OFlags::WRONLY) {
            Ok(file) => Box::new(pipe::Sender::from_file(file)?),
            Err(_) => Box::new(tokio::fs::File::from_std(fd.into())),
        },
        FileType::Socket => Box::new(socket(fd)?),
        _ => Box::new(tokio::fs::File::from_std(fd.into())),
    })
}

/// The pipe again, so that it is not blocking for this process alone. Where the system has no such path,
/// threads wait for it.
fn reopen(fd: &OwnedFd, access: OFlags) -> io::Result<File> {
    let flags = i32::try_from((OFlags::NONBLOCK | OFlags::CLOEXEC).bits()).unwrap_or_default();
    let is_read = access == OFlags::RDONLY;
    let path = format!("/proc/self/fd/{}", fd.as_raw_fd());
    File::options().read(is_read).write(!is_read).custom_flags(flags).open(path)
}

fn socket(fd: OwnedFd) -> io::Result<UnixStream> {
    let socket = StdUnixStream::from(fd);
    socket.set_nonblocking(true)?;
    UnixStream::from_std(socket)
}

/// A stream that says when the other end has gone.
struct Watched<S> {
    stream: S,
    gone: Arc<Notify>,
}

impl<S> Watched<S> {
    fn judge<T>(&self, result: io::Result<T>, is_end: bool) -> Poll<io::Result<T>> {
        if is_end || result.is_err() {
            self.gone.notify_one();
        }
        Poll::Ready(result)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let result = ready!(Pin::new(&mut self.stream).poll_read(cx, buffer));
        self.judge(result, buffer.filled().len() == before)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let result = ready!(Pin::new(&mut self.stream).poll_write(cx, bytes));
        self.judge(result, false)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = ready!(Pin::new(&mut self.stream).poll_flush(cx));
        self.judge(result, false)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// Takes what the process and its children write to stdout and stderr, and passes it on to stderr.
struct Log {
    stdout: OwnedFd,
    stderr: OwnedFd,
    copied: mpsc::Receiver<()>,
}

/// Bytes that fit into a pipe or a socket that has any space (POSIX, PIPE_BUF).
const CHUNK: usize = 4_096;

impl Log {
    fn begin() -> io::Result<Self> {
        let stdout = fcntl_dupfd_cloexec(stdout(), 3)?;
        let stderr = fcntl_dupfd_cloexec(stderr(), 3)?;
        let (reader, writer) = io::pipe()?;
        let target = File::from(stderr.try_clone()?);
        let (done, copied) = mpsc::channel();
        thread::Builder::new().name("log".to_owned()).spawn(move || {
            copy(reader, target);
            // The other end does not wait for ever.
            let _ = done.send(());
        })?;
        dup2_stdout(&writer)?;
        dup2_stderr(&writer)?;
        Ok(Self { stdout, stderr, copied })
    }

    /// The client's end of stdout.
    fn client(&self) -> &OwnedFd {
        &self.stdout
    }
}

impl Drop for Log {
    /// Gives stderr back and waits a moment for what was written last. Stdout stays with the log.
    fn drop(&mut self) {
        let given_back = dup2_stderr(&self.stderr).and_then(|()| dup2_stdout(&self.stderr));
        if given_back.is_ok() {
            // Children may still write.
            let _ = self.copied.recv_timeout(Duration::from_millis(100));
        }
    }
}

/// Copies to a file that may not be read, and says how much was left out.
fn copy(mut from: PipeReader, mut to: File) {
    let mut buffer = [0; CHUNK];
    let mut left_out = 0;
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        // A reader that was too slow once gets no more time.
        let max_wait = if left_out == 0 { Duration::from_millis(100) } else { Duration::ZERO };
        if !is_writable(&to, max_wait) {
            left_out += length;
            continue;
        }
        if left_out > 0 {
            let note = format!("[{left_out} bytes of the log were left out]\n");
            left_out = if to.write_all(note.as_bytes()).is_ok() { 0 } else { left_out };
            if !is_writable(&to, Duration::ZERO) {
                left_out += length;
                continue;
            }
        }
        // Without a reader there is nothing to tell.
        let _ = to.write_all(&buffer[..length]);
    }
}

fn is_writable(file: &File, max_wait: Duration) -> bool {
    let file = file.as_fd();
    let mut files = [PollFd::new(&file, PollFlags::OUT)];
    let max_wait = Timespec::try_from(max_wait).ok();
    matches!(poll(&mut files, max_wait.as_ref()), Ok(1..))
}
