//! The rights that can change while a token lives: the roles of a name, what each role allows, and the prefixes
//! of keys that are closed to roles.
//!
//! They are rows of the store. A node [resolves](Verified::resolve) a token against its own copy of them.
//!
//! Invariants:
//! - Each transaction that changes these rights also writes [`change_key`].
//! - A role reaches a protected key only with a capability that names the protected prefix, or a longer one.

use aspen_api::cluster::Done;
use aspen_api::codec::Wire;
use aspen_api::kv::Consistency;
use aspen_api::limits::MAX_TOKEN_CAPABILITIES;
use aspen_api::{ApiError, ErrorCode, Key, Kind, Needs, Prefix, family, invalid, record, request};
use bytes::Bytes;
use net_types::EntityId;

use crate::limits::{
    MAX_HOLDER_NAME_BYTES, MAX_PREDECESSORS, MAX_PROTECTED_PREFIXES, MAX_ROLE_NAME_BYTES,
};
use crate::{AppUser, Capability, Grant, TokenId, UserGrants, Verified, revocation_key};

/// The role that allows everything.
pub const ADMIN: &str = "admin";

/// The roles of every cluster. They cannot be changed, so that a new version can add its systems to them.
const BUILT_IN: [(&str, &str); 3] = [
    (ADMIN, "admin"),
    (
        "developer",
        "full: log-full: daemon: job: repo-write: doc-admin: nix-read: volume-write: dns-read: pipelines \
         bucket-admin: publish: subscribe: consume: serve: call: policy:aspen-developer",
    ),
    (
        "viewer",
        "read: log-read: daemon-read: job-read: repo-read: doc-read: nix-read: volume-read: dns-read: \
         bucket-read: subscribe: policy:aspen-viewer",
    ),
];

record! {
    /// A person or a program.
    pub struct Principal {
        /// The name, such as `alice`.
        pub name: String [MAX_HOLDER_NAME_BYTES],
        /// The sponsor of its credentials. No key has these bytes.
        pub id: EntityId,
        /// Whether it is a person.
        pub is_person: bool,
        /// Its roles, and what it may do beside.
        pub capabilities: Vec<Capability> [MAX_TOKEN_CAPABILITIES],
        /// When it was added, in Unix milliseconds.
        pub created_ms: u64,
        /// Names the request that has added it, so that a repetition is no conflict; 0 if that had no id.
        pub request: u64,
        /// The ids of removed names whose credentials it has taken over.
        pub predecessors: Vec<EntityId> [MAX_PREDECESSORS],
    }

    /// A named set of capabilities.
    pub struct RoleDefinition {
        /// The name, such as `developer`.
        pub name: String [MAX_ROLE_NAME_BYTES],
        /// What it allows. No role has another role.
        pub capabilities: Vec<Capability> [MAX_TOKEN_CAPABILITIES],
    }

    /// The keys that are closed to roles.
    #[derive(Default)]
    pub struct ProtectedKeys {
        /// In ascending order.
        pub prefixes: Vec<Prefix> [MAX_PROTECTED_PREFIXES],
    }

    /// All that decides what a caller may do.
    pub struct Rights {
        /// Its roles, and what it may do beside.
        pub assigned: Vec<Capability> [MAX_TOKEN_CAPABILITIES],
        /// The definitions of its roles, except for `admin`.
        pub roles: Vec<RoleDefinition> [MAX_TOKEN_CAPABILITIES],
        /// The keys that these roles do not reach.
        pub protected: ProtectedKeys,
    }
}

request! {
    /// Tells what the caller or another name may do. `NOT_FOUND` for an unknown name.
    pub struct GetRights {
        /// The other name.
        pub name: Option<String> [MAX_HOLDER_NAME_BYTES],
        /// How fresh the answer must be.
        pub consistency: Consistency,
    }
    number: family::IDENTITY, 9;
    reply: Rights;
    kind: |it| Kind::Read(it.consistency);
    needs: |it| if it.name.is_some() { Needs::Admin("see the rights of others") } else { Needs::AnyToken };

    /// Closes keys to roles, or opens them again. To open a prefix that is not protected is `NOT_FOUND`.
    pub struct ProtectKeys {
        /// The start of the keys.
        pub prefix: Prefix,
        /// Whether to close them.
        pub is_protected: bool,
    }
    number: family::IDENTITY, 10;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("protect keys");
    audit: |it| format!("{}protect the keys {}", if it.is_protected { "" } else { "un" }, it.prefix);
}

/// Whether a text can name a role: small letters, digits, `-` and `_`.
pub fn is_role_name(name: &str) -> bool {
    let is_plain = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-');
    (1..=MAX_ROLE_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_plain)
}

/// The roles among some capabilities, separated by commas; `None` without any.
pub fn role_names(capabilities: &[Capability]) -> Option<String> {
    let names: Vec<_> = capabilities.iter().filter_map(Capability::role_name).collect();
    (!names.is_empty()).then(|| names.join(","))
}

/// The key whose revision tells whether rights have changed. It looks like the revocation of a token, so each
/// change also has the requests that wait authorized again.
pub fn change_key() -> Key {
    revocation_key(&TokenId([0; 32]))
}

impl RoleDefinition {
    /// The roles of every cluster.
    pub fn all_built_in() -> impl Iterator<Item = Self> {
        BUILT_IN.iter().filter_map(|(name, _)| Self::built_in(name))
    }

    /// The built-in role of this name.
    pub fn built_in(name: &str) -> Option<Self> {
        let (_, texts) = BUILT_IN.iter().find(|(own, _)| *own == name)?;
        let all = texts.split(' ').map(|text| text.parse().expect("a test reads each role"));
        Some(Self { name: name.to_owned(), capabilities: all.collect() })
    }
}

impl Rights {
    /// The rights of some capabilities in a cluster with no roles of its own, and no protected keys.
    pub fn of(assigned: Vec<Capability>) -> Self {
        let names = assigned.iter().filter_map(Capability::role_name).filter(|name| *name != ADMIN);
        let roles = names.filter_map(RoleDefinition::built_in).collect();
        Self { assigned, roles, protected: ProtectedKeys::default() }
    }

    /// The assigned roles whose definitions are missing from [`Self::roles`].
    pub fn undefined_roles(&self) -> Vec<String> {
        let is_missing =
            |name: &&str| *name != ADMIN && self.roles.iter().all(|it| it.name != *name);
        self.assigned
            .iter()
            .filter_map(Capability::role_name)
            .filter(is_missing)
            .map(str::to_owned)
            .collect()
    }
}

/// Reads the value of a key, always from the same state of the store.
pub type ReadRow<'r> = &'r dyn Fn(Key) -> Result<Option<Bytes>, ApiError>;

fn row<T: Wire>(read: ReadRow<'_>, key: &str) -> Result<Option<T>, ApiError> {
    let value = read(Key::new(key.to_owned()).map_err(|error| invalid(error.to_string()))?)?;
    let damaged = |_| ApiError::new(ErrorCode::InternalError, format!("the row {key} is damaged"));
    value.map(T::from_newer).transpose().map_err(damaged)
}

impl Verified {
    /// Whether the token's rights depend on rows of the store.
    pub fn needs_resolving(&self) -> bool {
        self.follows_name
            || self.app_user.is_some()
            || self.grant.rights().assigned.iter().any(|it| matches!(it, Capability::Role { .. }))
    }

    /// The same token with the rights that it has now.
    pub fn resolve(mut self, read: ReadRow<'_>) -> Result<Self, ApiError> {
        if let Some(user) = &self.app_user {
            return Ok(Self { grant: self.within_backend(user, read)?, ..self });
        }
        let mut assigned = self.grant.rights().assigned.clone();
        // Without the row, the token keeps its first rights: either this node lags, or the token has ended.
        if self.follows_name
            && let Some(owner) = row::<Principal>(read, &format!("_sys:name/{}", self.holder))?
            && self.sponsors.has(owner.id)
        {
            assigned = owner.capabilities;
            self.team = (!assigned.contains(&Capability::ClusterAdmin {})).then_some(owner.name);
        }
        Ok(Self { grant: with_roles(assigned, read)?, ..self })
    }

    /// The capabilities and the grants of an application's user, as far as the backend still has them.
    fn within_backend(&self, user: &AppUser, read: ReadRow<'_>) -> Result<Grant, ApiError> {
        let ceiling = match &user.ceiling {
            Some(fixed) => fixed.capabilities.clone(),
            None => row::<Principal>(read, &format!("_sys:name/{}", user.backend))?
                .filter(|owner| self.sponsors.has(owner.id))
                .map_or_else(Vec::new, |owner| owner.capabilities),
        };
        let backend = with_roles(ceiling, read)?;
        let mut own = self.grant.rights().assigned.clone();
        own.retain(|it| backend.covers(it));
        let grants = row::<UserGrants>(read, &user.grants_key().to_string())?;
        let mut granted = grants.unwrap_or_default().rights;
        granted.retain(|it| backend.covers(&it.clone().into()));
        Ok(Grant::new(own).and(granted))
    }
}

/// What some capabilities allow, with the roles among them as they are now.
fn with_roles(assigned: Vec<Capability>, read: ReadRow<'_>) -> Result<Grant, ApiError> {
    let mut rights = Rights::of(assigned);
    for name in rights.undefined_roles() {
        rights.roles.extend(row(read, &format!("_sys:access/role/{name}"))?);
    }
    if !rights.roles.is_empty() {
        rights.protected = row(read, "_sys:access/protected")?.unwrap_or_default();
    }
    Ok(Grant::of(rights))
}
