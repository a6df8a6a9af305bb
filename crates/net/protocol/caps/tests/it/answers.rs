//! The index answers as each set would.

use std::collections::BTreeMap;
use std::sync::Arc;

use net_caps::limits::MAX_INDEXED_NODES;
use net_caps::{CapabilityIndex, CapabilitySet, Predicate, Subject, Tag};
use net_types::NodeId;
use proptest::prelude::*;

use crate::{ask, gpu_node, set};

#[test]
fn nodes_come_change_and_go() {
    let mut index = CapabilityIndex::default();
    let eu = Arc::new(set(&["region:eu", "gpu"]));
    let us = Arc::new(set(&["region:us"]));
    assert!(index.put(NodeId(1), eu.clone()) && index.put(NodeId(2), us.clone()));
    assert_eq!(index.find(&ask("region:eu")), [NodeId(1)]);
    assert_eq!((index.count(&ask("region")), index.len()), (2, 2));
    assert!(index.values("region").eq([("eu", 1), ("us", 1)]));
    assert!(index.put(NodeId(1), us.clone()));
    assert_eq!(index.count(&ask("region:us and not gpu")), 2);
    assert_eq!(index.get(NodeId(1)), Some(&us));
    assert!(index.remove(NodeId(1)) && !index.remove(NodeId(1)));
    assert_eq!(index.find(&ask("true")), [NodeId(2)]);
    assert!(index.put(NodeId(3), eu));
    assert_eq!(index.find(&ask("gpu")), [NodeId(3)], "in the place that was free");
}

#[test]
fn a_full_index_refuses_new_nodes_and_keeps_the_others() {
    let mut index = CapabilityIndex::default();
    let set = Arc::new(set(&["region:eu"]));
    assert!((0..MAX_INDEXED_NODES).all(|node| index.put(NodeId(node as u64), set.clone())));
    let outsider = NodeId(u64::MAX);
    assert!(!index.put(outsider, set.clone()));
    assert_eq!((index.refused(), index.len()), (1, MAX_INDEXED_NODES));
    assert!(index.put(NodeId(0), Arc::default()), "a node that is known");
    assert_eq!(index.count(&ask("region:eu")), MAX_INDEXED_NODES - 1);
    assert!(index.remove(NodeId(1)) && index.put(outsider, set));
}

#[test]
fn large_sets_leave_space_for_small_ones() {
    const MAX_BYTES: usize = 16 << 20;
    let mut index = CapabilityIndex::new(MAX_BYTES);
    let large = |node: u64| {
        let tags: Vec<_> = (100..140).map(|tag| format!("x{node:04}.{tag}x")).collect();
        Arc::new(set(&tags.iter().map(String::as_str).collect::<Vec<_>>()))
    };
    let small = Arc::new(set(&["region:eu"]));
    assert!(index.put(NodeId(0), small.clone()));
    let count = (1..).take_while(|node| index.put(NodeId(*node), large(*node))).count();
    let refused = NodeId(count as u64 + 1);
    assert!(count > 100 && index.memory_bytes() < MAX_BYTES && index.get(refused).is_none());
    assert!(index.put(refused, small));
    assert!(!index.put(NodeId(0), large(0)));
    assert_eq!(index.find(&ask("region:eu")), [refused], "what the other no longer says");
}

#[test]
fn memory_is_given_back() {
    let mut index = CapabilityIndex::default();
    index.put(NodeId(1), Arc::default());
    let empty = index.memory_bytes();
    let node = Arc::new(gpu_node());
    index.put(NodeId(1), node.clone());
    assert!(index.memory_bytes() > empty + node.memory_bytes());
    index.put(NodeId(1), Arc::default());
    assert_eq!(index.memory_bytes(), empty);
}

const KEYS: [&str; 9] = [
    "gpu",
    "gpu.0.vram_gb",
    "gpu.1.vram_gb",
    "gpu.1.loaded",
    "os",
    "region",
    "devices.x",
    "a.7.b",
    "a.b",
];
const VALUES: [&str; 12] =
    ["0", "-0", "8", "40", "40.0", "-3", "1e3", "inf", "nan", "unknown", "v1.2.3", "12.4.1-x"];

fn sets() -> impl Strategy<Value = CapabilitySet> {
    let value = proptest::option::of(proptest::sample::select(&VALUES[..]));
    let tags =
        proptest::collection::vec((proptest::sample::select(&KEYS[..]), value.clone()), 0..9);
    let metadata = proptest::option::of((proptest::sample::select(&KEYS[..]), value));
    (tags, metadata).prop_map(|(tags, metadata)| {
        let tags = tags.iter().map(|(key, value)| Tag { key, value: *value });
        let text = |tag: Tag<'_>| tag.to_string();
        let builder = tags.fold(CapabilitySet::builder(), |b, tag| b.tag(&text(tag)));
        let metadata = metadata.map(|(key, value)| (key, value.unwrap_or_default()));
        metadata
            .into_iter()
            .fold(builder, |b, (key, value)| b.metadata(key, value))
            .build()
            .unwrap()
    })
}

fn predicates() -> impl Strategy<Value = Predicate> {
    let key = proptest::sample::select(&["gpu.vram_gb", "a.b", "gone"][..])
        .prop_union(proptest::sample::select(&KEYS[..]));
    let value = proptest::sample::select(&VALUES[..]);
    let number =
        proptest::sample::select(&[0.0, -0.0, 8.0, 40.0, -3.0, f64::INFINITY, f64::NAN][..]);
    let clause = (key, value, (number.clone(), number), 0..11, any::<bool>());
    let clause = clause.prop_map(|(key, value, (low, high), test, is_metadata)| {
        let subject = if is_metadata { Subject::metadata(key) } else { Subject::tag(key) };
        let subject = subject.unwrap();
        match test {
            0 => subject.exists(),
            1 => subject.is(value),
            2 => subject.starts_with(&value[..1]),
            3 => subject.contains(&value[value.len() - 1..]),
            4 => subject.at_least(low),
            5 => subject.at_most(high),
            6 => subject.between(low, high),
            7 => ask(&format!("\"{key}\" > 7.5 or \"{key}\" < -2 or \"{key}\" in -3..40")),
            8 => subject.matches(["^[48]0?$", "[.-]", "n", ""][value.len() % 4]).unwrap(),
            9 => ask(&format!("gpu[vram_gb = {value} and not loaded] or gpu[not vram_gb >= 8]")),
            _ => ask(&format!("\"{key}\" ~ 1.2 or \"{key}\" < v13")),
        }
    });
    clause.prop_recursive(4, 24, 4, |inner| {
        let list = proptest::collection::vec(inner.clone(), 0..4);
        prop_oneof![
            list.clone().prop_map(Predicate::All),
            list.prop_map(Predicate::Any),
            inner.prop_map(|inner| !inner),
        ]
    })
}

proptest! {
    #[test]
    fn planned_answers_are_those_of_the_sets(
        changes in proptest::collection::vec((0u64..12, proptest::option::of(sets())), 1..40),
        predicates in proptest::collection::vec(predicates(), 8),
    ) {
        let mut index = CapabilityIndex::default();
        let mut model = BTreeMap::new();
        for (node, set) in changes {
            match set.map(Arc::new) {
                Some(set) => {
                    prop_assert!(index.put(NodeId(node), set.clone()));
                    model.insert(NodeId(node), set);
                }
                None => prop_assert_eq!(index.remove(NodeId(node)), model.remove(&NodeId(node)).is_some()),
            }
        }
        for predicate in &predicates {
            let expected = model.iter().filter(|(_, set)| predicate.matches(set));
            let expected: Vec<_> = expected.map(|(node, _)| *node).collect();
            let mut found = index.find(predicate);
            found.sort_unstable();
            prop_assert_eq!(found, expected, "{}", predicate);
            for set in model.values() {
                let verdict = predicate.matches(set);
                prop_assert_eq!(ask(&predicate.to_string()).matches(set), verdict, "{}", predicate);
                prop_assert_eq!(predicate.explain(set).0[0].holds, verdict);
            }
        }
        for (node, _) in model {
            index.remove(node);
        }
        prop_assert_eq!(index.count(&ask("true or region or metadata.region")), 0);
    }
}
