//! Finds the nodes that can run a daemon, or explains why no node can.

use net_node::NodeId;
use net_node::caps::Predicate;

use crate::node::{NATIVE, NodeWorld, native};
use crate::protocol::{HOSTS, TAKES};
use crate::record::Spec;

impl NodeWorld {
    /// Nodes that have what runs a program.
    fn takers(&self, program: &str) -> Vec<NodeId> {
        let takes = match program.strip_prefix(NATIVE) {
            Some(kind) => native(kind),
            None => TAKES.to_owned(),
        };
        let mut nodes = self.node.providers(&format!("{HOSTS}.{takes}")).to_vec();
        nodes.retain(|node| self.logs.is_shared_with(*node));
        nodes
    }

    pub(crate) fn matching(&self, requires: &Predicate) -> Vec<NodeId> {
        self.node.find(requires).into_iter().map(|(node, _)| node).collect()
    }

    /// Nodes that can run a daemon now.
    pub(crate) fn eligible(&self, program: &str, requires: &str) -> Vec<NodeId> {
        let mut nodes = self.takers(program);
        if !requires.is_empty() {
            let Ok(requires) = requires.parse() else { return Vec::new() };
            let matching = self.matching(&requires);
            nodes.retain(|node| matching.contains(node));
        }
        nodes
    }

    /// Why no node can run a daemon, if that is so.
    pub(crate) fn why_none_eligible(&self, spec: &Spec) -> Option<String> {
        if !self.eligible(&spec.program, &spec.requires).is_empty() {
            return None;
        }
        let takers = self.takers(&spec.program);
        let requires = spec.requires.parse::<Predicate>().ok().filter(|_| !takers.is_empty());
        let Some(requires) = requires else {
            return Some(match spec.program.strip_prefix(NATIVE) {
                Some(kind) => format!("{} {kind:?}", crate::UNKNOWN_TYPE),
                None => {
                    "no node runs WebAssembly modules. Build one with the feature `wasm`".to_owned()
                }
            });
        };
        let is_met =
            |part: &Predicate| self.matching(part).iter().any(|node| takers.contains(node));
        Some(unmet(&spec.requires, &requires, is_met))
    }
}

/// Says which requirements no node meets.
fn unmet(text: &str, requires: &Predicate, is_met: impl Fn(&Predicate) -> bool) -> String {
    let parts = match requires {
        Predicate::All(parts) => &parts[..],
        _ => &[],
    };
    let unmet: Vec<String> =
        parts.iter().filter(|part| !is_met(part)).map(|part| format!("`{part}`")).collect();
    let which = if unmet.is_empty() { format!("`{text}`") } else { unmet.join(" or ") };
    format!(
        "no node that runs daemons meets the requirement {which}. Change --require, or start a node that has this"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_requirement_that_no_node_meets_is_named() {
        let text = |requires: &str, met: &[&str]| {
            let is_met = |part: &Predicate| met.contains(&part.to_string().as_str());
            unmet(requires, &requires.parse().unwrap(), is_met)
        };
        assert!(text("region:mars", &[]).contains("requirement `region:mars`."));
        let both = "region:eu and zone:b";
        assert!(text(both, &["region = eu"]).contains("requirement `zone = b`."));
        assert!(
            text(both, &["region = eu", "zone = b"])
                .contains("requirement `region:eu and zone:b`.")
        );
    }
}
