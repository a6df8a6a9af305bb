//! The requests about names and tokens.

use aspen_api::cluster::EndedCredentials;
use aspen_api::kv::Consistency;
use aspen_api::limits::{MAX_CREDENTIAL_KINDS, MAX_TOKEN_CAPABILITIES};
use aspen_api::{Kind, Lineage, Needs, Scope, SecretText, family, record, request};
use aspen_auth::Capability;
use aspen_auth::limits::MAX_HOLDER_NAME_BYTES;
use aspen_auth::rights::Principal;

use crate::limits::{MAX_HOLDER_BYTES, MAX_ISSUED_TOKENS, MAX_NAMES};

const READ: Kind = Kind::Read(Consistency::Linearizable);

aspen_api::choice! {
    /// What becomes of the credentials that a removed name has created for programs.
    pub enum Dependents {
        /// The removal fails if there are any.
        Refuse {} = 1,
        /// They end.
        Revoke {} = 2,
        /// They keep working, and belong to another name.
        HandOver {
            /// That name.
            heir: String [MAX_HOLDER_NAME_BYTES],
        } = 3,
    }
}

record! {
    /// The answer to [`ListNames`].
    pub struct NameList {
        /// By name.
        pub names: Vec<Principal> [MAX_NAMES],
    }

    /// A new token.
    pub struct IssuedToken {
        /// Its text.
        pub token: SecretText,
        /// The token together with a ticket for guests; absent unless the cluster requires tokens.
        pub login: Option<SecretText>,
        /// What the cluster lists of it.
        pub listed: ListedToken,
    }

    /// A token that a member has signed, without its secret.
    pub struct ListedToken {
        /// Its id, in 64 hexadecimal digits.
        pub id: String [64],
        /// What it ends with: its name, the keys behind its creator, and the key that has signed it.
        pub lineage: Lineage,
        /// The name of its holder.
        pub holder: String [MAX_HOLDER_NAME_BYTES],
        /// What it allows.
        pub capabilities: Vec<Capability> [MAX_TOKEN_CAPABILITIES],
        /// When it expires, in Unix milliseconds.
        pub expires_ms: u64,
        /// When it was issued, in Unix milliseconds.
        pub issued_ms: u64,
        /// Who has asked for it, and so has seen it; empty for a caller without a token.
        pub issued_by: String [MAX_HOLDER_BYTES],
        /// Whether its rights change with those of its name.
        pub follows_name: bool,
    }

    /// Some tokens.
    pub struct TokenList {
        /// By holder, then by their end.
        pub tokens: Vec<ListedToken> [MAX_ISSUED_TOKENS],
    }

    /// The answer to [`RemoveName`].
    pub struct RemovedName {
        /// The credentials that end with it.
        pub ended: Vec<EndedCredentials> [MAX_CREDENTIAL_KINDS],
        /// The credentials that programs may depend on. They are among the ended ones, unless they are handed
        /// over.
        pub dependents: Vec<EndedCredentials> [MAX_CREDENTIAL_KINDS],
        /// The tokens of other names that it has asked for. They stay valid.
        pub issued: Vec<ListedToken> [MAX_ISSUED_TOKENS],
    }

    /// Who a caller is.
    pub struct Identity {
        /// The holder of the request's token; absent without a token.
        pub holder: Option<String> [MAX_HOLDER_BYTES],
        /// The cluster's ticket for guests; absent unless the cluster requires tokens.
        pub ticket: Option<SecretText>,
    }
}

/// A token that a caller shows limits it here, also on a node that checks no tokens.
pub(crate) fn admin(what: &'static str) -> Needs<'static> {
    Needs::AdminOf(Scope::Repos, what)
}

pub(crate) fn listed(capabilities: &[Capability]) -> String {
    capabilities.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

request! {
    /// Adds a person or a program, and gives its first token. `CONFLICT` if the name is taken.
    /// `FEATURE_DISABLED` if the cluster trusts only other issuers.
    pub struct AddName {
        /// The name.
        pub name: String [MAX_HOLDER_NAME_BYTES],
        /// Whether it is a person.
        pub is_person: bool,
        /// Its roles, and what it may do beside.
        pub capabilities: Vec<Capability> [MAX_TOKEN_CAPABILITIES],
        /// How long the token is valid, in seconds; at most five years.
        pub ttl_seconds: u64,
    }
    number: family::IDENTITY, 0;
    reply: IssuedToken;
    kind: |_| Kind::Write;
    needs: |_| admin("create tokens");
    audit: |it| {
        let kind = if it.is_person { "user" } else { "program" };
        format!("add the {kind} {} with {}", it.name, listed(&it.capabilities))
    };

    /// Gives a further token of a name, with fixed rights of its own. Adds a person if the name is new.
    pub struct IssueToken {
        /// The name.
        pub holder: String [MAX_HOLDER_NAME_BYTES],
        /// What the token allows.
        pub capabilities: Vec<Capability> [MAX_TOKEN_CAPABILITIES],
        /// How long it is valid, in seconds; at most five years.
        pub ttl_seconds: u64,
    }
    number: family::IDENTITY, 1;
    reply: IssuedToken;
    kind: |_| Kind::Write;
    needs: |_| admin("create tokens");
    audit: |it| format!("create a token of {} with {}", it.holder, listed(&it.capabilities));

    /// Gives a new token with the rights of a name. Older tokens stay valid. `NOT_FOUND` for an unknown name.
    pub struct RenewToken {
        /// The name.
        pub name: String [MAX_HOLDER_NAME_BYTES],
        /// How long the token is valid, in seconds; at most five years.
        pub ttl_seconds: u64,
    }
    number: family::IDENTITY, 2;
    reply: IssuedToken;
    kind: |_| Kind::Write;
    needs: |_| admin("renew tokens");
    audit: |it| format!("renew the token of {}", it.name);

    /// Lists the people and programs.
    pub struct ListNames {}
    number: family::IDENTITY, 3;
    reply: NameList;
    kind: |_| READ;
    needs: |_| admin("list users");

    /// Lists the tokens of all names that are neither revoked nor long expired.
    pub struct ListTokens {}
    number: family::IDENTITY, 4;
    reply: TokenList;
    kind: |_| READ;
    needs: |_| admin("list tokens");

    /// Revokes one token of a name, and returns it. `NOT_FOUND` if there is none, `CONFLICT` if there are
    /// several.
    pub struct RevokeListedToken {
        /// The name.
        pub holder: String [MAX_HOLDER_NAME_BYTES],
        /// The start of the token's id.
        pub id: String [64],
    }
    number: family::IDENTITY, 5;
    reply: TokenList;
    kind: |_| Kind::Write;
    needs: |_| admin("revoke tokens");
    audit: |it| format!("revoke the token {} of {}", it.id, it.holder);

    /// Removes a name, and ends its tokens and invitations. `NOT_FOUND` for an unknown name, `CONFLICT` for the
    /// caller's own, and for [`Dependents::Refuse`].
    pub struct RemoveName {
        /// The name.
        pub name: String [MAX_HOLDER_NAME_BYTES],
        /// Whether to change nothing, and only tell what would end.
        pub is_dry_run: bool,
        /// What becomes of its other credentials.
        pub dependents: Dependents,
    }
    number: family::IDENTITY, 6;
    reply: RemovedName;
    kind: |_| Kind::Write;
    needs: |_| admin("revoke tokens");
    audit: |it| (!it.is_dry_run).then(|| match &it.dependents {
        Dependents::HandOver { heir } => format!("remove the name {}, and hand its credentials to {heir}", it.name),
        Dependents::Refuse {} | Dependents::Revoke {} => format!("remove the name {} with all its access", it.name),
    });

    /// Checks the token of the request, and tells whose it is.
    pub struct WhoAmI {}
    number: family::IDENTITY, 7;
    reply: Identity;
    kind: |_| READ;
    needs: |_| Needs::AnyToken;

    /// The same, with a line in the audit.
    pub struct LogIn {
        /// What the client calls its machine.
        pub machine: String [64],
    }
    number: family::IDENTITY, 8;
    reply: Identity;
    kind: |_| Kind::Write;
    needs: |_| Needs::AnyToken;
    audit: |it| format!("log in on {:?}", it.machine);
}

#[cfg(test)]
mod tests {
    use aspen_api::Request;
    use aspen_api::codec::Wire;

    use super::*;

    #[test]
    fn requests_and_rows_are_pinned() {
        let name = || "a".to_owned();
        let capabilities = || vec![Capability::ClusterAdmin {}];
        let add =
            AddName { name: name(), is_person: true, capabilities: capabilities(), ttl_seconds: 9 };
        assert_eq!(add.to_bytes(), &b"\x01a\x01\x01\x06\x09"[..]);
        assert_eq!(
            RemoveName { name: name(), is_dry_run: true, dependents: Dependents::Revoke {} }
                .to_bytes(),
            &b"\x01a\x01\x02"[..]
        );
        let id = net_types::EntityId([7; 32]);
        let lineage = Lineage::default();
        let row = Principal {
            name: name(),
            id,
            is_person: false,
            predecessors: Vec::new(),
            capabilities: capabilities(),
            created_ms: 1,
            request: 2,
        };
        assert_eq!(row.to_bytes(), [&b"\x01a"[..], &[7; 32], b"\0\x01\x06\x01\x02\0"].concat());
        let token = ListedToken {
            id: name(),
            lineage,
            holder: name(),
            capabilities: capabilities(),
            expires_ms: 2,
            issued_ms: 1,
            issued_by: name(),
            follows_name: true,
        };
        assert_eq!(token.to_bytes(), &b"\x01a\0\x01a\x01\x06\x02\x01\x01a\x01"[..]);
        assert_eq!([AddName::NUMBER, LogIn::NUMBER].map(|it| it.to_string()), ["160.0", "160.8"]);
    }
}
