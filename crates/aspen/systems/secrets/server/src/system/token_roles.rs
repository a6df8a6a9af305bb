//! Token roles. A caller with the right to `auth/token/create/NAME` gets the tokens that the role describes,
//! also with policies that the caller lacks.

use aspen_secrets::Operation;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::approle::role_name;
use super::owned::check_size;
use super::token_settings::{TokenSettings, TokenType};
use super::{System, Task};
use crate::failure::{invalid, missing, unknown_path, unsupported};
use crate::listing::list;
use crate::pki::name::matches;
use crate::reply::Outcome;
use crate::rows::{SealedTable, sealed};
use crate::{Arguments, Failure, policy};

pub(super) const ROLES: SealedTable<String, TokenRole> =
    sealed("token_roles", "__secrets:system/token-role/{}");

/// The fields have the names of Vault's arguments. The default role changes nothing about a token.
#[derive(Serialize, Deserialize)]
pub(super) struct TokenRole {
    pub(super) allowed_policies: Vec<String>,
    allowed_policies_glob: Vec<String>,
    disallowed_policies: Vec<String>,
    disallowed_policies_glob: Vec<String>,
    /// Without effect: a new token cannot ask for an alias.
    allowed_entity_aliases: Vec<String>,
    pub(super) orphan: bool,
    pub(super) renewable: bool,
    pub(super) path_suffix: String,
    #[serde(flatten)]
    pub(super) tokens: TokenSettings,
}

impl Default for TokenRole {
    fn default() -> Self {
        let mut tokens = TokenSettings::default();
        tokens.token_type = TokenType::DefaultService;
        Self {
            allowed_policies: Vec::new(),
            allowed_policies_glob: Vec::new(),
            disallowed_policies: Vec::new(),
            disallowed_policies_glob: Vec::new(),
            allowed_entity_aliases: Vec::new(),
            orphan: false,
            renewable: true,
            path_suffix: String::new(),
            tokens,
        }
    }
}

fn is_among(name: &str, names: &[String], patterns: &[String]) -> bool {
    names.iter().any(|own| own == name) || patterns.iter().any(|pattern| matches(pattern, name))
}

impl TokenRole {
    fn update(&mut self, arguments: Arguments<'_>) -> Result<(), Failure> {
        for name in ["token_policies", "policies"] {
            arguments.reject(name, "use allowed_policies")?;
        }
        let lists = [
            (&mut self.allowed_policies, "allowed_policies"),
            (&mut self.allowed_policies_glob, "allowed_policies_glob"),
            (&mut self.disallowed_policies, "disallowed_policies"),
            (&mut self.disallowed_policies_glob, "disallowed_policies_glob"),
            (&mut self.allowed_entity_aliases, "allowed_entity_aliases"),
        ];
        arguments.assign(|all, name| Ok(all.restriction(name)?.map(policy::names)), lists)?;
        arguments.ignore(&["allowed_entity_aliases"]);
        let flags = [(&mut self.orphan, "orphan"), (&mut self.renewable, "renewable")];
        arguments.assign(Arguments::flag, flags)?;
        arguments.assign(Arguments::text, [(&mut self.path_suffix, "path_suffix")])?;
        self.tokens.update(arguments)?;
        check_size(self)
    }

    /// Whether the role says which policies its tokens may have. Otherwise the creator's policies do.
    pub(super) fn has_policies(&self) -> bool {
        !self.allowed_policies.is_empty() || !self.allowed_policies_glob.is_empty()
    }

    pub(super) fn allows(&self, name: &str) -> bool {
        is_among(name, &self.allowed_policies, &self.allowed_policies_glob)
    }

    pub(super) fn forbids(&self, name: &str) -> bool {
        is_among(name, &self.disallowed_policies, &self.disallowed_policies_glob)
    }
}

impl System {
    /// The paths below `auth/token/roles`.
    pub(super) async fn token_roles(
        &self,
        task: &Task<'_>,
        path: &[&str],
    ) -> Result<Outcome, Failure> {
        let arguments = task.arguments();
        match (path, task.operation) {
            ([], Operation::List) => {
                return list(&self.rows, &ROLES, String::new(), arguments)
                    .await
                    .map(Outcome::Reply);
            }
            ([name], Operation::Read) => {
                let role = self.rows.get(&ROLES, &role_name(name)?).await?.ok_or_else(missing)?;
                let mut shown = json!(role);
                shown["name"] = json!(name);
                return Ok(Outcome::data(shown));
            }
            ([name], Operation::Write) => {
                self.rows.edit(&ROLES, &role_name(name)?, |role| role.update(arguments)).await?;
            }
            ([name], Operation::Delete) => self.rows.delete(&ROLES, &role_name(name)?).await?,
            ([] | [_], _) => return Err(unsupported()),
            _ => return Err(unknown_path(task.path)),
        }
        Ok(Outcome::DONE)
    }

    /// The role that a new token names, or the default role.
    pub(super) async fn token_role(&self, name: Option<&str>) -> Result<TokenRole, Failure> {
        let Some(name) = name else { return Ok(TokenRole::default()) };
        let role = self.rows.get(&ROLES, &role_name(name)?).await?;
        role.ok_or_else(|| invalid(format!("unknown role {name:?}: write it to auth/token/roles")))
    }
}
