//! Idle daemons send nothing, and still notice events and failures.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use net_types::lock;
use tokio::time::sleep;

use super::chaos::{Node, create_group, kill, start};
use super::fleet::settle;
use super::sim::Shared;
use crate::host::Local;
use crate::record::Group;

const DAEMONS: usize = 12;

fn all(shared: &Arc<Shared>) -> Vec<(String, Local)> {
    lock(&shared.nodes).values().flat_map(|hosts| hosts.list()).collect()
}

fn asleep(shared: &Arc<Shared>) -> usize {
    lock(&shared.nodes).values().map(|hosts| hosts.asleep().len()).sum()
}

fn requests(shared: &Arc<Shared>) -> [u64; 2] {
    [&shared.calls, &shared.log_requests].map(|count| count.load(Ordering::Relaxed))
}

#[tokio::test(start_paused = true)]
async fn idle_daemons_send_nothing_and_wake_for_events_and_failures() {
    let seconds = |count| sleep(Duration::from_secs(count));
    let shared = Shared::new(3);
    shared.is_calm.store(true, Ordering::Relaxed);
    let mut nodes: Vec<Node> = (0..3).map(|own| start(&shared, own)).collect();
    for number in 0..DAEMONS {
        let name = format!("d{number}");
        let input = format!("{name}/in");
        let group = (number == 0).then(|| Group { standbys: 1, ..Group::default() });
        create_group(
            &shared,
            ("1", &name),
            std::slice::from_ref(&input),
            format!("{name}/out"),
            group,
        )
        .await;
        shared.append(&input, "click".into());
    }
    seconds(600).await;
    let before = requests(&shared);
    seconds(3_600).await;
    assert_eq!((requests(&shared), asleep(&shared)), (before, DAEMONS));
    assert_eq!(all(&shared).iter().filter(|(_, it)| it.phase == "standby").count(), 1);

    shared.append("d1/in", "click".into());
    seconds(1).await;
    assert_eq!((shared.events("d1/out").len(), asleep(&shared)), (2, DAEMONS - 1));

    lock(&shared.faults).insert("d2/in".to_owned(), "no node leads it");
    seconds(15).await;
    assert!(all(&shared).iter().any(|(name, it)| name == "d2" && it.phase == "waiting"));
    lock(&shared.faults).clear();
    seconds(60).await;
    assert_eq!(asleep(&shared), DAEMONS);

    let host = settle(&shared, DAEMONS).await["d3"][0];
    kill(&shared, host, &mut nodes[host as usize]);
    // The histories that it has led take up to five seconds to find another supervisor.
    seconds(10).await;
    assert_eq!(all(&shared).iter().filter(|(_, it)| it.phase == "running").count(), DAEMONS);
    drop(nodes);
    lock(&shared.nodes).clear();
}
