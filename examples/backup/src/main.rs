//! A backup of ten thousand files to another node. The process that sends them is killed half-way; the next one
//! continues, and the files come back as they were.
//!
//! ```text
//! cargo run -p backup
//! ```
//!
//! This process is the node that stores the backup. It starts the one that sends as another process.
#![allow(clippy::print_stdout, reason = "it shows what happens")]

use std::error::Error;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use net_blobs::{BlobHash, BlobStorage, Blobs, KeepOptions};
use net_node::{EntityId, EntityKeypair, MeshConfig, MeshNode, MeshSecret, PeerAddr};
use tokio::process::Command;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const FILES: usize = 10_000;

fn bind(seed: u8) -> Result<MeshNode> {
    let secret = MeshSecret::from_cookie("the example's secret");
    let address = SocketAddr::new(Ipv4Addr::LOCALHOST.into(), 0);
    let config = MeshConfig::new(EntityKeypair::from_seed([seed; 32]), secret, address);
    Ok(MeshNode::bind(MeshConfig { discovers: true, ..config })?)
}

/// Writes files of up to 8 KiB, each of them different.
fn fill(folder: &Path) -> Result<()> {
    for number in 0..FILES {
        let location = folder.join(format!("{:02}", number % 100));
        fs::create_dir_all(&location)?;
        let line = format!("line of file {number}\n");
        fs::write(location.join(format!("{number}.txt")), line.repeat(number % 400))?;
    }
    Ok(())
}

/// Sends a folder to a node, and prints its reference.
async fn send(folder: &Path, entity: &str, address: &str) -> Result<()> {
    let entity: EntityId = entity.parse().map_err(|_| "no identity")?;
    let node = bind(2)?;
    let gate = node.connect(&PeerAddr::direct(entity, address.parse()?)).await?;
    let blobs = Blobs::through(&node, gate);
    let sent = blobs.put_folder(folder, Some(&KeepOptions::named("backup"))).await?;
    println!("{}", sent.hash);
    node.shutdown().await;
    Ok(())
}

fn is_same(one: &Path, other: &Path) -> Result<bool> {
    for folder in fs::read_dir(one)? {
        let folder = folder?.path();
        let there = other.join(folder.strip_prefix(one)?);
        if fs::read_dir(&folder)?.count() != fs::read_dir(&there)?.count() {
            return Ok(false);
        }
        for file in fs::read_dir(&folder)? {
            let file = file?;
            if fs::read(file.path())? != fs::read(there.join(file.file_name()))? {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

async fn run(folder: &Path) -> Result<()> {
    let files = folder.join("files");
    let restored = folder.join("restored");
    fill(&files)?;
    let node = bind(1)?;
    let storage = BlobStorage::start(&node, &folder.join("store")).await?;
    let sender = || -> Result<Command> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg(&files).arg(node.entity_id().to_string()).arg(node.local_addr().to_string());
        command.kill_on_drop(true).stdout(Stdio::piped());
        Ok(command)
    };

    let mut killed = sender()?.spawn()?;
    let stored_bytes = || -> Result<u64> {
        fs::read_dir(folder.join("store"))?.map(|file| Ok(file?.metadata()?.len())).sum()
    };
    while stored_bytes()? < 5_000_000 && killed.try_wait()?.is_none() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    killed.kill().await?;
    println!("killed the backup of {FILES} files after {} bytes", stored_bytes()?);

    let output = sender()?.output().await?;
    let reference: BlobHash = String::from_utf8(output.stdout)?.trim().parse()?;
    println!("the next one finished: {reference}");
    let (count, bytes) = storage.blobs().get_folder(reference, &restored, false).await?;
    println!("restored {count} files, {bytes} bytes");
    if is_same(&files, &restored)? {
        println!("all files are as they were");
    } else {
        return Err("files differ".into());
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments[..] {
        [] => run(tempfile::tempdir()?.path()).await,
        [folder, entity, address] => send(folder.as_ref(), entity, address).await,
        _ => Err("the example takes no arguments".into()),
    }
}
