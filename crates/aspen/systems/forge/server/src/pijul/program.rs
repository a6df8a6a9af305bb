//! Runs the installed `pijul`. Its licence, the GPL, rules out linking.
//!
//! Invariants: it reads no settings of the machine's user, and no variable of the node; its memory, files, time
//! and output are bounded; its caller has the permit of a fetch or a push.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use aspen_api::{ApiError, ErrorCode};
use tokio::process::Command;
use tokio::time::timeout;

use crate::limits::{
    GIT_COMMAND_TIME, GIT_PACK_TIME, MAX_GIT_OUTPUT_BYTES, MAX_PIJUL_DATABASE_BYTES,
    MAX_PIJUL_MEMORY_BYTES, PIJUL_CHECK_TIME,
};
use crate::process::{Process, ProcessLimits, read_up_to};
use crate::{ApiResult, file_error, too_large, unavailable};

/// Pijul is in beta. Members must compute equal states, and checks rely on how this version ends a session.
const VERSION: &str = "1.0.0-beta.26";

/// The path of the program. `FEATURE_DISABLED` unless the right version is installed.
pub(crate) async fn find() -> ApiResult<PathBuf> {
    let missing = |found: &str| {
        let text = format!(
            "Pijul repositories need pijul {VERSION} on every member, and this node has {found}. Run \"cargo \
             install pijul --version {VERSION} --locked\", and put the program on the node's PATH"
        );
        ApiError::new(ErrorCode::FeatureDisabled, text)
    };
    let path = crate::program::locate("pijul").ok_or_else(|| missing("none"))?;
    let output = Command::new(&path).arg("--version").kill_on_drop(true).output();
    let output = timeout(GIT_COMMAND_TIME, output).await.ok().and_then(Result::ok);
    let text = output.map(|output| output.stdout).unwrap_or_default();
    match String::from_utf8_lossy(&text).trim().strip_prefix("pijul ") {
        Some(VERSION) => Ok(path),
        other => Err(missing(other.unwrap_or("a pijul that does not start"))),
    }
}

/// A command that has not started yet.
pub(super) struct Call {
    command: Command,
    folder: PathBuf,
    time: Duration,
    allowance: ProcessLimits,
}

/// What a command did.
pub(super) struct Output {
    pub(super) stdout: Vec<u8>,
    /// The start of its error output, if it failed.
    pub(super) error: Option<String>,
}

impl Output {
    /// The output of a command that must succeed. Otherwise `INTERNAL_ERROR`.
    pub(super) fn checked(self) -> ApiResult<Vec<u8>> {
        self.error.map_or(Ok(self.stdout), |why| Err(failed(&why)))
    }
}

pub(super) fn failed(why: &str) -> ApiError {
    ApiError::new(ErrorCode::InternalError, format!("pijul failed: {why}"))
}

impl Call {
    /// A command in a repository. Its output is dropped.
    pub(super) fn new(program: &Path, folder: &Path, arguments: &[&str]) -> Self {
        let mut command = Command::new(program);
        command.args(arguments).current_dir(folder).env_clear().env("HOME", "/nonexistent");
        // The stack of each thread counts as memory.
        command.env("TOKIO_WORKER_THREADS", "2").stdin(Stdio::null()).stdout(Stdio::null());
        let allowance =
            ProcessLimits { memory: MAX_PIJUL_MEMORY_BYTES, file: Some(MAX_PIJUL_DATABASE_BYTES) };
        Self { command, folder: folder.to_owned(), time: PIJUL_CHECK_TIME, allowance }
    }

    /// The server that Pijul has for SSH, with a file of requests. Its output is kept.
    pub(super) fn session(program: &Path, folder: &Path, requests: File) -> Self {
        let mut call = Self::new(program, folder, &["protocol", "--version", "3"]);
        call.command.stdin(requests).stdout(Stdio::piped());
        call
    }

    /// Raises the limits, so that changes that have passed their checks always fit.
    pub(super) fn for_replay(self) -> Self {
        let allowance = ProcessLimits { memory: 2 * MAX_PIJUL_MEMORY_BYTES, file: None };
        Self { time: GIT_PACK_TIME, allowance, ..self }
    }

    /// Runs the command. Its failure is no error. `TOO_LARGE` if it exceeds a limit.
    pub(super) async fn run(mut self) -> ApiResult<Output> {
        let started = Process::start(&mut self.command, self.allowance, &self.folder);
        let mut process =
            started.map_err(|error| unavailable(format!("cannot start pijul: {error}")))?;
        let finished = timeout(self.time, async {
            let stdout = read_up_to(process.child.stdout.take(), MAX_GIT_OUTPUT_BYTES).await?;
            io::Result::Ok((stdout, process.finish().await?))
        });
        let seconds = self.time.as_secs();
        let late = |_| too_large(format!("pijul did not finish within {seconds} seconds"));
        let (stdout, (code, error)) = finished.await.map_err(late)?.map_err(file_error)?;
        if error.contains("No space left on device") {
            return Err(file_error(io::ErrorKind::StorageFull.into()));
        }
        if code.is_none() || stdout.len() == MAX_GIT_OUTPUT_BYTES {
            return Err(too_large("pijul needs more memory or disk than the node gives it"));
        }
        let error = error.trim_start_matches("Error: ");
        Ok(Output { stdout, error: (code != Some(0)).then(|| error.to_owned()) })
    }
}
