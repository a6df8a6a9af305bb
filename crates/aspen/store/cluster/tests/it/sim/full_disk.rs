//! Full disks: which requests fail, which still work, and how to free space.

use std::time::Duration;

use aspen_api::cluster::{HealthCheck, HealthStatus};
use aspen_api::kv::{Compact, Transact, TransactionOperation, WriteOperation};
use aspen_api::lease::{LeaseGrant, LeaseRevoke};
use aspen_api::{ApiError, ErrorCode, KeyRange, KeyValueStore, LeaseId, MemberId};
use aspen_cluster::ClusterNode;
use bytes::Bytes;

use super::network::HostId;
use super::run::in_world;
use super::world::{NODES, World};
use crate::client::{get, key, put, send};
use crate::mesh::until;

/// Enough for single writes, and too little for more data.
pub(super) const HARDLY_ANY: u64 = 200 << 10;

fn leader(world: &World) -> ClusterNode {
    world.leader().and_then(|n| world.node(n)).unwrap()
}

/// Waits until every node says so of itself.
async fn all_are(world: &World, status: HealthStatus) {
    let nodes: Vec<_> = NODES.iter().filter_map(|n| world.node(*n)).collect();
    until(|| nodes.iter().all(|node| node.health().status == status).then_some(())).await;
}

/// Waits until a node leads that can take writes, or none.
async fn leader_that(world: &World, is_writable: bool) -> ClusterNode {
    until(|| {
        let node = world.leader().and_then(|n| world.node(n))?;
        (node.can(HealthCheck::Writable) == is_writable).then_some(node)
    })
    .await
}

fn delete_range(from: &'static str, to: &'static str) -> Transact {
    let range = KeyRange::new(from, Some(Bytes::from(to))).unwrap();
    Transact::always([TransactionOperation::DeleteRange { range, should_return_previous: false }])
}

fn ensure_refused<T: std::fmt::Debug>(answer: Result<T, ApiError>) {
    let refused = answer.unwrap_err();
    assert_eq!(refused.code, ErrorCode::DiskFull, "{refused:?}");
}

#[test]
fn on_almost_full_disks_everything_works_but_adding_data() {
    net_sim::seeds!(1, |seed| {
        in_world(
            seed,
            || World::new(seed, true, false),
            async |world| {
                world.form().await.unwrap();
                let lease_id = LeaseId(7);
                let grant = LeaseGrant { lease_id: Some(lease_id), ttl_seconds: 600 };
                send(&leader(world), grant).await.unwrap();
                for name in ["a", "b1", "b2", "c"] {
                    put(&leader(world), name, "1").await.unwrap();
                }
                NODES.iter().for_each(|n| world.fill_disk(*n, HARDLY_ANY));
                all_are(world, HealthStatus::Degraded).await;
                let node = leader(world);
                ensure_refused(put(&node, "d", "2").await);
                ensure_refused(send(&node, LeaseGrant { lease_id: None, ttl_seconds: 9 }).await);
                assert_eq!(get(&node, "a").await.unwrap().as_deref(), Some("1"));
                assert_eq!(get(&node, "d").await.unwrap(), None);
                let written =
                    node.store().write(vec![WriteOperation::Delete { key: key("a") }]).await;
                let revision = written.unwrap().revision;
                send(&node, delete_range("b", "c")).await.unwrap();
                send(&node, LeaseRevoke { lease_id }).await.unwrap();
                send(&node, Compact { revision }).await.unwrap();
                node.snapshot().await.unwrap();
                node.transfer_leader(None).await.unwrap();
                let node = until(|| world.leader().and_then(|n| world.node(n))).await;
                let other = NODES.iter().find(|n| MemberId(**n) != node.member_id()).unwrap();
                node.expunge(MemberId(*other)).await.unwrap();
                assert_eq!(get(&node, "b1").await.unwrap(), None);
                assert_eq!(get(&node, "c").await.unwrap().as_deref(), Some("1"));
                NODES.iter().for_each(|n| world.clear_disk(*n));
                put(&leader_that(world, true).await, "e", "3").await.unwrap();
            },
        );
    });
}

#[test]
fn nodes_on_disks_without_a_free_byte_start_and_find_the_way_out() {
    net_sim::seeds!(3, |seed| {
        in_world(
            seed,
            || World::new(seed, true, false),
            async |world| {
                world.form().await.unwrap();
                for n in 0..50 {
                    put(&leader(world), &format!("k{n:02}"), "1").await.unwrap();
                }
                all_are(world, HealthStatus::Healthy).await;
                for round in 0..3 {
                    NODES.iter().for_each(|n| world.fill_disk(*n, 0));
                    NODES.iter().for_each(|n| world.crash(*n));
                    for n in NODES {
                        world.start(n).await.unwrap();
                    }
                    let node = leader_that(world, false).await;
                    assert_eq!(get(&node, "k30").await.unwrap().as_deref(), Some("1"));
                    ensure_refused(put(&node, "new", "2").await);
                    let from = ["k0", "k1", "k2"][round];
                    send(&node, delete_range(from, ["k1", "k2", "k3"][round])).await.unwrap();
                    NODES.iter().for_each(|n| world.clear_disk(*n));
                    all_are(world, HealthStatus::Healthy).await;
                    put(&leader_that(world, true).await, "after", "3").await.unwrap();
                    let pieces = NODES.map(|n| world.reserve_pieces(n));
                    assert_eq!(pieces, [8; 3], "it is back");
                }
                world.converge().await.unwrap();
            },
        );
    });
}

/// Writes until there is no space; how many keys there are then.
async fn write_until_full(world: &World, value_bytes: usize) -> u32 {
    let value = "v".repeat(value_bytes);
    let mut count = 0;
    loop {
        match put(&leader(world), &format!("{count:05}"), &value).await {
            Ok(_) => count += 1,
            Err(error) => {
                ensure_refused::<()>(Err(error));
                return count;
            }
        }
        assert!(count < 5_000, "the disk is never full");
    }
}

#[test]
fn disks_full_of_data_have_space_again_once_half_of_it_is_deleted() {
    net_sim::seeds!(1, |seed| {
        in_world(
            seed,
            || World::new(seed, true, false),
            async |world| {
                world.form().await.unwrap();
                let value_bytes = 16 << (10 + seed % 5);
                let count = write_until_full(world, value_bytes).await;
                assert!(count as usize * value_bytes > 4 << 20, "{count} of {value_bytes} bytes");
                // What can be given up has been given up: it is the data that takes the space.
                tokio::time::sleep(Duration::from_secs(60)).await;
                let before = write_until_full(world, value_bytes).await;
                assert!(before <= count);
                for first in (0..count / 2).step_by(100) {
                    let deletes = (first..(first + 100).min(count / 2))
                        .map(|n| WriteOperation::Delete { key: key(&format!("{n:05}")) });
                    let node = until(|| world.leader().and_then(|n| world.node(n))).await;
                    node.store().write(deletes.collect()).await.unwrap();
                }
                let node = leader_that(world, true).await;
                put(&node, "after", "3").await.unwrap();
                let last = format!("{:05}", count - 1);
                assert!(get(&node, &last).await.unwrap().is_some());
                all_are(world, HealthStatus::Healthy).await;
                world.converge().await.unwrap();
            },
        );
    });
}

#[test]
fn a_leader_without_space_lets_another_lead_and_writes_go_on() {
    net_sim::seeds!(3, |seed| {
        in_world(
            seed,
            || World::new(seed, true, false),
            async |world| {
                world.form().await.unwrap();
                all_are(world, HealthStatus::Healthy).await;
                let full = world.leader().unwrap();
                world.fill_disk(full, 0);
                let node = until(|| {
                    let other = world.leader().filter(|n| *n != full)?;
                    world.node(other).filter(|node| node.can(HealthCheck::Writable))
                })
                .await;
                // More than the reserve of the full disk holds.
                let value = "v".repeat(64 << 10);
                for n in 0..60 {
                    put(&node, &format!("{n}"), &value).await.unwrap();
                }
                let behind = world.node(full).unwrap();
                assert!(behind.can(HealthCheck::Alive));
                until(|| (!behind.can(HealthCheck::Readable)).then_some(())).await;
                // Its listeners and services write through the leader.
                behind.store().set(key("passed on"), "v").await.unwrap();
                world.clear_disk(full);
                all_are(world, HealthStatus::Healthy).await;
                world.converge().await.unwrap();
            },
        );
    });
}

/// Writes until the leader does not confirm any more, and adds the names of what it confirmed.
async fn write_until_silent(node: &ClusterNode, round: u64, confirmed: &mut Vec<String>) {
    for number in 0.. {
        let name = format!("{round}/{number}");
        match put(node, &name, "v").await {
            Ok(_) => confirmed.push(name),
            Err(error) => {
                let expected = [ErrorCode::DiskFull, ErrorCode::Timeout, ErrorCode::NotLeader];
                assert!(expected.contains(&error.code), "{error:?}");
                return;
            }
        }
    }
}

#[test]
fn a_disk_that_takes_no_writes_ends_no_node_and_loses_nothing() {
    net_sim::seeds!(1, |seed| {
        in_world(
            seed,
            || World::new(seed, true, false),
            async |world| {
                world.form().await.unwrap();
                let mut confirmed = Vec::new();
                for round in 0..4 {
                    NODES.iter().for_each(|n| world.exhaust_disk(*n, 5 * round + n));
                    let node = until(|| world.leader().and_then(|n| world.node(n))).await;
                    write_until_silent(&node, round, &mut confirmed).await;
                    assert!(NODES.iter().all(|n| world.node(*n).unwrap().can(HealthCheck::Alive)));
                    if round % 2 == 0 {
                        NODES.iter().for_each(|n| world.crash(*n));
                    }
                    world.calm().await.unwrap();
                    world.converge().await.unwrap();
                    leader_that(world, true).await;
                }
                assert!(!confirmed.is_empty());
                for name in confirmed {
                    assert_eq!(get(&leader(world), &name).await.unwrap().as_deref(), Some("v"));
                }
            },
        );
    });
}

#[test]
fn a_node_whose_disk_takes_no_writes_can_be_stopped() {
    net_sim::seeds!(2, |seed| {
        in_world(
            seed,
            || World::new(seed, true, false),
            async |world| {
                world.form().await.unwrap();
                let victim: HostId = world.leader().unwrap();
                world.exhaust_disk(victim, 0);
                write_until_silent(&world.node(victim).unwrap(), 0, &mut Vec::new()).await;
                let stopped = tokio::time::timeout(Duration::from_secs(30), world.stop(victim));
                stopped.await.expect("it stops");
            },
        );
    });
}
