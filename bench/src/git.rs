//! Stock git against three nodes, beside `git http-backend` behind nginx and fcgiwrap.
//!
//! Both servers get this project's history by a push, and ask for a password on a push. A push of ours is on
//! the disks of the cluster before the answer; git's server has one copy, and does not sync small pushes.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::bus::free_port;
use crate::measure::{Outcome, Plan, Series};
use crate::peers::{AspenCluster, interrupt, node_program};

const PASSWORD: &str = "bench";

/// The output of a program that succeeds.
fn output(command: &mut Command) -> String {
    let output = command.stdin(Stdio::null()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// Runs git in a folder, without the settings of the machine.
fn git(folder: &Path, arguments: &[&str]) -> String {
    let mut command = Command::new("git");
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
    command.env("GIT_CONFIG_NOSYSTEM", "1").current_dir(folder);
    output(
        command.args(["-c", "user.name=Bench", "-c", "user.email=bench@localhost"]).args(arguments),
    )
}

/// A server process, which ends when this is dropped.
struct Running(Child);

impl Running {
    fn start(program: &str, arguments: &[&str]) -> Self {
        let installed = Path::new("/usr/sbin").join(program);
        let mut command = Command::new(if installed.exists() { installed } else { program.into() });
        let child = command.args(arguments).stdin(Stdio::null()).spawn();
        Self(child.expect("run `apt-get install nginx-light fcgiwrap` first"))
    }

    fn wait_until(&mut self, is_ready: impl Fn() -> bool) {
        while !is_ready() {
            assert!(self.0.try_wait().unwrap().is_none(), "the server has ended");
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        interrupt(self.0.id());
        let _ = self.0.wait();
    }
}

/// Starts git's own server with an empty repository. Returns its processes and the URL.
fn start_backend(folder: &Path) -> ([Running; 2], String) {
    git(folder, &["init", "--bare", "--initial-branch=main", "app.git"]);
    let backend = git(folder, &["--exec-path"]);
    let port = free_port();
    let root = folder.display();
    fs::write(folder.join("users"), format!("bench:{{PLAIN}}{PASSWORD}\n")).unwrap();
    let pass = format!(
        "fastcgi_pass unix:{root}/socket; fastcgi_buffering off; fastcgi_param GIT_HTTP_EXPORT_ALL 1;
         fastcgi_param SCRIPT_FILENAME {backend}/git-http-backend; fastcgi_param GIT_PROJECT_ROOT {root};
         fastcgi_param PATH_INFO $uri; fastcgi_param QUERY_STRING $args; fastcgi_param REMOTE_USER $remote_user;
         fastcgi_param REQUEST_METHOD $request_method; fastcgi_param CONTENT_TYPE $content_type;
         fastcgi_param CONTENT_LENGTH $content_length;"
    );
    let temporary = ["client_body", "fastcgi", "proxy", "scgi", "uwsgi"];
    let temporary = temporary.map(|kind| format!("{kind}_temp_path {root}/{kind};")).concat();
    let config = format!(
        "daemon off; master_process off; pid {root}/pid; events {{}}
         http {{ access_log off; client_max_body_size 0; {temporary}
           map $request_uri $realm {{ ~git-receive-pack$ git; default off; }}
           server {{ listen 127.0.0.1:{port};
             location / {{ auth_basic $realm; auth_basic_user_file {root}/users; {pass} }} }} }}"
    );
    fs::write(folder.join("nginx.conf"), config).unwrap();
    let mut wrapper = Running::start("fcgiwrap", &["-s", &format!("unix:{root}/socket")]);
    wrapper.wait_until(|| folder.join("socket").exists());
    let mut nginx = Running::start("nginx", &["-e", "stderr", "-c", &format!("{root}/nginx.conf")]);
    nginx.wait_until(|| TcpStream::connect(format!("127.0.0.1:{port}")).is_ok());
    ([nginx, wrapper], format!("http://bench:{PASSWORD}@127.0.0.1:{port}/app.git"))
}

/// Starts three nodes with an empty repository. Returns them and the URL.
fn start_ours(folder: &Path) -> (AspenCluster, String) {
    let cluster = crate::rpc::runtime().block_on(AspenCluster::start(folder, &[]));
    let cli = |arguments: &[&str]| {
        let mut command = Command::new(node_program());
        command.env_clear().env("ASPEN_TICKET", cluster.ticket().to_text().expose());
        output(command.args(arguments))
    };
    let url = cli(&["repo", "create", "bench/app"]);
    let token = cli(&["repo", "token", "bench"]);
    (cluster, url.replacen("://", &format!("://bench:{token}@"), 1))
}

/// Both servers with this project's history, and a clone of it.
struct Servers {
    /// Ours, then git's.
    urls: [String; 2],
    work: PathBuf,
    _running: (AspenCluster, [Running; 2]),
    folder: TempDir,
}

impl Servers {
    fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let (cluster, ours) = start_ours(folder.path());
        let (backend, base) = start_backend(folder.path());
        let project = git(&crate::paths::root(), &["rev-parse", "--show-toplevel"]);
        git(folder.path(), &["clone", "--no-local", &project, "work"]);
        let work = folder.path().join("work");
        let urls = [ours, base];
        for url in &urls {
            git(&work, &["push", url, "HEAD:refs/heads/main"]);
        }
        // Nodes do the same by themselves.
        git(&folder.path().join("app.git"), &["commit-graph", "write", "--reachable"]);
        Self { urls, work, _running: (cluster, backend), folder }
    }

    /// Operations per second of both servers. `once` gets a side, and returns the time of its operation.
    fn measure(
        plan: &Plan,
        unit: &'static str,
        mut once: impl FnMut(usize) -> Duration,
    ) -> Outcome {
        let mut series = [Series::default(), Series::default()];
        let mut n = 0;
        for _ in 0..plan.rounds {
            // Both sides do the same number of operations, so that their histories stay equal.
            let start = Instant::now();
            let mut times = [Duration::ZERO; 2];
            let mut count = 0;
            while start.elapsed() < 2 * plan.round_time {
                times = [0, 1].map(|side| times[side] + once(side));
                count += 1;
            }
            n += count;
            for (series, time) in series.iter_mut().zip(times) {
                series.push(count as f64 / time.as_secs_f64());
            }
        }
        let [ours, base] = series;
        let notes = [("ours, each", &ours), ("git http-backend, each", &base)];
        let notes = notes.map(|(name, rates)| (name.to_owned(), 1e3 / rates.median(), "ms")).into();
        Outcome { ours, base, base_name: "git http-backend", unit, n, notes }
    }
}

fn timed(folder: &Path, arguments: &[&str]) -> Duration {
    let start = Instant::now();
    git(folder, arguments);
    start.elapsed()
}

pub(crate) fn clone(plan: &Plan) -> Outcome {
    let servers = Servers::start();
    let folder = servers.folder.path();
    let head = git(&servers.work, &["rev-parse", "HEAD"]);
    Servers::measure(plan, "clones/s", |side| {
        // Without a checkout, which is the same work for both. Git checks that the history is complete.
        let time = timed(folder, &["clone", "--bare", &servers.urls[side], "clone"]);
        assert_eq!(git(&folder.join("clone"), &["rev-parse", "HEAD"]), head);
        fs::remove_dir_all(folder.join("clone")).unwrap();
        time
    })
}

pub(crate) fn push(plan: &Plan) -> Outcome {
    let servers = Servers::start();
    let work = &servers.work;
    let mut commits = 0;
    let outcome = Servers::measure(plan, "pushes/s", |side| {
        if side == 0 {
            commits += 1;
            let text = fs::read_to_string(work.join("README.md")).unwrap();
            fs::write(work.join("README.md"), format!("{text}Line {commits}\n")).unwrap();
            git(work, &["-c", "gc.auto=0", "commit", "-m", "Add a line", "README.md"]);
        }
        timed(work, &["push", &servers.urls[side], "HEAD:refs/heads/main"])
    });
    let head = git(work, &["rev-parse", "HEAD"]);
    for url in &servers.urls {
        assert!(git(work, &["ls-remote", url, "refs/heads/main"]).starts_with(&head));
    }
    outcome
}
