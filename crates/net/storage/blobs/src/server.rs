//! [`BlobStorage`]: starts the storage of blobs on a node, and serves its RPC methods.

use std::path::Path;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use net_node::{CallContext, MeshNode, NodeId, RpcFailure, RpcSender, ServeError, Served, Service};
use net_reconcile::{Audit, Reconciler, Running};
use net_types::lock;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;

use crate::blobs::Blobs;
use crate::groups::fingerprint;
use crate::handover::HandoverTask;
use crate::limits::MAX_ASKED_PIECES;
use crate::mover::Mover;
use crate::peers::Peers;
use crate::policy::Policies;
use crate::protocol::{
    BLOBS, BlobResult, Collect, Get, HOLD, Keep, Leave, NodeResults, PAGE, Put, Release, STORAGE,
    SetPolicy, Step, StoreCopy, Upload,
};
use crate::quotas::Charge;
use crate::recheck::RECHECK;
use crate::record::Record;
use crate::repair::Repair;
use crate::roster::{Roster, Survey};
use crate::store::{Store, unix_ms};
use crate::totals::{ROSTER, Totals};
use crate::{
    Access, Admission, BlobError, BlobHash, Collected, Inventory, Members, Reserved, Teams, Usage,
    audit, gateway, scrub,
};

/// Time between two steps of a copy.
const COPY_STEP_INTERVAL: Duration = Duration::from_secs(1);

/// The blobs that this node stores for the mesh, until it is stopped.
#[must_use = "the node stores blobs until this is dropped"]
pub struct BlobStorage {
    blobs: Blobs,
    pub(crate) store: Weak<Store>,
    served: Mutex<Vec<Served>>,
    pub(crate) inventory: Inventory,
    #[cfg(test)]
    pub(crate) peers: Arc<Peers>,
    pub(crate) tasks: Mutex<Vec<Running>>,
}

fn refused(error: ServeError) -> BlobError {
    BlobError::Storage(error.to_string())
}

/// How a node stores blobs.
#[derive(Clone)]
pub struct StorageOptions {
    /// What each node may do here. By default all nodes of the mesh are members.
    pub admission: Admission,
    /// The names that only members release. By default there are none.
    pub is_reserved: Reserved,
    /// Lists the other names. By default only the disks do.
    pub catalog: Option<Arc<dyn crate::Catalog>>,
    /// Reads the credentials of a cold tier. By default they are only in the environment.
    pub credentials: Option<crate::Credentials>,
    /// The team of each node that may store. Each team has a disk quota. By default there are no quotas.
    pub teams: Option<Teams>,
    /// All members, if they are known. By default the nodes of the mesh that say that they store blobs.
    pub members: Option<Members>,
    /// Bytes that blobs may use. By default all of the disk but a reserve.
    pub capacity_bytes: Option<u64>,
    /// The capacity that blobs share with a database and with logs on the same disk.
    pub disk_quotas: Option<net_disk::DiskQuotas>,
    /// Bytes for pieces that the node has read from others; 0 for no cache. By default
    /// [`DEFAULT_CACHE_BYTES`](crate::limits::DEFAULT_CACHE_BYTES).
    pub cache_bytes: Option<u64>,
    /// Whether the node is meant to stay, as by default. Otherwise it gets copies only if no other node can.
    pub is_steady: bool,
    /// Whether new pieces are compressed on the disk, as by default. The node reads both kinds.
    pub compresses: bool,
    /// Time for which pieces stay after they were stored, even if no name keeps them.
    pub retention: Duration,
    /// Runs what the node does for blobs without being asked.
    pub reconciler: Reconciler,
    /// Notes what callers delete, and their policies.
    pub audit: Audit,
    /// Runs requests and background work. By default the runtime of the node.
    pub runtime: Option<Handle>,
}

impl Default for StorageOptions {
    fn default() -> Self {
        let admission: Admission = Arc::new(|_| Access::Member);
        Self {
            admission,
            is_reserved: Arc::new(|_| false),
            catalog: None,
            credentials: None,
            teams: None,
            members: None,
            capacity_bytes: None,
            disk_quotas: None,
            cache_bytes: None,
            is_steady: true,
            compresses: true,
            retention: crate::limits::DEFAULT_RETENTION,
            audit: Audit::default(),
            runtime: None,
            reconciler: Reconciler::default(),
        }
    }
}

impl BlobStorage {
    /// Opens the blobs of a folder, which is created if it is missing, and offers to store others. The mesh
    /// finds this node within a second or two.
    #[net_task::boxed]
    pub async fn start(node: &MeshNode, folder: &Path) -> Result<Self, BlobError> {
        Self::start_with(node, folder, StorageOptions::default()).await
    }

    /// The same with options.
    #[net_task::boxed]
    pub async fn start_with(
        node: &MeshNode,
        folder: &Path,
        options: StorageOptions,
    ) -> Result<Self, BlobError> {
        let own = node.node_id();
        let location = folder.to_owned();
        let settings = options.clone();
        let reconciler = options.reconciler.clone();
        let open = move || {
            Store::open(own, &location, &settings)
                .map(|store| (Roster::of(store.saved(ROSTER)), store))
        };
        let opened = net_task::spawn_blocking(open).await;
        let opened = opened.map_err(|error| BlobError::Storage(error.to_string()))?;
        let (roster, store) = opened.map_err(|error| {
            BlobError::Storage(format!("cannot open the blobs in {}: {error}", folder.display()))
        })?;
        let runtime = options.runtime.clone();
        let _context = runtime.as_ref().map(Handle::enter);
        let peers = Arc::new(Peers::new(node, store, roster, options));
        let holding = peers.clone();
        let storage = node.service(STORAGE).on(runtime.clone()).server_stream(
            HOLD,
            move |context: CallContext, hold: StoreCopy, steps: RpcSender<BlobResult<Step>>| {
                let peers = holding.clone();
                let copied = AtomicU64::new(0);
                async move {
                    let work = async {
                        peers.admit(context.peer, Access::Member)?;
                        peers.hold(hold, &copied).await
                    };
                    report(work, &copied, steps).await
                }
            },
        );
        let others = placing(local(node.service(BLOBS).on(runtime.clone()), &peers), &peers);
        let others =
            managing(routed(others, &peers), &peers).unlisted().start().map_err(refused)?;
        let served = Mutex::new(vec![storage.start().map_err(refused)?, others]);
        let blobs = Blobs::through(node, own);
        Ok(Self {
            blobs,
            store: Arc::downgrade(&peers.store),
            served,
            inventory: Inventory::new(&peers),
            #[cfg(test)]
            peers: peers.clone(),
            tasks: Mutex::new(vec![
                reconciler.run(scrub::task(&peers)),
                reconciler.run(Survey::new(peers.clone())),
                reconciler.run(Mover::new(peers.clone())),
                reconciler.run(crate::cold::ColdTierTask::new(peers.clone())),
                reconciler.run(HandoverTask::new(peers.clone())),
                reconciler.run(Repair::new(peers)),
            ]),
        })
    }

    /// The blobs of the mesh.
    pub fn blobs(&self) -> &Blobs {
        &self.blobs
    }

    /// Tells who holds the blobs of the mesh.
    pub fn inventory(&self) -> &Inventory {
        &self.inventory
    }

    /// Stores nothing more for others.
    pub fn stop(&self) {
        lock(&self.served).clear();
        lock(&self.tasks).clear();
    }
}

/// Tells a caller every second how far some work is, and then its end.
async fn report(
    work: impl Future<Output = BlobResult<Vec<u64>>>,
    copied: &AtomicU64,
    mut steps: RpcSender<BlobResult<Step>>,
) -> Result<(), RpcFailure> {
    let mut work = pin!(work);
    loop {
        let (step, is_over) = tokio::select! {
            done = &mut work => (done.map(Step::Held), true),
            () = tokio::time::sleep(COPY_STEP_INTERVAL) => (Ok(Step::Copied(copied.swap(0, Ordering::Relaxed))), false),
        };
        steps.send(&step).await.map_err(RpcFailure::internal)?;
        if is_over {
            return Ok(());
        }
    }
}

/// Adds a method with one answer, for nodes that have the access that it needs.
fn on<Q, A, F>(
    service: Service,
    peers: &Arc<Peers>,
    (method, needed): (&str, Access),
    work: impl Fn(Arc<Peers>, Q) -> F + Send + Sync + 'static,
) -> Service
where
    Q: DeserializeOwned + Send + 'static,
    A: Serialize + Send + 'static,
    F: Future<Output = BlobResult<A>> + Send + 'static,
{
    let peers = peers.clone();
    service.unary(method, move |context: CallContext, request: Q| {
        let work = peers.admit(context.peer, needed).map(|()| work(peers.clone(), request));
        async move {
            let answer = match work {
                Ok(work) => work.await,
                Err(error) => Err(error),
            };
            Ok::<BlobResult<A>, RpcFailure>(answer)
        }
    })
}

/// Adds a method that needs [`Access::Manage`], and that the audit shows.
fn on_change<Q, A, F>(
    service: Service,
    peers: &Arc<Peers>,
    (method, words): (&str, fn(&Q) -> audit::Words),
    work: impl Fn(Arc<Peers>, NodeId, Q) -> F + Send + Sync + 'static,
) -> Service
where
    Q: DeserializeOwned + Send + 'static,
    A: Serialize + Send + 'static,
    F: Future<Output = BlobResult<A>> + Send + 'static,
{
    let peers = peers.clone();
    service.unary(method, move |context: CallContext, request: Q| {
        let peers = peers.clone();
        let caller = context.peer;
        // The node's own sweeps would push everything else out of the audit.
        let words = words(&request).filter(|_| caller != peers.own());
        let work =
            peers.admit(caller, Access::Manage).map(|()| work(peers.clone(), caller, request));
        async move {
            Ok::<BlobResult<A>, RpcFailure>(match (work, words) {
                (Ok(work), Some(words)) => peers.audit.record(caller, words, work).await,
                (Ok(work), None) => work.await,
                (Err(error), _) => Err(error),
            })
        }
    })
}

/// What a node answers about itself.
fn local(service: Service, peers: &Arc<Peers>) -> Service {
    let putting = peers.clone();
    let service = service.unary("put", move |context: CallContext, put: Put| {
        let peers = putting.clone();
        let caller = context.peer;
        let work = async move {
            peers.admit(caller, Access::Write)?;
            let charge = peers.team_of(caller, put.team).map(Charge::upload);
            peers.store.run(move |store| store.put(&put.bytes, put.is_node, charge.as_ref())).await
        };
        async move { Ok::<_, RpcFailure>(work.await) }
    });
    let service =
        on(service, peers, ("have", Access::Read), async |peers, mut pieces: Vec<BlobHash>| {
            pieces.truncate(MAX_ASKED_PIECES);
            peers.store.run(move |store| store.have(&pieces)).await
        });
    let service =
        on(service, peers, ("known", Access::Manage), async |peers, blobs: Vec<BlobHash>| {
            let known = move |store: &Store| {
                blobs.iter().take(PAGE).map(|blob| store.record(blob)).collect()
            };
            peers.store.run::<Vec<Option<Record>>>(known).await
        });
    let service =
        on(service, peers, ("records", Access::Manage), async |peers, after: Option<BlobHash>| {
            peers.store.run(move |store| store.records(after)).await
        });
    let service =
        on(service, peers, ("release", Access::Member), async |peers, release: Release| {
            let is_reserved = peers.is_reserved.clone();
            peers.store.run(move |store| store.release(&release, &*is_reserved)).await
        });
    let service = on(service, peers, ("upload", Access::Write), async |peers, upload: Upload| {
        peers.store.uploads.note(upload);
        Ok(())
    });
    let service =
        on(service, peers, ("collect", Access::Member), async |peers, collect: Collect| {
            peers.store.run(move |store| store.collect(collect, unix_ms())).await
        });
    // The caller has digests with this fingerprint. Only different ones are sent.
    let service = on(service, peers, ("digests", Access::Member), async |peers, known: u64| {
        let digests = peers.store.segments.totals(Totals::all_digests);
        Ok((fingerprint(digests.iter().copied()) != known).then_some(digests))
    });
    let service =
        on(service, peers, (RECHECK, Access::Member), async |peers, node: Option<u64>| {
            peers.recheck(node.map(NodeId));
            Ok(())
        });
    let service = on(service, peers, ("scrub", Access::Manage), async |peers, (): ()| {
        Ok(peers.store.scrub.start())
    });
    on(service, peers, ("usage", Access::Manage), async |peers, (): ()| {
        let usage = peers.store.run(Store::usage).await?;
        let nodes = (peers.nodes(), peers.present());
        let is_current = *lock(&peers.counted_among) == nodes;
        Ok(Usage {
            missing_copies: usage.missing_copies.filter(|count| is_current || *count > 0),
            ..usage
        })
    })
}

/// What nodes ask each other to find and move copies.
fn placing(service: Service, peers: &Arc<Peers>) -> Service {
    let service = on(service, peers, ("locate", Access::Member), async |peers, blob: BlobHash| {
        peers.store.run(move |store| store.holding(&blob)).await
    });
    let service = on(service, peers, ("reads", Access::Member), async |peers, blob: BlobHash| {
        Ok(lock(&peers.heat).reads(&blob, unix_ms()))
    });
    let service = on(service, peers, ("vouch", Access::Member), async |peers, record: Record| {
        peers.vouch(record).await
    });
    let service = on(service, peers, ("leave", Access::Member), async |peers, leave: Leave| {
        peers.leave(leave).await
    });
    let service = on(service, peers, ("forget", Access::Member), async |peers, node: u64| {
        peers.forget_node(NodeId(node)).await
    });
    on(service, peers, ("merge-policies", Access::Member), async |peers, theirs: Policies| {
        peers.store.run(move |store| store.merge_policies(&theirs)).await
    })
}

/// What operators ask about the nodes and the policies.
fn managing(service: Service, peers: &Arc<Peers>) -> Service {
    let service = on(service, peers, ("policies", Access::Manage), async |peers, (): ()| {
        Ok(gateway::policies(&peers).await)
    });
    let service = on_change(
        service,
        peers,
        ("set-policy", audit::set_policy),
        async |peers, _, set: SetPolicy| gateway::set_policy(&peers, set).await,
    );
    let service =
        on_change(service, peers, ("forget-all", audit::forget), async |peers, _, node: u64| {
            gateway::forget_node(&peers, NodeId(node)).await
        });
    on(service, peers, ("locations", Access::Manage), async |peers, (): ()| {
        let nodes = peers.topology().nodes.into_iter();
        Ok(nodes
            .map(|(id, node)| (id.0, node.location.zone, node.location.machine))
            .collect::<Vec<_>>())
    })
}

/// What a node does in the name of another one, with the whole mesh.
fn routed(service: Service, peers: &Arc<Peers>) -> Service {
    let service =
        on(service, peers, ("get", Access::Read), async |peers, get: Get| peers.read(get).await);
    let service =
        on(service, peers, ("list", Access::Manage), async |peers, after: Option<BlobHash>| {
            gateway::list(&peers, after).await
        });
    let service = on(service, peers, ("info", Access::Read), async |peers, blob: BlobHash| {
        gateway::info(&peers, blob).await
    });
    let service =
        on(service, peers, ("lost", Access::Read), async |peers, blobs: Vec<BlobHash>| {
            crate::dataset::lost(&peers, blobs).await
        });
    let service = on_change(
        service,
        peers,
        ("release-all", audit::release),
        async |peers, caller, release: Release| gateway::release(&peers, caller, release).await,
    );
    let service = on_change(
        service,
        peers,
        ("collect-all", audit::collect),
        async |peers, _, collect: Collect| {
            Ok::<NodeResults<Collected>, _>(peers.ask_all("collect", &collect).await)
        },
    );
    let service = on(service, peers, ("usage-all", Access::Manage), async |peers, (): ()| {
        Ok::<NodeResults<Usage>, _>(gateway::usage(&peers).await)
    });
    let service = on(service, peers, ("scrub-all", Access::Manage), async |peers, (): ()| {
        peers.settle().await;
        Ok::<NodeResults<u64>, _>(peers.ask_all("scrub", &()).await)
    });
    let keeping = peers.clone();
    service.server_stream(
        "keep",
        move |context: CallContext, request: Keep, steps: RpcSender<BlobResult<Step>>| {
            let peers = keeping.clone();
            let copied = AtomicU64::new(0);
            async move {
                let work = async {
                    peers.admit(context.peer, Access::Write)?;
                    gateway::check_keep(&peers, context.peer, &request)?;
                    let team = peers.team_of(context.peer, request.team.clone());
                    let may_lower = peers.admit(context.peer, Access::Manage).is_ok();
                    gateway::keep(&peers, Keep { team, ..request }, may_lower, &copied).await
                };
                report(work, &copied, steps).await
            }
        },
    )
}
