//! The paths below `auth/jwt/`: a program logs in with a token of an outside issuer.
//!
//! Invariant: the writer of the settings or of a role decides who gets in. So both rows are credentials of
//! their last writers, and the token of a login ends with either writer.

use std::future::ready;

use aspen_api::{Lineage, Sponsor};
use aspen_secrets::Operation;
use aspen_table::{Only, RowKey};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::approle::role_name;
use super::token_settings::TokenSettings;
use super::{System, Task};
use crate::failure::{invalid, missing, unknown_path, unsupported};
use crate::jwt::{Bounds, Issuer};
use crate::limits::MAX_JWT_ROW_BYTES;
use crate::listing::list;
use crate::reply::Outcome;
use crate::rows::{SealedTable, SealedTxn, lineage_json, sealed_with_lineage};
use crate::token::Token;
use crate::{Failure, policy};

pub(super) const CONFIG: SealedTable<Only, Owned<Issuer>> =
    sealed_with_lineage::<Only, Owned<Issuer>>("jwt_config", "__secrets:system/jwt/config")
        .credentials("JWT issuer", |_, row| ("auth/jwt/config".to_owned(), row.lineage));
pub(super) const ROLES: SealedTable<String, Owned<Role>> =
    sealed_with_lineage::<String, Owned<Role>>("jwt_roles", "__secrets:system/jwt/role/{}")
        .credentials("JWT role", |name, row| (name, row.lineage));

/// The path that creates tokens.
pub(super) const LOGIN: &str = "auth/jwt/login";
/// The metadata of such a token that names its role.
pub(super) const ROLE: &str = "role";

/// Settings, and the keys that they end with.
#[derive(Serialize, Deserialize)]
pub(super) struct Owned<T> {
    pub(super) settings: T,
    #[serde(with = "lineage_json")]
    lineage: Lineage,
}

/// Who may log in, and the tokens that they get.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Role {
    #[serde(flatten)]
    bounds: Bounds,
    #[serde(flatten)]
    pub(super) tokens: TokenSettings,
}

fn save<K: RowKey, T: Serialize>(
    txn: &SealedTxn,
    (table, key): (&SealedTable<K, Owned<T>>, &K),
    settings: T,
    task: &Task<'_>,
) -> Result<(), Failure> {
    if json!(settings).to_string().len() > MAX_JWT_ROW_BYTES {
        return Err(invalid(format!("these settings have at most {MAX_JWT_ROW_BYTES} bytes")));
    }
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
    pub(super) async fn jwt(&self, task: &Task<'_>, path: &[&str]) -> Result<Outcome, Failure> {
        match (path, task.operation) {
            (["config"], Operation::Read) => {
                let config = self.in_force(&CONFIG, &Only).await?.ok_or_else(missing)?;
                return Ok(Outcome::data(json!(config.settings)));
            }
            (["config"], Operation::Write) => {
                let issuer = Issuer::read(task.arguments())?;
                task.arguments().check()?;
                issuer.check_keys().await?;
                self.rows
                    .update(|txn| ready(save(&txn, (&CONFIG, &Only), issuer.clone(), task)))
                    .await?;
            }
            (["config"], Operation::Delete) => self.rows.delete(&CONFIG, &Only).await?,
            (["role"], Operation::List) => {
                return list(&self.rows, &ROLES, String::new(), task.arguments())
                    .await
                    .map(Outcome::Reply);
            }
            (["role", name], Operation::Read) => {
                let role = self.in_force(&ROLES, &role_name(name)?).await?.ok_or_else(missing)?;
                let mut shown = json!(role.settings);
                (shown["role_type"], shown["token_type"]) = (json!("jwt"), json!("default"));
                return Ok(Outcome::data(shown));
            }
            (["role", name], Operation::Write) => {
                self.write_jwt_role(task, &role_name(name)?).await?;
            }
            (["role", name], Operation::Delete) => {
                self.rows.delete(&ROLES, &role_name(name)?).await?;
            }
            (["config" | "role" | "login"] | ["role", _], _) => return Err(unsupported()),
            _ => return Err(unknown_path(task.path)),
        }
        Ok(Outcome::DONE)
    }

    async fn write_jwt_role(&self, task: &Task<'_>, name: &String) -> Result<(), Failure> {
        let arguments = task.arguments();
        arguments.only("role_type", &["jwt"])?;
        let times =
            [arguments.either("token_ttl", "ttl")?, arguments.either("token_max_ttl", "max_ttl")?];
        let write = |txn: SealedTxn| async move {
            let mut role = match txn.get(&ROLES, name).await? {
                Some(old) if !self.rows.has_ended(&old.lineage).await? => old.settings,
                _ => Role::default(),
            };
            role.bounds.update(arguments)?;
            role.tokens.update(arguments, times)?;
            save(&txn, (&ROLES, name), role, task)
        };
        self.rows.update(write).await
    }

    /// Reads a row whose writer was not revoked.
    async fn in_force<K: RowKey, T: DeserializeOwned>(
        &self,
        table: &SealedTable<K, Owned<T>>,
        key: &K,
    ) -> Result<Option<Owned<T>>, Failure> {
        let Some(row) = self.rows.get(table, key).await? else { return Ok(None) };
        Ok((!self.rows.has_ended(&row.lineage).await?).then_some(row))
    }

    /// Gives a token for the name of a role and a JWT.
    pub(super) async fn log_in_with_jwt(&self, task: &Task<'_>) -> Result<Outcome, Failure> {
        let text =
            |name| task.arguments().text(name)?.ok_or_else(|| invalid(format!("missing {name}")));
        let name = role_name(&policy::name(text("role")?))?;
        let jwt = text("jwt")?.trim();
        let config = self.in_force(&CONFIG, &Only).await?;
        let config =
            config.ok_or_else(|| invalid("no issuer of JWTs is trusted: write auth/jwt/config"))?;
        // The signature comes first, so that unauthenticated clients learn nothing about roles.
        let claims = config.settings.verify(jwt, &self.issuer_keys, task.now_ms).await?;
        let role = self.in_force(&ROLES, &name).await?;
        let role = role.ok_or_else(|| invalid(format!("role {name:?} could not be found")))?;
        task.trail().name_role(&name);
        let Role { bounds, tokens } = role.settings;
        let user = bounds.user(&claims)?;
        task.trail().name_user(user);
        bounds.check(&claims, task.now_ms, self.latest_ms(task.now_ms))?;
        if !tokens.token_bound_cidrs.allow(task.trail().address) {
            return Err(invalid("source address unauthorized by token_bound_cidrs of the role"));
        }
        self.sponsor(task, &joined(config.lineage, role.lineage));
        let token = Token {
            display_name: format!("jwt-{user}"),
            meta: [(ROLE.to_owned(), name.clone())].into(),
            lineage: task.lineage()?,
            ..tokens.token(LOGIN, task.now_ms)
        };
        self.issue_login(token, &format!("jwt/{name}"), task).await
    }
}
