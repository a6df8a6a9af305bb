//! Capabilities: the permissions in a token, their text form, and which capability implies which.

use core::fmt;
use core::str::FromStr;

use aspen_api::{Action, NamedRight, Prefix, Scope};
use thiserror::Error;

use crate::limits::{MAX_POLICY_NAME_BYTES, MAX_ROLE_NAME_BYTES};
use crate::rights::{ADMIN, is_role_name};

aspen_api::choice! {
    /// One thing that a token allows. Text: `read:PREFIX`, `write:PREFIX`, `delete:PREFIX`, `full:PREFIX`,
    /// `policy:NAME`, `role:NAME`, `admin`, `delegate`, or that of a [`NamedRight`].
    ///
    /// A prefix names the keys that start with it, but none under a reserved prefix of the cluster:
    /// those need [`Capability::ClusterAdmin`].
    pub enum Capability {
        /// Reads keys.
        Read {
            /// Their start.
            prefix: Prefix,
        } = 1,
        /// Sets keys.
        Write {
            /// Their start.
            prefix: Prefix,
        } = 2,
        /// Deletes keys.
        Delete {
            /// Their start.
            prefix: Prefix,
        } = 3,
        /// Reads, sets and deletes keys.
        Full {
            /// Their start.
            prefix: Prefix,
        } = 4,
        /// Everything but handing on tokens: all keys, logs and daemons, the members, the history.
        ClusterAdmin {} = 6,
        /// Hands on narrower tokens.
        Delegate {} = 7,
        /// What a policy of the secrets system allows there.
        Policy {
            /// Its name.
            name: String [MAX_POLICY_NAME_BYTES],
        } = 12,
        /// A role for named things of a system, such as logs, jobs or repositories.
        Named {
            /// Which role, and for which names.
            right: NamedRight,
        } = 18,
        /// What a role of the cluster allows at the time of a request. See [`crate::rights`].
        Role {
            /// Its name.
            name: String [MAX_ROLE_NAME_BYTES],
        } = 19,
    }
}

impl From<NamedRight> for Capability {
    fn from(right: NamedRight) -> Self {
        Self::Named { right }
    }
}

impl Capability {
    /// The capability that gives a role; `None` for an invalid name.
    pub fn role(name: &str) -> Option<Self> {
        match name {
            ADMIN => Some(Self::ClusterAdmin {}),
            _ => is_role_name(name).then(|| Self::Role { name: name.to_owned() }),
        }
    }

    /// The role that this gives, if any.
    pub fn role_name(&self) -> Option<&str> {
        match self {
            Self::ClusterAdmin {} => Some(ADMIN),
            Self::Role { name } => Some(name),
            _ => None,
        }
    }

    /// The start of the keys that this is about, if it is about keys.
    pub fn prefix(&self) -> Option<&Prefix> {
        match self {
            Self::Full { prefix }
            | Self::Read { prefix }
            | Self::Write { prefix }
            | Self::Delete { prefix } => Some(prefix),
            Self::ClusterAdmin {}
            | Self::Delegate {}
            | Self::Policy { .. }
            | Self::Role { .. }
            | Self::Named { .. } => None,
        }
    }

    /// Whether this is a right in one of some scopes.
    pub fn is_in(&self, scopes: &[Scope]) -> bool {
        matches!(self, Self::Named { right } if scopes.contains(&right.scope))
    }

    /// The start of the keys on which this allows an action.
    pub fn scope(&self, action: Action) -> Option<Prefix> {
        let (prefix, only) = match self {
            Self::ClusterAdmin {} => return Some(Prefix::ALL),
            Self::Delegate {} | Self::Policy { .. } | Self::Named { .. } | Self::Role { .. } => {
                return None;
            }
            Self::Full { prefix } => (prefix, action),
            Self::Read { prefix } => (prefix, Action::Read),
            Self::Write { prefix } => (prefix, Action::Write),
            Self::Delete { prefix } => (prefix, Action::Delete),
        };
        (action == only).then(|| prefix.clone())
    }

    fn allows_prefix(&self, action: Action, prefix: &Prefix) -> bool {
        self.scope(action).is_some_and(|scope| prefix.as_bytes().starts_with(scope.as_bytes()))
    }

    /// Whether a token with this may hand on `other`.
    pub fn contains(&self, other: &Self) -> bool {
        match other {
            Self::Delegate {} => *self == Self::Delegate {},
            Self::ClusterAdmin {} => *self == Self::ClusterAdmin {},
            Self::Read { prefix } => self.allows_prefix(Action::Read, prefix),
            Self::Write { prefix } => self.allows_prefix(Action::Write, prefix),
            Self::Delete { prefix } => self.allows_prefix(Action::Delete, prefix),
            Self::Full { prefix } => [Action::Read, Action::Write, Action::Delete]
                .into_iter()
                .all(|action| self.allows_prefix(action, prefix)),
            // A part of a role cannot be handed on: it would outlast changes, and reach protected keys.
            Self::Policy { .. } | Self::Role { .. } => {
                *self == Self::ClusterAdmin {} || self == other
            }
            Self::Named { right } => match self {
                Self::Named { right: own } => own.includes(right),
                _ => *self == Self::ClusterAdmin {},
            },
        }
    }
}

impl fmt::Display for Capability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Read { prefix } => write!(f, "read:{prefix}"),
            Self::Write { prefix } => write!(f, "write:{prefix}"),
            Self::Delete { prefix } => write!(f, "delete:{prefix}"),
            Self::Full { prefix } => write!(f, "full:{prefix}"),
            Self::Policy { name } => write!(f, "policy:{name}"),
            Self::Role { name } => write!(f, "role:{name}"),
            Self::Named { right } => right.fmt(f),
            Self::ClusterAdmin {} => f.write_str("admin"),
            Self::Delegate {} => f.write_str("delegate"),
        }
    }
}

/// Text is no capability.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "no capability: {:?}; for keys, write read:PREFIX, write:PREFIX, delete:PREFIX or full:PREFIX; for secrets, \
     policy:NAME; for other systems, {}; or role:NAME, admin or delegate",
    .0,
    NamedRight::forms().collect::<Vec<_>>().join(", ")
)]
pub struct CapabilityError(String);

impl FromStr for Capability {
    type Err = CapabilityError;

    fn from_str(text: &str) -> Result<Self, CapabilityError> {
        let error = || CapabilityError(text.to_owned());
        let scoped = text.split_once(':').map(|(kind, prefix)| (kind, prefix.parse::<Prefix>()));
        if let Some(right) = NamedRight::parse(text) {
            return Ok(right.into());
        }
        match (text, scoped) {
            ("admin", _) => Ok(Self::ClusterAdmin {}),
            ("delegate", _) => Ok(Self::Delegate {}),
            (_, Some(("role", Ok(name)))) => name.as_text().and_then(Self::role).ok_or_else(error),
            (_, Some(("policy", Ok(name)))) => match name.as_text() {
                Some(name) if (1..=MAX_POLICY_NAME_BYTES).contains(&name.len()) => {
                    Ok(Self::Policy { name: name.to_owned() })
                }
                _ => Err(error()),
            },
            (_, Some((kind, Ok(prefix)))) => match kind {
                "read" => Ok(Self::Read { prefix }),
                "write" => Ok(Self::Write { prefix }),
                "delete" => Ok(Self::Delete { prefix }),
                "full" => Ok(Self::Full { prefix }),
                _ => Err(error()),
            },
            _ => Err(error()),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn capability(text: &str) -> Capability {
        text.parse().unwrap()
    }

    #[test]
    fn text_and_capability_are_each_others() {
        for text in [
            "read:",
            "write:app/",
            "delete:a",
            "full:a:b",
            "admin",
            "delegate",
            "log-read:",
            "log-write:a/",
            "log-full:a",
            "daemon:b",
            "policy:team-a",
            "job:mail.",
            "worker:",
            "shell",
        ] {
            assert_eq!(capability(text).to_string(), text);
        }
        assert_eq!(capability("log-read:Orders").to_string(), "log-read:orders");
        assert_eq!(capability("read:Orders").to_string(), "read:Orders");
        for text in ["", "read", "admin:", "watch:a", "Read:a", "policy:"] {
            assert!(text.parse::<Capability>().is_err(), "{text}");
        }
    }

    #[test]
    fn capabilities_contain_what_is_narrower() {
        let contains = |outer: &str, inner: &str| capability(outer).contains(&capability(inner));
        assert!(contains("read:app/", "read:app/x"));
        assert!(contains("full:app/", "delete:app/"));
        assert!(contains("full:app/", "full:app/x"));
        assert!(contains("admin", "full:"));
        assert!(contains("admin", "admin"));
        assert!(contains("delegate", "delegate"));
        assert!(!contains("read:app/", "read:app"));
        assert!(!contains("read:app/", "write:app/"));
        assert!(!contains("full:", "admin"));
        assert!(!contains("admin", "delegate"));
        assert!(!contains("read:", "full:"));
        assert!(contains("log-full:a/", "log-read:a/b") && contains("log-full:", "log-write:"));
        assert!(contains("admin", "log-full:") && contains("admin", "daemon:"));
        assert!(contains("daemon:a", "daemon:ab") && !contains("daemon:ab", "daemon:a"));
        assert!(contains("admin", "policy:a") && contains("policy:a", "policy:a"));
        assert!(contains("job:a", "job:ab") && contains("worker:", "worker:a"));
        assert!(contains("admin", "shell") && contains("worker:shell", "worker:shell"));
        for (outer, inner) in [
            ("job:", "shell"),
            ("job:", "job:wasm"),
            ("job:", "worker:a"),
            ("job:ab", "job:a"),
            ("worker:", "worker:shell"),
            ("worker:", "worker:wasm"),
            ("worker:shell", "shell"),
            ("full:", "job:"),
            ("policy:a", "policy:ab"),
            ("full:", "policy:a"),
            ("policy:a", "read:"),
            ("full:", "log-read:"),
            ("full:", "daemon:"),
            ("log-full:", "daemon:"),
            ("log-full:", "read:"),
            ("log-write:", "log-read:"),
            ("log-read:", "log-full:"),
            ("daemon:", "log-read:"),
        ] {
            assert!(!contains(outer, inner), "{outer} {inner}");
        }
    }
}
