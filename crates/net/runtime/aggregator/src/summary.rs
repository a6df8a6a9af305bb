//! Sums up the offers of a subnet's nodes.
//!
//! Invariants:
//! - Keys use the same characters as metadata keys.
//! - If there are too many values, the largest are kept.

use std::collections::BTreeMap;

use net_node::caps::{Builder, CapabilitySet, Hardware, SERVICE, TOOL};
use net_node::{Known, State};
use serde::{Deserialize, Serialize};

use crate::limits::MAX_SUMMARY_VALUES;

/// Before the group's name in the keys of metadata: `summary.europe.nodes`.
pub const PREFIX: &str = "summary.";

/// Sums by name, such as `nodes`, `cores` or `gpu.H200`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// When it was made, in Unix milliseconds.
    pub at: u64,
    /// The sums.
    pub values: BTreeMap<String, u64>,
}

/// What a device or a service calls itself, as a part of a key.
fn word(text: &str) -> String {
    let is_fit = |c: char| c.is_ascii_alphanumeric() || "-_/+".contains(c);
    text.chars().map(|c| if is_fit(c) { c } else { '-' }).collect()
}

impl Summary {
    /// Sums up what these nodes offer.
    pub fn of<'a>(at: u64, offers: impl IntoIterator<Item = &'a Known>) -> Self {
        let mut totals = BTreeMap::new();
        let mut parts = BTreeMap::new();
        let add = |values: &mut BTreeMap<String, u64>, key: &str, count: u64| {
            *values.entry(key.to_owned()).or_default() += count;
        };
        for Known { offer, .. } in offers {
            let set: &CapabilitySet = &offer.capabilities;
            // The hardware of a program is that of its machine, whose node is counted.
            let is_program = set.values("role").any(|role| role == "program");
            let none = Hardware::default();
            let hardware = if is_program { &none } else { set.hardware() };
            add(&mut totals, "nodes", 1);
            if offer.state != State::Available {
                add(&mut totals, &format!("nodes.{}", offer.state.name()), 1);
            }
            add(&mut totals, "cores", hardware.cpu_cores.unwrap_or_default());
            add(&mut totals, "memory_gb", hardware.memory_gb.unwrap_or_default());
            for gpu in &hardware.gpus {
                let name = if gpu.model.is_empty() { &gpu.vendor } else { &gpu.model };
                add(&mut totals, "gpus", gpu.count.unwrap_or(1));
                add(&mut parts, &format!("gpu.{}", word(name)), gpu.count.unwrap_or(1));
            }
            for model in set.models() {
                add(&mut parts, &format!("model.{}", word(&model.id)), 1);
            }
            for (kind, tag) in [("service", SERVICE), ("tool", TOOL)] {
                set.values(tag)
                    .for_each(|name| add(&mut parts, &format!("{kind}.{}", word(name)), 1));
            }
        }
        let mut parts: Vec<(String, u64)> = parts.into_iter().collect();
        parts.sort_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
        let remaining = MAX_SUMMARY_VALUES.saturating_sub(totals.len());
        Self { at, values: totals.into_iter().chain(parts.into_iter().take(remaining)).collect() }
    }

    /// Adds it to what a node says of itself.
    pub(crate) fn write(&self, group: &str, mut set: Builder) -> Builder {
        set = set.metadata(&format!("{PREFIX}{group}.at"), &self.at.to_string());
        for (key, value) in &self.values {
            set = set.metadata(&format!("{PREFIX}{group}.{key}"), &value.to_string());
        }
        set
    }

    /// What a node says of a group. Any node can say something: see that it is an aggregator that you know.
    pub fn read(group: &str, set: &CapabilitySet) -> Option<Self> {
        let prefix = format!("{PREFIX}{group}.");
        let mut summary = Self::default();
        for (key, value) in set.metadata() {
            let Some(key) = key.strip_prefix(&prefix) else { continue };
            let Ok(value) = value.parse() else { continue };
            match key {
                "at" => summary.at = value,
                key => _ = summary.values.insert(key.to_owned(), value),
            }
        }
        (summary.at != 0).then_some(summary)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use net_node::caps::{Gpu, Hardware};
    use net_node::{EntityId, Offer};

    use super::*;

    fn node(services: usize) -> Known {
        let vendor = "nvidia".to_owned();
        let model = "NVIDIA H200".to_owned();
        let gpu = Gpu { vendor, model, count: Some(8), ..Gpu::default() };
        let hardware = Hardware { cpu_cores: Some(16), gpus: vec![gpu], ..Hardware::default() };
        let set = CapabilitySet::builder().hardware(&hardware);
        let set = (0..services).fold(set, |set, i| set.serves(&format!("service-{i}")));
        let capabilities = Arc::new(set.build().unwrap());
        Known { entity: EntityId([1; 32]), offer: Offer { capabilities, ..Offer::default() } }
    }

    #[test]
    fn nodes_are_summed_up_and_read_the_same_from_an_offer() {
        let summary = Summary::of(9, &[node(1), node(2)]);
        let value = |key: &str| summary.values.get(key).copied();
        assert_eq!((value("nodes"), value("cores"), value("gpus")), (Some(2), Some(32), Some(16)));
        assert_eq!((value("gpu.NVIDIA-H200"), value("service.service-0")), (Some(16), Some(2)));
        let set = summary.write("europe", CapabilitySet::builder()).build().unwrap();
        assert_eq!(Summary::read("europe", &set), Some(summary));
        assert_eq!(Summary::read("euro", &set), None);
    }

    #[test]
    fn of_too_many_services_the_most_common_are_kept() {
        let summary = Summary::of(9, &[node(200), node(3)]);
        assert_eq!(summary.values.len(), MAX_SUMMARY_VALUES);
        assert!((0..3).all(|i| summary.values.contains_key(&format!("service.service-{i}"))));
    }
}
