//! The permissions that a request requires, and the reserved key prefixes that key-value requests cannot
//! access.

use core::fmt;

use crate::{Key, KeyRange, Role, Scope};

/// The start of the private keys of plugins, and of the names of their counters, locks and queues.
const OF_PLUGINS: &str = "__plugin:";

/// Prefixes that belong to services: a generic request that reaches one needs cluster-admin
/// authority, since a plain write could otherwise install a plugin or forge a lock. New services use `_sys:`:
/// a further prefix would close leases to the tokens that own them, which had rights over it before.
pub const RESERVED_PREFIXES: [&str; 17] = [
    "plugins/",
    "_system:",
    "_sys:",
    OF_PLUGINS,
    "__coord:",
    "__service:",
    "__secrets:",
    "__hooks:",
    "__pubsub/",
    "__aspen_origin:",
    "forge:",
    "dns:",
    "automerge:",
    "snix:",
    "_ci:",
    "_cache:",
    "_deploy:",
];

/// Whether a key starts with one of the [`RESERVED_PREFIXES`], and so is a row of a system.
pub fn is_reserved_key(key: &[u8]) -> bool {
    // The store asks for each write, and the first byte rules out most prefixes.
    let mut prefixes = RESERVED_PREFIXES.iter().map(|prefix| prefix.as_bytes());
    prefixes.any(|prefix| key.first() == prefix.first() && key.starts_with(prefix))
}

/// What a caller must be allowed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Needs<'a> {
    /// Nothing.
    Open,
    /// Any valid token, for requests that check no further right. A node that belongs to no cluster, and so
    /// knows no issuer, asks for none.
    AnyToken,
    /// All of these rights.
    Rights(Vec<Right<'a>>),
    /// To administer the cluster; the text completes "allowed to ..".
    Admin(&'static str),
    /// The same for a request that hands out or ends rights in a scope. See [`Scope::obeys_any_token`].
    AdminOf(Scope, &'static str),
}

impl<'a> Needs<'a> {
    /// One right.
    pub fn right(action: Action, over: Over<'a>) -> Self {
        Self::Rights(vec![Right { action, over }])
    }

    /// A role for one named thing.
    pub fn role(role: Role, scope: Scope, name: &'a str) -> Self {
        Self::Rights(vec![Right::role(role, scope, name)])
    }

    /// Whether a shown token must allow this even on a node that checks no tokens.
    pub fn obeys_any_token(&self) -> bool {
        let obeys = |right: &Right<'_>| match right.over {
            Over::Named(scope, _) | Over::AnyName(scope) => scope.obeys_any_token(),
            Over::AnyScope => true,
            Over::Key(_) | Over::Range(_) | Over::LeaseKeys | Over::Blobs | Over::Name(_) => false,
        };
        match self {
            Self::Rights(rights) => rights.iter().any(obeys),
            Self::AdminOf(scope, _) => scope.obeys_any_token(),
            Self::Open | Self::AnyToken | Self::Admin(_) => false,
        }
    }
}

/// A right to do something with keys or named things.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Right<'a> {
    /// The action on the keys.
    pub action: Action,
    /// With which keys.
    pub over: Over<'a>,
}

impl<'a> Right<'a> {
    /// A role for one named thing.
    pub fn role(role: Role, scope: Scope, name: &'a str) -> Self {
        let action = match role {
            Role::Read => Action::Read,
            Role::Write => Action::Write,
            Role::Admin => Action::Delete,
        };
        Self { action, over: Over::Named(scope, name) }
    }
}

/// An action on a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Its value is read or compared.
    Read,
    /// It is set.
    Write,
    /// It is deleted.
    Delete,
}

impl Action {
    /// The role that this needs for a named thing.
    pub fn role(self) -> Role {
        match self {
            Self::Read => Role::Read,
            Self::Write => Role::Write,
            Self::Delete => Role::Admin,
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Delete => "delete",
        })
    }
}

/// The keys of a right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Over<'a> {
    /// One key.
    Key(&'a Key),
    /// All keys of a range.
    Range(&'a KeyRange),
    /// The keys that live with the leases that the request names. Which these are is known where it is
    /// carried out, so its service gets the keys that the caller may touch
    /// ([`Caller::reach`](crate::service::Caller::reach)).
    LeaseKeys,
    /// Blobs: at least one key, daemon or job, whichever, since all of them need blobs.
    Blobs,
    /// A name within a service that keeps its state under reserved keys: the rights over the key of
    /// that name decide.
    Name(&'a Key),
    /// A named thing of a system, such as a log or a repository. See [`Right::role`].
    Named(Scope, &'a str),
    /// At least one name of a scope. The service then asks [`Caller::may`](crate::service::Caller::may) for
    /// each name that it finds.
    AnyName(Scope),
    /// Like [`Over::AnyName`] in any scope, for requests that serve all systems.
    AnyScope,
}

impl Over<'_> {
    /// The reserved prefix that a generic request reaches, if it reaches one. The keys of a lease are
    /// known to the store alone.
    pub fn reserved_prefix(&self) -> Option<&'static str> {
        let overlaps = |reserved: &&str| match self {
            Over::Key(key) => key.as_bytes().starts_with(reserved.as_bytes()),
            Over::Range(range) => range.reaches(reserved.as_bytes()),
            Over::Name(name) => {
                *reserved == OF_PLUGINS && name.as_bytes().starts_with(reserved.as_bytes())
            }
            Over::LeaseKeys | Over::Blobs | Over::Named(..) | Over::AnyName(_) | Over::AnyScope => {
                false
            }
        };
        RESERVED_PREFIXES.into_iter().find(overlaps)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Prefix;

    #[test]
    fn keys_are_reserved_by_prefix_only() {
        let reserved = |text: &str| Over::Key(&text.parse().unwrap()).reserved_prefix();
        assert_eq!(reserved("dns:a"), Some("dns:"));
        assert_eq!(reserved("dns"), None);
        assert_eq!(reserved("my/plugins/"), None);
        let name: Key = "dns:a".parse().unwrap();
        assert_eq!(Over::Name(&name).reserved_prefix(), None, "a service has names of its own");
        let private = "__plugin:a:queue".parse().unwrap();
        assert_eq!(Over::Name(&private).reserved_prefix(), Some(OF_PLUGINS));
    }

    #[test]
    fn ranges_are_reserved_by_overlap_in_both_directions() {
        let reserved = |text: &str| {
            let range = KeyRange::from(text.parse::<Prefix>().unwrap());
            Over::Range(&range).reserved_prefix()
        };
        assert_eq!(reserved(""), Some("plugins/"));
        assert_eq!(reserved("_"), Some("_system:"));
        assert_eq!(reserved("__coord:lock:"), Some("__coord:"));
        assert_eq!(reserved("app/"), None);
    }
}
