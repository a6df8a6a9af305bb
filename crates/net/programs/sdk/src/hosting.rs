//! Runs the code of daemons in this program.
//!
//! A node with a storage folder is the host of its daemons. Any other program attaches to several nodes, which
//! host the daemons and call the program. So a daemon continues if one of these nodes fails.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use net_daemons::{Factory, attach, hosting_nodes};
use net_node::{MeshNode, RpcError, ServiceName};
use tokio::task::JoinSet;

use crate::limits::MAX_DAEMON_HOSTS;
use crate::node::Task;
use crate::serving::Serving;
use crate::{Backend, Error, ErrorKind, Node};

/// Time between two looks for nodes, while the program is attached to none and to some.
const SEARCH_INTERVAL: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(5));

impl Node {
    /// Runs the daemons with the programs `native:KIND` until the node closes.
    pub fn host_daemons(&self, kinds: BTreeMap<String, Factory>) -> Result<(), Error> {
        self.host_kinds(kinds).map(drop)
    }

    pub(crate) fn host_kinds(
        &self,
        kinds: BTreeMap<String, Factory>,
    ) -> Result<Arc<Serving>, Error> {
        if let Some(kind) = kinds.keys().find(|it| ServiceName::new(&it.replace('/', ".")).is_err())
        {
            let error =
                Error::new(ErrorKind::InvalidArgument, format!("invalid kind of daemon {kind:?}"));
            return Err(error.with_hint("Use lower-case letters, digits and - _ . /"));
        }
        if let Some(host) = self.host() {
            return Ok(Serving::start(self, Task::Daemons(host.run_daemons(self.mesh()?, kinds)?)));
        }
        let backend = self.backend()?;
        let node = backend.map_or_else(|| self.mesh(), |it| Ok(it.node()))?;
        let offers = kinds
            .into_iter()
            .map(|(kind, factory)| offer(node.clone(), backend.cloned(), kind, factory));
        Ok(Serving::start(self, Task::Plain(Box::new(offers.collect::<JoinSet<()>>()))))
    }
}

/// Keeps a kind attached to the nodes that take daemons.
async fn offer(node: MeshNode, backend: Option<Arc<dyn Backend>>, kind: String, factory: Factory) {
    let mut attached = BTreeSet::new();
    let mut attachments = JoinSet::new();
    let mut last_refusal = String::new();
    // No operation waits that could fail, and the daemons would silently not run.
    let mut report = |refusal: String| {
        if refusal != last_refusal {
            let _ = writeln!(
                std::io::stderr(),
                "aspen: cannot host the daemons of the kind {kind}: {refusal}"
            );
            last_refusal = refusal;
        }
    };
    loop {
        let hosts = match &backend {
            Some(backend) => backend.hosts(&kind).await,
            None => Ok(hosting_nodes(&node)),
        };
        if let Err(Error { kind: ErrorKind::Denied, message, .. }) = &hosts {
            report(message.clone());
            tokio::time::sleep(SEARCH_INTERVAL.1).await;
        }
        for host in hosts.unwrap_or_default() {
            if attached.len() < MAX_DAEMON_HOSTS && attached.insert(host) {
                let node = node.clone();
                let kind = kind.clone();
                let factory = factory.clone();
                attachments.spawn(async move {
                    (host, node.while_alive(host, attach(&node, host, &kind, factory)).await)
                });
            }
        }
        let ended = tokio::time::timeout(SEARCH_INTERVAL.1, attachments.join_next()).await;
        tokio::time::sleep(SEARCH_INTERVAL.0).await;
        let others = std::iter::from_fn(|| attachments.try_join_next());
        for (host, result) in ended.into_iter().flatten().chain(others).flatten() {
            attached.remove(&host);
            if let Some(Err(RpcError::ServerError { kind, detail, .. })) = result
                && kind == "refused"
            {
                report(detail);
            }
        }
    }
}
