//! What the largest entries of the log take to apply: everything else on a member waits as long.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::cluster::GetMetrics;
use aspen_api::kv::{Compact, Lifetime, Transact, TransactionOperation, WriteOperation};
use aspen_api::lease::{LeaseGrant, LeaseRevoke};
use aspen_api::{Key, KeyRange, KeyValueStore, LeaseId};
use aspen_client::Client;
use tempfile::TempDir;

use crate::bigstore::Node;
use crate::measure::{Outcome, Plan, Series};

/// Steps of one transaction.
const STEPS: u64 = 1_000;
/// Value that fills a transaction of that many steps.
const LARGE: usize = 8_000;
const LEASE: LeaseId = LeaseId(7);

fn key(of: &str, number: u64) -> Key {
    Key::new(format!("{of}/{number:08}")).unwrap()
}

fn sets(of: &str, from: u64, bytes: usize, lifetime: Lifetime) -> Transact {
    Transact::always((from..from + STEPS).map(|number| WriteOperation::Set {
        key: key(of, number),
        value: vec![number as u8; bytes].into(),
        lifetime: lifetime.clone(),
    }))
}

/// Batches applied so far, and the milliseconds that they took.
async fn applied(client: &Client) -> (f64, f64) {
    let text = client.send(GetMetrics {}).await.unwrap().text;
    let value = |name: &str| {
        let line = text.lines().find(|line| line.starts_with(name)).unwrap();
        line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()
    };
    (value("aspen_apply_seconds_count"), value("aspen_apply_seconds_sum") * 1e3)
}

/// Milliseconds of an entry during `work`, whose entries are applied one by one.
async fn each(client: &Client, work: impl Future<Output = ()>) -> f64 {
    let before = applied(client).await;
    work.await;
    let after = applied(client).await;
    (after.1 - before.1) / (after.0 - before.0)
}

/// Waits until the leader has proposed nothing for a while.
async fn quiet(client: &Client) {
    let mut before = applied(client).await.0;
    loop {
        tokio::time::sleep(Duration::from_millis(300)).await;
        let now = applied(client).await.0;
        if now == before {
            return;
        }
        before = now;
    }
}

async fn transact(client: &Client, transactions: impl IntoIterator<Item = Transact>) {
    for transaction in transactions {
        client.transact(transaction).await.unwrap();
    }
}

async fn cases(client: &Client) -> Vec<(&'static str, f64)> {
    let forever = || Lifetime::Forever {};
    let large = |_| sets("large", 0, LARGE, forever());
    let many = |n| sets("many", n * STEPS, 100, forever());
    let leased = |n| sets("leased", n * STEPS, 100, Lifetime::Lease { lease_id: LEASE });
    let delete = |n| {
        let end = key("many", (n + 1) * STEPS).as_bytes().to_vec();
        let range = KeyRange::new(key("many", n * STEPS).as_bytes().to_vec(), Some(end.into()));
        let range = range.unwrap();
        let should_return_previous = false;
        Transact::always([TransactionOperation::DeleteRange { range, should_return_previous }])
    };
    let mut found = Vec::new();
    let mut measured = async |what, transactions: Vec<Transact>| {
        found.push((what, each(client, transact(client, transactions)).await));
    };
    measured("1,000 sets of 8 KiB", (0..20).map(large).collect()).await;
    measured("1,000 sets of 100 bytes", (0..100).map(many).collect()).await;
    measured("1,000 keys deleted by range", (0..100).map(delete).collect()).await;
    let newest = client.get(key("large", 0)).await.unwrap().revision;
    let compact = async {
        client.send(Compact { revision: newest }).await.unwrap();
        quiet(client).await;
    };
    found.push(("a part of 160 MiB of history removed", each(client, compact).await));
    client.send(LeaseGrant { lease_id: Some(LEASE), ttl_seconds: 600 }).await.unwrap();
    found.push((
        "1,000 sets with a lease",
        each(client, transact(client, (0..100).map(leased))).await,
    ));
    let revoke = async {
        client.send(LeaseRevoke { lease_id: LEASE }).await.unwrap();
        quiet(client).await;
    };
    found.push(("a part of 100,000 keys of a lease removed", each(client, revoke).await));
    found
}

pub(crate) fn run(_: &Plan) -> Outcome {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let folder = TempDir::new().unwrap();
        let node = Node::start(folder.path()).await;
        let client = Arc::new(node.client());
        let found = cases(&client).await;
        node.stop();
        let mut ours = Series::default();
        let mut base = Series::default();
        ours.push(found.iter().map(|(_, ms)| *ms).fold(0.0, f64::max));
        base.push(5.0);
        let notes = found.iter().map(|(what, ms)| ((*what).to_owned(), *ms, "ms")).collect();
        Outcome { ours, base, base_name: "the limit", unit: "ms", n: found.len() as u64, notes }
    })
}
