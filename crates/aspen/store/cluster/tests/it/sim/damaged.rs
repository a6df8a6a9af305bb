//! A leader that cannot read all of its state lets a healthy member lead.

use std::time::Duration;

use aspen_api::cluster::{HealthCheck, HealthStatus};
use aspen_api::kv::{Consistency, ScanKeys};
use aspen_api::{ErrorCode, MemberId, Prefix};
use net_disk::Disk;

use super::full_disk::HARDLY_ANY;
use super::network::HostId;
use super::run::in_world;
use super::snapshots::outgrow_log;
use super::world::World;
use crate::client::{put, send};
use crate::mesh::until;

/// Bytes that stand in the state's files where they are damaged.
const VALUE: &str = "a value that no other row has";

/// Changes a byte of the value in the file that holds it.
fn damage(disk: &dyn Disk) {
    let folder = disk.folder("state").unwrap();
    let names = folder.list().unwrap();
    let files = names.iter().filter(|name| name.ends_with(".sst"));
    let positions = files.filter_map(|name| {
        let file = folder.open(name).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_at(&mut bytes, 0).unwrap();
        let at = bytes.windows(VALUE.len()).position(|part| part == VALUE.as_bytes())?;
        Some((file, at as u64))
    });
    let positions: Vec<_> = positions.collect();
    assert!(!positions.is_empty(), "the state holds it");
    for (file, at) in positions {
        file.write_at(b"A", at).unwrap();
        file.sync_data().unwrap();
    }
}

/// Writes rows and restarts the `victims`, which cannot read one of them any more.
async fn damage_states(world: &World, victims: &[HostId]) {
    let leader = world.leader().and_then(|n| world.node(n)).unwrap();
    // Rows of other blocks are there to be read.
    for n in 0..20 {
        put(&leader, &format!("{n:02}"), &"v".repeat(1_000)).await.unwrap();
    }
    put(&leader, "10/damaged", VALUE).await.unwrap();
    let written = leader.applied();
    for victim in victims {
        let node = world.node(*victim).unwrap();
        until(|| (node.applied() >= written).then_some(())).await;
        node.snapshot().await.unwrap();
        world.stop(*victim).await;
        damage(&world.disk(*victim));
        world.start(*victim).await.unwrap();
        let node = world.node(*victim).unwrap();
        until(|| (node.health().status != HealthStatus::Unhealthy).then_some(())).await;
    }
}

fn scan() -> ScanKeys {
    let consistency = Consistency::Stale;
    ScanKeys { consistency, ..ScanKeys::newest(Prefix::default()) }
}

/// Has node `n` lead.
async fn let_lead(world: &World, n: HostId) {
    let node = world.node(n).unwrap();
    let leader = until(|| world.leader().and_then(|n| world.node(n))).await;
    leader.transfer_leader(Some(MemberId(n))).await.unwrap();
    until(|| node.is_leader().then_some(())).await;
}

#[test]
fn a_leader_with_a_damaged_state_hands_over_and_says_so() {
    net_sim::seeds!(1, |seed| {
        in_world(
            seed,
            || World::new(seed, true, false),
            async |world| {
                world.form().await.unwrap();
                let victim = world.leader().unwrap();
                damage_states(world, &[victim]).await;
                let_lead(world, victim).await;
                let node = world.node(victim).unwrap();
                let refused = send(&node, scan()).await.unwrap_err();
                assert_eq!(refused.code, ErrorCode::ServiceUnavailable, "{refused}");
                assert!(!node.can(HealthCheck::Readable));
                let next = until(|| world.leader().filter(|n| *n != victim)).await;
                let next = world.node(next).unwrap();
                until(|| next.can(HealthCheck::Readable).then_some(())).await;
                assert_eq!(send(&next, scan()).await.unwrap().entries.len(), 21);
                for _ in 0..100 {
                    assert!(!node.is_leader(), "it does not lead again");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            },
        );
    });
}

#[test]
fn a_damaged_leader_and_one_without_space_let_the_third_lead() {
    net_sim::seeds!(1, |seed| {
        in_world(
            seed,
            || World::new(seed, true, false),
            async |world| {
                let sound = 1;
                let full = 2;
                let damaged = 3;
                world.form().await.unwrap();
                damage_states(world, &[damaged]).await;
                let_lead(world, damaged).await;
                world.fill_disk(full, HARDLY_ANY);
                let node = world.node(full).unwrap();
                until(|| (node.health().status == HealthStatus::Degraded).then_some(())).await;
                send(&world.node(damaged).unwrap(), scan()).await.unwrap_err();
                let next = until(|| world.leader().filter(|n| *n != damaged)).await;
                assert_eq!(next, sound, "after the damaged one");
                let_lead(world, full).await;
                let next = until(|| world.leader().filter(|n| *n != full)).await;
                assert_eq!(next, sound, "after the one without space");
            },
        );
    });
}

#[test]
fn a_damaged_leader_takes_writes_while_the_healthy_voter_is_far_behind() {
    net_sim::seeds!(1, |seed| {
        in_world(
            seed,
            || World::new(seed, true, false),
            async |world| {
                let healthy = 1;
                let damaged = [2, 3];
                world.form().await.unwrap();
                damage_states(world, &damaged).await;
                for n in damaged {
                    send(&world.node(n).unwrap(), scan()).await.unwrap_err();
                }
                let_lead(world, damaged[0]).await;
                let leader = world.node(damaged[0]).unwrap();
                let behind = world.node(healthy).unwrap();
                // The leader knows how far it is, and has had no time yet to hand over to it.
                put(&leader, "k", "v").await.unwrap();
                until(|| (behind.applied() >= leader.applied()).then_some(())).await;
                world.isolate(healthy);
                outgrow_log(&leader).await;
                world.net.delay_bulk(Duration::from_secs(60));
                world.net.heal();
                for n in 0..100 {
                    put(&leader, "k", &format!("{n}")).await.unwrap();
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            },
        );
    });
}
