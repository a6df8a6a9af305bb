//! A server of its own for each test: at an address of its own, with a temporary folder, killed at the end.

use std::io::{BufRead, BufReader, Read};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU8, Ordering};

use tempfile::TempDir;

use crate::installed::installed;

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Nats,
    Redis,
}

pub(crate) struct Server {
    kind: Kind,
    program: PathBuf,
    folder: TempDir,
    addr: SocketAddr,
    child: Child,
}

impl Server {
    /// Starts a server.
    pub(crate) fn start(kind: Kind) -> Self {
        let program = find(kind);
        let folder = tempfile::tempdir().unwrap();
        let addr = own_address();
        let child = run(kind, &program, &folder, addr);
        Self { kind, program, folder, addr, child }
    }

    pub(crate) fn address(&self) -> String {
        let scheme = match self.kind {
            Kind::Nats => "nats",
            Kind::Redis => "redis",
        };
        format!("{scheme}://{}", self.addr)
    }

    /// Ends the process without a warning.
    pub(crate) fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Lets the process stand still, as one that is cut off: its connections stay open and say nothing.
    pub(crate) fn freeze(&self, is_frozen: bool) {
        let signal = if is_frozen { "-STOP" } else { "-CONT" };
        let process = self.child.id().to_string();
        assert!(Command::new("kill").args([signal, &process]).status().unwrap().success());
        // The signal reaches one thread after the other.
        while is_frozen && !self.stands_still() {
            std::thread::sleep(std::time::Duration::from_millis(10));
        }
    }

    fn stands_still(&self) -> bool {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.child.id())).unwrap();
        threads.into_iter().all(|thread| {
            let stat = std::fs::read_to_string(thread.unwrap().path().join("stat"));
            // The state follows the name, which stands in brackets.
            stat.is_ok_and(|stat| stat.rsplit(") ").next().is_some_and(|s| s.starts_with('T')))
        })
    }

    /// Starts it again, with what its disk has.
    pub(crate) fn restart(&mut self) {
        self.child = run(self.kind, &self.program, &self.folder, self.addr);
    }

    /// Removes what its disk has.
    pub(crate) fn wipe(&mut self) {
        for entry in std::fs::read_dir(self.folder.path()).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) }
                .unwrap();
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// An address that nothing else uses, also while the server is down. A port that the system hands out could go
/// to another test's server or connection before the server binds it.
fn own_address() -> SocketAddr {
    static NEXT: AtomicU8 = AtomicU8::new(1);
    let [.., high, low] = std::process::id().to_be_bytes();
    let host = Ipv4Addr::new(127, high | 0x80, low, NEXT.fetch_add(1, Ordering::Relaxed));
    SocketAddr::from((host, 14_222))
}

/// The program, where `tests/servers` installs it.
fn find(kind: Kind) -> PathBuf {
    match kind {
        Kind::Nats => installed("servers/bin/nats-server"),
        Kind::Redis => PathBuf::from("redis-server"),
    }
}

/// Starts the program and waits for the line that says that it is ready.
fn run(kind: Kind, program: &PathBuf, folder: &TempDir, addr: SocketAddr) -> Child {
    let mut command = Command::new(program);
    let host = addr.ip().to_string();
    let port = addr.port().to_string();
    let ready = match kind {
        Kind::Nats => {
            command.args(["-a", &host, "-p", &port, "-js", "-sd"]).arg(folder.path());
            "Server is ready"
        }
        Kind::Redis => {
            command.args(["--bind", &host, "--port", &port, "--save", "", "--dir"]);
            command.arg(folder.path()).args(["--appendonly", "yes", "--appendfsync", "always"]);
            "Ready to accept connections"
        }
    };
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let log: Box<dyn Read + Send> = match kind {
        Kind::Nats => Box::new(child.stderr.take().unwrap()),
        Kind::Redis => Box::new(child.stdout.take().unwrap()),
    };
    let mut lines = BufReader::new(log).lines();
    let mut seen = Vec::new();
    loop {
        match lines.next() {
            Some(Ok(line)) if line.contains(ready) => break,
            Some(Ok(line)) => seen.push(line),
            _ => panic!("the server ended: {seen:#?}"),
        }
    }
    // A log that is not read would stop the server.
    std::thread::spawn(move || lines.for_each(drop));
    child
}
