//! A daemon counts 1,000 events a second. It moves ten times between three processes, and then its host is
//! killed. No total is missing, and none comes twice.
//!
//! ```text
//! cargo run -p moving-counter --features wasm
//! ```
//!
//! This process starts the three as others. They get the daemon's program, a WebAssembly module, from each
//! other.
#![allow(clippy::print_stdout, reason = "it shows what happens")]

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{ExitCode, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use net_blobs::{BlobStorage, Blobs, KeepOptions};
use net_chain::Ledger;
use net_daemons::{DaemonHost, Daemons, HostOptions, NewDaemon, history_of, is_chained};
use net_node::{EntityId, EntityKeypair, MeshConfig, MeshNode, MeshSecret, NodeId, PeerAddr};
use net_redex::{Logs, Position, Settings, Storage};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const COUNTER: &[u8] = include_bytes!("../../../crates/net/compute/daemon/fixtures/counter.wat");
const MOVES: usize = 10;
/// Events of a batch, and the time between two.
const BATCH: (u64, Duration) = (10, Duration::from_millis(10));

async fn join(seed: u8, known: &[&str]) -> Result<MeshNode> {
    let secret = MeshSecret::from_cookie("the example's secret");
    let identity = EntityKeypair::from_seed([seed; 32]);
    let config = MeshConfig::new(identity, secret, SocketAddr::new(Ipv4Addr::LOCALHOST.into(), 0));
    let node = MeshNode::bind(MeshConfig { discovers: true, ..config })?;
    for address in known {
        let (entity, addr) = address.split_once('@').ok_or("no address")?;
        let entity: EntityId = entity.parse().map_err(|_| "no identity")?;
        node.connect(&PeerAddr::direct(entity, addr.parse()?)).await?;
    }
    Ok(node)
}

/// A process that stores logs and blobs, and runs daemons.
async fn host(seed: u8, folder: &Path, known: &[&str]) -> Result<()> {
    let node = join(seed, known).await?;
    let storage = if known.is_empty() {
        Storage::start_first(&node, folder).await?
    } else {
        Storage::start(&node, folder).await?
    };
    let blobs = BlobStorage::start(&node, &folder.join("blobs")).await?;
    let options = HostOptions::default();
    let _daemons = DaemonHost::start(&node, storage.logs(), blobs.blobs(), options)?;
    println!("{}@{}", node.entity_id(), node.local_addr());
    std::future::pending().await
}

/// A host's process, which ends with this one.
struct Host {
    process: Child,
    address: String,
    node: NodeId,
}

impl Host {
    async fn start(seed: u8, folder: &Path, known: &[String]) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg(seed.to_string()).arg(folder.join(seed.to_string())).args(known);
        let mut process = command.stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
        let output = process.stdout.take().ok_or("no output")?;
        let address = BufReader::new(output).lines().next_line().await?.ok_or("a host ended")?;
        let entity: EntityId =
            address.split('@').next().ok_or("no address")?.parse().map_err(|_| "no identity")?;
        Ok(Self { process, node: entity.node_id(), address })
    }
}

/// Appends events until it is told to stop. Returns their number.
async fn publish(logs: Logs, is_over: Arc<AtomicBool>) -> Result<u64> {
    let log = logs.open("clicks").await?;
    let mut sent = 0;
    let mut ticks = tokio::time::interval(BATCH.1);
    while !is_over.load(Ordering::Relaxed) {
        ticks.tick().await;
        log.append_batch((0..BATCH.0).map(|_| Bytes::from_static(b"click")).collect()).await?;
        sent += BATCH.0;
    }
    Ok(sent)
}

/// Reads the totals, each of which must be one more than the last.
async fn subscribe(logs: Logs, last: Arc<AtomicU64>) -> Result<()> {
    let mut totals = logs.open("totals").await?.tail(Position::Start);
    while let Some(event) = totals.next().await {
        let total: u64 = String::from_utf8_lossy(&event?.data).parse()?;
        let before = last.swap(total, Ordering::Relaxed);
        if total != before + 1 {
            return Err(format!("the total {total} came after {before}").into());
        }
    }
    Err("the log of totals ended".into())
}

/// Waits until a daemon runs on a node for which something is true.
async fn runs_on(daemons: &Daemons, is_meant: impl Fn(NodeId) -> bool) -> Result<()> {
    loop {
        // While a host is dead, questions about it may fail.
        if let Ok(daemon) = daemons.show("counter").await
            && daemon.phase == "running"
            && daemon.host.is_some_and(|host| is_meant(NodeId(host)))
        {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Checks that each record of the daemon's history is signed and names the one before.
async fn check_history(logs: &Logs) -> Result<u64> {
    let mut ledger = Ledger::default();
    let mut history = logs.open(&history_of("counter")).await?.read(Position::Start).await?;
    while let Some(event) = history.next().await {
        let event = event?.data;
        if is_chained(&event) {
            ledger.take(&event)?;
        }
    }
    let (_, chain) = ledger.chains().next().ok_or("there is no history")?;
    if chain.forks().is_empty() && ledger.unsigned() == 0 {
        Ok(chain.len())
    } else {
        Err("the chain of signatures is broken".into())
    }
}

async fn run(folder: &Path) -> Result<()> {
    let mut hosts = Vec::new();
    let mut addresses = Vec::new();
    for seed in 1..=3 {
        let host = Host::start(seed, folder, &addresses).await?;
        addresses.push(host.address.clone());
        hosts.push(host);
    }
    println!("started three nodes: {}, {}, {}", hosts[0].node, hosts[1].node, hosts[2].node);
    let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
    let node = join(9, &addresses).await?;
    let logs = Logs::new(&node);
    for name in ["clicks", "totals"] {
        logs.open_or_create(name, Settings::replicas(3)).await?;
    }
    let module = Blobs::through(&node, hosts[0].node);
    let module = module.put(COUNTER, &KeepOptions::named("counter")).await?.hash.to_string();
    let daemons = Daemons::through(&node, hosts[0].node);
    let inputs = vec!["clicks".to_owned()];
    let output = Some("totals".to_owned());
    let counter = NewDaemon { program: module, inputs, output, ..NewDaemon::default() };
    daemons.run("counter", counter).await?;
    runs_on(&daemons, |_| true).await?;
    println!("the daemon runs; publishing 1,000 events a second");

    let is_over = Arc::new(AtomicBool::new(false));
    let last = Arc::new(AtomicU64::new(0));
    let mut publisher = tokio::spawn(publish(logs.clone(), is_over.clone()));
    let mut subscriber = tokio::spawn(subscribe(logs.clone(), last.clone()));
    let story = async {
        for _ in 0..MOVES {
            let present = NodeId(daemons.show("counter").await?.host.ok_or("no host")?);
            let at = hosts.iter().position(|host| host.node == present).ok_or("unknown host")?;
            let next = hosts[(at + 1) % 3].node;
            let begun = Instant::now();
            daemons.move_to("counter", next).await?;
            runs_on(&daemons, |host| host == next).await?;
            let ms = begun.elapsed().as_millis();
            let total = last.load(Ordering::Relaxed);
            println!("moved to {next} in {ms} ms; the total is {total}");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        let present = NodeId(daemons.show("counter").await?.host.ok_or("no host")?);
        let at = hosts.iter().position(|host| host.node == present).ok_or("unknown host")?;
        let begun = Instant::now();
        hosts[at].process.kill().await?;
        println!("killed {present}, the host of the daemon");
        let daemons = Daemons::through(&node, hosts[(at + 1) % 3].node);
        runs_on(&daemons, |host| host != present).await?;
        println!("another node has it after {:.1} s", begun.elapsed().as_secs_f64());
        is_over.store(true, Ordering::Relaxed);
        let sent = (&mut publisher).await??;
        while last.load(Ordering::Relaxed) < sent {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        println!("{sent} events were counted, each once");
        println!("its history is unbroken: {} signed records", check_history(&logs).await?);
        Ok(())
    };
    tokio::select! {
        told = story => told,
        failed = &mut subscriber => failed?,
    }
}

fn main() -> Result<ExitCode> {
    // A host starts this program again to compile a module.
    match net_daemons::run_compiler() {
        Some(code) => Ok(code),
        None => play().map(|()| ExitCode::SUCCESS),
    }
}

#[tokio::main]
async fn play() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        [] => run(tempfile::tempdir()?.path()).await,
        [seed, folder, ref known @ ..] => host(seed.parse()?, folder.as_ref(), known).await,
        _ => Err("the example takes no arguments".into()),
    }
}
