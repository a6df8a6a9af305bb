//! How a person gets a login without single sign-on, and how any login ends.
//!
//! Invariants: an invitation works once; its creator never sees the login; no row has its secret.

use aspen_api::cluster::Done;
use aspen_api::limits::MAX_TOKEN_CAPABILITIES;
use aspen_api::{ApiError, ClusterTicket, Kind, Needs, SecretText, family, invalid, request};
use aspen_auth::Capability;
use aspen_auth::limits::MAX_HOLDER_NAME_BYTES;

use crate::IssuedToken;
use crate::invitations::CreatedInvitation;
use crate::requests::{admin, listed};

/// The kind of an invitation's text: `aspen-welcome-TICKET-NAME-SECRET`.
pub const WELCOME: &str = "welcome";

request! {
    /// Creates an invitation, which replaces the person's earlier one. `FEATURE_DISABLED` unless the cluster
    /// requires tokens.
    pub struct InvitePerson {
        /// The person.
        pub name: String [MAX_HOLDER_NAME_BYTES],
        /// The rights of a new name. Without any, the name must exist.
        pub capabilities: Vec<Capability> [MAX_TOKEN_CAPABILITIES],
        /// How long the login will be valid, in seconds.
        pub ttl_seconds: u64,
    }
    number: family::IDENTITY, 18;
    reply: CreatedInvitation;
    kind: |_| Kind::Write;
    needs: |_| admin("invite people");
    audit: |it| match &it.capabilities[..] {
        [] => format!("invite {}", it.name),
        rights => format!("add the user {} with {}", it.name, listed(rights)),
    };

    /// Trades an invitation for a login. `UNAUTHORIZED` if it was used, or has ended.
    pub struct AcceptInvitation {
        /// The person.
        pub name: String [MAX_HOLDER_NAME_BYTES],
        /// The last part of the invitation.
        pub secret: SecretText,
    }
    number: family::IDENTITY, 19;
    reply: IssuedToken;
    kind: |_| Kind::Write;
    needs: |_| Needs::Open;

    /// Revokes the token of the request. `NOT_FOUND` if the cluster does not list it.
    pub struct LogOut {}
    number: family::IDENTITY, 20;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| Needs::AnyToken;
    audit: |_| "log out".to_owned();
}

impl AcceptInvitation {
    /// Reads an invitation, with the ticket of its cluster. `None` if the text is of another kind.
    pub fn parse(text: &str) -> Result<Option<(ClusterTicket, Self)>, ApiError> {
        let Some(parts) = ClusterTicket::split(WELCOME, text) else { return Ok(None) };
        let parts = parts.ok().and_then(|(ticket, rest)| Some((ticket, rest.rsplit_once('-')?)));
        let (ticket, (name, secret)) =
            parts.ok_or_else(|| invalid("the invitation is damaged; copy it again, whole"))?;
        Ok(Some((
            ticket,
            Self { name: name.to_owned(), secret: SecretText::new(secret.to_owned()) },
        )))
    }
}
