//! `net-aggregator-daemon`: a node of the mesh that sums up what subnets offer.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser;
use net_aggregator::{Registry, Settings};
use net_crypto::load_or_create;
use net_node::{EntityId, MeshConfig, MeshNode, MeshSecret, StopSignals};
use net_types::visible;
use rand_core::{OsRng, RngCore};

/// Sums up what subnets of the mesh offer, as `aspen mesh aggregator` tells it to, until Ctrl-C.
#[derive(Parser)]
#[command(version, about, max_term_width = 100)]
#[command(after_help = "\
Example of a file:
  key_file = \"/var/lib/net/aggregator.key\"
  secret_file = \"/etc/net/secret\"
  listen = \"0.0.0.0:4747\"
  join = [\"ID@mesh.example.org:4646\"]
  operators = [\"64 digits of an identity\", \"those of another aggregator\"]
  [templates.europe]
  subnet = \"3\"
  interval_s = 30

Examples:
  net-aggregator-daemon --config aggregator.toml --print-bootstrap
  aspen --node ID@HOST:4747 mesh aggregator ls")]
struct Cli {
    /// The file with its settings
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Print how others name this node, as ID@HOST:PORT, once it runs
    #[arg(long)]
    print_bootstrap: bool,
}

fn read(path: &Path) -> Result<Settings, String> {
    let text = std::fs::read_to_string(path).map_err(|e| format!("{}: {e}", path.display()))?;
    toml::from_str(&text).map_err(|e| format!("{}: {e}", path.display()))
}

fn bind(settings: &Settings) -> Result<MeshNode, String> {
    let seed = || {
        let mut seed = [0; 32];
        OsRng.fill_bytes(&mut seed);
        seed
    };
    let key = load_or_create(&settings.key_file, seed).map_err(|error| error.to_string())?;
    let file = &settings.secret_file;
    let secret = std::fs::read_to_string(file).map_err(|e| format!("{}: {e}", file.display()))?;
    if secret.trim().is_empty() {
        return Err(format!("{} is empty; write the mesh's secret into it", file.display()));
    }
    let secret = MeshSecret::from_cookie(secret.trim());
    let config = MeshConfig::new(key.keypair, secret, settings.listen);
    MeshNode::bind(MeshConfig { discovers: true, ..config }).map_err(|error| error.to_string())
}

async fn run(cli: &Cli) -> Result<(), String> {
    let settings = read(&cli.config)?;
    let mut joined = Vec::new();
    for text in &settings.join {
        let parts = text.split_once('@');
        let peer = parts.and_then(|(id, address)| Some((id.parse::<EntityId>().ok()?, address)));
        let (id, address) = peer.ok_or_else(|| format!("{text:?} is no node: ID@HOST:PORT"))?;
        joined.push((id, address.to_owned()));
    }
    let node = bind(&settings)?;
    for (id, address) in joined {
        node.add_peer_at(id, address);
        let node = node.clone();
        net_task::spawn(async move { node.keep_session(id.node_id()).await });
    }
    let served = Registry::serve(&node, &settings).map_err(|error| error.to_string())?;
    // Before anybody can know that the node runs.
    let mut signals = StopSignals::listen().map_err(|error| error.to_string())?;
    if cli.print_bootstrap {
        let text = format!("{}@{}\n", node.entity_id(), node.local_addr());
        let mut out = std::io::stdout().lock();
        out.write_all(text.as_bytes()).and_then(|()| out.flush()).map_err(|e| e.to_string())?;
    }
    signals.recv().await;
    drop(served);
    node.shutdown().await;
    Ok(())
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    net_console::start_logs("RUST_LOG", "net=info");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result = runtime.map_err(|e| e.to_string()).and_then(|runtime| runtime.block_on(run(&cli)));
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // Nothing can be said if even that fails.
            let _ = writeln!(std::io::stderr(), "error: {}", visible(&error));
            ExitCode::FAILURE
        }
    }
}
