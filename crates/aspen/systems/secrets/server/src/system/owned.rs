//! The settings and the roles of login methods that trust an outside issuer.
//!
//! Invariant: the writer of the settings or of a role decides who gets in. So both rows are credentials of
//! their last writers, and the token of a login ends with either writer.

use std::future::ready;

use aspen_api::{Lineage, Sponsor};
use aspen_secrets::Operation;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::approle::role_name;
use super::login::{Login, Method, User};
use super::token_settings::TokenSettings;
use super::{System, Task};
use crate::failure::{invalid, missing, unknown_path, unsupported};
use crate::limits::MAX_JWT_ROW_BYTES;
use crate::listing::list;
use crate::reply::Outcome;
use crate::rows::{Name, SealedTable, SealedTxn, lineage_json};
use crate::{Arguments, Failure, policy};

pub(super) type OwnedTable<T> = SealedTable<Name, Owned<T>>;

/// Settings, and the keys that they end with.
#[derive(Serialize, Deserialize)]
pub(super) struct Owned<T> {
    pub(super) settings: T,
    #[serde(with = "lineage_json")]
    pub(super) lineage: Lineage,
}

/// Who may log in, and the tokens that they get.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Role<B> {
    #[serde(flatten)]
    pub(super) bounds: B,
    #[serde(flatten)]
    pub(super) tokens: TokenSettings,
}

/// The role that a login names.
pub(super) struct LoginRole<B> {
    pub(super) name: String,
    pub(super) bounds: B,
    tokens: TokenSettings,
    /// Of the role and of the method's settings.
    lineage: Lineage,
}

pub(super) fn check_size(settings: &impl Serialize) -> Result<(), Failure> {
    if json!(settings).to_string().len() > MAX_JWT_ROW_BYTES {
        return Err(invalid(format!("these settings have at most {MAX_JWT_ROW_BYTES} bytes")));
    }
    Ok(())
}

fn save<T: Serialize>(
    txn: &SealedTxn,
    (table, key): (&OwnedTable<T>, &Name),
    settings: T,
    task: &Task<'_>,
) -> Result<(), Failure> {
    check_size(&settings)?;
    let row = Owned { settings, lineage: task.lineage()? };
    txn.set_credential(table, key, (&row, &row.lineage), None)
}

/// The lineage that ends as soon as one of two ends.
fn joined(mut all: Lineage, other: Lineage) -> Lineage {
    for Sponsor { key, since_ms } in other.sponsors {
        match all.sponsors.iter_mut().find(|known| known.key == key) {
            Some(known) => known.since_ms = known.since_ms.max(since_ms),
            None => all.sponsors.push(Sponsor { key, since_ms }),
        }
    }
    all
}

impl System {
    /// The paths of roles. `update` reads the arguments that belong to the method.
    pub(super) async fn owned_roles<B: Default + Serialize + DeserializeOwned>(
        &self,
        task: &Task<'_>,
        (method, path): (Method<'_>, &[&str]),
        table: &OwnedTable<Role<B>>,
        update: fn(&mut B, Arguments<'_>) -> Result<(), Failure>,
    ) -> Result<Outcome, Failure> {
        let arguments = task.arguments();
        let key = &match path {
            ["role"] if task.operation == Operation::List => {
                return list(&self.rows, table, method.key(""), arguments)
                    .await
                    .map(Outcome::Reply);
            }
            ["role", name] => method.key(&role_name(name)?),
            ["config" | "role" | "login"] => return Err(unsupported()),
            _ => return Err(unknown_path(task.path)),
        };
        let write = |txn: SealedTxn| async move {
            let mut role = match txn.get(table, key).await? {
                Some(old) if !self.rows.has_ended(&old.lineage).await? => old.settings,
                _ => Role::default(),
            };
            update(&mut role.bounds, arguments)?;
            role.tokens.update(arguments)?;
            save(&txn, (table, key), role, task)
        };
        match task.operation {
            Operation::Read => {
                let role = self.in_force(table, key).await?.ok_or_else(missing)?;
                Ok(Outcome::data(json!(role.settings)))
            }
            Operation::Write => self.rows.update(write).await.map(|()| Outcome::DONE),
            Operation::Delete => self.rows.delete(table, key).await.map(|()| Outcome::DONE),
            Operation::Patch | Operation::List => Err(unsupported()),
        }
    }

    pub(super) async fn save_config<T: Clone + Serialize>(
        &self,
        task: &Task<'_>,
        row: (&OwnedTable<T>, &Name),
        settings: &T,
    ) -> Result<Outcome, Failure> {
        self.rows.update(|txn| ready(save(&txn, row, settings.clone(), task))).await?;
        Ok(Outcome::DONE)
    }

    /// Reads a row whose writer was not revoked.
    pub(super) async fn in_force<T: DeserializeOwned>(
        &self,
        table: &OwnedTable<T>,
        key: &Name,
    ) -> Result<Option<Owned<T>>, Failure> {
        let Some(row) = self.rows.get(table, key).await? else { return Ok(None) };
        Ok((!self.rows.has_ended(&row.lineage).await?).then_some(row))
    }

    pub(super) async fn login_config<T: DeserializeOwned>(
        &self,
        table: &OwnedTable<T>,
        method: Method<'_>,
    ) -> Result<Owned<T>, Failure> {
        let key = method.config_key();
        let config = self.in_force(table, &key).await?;
        config.ok_or_else(|| invalid(format!("the login method has no settings: write {}", key.1)))
    }

    /// Reads the role of a login. `config` is the lineage of the method's settings.
    pub(super) async fn login_role<B: DeserializeOwned>(
        &self,
        task: &Task<'_>,
        (table, method): (&OwnedTable<Role<B>>, Method<'_>),
        name: &str,
        config: &Lineage,
    ) -> Result<LoginRole<B>, Failure> {
        let name = role_name(&policy::name(name))?;
        let role = self.in_force(table, &method.key(&name)).await?;
        let role = role.ok_or_else(|| invalid(format!("role {name:?} could not be found")))?;
        task.trail().name_role(&name);
        let Role { bounds, tokens } = role.settings;
        if !tokens.token_bound_cidrs.allow(task.trail().address) {
            return Err(invalid("source address unauthorized by token_bound_cidrs of the role"));
        }
        Ok(LoginRole { name, bounds, tokens, lineage: joined(config.clone(), role.lineage) })
    }

    /// The login of a user who is within the bounds of a role.
    pub(super) fn admit<B>(
        &self,
        task: &Task<'_>,
        role: LoginRole<B>,
        mut user: User,
    ) -> Result<Login, Failure> {
        self.sponsor(task, &role.lineage);
        user.meta.insert("role".to_owned(), role.name.clone());
        Ok(Login { role: role.name, tokens: role.tokens, user, lineage: task.lineage()? })
    }
}
