//! The same NATS client with three of our nodes, and with three `nats-server`s. Clients use TLS on both sides,
//! the servers encrypt what they send each other, and streams sync each write before they acknowledge it.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_nats::jetstream::message::PublishMessage;
use async_nats::jetstream::{self, Context};
use async_nats::{Client, ConnectOptions};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::join_all;
use serde_json::json;
use tokio::runtime::Runtime;

use crate::bus::{free_port, nats_server};
use crate::measure::{Outcome, Plan, Series};
use crate::peers::node_program;
use crate::traffic::{Arrivals, Carrier};

const HOSTS: [&str; 3] = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];
const EVENT_BYTES: usize = 128;
const EVENT: Bytes = Bytes::from_static(&[0; EVENT_BYTES]);
/// Events that may be on their way. Both servers would drop a subscriber that falls far behind.
const MAX_UNDER_WAY: u64 = 32_768;

/// Clients of the first and the second server of a cluster.
struct Side {
    first: Client,
    second: Client,
}

/// Both clusters, ours first.
struct Clusters {
    sides: [Side; 2],
    runtime: Runtime,
    servers: Vec<Child>,
    _folder: tempfile::TempDir,
}

impl Drop for Clusters {
    fn drop(&mut self) {
        for server in &mut self.servers {
            let _ = server.kill();
            let _ = server.wait();
        }
    }
}

/// The first word of a text that begins with a prefix.
fn word(text: &str, prefix: &str) -> Option<String> {
    text.split_whitespace().find(|word| word.starts_with(prefix)).map(str::to_owned)
}

fn await_word(file: &Path, prefix: &str) -> String {
    loop {
        if let Some(found) = word(&std::fs::read_to_string(file).unwrap(), prefix) {
            return found;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Three nodes as `aspen init` and `aspen join` set them up, with a token for their clients.
fn start_ours(folder: &Path, authority: &Path, port: &str) -> (Vec<Child>, String) {
    let aspen = |words: &[&str]| {
        let mut command = Command::new(node_program());
        command.args(words).current_dir(folder).env("HOME", folder).env("XDG_CONFIG_HOME", folder);
        command.stdin(Stdio::null()).stderr(Stdio::null());
        command
    };
    let run = |words: &[&str]| String::from_utf8(aspen(words).output().unwrap().stdout).unwrap();
    let start = |at: usize, words: &[&str], awaited: &str| {
        let output = folder.join(format!("ours{at}.out"));
        let mut command = aspen(words);
        command.args([
            "--data-dir",
            &format!("ours{at}"),
            "--machine",
            &format!("m{at}"),
            "--host",
            HOSTS[at],
        ]);
        command.args(["--bind-port", &free_port()]).stdout(std::fs::File::create(&output).unwrap());
        let child = command.spawn().unwrap();
        (child, await_word(&output, awaited))
    };
    let (first, login) =
        start(0, &["init", "--nats-port", port, "--http-port", &free_port()], "aspen-login-");
    run(&["login", &login, "--no-git"]);
    let join = |at| {
        let invitation = word(&run(&["cluster", "invite"]), "aspen-invite-").unwrap();
        start(at, &["join", &invitation], "Ctrl-C").0
    };
    let nodes = vec![first, join(1), join(2)];
    std::fs::write(authority, run(&["cluster", "authority"])).unwrap();
    (nodes, run(&["token", "create", "bench", "--role", "developer"]).trim().to_owned())
}

fn start_nats(folder: &Path, [cert, key]: &[PathBuf; 2], ports: &[String]) -> Vec<Child> {
    let routes: Vec<String> = ports.iter().map(|_| format!("127.0.0.1:{}", free_port())).collect();
    let start = |at: usize| {
        let settings = json!({
            "server_name": format!("n{at}"),
            "listen": format!("127.0.0.1:{}", ports[at]),
            "tls": {"cert_file": cert, "key_file": key},
            "jetstream": {"store_dir": folder.join(format!("n{at}")), "sync_interval": "always"},
            "cluster": {
                "name": "bench",
                "listen": routes[at],
                "routes": routes.iter().map(|route| format!("nats://{route}")).collect::<Vec<_>>(),
                "tls": {"cert_file": cert, "key_file": key, "ca_file": cert},
            },
        });
        let file = folder.join(format!("n{at}.conf"));
        std::fs::write(&file, format!("{settings:#}")).unwrap();
        let server =
            Command::new(nats_server()).arg("--config").arg(file).stderr(Stdio::null()).spawn();
        server.expect("run crates/net/events/bus-durable/tests/servers first")
    };
    (0..ports.len()).map(start).collect()
}

impl Clusters {
    fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let certified = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let files = ["cert.pem", "key.pem"].map(|name| folder.path().join(name));
        std::fs::write(&files[0], certified.cert.pem()).unwrap();
        std::fs::write(&files[1], certified.signing_key.serialize_pem()).unwrap();
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .unwrap();
        let port = free_port();
        let authority = folder.path().join("authority.pem");
        let (mut servers, token) = start_ours(folder.path(), &authority, &port);
        let ports = [(); 3].map(|()| free_port());
        servers.extend(start_nats(folder.path(), &files, &ports));
        let connect = |authority: &Path, host: &str, port: &str| {
            let options = ConnectOptions::with_token(token.clone()).retry_on_initial_connect();
            let options = options.add_root_certificates(authority.to_owned()).require_tls(true);
            runtime.block_on(options.connect(format!("tls://{host}:{port}"))).unwrap()
        };
        let ours = [0, 1].map(|at| connect(&authority, HOSTS[at], &port));
        let theirs = [0, 1].map(|at| connect(&files[0], "127.0.0.1", &ports[at]));
        let sides = [ours, theirs].map(|[first, second]| Side { first, second });
        Self { sides, runtime, servers, _folder: folder }
    }

    /// Measures both sides in turn. `measure` gives the main figure first, and then one for each note.
    fn compare<const N: usize>(
        &self,
        plan: &Plan,
        (base_name, unit): (&'static str, &'static str),
        notes: &[(&str, &'static str)],
        mut measure: impl AsyncFnMut(usize) -> [f64; N],
    ) -> Outcome {
        let mut series = [(); 2].map(|()| [(); N].map(|()| Series::default()));
        for _ in 0..plan.rounds {
            for (side, series) in series.iter_mut().enumerate() {
                let figures = self.runtime.block_on(measure(side));
                series.iter_mut().zip(figures).for_each(|(series, figure)| series.push(figure));
            }
        }
        let notes = (1..).zip(notes).flat_map(|(at, (what, unit))| {
            let named = ["ours", "nats-server"].into_iter().zip(&series);
            named.map(move |(name, series)| (format!("{name}, {what}"), series[at].median(), *unit))
        });
        let notes = notes.collect();
        let [ours, base] = series.map(|series| series.into_iter().next().unwrap());
        let n = (ours.median() * plan.round_time.as_secs_f64()) as u64 * plan.rounds as u64;
        Outcome { ours, base, base_name, unit, n, notes }
    }
}

struct Publisher {
    client: Client,
    arrivals: Arc<Arrivals>,
    published: u64,
}

impl Carrier for Publisher {
    async fn publish(&mut self, event: Bytes) {
        self.client.publish("bench.events", event).await.unwrap();
        self.published += 1;
        while self.published > self.arrivals.count() + MAX_UNDER_WAY {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}

pub(crate) fn events(plan: &Plan) -> Outcome {
    let clusters = Clusters::start();
    let start = async |side: &Side| {
        let arrivals = Arc::new(Arrivals::new());
        let taken = arrivals.clone();
        let mut subscription = side.second.subscribe("bench.events").await.unwrap();
        tokio::spawn(async move {
            while let Some(message) = subscription.next().await {
                taken.take(&message.payload);
            }
        });
        let mut publisher =
            Publisher { client: side.first.clone(), arrivals: arrivals.clone(), published: 0 };
        arrivals.first(&mut publisher).await;
        (arrivals, publisher)
    };
    let mut sides = clusters.sides.each_ref().map(|side| clusters.runtime.block_on(start(side)));
    let notes = [("latency at 10,000 events/s", "us")];
    clusters.compare(plan, ("nats-server", "events/s"), &notes, async |side| {
        let (arrivals, publisher) = &mut sides[side];
        let rate = arrivals.rate(publisher, EVENT_BYTES, plan.round_time).await;
        [rate, arrivals.latency_us(publisher, EVENT_BYTES, 10_000.0, plan.round_time / 4).await]
    })
}

/// Requests per second of some callers that each wait for their answer.
async fn request(client: &Client, callers: usize, time: Duration) -> f64 {
    let begin = Instant::now();
    let caller = |_| {
        let client = client.clone();
        tokio::spawn(async move {
            let mut count = 0u64;
            while begin.elapsed() < time {
                client.request("bench.echo", EVENT).await.unwrap();
                count += 1;
            }
            count
        })
    };
    let counts = join_all((0..callers).map(caller)).await;
    counts.into_iter().map(Result::unwrap).sum::<u64>() as f64 / begin.elapsed().as_secs_f64()
}

pub(crate) fn requests(plan: &Plan) -> Outcome {
    let clusters = Clusters::start();
    for Side { first, second } in &clusters.sides {
        clusters.runtime.block_on(async {
            let mut requests = second.subscribe("bench.echo").await.unwrap();
            let second = second.clone();
            tokio::spawn(async move {
                while let Some(request) = requests.next().await {
                    second.publish(request.reply.unwrap(), request.payload).await.unwrap();
                }
            });
            while first.request("bench.echo", EVENT).await.is_err() {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        });
    }
    clusters.compare(
        plan,
        ("nats-server", "requests/s"),
        &[("one at a time", "us")],
        async |side| {
            let client = &clusters.sides[side].first;
            [
                request(client, 64, plan.round_time).await,
                1e6 / request(client, 1, plan.round_time / 4).await,
            ]
        },
    )
}

/// Acknowledged publishes per second, with so many unanswered. With `ids`, each has a `Nats-Msg-Id`.
async fn publish(
    context: &Context,
    in_flight: usize,
    mut ids: Option<&mut u64>,
    time: Duration,
) -> f64 {
    let begin = Instant::now();
    let mut done = 0u64;
    let mut waiting = VecDeque::new();
    while begin.elapsed() < time || !waiting.is_empty() {
        while waiting.len() < in_flight && begin.elapsed() < time {
            let mut message = PublishMessage::build().payload(EVENT);
            if let Some(last) = ids.as_deref_mut() {
                *last += 1;
                message = message.message_id(last.to_string());
            }
            waiting.push_back(context.send_publish("stored", message).await.unwrap());
        }
        if let Some(first) = waiting.pop_front() {
            assert!(!first.await.unwrap().duplicate);
            done += 1;
        }
    }
    done as f64 / begin.elapsed().as_secs_f64()
}

pub(crate) fn publishes(plan: &Plan) -> Outcome {
    let clusters = Clusters::start();
    let config = jetstream::stream::Config {
        name: "stored".to_owned(),
        num_replicas: 3,
        ..Default::default()
    };
    let create = async |side: &Side| {
        let context = jetstream::new(side.first.clone());
        while context.create_stream(config.clone()).await.is_err() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        context
    };
    let contexts = clusters.sides.each_ref().map(|side| clusters.runtime.block_on(create(side)));
    let mut last_id = 0;
    let notes = [("each with an id", "events/s"), ("one at a time", "us")];
    clusters.compare(plan, ("JetStream, sync_interval: always", "events/s"), &notes, async |side| {
        let context = &contexts[side];
        [
            publish(context, 256, None, plan.round_time).await,
            publish(context, 256, Some(&mut last_id), plan.round_time / 2).await,
            1e6 / publish(context, 1, None, plan.round_time / 4).await,
        ]
    })
}
