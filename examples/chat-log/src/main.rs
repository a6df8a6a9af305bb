//! Three processes share a chat: a log that each of them stores. The one that leads the log is killed, the chat
//! continues through another one, and the first one comes back and catches up.
//!
//! ```text
//! cargo run -p chat-log
//! ```
//!
//! This process starts the three as others and speaks through them.
#![allow(clippy::print_stdout, reason = "it shows what happens")]

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Instant;

use net_node::{EntityId, EntityKeypair, MeshConfig, MeshNode, MeshSecret, NodeId, PeerAddr};
use net_redex::{Position, Settings, Storage};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::sync::mpsc;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const CHAT: &str = "chat/friends";
const NAMES: [&str; 3] = ["Ann", "Ben", "Eve"];

/// The lines of stdin.
fn stdin_lines() -> mpsc::Receiver<String> {
    let (sender, lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        let lines = std::io::stdin().lines().map_while(std::result::Result::ok);
        lines.map_while(|line| sender.blocking_send(line).ok()).for_each(drop);
    });
    lines
}

/// A process that takes part in the chat: it says each line of stdin, and answers with the whole chat for an
/// empty one.
async fn friend(name: &str, seed: u8, folder: &Path, known: &[&str]) -> Result<()> {
    let secret = MeshSecret::from_cookie("the example's secret");
    let identity = EntityKeypair::from_seed([seed; 32]);
    let config = MeshConfig::new(identity, secret, SocketAddr::new(Ipv4Addr::LOCALHOST.into(), 0));
    let node = MeshNode::bind(MeshConfig { discovers: true, ..config })?;
    for address in known {
        let (entity, addr) = address.split_once('@').ok_or("no address")?;
        let entity: EntityId = entity.parse().map_err(|_| "no identity")?;
        node.connect(&PeerAddr::direct(entity, addr.parse()?)).await?;
    }
    let storage = if known.is_empty() {
        Storage::start_first(&node, folder).await?
    } else {
        Storage::start(&node, folder).await?
    };
    println!("{}@{}", node.entity_id(), node.local_addr());

    let mut lines = stdin_lines();
    // Of the three, the first that asks creates the log.
    let chat = match lines.recv().await.as_deref() {
        Some("create") => storage.logs().create(CHAT, Settings::replicas(3)).await?,
        _ => storage.logs().open(CHAT).await?,
    };
    println!("ready");
    while let Some(line) = lines.recv().await {
        if !line.is_empty() {
            let seq = chat.append(format!("{name}: {line}")).await?;
            println!("{seq}");
            continue;
        }
        let mut events = chat.read(Position::Start).await?;
        while let Some(event) = events.next().await {
            println!("{}", String::from_utf8_lossy(&event?.data));
        }
        println!();
    }
    Ok(())
}

/// A friend's process, which ends with this one.
struct Friend {
    process: Child,
    answers: Lines<BufReader<ChildStdout>>,
    address: String,
}

impl Friend {
    async fn start(at: usize, folder: &Path, known: &[String], first: &str) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args([NAMES[at], &(at + 1).to_string()]).arg(folder.join(NAMES[at])).args(known);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut process = command.spawn()?;
        let answers = BufReader::new(process.stdout.take().ok_or("no output")?).lines();
        let mut friend = Self { process, answers, address: String::new() };
        friend.address = friend.answer().await?;
        if !first.is_empty() {
            friend.tell(first).await?;
        }
        Ok(friend)
    }

    /// The node id, by which a log names its replicas.
    fn node(&self) -> Option<NodeId> {
        let entity: EntityId = self.address.split_once('@')?.0.parse().ok()?;
        Some(entity.node_id())
    }

    async fn answer(&mut self) -> Result<String> {
        Ok(self.answers.next_line().await?.ok_or("a friend's process ended")?)
    }

    async fn tell(&mut self, line: &str) -> Result<String> {
        let input = self.process.stdin.as_mut().ok_or("no input")?;
        input.write_all(format!("{line}\n").as_bytes()).await?;
        self.answer().await
    }

    async fn chat(&mut self) -> Result<Vec<String>> {
        let mut chat = vec![self.tell("").await?];
        loop {
            match self.answer().await? {
                line if line.is_empty() => return Ok(chat),
                line => chat.push(line),
            }
        }
    }
}

async fn run(folder: PathBuf) -> Result<()> {
    let mut friends = Vec::new();
    let mut addresses = Vec::new();
    for at in [0, 1, 2] {
        let friend = Friend::start(at, &folder, &addresses, "").await?;
        addresses.push(friend.address.clone());
        friends.push(friend);
    }
    friends[0].tell("create").await?;
    friends[1].tell("open").await?;
    friends[2].tell("open").await?;
    for at in [0, 1, 2] {
        friends[at].tell("hello").await?;
    }

    let leader = leader(&friends[0].address).await?;
    let leader = friends.iter().position(|friend| friend.node() == Some(leader));
    let leader = leader.ok_or("none of the three leads")?;
    println!("killing {}, whose process leads the log", NAMES[leader]);
    friends[leader].process.kill().await?;

    let left = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    let killed = Instant::now();
    friends[left].tell("are you still there?").await?;
    println!("the chat went on after {:.1} s", killed.elapsed().as_secs_f64());
    friends[other].tell("yes, it works without").await?;

    addresses.remove(leader);
    friends[leader] = Friend::start(leader, &folder, &addresses, "open").await?;
    friends[leader].tell("I am back").await?;

    let chat = friends[0].chat().await?;
    for friend in &mut friends[1..] {
        if friend.chat().await? != chat {
            return Err("the friends have different chats".into());
        }
    }
    println!("all three have the same chat:\n  {}", chat.join("\n  "));
    match chat.len() {
        6 => Ok(()),
        found => Err(format!("the chat has {found} lines instead of 6").into()),
    }
}

/// The node that leads the log, as another node of the mesh sees it.
async fn leader(address: &str) -> Result<NodeId> {
    let secret = MeshSecret::from_cookie("the example's secret");
    let bind = SocketAddr::new(Ipv4Addr::LOCALHOST.into(), 0);
    let node = MeshNode::bind(MeshConfig::new(EntityKeypair::from_seed([9; 32]), secret, bind))?;
    let (entity, addr) = address.split_once('@').ok_or("no address")?;
    let entity = entity.parse().map_err(|_| "no identity")?;
    let gate = node.connect(&PeerAddr::direct(entity, addr.parse()?)).await?;
    let status = net_redex::Logs::through(&node, gate).status(CHAT).await?;
    node.shutdown().await;
    Ok(NodeId(status.log.leader.ok_or("the log has no leader")?))
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        [] => {
            let folder = tempfile::tempdir()?;
            run(folder.path().to_owned()).await
        }
        [name, seed, folder, ref known @ ..] => {
            friend(name, seed.parse()?, folder.as_ref(), known).await
        }
        _ => Err("the example takes no arguments".into()),
    }
}
