//! Roles of programs and their secret ids, as they are stored.

use std::collections::BTreeMap;

use aspen_api::Lineage;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::token_settings::TokenSettings;
use crate::Failure;
use crate::arguments::{Arguments, moment};
use crate::failure::invalid;
use crate::networks::Networks;
use crate::random::{hash, hex_id, is_hash_of, uuid};
use crate::rows::{Name, SealedTable, SealedTxn, lineage_json, sealed, sealed_with_lineage};

pub(super) const ROLES: SealedTable<Name, Role> =
    sealed("approles", "__secrets:system/approle/role/{}/{}");
/// The names of roles, by the hashes of their ids: an id lets a program log in, and keys are not encrypted.
pub(super) const ROLE_IDS: SealedTable<Name, String> =
    sealed("approle_ids", "__secrets:system/approle/id/{}/{}");
/// Secret ids, by `ROLE/ACCESSOR`.
pub(super) const SECRET_IDS: SealedTable<Name, SecretId> = sealed_with_lineage::<Name, SecretId>(
    "approle_secret_ids",
    "__secrets:system/approle/secret/{}/{}",
)
.credentials("AppRole secret ID", |(_, name), row| (name, row.lineage));

/// A role.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Role {
    pub(super) role_id: String,
    /// Accessors are no secret. This keeps them from revealing a weak secret id that a caller has chosen.
    salt: String,
    #[serde(flatten)]
    pub(super) tokens: TokenSettings,
    /// Seconds; 0 is none.
    pub(super) secret_id_ttl: u64,
    pub(super) secret_id_num_uses: u64,
    /// Where logins must come from.
    #[serde(default)]
    pub(super) secret_id_bound_cidrs: Networks,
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
            salt: hex_id(),
            tokens: TokenSettings::default(),
            secret_id_ttl: 0,
            secret_id_num_uses: 0,
            secret_id_bound_cidrs: Networks::default(),
        }
    }

    /// Takes over what the arguments have.
    pub(super) fn update(&mut self, arguments: Arguments<'_>) -> Result<(), Failure> {
        if arguments.flag("bind_secret_id")? == Some(false) {
            return Err(invalid("bind_secret_id cannot be false: the role ID is no secret"));
        }
        arguments.ignore(&["local_secret_ids"]);
        self.tokens.update(arguments)?;
        self.secret_id_ttl = arguments.seconds("secret_id_ttl")?.unwrap_or(self.secret_id_ttl);
        self.secret_id_num_uses =
            arguments.number("secret_id_num_uses")?.unwrap_or(self.secret_id_num_uses);
        let login_networks = arguments.either("secret_id_bound_cidrs", "bound_cidr_list")?;
        if let Some(networks) = Networks::read(arguments, login_networks)? {
            self.secret_id_bound_cidrs = networks;
        }
        Ok(())
    }

    /// The role as Vault shows it. Each setting has one name, so that a client can change it and write it back.
    pub(super) fn shown(&self) -> Value {
        let mut shown = json!(self);
        if let Value::Object(fields) = &mut shown {
            fields.remove("role_id");
            fields.remove("salt");
        }
        shown["bind_secret_id"] = json!(true);
        shown["local_secret_ids"] = json!(false);
        shown
    }

    /// The accessor of a secret id, by which a login finds its row.
    pub(super) fn accessor_of(&self, secret_id: &str) -> String {
        hash(&format!("{}{}", self.salt, hash(secret_id)))[..32].to_owned()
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
    pub(super) fn save(&self, txn: &SealedTxn, key: &Name, now_ms: u64) -> Result<(), Failure> {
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
            "expiration_time": self.expires_ms.map_or("0001-01-01T00:00:00Z".to_owned(), moment),
            "last_updated_time": moment(self.created_ms),
            "metadata": self.meta,
            "cidr_list": self.networks,
            "token_bound_cidrs": self.token_networks,
            "secret_id_num_uses": self.uses,
            "secret_id_ttl": self.ttl,
        })
    }
}
