//! The tokens of an application's own users. A member signs one when the application's backend asks for it.
//!
//! Such a token has no row. It names the backend's token, which stays secret, by its id.
//!
//! Invariants: the token ends with the backend's token; it never allows more than the backend may do at the
//! time of a request; it cannot create a credential.

use aspen_api::limits::MAX_TOKEN_CAPABILITIES;
use aspen_api::{Key, NamedRight, Scope, record};
use bytes::Bytes;

use crate::Capability;
use crate::limits::{MAX_APP_USER_BYTES, MAX_CHAIN_IDS, MAX_HOLDER_NAME_BYTES, MAX_USER_GRANTS};

record! {
    /// What the token of an application's user says of that user and of the backend.
    pub struct AppUser {
        /// The backend's name.
        pub backend: String [MAX_HOLDER_NAME_BYTES],
        /// The user's id in the application.
        pub user: String [MAX_APP_USER_BYTES],
        /// The [chain](crate::Verified::chain) of the backend's token, with 32 bytes for each id.
        pub chain: Bytes [32 * MAX_CHAIN_IDS],
        /// The rights of the backend's token; absent if they are those of its name.
        pub ceiling: Option<Ceiling>,
    }

    /// The rights of a backend whose token does not follow a name.
    pub struct Ceiling {
        /// Its roles, and what it may do beside.
        pub capabilities: Vec<Capability> [MAX_TOKEN_CAPABILITIES],
    }

    /// The rights that a backend has given a user, beside those in the user's tokens.
    #[derive(Default)]
    pub struct UserGrants {
        /// To documents and channels.
        pub rights: Vec<NamedRight> [MAX_USER_GRANTS],
    }
}

impl AppUser {
    /// The name of the row with the user's [`UserGrants`]. Ids are any text, so it has their hash.
    pub fn row_name(backend: &str, user: &str) -> String {
        format!("{backend}.{:.32}", blake3::hash(user.as_bytes()).to_hex().as_str())
    }

    /// The key of that row.
    pub fn grants_key(&self) -> Key {
        let name = Self::row_name(&self.backend, &self.user);
        Key::new(format!("_sys:access/grants/{name}")).expect("shorter than any limit")
    }

    /// Whether a user's token can have a capability. The others run code, or create credentials that outlive
    /// the token.
    pub fn can_have(capability: &Capability) -> bool {
        let scopes = [Scope::Documents, Scope::Publish, Scope::Subscribe, Scope::Call, Scope::Logs];
        capability.prefix().is_some() || capability.is_in(&scopes)
    }
}
