//! Locks, read-write locks and semaphores under random operations, passing time and changes of leader. Holders
//! never have more together than there is, tokens grow, and every waiter gets its turn.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::{ApiError, ErrorCode};
use aspen_coordination::lock::{LockAcquire, LockRelease, LockRenew};
use aspen_coordination::rwlock::{RwLockRead, RwLockRelease, RwLockRenew, RwLockWrite};
use aspen_coordination::semaphore::{SemaphoreAcquire, SemaphoreRelease, SemaphoreRenew};
use proptest::prelude::*;
use tokio::task::JoinHandle;

use crate::node::{Node, name};

/// What there is of everything. A lock and a writer take all of it, a reader takes 1.
const ALL: u64 = 4;
const TTL_MS: u64 = 1_000;
/// Nodes that lead in turn, each with what it remembers.
const NODES: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Lock,
    RwLock,
    Semaphore,
}

#[derive(Clone, Debug)]
enum Step {
    Acquire {
        holder: u64,
        size: u64,
    },
    GiveUp(u64),
    Renew(u64),
    Release(u64),
    Pass {
        ms: u64,
    },
    /// Another node leads. The one before may not notice, as if it had been suspended, until a further one
    /// leads.
    ChangeLeader {
        to: usize,
        is_noticed: bool,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let holder = || 0..ALL;
    prop_oneof![
        6 => (holder(), 1..=ALL).prop_map(|(holder, size)| Step::Acquire { holder, size }),
        1 => holder().prop_map(Step::GiveUp),
        2 => holder().prop_map(Step::Renew),
        4 => holder().prop_map(Step::Release),
        2 => (1..1_500u64).prop_map(|ms| Step::Pass { ms }),
        1 => (0..NODES, any::<bool>())
            .prop_map(|(to, is_noticed)| Step::ChangeLeader { to, is_noticed }),
    ]
}

/// Asks for something; a success has the fencing token, which is 0 for semaphores.
async fn acquire(
    node: &Node,
    (kind, holder, size): (Kind, u64, u64),
    counter: u64,
) -> Result<Option<u64>, ApiError> {
    let name = name("n");
    let holder = holder.to_string();
    let ttl_ms = TTL_MS;
    let timeout_ms = 300_000;
    let (is_success, held) = match (kind, size) {
        (Kind::Lock, _) => {
            let acquire = LockAcquire { name, holder, note: String::new(), ttl_ms, timeout_ms };
            let result = node.ask_once(acquire, counter).await?;
            (result.is_success, result.held)
        }
        (Kind::RwLock, 1) => {
            let read = RwLockRead { name, holder, ttl_ms, timeout_ms };
            let result = node.ask_once(read, counter).await?;
            (result.is_success, result.held)
        }
        (Kind::RwLock, _) => {
            let write = RwLockWrite { name, holder, ttl_ms, timeout_ms };
            let result = node.ask_once(write, counter).await?;
            (result.is_success, result.held)
        }
        (Kind::Semaphore, permits) => {
            let capacity = ALL;
            let acquire = SemaphoreAcquire { name, holder, permits, capacity, ttl_ms, timeout_ms };
            (node.ask_once(acquire, counter).await?.is_success, None)
        }
    };
    Ok(is_success.then(|| held.map_or(0, |held| held.fencing_token)))
}

async fn renew(node: &Node, kind: Kind, holder: u64, fencing_token: u64) -> bool {
    let name = name("n");
    let holder = holder.to_string();
    let ttl_ms = TTL_MS;
    match kind {
        Kind::Lock => node.ask(LockRenew { name, fencing_token, ttl_ms }).await.unwrap().is_success,
        Kind::RwLock => {
            let renew = RwLockRenew { name, holder, fencing_token, ttl_ms };
            node.ask(renew).await.unwrap().is_success
        }
        Kind::Semaphore => {
            node.ask(SemaphoreRenew { name, holder, ttl_ms }).await.unwrap().is_success
        }
    }
}

async fn release(node: &Node, kind: Kind, holder: u64, fencing_token: u64) -> bool {
    let name = name("n");
    let holder = holder.to_string();
    match kind {
        Kind::Lock => node.ask(LockRelease { name, fencing_token }).await.unwrap().is_success,
        Kind::RwLock => {
            let release = RwLockRelease { name, holder, fencing_token };
            node.ask(release).await.unwrap().is_success
        }
        Kind::Semaphore => {
            let release = SemaphoreRelease { name, holder, permits: 0 };
            node.ask(release).await.unwrap().is_success
        }
    }
}

/// Asks the node that leads, as a client does, until one answers.
async fn retry(leader: Arc<Mutex<Node>>, request: (Kind, u64, u64), counter: u64) -> Option<u64> {
    loop {
        let node = leader.lock().unwrap().clone();
        match acquire(&node, request, counter).await {
            Ok(answer) => return answer,
            Err(error) => assert_eq!(error.code, ErrorCode::NotLeader, "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

struct Grant {
    size: u64,
    token: u64,
    deadline_ms: u64,
}

struct World {
    kind: Kind,
    nodes: Vec<Node>,
    leader: Arc<Mutex<Node>>,
    now_ms: u64,
    /// Requests by holder, with what they ask for.
    waiting: BTreeMap<u64, (u64, JoinHandle<Option<u64>>)>,
    /// What holders believe to have, also after its end.
    held: BTreeMap<u64, Grant>,
    newest_token: u64,
    requests: u64,
}

impl World {
    fn node(&self) -> Node {
        self.leader.lock().unwrap().clone()
    }

    fn has(&self, holder: u64) -> bool {
        self.held.get(&holder).is_some_and(|grant| grant.deadline_ms > self.now_ms)
    }

    async fn step(&mut self, step: &Step) {
        let node = self.node();
        let kind = self.kind;
        match *step {
            Step::Acquire { holder, size } => {
                if self.has(holder) || self.waiting.contains_key(&holder) {
                    return;
                }
                let size = match kind {
                    Kind::Lock => ALL,
                    Kind::RwLock if size > 1 => ALL,
                    Kind::RwLock | Kind::Semaphore => size,
                };
                self.requests += 1;
                // Away from the numbers that the node chooses.
                let counter = 1_000_000 + self.requests;
                let asking = retry(self.leader.clone(), (kind, holder, size), counter);
                self.waiting.insert(holder, (size, tokio::spawn(asking)));
            }
            Step::GiveUp(holder) => {
                if let Some((_, asking)) = self.waiting.remove(&holder) {
                    asking.abort();
                }
            }
            Step::Renew(holder) => {
                let token = self.held.get(&holder).map_or(u64::MAX, |grant| grant.token);
                let has_it = self.has(holder);
                assert_eq!(renew(&node, kind, holder, token).await, has_it);
                if let Some(grant) = self.held.get_mut(&holder).filter(|_| has_it) {
                    grant.deadline_ms = self.now_ms + TTL_MS;
                }
            }
            Step::Release(holder) => {
                let token = self.held.get(&holder).map_or(u64::MAX, |grant| grant.token);
                assert_eq!(release(&node, kind, holder, token).await, self.has(holder));
                self.held.remove(&holder);
            }
            Step::Pass { ms } => {
                self.now_ms += ms;
                node.pass(ms).await;
            }
            Step::ChangeLeader { to, is_noticed } => {
                self.nodes.iter().for_each(|node| node.set_leads(false));
                node.set_leads(!is_noticed);
                self.nodes[to].set_leads(true);
                *self.leader.lock().unwrap() = self.nodes[to].clone();
            }
        }
    }

    /// Lets everything happen that needs no log time, and judges what has come of it.
    async fn check(&mut self) {
        tokio::time::sleep(Duration::from_secs(2)).await;
        let mut granted = Vec::new();
        for (holder, (size, asking)) in std::mem::take(&mut self.waiting) {
            if asking.is_finished() {
                granted.extend(asking.await.unwrap().map(|token| (token, holder, size)));
            } else {
                self.waiting.insert(holder, (size, asking));
            }
        }
        granted.sort_unstable();
        for (token, holder, size) in granted {
            let is_shared = self.kind == Kind::Semaphore || size == 1;
            assert!(token > self.newest_token || is_shared && token == self.newest_token);
            self.newest_token = token;
            let deadline_ms = self.now_ms + TTL_MS;
            self.held.insert(holder, Grant { size, token, deadline_ms });
        }
        let held = self.held.values().filter(|grant| grant.deadline_ms > self.now_ms);
        let taken: u64 = held.map(|grant| grant.size).sum();
        assert!(taken <= ALL, "{taken} of {ALL} are held");
        let mut waiting = self.waiting.values().map(|(size, _)| *size);
        assert!(
            self.waiting.is_empty() || waiting.any(|size| size > ALL - taken),
            "it is forgotten"
        );
    }
}

fn run(kind: Kind, steps: &[Step]) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let first = Node::start();
        let others = (1..NODES).map(|_| first.other());
        let nodes: Vec<_> = std::iter::once(first.clone()).chain(others).collect();
        let leader = Arc::new(Mutex::new(first));
        let (waiting, held) = Default::default();
        let now_ms = 0;
        let newest_token = 0;
        let requests = 0;
        let mut world =
            World { kind, nodes, leader, now_ms, waiting, held, newest_token, requests };
        for step in steps {
            world.step(step).await;
            world.check().await;
        }
    });
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_lock_has_one_holder(steps in prop::collection::vec(step(), 1..60)) {
        run(Kind::Lock, &steps);
    }

    #[test]
    fn a_writer_is_alone(steps in prop::collection::vec(step(), 1..60)) {
        run(Kind::RwLock, &steps);
    }

    #[test]
    fn permits_are_not_given_twice(steps in prop::collection::vec(step(), 1..60)) {
        run(Kind::Semaphore, &steps);
    }
}
