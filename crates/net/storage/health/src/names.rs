//! Chooses the display name of each node.

use std::collections::BTreeMap;

use net_types::NodeId;

/// Digits of a node id that tell the nodes of one machine apart, unless two nodes share them.
const ID_DIGITS: usize = 4;

/// The names of nodes. No two are equal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names(pub BTreeMap<NodeId, String>);

impl Names {
    /// Names each node by its machine. Nodes that share a machine get the start of their id too: `db-1/3d40`.
    pub fn of_machines(machines: &BTreeMap<NodeId, String>) -> Self {
        let mut by_machine = BTreeMap::<&str, Vec<NodeId>>::new();
        for (node, machine) in machines {
            by_machine.entry(machine).or_default().push(*node);
        }
        let mut names = BTreeMap::new();
        for (machine, nodes) in by_machine {
            let ids: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
            // The ids are in order, so only neighbours can begin alike.
            let differ =
                |digits: &usize| ids.windows(2).all(|it| it[0][..*digits] != it[1][..*digits]);
            let digits = (ID_DIGITS..16).find(differ).unwrap_or(16);
            for (node, id) in nodes.iter().zip(&ids) {
                let name = match nodes.len() {
                    1 => machine.to_owned(),
                    _ => format!("{machine}/{}", &id[..digits]),
                };
                names.insert(*node, name);
            }
        }
        Self(names)
    }

    /// The name of a node, or else its id.
    pub fn of(&self, node: NodeId) -> String {
        self.0.get(&node).cloned().unwrap_or_else(|| node.to_string())
    }

    /// The node with a name.
    pub fn find(&self, name: &str) -> Option<NodeId> {
        self.0.iter().find(|(_, known)| *known == name).map(|(node, _)| *node)
    }

    /// A message with names in place of the ids of nodes. Longer numbers, such as hashes, stay.
    pub fn apply(&self, text: &str) -> String {
        let mut out = String::new();
        let mut rest = text;
        while let Some(start) = rest.find(|c: char| c.is_ascii_alphanumeric()) {
            let (before, word) = rest.split_at(start);
            let end = word.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(word.len());
            let (word, after) = word.split_at(end);
            out.push_str(before);
            let id = u64::from_str_radix(word, 16).ok().filter(|_| word.len() == 16);
            match id.and_then(|id| self.0.get(&NodeId(id))) {
                Some(name) => {
                    let kept = [" the node ", " node "]
                        .into_iter()
                        .find_map(|word| Some(format!(" {out}").strip_suffix(word)?.len()));
                    out.truncate(kept.unwrap_or(out.len()));
                    out.push_str(name);
                }
                None => out.push_str(word),
            }
            rest = after;
        }
        out + rest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> Names {
        let nodes = [(1, "db-1"), (0x3_d400 << 44, "db-2"), (0x3_d401 << 44, "db-2")];
        Names::of_machines(&nodes.map(|(id, name)| (NodeId(id), name.to_owned())).into())
    }

    #[test]
    fn nodes_of_one_machine_have_different_names() {
        let all: Vec<String> = names().0.into_values().collect();
        assert_eq!(all, ["db-1", "db-2/3d400", "db-2/3d401"]);
        assert_eq!((names().find("db-1"), names().find("db-2")), (Some(NodeId(1)), None));
    }

    #[test]
    fn only_whole_ids_of_known_nodes_become_names() {
        for (text, expected) in [
            ("the node 0000000000000001 is gone", "db-1 is gone"),
            ("ask node 0000000000000001, né", "ask db-1, né"),
            ("--node 0000000000000001", "--node db-1"),
            ("node 0000000000000002", "node 0000000000000002"),
            ("blob 0000000000000001ff", "blob 0000000000000001ff"),
        ] {
            assert_eq!(names().apply(text), expected);
        }
    }
}
