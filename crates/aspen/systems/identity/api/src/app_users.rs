//! The requests with which the backend of an application lets its own users in. [`aspen_auth::AppUser`] has the
//! rules of their tokens.

use aspen_api::cluster::Done;
use aspen_api::kv::Consistency;
use aspen_api::limits::MAX_TOKEN_CAPABILITIES;
use aspen_api::{Kind, NamedRight, Needs, SecretText, family, record, request};
use aspen_auth::limits::{MAX_APP_USER_BYTES, MAX_USER_GRANTS};
use aspen_auth::{Capability, UserGrants};

record! {
    /// The answer to [`SignUserToken`].
    pub struct UserToken {
        /// Its text.
        pub token: SecretText,
    }
}

request! {
    /// Signs a token for a user of the caller. Any member does that, and writes nothing. `FORBIDDEN` if the
    /// caller lacks one of the capabilities.
    pub struct SignUserToken {
        /// The user's id in the application.
        pub user: String [MAX_APP_USER_BYTES],
        /// What the token allows beside the user's grants.
        pub capabilities: Vec<Capability> [MAX_TOKEN_CAPABILITIES],
        /// How long it is valid, in seconds; at most an hour.
        pub ttl_seconds: u64,
    }
    number: family::IDENTITY, 15;
    reply: UserToken;
    kind: |_| Kind::Read(Consistency::Stale);
    needs: |_| Needs::AnyToken;

    /// Gives a user of the caller rights to documents and channels, or takes them away. The user's tokens and
    /// connections follow.
    pub struct ChangeGrants {
        /// The user's id in the application.
        pub user: String [MAX_APP_USER_BYTES],
        /// Each replaces the user's grant for the same documents or channels, whichever role that has.
        pub rights: Vec<NamedRight> [MAX_USER_GRANTS],
        /// Whether to remove those grants and all below them, and add none.
        pub is_revoked: bool,
    }
    number: family::IDENTITY, 16;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| Needs::AnyToken;

    /// Lists the grants of a user of the caller.
    pub struct GetGrants {
        /// The user's id in the application.
        pub user: String [MAX_APP_USER_BYTES],
    }
    number: family::IDENTITY, 17;
    reply: UserGrants;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| Needs::AnyToken;
}
