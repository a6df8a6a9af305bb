//! The people and programs of a cluster: their names, roles and tokens.
//!
//! A name has a random id. Each of its tokens has this id among its sponsors, so each credential that such a
//! token creates inherits it: S3 access keys, hook URLs, tokens for secrets, invitations. To remove a name, one
//! row revokes the id. All systems obey that row already, since it looks like the revocation of a key. To
//! hand the credentials over, the heir takes the id instead, and only the tokens of the name end.
//!
//! Invariants: a token belongs to exactly one name, also if another name has asked for it; a name that is added
//! again has a new id; no row has the text of a token.

pub mod app_users;
pub mod invitations;
pub mod limits;
pub mod people;
mod requests;
mod roles;
pub mod settings;
pub mod sso;

pub use aspen_auth::rights::Principal;
use aspen_auth::rights::role_names;
use aspen_table::{Column, Table};
pub use requests::{
    AddName, Dependents, Identity, IssueToken, IssuedToken, ListNames, ListTokens, ListedToken,
    LogIn, NameList, RemoveName, RemovedName, RenewToken, RevokeListedToken, TokenList, WhoAmI,
};
pub use roles::{ChangeName, ChangeRole, ListRoles, RemoveRole, RightsChange, RoleList};

/// The people and programs, by name.
pub const NAMES: Table<String, Principal> =
    Table::<String, Principal>::new("names", "_sys:name/{}").key_columns(1).columns(&[
        Column::text("name", |name, _| name.clone()),
        Column::flag("is_person", |_, row| row.is_person),
        Column::optional_text("role", |_, row| role_names(&row.capabilities)),
        Column::date("created_ms", |_, row| Some(row.created_ms)),
    ]);

/// Visits every request of this crate.
pub fn each_request(visitor: &mut impl aspen_api::RequestVisitor) {
    requests::each_request(visitor);
    roles::each_request(visitor);
    aspen_auth::rights::each_request(visitor);
    invitations::each_request(visitor);
    app_users::each_request(visitor);
    people::each_request(visitor);
    sso::each_request(visitor);
    settings::each_request(visitor);
}
