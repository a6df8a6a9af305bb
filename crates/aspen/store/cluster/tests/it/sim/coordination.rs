//! Locks and queues whatever goes wrong: a lock has one holder at a time, and each item of a queue is done
//! once.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::Key;
use aspen_api::kv::Consistency;
use aspen_cluster::limits::DEFAULT_MAX_CLIENTS;
use aspen_cluster::{ClusterNode, RequestServer, core_services};
use aspen_coordination::lock::{LockAcquire, LockRelease};
use aspen_coordination::queue::{
    NewItem, QueueAck, QueueCreate, QueueDequeue, QueueEnqueue, QueueSettings,
};
use aspen_coordination_server::CoordinationService;
use tokio::time::Instant;

use super::clients::Client;
use super::history::History;
use super::lifetimes::at_least;
use super::nemesis::{Nemesis, Trouble};
use super::run::{CLIENTS, in_world};
use super::world::World;

const TROUBLES: &[Trouble] = &[
    Trouble::Crash,
    Trouble::Blackout,
    Trouble::Restart,
    Trouble::Cut,
    Trouble::Isolate,
    Trouble::Weather,
    Trouble::Stall,
];
/// Time with trouble.
const TIME: Duration = Duration::from_secs(6);
/// Time for which a consumer has an item.
const VISIBLE_AFTER_MS: u64 = 2_000;

/// What answers clients of a simulated node, for as long as the node runs.
pub(crate) fn server(node: &ClusterNode) -> RequestServer {
    let coordination = CoordinationService::new(node.store(), Arc::new(node.clone()));
    let services =
        core_services(node, node.state(), &prometheus::Registry::new(), Vec::new()).unwrap();
    RequestServer::new(node.clone(), services.with(coordination).unwrap(), DEFAULT_MAX_CLIENTS)
}

fn name() -> Key {
    "shared".parse().unwrap()
}

/// A time in which a client surely had the lock.
struct Held {
    token: u64,
    from: Instant,
    until: Instant,
}

/// Acquires a lock again and again, and holds it for some time.
async fn hold(client: &mut Client, holder: usize, end: Instant, held: &Mutex<Vec<Held>>) {
    while Instant::now() < end {
        let ttl_ms = 300 + client.below(2_000);
        let asked = Instant::now();
        let acquire = LockAcquire {
            name: name(),
            holder: holder.to_string(),
            note: String::new(),
            ttl_ms,
            timeout_ms: 0,
        };
        let granted = client.request(acquire).await.and_then(Result::ok);
        let granted = granted.filter(|result| result.is_success).and_then(|result| result.held);
        if let Some(grant) = granted {
            let from = Instant::now();
            let ends = at_least(asked, Duration::from_millis(ttl_ms));
            tokio::time::sleep(Duration::from_millis(client.below(ttl_ms))).await;
            let until = ends.min(Instant::now());
            if from < until {
                held.lock().unwrap().push(Held { token: grant.fencing_token, from, until });
            }
            let release = LockRelease { name: name(), fencing_token: grant.fencing_token };
            client.request(release).await;
        }
        tokio::time::sleep(Duration::from_millis(client.below(200))).await;
    }
}

/// What is known of one item: whether it is surely in the queue, and how often it was done.
#[derive(Debug, Default)]
struct Item {
    is_enqueued: bool,
    done: u32,
    /// Acknowledgements without an answer.
    open: u32,
}

type Items = Mutex<BTreeMap<String, Item>>;

/// Takes one item and acknowledges it; whether there was one.
async fn consume(client: &mut Client, items: &Items) -> bool {
    let dequeue = QueueDequeue {
        name: name(),
        consumer: "worker".to_owned(),
        max_items: 1,
        visibility_timeout_ms: Some(VISIBLE_AFTER_MS),
        wait_ms: 0,
    };
    let taken = client.request(dequeue).await.and_then(Result::ok);
    let Some(taken) = taken.and_then(|taken| taken.items.into_iter().next()) else { return false };
    let payload = String::from_utf8(taken.item.payload.to_vec()).unwrap();
    // Sometimes longer than the item is this consumer's.
    tokio::time::sleep(Duration::from_millis(client.below(VISIBLE_AFTER_MS * 6 / 5))).await;
    let ack = QueueAck { name: name(), receipts: vec![taken.receipt] };
    let answer = client.request(ack).await;
    let mut items = items.lock().unwrap();
    let item = items.entry(payload).or_default();
    match answer {
        Some(Ok(result)) => item.done += u32::from(result.is_success()),
        Some(Err(_)) => {}
        None => item.open += 1,
    }
    true
}

async fn produce_and_consume(client: &mut Client, end: Instant, items: &Items) {
    while Instant::now() < end {
        let payload = client.new_value().to_string();
        let enqueue = QueueEnqueue { name: name(), items: vec![NewItem::new(payload.clone())] };
        let is_enqueued = matches!(client.request(enqueue).await, Some(Ok(_)));
        items.lock().unwrap().entry(payload).or_default().is_enqueued = is_enqueued;
        consume(client, items).await;
    }
}

fn check_locks(held: &mut [Held]) -> Result<usize, String> {
    held.sort_by_key(|held| (held.token, held.from));
    for pair in held.windows(2) {
        let first = &pair[0];
        let next = &pair[1];
        if first.token != next.token && next.from < first.until {
            return Err(format!("tokens {} and {} were held together", first.token, next.token));
        }
    }
    Ok(held.len())
}

fn check_items(items: &BTreeMap<String, Item>) -> Result<usize, String> {
    for (payload, item) in items {
        if item.done > 1 || (item.is_enqueued && item.done + item.open == 0) {
            return Err(format!("item {payload}: {item:?}"));
        }
    }
    Ok(items.values().filter(|item| item.done == 1).count())
}

/// Runs clients in trouble; how often the lock was held and how many items were done.
async fn run(world: &World, seed: u64) -> Result<(usize, usize), String> {
    world.form().await?;
    let mut clients: Vec<_> = (0..=CLIENTS)
        .map(|number| {
            let history = Arc::new(Mutex::new(History::default()));
            Client::new(seed, number, world.net.clone(), history, Consistency::Linearizable)
        })
        .collect();
    let mut last = clients.pop().unwrap();
    let settings =
        QueueSettings { visibility_timeout_ms: VISIBLE_AFTER_MS, ttl_ms: None, max_attempts: 0 };
    last.request(QueueCreate { name: name(), settings }).await.ok_or("no queue was created")?.ok();
    let end = Instant::now() + TIME;
    let held = Arc::new(Mutex::new(Vec::new()));
    let items = Arc::new(Items::default());
    let running: Vec<_> = clients
        .into_iter()
        .enumerate()
        .map(|(number, mut client)| {
            let held = held.clone();
            let items = items.clone();
            tokio::spawn(async move {
                match number % 2 {
                    0 => hold(&mut client, number, end, &held).await,
                    _ => produce_and_consume(&mut client, end, &items).await,
                }
            })
        })
        .collect();
    Nemesis::new(seed, world, TROUBLES).run_until(end).await?;
    for running in running {
        running.await.map_err(|error| error.to_string())?;
    }
    world.calm().await?;
    // Every item comes back once its last consumer's time is over.
    let mut empty = 0;
    while empty < 3 {
        if consume(&mut last, &items).await {
            empty = 0;
        } else {
            empty += 1;
            tokio::time::sleep(Duration::from_millis(VISIBLE_AFTER_MS)).await;
        }
    }
    let locks = check_locks(&mut held.lock().unwrap())?;
    let done = check_items(&items.lock().unwrap())?;
    Ok((locks, done))
}

#[test]
fn a_lock_has_one_holder_and_an_item_is_done_once_whatever_goes_wrong() {
    net_sim::seeds!(20, |seed| {
        let world = || World::new(seed, false, false);
        let result = in_world(seed, world, async |world| run(world, seed).await);
        let (locks, items) = result.unwrap_or_else(|wrong| panic!("{wrong}"));
        assert!(locks > 0 && items > 0, "{locks} grants, {items} items");
    });
}
