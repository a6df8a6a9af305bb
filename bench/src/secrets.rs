//! Reads of one secret through Vault's HTTP API, beside OpenBao with its Raft storage.
//!
//! Each side is one node with version 2 of the key-value engine. `wrk` reads with the root token.

use std::fs;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::bus::free_port;
use crate::measure::{Outcome, Plan, Series};
use crate::paths::peer_program;
use crate::peers::node_program;

const SECRET: &str = "secret/data/bench";
const START_DEADLINE: Duration = Duration::from_secs(60);

/// A server that has the secret.
pub(crate) struct Server {
    pub(crate) child: Child,
    pub(crate) folder: TempDir,
    url: String,
    token: String,
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = (self.child.kill(), self.child.wait());
    }
}

/// Retries while a server starts.
fn eventually<T>(attempt: impl Fn() -> Result<T, String>) -> T {
    let begun = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(error) => assert!(begun.elapsed() < START_DEADLINE, "{error}"),
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

impl Server {
    fn spawn(mut command: Command, folder: TempDir, url: String) -> Self {
        command
            .current_dir(&folder)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        Self { child: command.spawn().unwrap(), folder, url, token: String::new() }
    }

    /// A node with its data in the subfolder `node`. The scheme is `http` or `https`.
    pub(crate) fn ours(scheme: &str) -> Self {
        let folder = TempDir::new().unwrap();
        let port = free_port();
        let mut node = Command::new(node_program());
        node.arg("start");
        node.args(["--data-dir", "node", "--seal-key-file", "seal-key", "--http-port", &port]);
        node.args((scheme == "https").then_some("--cluster-tls"));
        let mut server = Self::spawn(node, folder, format!("{scheme}://127.0.0.1:{port}"));
        server.ask("sys/health", None);
        let path = server.folder.path().join("node/secrets-root-token");
        let read = || fs::read_to_string(&path).map_err(|error| format!("no root token: {error}"));
        server.token = eventually(read).trim().to_owned();
        server.with_secret()
    }

    fn openbao() -> Self {
        let folder = TempDir::new().unwrap();
        let [api, cluster] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
        let config = json!({
            "storage": { "raft": { "path": folder.path(), "node_id": "bench" } },
            "listener": { "tcp": { "address": api, "cluster_address": cluster, "tls_disable": true } },
            "api_addr": format!("http://{api}"),
            "cluster_addr": format!("https://{cluster}"),
        });
        fs::write(folder.path().join("config.json"), config.to_string()).unwrap();
        let mut bao = Command::new(peer_program("bao"));
        bao.args(["server", "-config=config.json"]);
        let mut server = Self::spawn(bao, folder, format!("http://{api}"));
        let keys =
            server.ask("sys/init", Some(json!({ "secret_shares": 1, "secret_threshold": 1 })));
        server.token = keys["root_token"].as_str().unwrap().to_owned();
        server.ask("sys/unseal", Some(json!({ "key": keys["keys"][0] })));
        // Until it leads, it may answer with a redirect, which curl takes for a success.
        server.ask("sys/health", None);
        server.ask("sys/mounts/secret", Some(json!({ "type": "kv-v2" })));
        server.with_secret()
    }

    fn with_secret(self) -> Self {
        let data = json!({ "user": "app", "password": "p".repeat(32) });
        self.ask(SECRET, Some(json!({ "data": data })));
        assert_eq!(self.ask(SECRET, None)["data"]["data"], data);
        self
    }

    /// `curl` or `wrk`, with the token and the URL.
    fn client(&self, program: &str, path: &str) -> Command {
        let mut command = Command::new(program);
        command.arg("-H").arg(format!("X-Vault-Token: {}", self.token));
        command.arg(format!("{}/v1/{path}", self.url));
        command
    }

    /// A GET, or a POST of the body. An empty answer is `null`.
    fn ask(&self, path: &str, body: Option<Value>) -> Value {
        eventually(|| {
            let mut curl = self.client("curl", path);
            curl.args(["-fksS", "--noproxy", "*", "--max-time", "60"]);
            if let Some(body) = &body {
                curl.args(["-H", "Content-Type: application/json", "-d", &body.to_string()]);
            }
            let output = curl.output().unwrap();
            if output.status.success() {
                Ok(serde_json::from_slice(&output.stdout).unwrap_or_default())
            } else {
                Err(format!("{path}: {}", String::from_utf8_lossy(&output.stderr)))
            }
        })
    }

    /// Reads per second of 64 connections. A failed read fails the measurement.
    pub(crate) fn load(&self, time: Duration) -> f64 {
        let mut wrk = self.client("wrk", SECRET);
        wrk.args(["-t1", "-c64", "--timeout=30s", &format!("-d{}s", time.as_secs())]);
        let report = String::from_utf8(wrk.output().unwrap().stdout).unwrap();
        let value = |name| report.lines().find_map(|line| line.trim().strip_prefix(name));
        if let Some(count) = value("Non-2xx or 3xx responses:").or(value("Socket errors:")) {
            panic!("failed reads:{count}");
        }
        value("Requests/sec:").expect("wrk cannot connect").trim().parse().unwrap()
    }
}

pub(crate) fn read_64(plan: &Plan) -> Outcome {
    let node = Server::ours("http");
    let peer = Server::openbao();
    let mut ours = Series::default();
    let mut base = Series::default();
    let mut n = 0;
    for _ in 0..plan.rounds {
        let rate = node.load(plan.round_time);
        n += (rate * plan.round_time.as_secs_f64()) as u64;
        ours.push(rate);
        base.push(peer.load(plan.round_time));
    }
    Outcome { ours, base, base_name: "OpenBao", unit: "/s", n, notes: Vec::new() }
}
