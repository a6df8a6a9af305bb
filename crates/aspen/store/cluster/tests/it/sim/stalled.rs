//! A member that answers and stores nothing is named by the leader.

use std::time::Duration;

use aspen_api::cluster::HealthStatus;
use aspen_api::{ErrorCode, MemberId};

use super::run::in_world;
use super::world::{NODES, SPARES, World};
use crate::client::put;
use crate::mesh::{addr, until};

#[test]
fn a_member_whose_disk_hangs_is_named_until_it_stores_again() {
    net_sim::seeds!(1, |seed| {
        in_world(
            seed,
            || World::new(seed, true, false),
            async |world| {
                world.form().await.unwrap();
                let leader = world.leader().unwrap();
                let hangs = NODES.into_iter().find(|n| *n != leader).unwrap();
                let leader = world.node(leader).unwrap();
                world.stall(hangs, Duration::from_secs(40));
                put(&leader, "k", "v").await.unwrap();
                let named = format!("node-{hangs} has stored nothing for");
                until(|| {
                    let reasons = leader.health().reasons;
                    reasons.iter().any(|reason| reason.text.contains(&named)).then_some(())
                })
                .await;
                until(|| (leader.health().status == HealthStatus::Healthy).then_some(())).await;
            },
        );
    });
}

#[test]
fn a_learner_that_does_not_keep_up_does_not_vote() {
    net_sim::seeds!(1, |seed| {
        in_world(
            seed,
            || World::new(seed, true, true),
            async |world| {
                world.form().await.unwrap();
                let learner = MemberId(SPARES[0]);
                let first = world.leader().and_then(|n| world.node(n)).unwrap();
                first.add_learner(learner, addr(SPARES[0])).await.unwrap();
                // One that has not seen the voters change does not wait for them to settle.
                let next = NODES.into_iter().find(|n| world.leader() != Some(*n)).unwrap();
                world.restart_in_order(next).await.unwrap();
                first.transfer_leader(Some(MemberId(next))).await.unwrap();
                let leader = until(|| world.node(next).filter(|node| node.is_leader())).await;
                world.stall(SPARES[0], Duration::from_secs(40));
                put(&leader, "k", "v").await.unwrap();
                let refused = leader.promote(learner, None, false).await.unwrap_err();
                assert_eq!(refused.code, ErrorCode::Conflict, "{refused}");
            },
        );
    });
}
