//! The node program under test.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStderr, Command, ExitStatus, Stdio};
use std::sync::Mutex;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use aspen_api::ClusterTicket;
use aspen_client::{Client, ClientOptions, read_ticket_file};

use crate::kill::kill;
use crate::ran::isolated;

/// Time for anything to come about on a busy machine.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// A running node; killed when dropped.
pub(crate) struct Node {
    child: Child,
    stderr: BufReader<ChildStderr>,
    folder: PathBuf,
    /// What the node logged until it served.
    pub(crate) log: String,
}

/// `aspen start`, with nothing of the caller's environment that would change a node.
pub(crate) fn program() -> Command {
    let mut command = aspen();
    command.arg("start");
    command
}

/// The same without a command.
pub(crate) fn aspen() -> Command {
    isolated(crate::cli::program())
}

/// Where all nodes of the tests keep compiled plugins. The engine takes 15 s for a module, since builds for
/// tests do not optimise it.
pub(crate) fn compiled_modules() -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("compiled-plugins");
    DirBuilder::new().recursive(true).mode(0o700).create(&folder).unwrap();
    folder
}

/// Shows a node the compiled plugins. It looks for them when it runs its first plugin.
fn share_compiled_modules(folder: &Path) {
    let plugins = folder.join("plugins");
    let shared = compiled_modules();
    // The folder is read-only or full in some tests, and there already after a restart.
    let _ = fs::create_dir_all(&plugins).and_then(|()| symlink(shared, plugins.join("compiled")));
}

/// A UDP port for a node that starts on `folder` for the first time.
fn first_port(folder: &Path) -> Option<String> {
    static STARTED: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());
    let is_first = STARTED.lock().unwrap().insert(folder.to_owned());
    (is_first && !ticket_path(folder).exists()).then(free_udp_port)
}

impl Node {
    /// Starts a node on a folder and waits until it serves or ends.
    pub(crate) fn start(folder: &Path, flags: &[&str]) -> Result<Self, (ExitStatus, String)> {
        let mut command = program();
        command.arg("--data-dir").arg(folder).args(flags);
        Self::spawn(command, folder)
    }

    /// Starts a node with one more variable in its environment.
    pub(crate) fn start_with(
        folder: &Path,
        name: &str,
        value: impl AsRef<OsStr>,
        flags: &[&str],
    ) -> Self {
        let mut command = program();
        command.arg("--data-dir").arg(folder).args(flags).env(name, value);
        Self::spawn(command, folder).unwrap()
    }

    /// Starts a node whose files cannot grow beyond `limit_bytes`, as if the disk were full then.
    pub(crate) fn start_within(folder: &Path, limit_bytes: u64) -> Self {
        // A shell counts blocks of 512 bytes here.
        Self::start_under(folder, &format!("-f {}", limit_bytes / 512), &[])
    }

    /// Starts a node under a limit of the system, in the words of a shell's `ulimit`.
    pub(crate) fn start_under(folder: &Path, limit: &str, flags: &[&str]) -> Self {
        Self::start_after(folder, &format!("ulimit {limit}"), flags)
    }

    /// Starts a node in the place of a shell that has done something.
    pub(crate) fn start_after(folder: &Path, shell: &str, flags: &[&str]) -> Self {
        let mut command = after(shell);
        command.args(["start", "--data-dir"]).arg(folder).args(flags);
        Self::spawn(command, folder).unwrap()
    }

    /// Starts a new node with `init` or `join`, and waits until that has finished.
    pub(crate) fn set_up(folder: &Path, shell: &str, words: &[&str]) -> Self {
        let mut command = after(shell);
        let port = first_port(folder).unwrap();
        command.args(words).args(["--bind-port", &port, "--data-dir"]).arg(folder);
        command.env("ASPEN_LOG", "info,openraft=warn,s3s=off,h2=off");
        let node = Self::spawn(command, folder).unwrap();
        let is_done = || ["founding", "joining"].iter().all(|file| !folder.join(file).exists());
        until("the end of the setup", || is_done().then_some(()));
        node
    }

    fn spawn(mut command: Command, folder: &Path) -> Result<Self, (ExitStatus, String)> {
        command.envs(first_port(folder).map(|port| ("ASPEN_BIND_PORT", port)));
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let stderr = BufReader::new(child.stderr.take().unwrap());
        let mut node = Self { child, stderr, folder: folder.to_owned(), log: String::new() };
        while !node.log.contains(" serving ") {
            if node.stderr.read_line(&mut node.log).unwrap() == 0 {
                return Err((node.child.wait().unwrap(), std::mem::take(&mut node.log)));
            }
        }
        share_compiled_modules(folder);
        Ok(node)
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    /// The most memory that the process has had, without the pages of its program.
    pub(crate) fn peak_memory_mib(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id())).unwrap();
        let kib = |name| {
            let value = status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
            value.trim_end_matches("kB").trim().parse::<u64>().unwrap()
        };
        (kib("VmHWM:") - kib("RssFile:")) >> 10
    }

    /// The next line of the log.
    pub(crate) fn next_line(&mut self) -> String {
        let mut line = String::new();
        self.stderr.read_line(&mut line).unwrap();
        line
    }

    /// Appends the rest of the log to a file. A node that runs for long would fill its pipe otherwise.
    pub(crate) fn log_to(&mut self, path: &Path) {
        let mut file = File::options().create(true).append(true).open(path).unwrap();
        file.write_all(&[self.log.as_bytes(), self.stderr.buffer()].concat()).unwrap();
        let mut rest = File::from(self.stderr.get_ref().as_fd().try_clone_to_owned().unwrap());
        std::thread::spawn(move || std::io::copy(&mut rest, &mut file));
    }

    /// The value of a field in the line that says that the node serves.
    pub(crate) fn field(&self, name: &str) -> String {
        let start = self.log.rfind(&format!(" {name}=")).unwrap() + name.len() + 2;
        self.log[start..].split_whitespace().next().unwrap().to_owned()
    }

    /// Ends the process as a crash would.
    pub(crate) fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Whether the process has ended.
    pub(crate) fn has_ended(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    /// Waits until the process has ended by itself and returns how, with the rest of its log.
    pub(crate) fn wait(mut self) -> (ExitStatus, String) {
        let mut rest = String::new();
        self.stderr.read_to_string(&mut rest).unwrap();
        (self.child.wait().unwrap(), rest)
    }

    /// Sends a signal by its name.
    pub(crate) fn signal(&self, name: &str) {
        signal(&self.child, name);
    }

    /// Suspends the process while `work` runs, as a snapshot of its machine does. Its files do not change.
    pub(crate) fn while_suspended(&self, work: impl FnOnce()) {
        self.signal("STOP");
        // The signal takes effect later, and in one thread after the other.
        let is_running = |thread: fs::DirEntry| {
            let status = fs::read_to_string(thread.path().join("status"));
            status.is_ok_and(|status| !status.contains("State:\tT"))
        };
        until("the suspension of all threads", || {
            let threads = fs::read_dir(format!("/proc/{}/task", self.child.id())).unwrap();
            (!threads.flatten().any(is_running)).then_some(())
        });
        work();
        self.signal("CONT");
    }

    /// Asks the process to stop and returns how it ended, with the rest of its log.
    pub(crate) fn stop(self) -> (ExitStatus, String) {
        signal(&self.child, "TERM");
        self.wait()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // It may have been waited for already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Sends a signal by its name.
pub(crate) fn signal(child: &Child, name: &str) {
    let pid = child.id().to_string();
    assert!(kill().args([&format!("-{name}"), &pid]).status().unwrap().success());
}

/// Repeats `look` until it returns a value. The pauses between attempts leave the processors to the nodes.
pub(crate) fn until<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    let mut pause = Duration::from_millis(10);
    loop {
        if let Some(seen) = look() {
            return seen;
        }
        assert!(begun.elapsed() < WAIT_TIMEOUT, "{what} did not come about");
        std::thread::sleep(pause);
        pause = (pause * 3 / 2).min(Duration::from_millis(200));
    }
}

/// A free UDP port that no other test gets.
///
/// A port that the system has chosen could go to any other socket before the node binds it, or while the node
/// restarts. So these ports are below the system's range.
pub(crate) fn free_udp_port() -> String {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let taken = ["udp", "udp6"].map(|kind| fs::read_to_string(format!("/proc/net/{kind}")));
    let taken: String = taken.into_iter().flatten().collect();
    // Test programs that run at the same time begin at different ports.
    let start = std::process::id() % 20 * 1_000;
    let mut ports =
        std::iter::repeat_with(|| 12_000 + (start + NEXT.fetch_add(1, Relaxed)) % 20_000);
    ports.find(|port| !taken.contains(&format!(":{port:04X} "))).unwrap().to_string()
}

/// Where a node leaves its ticket.
pub(crate) fn ticket_path(folder: &Path) -> PathBuf {
    folder.join("cluster-ticket.txt")
}

/// The ticket in a data folder.
pub(crate) fn ticket(folder: &Path) -> ClusterTicket {
    read_ticket_file(&ticket_path(folder)).unwrap().unwrap()
}

/// A client of the node in a data folder.
pub(crate) fn client(folder: &Path) -> Client {
    Client::connect(&ticket(folder), ClientOptions::default()).unwrap()
}

/// The program, in the place of a shell that has done something.
fn after(shell: &str) -> Command {
    let mut command = isolated(Path::new("sh"));
    command.arg("-c").arg(format!("{shell}; exec \"$0\" \"$@\"")).arg(crate::cli::program());
    command
}
