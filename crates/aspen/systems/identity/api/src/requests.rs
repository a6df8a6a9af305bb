//! The requests about names and tokens.

use aspen_api::cluster::EndedCredentials;
use aspen_api::kv::Consistency;
use aspen_api::limits::{MAX_CREDENTIAL_KINDS, MAX_TOKEN_CAPABILITIES};
use aspen_api::{Kind, Lineage, Needs, Scope, SecretText, family, record, request};
use aspen_auth::Capability;
use aspen_auth::limits::MAX_HOLDER_NAME_BYTES;
use net_types::EntityId;

use crate::UserRole;
use crate::limits::{MAX_HOLDER_BYTES, MAX_ISSUED_TOKENS, MAX_NAMES};

const READ: Kind = Kind::Read(Consistency::Linearizable);

record! {
    /// A person or a program.
    pub struct Principal {
        /// The name, such as `alice`.
        pub name: String [MAX_HOLDER_NAME_BYTES],
        /// The sponsor of its credentials. No key has these bytes.
        pub id: EntityId,
        /// Whether it is a person.
        pub is_person: bool,
        /// Its role, if it has one.
        pub role: Option<UserRole>,
        /// What a renewed token allows, those of the role included.
        pub capabilities: Vec<Capability> [MAX_TOKEN_CAPABILITIES],
        /// When it was added, in Unix milliseconds.
        pub created_ms: u64,
        /// Names the request that has added it, so that a repetition is no conflict; 0 if that had no id.
        pub request: u64,
    }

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
        /// The tokens of other names that it has asked for. They stay valid.
        pub issued: Vec<ListedToken> [MAX_ISSUED_TOKENS],
    }

    /// Who a caller is.
    pub struct Identity {
        /// The holder of the request's token; absent without a token.
        pub holder: Option<String> [MAX_HOLDER_BYTES],
        /// The role of the name that the token belongs to, if the token has all its rights.
        pub role: Option<UserRole>,
        /// The cluster's ticket for guests; absent unless the cluster requires tokens.
        pub ticket: Option<SecretText>,
    }
}

/// A token that a caller shows limits it here, also on a node that checks no tokens.
fn admin(what: &'static str) -> Needs<'static> {
    Needs::AdminOf(Scope::Repos, what)
}

fn listed(capabilities: &[Capability]) -> String {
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
        /// Its role.
        pub role: Option<UserRole>,
        /// What it may do beside.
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
        let rights = it.role.map(|role| format!("the role {} ", role.name())).unwrap_or_default();
        format!("add the {kind} {} with {rights}{}", it.name, listed(&it.capabilities)).trim_end().to_owned()
    };

    /// Gives a further token of a name, with other rights than the name's. Adds a person if the name is new.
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

    /// Removes a name, and ends its tokens and all credentials that belong to it. `NOT_FOUND` for an unknown
    /// name, `CONFLICT` for the caller's own.
    pub struct RemoveName {
        /// The name.
        pub name: String [MAX_HOLDER_NAME_BYTES],
        /// Whether to change nothing, and only tell what would end.
        pub is_dry_run: bool,
    }
    number: family::IDENTITY, 6;
    reply: RemovedName;
    kind: |_| Kind::Write;
    needs: |_| admin("revoke tokens");
    audit: |it| (!it.is_dry_run).then(|| format!("remove the name {} with all its access", it.name));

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
        let role = Some(UserRole::Viewer);
        let add = AddName {
            name: name(),
            is_person: true,
            role,
            capabilities: capabilities(),
            ttl_seconds: 9,
        };
        assert_eq!(add.to_bytes(), &b"\x01a\x01\x01\x03\x01\x06\x09"[..]);
        assert_eq!(RemoveName { name: name(), is_dry_run: true }.to_bytes(), &b"\x01a\x01"[..]);
        let id = EntityId([7; 32]);
        let lineage = Lineage::default();
        let row = Principal {
            name: name(),
            id,
            is_person: false,
            role: None,
            capabilities: capabilities(),
            created_ms: 1,
            request: 2,
        };
        assert_eq!(row.to_bytes(), [&b"\x01a"[..], &[7; 32], b"\0\0\x01\x06\x01\x02"].concat());
        let token = ListedToken {
            id: name(),
            lineage,
            holder: name(),
            capabilities: capabilities(),
            expires_ms: 2,
            issued_ms: 1,
            issued_by: name(),
        };
        assert_eq!(token.to_bytes(), &b"\x01a\0\x01a\x01\x06\x02\x01\x01a"[..]);
        assert_eq!([AddName::NUMBER, LogIn::NUMBER].map(|it| it.to_string()), ["160.0", "160.8"]);
    }
}
