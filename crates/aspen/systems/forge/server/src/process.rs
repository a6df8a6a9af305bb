//! A process of git or Pijul with its limits. It leads a process group, so that its children end with it.

use std::io;
use std::path::Path;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;

/// Bytes of git's error output that are kept.
const ERROR_BYTES: usize = 4 << 10;

/// What a process and each of its children may use, in bytes. Only Linux enforces it.
#[derive(Clone, Copy)]
pub(crate) struct ProcessLimits {
    pub(crate) memory: u64,
    /// The size of each file that it writes.
    pub(crate) file: Option<u64>,
}

/// Killed with its children when it is dropped.
pub(crate) struct Process {
    pub(crate) child: Child,
    errors: JoinHandle<String>,
}

impl Process {
    /// Starts a command. Its error output will not name the folder that has `repository`.
    pub(crate) fn start(
        command: &mut Command,
        allowance: ProcessLimits,
        repository: &Path,
    ) -> io::Result<Self> {
        let mut child = command.stderr(Stdio::piped()).process_group(0).spawn()?;
        limit(&child, allowance);
        let mut pipe = child.stderr.take();
        let hidden = repository.parent().unwrap_or(repository).to_string_lossy().into_owned();
        let errors = net_task::spawn(async move {
            let start = read_up_to(pipe.as_mut(), ERROR_BYTES).await.unwrap_or_default();
            if let Some(rest) = &mut pipe {
                // The process must never wait for the pipe.
                let _ = tokio::io::copy(rest, &mut tokio::io::sink()).await;
            }
            String::from_utf8_lossy(&start).trim().replace(&hidden, "forge")
        });
        Ok(Self { child, errors })
    }

    /// Waits for its end. Returns its exit code, and the start of its error output. Call it once.
    pub(crate) async fn finish(&mut self) -> io::Result<(Option<i32>, String)> {
        Ok((self.child.wait().await?.code(), (&mut self.errors).await.unwrap_or_default()))
    }
}

/// `None` once the process was waited for: another process may have its number then.
fn pid(child: &Child) -> Option<Pid> {
    Pid::from_raw(child.id()?.try_into().ok()?)
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(group) = pid(&self.child) {
            // It fails if all have ended.
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

#[cfg(target_os = "linux")]
fn limit(child: &Child, allowance: ProcessLimits) {
    use rustix::process::{Resource, Rlimit, prlimit};
    let limits = [
        (Resource::Data, Some(allowance.memory)),
        (Resource::Fsize, allowance.file),
        (Resource::Core, Some(0)),
    ];
    for (resource, bytes) in limits {
        if let Some((pid, bytes)) = pid(child).zip(bytes) {
            // It fails if the process has ended, or has a lower limit already.
            let _ =
                prlimit(Some(pid), resource, Rlimit { current: Some(bytes), maximum: Some(bytes) });
        }
    }
}

#[cfg(not(target_os = "linux"))]
fn limit(_: &Child, _: ProcessLimits) {}

pub(crate) async fn read_up_to(
    pipe: Option<impl AsyncRead + Unpin>,
    limit: usize,
) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe {
        pipe.take(limit as u64).read_to_end(&mut bytes).await?;
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[tokio::test]
    async fn children_end_with_a_dropped_process() {
        let mut command = Command::new("sh");
        command
            .args(["-c", "(echo started; sleep 60; echo survived) & wait"])
            .stdout(Stdio::piped());
        let allowance = ProcessLimits { memory: 1 << 30, file: None };
        let mut process = Process::start(&mut command, allowance, Path::new("/a/b")).unwrap();
        let mut output = process.child.stdout.take().unwrap();
        output.read_exact(&mut [0; 8]).await.unwrap();
        drop(process);
        assert_eq!(read_up_to(Some(output), 100).await.unwrap(), b"");
    }
}
