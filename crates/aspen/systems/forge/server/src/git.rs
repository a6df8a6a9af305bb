//! Runs the installed `git`.
//!
//! Invariants: git reads no settings of the machine or its user, and no variable of the node but `PATH`; the
//! number of processes, their time and their output are bounded; a process ends when its caller is dropped.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use aspen_api::{ApiError, ErrorCode};
use aspen_forge::Oid;
use bytes::{Bytes, BytesMut};
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt, stream};
use net_task::Permit;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;
use tokio::time::{Instant, timeout, timeout_at};

use crate::limits::{
    GIT_COMMAND_TIME, GIT_PACK_TIME, MAX_GIT_ALLOCATION_BYTES, MAX_GIT_MEMORY_BYTES,
    MAX_GIT_OUTPUT_BYTES, MAX_GIT_PACK_MEMORY_BYTES,
};
use crate::process::{Process, ProcessLimits, read_up_to};
use crate::program::Program;
use crate::quotas::Scratch;
use crate::scrub::Reason;
use crate::{ApiResult, unavailable};

/// Git in one bare repository.
#[derive(Clone)]
pub struct Git {
    pub(crate) program: Arc<Program>,
    pub(crate) folder: PathBuf,
    /// The folder that gets new objects in place of the repository.
    pub(crate) quarantine: Option<Arc<Scratch>>,
    /// The quota that temporary files of the repository count for.
    pub(crate) team: Option<Arc<str>>,
}

/// A git command that has not started yet.
pub struct GitCall {
    git: Git,
    arguments: Vec<std::ffi::OsString>,
    variables: Vec<(&'static str, String)>,
    input: Option<BoxStream<'static, ApiResult<Bytes>>>,
    files: (Option<File>, Option<File>),
    limit: usize,
    time: Duration,
    allowance: ProcessLimits,
    /// Whether the caller has a permit that covers it.
    has_permit: bool,
}

/// What a git command did.
#[derive(Debug)]
pub struct GitOutput {
    /// Its exit code; `None` if it was stopped.
    pub code: Option<i32>,
    /// Its output, up to the limit.
    pub stdout: Vec<u8>,
    /// Whether it had more output, and was stopped for that.
    pub is_truncated: bool,
    /// The start of its error output, without the node's paths.
    pub stderr: String,
}

impl Git {
    /// A command such as `["log", "-1"]`. Put `--end-of-options` before arguments that callers choose, and `--`
    /// before paths. Paths are never patterns.
    pub fn call(&self, arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> GitCall {
        GitCall {
            git: self.clone(),
            arguments: arguments.into_iter().map(|word| word.as_ref().to_owned()).collect(),
            variables: Vec::new(),
            input: None,
            files: (None, None),
            limit: MAX_GIT_OUTPUT_BYTES,
            time: GIT_COMMAND_TIME,
            allowance: ProcessLimits { memory: MAX_GIT_MEMORY_BYTES, file: None },
            has_permit: false,
        }
    }

    /// After a fatal error in a cache, has the cache checked: it may have lost files.
    fn note_exit(&self, code: Option<i32>) {
        if code == Some(128) && self.quarantine.is_none() {
            self.program.suspects.add(&self.folder, Reason::GitFailed);
        }
    }

    /// The server of fetches.
    pub(crate) fn upload_pack(&self, options: &[&str]) -> GitCall {
        let words = ["upload-pack", "--strict"].iter().chain(options).map(Path::new);
        self.call(words.chain([&*self.folder])).for_packs()
    }

    /// Id and type of the object that each name stands for, such as `main^{commit}` or `main:README.md`; `None`
    /// if there is no such object.
    #[net_task::boxed]
    pub async fn objects(&self, names: &[String]) -> ApiResult<Vec<Option<(Oid, String)>>> {
        let line = |name: &String| {
            if name.contains(['\n', '\r', '\0']) { "\n".to_owned() } else { format!("{name}\n") }
        };
        let call = self.call(["cat-file", "--batch-check=%(objectname) %(objecttype)"]);
        let text = call.input(names.iter().map(line).collect::<String>()).text().await?;
        let object = |line: &str| {
            let (id, kind) = line.split_once(' ')?;
            let is_found = ["commit", "tree", "blob", "tag"].contains(&kind);
            Some((id.parse().ok().filter(|_| is_found)?, kind.to_owned()))
        };
        let mut lines = text.lines();
        Ok(names.iter().map(|_| lines.next().and_then(object)).collect())
    }

    /// The newest commits in the history of both commits, in order of their ids; none if their histories are
    /// unrelated.
    pub(crate) async fn merge_bases(&self, one: Oid, other: Oid) -> ApiResult<Vec<Oid>> {
        let call = self.call(["merge-base", "--all", &one.to_string(), &other.to_string()]);
        let output = call.run().await?;
        if output.code == Some(1) {
            return Ok(Vec::new());
        }
        let mut all: Vec<_> = object_ids(&output.checked()?).collect();
        all.sort_unstable();
        Ok(all)
    }
}

/// The lines of an output that are object ids.
pub(crate) fn object_ids(output: &[u8]) -> impl Iterator<Item = Oid> {
    output.split(|byte| *byte == b'\n').filter_map(|line| str::from_utf8(line).ok()?.parse().ok())
}

impl GitOutput {
    /// The output of a command that succeeded and was not cut.
    pub fn checked(self) -> ApiResult<Vec<u8>> {
        match (self.is_truncated, self.code) {
            (true, _) => Err(crate::too_large("git has more output than the node keeps in memory")),
            (false, Some(0)) => Ok(self.stdout),
            (false, _) if self.stderr.to_lowercase().contains("out of memory") => {
                Err(crate::too_large("git needs more memory than the node gives it"))
            }
            (false, _) if self.stderr.contains("No space left on device") => {
                Err(crate::file_error(io::ErrorKind::StorageFull.into()))
            }
            (false, None) => Err(crate::too_large(
                "git was stopped; the disk or the memory of the node may be almost full",
            )),
            (false, _) => {
                let text = format!("git failed: {}", self.stderr);
                Err(ApiError::new(ErrorCode::InternalError, text))
            }
        }
    }

    /// The object id in the first line of such a command.
    pub fn oid(self) -> ApiResult<Oid> {
        let text = String::from_utf8_lossy(&self.checked()?).into_owned();
        let oid = text.lines().next().and_then(|line| line.parse().ok());
        oid.ok_or_else(|| ApiError::new(ErrorCode::InternalError, "git printed no object id"))
    }
}

impl GitCall {
    /// Gives the command bytes as its input.
    #[must_use]
    pub fn input(self, input: impl Into<Bytes>) -> Self {
        self.input_stream(stream::iter([Ok(input.into())]).boxed())
    }

    /// Gives the command its input as it comes. An error ends the input.
    pub(crate) fn input_stream(self, input: BoxStream<'static, ApiResult<Bytes>>) -> Self {
        Self { input: Some(input), ..self }
    }

    /// Gives the command a file as its input.
    pub(crate) fn input_file(mut self, file: File) -> Self {
        self.files.0 = Some(file);
        self
    }

    /// Sends the output of the command to a file.
    pub(crate) fn output_file(mut self, file: File) -> Self {
        self.files.1 = Some(file);
        self
    }

    /// Sets an environment variable.
    pub(crate) fn variable(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.variables.push((name, value.into()));
        self
    }

    /// Stops the command after so many bytes of output, instead of 16 MiB.
    #[must_use]
    pub fn limit(self, limit: usize) -> Self {
        Self { limit, ..self }
    }

    /// Stops the command after this time, instead of 20 seconds.
    #[must_use]
    pub fn within(self, time: Duration) -> Self {
        Self { time, ..self }
    }

    /// On Linux, lets the command allocate so many bytes in all, instead of 512 MiB; it then fails with
    /// `TOO_LARGE`. A few small trees can name a billion files, and a diff keeps all names in memory.
    #[must_use]
    pub fn memory(self, memory: u64) -> Self {
        Self { allowance: ProcessLimits { memory, ..self.allowance }, ..self }
    }

    /// Gives the command the time and the memory to check or build a large pack.
    pub(crate) fn for_packs(self) -> Self {
        self.within(GIT_PACK_TIME).memory(MAX_GIT_PACK_MEMORY_BYTES)
    }

    /// For checking or exporting a pack, which may write a file of so many bytes. The caller has a permit, so
    /// it takes none from pages and fetches.
    pub(crate) fn for_new_pack(self, bytes: u64) -> Self {
        let call = self.for_packs();
        Self {
            allowance: ProcessLimits { file: Some(bytes), ..call.allowance },
            has_permit: true,
            ..call
        }
    }

    /// For a further check of a push, which has a permit.
    pub(crate) fn in_push(self) -> Self {
        Self { has_permit: true, ..self.for_packs() }
    }

    /// Starts the command. It takes no permit, and has no limit on its time.
    pub(crate) async fn spawn(&mut self) -> ApiResult<Process> {
        let Git { program, folder, quarantine, .. } = &self.git;
        let mut command = Command::new(program.path().await?);
        command.args(&self.arguments).env_clear();
        command.envs(std::env::var_os("PATH").map(|path| ("PATH", path))).env("GIT_DIR", folder);
        command.envs([("LC_ALL", "C"), ("GIT_CONFIG_NOSYSTEM", "1"), ("GIT_ATTR_NOSYSTEM", "1")]);
        command.envs([("GIT_NO_REPLACE_OBJECTS", "1"), ("GIT_LITERAL_PATHSPECS", "1")]);
        command.env("GIT_ALLOC_LIMIT", MAX_GIT_ALLOCATION_BYTES.to_string());
        command.envs(self.variables.iter().cloned());
        command.envs(quarantine.iter().map(|folder| ("GIT_OBJECT_DIRECTORY", &folder.path)));
        let stdio = |file: Option<File>| file.map_or_else(Stdio::piped, Stdio::from);
        command.stdin(stdio(self.files.0.take())).stdout(stdio(self.files.1.take()));
        let started = Process::start(&mut command, self.allowance, folder);
        let mut process =
            started.map_err(|error| unavailable(format!("cannot start git: {error}")))?;
        if let Some((mut stdin, mut input)) = process.child.stdin.take().zip(self.input.take()) {
            // If git stops reading, its exit code says why.
            net_task::spawn(async move {
                while let Some(Ok(piece)) = input.next().await
                    && stdin.write_all(&piece).await.is_ok()
                {}
            });
        }
        Ok(process)
    }

    /// Runs the command. Its failure is no error. `TOO_LARGE` if its time or its quota runs out; `AT_CAPACITY`
    /// if too many others run.
    #[net_task::boxed]
    pub async fn run(mut self) -> ApiResult<GitOutput> {
        let _permit =
            if self.has_permit { None } else { Some(self.git.program.process_permit().await?) };
        let mut process = self.spawn().await?;
        let stdout = process.child.stdout.take();
        let finished = async {
            let mut stdout = read_up_to(stdout, self.limit.saturating_add(1)).await?;
            if stdout.len() > self.limit {
                stdout.truncate(self.limit);
                return Ok(GitOutput {
                    code: None,
                    stdout,
                    is_truncated: true,
                    stderr: String::new(),
                });
            }
            let (code, stderr) = process.finish().await?;
            self.git.note_exit(code);
            Ok::<_, io::Error>(GitOutput { code, stdout, is_truncated: false, stderr })
        };
        let seconds = self.time.as_secs();
        let late = |_| crate::too_large(format!("git did not finish within {seconds} seconds"));
        let finished =
            async { timeout(self.time, finished).await.map_err(late)?.map_err(crate::file_error) };
        let Some(scratch) = &self.git.quarantine else { return finished.await };
        tokio::select! {
            output = finished => output,
            full = scratch.overflow() => Err(full),
        }
    }

    /// The output of the command, which must succeed.
    #[net_task::boxed]
    pub async fn bytes(self) -> ApiResult<Vec<u8>> {
        self.run().await?.checked()
    }

    /// The same as text, in which invalid UTF-8 is replaced.
    #[net_task::boxed]
    pub async fn text(self) -> ApiResult<String> {
        Ok(String::from_utf8_lossy(&self.bytes().await?).into_owned())
    }

    /// The output as it comes, without a limit on its size and for up to an hour. It ends with an error if the
    /// command fails. The command counts among the fetches of `user`: a person, or a part of the node.
    pub async fn stream(
        self,
        user: &str,
    ) -> ApiResult<impl Stream<Item = io::Result<Bytes>> + Send + use<>> {
        let permit = self.git.program.fetch_permit(user).await?;
        self.stream_in(permit).await
    }

    /// The same in a permit that the caller has.
    pub(crate) async fn stream_in(
        mut self,
        permit: Permit,
    ) -> ApiResult<impl Stream<Item = io::Result<Bytes>> + Send + 'static> {
        let process = self.spawn().await?;
        let deadline = Instant::now() + GIT_PACK_TIME;
        self.git.program.suspects.add(&self.git.folder, Reason::WasServed);
        Ok(stream::try_unfold(
            (process, self.git, permit),
            move |(mut process, git, permit)| async move {
                let mut piece = BytesMut::with_capacity(64 << 10);
                if Instant::now() >= deadline {
                    return Err(io::ErrorKind::TimedOut.into());
                }
                if let Some(stdout) = &mut process.child.stdout
                    && timeout_at(deadline, stdout.read_buf(&mut piece)).await?? > 0
                {
                    return Ok(Some((piece.freeze(), (process, git, permit))));
                }
                let (code, error) = timeout_at(deadline, process.finish()).await??;
                git.note_exit(code);
                if code == Some(0) { Ok(None) } else { Err(io::Error::other(error)) }
            },
        ))
    }
}
