//! Members that are too far behind for the log, while others write.

use std::collections::BTreeSet;
use std::time::Duration;

use aspen_api::MemberId;
use aspen_cluster::ClusterNode;

use super::run::in_world;
use super::world::{SPARES, World};
use crate::client::put;
use crate::mesh::{addr, until};

/// Writes until there is more than the log keeps.
pub(super) async fn outgrow_log(leader: &ClusterNode) {
    while leader.raft_metrics().purged_index < Some(100) {
        put(leader, "k", "v").await.unwrap();
    }
}

#[test]
fn one_snapshot_is_enough_however_much_is_written_while_it_is_sent() {
    net_sim::seeds!(1, |seed| {
        in_world(
            seed,
            || World::new(seed, true, true).with_log_retention(),
            async |world| {
                world.form().await.unwrap();
                let n = world.leader().unwrap();
                let leader = world.node(n).unwrap();
                let learner = world.node(SPARES[0]).unwrap();
                outgrow_log(&leader).await;
                world.net.delay_bulk(Duration::from_secs(1));
                let writer = leader.clone();
                let writes = tokio::spawn(async move {
                    loop {
                        put(&writer, "k", "v").await.unwrap();
                    }
                });
                leader.add_learner(MemberId(SPARES[0]), addr(SPARES[0])).await.unwrap();
                let began = leader.applied().unwrap().index;
                let mut snapshots = BTreeSet::new();
                until(|| {
                    snapshots.extend(world.snapshots(n));
                    let behind = leader.applied()?.index - learner.applied()?.index;
                    (behind < 10).then_some(())
                })
                .await;
                writes.abort();
                assert!(leader.applied().unwrap().index > began + 200, "more than the log keeps");
                assert_eq!(snapshots.len(), 1, "{snapshots:?}");
            },
        );
    });
}

#[test]
fn a_snapshot_that_is_cut_off_again_and_again_continues_where_it_ended() {
    const VALUES: usize = 3;
    const VALUE_BYTES: usize = 900 << 10;
    net_sim::seeds!(1, |seed| {
        in_world(
            seed,
            || World::new(seed, true, true).with_log_retention(),
            async |world| {
                world.form().await.unwrap();
                let n = world.leader().unwrap();
                let leader = world.node(n).unwrap();
                let learner = world.node(SPARES[0]).unwrap();
                for n in 0..VALUES {
                    put(&leader, &format!("{n}"), &"v".repeat(VALUE_BYTES)).await.unwrap();
                }
                outgrow_log(&leader).await;
                world.net.delay_bulk(Duration::from_secs(1));
                world.net.hide_cuts();
                leader.add_learner(MemberId(SPARES[0]), addr(SPARES[0])).await.unwrap();
                // There are three parts, and time for one or two between two cuts.
                for _ in 0..5 {
                    tokio::time::sleep(Duration::from_millis(3_500)).await;
                    world.isolate(SPARES[0]);
                    tokio::time::sleep(Duration::from_millis(1_500)).await;
                    world.net.heal();
                }
                let caught_up = until(|| (learner.applied() == leader.applied()).then_some(()));
                let with_membership_timeout =
                    tokio::time::timeout(Duration::from_secs(5), caught_up).await;
                assert!(with_membership_timeout.is_ok(), "it has {:?}", learner.applied());
                let sent = world.net.bulk_bytes() as usize;
                assert!(sent < 3 * VALUES * VALUE_BYTES, "{sent} bytes were sent");
            },
        );
    });
}

#[test]
fn a_member_that_was_away_for_a_minute_needs_no_snapshot() {
    net_sim::seeds!(1, |seed| {
        in_world(
            seed,
            || World::new(seed, true, false).with_log_retention(),
            async |world| {
                world.form().await.unwrap();
                let n = world.leader().unwrap();
                let leader = world.node(n).unwrap();
                let away = if n == 1 { 2 } else { 1 };
                world.stop(away).await;
                for _ in 0..200 {
                    put(&leader, "k", "v").await.unwrap();
                    tokio::time::sleep(Duration::from_millis(300)).await;
                }
                world.start(away).await.unwrap();
                let back = world.node(away).unwrap();
                until(|| {
                    assert!(world.snapshots(n).is_empty());
                    (back.applied() == leader.applied()).then_some(())
                })
                .await;
            },
        );
    });
}

#[test]
fn no_snapshot_is_written_for_a_member_that_is_off() {
    net_sim::seeds!(1, |seed| {
        in_world(
            seed,
            || World::new(seed, true, false),
            async |world| {
                world.form().await.unwrap();
                let n = world.leader().unwrap();
                let leader = world.node(n).unwrap();
                world.crash(if n == 1 { 2 } else { 1 });
                // It may have answered a moment ago.
                tokio::time::sleep(Duration::from_secs(5)).await;
                outgrow_log(&leader).await;
                for _ in 0..1_000 {
                    assert!(world.snapshots(n).is_empty());
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            },
        );
    });
}
