//! The preview that `aspen admin` shows before a freeze.

use net_host::activity::overview;
use net_node::NodeId;
use tokio::time::timeout;

use crate::preview::named;
use crate::{Exit, Failure, Mesh};

/// What a freeze would affect now.
pub(crate) async fn effects(mesh: &Mesh) -> Result<Vec<String>, Failure> {
    let logs = mesh.logs();
    let daemons = mesh.daemons();
    let (overview, logs, daemons) = tokio::join!(
        // It has the nodes that store or run something. Commands are nodes too, as long as they run.
        overview(&mesh.node, mesh.gate.node()),
        timeout(mesh.timeout, logs.list_known()),
        timeout(mesh.timeout, daemons.list()),
    );
    let overview = overview?;
    let late =
        |_| Failure::new(Exit::Timeout, "cannot list the logs in time. Try a longer --timeout");
    let (logs, silent) = logs.map_err(late)??;
    // Without an answer, the number of daemons is unknown.
    let daemons = daemons.ok().and_then(Result::ok);
    let count = daemons.as_ref().map(Vec::len);
    let daemons = daemons.unwrap_or_default();
    let to = |node: Option<u64>| node.map(|node| NodeId(node).to_string()).unwrap_or_default();
    let moving = daemons.iter().filter(|it| it.target.is_some() && it.target != it.host);
    let moving = moving.map(|it| format!("daemon {} to {}", it.name, to(it.target)));
    let logs_moving = logs.iter().filter(|log| log.manifest.is_changing());
    let moving = moving.chain(logs_moving.map(|log| format!("log {}", log.manifest.name)));
    let short = logs.iter().filter(|log| {
        log.manifest.members.len() < log.manifest.wanted.max(log.manifest.settings.replicas)
    });
    let short: Vec<_> = short.map(|log| log.manifest.name.clone()).collect();
    let moving: Vec<_> = moving.collect();
    let nodes = overview.nodes.len() as u64 + overview.more_nodes;
    let count = count.map_or("all".to_owned(), |it| it.to_string());
    let mut effects = vec![
        format!(
            "moves, repairs and changes of daemons stop on {nodes} nodes, of which {} are silent",
            silent.len()
        ),
        format!(
            "{count} daemons and {} logs keep working where they are. What fails is not replaced",
            logs.len()
        ),
    ];
    effects.extend(
        (!short.is_empty()).then(|| format!("replicas stay missing for {}", named(&short, "log"))),
    );
    effects
        .extend((!moving.is_empty()).then(|| format!("{} will still end", named(&moving, "move"))));
    Ok(effects)
}
