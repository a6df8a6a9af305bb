//! The packages for Python and TypeScript, as `bench/sdk/prepare` builds them, beside those of gRPC.

use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use net_sdk::{Node, StartOptions};
use tokio::runtime::Runtime;

use crate::measure::{Outcome, Plan, Series};

/// Calls at once, for the notes.
const TOGETHER: usize = 64;

/// Where `bench/sdk/prepare` puts the packages.
pub(crate) fn prepared() -> PathBuf {
    let program = std::env::current_exe().unwrap();
    let mut folders = program.ancestors().map(|folder| folder.join("sdk-bench"));
    folders.find(|folder| folder.exists()).expect("run bench/sdk/prepare first")
}

/// A program of another language. It ends with this.
pub(crate) struct Program {
    process: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Program {
    pub(crate) fn start(script: &str, words: &[&str], config: &std::path::Path) -> Self {
        let folder = prepared();
        let source = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("sdk").join(script);
        let (mut command, source) = if script.ends_with(".py") {
            (Command::new(folder.join("venv/bin/python")), source)
        } else {
            // Node.js looks for packages beside the program.
            std::fs::copy(source, folder.join(script)).unwrap();
            (Command::new("node"), folder.join(script))
        };
        command.arg(source).args(words).env("NET_CONFIG_DIR", config);
        let mut process =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it starts");
        let input = process.stdin.take().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        Self { process, input, output }
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.output.read_line(&mut line).unwrap();
        line.trim().to_owned()
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.id()
    }

    pub(crate) fn ask(&mut self, question: &str) -> f64 {
        writeln!(self.input, "{question}").unwrap();
        self.line().parse().expect("the program answers with a number")
    }
}

/// A server and its client.
fn pair(script: &str, library: &str, config: &std::path::Path) -> (Program, Program) {
    let mut server = Program::start(script, &["serve", library], config);
    assert_eq!(server.line(), "ready");
    let mut client = Program::start(script, &["call", library], config);
    client.ask("1 0.5");
    (server, client)
}

fn calls(plan: &Plan, script: &str, base_name: &'static str) -> Outcome {
    let config = std::env::temp_dir().join(format!("bench-sdk-{}", std::process::id()));
    let (_server, mut ours) = pair(script, "aspen", &config);
    let (_peer, mut peer) = pair(script, "grpc", &config);
    let seconds = plan.round_time.as_secs_f64();
    let mut own = Series::default();
    let mut base = Series::default();
    let mut n = 0;
    let mut own_together = Series::default();
    let mut base_together = Series::default();
    for _ in 0..plan.rounds {
        let rate = ours.ask(&format!("1 {seconds}"));
        n += (rate * seconds) as u64;
        own.push(rate);
        base.push(peer.ask(&format!("1 {seconds}")));
        own_together.push(ours.ask(&format!("{TOGETHER} {seconds}")));
        base_together.push(peer.ask(&format!("{TOGETHER} {seconds}")));
    }
    let _ = std::fs::remove_dir_all(config);
    let notes = vec![
        (format!("ours, {TOGETHER} at once"), own_together.median(), "calls/s"),
        (format!("{base_name}, {TOGETHER} at once"), base_together.median(), "calls/s"),
    ];
    Outcome { ours: own, base, base_name, unit: "calls/s", n, notes }
}

/// Unary calls between two programs in Python with asyncio, one after the other.
pub(crate) fn python_calls(plan: &Plan) -> Outcome {
    calls(plan, "calls.py", "grpcio")
}

/// The same in Node.js.
pub(crate) fn node_calls(plan: &Plan) -> Outcome {
    calls(plan, "calls.mjs", "@grpc/grpc-js")
}

/// Events of 64 bytes from Python to a subscriber in Rust, 1,000 at once, beside the same from Rust.
pub(crate) fn python_publish(plan: &Plan) -> Outcome {
    let config = std::env::temp_dir().join(format!("bench-sdk-{}", std::process::id()));
    let runtime = Runtime::new().unwrap();
    let options = StartOptions { config_dir: Some(config.clone()), ..StartOptions::default() };
    let received = Arc::new(AtomicU64::new(0));
    let (_subscriber, publisher) = runtime.block_on(async {
        let subscriber = Node::start(options.clone()).await.unwrap();
        let mut events = subscriber.subscribe("bench/").await.unwrap();
        let count = received.clone();
        tokio::spawn(async move {
            while let Ok(Some(event)) = events.next().await {
                assert_eq!(event.data.len(), 64);
                count.fetch_add(1, Ordering::Relaxed);
            }
        });
        (subscriber, Node::start(options).await.unwrap())
    });
    let mut python = Program::start("publish.py", &[], &config);
    let seconds = plan.round_time.as_secs_f64();
    python.ask("0.5");
    let events = vec![bytes::Bytes::from_static(&[0; 64]); 1_000];
    runtime.block_on(publisher.publish_with("bench/rust", &Default::default(), &events)).unwrap();
    let mut ours = Series::default();
    let mut base = Series::default();
    let mut n = 0;
    for _ in 0..plan.rounds {
        let before = received.load(Ordering::Relaxed);
        let begun = std::time::Instant::now();
        python.ask(&seconds.to_string());
        let arrived = received.load(Ordering::Relaxed) - before;
        ours.push(arrived as f64 / begun.elapsed().as_secs_f64());
        n += arrived;

        let before = received.load(Ordering::Relaxed);
        let begun = std::time::Instant::now();
        runtime.block_on(async {
            while begun.elapsed() < plan.round_time {
                publisher.publish_with("bench/rust", &Default::default(), &events).await.unwrap();
            }
        });
        let arrived = received.load(Ordering::Relaxed) - before;
        base.push(arrived as f64 / begun.elapsed().as_secs_f64());
    }
    let _ = std::fs::remove_dir_all(config);
    Outcome { ours, base, base_name: "the same from Rust", unit: "events/s", n, notes: Vec::new() }
}
