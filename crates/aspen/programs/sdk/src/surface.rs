//! The table of operations that language bindings can call, and their entry point.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt, stream};
use net_sdk::{
    Class, Error, ErrorKind, Items, Json, Listed, Node, Record, StartOptions, WeakNode, operations,
    record,
};

use crate::job_worker::{JobWorker, RunningJob};
use crate::jobs::{JobInfo, Jobs};
use crate::queue::EnqueueOptions;
use crate::transaction::{Condition, Step};
use crate::users::texts;
use crate::{
    Change, Cluster, Committed, Entry, Handle, Lease, Lock, LockOptions, Message, Queue, Scan,
    Watch, Worker,
};

record! {
    Entry { key, value, revision }
    Change { kind, key, value, revision, previous }
}

/// Classes, and records with their fields.
pub type Surface = (Vec<&'static Class>, Vec<(&'static str, &'static [&'static str])>);

/// What the operation `Cluster.jobs` leads to.
pub fn job_surface() -> Surface {
    (vec![Jobs::CLASS, JobWorker::CLASS, RunningJob::CLASS], vec![(JobInfo::NAME, JobInfo::FIELDS)])
}

/// What all languages see.
pub fn surface() -> Surface {
    let (mut classes, mut records) = net_sdk::surface();
    classes.retain(|class| *class != Node::CLASS);
    classes.extend([Engine::CLASS, &crate::handle::CLASS, Held::CLASS, Lease::CLASS, Queue::CLASS]);
    records.extend([
        (Entry::NAME, Entry::FIELDS),
        (Change::NAME, Change::FIELDS),
        (Committed::NAME, Committed::FIELDS),
        (Message::NAME, Message::FIELDS),
    ]);
    (classes, records)
}

/// Where every language begins.
#[derive(Default)]
pub struct Engine {
    /// The nodes that were started here.
    nodes: Mutex<Vec<WeakNode>>,
}

impl Engine {
    fn add(&self, node: Handle) -> Arc<Handle> {
        let mut nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        nodes.retain(|node| node.upgrade().is_some());
        nodes.push(node.downgrade());
        Arc::new(node)
    }

    /// Closes the nodes that were started here. For the end of a part of a program, such as a worker.
    #[net_task::boxed]
    pub async fn close_nodes(&self) {
        let nodes = {
            let mut nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
            std::mem::take(&mut *nodes)
        };
        for node in nodes.iter().filter_map(WeakNode::upgrade) {
            node.close_within(Duration::ZERO).await;
        }
    }
}

operations! {
    "Engine": Engine as engine {
        start(identity: Option<String>, config_dir: Option<String>, storage: Option<String>) => {
            // Reading files must not begin in the thread that calls.
            tokio::task::yield_now().await;
            let config_dir = config_dir.map(Into::into);
            let storage = storage.map(Into::into);
            Ok(engine.add(Handle::start(StartOptions { identity, config_dir, storage }).await?))
        };
        connect(ticket: Option<String>, token: Option<String>) => {
            tokio::task::yield_now().await;
            Ok(engine.add(Handle::connect(ticket.as_deref(), token.as_deref()).await?))
        };
    }
}

fn entries(entries: Scan) -> Arc<Items> {
    Items::new(stream::unfold(entries, |mut entries| async {
        Some((entries.next().await.transpose()?, entries))
    }))
}

fn changes(changes: Watch) -> Arc<Items> {
    Items::new(stream::unfold(changes, |mut changes| async {
        Some((changes.next().await.transpose()?, changes))
    }))
}

operations! {
    "Cluster": Cluster as kv {
        get(key: String, revision: Option<u64>) => kv.get(&key, revision).await;
        set(key: String, value: Bytes, ttl: Option<Duration>, lease: Option<String>) => {
            kv.set_with(&key, value, ttl, lease).await
        };
        delete(key: String) => kv.delete(&key).await;
        compare_and_swap(key: String, expected: Option<Bytes>, value: Bytes) => {
            kv.compare_and_swap(&key, expected, value).await
        };
        scan(prefix: String) => kv.scan(&prefix).map(entries);
        watch(prefix: String, since: Option<u64>, previous: Option<bool>) => {
            kv.watch(&prefix, since, previous == Some(true)).await.map(changes)
        };
        transact(conditions: Vec<Condition>, then: Vec<Step>, otherwise: Vec<Step>) => {
            kv.transact(conditions, then, otherwise).await
        };
        lock(name: net_sdk::Label, ttl: Option<Duration>, timeout: Option<Duration>) => {
            let ttl = ttl.unwrap_or(LockOptions::default().ttl);
            kv.lock(&name.0, LockOptions { ttl, timeout }).await.map(held)
        };
        lease(ttl: Duration) => {
            let lease = Arc::new(kv.lease(ttl).await?);
            kv.leases().insert(lease.id(), lease.clone());
            Ok(lease)
        };
        queue(name: String) => kv.queue(&name).map(Arc::new);
        secret(path: String, mount: Option<String>) => Ok(Json::from(&kv.secret(&path, mount.as_deref()).await?));
        set_secret(path: String, fields: Json, mount: Option<String>) => {
            kv.set_secret(&path, fields.parse()?, mount.as_deref()).await
        };
        user_token(user: String, capabilities: Vec<String>, ttl: Option<Duration>) => {
            kv.user_token(&user, &texts(&capabilities), ttl).await
        };
        grant(user: String, capabilities: Vec<String>) => kv.grant(&user, &texts(&capabilities)).await;
        revoke(user: String, capabilities: Vec<String>) => kv.revoke(&user, &texts(&capabilities)).await;
        grants(user: String) => Ok(Json::from(&serde_json::json!(kv.grants(&user).await?)));
        operator(key: Option<String>, program: Option<String>) => Ok(Arc::new(kv.operator(key, program)));
        sql(query: String, parameters: Json, partial: Option<bool>, timeout: Option<Duration>) => {
            kv.sql(query, &parameters, partial == Some(true), timeout).await
        };
        jobs() => Ok(Arc::new(Jobs(Cluster::clone(&kv))));
    }
}

/// A lock that a program has, until it releases it.
struct Held {
    fencing_token: u64,
    lock: Mutex<Option<Lock>>,
}

fn held(lock: Lock) -> Arc<Held> {
    Arc::new(Held { fencing_token: lock.fencing_token(), lock: Mutex::new(Some(lock)) })
}

impl Held {
    fn lock(&self) -> std::sync::MutexGuard<'_, Option<Lock>> {
        self.lock.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn release(&self) -> Result<(), Error> {
        let lock = self.lock().take();
        lock.ok_or_else(released)?.release().await
    }

    /// Waits until the lock is lost. That is an error then, and none if it is released before.
    async fn lost(&self) -> Result<(), Error> {
        let lost = self.lock().as_ref().map(Lock::lost);
        match lost {
            Some(lost) => Err(lost.await),
            None => Err(released()),
        }
    }
}

fn released() -> Error {
    Error::new(ErrorKind::Closed, "the lock is released already").with_hint("Acquire it again")
}

operations! {
    "Lock": Held as held {
        fencing_token() => Ok(held.fencing_token);
        lost() => held.lost().await;
        check() => held.lost().now_or_never().unwrap_or(Ok(()));
        release() => held.release().await;
    }
}

operations! {
    "Lease": Lease as lease {
        id() => Ok(lease.id().to_string());
        lost() => Err::<(), _>(lease.lost().await);
        revoke() => {
            lease.cluster().leases().remove(&lease.id());
            lease.revoke().await
        };
    }
}

fn messages(worker: Worker) -> Arc<Items> {
    Items::new(stream::unfold(worker, |mut worker| async { Some((worker.next().await, worker)) }))
}

operations! {
    "Queue": Queue as queue {
        enqueue(
            data: Bytes,
            delay: Option<Duration>,
            group: Option<String>,
            deduplication_id: Option<String>,
        ) => {
            let delay = delay.unwrap_or_default();
            queue.enqueue(data, EnqueueOptions { delay, group, deduplication_id }).await
        };
        dequeue(most: Option<u64>, timeout: Option<Duration>, visibility: Option<Duration>) => {
            let most = u32::try_from(most.unwrap_or(1)).unwrap_or(u32::MAX);
            queue.dequeue(most, timeout, visibility).await
        };
        messages(visibility: Option<Duration>) => Ok(messages(queue.worker(visibility)));
        acknowledge(receipt: String) => queue.acknowledge(&receipt).await;
        retry(receipt: String, delay: Option<Duration>, reason: Option<String>) => {
            queue.give_back(&receipt, false, delay.unwrap_or_default(), reason).await
        };
        reject(receipt: String, reason: Option<String>) => {
            queue.give_back(&receipt, true, Duration::ZERO, reason).await
        };
        extend(receipt: String, time: Duration) => queue.extend(&receipt, time).await;
        status() => queue.status().await;
    }
}
