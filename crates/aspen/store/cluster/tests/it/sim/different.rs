//! A member whose state is not that of the others is found, named and taken out of service until it is.

use std::time::Duration;

use aspen_api::Kind;
use aspen_api::cluster::HealthStatus;
use aspen_api::kv::Consistency;
use aspen_api::service::Guard;
use aspen_kv::TableId;
use net_disk::Disk;
use net_lsm::{Tree, TreeError, TreeOptions};

use super::run::in_world;
use super::world::{NODES, World};
use crate::client::put;
use crate::mesh::until;

/// Writes another value of `key` into a state that no node uses.
fn change_value(disk: &dyn Disk, key: &str) {
    let tree = Tree::open(disk.folder("state").unwrap(), TreeOptions::default()).unwrap();
    let row_key = [&[TableId::Live as u8], key.as_bytes()].concat();
    let row = tree.view().get(&row_key).unwrap().unwrap();
    let mut value = row.value().unwrap().to_vec();
    *value.last_mut().unwrap() ^= 1;
    let note = tree.note();
    tree.add::<TreeError>(note, |rows| rows.put(&row_key, Some(&value))).unwrap();
}

#[test]
fn a_member_with_another_value_is_named_and_answers_no_reads() {
    net_sim::seeds!(1, |seed| {
        in_world(
            seed,
            || World::new(seed, true, false),
            async |world| {
                world.form().await.unwrap();
                let leader = world.leader().unwrap();
                let other = NODES.into_iter().find(|n| *n != leader).unwrap();
                let leader = world.node(leader).unwrap();
                for key in ["a", "k", "z"] {
                    put(&leader, key, "v").await.unwrap();
                }
                let stale = Kind::Read(Consistency::Stale);
                for is_different in [true, false] {
                    world.stop(other).await;
                    change_value(&world.disk(other), "k");
                    world.start(other).await.unwrap();
                    let node = world.node(other).unwrap();
                    let named =
                        format!("the state of node-{other} differs from that of the others");
                    until(|| {
                        let reasons = leader.health().reasons;
                        let is_named = reasons.iter().any(|reason| reason.text.contains(&named));
                        let is_refusing = node.admit(stale).is_err();
                        (is_named == is_different && is_refusing == is_different).then_some(())
                    })
                    .await;
                    if is_different {
                        assert_eq!(node.health().status, HealthStatus::Unhealthy);
                        tokio::time::sleep(Duration::from_secs(5)).await;
                        assert!(node.admit(stale).is_err(), "as long as it differs");
                    }
                }
            },
        );
    });
}
