//! The requests that define roles, and assign them. [`aspen_auth::rights`] says how nodes apply them.

use aspen_api::cluster::Done;
use aspen_api::kv::Consistency;
use aspen_api::limits::MAX_TOKEN_CAPABILITIES;
use aspen_api::{Kind, Needs, family, record, request};
use aspen_auth::Capability;
use aspen_auth::limits::{MAX_HOLDER_NAME_BYTES, MAX_ROLE_NAME_BYTES};
use aspen_auth::rights::{Principal, RoleDefinition};

use crate::limits::MAX_ROLES;
use crate::requests::{admin, listed};

record! {
    /// The answer to [`ListRoles`].
    pub struct RoleList {
        /// The built-in roles, and then the others by name.
        pub roles: Vec<RoleDefinition> [MAX_ROLES],
    }

    /// A change of the capabilities of a role or a name.
    #[derive(Default)]
    pub struct RightsChange {
        /// What it gains.
        pub grant: Vec<Capability> [MAX_TOKEN_CAPABILITIES],
        /// What it loses. It must have each of them.
        pub revoke: Vec<Capability> [MAX_TOKEN_CAPABILITIES],
    }
}

impl RightsChange {
    fn words(&self) -> String {
        let parts = [("grant", &self.grant), ("revoke", &self.revoke)];
        let parts = parts.iter().filter(|(_, all)| !all.is_empty());
        parts.map(|(verb, all)| format!("{verb} {}", listed(all))).collect::<Vec<_>>().join("; ")
    }
}

request! {
    /// Lists the roles.
    pub struct ListRoles {}
    number: family::IDENTITY, 11;
    reply: RoleList;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| Needs::AnyToken;

    /// Creates or changes a role. `CONFLICT` if a new role exists, `NOT_FOUND` if another one does not.
    pub struct ChangeRole {
        /// The role.
        pub name: String [MAX_ROLE_NAME_BYTES],
        /// Whether to create it.
        pub is_new: bool,
        /// The change.
        pub change: RightsChange,
    }
    number: family::IDENTITY, 12;
    reply: RoleDefinition;
    kind: |_| Kind::Write;
    needs: |_| admin("change roles");
    audit: |it| format!("{} the role {}: {}", if it.is_new { "create" } else { "change" }, it.name, it.change.words());

    /// Removes a role. `CONFLICT` while a name has it.
    pub struct RemoveRole {
        /// The role.
        pub name: String [MAX_ROLE_NAME_BYTES],
    }
    number: family::IDENTITY, 13;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| admin("change roles");
    audit: |it| format!("remove the role {}", it.name);

    /// Changes the rights of a name, also for the tokens that it has. `CONFLICT` if the caller would lose the
    /// role `admin`.
    pub struct ChangeName {
        /// The person or program.
        pub name: String [MAX_HOLDER_NAME_BYTES],
        /// The change. Roles are capabilities too.
        pub change: RightsChange,
    }
    number: family::IDENTITY, 14;
    reply: Principal;
    kind: |_| Kind::Write;
    needs: |_| admin("change the rights of users");
    audit: |it| format!("change the rights of {}: {}", it.name, it.change.words());
}
