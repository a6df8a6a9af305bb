//! The tables of names and tokens.

use aspen_auth::UserGrants;
use aspen_auth::rights::{ProtectedKeys, RoleDefinition};
use aspen_identity::ListedToken;
pub(crate) use aspen_identity::NAMES;
use aspen_identity::invitations::{INVITATIONS, INVITED};
use aspen_identity::settings::SETTINGS;
use aspen_table::{AnyTable, Column, Only, Table};

use crate::people::WELCOMES;
use crate::sso::{ACCOUNTS, PROVIDER, SESSIONS};

/// The tokens that members have signed, by id. A token without its row is refused.
pub(crate) const TOKENS: Table<String, ListedToken> =
    Table::<String, ListedToken>::new("issued_tokens", "_sys:issued-token/{}")
        .key_columns(1)
        .columns(&[
            Column::text("id", |id, _| id.clone()),
            Column::text("name", |_, token| token.holder.clone()),
            Column::text("issued_by", |_, token| token.issued_by.clone()),
            Column::date("expires_ms", |_, token| Some(token.expires_ms)),
        ])
        .credentials("token", |id, token| (format!("{id:.12} of {}", token.holder), token.lineage));

/// The roles that administrators have defined, by name.
pub(crate) const ROLES: Table<String, RoleDefinition> =
    Table::<String, RoleDefinition>::new("roles", "_sys:access/role/{}").key_columns(1).columns(&[
        Column::text("name", |name, _| name.clone()),
        Column::text("capabilities", |_, row| {
            Vec::from_iter(row.capabilities.iter().map(ToString::to_string)).join(" ")
        }),
    ]);

/// The keys that are closed to roles.
pub(crate) const PROTECTED: Table<Only, ProtectedKeys> =
    Table::new("protected_keys", "_sys:access/protected");

/// The grants of the users of applications, by [`aspen_auth::AppUser::row_name`].
pub(crate) const GRANTS: Table<String, UserGrants> =
    Table::new("user_grants", "_sys:access/grants/{}");

pub(crate) const TABLES: &[&dyn AnyTable] = &[
    &NAMES,
    &TOKENS,
    &INVITATIONS,
    &INVITED,
    &SETTINGS,
    &ROLES,
    &PROTECTED,
    &GRANTS,
    &WELCOMES,
    &PROVIDER,
    &ACCOUNTS,
    &SESSIONS,
];
