//! How much longer than its time something lives because leaders change and nodes restart.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::LeaseId;
use aspen_api::kv::{Consistency, Lifetime};
use aspen_api::lease::{LeaseGrant, LeaseTimeToLive};
use tokio::time::Instant;

use super::clients::Client;
use super::history::History;
use super::network::HostId;
use super::run::in_world;
use super::world::{TIMING, World};
use crate::client::{key, set};

/// Longer than any test, so that the lease is there at its end.
const TIME_TO_LIVE: Duration = Duration::from_secs(600);
/// Time for which nodes are off: longer than an election takes.
const OUTAGE: Duration = Duration::from_secs(1);
/// How far the clocks of these tests are from time, as a part of it.
const DRIFT: f64 = 0.001;

/// A lease, and when it is to end.
struct Life {
    client: Client,
    granted_at: Instant,
}

impl Life {
    async fn begin(world: &World, seed: u64) -> Self {
        let net = world.net.clone();
        let history = Arc::new(Mutex::new(History::default()));
        let mut client = Client::new(seed, 0, net, history, Consistency::Linearizable);
        let grant = LeaseGrant { lease_id: Some(LeaseId(5)), ttl_seconds: TIME_TO_LIVE.as_secs() };
        let granted_at = Instant::now();
        client.request(grant).await.expect("an answer").expect("a lease");
        Self { client, granted_at }
    }

    /// Writes, which brings a stamp of now; the newest one is in the log alone when a leader that has
    /// answered is lost at once.
    async fn write(&mut self) {
        let write = set(key("k"), "v".into(), Lifetime::Forever {});
        self.client.request(write).await.expect("an answer").expect("a write");
    }

    /// By how many seconds the lease ends later than it should, as things are now.
    async fn late(&mut self) -> f64 {
        self.write().await;
        let ask = LeaseTimeToLive { lease_id: LeaseId(5), should_include_keys: false };
        let lease = self.client.request(ask).await.expect("an answer").expect("a lease");
        let passed = TIME_TO_LIVE.as_secs_f64() - lease.remaining_ms as f64 / 1e3;
        self.granted_at.elapsed().as_secs_f64() - passed
    }
}

async fn leader(world: &World) -> HostId {
    loop {
        match world.leader() {
            Some(leader) => return leader,
            None => tokio::time::sleep(Duration::from_millis(5)).await,
        }
    }
}

/// Runs `trouble` some times, a write before each; by how many seconds a lease ends late then, and how
/// long it all took.
fn lateness(seed: u64, times: usize, trouble: impl AsyncFn(&World)) -> (f64, f64) {
    let world = || World::new(seed, true, false);
    in_world(seed, world, async |world| {
        world.form().await.unwrap();
        let mut life = Life::begin(world, seed).await;
        for _ in 0..times {
            life.write().await;
            trouble(world).await;
        }
        (life.late().await, life.granted_at.elapsed().as_secs_f64())
    })
}

/// Loses `count` nodes, the leader among them, for a while.
async fn lose(world: &World, count: usize) {
    let leader = leader(world).await;
    let others = world.hosts().into_iter().filter(|n| *n != leader);
    let lost: Vec<_> = [leader].into_iter().chain(others).take(count).collect();
    lost.iter().for_each(|n| world.crash(*n));
    tokio::time::sleep(OUTAGE).await;
    for n in lost {
        world.start(n).await.unwrap();
    }
}

/// Less than one election, however many there were; and never early.
fn assert_in_time((late, took): (f64, f64)) {
    assert!(late < TIMING.election_min.as_secs_f64() + DRIFT * took, "{late} s late in {took} s");
    assert!(late > -DRIFT * took - 0.002, "{} s early in {took} s", -late);
}

#[test]
fn twenty_leaders_that_crash_lengthen_a_life_by_less_than_an_election() {
    net_sim::seeds!(3, |seed| {
        assert_in_time(lateness(seed, 20, async |world| lose(world, 1).await));
    });
}

#[test]
fn leaders_that_restarted_learn_the_time_from_any_node_that_heard_the_last_one() {
    net_sim::seeds!(3, |seed| {
        assert_in_time(lateness(seed, 10, async |world| lose(world, 2).await));
    });
}

#[test]
fn nodes_restarted_one_after_another_lengthen_no_life() {
    net_sim::seeds!(2, |seed| {
        let restart = async |world: &World| {
            for n in world.hosts() {
                world.restart_in_order(n).await.unwrap();
            }
        };
        assert_in_time(lateness(seed, 4, restart));
    });
}

#[test]
fn a_power_cut_of_all_nodes_lengthens_a_life_by_the_time_without_a_leader() {
    net_sim::seeds!(2, |seed| {
        let (late, took) = lateness(seed, 5, async |world| lose(world, 3).await);
        assert!(late > 5.0 * OUTAGE.as_secs_f64() && late <= took, "{late} s late in {took} s");
    });
}
