//! Roles of programs and their secret ids, as they are stored.

use std::collections::BTreeMap;

use aspen_api::Lineage;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::Failure;
use crate::arguments::{Arguments, moment};
use crate::failure::invalid;
use crate::limits::{MAX_PERIOD_SECONDS, MAX_TOKEN_POLICIES, MAX_TOKEN_SECONDS};
use crate::networks::Networks;
use crate::policy;
use crate::random::{hash, is_hash_of, uuid};
use crate::rows::{SealedTable, SealedTxn, lineage_json, sealed, sealed_with_lineage};
use crate::token::{DEFAULT, ROOT, Token};

pub(super) const ROLES: SealedTable<String, Role> =
    sealed("approles", "__secrets:system/approle/role/{}");
/// The names of roles, by the hashes of their ids: an id lets a program log in, and keys are not encrypted.
pub(super) const ROLE_IDS: SealedTable<String, String> =
    sealed("approle_ids", "__secrets:system/approle/id/{}");
/// Secret ids, by the name of their role and their accessor.
pub(super) const SECRET_IDS: SealedTable<(String, String), SecretId> =
    sealed_with_lineage::<(String, String), SecretId>(
        "approle_secret_ids",
        "__secrets:system/approle/secret/{}/{}",
    )
    .credentials("AppRole secret ID", |(role, id), row| (format!("{id} of {role}"), row.lineage));

/// The path that creates the tokens of roles.
pub(super) const LOGIN: &str = "auth/approle/login";
/// The metadata of such a token that names its role.
pub(super) const ROLE_NAME: &str = "role_name";

/// A role.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Role {
    pub(super) role_id: String,
    token_policies: Vec<String>,
    /// Times are in seconds, and 0 is none.
    token_ttl: u64,
    token_max_ttl: u64,
    #[serde(default)]
    token_explicit_max_ttl: u64,
    token_period: u64,
    token_num_uses: u64,
    token_no_default_policy: bool,
    pub(super) secret_id_ttl: u64,
    pub(super) secret_id_num_uses: u64,
    /// Where logins must come from.
    #[serde(default)]
    pub(super) secret_id_bound_cidrs: Networks,
    /// Where its tokens work.
    #[serde(default)]
    pub(super) token_bound_cidrs: Networks,
}

/// A secret id of a role.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SecretId {
    hash: String,
    created_ms: u64,
    expires_ms: Option<u64>,
    ttl: u64,
    /// Logins that it is good for; 0 is any number.
    pub(super) uses: u64,
    pub(super) meta: BTreeMap<String, String>,
    /// Where logins must come from, beside the networks of the role.
    #[serde(default)]
    pub(super) networks: Networks,
    /// Where its tokens work, in place of the networks of the role.
    #[serde(default)]
    pub(super) token_networks: Networks,
    /// The keys that it ends with, and its tokens too.
    #[serde(with = "lineage_json")]
    pub(super) lineage: Lineage,
}

impl Role {
    pub(super) fn new() -> Self {
        Self {
            role_id: uuid(),
            token_policies: Vec::new(),
            token_ttl: 0,
            token_max_ttl: 0,
            token_explicit_max_ttl: 0,
            token_period: 0,
            token_num_uses: 0,
            token_no_default_policy: false,
            secret_id_ttl: 0,
            secret_id_num_uses: 0,
            secret_id_bound_cidrs: Networks::default(),
            token_bound_cidrs: Networks::default(),
        }
    }

    /// Takes over what the arguments have.
    pub(super) fn update(&mut self, arguments: Arguments<'_>) -> Result<(), Failure> {
        arguments.only("token_type", &["default", "service", "default-service"])?;
        if arguments.flag("bind_secret_id")? == Some(false) {
            return Err(invalid("bind_secret_id cannot be false: the role ID is no secret"));
        }
        let policies = match arguments.is_empty("token_policies") {
            // As in Vault, this takes all policies away, whatever the older name has.
            true => {
                arguments.accept(&["policies"]);
                "token_policies"
            }
            false => arguments.either("token_policies", "policies")?,
        };
        if let Some(policies) = arguments.list(policies)? {
            let policies = policy::names(policies);
            if policies.iter().any(|name| name == ROOT) || policies.len() > MAX_TOKEN_POLICIES {
                return Err(invalid(format!(
                    "a role has at most {MAX_TOKEN_POLICIES} policies, without root"
                )));
            }
            self.token_policies = policies;
        }
        for (field, name, most) in [
            (&mut self.token_ttl, "token_ttl", MAX_TOKEN_SECONDS),
            (&mut self.token_max_ttl, "token_max_ttl", MAX_TOKEN_SECONDS),
            (&mut self.token_explicit_max_ttl, "token_explicit_max_ttl", u64::MAX),
            (
                &mut self.token_period,
                arguments.either("token_period", "period")?,
                MAX_PERIOD_SECONDS,
            ),
            (&mut self.secret_id_ttl, "secret_id_ttl", u64::MAX),
        ] {
            if let Some(seconds) = arguments.seconds(name)? {
                *field = seconds.min(most);
            }
        }
        let number = |name, old| arguments.number(name).map(|new| new.unwrap_or(old));
        self.token_num_uses = number("token_num_uses", self.token_num_uses)?;
        self.secret_id_num_uses = number("secret_id_num_uses", self.secret_id_num_uses)?;
        if let Some(flag) = arguments.flag("token_no_default_policy")? {
            self.token_no_default_policy = flag;
        }
        let login_networks = arguments.either("secret_id_bound_cidrs", "bound_cidr_list")?;
        for (field, name) in [
            (&mut self.secret_id_bound_cidrs, login_networks),
            (&mut self.token_bound_cidrs, "token_bound_cidrs"),
        ] {
            if let Some(networks) = Networks::read(arguments, name)? {
                *field = networks;
            }
        }
        Ok(())
    }

    /// The role as Vault shows it. Each setting has one name, so that a client can change it and write it back.
    pub(super) fn shown(&self) -> Value {
        let mut shown = json!(self);
        if let Value::Object(fields) = &mut shown {
            fields.remove("role_id");
        }
        shown["bind_secret_id"] = json!(true);
        shown["token_type"] = json!("default");
        shown
    }

    /// The period and the longest life of its tokens; 0 is none. `token_max_ttl` limits the period of a
    /// periodic token, and not its life.
    pub(super) fn token_times(&self) -> (u64, u64) {
        match self.token_period {
            0 => (0, shorter(self.token_max_ttl, self.token_explicit_max_ttl)),
            period => (shorter(period, self.token_max_ttl), self.token_explicit_max_ttl),
        }
    }

    /// The token of a login with a secret id.
    pub(super) fn token(&self, name: &str, secret: SecretId, now_ms: u64) -> Token {
        let mut policies = self.token_policies.clone();
        if !self.token_no_default_policy {
            policies.push(DEFAULT.to_owned());
        }
        policies.sort_unstable();
        policies.dedup();
        let (period, max_ttl) = self.token_times();
        let ttl = if period > 0 { period } else { shorter(self.token_ttl, MAX_TOKEN_SECONDS) };
        let SecretId { mut meta, token_networks, lineage, .. } = secret;
        meta.insert(ROLE_NAME.to_owned(), name.to_owned());
        let networks = Some(token_networks).filter(|networks| !networks.is_empty());
        Token {
            display_name: "approle".to_owned(),
            path: LOGIN.to_owned(),
            meta,
            lineage,
            max_ttl: self.token_explicit_max_ttl,
            period,
            is_renewable: true,
            uses: Some(self.token_num_uses).filter(|uses| *uses > 0),
            networks: networks.unwrap_or_else(|| self.token_bound_cidrs.clone()),
            ..Token::new(policies, shorter(ttl, max_ttl), now_ms)
        }
    }
}

/// The lower of two limits, of which 0 is none.
pub(super) fn shorter(one: u64, other: u64) -> u64 {
    [one, other].into_iter().filter(|limit| *limit > 0).min().unwrap_or(0)
}

impl SecretId {
    /// A secret id that ends after so many seconds, or never for 0.
    pub(super) fn new(text: &str, ttl: u64, lineage: Lineage, now_ms: u64) -> Self {
        let expires_ms = (ttl > 0).then(|| now_ms.saturating_add(ttl.saturating_mul(1_000)));
        Self {
            hash: hash(text),
            created_ms: now_ms,
            expires_ms,
            ttl,
            uses: 0,
            meta: BTreeMap::new(),
            networks: Networks::default(),
            token_networks: Networks::default(),
            lineage,
        }
    }

    /// Writes its row, which ends with it.
    pub(super) fn save(
        &self,
        txn: &SealedTxn,
        key: &(String, String),
        now_ms: u64,
    ) -> Result<(), Failure> {
        let seconds = self.expires_ms.map(|end| end.saturating_sub(now_ms).div_ceil(1_000));
        txn.set_credential(&SECRET_IDS, key, (self, &self.lineage), seconds)
    }

    pub(super) fn is_valid(&self, text: &str, now_ms: u64) -> bool {
        is_hash_of(&self.hash, text) && self.is_alive(now_ms)
    }

    pub(super) fn is_alive(&self, now_ms: u64) -> bool {
        self.expires_ms.is_none_or(|end| now_ms < end)
    }

    pub(super) fn shown(&self, accessor: &str) -> Value {
        json!({
            "secret_id_accessor": accessor,
            "creation_time": moment(self.created_ms),
            "expiration_time": self.expires_ms.map(moment),
            "metadata": self.meta,
            "cidr_list": self.networks,
            "token_bound_cidrs": self.token_networks,
            "secret_id_num_uses": self.uses,
            "secret_id_ttl": self.ttl,
        })
    }
}
