//! The RPC handlers for logs: replication between storage nodes, and requests of clients.
//!
//! Invariants:
//! - The [`Guard`] authorizes every request.
//! - A replica accepts messages only from members of its log. The mesh session authenticates the sender.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use net_node::{
    CallContext, MeshNode, NodeId, RpcFailure, RpcSender, RpcStream, ServeError, Served, Service,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::access::{Guard, Intent, Use};
use crate::consumers::{self, Coordinators};
use crate::protocol::{
    Append, Command, Entries, Follow, GREET, Greeting, HOLD, HostReplica, Inspect, JOIN, LIST,
    LOGS, LogsResult, Page, REPLICATE, Recover, STORAGE, Takeover, Trim,
};
use crate::registry::Home;
use crate::store::{Store, id_bytes, run_blocking};
use crate::{LogSummary, Logs, LogsError, ReplicaReport, Usage, gateway, pipeline};

/// Maximum number of logs in one answer.
const MAX_LISTED: usize = 256;
/// Time between two checks whether a replica that sends frames still belongs to the nodes that store logs.
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);

/// What answers are made of.
struct Parts {
    store: Arc<Store>,
    guard: Guard,
    coordinators: Coordinators,
}

impl Parts {
    fn logs(&self) -> &Logs {
        &self.guard.logs
    }
}

/// Starts all services of a node. Existing logs move only to nodes that are steady.
pub(crate) fn start(
    node: &MeshNode,
    store: &Arc<Store>,
    guard: Guard,
    is_steady: bool,
) -> Result<Vec<Served>, ServeError> {
    let parts =
        Arc::new(Parts { store: store.clone(), guard, coordinators: Coordinators::default() });
    let hold = |service, method| {
        on(service, &parts, method, of_replicas, async |parts, caller, hold: HostReplica| {
            parts.logs().follow_list_of(caller, &hold.manifest).await?;
            if parts.logs().registry.as_ref().is_some_and(|it| !it.may_hold(&hold.manifest)) {
                let text = format!("the node {} follows another list of logs", parts.store.own());
                return Err(LogsError::Unreachable(text));
            }
            parts.store.hold(hold).await
        })
    };
    let storage = hold(node.service(STORAGE), HOLD);
    let storage = on(storage, &parts, LIST, of_members, async |parts, _, (): ()| {
        let registry = parts.logs().registry.as_ref();
        Ok(registry.and_then(|registry| registry.followed()))
    });
    let joining = hold(node.service(STORAGE), JOIN);
    let joining = if is_steady { joining } else { joining.unlisted() };
    let others = for_consumers(for_users(node.service(LOGS), &parts), &parts);
    let others = for_upkeep(for_members(others, &parts), &parts);
    Ok(vec![storage.start()?, joining.start()?, others.unlisted().start()?])
}

/// The check of what only nodes do that store logs together.
fn of_members<Q>(guard: &Guard, caller: NodeId, _: &Q) -> LogsResult<()> {
    guard.check(caller, Intent::Store)
}

/// The same for changes of one replica.
fn of_replicas<Q>(guard: &Guard, caller: NodeId, _: &Q) -> LogsResult<()> {
    guard.check_replica(caller)
}

/// Adds a method with one answer, for callers that pass a check.
fn on<Q, A, F>(
    service: Service,
    parts: &Arc<Parts>,
    method: &str,
    check: fn(&Guard, NodeId, &Q) -> LogsResult<()>,
    work: impl Fn(Arc<Parts>, NodeId, Q) -> F + Send + Sync + 'static,
) -> Service
where
    Q: DeserializeOwned + Send + 'static,
    A: Serialize + Send + 'static,
    F: Future<Output = LogsResult<A>> + Send + 'static,
{
    let parts = parts.clone();
    service.unary(method, move |context: CallContext, request: Q| {
        let caller = context.peer;
        let checked = check(&parts.guard, caller, &request);
        let work = checked.map(|()| work(parts.clone(), caller, request));
        async move {
            let answer = match work {
                Ok(work) => work.await,
                Err(error) => Err(error),
            };
            Ok::<LogsResult<A>, RpcFailure>(answer)
        }
    })
}

fn check_append(guard: &Guard, caller: NodeId, append: &Append) -> LogsResult<()> {
    if !append.is_routed {
        guard.check_replica(caller)
    } else if append.is_import {
        // Imports choose their times, and pass the quotas of teams.
        guard.check(caller, Intent::Store)?;
        guard.logs.check_client("append to", &append.log_id)
    } else if append.events.is_empty() {
        // Readers ask for the end of a log without events.
        let may_read = guard.check_id(caller, &append.log_id, Use::Read);
        may_read.or_else(|_| guard.check_id(caller, &append.log_id, Use::Append))
    } else {
        guard.check_id(caller, &append.log_id, Use::Append)?;
        guard.logs.check_client("append to", &append.log_id)
    }
}

/// Checks an append. A node that has just started may not know the log's id yet, so it looks the name up first.
async fn admit_append(parts: &Parts, caller: NodeId, append: &Append) -> LogsResult<()> {
    let Err(refusal) = check_append(&parts.guard, caller, append) else { return Ok(()) };
    let may = |wanted| parts.guard.check_log(caller, &append.log, wanted).is_ok();
    if !(append.is_routed && (may(Use::Append) || append.events.is_empty() && may(Use::Read))) {
        return Err(refusal);
    }
    parts.logs().resolve(&append.log).await?;
    check_append(&parts.guard, caller, append)
}

/// What a node does for those that use logs, with the whole mesh.
fn for_users(service: Service, parts: &Arc<Parts>) -> Service {
    let service = on(
        service,
        parts,
        "append",
        |_, _, _| Ok(()),
        async |parts, caller, mut append: Append| {
            admit_append(&parts, caller, &append).await?;
            if let Some(stamp) = &parts.guard.entry_stamp
                && append.is_routed
                && parts.guard.is_client(caller)
            {
                parts.logs().stamp(caller, &mut append, stamp).await?;
            }
            gateway::append(&parts.store, parts.logs(), append).await
        },
    );
    let command = |guard: &Guard, caller, command: &Command| match command {
        Command::Create { log, .. } => guard.check(caller, Intent::Log(Use::Append, log)),
        Command::Remove { log }
        | Command::Trim { log, .. }
        | Command::SetReplicas { log, .. }
        | Command::SetRetention { log, .. } => guard.check_log(caller, log, Use::Remove),
        Command::Move { .. } => guard.check(caller, Intent::Store),
    };
    let service = on(service, parts, "command", command, async |parts, caller, it: Command| {
        let team = parts.guard.teams.as_ref().and_then(|teams| teams(caller));
        let logs = parts.logs().for_team(team.as_deref());
        let (log, verb, rest) = match it.clone() {
            Command::Create { .. } => return logs.command(it).await,
            Command::Remove { log } => (log, ["remove", "removed"], String::new()),
            Command::Trim { log, before } => {
                (log, ["trim", "trimmed"], format!(" before event {before}"))
            }
            Command::SetReplicas { log, replicas } => {
                (log, ["set", "set"], format!(" to {replicas} replicas"))
            }
            Command::SetRetention { log, .. } => {
                (log, ["set", "set"], " to another retention".into())
            }
            Command::Move { log, from, to } => {
                (log, ["move", "moved"], format!(" from {} to {}", NodeId(from), NodeId(to)))
            }
        };
        logs.audited(caller, (verb, &log, rest), logs.command(it)).await
    });
    let find = |guard: &Guard, caller, log: &String| {
        let may_read = guard.check_log(caller, log, Use::Read);
        may_read.or_else(|error| guard.check_log(caller, log, Use::Append).map_err(|_| error))
    };
    let service = on(service, parts, "find", find, async |parts, _, log: String| {
        Ok(parts.logs().open(&log).await?.id().to_owned())
    });
    let everyone = |_: &Guard, _, _: &bool| Ok(());
    let service = on(service, parts, "logs", everyone, async |parts, caller, confirm: bool| {
        let (mut logs, silent) = parts.logs().list_with(confirm).await?;
        logs.retain(|log| {
            parts.guard.check(caller, Intent::Log(Use::Read, &log.manifest.name)).is_ok()
        });
        Ok((logs, silent.iter().map(|node| node.0).collect::<Vec<_>>()))
    });
    let status = |guard: &Guard, caller, log: &String| guard.check_log(caller, log, Use::Read);
    let service = on(service, parts, "status", status, async |parts, _, log: String| {
        parts.logs().status(&log).await
    });
    let recover =
        |guard: &Guard, caller, it: &Recover| guard.check_log(caller, &it.log, Use::Remove);
    let service = on(service, parts, "recover", recover, async |parts, caller, it: Recover| {
        let logs = parts.logs();
        let from = NodeId(it.from);
        let words = (["recover", "recovered"], &*it.log, format!(" from {from}"));
        logs.audited(caller, words, logs.recover(&it.log, from)).await
    });
    let following = parts.clone();
    service.server_stream("follow", move |context: CallContext, follow: Follow, mut pages| {
        let parts = following.clone();
        async move {
            let is_routed = follow.is_routed;
            let id = follow.log_id.clone();
            // A reader may lose its right while it reads.
            let check = || {
                if is_routed {
                    parts.guard.check_id(context.peer, &id, Use::Read)
                } else {
                    parts.guard.check(context.peer, Intent::Store)
                }
            };
            // A node that has just started may not know the log yet, and a removed log is not forbidden.
            let is_unknown = is_routed && parts.logs().name_of(&id).is_none() && check().is_err();
            let mut known = Ok(());
            if is_unknown && parts.guard.check_log(context.peer, &follow.log, Use::Read).is_ok() {
                known = parts.logs().resolve(&follow.log).await.map(drop);
            }
            match known.and_then(|()| check()) {
                Ok(()) => gateway::follow(&parts.store, parts.logs(), follow, pages, check).await,
                Err(error) => {
                    let refusal: LogsResult<Page> = Err(error);
                    pages.send(&refusal).await.map_err(RpcFailure::internal)
                }
            }
        }
    })
}

/// The method for consumer groups.
fn for_consumers(service: Service, parts: &Arc<Parts>) -> Service {
    let check = |guard: &Guard, caller, request: &consumers::Request| {
        if !request.is_routed {
            guard.check_replica(caller)
        } else if id_bytes(&request.log).is_some() {
            guard.check_id(caller, &request.log_id, request.action.right())
        } else {
            // The node then checks that this name has the id. So a removed log is missing, and not forbidden.
            guard.check(caller, Intent::Log(request.action.right(), &request.log))
        }
    };
    on(service, parts, consumers::METHOD, check, async |parts, _, request: consumers::Request| {
        parts.coordinators.serve(parts.logs(), request).await
    })
}

/// What a node does with the logs that it stores, for others that store logs.
fn for_members(service: Service, parts: &Arc<Parts>) -> Service {
    let service = on(service, parts, "look", of_members, async |parts, _, wanted: Inspect| {
        run_blocking(move || inspect(&parts.store, &wanted)).await
    });
    let service = on(service, parts, "list", of_members, async |parts, _, after: String| {
        run_blocking(move || list(&parts.store, &after)).await
    });
    let service = on(service, parts, "remove", of_replicas, async |parts, _, id: String| {
        parts.store.remove(&id).await
    });
    let service = on(service, parts, "trim", of_replicas, async |parts, _, trim: Trim| {
        parts.store.find(&trim.log, &trim.log_id)?.running()?.trim(trim.before).await
    });
    let service = on(
        service,
        parts,
        pipeline::METHOD,
        of_replicas,
        async |parts, _, appends: Vec<Append>| pipeline::append_here(&parts.store, appends).await,
    );
    let service = on(service, parts, "end", of_members, async |parts, _, id: String| {
        parts.store.find("", &id)?.running()?.end().await
    });
    let service = on(service, parts, "init", of_members, async |parts, _, is_forced: bool| {
        parts.logs().init(is_forced).await
    });
    let service = on(service, parts, "merge", of_members, async |parts, _, it: (u64, bool)| {
        parts.logs().merge(NodeId(it.0), it.1).await
    });
    let service =
        on(service, parts, "take-over", of_replicas, async |parts, caller, it: Takeover| {
            parts.logs().take_over(caller, it).await
        });
    let service = on(service, parts, "replace-list", of_replicas, async |parts, _, new: Home| {
        parts.logs().replace_list(new).await
    });
    let service = on(service, parts, GREET, of_replicas, async |parts, caller, it: Greeting| {
        parts.store.answer(caller, it).await
    });
    let alone = async |parts: Arc<Parts>, _, id: String| {
        parts.store.find("", &id)?.running()?.continue_alone().await
    };
    let service = on(service, parts, "continue-alone", of_replicas, alone);
    let service = on(service, parts, "entries", of_members, async |parts, _, it: Entries| {
        parts.store.entries(it).await
    });
    let replicating = parts.clone();
    service.duplex(
        REPLICATE,
        move |context: CallContext, mut frames: RpcStream<Bytes>, answers: RpcSender<()>| {
            let parts = replicating.clone();
            async move {
                // The end of the answers tells the peer that the stream is over.
                let _answers = answers;
                if parts.guard.check_replica(context.peer).is_err() {
                    return Ok(());
                }
                let first = frames.next().await.and_then(Result::ok);
                let Some(run) = first.and_then(|first| parts.store.accept(context.peer, &first))
                else {
                    return Ok(());
                };
                let mut checked = Instant::now();
                while let Some(Ok(frame)) = frames.next().await
                    && parts.store.is_current_run(context.peer, run)
                {
                    // A node that is removed meanwhile must not go on leading.
                    if checked.elapsed() >= RECHECK_INTERVAL {
                        if parts.guard.check_replica(context.peer).is_err() {
                            break;
                        }
                        checked = Instant::now();
                    }
                    parts.store.deliver(context.peer, run, &frame);
                }
                Ok(())
            }
        },
    )
}

/// What a node tells of its disk, and its scrub.
fn for_upkeep(service: Service, parts: &Arc<Parts>) -> Service {
    let service = on(service, parts, "load", of_members, async |parts, caller, load| {
        parts.logs().exchange_loads(caller, load).await
    });
    let service = on(service, parts, "reserve", of_members, async |parts, caller, ms: u64| {
        parts.logs().accept_reservation(caller, ms).await
    });
    let service = on(service, parts, "usage", of_members, async |parts, _, (): ()| {
        let zone = parts.logs().node.location_of(parts.store.own()).and_then(|it| it.zone);
        run_blocking(move || parts.store.usage(zone)).await
    });
    let service = on(service, parts, "scrub", of_members, async |parts, _, (): ()| {
        Ok(parts.store.scrub.start())
    });
    let service = on(service, parts, "usage-all", of_members, async |parts, _, (): ()| {
        Ok(parts.logs().ask_each::<Usage>("usage").await)
    });
    on(service, parts, "scrub-all", of_members, async |parts, _, (): ()| {
        Ok(parts.logs().ask_each::<u64>("scrub").await)
    })
}

fn inspect(store: &Store, wanted: &Inspect) -> LogsResult<Option<(LogSummary, ReplicaReport)>> {
    let held = store.look_up(&wanted.log, &wanted.log_id);
    Ok(held.map(|held| held.inspect(store.own())))
}

/// Logs whose names are after one, by name. Those of one name are in one answer.
fn list(store: &Store, after: &str) -> LogsResult<Vec<(LogSummary, ReplicaReport)>> {
    let mut held = store.all();
    held.retain(|held| held.manifest().name.as_str() > after);
    if let Some(last) = held.get(MAX_LISTED - 1).map(|held| held.manifest().name.clone()) {
        held.retain(|held| held.manifest().name <= last);
    }
    Ok(held.iter().map(|held| held.inspect(store.own())).collect())
}
