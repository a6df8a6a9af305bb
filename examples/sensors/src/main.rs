//! A sensor publishes readings, a display shows them, and relays are between: the sensor has IPv6 alone and the
//! display IPv4. The display kills the relay that carries the readings, and another one takes over.
//!
//! ```text
//! cargo run -p sensors
//! ```
//!
//! The display is this process; it starts the sensor and two relays as others.
#![allow(clippy::print_stdout, reason = "it shows what happens")]

use std::error::Error;
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use net_node::{
    ChannelConfig, EntityId, EntityKeypair, Item, MeshConfig, MeshNode, MeshSecret, PeerAddr,
    SubscribeOptions,
};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const CHANNEL: &str = "sensors/temperature";
const READINGS_EACH: Duration = Duration::from_millis(20);

/// A node that finds the others of its mesh. A program of your own keeps its key and its secret in files.
fn node(seed: u8, ip: IpAddr) -> Result<MeshNode> {
    let secret = MeshSecret::from_cookie("the example's secret");
    let identity = EntityKeypair::from_seed([seed; 32]);
    let config = MeshConfig::new(identity, secret, SocketAddr::new(ip, 0));
    Ok(MeshNode::bind(MeshConfig { discovers: true, ..config })?)
}

/// A relay listens on both families and says where.
async fn relay(seed: u8) -> Result<()> {
    let node = node(seed, Ipv6Addr::UNSPECIFIED.into())?;
    println!("{} {}", node.entity_id(), node.local_addr().port());
    std::future::pending().await
}

/// The sensor knows the relays and nothing of those who read it.
async fn sensor(relays: &[(EntityId, u16)]) -> Result<()> {
    let node = node(1, Ipv6Addr::LOCALHOST.into())?;
    for (relay, port) in relays {
        let addr = SocketAddr::new(Ipv6Addr::LOCALHOST.into(), *port);
        node.connect(&PeerAddr::direct(*relay, addr)).await?;
    }
    let publisher = node.publisher(ChannelConfig::new(CHANNEL)?)?;
    println!("ready");
    for number in 0u64.. {
        let degrees = 21.0 + (number as f64 / 50.0).sin();
        publisher.publish(format!("{number} {degrees:.1}"))?;
        tokio::time::sleep(READINGS_EACH).await;
    }
    Ok(())
}

/// Starts this program in another role and returns the line that it prints when it is ready.
fn start(arguments: &[String]) -> Result<(Other, String)> {
    let program = std::env::current_exe()?;
    let mut child = Command::new(program).args(arguments).stdout(Stdio::piped()).spawn()?;
    let mut line = String::new();
    BufReader::new(child.stdout.take().ok_or("no output")?).read_line(&mut line)?;
    Ok((Other(child), line.trim().to_owned()))
}

/// Another process, which ends with this one.
struct Other(Child);

impl Drop for Other {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn parse_relay(line: &str) -> Result<(EntityId, u16)> {
    let (entity, port) = line.split_once(' ').ok_or("a relay did not start")?;
    Ok((entity.parse().map_err(|_| "no identity")?, port.parse()?))
}

async fn display(readings: u64) -> Result<()> {
    let node = node(2, Ipv4Addr::LOCALHOST.into())?;
    let mut relays = Vec::new();
    let mut arguments = vec!["sensor".to_owned()];
    for seed in ["3", "4"] {
        let (process, line) = start(&["relay".to_owned(), seed.to_owned()])?;
        let (relay, port) = parse_relay(&line)?;
        let addr = SocketAddr::new(Ipv4Addr::LOCALHOST.into(), port);
        node.connect(&PeerAddr::direct(relay, addr)).await?;
        arguments.push(line);
        relays.push((process, relay, addr));
    }
    let (_sensor, _) = start(&arguments)?;
    let options = SubscribeOptions { wait: Duration::from_secs(30), ..SubscribeOptions::default() };
    let mut events = node.subscribe(CHANNEL, options).await?;

    let mut next = None;
    let mut missing = 0;
    let mut shown = 0;
    let mut last = Instant::now();
    let mut pause = Duration::ZERO;
    while shown < readings {
        let Some(Item::Event { publisher, payload, .. }) = events.next().await else { continue };
        let text = String::from_utf8_lossy(&payload).into_owned();
        let (number, degrees) = text.split_once(' ').ok_or("not a reading")?;
        let number: u64 = number.parse()?;
        missing += number - next.unwrap_or(number);
        next = Some(number + 1);
        shown += 1;
        if shown > readings / 2 {
            pause = pause.max(last.elapsed());
        }
        last = Instant::now();
        if shown % 25 == 0 {
            println!("reading {number}: {degrees} degrees");
        }
        if shown == readings / 2 {
            let peers = node.peers();
            let way =
                peers.iter().find(|(id, _)| *id == publisher.node_id()).ok_or("no session")?;
            let used = relays.iter_mut().find(|(_, _, addr)| *addr == way.1.addr);
            let (process, relay, _) = used.ok_or("the readings come without a relay")?;
            println!("killing the relay {}", relay.node_id());
            process.0.kill()?;
        }
    }
    println!(
        "the other relay took over after {:.2} s; {missing} of {} readings are missing",
        pause.as_secs_f64(),
        shown + missing
    );
    node.shutdown().await;
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        ["relay", seed] => relay(seed.parse()?).await,
        ["sensor", ref relays @ ..] => {
            let relays = relays.iter().map(|line| parse_relay(line)).collect::<Result<Vec<_>>>()?;
            sensor(&relays).await
        }
        [] => display(300).await,
        _ => Err("the example takes no arguments".into()),
    }
}
