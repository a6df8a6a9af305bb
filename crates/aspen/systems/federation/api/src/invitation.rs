//! The invitation with which a cluster starts to follow another: `aspen-share-`, then a record and its checksum
//! in base32.

use core::fmt;
use core::str::FromStr;

use aspen_api::codec::Wire;
use aspen_api::{ApiError, SecretText, invalid, numbers, record};
use bytes::Bytes;
use data_encoding::BASE32_DNSSEC;
use net_types::limits::MAX_TICKET_PEERS;
use net_types::{EntityId, PeerAddr};

use crate::limits::{MAX_INVITATION_BYTES, MAX_ITEM_BYTES, MAX_ITEMS, MAX_NAME_BYTES};

const START: &str = "aspen-share-";
const CHECKSUM_BYTES: usize = 4;

numbers! {
    /// The kinds of things in a share.
    pub enum ItemKind {
        /// The keys with a prefix.
        Keys = 1 as "keys",
        /// The branches, tags and LFS objects of a repository, or of all with a prefix that ends with `/`.
        Repo = 2 as "repo",
        /// A document, or all with a prefix that ends with `/`.
        Document = 3 as "doc",
        /// Calls of a plugin.
        Plugin = 4 as "plugin",
        /// The source's members, as relays to the follower. It has no name.
        Relay = 5 as "relay",
    }
}

record! {
    /// One thing in a share.
    pub struct Item {
        /// Its kind.
        pub kind: ItemKind,
        /// Its name or prefix.
        pub name: String [MAX_ITEM_BYTES],
    }

    /// The way to a cluster, for limited sessions.
    pub struct Contact {
        /// The guest key of its mesh. It gives no rights, and does not reveal the mesh secret.
        pub guest_key: Bytes [32],
        /// Its members.
        pub members: Vec<PeerAddr> [MAX_TICKET_PEERS],
    }

    /// A cluster that relays to a source.
    pub struct Relay {
        /// Its key.
        pub key: EntityId,
        /// The source's signature of that key. Only its holders are relayed.
        pub pass: Bytes [64],
    }

    /// An offer to follow a cluster.
    pub struct Invitation {
        /// The source's own name.
        pub name: String [MAX_NAME_BYTES],
        /// The key that signs all answers of the source.
        pub key: EntityId,
        /// The way to the source, or to its relay.
        pub contact: Contact,
        /// The relay, if the source cannot be reached directly.
        pub relay: Option<Relay>,
        /// The source's name for the follower.
        pub share: String [MAX_NAME_BYTES],
        /// Binds the share to the first cluster that shows it.
        pub secret: SecretText,
        /// Everything that the follower accepts from the source.
        pub items: Vec<Item> [MAX_ITEMS],
    }
}

impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            ItemKind::Relay => f.write_str(self.kind.name()),
            _ => write!(f, "{} {}", self.kind.name(), self.name.escape_debug()),
        }
    }
}

impl Item {
    /// Whether it stands for all repositories or documents that begin with its name.
    pub fn is_prefix(&self) -> bool {
        matches!(self.kind, ItemKind::Repo | ItemKind::Document) && self.name.ends_with('/')
    }

    /// Whether it shares the repository or the document with a name.
    pub fn covers(&self, kind: ItemKind, name: &str) -> bool {
        self.kind == kind && (self.name == name || self.is_prefix() && name.starts_with(&self.name))
    }

    /// Several items in one line.
    pub fn list(items: &[Self]) -> String {
        items.iter().map(Self::to_string).collect::<Vec<_>>().join(", ")
    }
}

/// `INVALID_REQUEST` unless a cluster can have this name. `local` is the origin of a cluster's own keys.
pub fn check_name(name: &str) -> Result<(), ApiError> {
    let is_valid = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit() || "-_.".contains(it);
    if name.is_empty() || name == "local" || !name.chars().all(is_valid) {
        let rule = "use lower-case letters, digits, -, _ and ., and not the word local";
        return Err(invalid(format!("invalid cluster name {name:?}: {rule}")));
    }
    Ok(())
}

impl Invitation {
    /// The text for the other cluster's operator.
    pub fn to_text(&self) -> SecretText {
        let record = self.to_bytes();
        let all = [&record[..], &blake3::hash(&record).as_bytes()[..CHECKSUM_BYTES]].concat();
        SecretText::new(format!("{START}{}", BASE32_DNSSEC.encode(&all)))
    }
}

impl FromStr for Invitation {
    type Err = ApiError;

    fn from_str(text: &str) -> Result<Self, ApiError> {
        let text = text.trim().strip_prefix(START).filter(|it| it.len() <= MAX_INVITATION_BYTES);
        let text = text.ok_or_else(|| {
            invalid(format!(
                "an invitation starts with {START}. Get it from: aspen federation share"
            ))
        })?;
        let damaged = || invalid("the invitation is damaged; copy it again, whole");
        let all = BASE32_DNSSEC.decode(text.as_bytes()).map_err(|_| damaged())?;
        let (record, sum) = all.split_last_chunk::<CHECKSUM_BYTES>().ok_or_else(damaged)?;
        if !blake3::hash(record).as_bytes().starts_with(sum) {
            return Err(damaged());
        }
        let invitation = Self::from_bytes(Bytes::copy_from_slice(record))?;
        check_name(&invitation.name).map(|()| invitation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invitation_has_a_fixed_layout_and_any_damage_is_found() {
        let invitation = Invitation {
            name: "a".into(),
            key: EntityId([7; 32]),
            contact: Contact { guest_key: "g".into(), members: vec![] },
            relay: None,
            share: "b".into(),
            secret: SecretText::new("s".into()),
            items: vec![Item { kind: ItemKind::Keys, name: "k".into() }],
        };
        let pinned = [&b"\x01a"[..], &[7; 32], b"\x01g\0\0\x01b\x01s\x01\x01\x01k"].concat();
        assert_eq!(invitation.to_bytes(), pinned);
        let text = invitation.to_text().expose().to_owned();
        assert_eq!(text.parse(), Ok(invitation));
        for at in 0..text.len() {
            let other = if &text[at..=at] == "0" { "1" } else { "0" };
            assert!([&text[..at], other, &text[at + 1..]].concat().parse::<Invitation>().is_err());
            assert!(text[..at].parse::<Invitation>().is_err());
        }
    }
}
