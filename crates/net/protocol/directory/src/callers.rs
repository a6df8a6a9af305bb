//! The access list of a service: the nodes and groups that may call it.
//!
//! Invariant: a group is named together with its authority, so only that authority decides who is a member.

use core::fmt;
use core::str::FromStr;
use std::collections::BTreeSet;

use net_types::{ChannelHash, EntityId, NodeId};
use net_wire::{DecodeError, Reader, within};

use crate::limits::MAX_CALLERS;

/// Nodes for which an authority signed that they are members: `AUTHORITY/NAME` as text, or `AUTHORITY/#HASH`
/// where only the hash of the name is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Group {
    /// Whose signature makes members.
    pub authority: EntityId,
    /// Hash of the group's name.
    pub name: ChannelHash,
}

impl Group {
    /// A group by its name, which may be any text.
    pub fn new(authority: EntityId, name: &str) -> Self {
        Self { authority, name: net_crypto::channel_hash(&format!("group:{name}")) }
    }
}

/// A text is no group.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is no group; the form is AUTHORITY/NAME, with the 64 digits of the authority's identity"
)]
pub struct BadGroup(String);

impl FromStr for Group {
    type Err = BadGroup;

    fn from_str(text: &str) -> Result<Self, BadGroup> {
        let read = |(authority, name): (&str, &str)| {
            let authority = authority.parse().ok()?;
            match name.strip_prefix('#') {
                Some(hash) => {
                    let name = ChannelHash(u64::from_str_radix(hash, 16).ok()?);
                    Some(Self { authority, name })
                }
                None => (!name.is_empty()).then(|| Self::new(authority, name)),
            }
        };
        text.split_once('/').and_then(read).ok_or_else(|| BadGroup(text.to_owned()))
    }
}

/// Who may call: every node of the mesh ([`Callers::ALL`]), or the nodes and the members of groups that are
/// named. A list without names admits none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Callers(Option<(BTreeSet<NodeId>, BTreeSet<Group>)>);

impl Callers {
    /// Every node of the mesh; no other value admits all.
    pub const ALL: Self = Self(None);

    /// These nodes and the members of these groups alone.
    pub fn only(
        nodes: impl IntoIterator<Item = NodeId>,
        groups: impl IntoIterator<Item = Group>,
    ) -> Self {
        Self(Some((nodes.into_iter().collect(), groups.into_iter().collect())))
    }

    /// Whether every node of the mesh may call.
    pub fn is_all(&self) -> bool {
        self.0.is_none()
    }

    /// The nodes and the groups that alone may call; `None` if every node of the mesh may.
    pub fn named(&self) -> Option<(&BTreeSet<NodeId>, &BTreeSet<Group>)> {
        self.0.as_ref().map(|(nodes, groups)| (nodes, groups))
    }

    /// Whether a node may call. `is_member` is asked only if that depends on its groups, and until it says yes.
    pub fn admit(&self, node: NodeId, is_member: impl FnMut(&Group) -> bool) -> bool {
        self.named()
            .is_none_or(|(nodes, groups)| nodes.contains(&node) || groups.iter().any(is_member))
    }

    /// `nodes u8, node u64.., groups u8, (authority 32, name u64)..`, which has no way to say "all": a service
    /// that every node may call is not among the restricted ones.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) -> Result<(), DecodeError> {
        let (nodes, groups) = self.named().ok_or(DecodeError::BadValue("callers"))?;
        within("callers", nodes.len(), MAX_CALLERS)?;
        within("groups of callers", groups.len(), MAX_CALLERS)?;
        out.push(nodes.len() as u8);
        nodes.iter().for_each(|node| out.extend_from_slice(&node.0.to_le_bytes()));
        out.push(groups.len() as u8);
        for group in groups {
            out.extend_from_slice(group.authority.as_bytes());
            out.extend_from_slice(&group.name.0.to_le_bytes());
        }
        Ok(())
    }

    pub(crate) fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut nodes = BTreeSet::new();
        let mut groups = BTreeSet::new();
        let count = r.u8()?;
        for _ in 0..r.bounded("callers", count.into(), MAX_CALLERS)? {
            nodes.insert(NodeId(r.u64()?));
        }
        let count = r.u8()?;
        for _ in 0..r.bounded("groups of callers", count.into(), MAX_CALLERS)? {
            let authority = EntityId(r.array()?);
            let name = ChannelHash(r.u64()?);
            groups.insert(Group { authority, name });
        }
        Ok(Self(Some((nodes, groups))))
    }
}

impl fmt::Display for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/#{:016x}", self.authority, self.name.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_written_as_it_is_read() {
        let authority = EntityId([7; 32]);
        let group = Group::new(authority, "ops/night");
        assert_eq!(format!("{authority}/ops/night").parse(), Ok(group));
        assert_eq!(group.to_string().parse(), Ok(group));
        for text in ["", "ops", "07/ops", &format!("{authority}/"), &format!("{authority}/#x")] {
            assert_eq!(text.parse::<Group>(), Err(BadGroup(text.to_owned())));
        }
        let other = Group::new(EntityId([8; 32]), "ops/night");
        assert_ne!(group, other);
    }

    #[test]
    fn those_alone_may_call_that_are_named_and_none_if_a_list_is_empty() {
        let group = Group::new(EntityId([7; 32]), "ops");
        assert!(Callers::ALL.admit(NodeId(1), |_| false));
        assert!(Callers::ALL.is_all() && Callers::ALL.named().is_none());
        let none = Callers::only([], []);
        assert!(!none.admit(NodeId(1), |_| true) && !none.is_all());
        assert_ne!(none, Callers::ALL);
        let nodes = Callers::only([NodeId(1)], []);
        assert_eq!([1, 2].map(|id| nodes.admit(NodeId(id), |_| true)), [true, false]);
        let groups = Callers::only([], [group]);
        assert!(groups.admit(NodeId(2), |of| *of == group) && !groups.admit(NodeId(2), |_| false));
    }
}
