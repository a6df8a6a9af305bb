//! [`DaemonHost`]: starts the daemon runtime of a node, and serves its RPC methods.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use net_blobs::Blobs;
use net_node::{CallContext, MeshNode, NodeId, RpcFailure, ServeError, Served, Service};
use net_reconcile::{Audit, Objections, Reconciler, Running};
use net_redex::Logs;
use net_types::lock;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout};

use crate::access::{of_daemon, of_hosts, of_order, of_reader};
use crate::client::Daemons;
use crate::drain::{drain, remaining};
use crate::forks::{branch, lineage};
use crate::host::Local;
use crate::hosts::Hosts;
use crate::node::{Factory, NodeWorld, native};
use crate::orders::{check_freeze, exists, find, grant, remove, words};
use crate::placement::{Avoided, Balancer, explain, report};
use crate::protocol::{
    Assign, Assignment, CONTROL, DaemonInfo, DaemonName, DaemonsError, DaemonsResult, Drain, HOSTS,
    Order, PING, Progress, SEEN, TAKES,
};
use crate::status::{ASLEEP, list, show};
use crate::supervisor::{Heartbeat, Seen, Supervisor};
use crate::{Admission, Intent, Interventions, remote};

/// Time for daemons to leave a node that stops.
pub(crate) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs daemons on this node, until it is stopped.
#[must_use = "the node runs daemons until this is dropped"]
pub struct DaemonHost {
    world: NodeWorld,
    daemons: Daemons,
    served: Arc<Mutex<Vec<Served>>>,
    seen: Seen,
    /// The supervisor, its heartbeat and the balancer.
    tasks: Mutex<Option<[Running; 3]>>,
}

impl Drop for DaemonHost {
    fn drop(&mut self) {
        lock(&self.world.natives).clear();
    }
}

/// What a node can run besides modules, and where it keeps compiled ones.
#[derive(Clone, Default)]
pub struct HostOptions {
    /// Types of this program that are daemons, by their kind. A daemon with the program `native:KIND` runs only
    /// on nodes that have the kind.
    pub natives: BTreeMap<String, Factory>,
    /// A folder for compiled modules.
    pub cache: Option<PathBuf>,
    /// What each node may do here. By default, all nodes of the mesh may do everything.
    pub admission: Option<Admission>,
    /// The team of each node that creates daemons. Their states count for that team's disk quota.
    pub teams: Option<net_blobs::Teams>,
    /// Tells what operators want of the nodes, and notes what the node does for daemons.
    pub reconciler: Reconciler,
    /// Is told what each node changes about daemons, for an audit.
    pub audit: Audit,
    /// Says what would stop or be at risk without the node. While it says anything, a drain must be forced.
    pub objections: Option<Objections>,
}

fn refused(error: ServeError) -> DaemonsError {
    DaemonsError::Invalid(error.to_string())
}

impl DaemonHost {
    /// Runs daemons of the mesh on this node. The node must store logs and blobs too. It takes modules only if
    /// the program's `main` begins with [`run_compiler`](crate::run_compiler).
    pub fn start(
        node: &MeshNode,
        logs: &Logs,
        blobs: &Blobs,
        options: HostOptions,
    ) -> Result<Self, DaemonsError> {
        let world = NodeWorld::new((node, logs, blobs), options);
        // It is new, so that nothing else has set it.
        let _ = world.hosts.set(Hosts::new(world.clone()));
        let served = Arc::new(Mutex::new(Vec::new()));
        lock(&served).push(offer(&world)?);
        let seen = Seen::default();
        let control = control(&world, &served, &seen).unlisted().start().map_err(refused)?;
        lock(&served).insert(0, control);
        let daemons = Daemons::through(node, node.node_id());
        let supervisor = world.reconciler.run(Supervisor::new(world.clone(), seen.clone()));
        let heartbeat = world.reconciler.run(Heartbeat { mesh: world.clone(), seen: seen.clone() });
        let balancer = world.reconciler.run(Balancer::new(world.clone()));
        let tasks = Mutex::new(Some([supervisor, heartbeat, balancer]));
        Ok(Self { world, daemons, served, seen, tasks })
    }

    /// The daemons of the mesh.
    pub fn daemons(&self) -> &Daemons {
        &self.daemons
    }

    /// The daemons that this node sees to. Each daemon of the mesh is one of them on one node.
    pub fn supervised(&self) -> Vec<DaemonInfo> {
        lock(&self.seen.daemons).values().cloned().collect()
    }

    /// What all daemons of the mesh depend on. Fails if that cannot be told for one of them.
    #[net_task::boxed]
    pub async fn dependences(&self) -> Result<Vec<crate::Dependence>, String> {
        crate::dependencies::all(&self.world).await
    }

    /// The daemons that this node runs, each with what it does for them.
    pub fn hosted(&self) -> Vec<(String, Progress)> {
        let hosts = self.world.hosts.get().map(Hosts::list).unwrap_or_default();
        hosts.into_iter().map(|(name, local)| (name, local.into())).collect()
    }

    /// What this node does for signed commands of operators.
    pub fn interventions(&self) -> Interventions {
        Interventions(self.world.clone())
    }

    /// The avoid list of this node. Placement obeys the lists of all nodes.
    pub fn avoided(&self) -> Vec<Avoided> {
        let hosts = self.world.hosts.get();
        hosts.map(|hosts| lock(&hosts.vitals).avoided(Instant::now())).unwrap_or_default()
    }

    /// The daemons that are still on this node although it is to have none, and why.
    #[net_task::boxed]
    pub async fn remaining(&self) -> Vec<(String, String)> {
        remaining(&self.world).await
    }

    /// Lets other nodes have the daemons of this one.
    #[net_task::boxed]
    pub async fn stop(&self) {
        // Only what answers others about their daemons stays until the end.
        lock(&self.served).truncate(1);
        if let Some(hosts) = self.world.hosts.get() {
            let _ = timeout(SHUTDOWN_TIMEOUT, hosts.leave()).await;
            hosts.clear();
        }
        lock(&self.tasks).take();
        lock(&self.served).clear();
    }
}

/// Tells the mesh that this node takes daemons.
fn offer(world: &NodeWorld) -> DaemonsResult<Served> {
    let takes = async |_: CallContext, (): ()| Ok::<bool, RpcFailure>(true);
    let mut service = world.node.service(HOSTS).unary(PING, takes);
    if net_wasm::is_available() {
        service = service.unary(TAKES, takes);
    }
    for kind in world.kinds() {
        service = service.unary(&native(&kind), takes);
    }
    service.start().map_err(refused)
}

/// Checks the caller of a request.
type Check<Q> = fn(&NodeWorld, NodeId, &Q) -> DaemonsResult<()>;

/// Adds a method for callers that pass a check.
fn on<Q, A, F>(
    service: Service,
    world: &NodeWorld,
    (method, check): (&str, Check<Q>),
    work: impl Fn(NodeWorld, NodeId, Q) -> F + Send + Sync + 'static,
) -> Service
where
    Q: DeserializeOwned + Send + 'static,
    A: Serialize + Send + 'static,
    F: Future<Output = DaemonsResult<A>> + Send + 'static,
{
    let world = world.clone();
    service.unary(method, move |context: CallContext, request: Q| {
        let checked = check(&world, context.peer, &request);
        let work = checked.map(|()| work(world.clone(), context.peer, request));
        async move {
            let answer = match work {
                Ok(work) => work.await,
                Err(error) => Err(error),
            };
            Ok::<DaemonsResult<A>, RpcFailure>(answer)
        }
    })
}

/// The methods that only other hosts call.
fn for_hosts(world: &NodeWorld, seen: &Seen) -> Service {
    let service = world.node.service(CONTROL);
    let service = on(service, world, ("attend", of_hosts), async |world, _, attend: Assign| {
        let Assign { daemon, gone, is_standby, known } = attend;
        let hosts = world.hosts.get().ok_or_else(closed)?;
        hosts.ensure(&daemon, gone, is_standby).ok_or_else(closed)?;
        let ended = || DaemonsError::Unavailable("the node does nothing for it".to_owned());
        let local = hosts.changed(&daemon, known.as_ref(), is_standby).await;
        let local = usable(local.ok_or_else(ended)?)?;
        Ok(Assignment::from(&local))
    });
    let service = on(service, world, ("report", of_hosts), async |world, _, request| {
        Ok(report(&world, world.hosts.get().ok_or_else(closed)?, request).await)
    });
    let service = on(service, world, ("branch", of_hosts), async |world, _, request| {
        branch(&world, request).await
    });
    let service = on(
        service,
        world,
        ("restart", of_hosts),
        async |world, _, (daemon, is_forced): (String, _)| {
            world.hosts.get().map(|hosts| hosts.restart(&daemon, is_forced)).ok_or_else(closed)
        },
    );
    let service = on(service, world, ("forgive", of_hosts), async |world, _, node| {
        world.hosts.get().map(|hosts| lock(&hosts.vitals).forgive(node)).ok_or_else(closed)
    });
    let seen = seen.clone();
    let service = on(service, world, (SEEN, of_hosts), move |_, _, daemon: String| {
        let seen = lock(&seen.daemons).get(&daemon).cloned();
        async move { Ok(seen) }
    });
    let service = on(service, world, (ASLEEP, of_hosts), async |world, _, (): ()| {
        Ok(world.hosts.get().map(Hosts::asleep).unwrap_or_default())
    });
    on(service, world, ("doing", of_hosts), async |world, _, daemon: String| {
        Ok(world.hosts.get().and_then(|hosts| hosts.get(&daemon)).map(Progress::from))
    })
}

/// The methods that tell where a daemon comes from, and why it runs where it does.
fn with_explanations(service: Service, world: &NodeWorld) -> Service {
    let service = on(service, world, ("why", of_reader), async |world, _, daemon: DaemonName| {
        let (history, spec) = find(&world, &daemon).await?;
        Ok(explain(&world, &daemon, &spec, &history).await)
    });
    on(service, world, ("lineage", of_reader), async |world, _, daemon: DaemonName| {
        Ok(lineage(&world, &daemon, find(&world, &daemon).await?.1.lineage).await)
    })
}

fn control(world: &NodeWorld, served: &Arc<Mutex<Vec<Served>>>, seen: &Seen) -> Service {
    let service = with_explanations(for_hosts(world, seen), world);
    let service = on(service, world, ("order", of_order), async |world, caller, order: Order| {
        world.audit.record(caller, words(&order), grant(&world, caller, &order)).await
    });
    let service = on(service, world, ("show", of_reader), async |world, _, daemon: DaemonName| {
        exists(&world, &daemon).await?;
        show(&world, &daemon).await
    });
    let attaching = world.clone();
    let service = service.duplex(remote::ATTACH, move |context: CallContext, answers, calls| {
        remote::serve(attaching.clone(), context.peer, answers, calls)
    });
    let listing = world.clone();
    let service = service.unary("list", move |context: CallContext, (): ()| {
        let world = listing.clone();
        async move {
            let mut daemons = list(&world).await.map_err(DaemonsError::from);
            if let Ok(daemons) = &mut daemons {
                let may = |name: &str| world.check(context.peer, Intent::ReadDaemon(name)).is_ok();
                daemons.retain(|daemon| may(&daemon.name));
            }
            Ok::<_, RpcFailure>(daemons)
        }
    });
    let service =
        on(service, world, ("remove", of_daemon), async |world, caller, daemon: DaemonName| {
            let words = (["remove", "removed"], format!("the daemon {}", &*daemon));
            world.audit.record(caller, words, remove(&world, &daemon)).await
        });
    let served = served.clone();
    on(service, world, ("drain", of_hosts), move |world, caller, request: Drain| {
        let served = served.clone();
        async move {
            match request {
                Drain::Check => check_stop(&world).await.map(|()| Vec::new()),
                Drain::Begin { time_ms, is_forced } => {
                    let force = if is_forced { ", by force" } else { "" };
                    let words = (["drain", "drained"], format!("{}{force}", world.node.node_id()));
                    let work = async {
                        check_freeze(&world).await?;
                        if !is_forced {
                            check_stop(&world).await?;
                        }
                        check_cordon(&world).await?;
                        lock(&served).truncate(1);
                        drain(&world, Duration::from_millis(time_ms)).await
                    };
                    world.audit.record(caller, words, work).await
                }
                Drain::End => {
                    if let Some(hosts) = world.hosts.get() {
                        hosts.close(false);
                    }
                    let mut served = lock(&served);
                    // A node that was not drained offers it already.
                    served.truncate(1);
                    served.push(offer(&world)?);
                    Ok(Vec::new())
                }
            }
        }
    })
}

/// Refuses to empty a node that could not be stopped afterwards.
async fn check_stop(world: &NodeWorld) -> DaemonsResult<()> {
    let Some(objections) = &world.objections else { return Ok(()) };
    let objections = objections().await;
    if objections.is_empty() { Ok(()) } else { Err(DaemonsError::Needed(objections)) }
}

/// Refuses a drain without a cordon, which is the operator's signature. The node may be about to read it.
async fn check_cordon(world: &NodeWorld) -> DaemonsResult<()> {
    let mut conditions = world.reconciler.watch_conditions();
    let cordoned = timeout(
        2 * SHUTDOWN_TIMEOUT,
        conditions.wait_for(|it| !it.takes_work(world.node.node_id())),
    )
    .await;
    cordoned
        .map(drop)
        .map_err(|_| DaemonsError::Denied("only a cordoned node is drained".to_owned()))
}

/// Refuses a daemon that cannot run here: another node may be able to run it.
fn usable(local: Local) -> DaemonsResult<Local> {
    match local.phase {
        "failed" => Err(DaemonsError::Unavailable(local.reason.unwrap_or_default())),
        _ => Ok(local),
    }
}

pub(crate) fn closed() -> DaemonsError {
    DaemonsError::Unavailable("the node takes no daemons".to_owned())
}
