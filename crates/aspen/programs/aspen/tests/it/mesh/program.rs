//! Runs `aspen` in a mesh with a folder of its own.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Output, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::kill::kill;

/// A command on `folder`, with results as JSON. The node `1` has another version if the tests are about that.
pub(crate) fn command(folder: &Path, args: &[&str]) -> Command {
    let is_first = args.contains(&"1") && args.contains(&"start");
    let older = std::env::var_os("NET_MESH_OLDER").filter(|_| is_first);
    let mut command =
        older.map_or_else(|| text_command(folder), |it| in_mesh(Command::new(it), folder));
    command.arg("--json").args(args);
    command
}

/// The program, with the mesh of `folder` as its context.
pub(crate) fn text_command(folder: &Path) -> Command {
    in_mesh(Command::new(env!("CARGO_BIN_EXE_aspen")), folder)
}

fn in_mesh(mut command: Command, folder: &Path) -> Command {
    command.env("XDG_CONFIG_HOME", folder).env("ASPEN_CONTEXT", "mesh").env_remove("ASPEN_TICKET");
    command.arg("--config-dir").arg(folder);
    command
}

pub(crate) fn run(folder: &Path, args: &[&str]) -> Output {
    command(folder, args).output().unwrap()
}

/// The document that a command has printed. Of a list, it checks the shape and returns the items.
pub(crate) fn document(stdout: &[u8]) -> Value {
    let mut document: Value = serde_json::from_slice(stdout).unwrap();
    assert!(!document.is_array(), "a list without a count: {document}");
    let Some(items) = document["items"].as_array() else { return document };
    assert_eq!(document["count"], items.len());
    document["items"].take()
}

/// What a command that succeeds prints, as [`document`] reads it.
pub(crate) fn answer(folder: &Path, args: &[&str]) -> Value {
    let output = run(folder, args);
    let said = [&output.stdout[..], &output.stderr].concat();
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&said));
    document(&output.stdout)
}

/// Asks until the answer is as it should be.
pub(crate) fn until(folder: &Path, args: &[&str], is_right: impl Fn(&Value) -> bool) -> Value {
    let begun = Instant::now();
    loop {
        let found = answer(folder, args);
        if is_right(&found) {
            return found;
        }
        assert!(begun.elapsed() < Duration::from_secs(30), "{args:?} stays {found}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Drains a node as soon as the others can do without it: new logs get their copies after a moment.
#[track_caller]
pub(crate) fn drain_when_allowed(folder: &Path, args: &[&str]) -> Value {
    let begun = Instant::now();
    loop {
        let output = run(folder, args);
        if output.status.success() {
            return serde_json::from_slice(&output.stdout).unwrap();
        }
        let is_early = String::from_utf8_lossy(&output.stderr).contains("have caught up");
        assert!(is_early && begun.elapsed() < Duration::from_secs(60), "{args:?}: {output:?}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Waits until a node calls its mesh healthy: logs get their copies a moment after nodes join.
#[track_caller]
pub(crate) fn wait_until_healthy(folder: &Path, options: &[&str]) {
    let begun = Instant::now();
    loop {
        let health = run(folder, &[options, &["mesh", "health"]].concat());
        if health.status.success() {
            return;
        }
        assert!(begun.elapsed() < Duration::from_secs(60), "{health:?}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// What a server answers at a path.
pub(crate) fn get(url: &str, path: &str) -> String {
    let addr = url.strip_prefix("http://").and_then(|url| url.split('/').next()).unwrap();
    let mut stream = TcpStream::connect(addr).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nhost: {addr}\r\nconnection: close\r\n\r\n").unwrap();
    std::io::read_to_string(stream).unwrap()
}

/// A process that ends with its test.
pub(crate) struct Killed(pub(crate) Child);

impl Drop for Killed {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

/// A running node; dropping it kills it.
pub(crate) struct Running {
    child: Killed,
    _stdout: BufReader<ChildStdout>,
    /// Its node id.
    pub(crate) node: String,
    /// How others name it.
    pub(crate) address: String,
    /// Where its metrics are.
    pub(crate) metrics: Option<String>,
}

impl Running {
    /// Starts the node of an identity on loopback, which joins another one.
    pub(crate) fn start(folder: &Path, identity: &str, join: Option<&Running>) -> Self {
        Self::start_at(folder, identity, "127.0.0.1:0", join)
    }

    pub(crate) fn start_at(
        folder: &Path,
        identity: &str,
        listen: &str,
        join: Option<&Running>,
    ) -> Self {
        let mut args = vec!["--identity", identity, "mesh", "start", "--listen", listen];
        args.extend(join.iter().flat_map(|other| ["--join", other.address.as_str()]));
        Self::spawn(&mut command(folder, &args))
    }

    /// Starts a node on loopback that writes all that it can log to a file.
    pub(crate) fn start_logged(folder: &Path, identity: &str, log: &Path) -> Self {
        let args = ["--identity", identity, "mesh", "start", "--listen", "127.0.0.1:0"];
        let log = std::fs::File::create(log).unwrap();
        Self::spawn(command(folder, &args).env("RUST_LOG", "trace").stderr(log))
    }

    /// Its process.
    pub(crate) fn pid(&self) -> u32 {
        self.child.0.id()
    }

    /// Sends its process a signal and waits for the end; returns the exit code.
    pub(crate) fn end(mut self, signal: &str) -> Option<i32> {
        let pid = self.pid().to_string();
        assert!(kill().args([signal, &pid]).status().unwrap().success());
        self.child.0.wait().unwrap().code()
    }

    pub(crate) fn spawn(command: &mut Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut stdout = BufReader::new(child.stdout.take().unwrap());
        let mut line = String::new();
        stdout.read_line(&mut line).unwrap();
        let started: Value = serde_json::from_str(&line).unwrap();
        // Older versions write such keys with hyphens.
        let found = |key: &str| started[key].as_str().or(started[key.replace('_', "-")].as_str());
        let text = |key: &str| found(key).unwrap().to_owned();
        let address = format!("{}@{}", text("identity"), text("listens_on"));
        let metrics = started["metrics"].as_str().map(str::to_owned);
        Self { child: Killed(child), _stdout: stdout, node: text("node"), address, metrics }
    }
}
