//! Single sign-on with OpenID Connect. `docs/design/sso.md` explains the design.
//!
//! The cluster is the provider's client. A person gets an ordinary token of their name. The leader keeps the
//! provider's refresh token, asks for the person's groups again and again, and ends the session if the provider
//! refuses.
//!
//! Invariants: a login that has only begun costs the cluster no state; an account never takes a name that
//! exists, unless an administrator has linked it.

use aspen_api::cluster::Done;
use aspen_api::kv::Consistency;
use aspen_api::{Kind, Needs, SecretText, choice, family, record, request};
use aspen_auth::limits::{MAX_HOLDER_NAME_BYTES, MAX_ROLE_NAME_BYTES};

use crate::limits::{MAX_GROUP_ROLES, MAX_URL_BYTES};

/// The path of the HTTP port at which a client without a ticket logs in. `POST` to `begin` and `finish` below
/// it takes and gives the bytes of [`BeginSignOn`] and [`FinishSignOn`]. `GET` of `authority` gives the
/// cluster's certificate authority in PEM.
pub const SIGN_ON_PATH: &str = "/sign-on";
/// The group that has each account of the provider.
pub const EVERYONE: &str = "*";

record! {
    /// Gives a role to the members of a group.
    pub struct GroupRole {
        /// As the provider names it, or [`EVERYONE`].
        pub group: String [256],
        /// The role.
        pub role: String [MAX_ROLE_NAME_BYTES],
    }

    /// How the cluster uses its identity provider.
    #[derive(Default)]
    pub struct SsoSettings {
        /// The provider's URL.
        pub issuer: String [MAX_URL_BYTES],
        /// The cluster's id at the provider.
        pub client_id: String [256],
        /// The authorities of the provider's certificate in PEM; empty for those of the machine.
        pub ca_pem: String [64 << 10],
        /// Separated by spaces; empty for the usual scopes that the provider has.
        pub scopes: String [1_024],
        /// Further parameters of the authorization request, as the query of a URL.
        pub parameters: String [1_024],
        /// The claim with the name of a new person; empty for `preferred_username`, or else `email`.
        pub name_claim: String [256],
        /// The claim with the groups. Dots separate the names of nested objects.
        pub groups_claim: String [256],
        /// Who gets which roles. An account without a role cannot log in.
        pub roles: Vec<GroupRole> [MAX_GROUP_ROLES],
        /// Time between two renewals of a session.
        pub renew_ms: u64,
        /// Time after which a session ends that could not be renewed.
        pub session_ms: u64,
        /// Time after which a person must log in again in any case.
        pub max_session_ms: u64,
    }

    /// The answer to [`GetSso`].
    pub struct SsoStatus {
        /// Absent without single sign-on.
        pub settings: Option<SsoSettings>,
    }
}

choice! {
    /// What a person must do at the provider.
    pub enum Challenge {
        /// The authorization code flow with PKCE (RFC 7636).
        Code {
            /// The page to open.
            url: String [2 * MAX_URL_BYTES],
            /// The redirect must bring this back.
            state: String [128],
            /// The client keeps this for its [`Proof`].
            verifier: SecretText,
        } = 1,
        /// The device flow (RFC 8628).
        Device {
            /// The page to open, on any machine.
            url: String [MAX_URL_BYTES],
            /// What the person enters or confirms there.
            user_code: String [128],
            /// The client keeps this for its [`Proof`].
            device_code: SecretText,
            /// Time between two attempts to finish.
            interval_ms: u64,
        } = 2,
    }
}

choice! {
    /// What the provider trades for its tokens.
    pub enum Proof {
        /// After [`Challenge::Code`].
        Code {
            /// From the redirect.
            code: SecretText,
            /// From the challenge.
            verifier: SecretText,
            /// As in [`BeginSignOn`].
            redirect_uri: String [512],
        } = 1,
        /// After [`Challenge::Device`].
        Device {
            /// From the challenge.
            device_code: SecretText,
        } = 2,
    }
}

choice! {
    /// The answer to [`FinishSignOn`].
    pub enum SignOn {
        /// The person has not confirmed the device yet.
        Pending {
            /// To add to the time between two attempts.
            slower_ms: u64,
        } = 1,
        /// The session has begun.
        Done {
            /// Its ticket and token.
            login: SecretText,
            /// Whether the provider has given a refresh token.
            is_renewable: bool,
        } = 2,
    }
}

request! {
    /// Tells how single sign-on is set up.
    pub struct GetSso {
        /// How fresh the answer must be.
        pub consistency: Consistency,
    }
    number: family::IDENTITY, 21;
    reply: SsoStatus;
    kind: |it| Kind::Read(it.consistency);
    needs: |_| Needs::Admin("see the settings of single sign-on");

    /// Sets up single sign-on, after a look at the provider. Another issuer or client id ends all sessions.
    pub struct SetSso {
        /// Absent to turn it off.
        pub settings: Option<SsoSettings>,
        /// Absent to keep the secret of the same client; empty for a public client.
        pub client_secret: Option<SecretText>,
    }
    number: family::IDENTITY, 22;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("set up single sign-on");
    audit: |it| it.settings.as_ref().map_or("turn off single sign-on".to_owned(), |it| {
        let roles: Vec<_> = it.roles.iter().map(ToString::to_string).collect();
        format!("set up single sign-on with {}: {}", it.issuer, roles.join(" "))
    });

    /// Gives a person's name to the next account that logs in under it. Its older logins end then.
    pub struct LinkName {
        /// The person.
        pub name: String [MAX_HOLDER_NAME_BYTES],
        /// Whether to take the name from an account that has it.
        pub is_forced: bool,
    }
    number: family::IDENTITY, 23;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("set up single sign-on");
    audit: |it| format!("link {} to the identity provider", it.name);

    /// Begins a login. The HTTP port sends it for the person. `FEATURE_DISABLED` without single sign-on.
    pub struct BeginSignOn {
        /// Where the provider sends the browser; absent for the device flow.
        pub redirect_uri: Option<String> [512],
    }
    number: family::IDENTITY, 24;
    reply: Challenge;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| Needs::Admin("log others in");

    /// Finishes a login. `UNAUTHORIZED` if the provider refuses, `FORBIDDEN` if the account gets no role.
    pub struct FinishSignOn {
        /// The result of the challenge.
        pub proof: Proof,
        /// The argument of `aspen login`; empty for the console.
        pub address: String [300],
    }
    number: family::IDENTITY, 25;
    reply: SignOn;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("log others in");
}

impl core::fmt::Display for GroupRole {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{}={}", self.group, self.role)
    }
}
