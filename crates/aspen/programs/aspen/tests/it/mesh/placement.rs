//! Daemons that move by themselves.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::mesh::daemons::three;
use crate::mesh::forks::{ask, totals};
use crate::mesh::program::{Running, wait_until_healthy};

#[test]
#[ignore = "cargo xtask test mesh-storms"]
fn new_nodes_get_daemons_under_load_although_one_is_killed() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let old = three(folder);
    for n in 0..9 {
        ask(
            folder,
            &format!("--node 0 daemon run COUNTER --name d{n} --input clicks --output t{n}"),
        );
    }
    wait_until_healthy(folder, &["--node", "0"]);
    let first = old[0].as_ref().unwrap();
    ask(folder, &format!("--node 0 daemon migrate d0 --to {}", first.node));
    let mut new = Vec::from(["3", "4", "5"].map(|name| Running::start(folder, name, Some(first))));
    let begun = Instant::now();
    let mut events = 0;
    let daemons = loop {
        ask(folder, &format!("--node 0 --timeout 1m log append clicks{}", " a".repeat(20)));
        events += 20;
        let daemons = ask(folder, "--node 0 daemon ls").as_array().unwrap().clone();
        let gets = |node: &Running| {
            daemons.iter().any(|it| it["moves_to"] == node.node || it["node"] == node.node)
        };
        if let Some(victim) = new.iter().position(gets).filter(|_| new.len() == 3) {
            new.remove(victim);
        }
        let mut loads = BTreeMap::<_, usize>::new();
        daemons.iter().for_each(|it| *loads.entry(it["node"].to_string()).or_default() += 1);
        if new.len() == 2
            && new.iter().all(gets)
            && loads.len() == 5
            && loads.values().all(|load| *load <= 2)
        {
            break daemons;
        }
        assert!(begun.elapsed() < Duration::from_secs(900), "{daemons:#?}");
    };
    assert_eq!(daemons[0]["node"], first.node, "a pinned daemon has moved");
    let reason = |n| ask(folder, &format!("--node 0 daemon why d{n}"))["reason"].to_string();
    assert!((1..9).map(reason).any(|reason| reason.contains("daemons, and")));
    for n in 0..9 {
        assert!(
            totals(folder, &["--node", "0"], &format!("t{n}"), events).into_iter().eq(1..=events)
        );
    }
}
