//! Port forwarding: asks the network's gateway to map a port, so that other nodes reach this node from outside.
//!
//! [`PortMap::keep`] requests a mapping, renews it, and has another node verify it every ten minutes. The node
//! announces only a verified mapping. [`PortMapper`] makes the decisions; the rest of the crate does the I/O.
//!
//! Invariants: the node never waits for a gateway; without one, or with one that refuses, it works as before. A
//! mapping that a killed process left is removed by the next process with the same file.

mod gateway;
pub mod limits;
mod mapper;
mod record;

use std::num::NonZeroU16;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use net_metrics::collector;
use net_node::MeshNode;
use net_types::{Instant, lock};
use prometheus::core::Collector;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::limits::{PORTMAP_POLL_INTERVAL, PORTMAP_REMOVE_TIME};

pub use gateway::{GatewayError, Gateways, Lease, Network};
pub use mapper::{Faults, Mapping, PortMapper, Proof, Step};
use record::{Record, RecordFile};

/// Time for a gateway's first answer (RFC 6886, 3.1).
const FIRST_REPLY_TIMEOUT: Duration = Duration::from_millis(250);

/// A node's port on its gateway, from [`PortMap::keep`] until [`PortMap::end`].
pub struct PortMap {
    mapper: Arc<Mutex<PortMapper>>,
    /// Ends the task when it is dropped.
    stop: watch::Sender<()>,
    task: JoinHandle<()>,
}

impl PortMap {
    /// Keeps a port of the gateway for a node, in whatever network the machine is. `file` is the node's own and
    /// outlives the process.
    pub fn keep(node: &MeshNode, file: PathBuf) -> Self {
        let is_open = !node.local_addr().ip().is_loopback();
        if !is_open {
            tracing::warn!(
                target: "net::portmap",
                "the node listens on loopback alone, where no gateway reaches it: no port is asked for"
            );
        }
        Self::keep_in(node, file, move || Network::present().filter(|_| is_open))
    }

    /// The same in the network that `find` names now and then.
    pub fn keep_in(
        node: &MeshNode,
        file: PathBuf,
        find: impl Fn() -> Option<Network> + Send + Sync + 'static,
    ) -> Self {
        let mapper = Arc::new(Mutex::new(PortMapper::new(node.local_addr().port())));
        let (stop, stopped) = watch::channel(());
        let work = Work {
            node: node.clone(),
            mapper: mapper.clone(),
            origin: tokio::time::Instant::now(),
            network: None,
            lease: None,
            file: RecordFile(file),
        };
        let task = net_task::spawn(work.run(find, stopped));
        Self { mapper, stop, task }
    }

    /// Removes the mapping. Call it before the node shuts down.
    #[net_task::boxed]
    pub async fn end(self) {
        drop(self.stop);
        // A panic of the task was told when it happened.
        let _ = self.task.await;
    }

    /// The counters, for Prometheus.
    pub fn collector(&self) -> Box<dyn Collector> {
        let mapper = self.mapper.clone();
        collector("portmap", move |out| {
            let (faults, is_told) = {
                let mapper = lock(&mapper);
                (mapper.faults(), mapper.advertised_addr().is_some())
            };
            let help = "Mappings of the gateway that led to another port, and were replaced.";
            out.counter("net_portmap_mismatch_total", help, faults.mismatched);
            let help = "Mappings of the gateway through which no other node reached this one.";
            out.counter("net_portmap_dead_total", help, faults.dead);
            let help = "Requests that gateways refused or did not answer.";
            out.counter("net_portmap_refused_total", help, faults.refused);
            let help = "Whether others reach the node through a port of its gateway.";
            out.gauge("net_portmap_works", help, f64::from(u8::from(is_told)));
        })
    }
}

/// Waits until the [`PortMap`] is dropped.
async fn ended(stopped: &watch::Receiver<()>) {
    // The sender sends nothing.
    let _ = stopped.clone().changed().await;
}

struct Work {
    node: MeshNode,
    mapper: Arc<Mutex<PortMapper>>,
    origin: tokio::time::Instant,
    network: Option<Network>,
    /// The present mapping and how it is changed.
    lease: Option<(Gateways, Lease, Mapping)>,
    /// Has the mapping as long as the gateway does.
    file: RecordFile,
}

impl Work {
    fn now(&self) -> Instant {
        Instant::ZERO + self.origin.elapsed()
    }

    async fn run(mut self, find: impl Fn() -> Option<Network>, stopped: watch::Receiver<()>) {
        let is_late = async {
            ended(&stopped).await;
            tokio::time::sleep(PORTMAP_REMOVE_TIME).await;
        };
        tokio::select! {
            () = is_late => {}
            () = self.keep(find, &stopped) => {}
        }
        self.node.set_mapped_addr(None);
        // A gateway that does not answer ends the mapping by itself.
        let _ = tokio::time::timeout(PORTMAP_REMOVE_TIME, self.remove()).await;
    }

    /// Returns once it is stopped, but not while it asks a gateway: the new mapping would never be removed.
    async fn keep(&mut self, find: impl Fn() -> Option<Network>, stopped: &watch::Receiver<()>) {
        while stopped.has_changed().is_ok() {
            let found = find();
            if found != self.network {
                (self.network, self.lease) = (found, None);
                self.remove_old().await;
                lock(&self.mapper).moved(self.now());
            }
            let now = self.now();
            let step = lock(&self.mapper).step(now);
            let wait = async |time| {
                // It ends early if it is stopped.
                let _ = tokio::time::timeout(time, ended(stopped)).await;
            };
            match (step, self.network) {
                (Step::Wait(until), Some(_)) => {
                    wait(until.since(now).min(PORTMAP_POLL_INTERVAL)).await;
                }
                (_, None) => wait(PORTMAP_POLL_INTERVAL).await,
                (Step::Map { outside_port }, Some(network)) => {
                    self.map(network, outside_port).await;
                }
                (Step::Remove, Some(_)) => self.remove().await,
                (Step::Prove(outside), Some(_)) => {
                    let reached = tokio::select! {
                        reached = self.node.is_reached_at(outside) => reached,
                        () = ended(stopped) => return,
                    };
                    let proof = match reached {
                        Some(true) => Proof::Reached,
                        Some(false) => Proof::Missed,
                        None => Proof::NoOne,
                    };
                    if lock(&self.mapper).proved(self.now(), proof) {
                        tracing::warn!(
                            target: "net::portmap", %outside,
                            "the gateway maps the port, but no other node reaches this one there"
                        );
                    }
                }
            }
            self.node.set_mapped_addr(lock(&self.mapper).advertised_addr());
        }
    }

    async fn map(&mut self, network: Network, outside_port: u16) {
        let Some(port) = NonZeroU16::new(self.node.local_addr().port()) else { return };
        let gateways = Gateways { network, port, max_wait: FIRST_REPLY_TIMEOUT };
        let known = self.lease.as_ref().map(|(_, lease, _)| lease.clone());
        let answer = gateways.map(known, outside_port).await;
        let mapping = answer.as_ref().ok().map(|(_, mapping)| *mapping);
        let has_given_up = lock(&self.mapper).mapped(self.now(), mapping);
        match answer {
            Ok((lease, mapping)) => {
                let Mapping { outside, port, .. } = mapping;
                self.file.write(&Record::new(network, &lease, mapping)).await;
                if self.lease.replace((gateways, lease, mapping)).is_none() {
                    tracing::info!(target: "net::portmap", %outside, port, "the gateway maps a port");
                }
            }
            Err(error) if has_given_up => {
                self.lease = None;
                tracing::warn!(
                    target: "net::portmap", %error,
                    "the gateway maps no port; it is asked again in an hour, or in another network"
                );
            }
            Err(_) => {}
        }
    }

    async fn remove(&mut self) {
        if let Some((gateways, lease, mapping)) = self.lease.take() {
            gateways.remove(lease, mapping).await;
            self.file.remove().await;
        }
        lock(&self.mapper).removed();
    }

    /// Removes the mapping that the gateway of this network has from before: from a process that was killed, or
    /// from the time before this machine was elsewhere.
    async fn remove_old(&self) {
        let Some(network) = self.network else { return };
        let Some(record) = self.file.read().await.filter(|record| record.is_of(network)) else {
            return;
        };
        if let Some(port) = NonZeroU16::new(record.port) {
            Gateways { network, port, max_wait: FIRST_REPLY_TIMEOUT }
                .remove_recorded(&record)
                .await;
        }
        self.file.remove().await;
    }
}
