//! The S3 listener with 16 clients, beside SeaweedFS for small uploads, and else beside s3s-fs, which keeps
//! objects as plain files.
//!
//! Each object of ours is synced to the disk before the answer; both peers leave that to the system.

pub(crate) mod backup;
pub(crate) mod million;

use std::io::{BufRead, BufReader, Read};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use tempfile::TempDir;

use crate::bus::free_port;
use crate::measure::{Outcome, Plan, Series};
use crate::paths::peer_program;
use crate::peers::node_program;

const CLIENTS: usize = 16;
const TINY: usize = 1 << 10;
const SMALL: usize = 64 << 10;
const LARGE: usize = 64 << 20;
const BUCKET: &str = "bench";
/// Time for which a signed address is good.
const SIGNED: Duration = Duration::from_secs(600);

/// An S3 server with an access key.
pub(crate) struct Server {
    pub(crate) child: Child,
    bucket: Bucket,
    credentials: Credentials,
    pub(crate) folder: TempDir,
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn bucket(url: &str) -> Bucket {
    Bucket::new(url.parse().unwrap(), UrlStyle::Path, BUCKET, "us-east-1").unwrap()
}

/// The value of `name=` in a line of a log or of the shell.
fn field(line: &str, name: &str) -> Option<String> {
    let (_, rest) = line.split_once(&format!("{name}="))?;
    Some(rest.split_whitespace().next()?.to_owned())
}

/// Starts a node, and returns it with the address of its S3 listener.
fn start_node(folder: &Path, disk_key: Option<&Path>) -> (Child, String) {
    let mut node = Command::new(node_program());
    node.arg("start").envs(disk_key.map(|file| ("ASPEN_DISK_KEY_FILE", file)));
    node.args(["--http-port", "0", "--s3-port", "0", "--data-dir"]).arg(folder);
    let mut child = node.stdin(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(child.stderr.take().unwrap()).lines();
    let (told, heard) = std::sync::mpsc::channel();
    // Read to its end, so that the node can write.
    std::thread::spawn(move || {
        lines.map_while(Result::ok).filter_map(|line| field(&line, "s3")).for_each(|address| {
            let _ = told.send(address);
        });
    });
    (child, format!("http://{}", heard.recv().unwrap()))
}

impl Server {
    pub(crate) fn ours() -> Self {
        Self::with_disk_key(None)
    }

    fn with_disk_key(file: Option<&Path>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let (child, url) = start_node(folder.path(), file);
        while !folder.path().join("cluster-ticket.txt").exists() {
            std::thread::sleep(Duration::from_millis(20));
        }
        let mut create = Command::new(node_program());
        create.args(["s3", "key", "create", "--ticket"]);
        let key = create.arg(folder.path().join("cluster-ticket.txt")).output().unwrap();
        let key = String::from_utf8(key.stdout).unwrap().replace('\n', " ");
        let [id, secret] =
            ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(|name| field(&key, name).unwrap());
        Self { child, bucket: bucket(&url), credentials: Credentials::new(id, secret), folder }
    }

    /// Kills our node and starts it again.
    fn restart(&mut self) {
        self.child.kill().and_then(|()| self.child.wait()).unwrap();
        let (child, url) = start_node(self.folder.path(), None);
        (self.child, self.bucket) = (child, bucket(&url));
    }

    /// It listens on its usual ports, since it has nine of them.
    fn seaweed() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let child = Command::new(peer_program("weed"))
            .args(["server", "-s3", "-ip=127.0.0.1", "-master.telemetry=false", "-volume.max=16"])
            .args(["-master.volumeSizeLimitMB=1024", "-dir"])
            .arg(folder.path())
            .envs([("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b")])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("run `bench/prepare seaweedfs` first");
        // Uploads fail while it creates the volumes of a bucket, so it creates them first.
        let grow = format!("http://127.0.0.1:9333/vol/grow?collection={BUCKET}&count=7");
        while ureq::get(&grow).call().is_err() {
            std::thread::sleep(Duration::from_millis(200));
        }
        std::thread::sleep(Duration::from_secs(5));
        let bucket = bucket("http://127.0.0.1:8333");
        let credentials = Credentials::new("a", "b");
        Self { child, bucket, credentials, folder }
    }

    fn s3s_fs() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let port = free_port();
        let child = Command::new(peer_program("s3s-fs"))
            .args([
                "--host",
                "127.0.0.1",
                "--access-key",
                "a",
                "--secret-key",
                "b",
                "--port",
                &port,
            ])
            .arg(folder.path())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("run `bench/prepare s3s-fs` first");
        while std::net::TcpStream::connect(format!("127.0.0.1:{port}")).is_err() {
            std::thread::sleep(Duration::from_millis(20));
        }
        let url = format!("http://127.0.0.1:{port}");
        Self { child, bucket: bucket(&url), credentials: Credentials::new("a", "b"), folder }
    }

    pub(crate) fn make_bucket(&self) {
        let url = self.bucket.create_bucket(&self.credentials).sign(SIGNED);
        ureq::put(url.as_str()).send_empty().unwrap();
    }

    fn put(&self, agent: &ureq::Agent, name: &str, body: &[u8]) {
        let url = self.bucket.put_object(Some(&self.credentials), name).sign(SIGNED);
        agent.put(url.as_str()).send(body).unwrap();
    }

    fn get(&self, agent: &ureq::Agent, name: &str) -> usize {
        let url = self.bucket.get_object(Some(&self.credentials), name).sign(SIGNED);
        let mut body = agent.get(url.as_str()).call().unwrap().into_body().into_reader();
        let mut buffer = vec![0; 64 << 10];
        let mut bytes = 0;
        loop {
            match body.read(&mut buffer).unwrap() {
                0 => return bytes,
                read => bytes += read,
            }
        }
    }

    /// MB/s of all clients together, and the number of objects.
    pub(crate) fn load(&self, bytes: usize, is_put: bool, time: Duration) -> (f64, u64) {
        let start = Instant::now();
        let client = |number: usize| {
            let agent = ureq::Agent::new_with_defaults();
            let name = format!("{bytes}/{number}");
            // Bytes that no other object has, and that do not compress.
            let mut body = vec![0; bytes];
            blake3::Hasher::new().update(name.as_bytes()).finalize_xof().fill(&mut body);
            let mut done = 0;
            while done == 0 || start.elapsed() < time {
                if is_put {
                    let mark = (start.elapsed().as_nanos() as u64).wrapping_mul(number as u64 + 1);
                    body.chunks_mut(SMALL / 2)
                        .for_each(|part| part[..8].copy_from_slice(&mark.to_le_bytes()));
                    self.put(&agent, &name, &body);
                } else {
                    assert_eq!(self.get(&agent, &name), bytes);
                }
                done += 1;
            }
            done
        };
        let done: u64 = std::thread::scope(|scope| {
            let clients: Vec<_> =
                (0..CLIENTS).map(|number| scope.spawn(move || client(number))).collect();
            clients.into_iter().map(|client| client.join().unwrap()).sum()
        });
        ((done * bytes as u64) as f64 / start.elapsed().as_secs_f64() / 1e6, done)
    }
}

fn measure(plan: &Plan, bytes: usize, is_put: bool) -> Outcome {
    let base = if is_put && bytes <= SMALL {
        (Server::seaweed(), "SeaweedFS")
    } else {
        (Server::s3s_fs(), "s3s-fs")
    };
    compare(plan, Server::ours(), base, bytes, is_put)
}

/// Large objects on a node that encrypts its disk, beside a node with a plain disk.
fn measure_encrypted(plan: &Plan, is_put: bool) -> Outcome {
    let keys = tempfile::tempdir().unwrap();
    let ours = Server::with_disk_key(Some(&keys.path().join("disk.key")));
    compare(plan, ours, (Server::ours(), "a plain disk"), LARGE, is_put)
}

fn compare(
    plan: &Plan,
    ours: Server,
    (base, base_name): (Server, &'static str),
    bytes: usize,
    is_put: bool,
) -> Outcome {
    [&ours, &base].into_iter().for_each(Server::make_bucket);
    // Reads need the objects.
    if !is_put {
        for server in [&ours, &base] {
            server.load(bytes, true, Duration::from_millis(1));
        }
    }
    let mut mine = Series::default();
    let mut theirs = Series::default();
    let mut n = 0;
    for _ in 0..plan.rounds {
        let (rate, done) = ours.load(bytes, is_put, plan.round_time);
        mine.push(rate);
        n += done;
        theirs.push(base.load(bytes, is_put, plan.round_time).0);
    }
    Outcome { ours: mine, base: theirs, base_name, unit: "MB/s", n, notes: Vec::new() }
}

pub(crate) fn put_tiny(plan: &Plan) -> Outcome {
    measure(plan, TINY, true)
}

pub(crate) fn put_small(plan: &Plan) -> Outcome {
    measure(plan, SMALL, true)
}

pub(crate) fn get_small(plan: &Plan) -> Outcome {
    measure(plan, SMALL, false)
}

pub(crate) fn put_large(plan: &Plan) -> Outcome {
    measure(plan, LARGE, true)
}

pub(crate) fn put_encrypted(plan: &Plan) -> Outcome {
    measure_encrypted(plan, true)
}

pub(crate) fn get_encrypted(plan: &Plan) -> Outcome {
    measure_encrypted(plan, false)
}

pub(crate) fn get_large(plan: &Plan) -> Outcome {
    measure(plan, LARGE, false)
}
