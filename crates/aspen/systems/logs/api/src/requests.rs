//! The requests about the logs and daemons of a cluster.

use aspen_api::service::Caller;
use aspen_api::{Kind, Needs, Prefix, Right, Role, Scope, choice, family, record, request};

use crate::limits::MAX_WANTS;

/// Start of the names of logs with the histories of daemons.
pub const HISTORIES: &str = "daemon/";
/// Start of the names of the mesh's own logs.
pub const OWN: &str = "sys/";

choice! {
    /// What a client wants to do.
    pub enum Intent {
        /// Read the logs whose names start so.
        Read {
            /// The start.
            prefix: Prefix,
        } = 1,
        /// Create logs and append to them.
        Write {
            /// The start of their names.
            prefix: Prefix,
        } = 2,
        /// Drop events of logs, or whole logs.
        Remove {
            /// The start of their names.
            prefix: Prefix,
        } = 3,
        /// Create, change and look at daemons.
        Daemons {
            /// The start of their names.
            prefix: Prefix,
        } = 4,
        /// Everything, such as moving all daemons away from a member. The token must be one of an
        /// administrator.
        Operate {} = 5,
        /// Take part in the consumer groups of logs, and change them. It counts only together with `Read`.
        Consume {
            /// The start of the logs' names.
            prefix: Prefix,
        } = 6,
        /// All that the token allows, except `Operate`.
        Allowed {} = 7,
        /// The part of a list that the token allows. It is refused if there can be no such part.
        List {
            /// The start of the names.
            prefix: Prefix,
            /// Whether daemons are listed, and not logs.
            of_daemons: bool,
        } = 8,
        /// Look at daemons.
        ReadDaemons {
            /// The start of their names.
            prefix: Prefix,
        } = 9,
    }
}

record! {
    /// The answer to [`OpenLogs`].
    pub struct Opened {
        /// For how long the member does it, in milliseconds.
        pub ttl_ms: u64,
    }

    /// The answer to [`GetAdminKey`].
    pub struct AdminKey {
        /// Its 32 bytes.
        pub key: Vec<u8> [32],
    }
}

request! {
    /// Asks a member to let the caller's node use logs and daemons.
    pub struct OpenLogs {
        /// What for.
        pub wants: Vec<Intent> [MAX_WANTS],
    }
    number: family::LOG, 0;
    reply: Opened;
    kind: |_| Kind::Node;
    needs: |open| needs(&open.wants);

    /// Asks for the key that the signatures of operators cover. It derives from a secret that guests lack.
    pub struct GetAdminKey {}
    number: family::LOG, 1;
    reply: AdminKey;
    kind: |_| Kind::Local;
    needs: |_| Needs::Admin("operate logs and daemons");
}

fn needs(wants: &[Intent]) -> Needs<'_> {
    if wants.contains(&Intent::Operate {}) {
        return Needs::Admin("operate logs and daemons");
    }
    Needs::Rights(
        wants
            .iter()
            .filter_map(right)
            .map(|(role, scope, name)| Right::role(role, scope, name))
            .collect(),
    )
}

/// The right that a request needs beside a valid token.
fn right(want: &Intent) -> Option<(Role, Scope, &str)> {
    let (role, scope, prefix) = match want {
        Intent::Read { prefix } => (Role::Read, Scope::Logs, prefix),
        Intent::Write { prefix } => (Role::Write, Scope::Logs, prefix),
        Intent::Remove { prefix } => (Role::Admin, Scope::Logs, prefix),
        Intent::Daemons { prefix } => (Role::Write, Scope::Daemons, prefix),
        Intent::ReadDaemons { prefix } => (Role::Read, Scope::Daemons, prefix),
        Intent::Consume { prefix } => (Role::Write, Scope::Consume, prefix),
        Intent::Operate {} | Intent::Allowed {} | Intent::List { .. } => return None,
    };
    // A prefix that is no text needs the right over all names.
    Some((role, scope, prefix.as_text().unwrap_or_default()))
}

impl Intent {
    /// What this stands for with the rights of a caller.
    pub fn resolve(self, caller: &Caller) -> Vec<Self> {
        match self {
            Self::Allowed {} => Self::allowed_for(caller),
            Self::List { prefix: under, of_daemons } => {
                let is_listed = |want: &Self| match (want, of_daemons) {
                    (Self::Read { prefix }, false) | (Self::ReadDaemons { prefix }, true) => {
                        prefix.as_bytes().starts_with(under.as_bytes())
                    }
                    _ => false,
                };
                Self::allowed_for(caller).into_iter().filter(is_listed).collect()
            }
            other => vec![other],
        }
    }

    fn allowed_for(caller: &Caller) -> Vec<Self> {
        let each = |prefix: Prefix| {
            [
                Self::Read { prefix: prefix.clone() },
                Self::Write { prefix: prefix.clone() },
                Self::Remove { prefix: prefix.clone() },
                Self::Consume { prefix: prefix.clone() },
                Self::ReadDaemons { prefix: prefix.clone() },
                Self::Daemons { prefix },
            ]
        };
        let Some(rights) = &caller.rights else { return each(Prefix::ALL).into() };
        let mut wants = Vec::new();
        for own in rights.iter() {
            let is_allowed = |want: &Self| {
                right(want).is_some_and(|(role, scope, name)| own.allows(role, scope, name))
            };
            wants.extend(
                own.prefix
                    .parse()
                    .into_iter()
                    .flat_map(each)
                    .map(Self::in_lower_case)
                    .filter(is_allowed),
            );
        }
        wants
    }

    /// The same with the names as logs and daemons have them: their letters may be typed in either case.
    pub fn in_lower_case(self) -> Self {
        let lower =
            |prefix: Prefix| Prefix::new(prefix.as_bytes().to_ascii_lowercase()).unwrap_or(prefix);
        match self {
            Self::Read { prefix } => Self::Read { prefix: lower(prefix) },
            Self::Write { prefix } => Self::Write { prefix: lower(prefix) },
            Self::Remove { prefix } => Self::Remove { prefix: lower(prefix) },
            Self::Daemons { prefix } => Self::Daemons { prefix: lower(prefix) },
            Self::ReadDaemons { prefix } => Self::ReadDaemons { prefix: lower(prefix) },
            Self::Consume { prefix } => Self::Consume { prefix: lower(prefix) },
            Self::List { prefix, of_daemons } => Self::List { prefix: lower(prefix), of_daemons },
            Self::Operate {} | Self::Allowed {} => self,
        }
    }
}

/// Whether a log belongs to the mesh or to a daemon. Rights over logs do not cover it.
pub fn is_internal(log: &str) -> bool {
    log.starts_with(OWN) || log.starts_with(HISTORIES)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use aspen_api::Request;
    use aspen_api::codec::Wire;

    use super::*;

    #[test]
    fn the_request_is_pinned() {
        let wants = vec![Intent::Read { prefix: "a".parse().unwrap() }, Intent::Operate {}];
        assert_eq!(OpenLogs { wants }.to_bytes(), &[2, 1, 1, b'a', 5][..]);
        assert_eq!(OpenLogs::NUMBER.to_string(), "530.0");
        assert_eq!(Opened { ttl_ms: 5 }.to_bytes(), &[5][..]);
    }
}
