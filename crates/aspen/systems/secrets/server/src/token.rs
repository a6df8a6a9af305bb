//! Tokens of the secrets system: who a caller is, and for how long.
//!
//! A token is a random secret. The store has its hash under its accessor, so that no reader of the store gets a
//! token. A token names its ancestors, and is valid only while all of them are.

use std::collections::BTreeMap;
use std::future::ready;

use aspen_api::{Lineage, SecretText};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::arguments::moment;
use crate::limits::MAX_TOKEN_SECONDS;
use crate::mounts::{Mounts, TOKEN_MOUNT};
use crate::networks::Networks;
use crate::policy::Alias;
use crate::random::{Ticket, hash, is_hash_of};
use crate::rows::{SealedTable, SealedTxn, lineage_json, sealed_with_lineage};
use crate::{Failure, Rows};

/// The tokens by their accessors. A row ends with its token.
pub(crate) const TOKENS: SealedTable<String, Token> =
    sealed_with_lineage::<String, Token>("secret_tokens", "__secrets:system/token/{}")
        .credentials("token for secrets", |accessor, row| (accessor, row.lineage));

/// The start of the text of a token.
pub(crate) const PREFIX: &str = "hvs.";
/// The policy that allows everything.
pub(crate) const ROOT: &str = "root";
/// The policy that tokens get unless they are created without it.
pub(crate) const DEFAULT: &str = "default";

/// A token's stored state.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Token {
    /// The hash of its text.
    pub(crate) hash: String,
    /// Accessors of the tokens that it descends from.
    pub(crate) ancestors: Vec<String>,
    /// Capability tokens of the cluster that it descends from, by their ids.
    pub(crate) issuers: Vec<String>,
    /// The keys that it ends with, also as an orphan.
    #[serde(with = "lineage_json")]
    pub(crate) lineage: Lineage,
    pub(crate) policies: Vec<String>,
    pub(crate) display_name: String,
    /// The path that created it.
    pub(crate) path: String,
    /// The role that created it, in the mount of that path.
    pub(crate) role: Option<String>,
    /// Who has logged in for it, or for its ancestor. It ends with the mount of that login.
    pub(crate) alias: Option<Alias>,
    pub(crate) meta: BTreeMap<String, String>,
    pub(crate) created_ms: u64,
    /// Seconds; 0 without an end.
    pub(crate) ttl: u64,
    pub(crate) expires_ms: Option<u64>,
    /// Seconds after its creation at which no renewal helps; 0 without. It never changes.
    pub(crate) max_ttl: u64,
    /// Seconds that each renewal adds, without a last one; 0 without.
    pub(crate) period: u64,
    pub(crate) is_renewable: bool,
    /// Calls that it can still make; `None` for any number.
    pub(crate) uses: Option<u64>,
    /// Where its callers must be.
    #[serde(default)]
    pub(crate) networks: Networks,
    /// An answer that it stands for. Such a token can do nothing else.
    pub(crate) wrapped: Option<Wrapped>,
}

/// An answer that waits for its reader.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Wrapped {
    pub(crate) body: String,
    pub(crate) path: String,
}

impl std::fmt::Debug for Wrapped {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "<answer of {:?}>", self.path)
    }
}

/// A token with its accessor.
#[derive(Clone, Debug)]
pub(crate) struct Known {
    pub(crate) accessor: String,
    pub(crate) token: Token,
}

impl Token {
    /// A token with an end, or without one for 0 seconds. It gets its text when it is stored.
    pub(crate) fn new(policies: Vec<String>, ttl: u64, now_ms: u64) -> Self {
        let expires_ms = (ttl > 0).then(|| now_ms.saturating_add(ttl.saturating_mul(1_000)));
        Self { policies, created_ms: now_ms, ttl, expires_ms, ..Self::default() }
    }

    /// Draws the secret. Returns its text and accessor.
    pub(crate) fn issue(&mut self) -> Ticket {
        let ticket = Ticket::new(PREFIX);
        self.hash = hash(&ticket.text);
        ticket
    }

    /// Whether `text` is this token, and its time is not over.
    pub(crate) fn is_valid(&self, text: &str, now_ms: u64) -> bool {
        is_hash_of(&self.hash, text) && self.is_alive(now_ms)
    }

    pub(crate) fn is_alive(&self, now_ms: u64) -> bool {
        self.expires_ms.is_none_or(|end| now_ms < end) && self.uses != Some(0)
    }

    /// Whether the login method that it comes from was disabled.
    pub(crate) fn has_lost_method(&self, mounts: &Mounts) -> bool {
        self.alias.as_ref().is_some_and(|alias| !mounts.has_id(&alias.mount))
    }

    /// Seconds until it ends, rounded up; 0 without an end.
    pub(crate) fn seconds_left(&self, now_ms: u64) -> u64 {
        self.expires_ms.map_or(0, |end| end.saturating_sub(now_ms).div_ceil(1_000))
    }

    /// Has it end after so many seconds, whatever renews it.
    pub(crate) fn limit(&mut self, seconds: u64) {
        let end = self.created_ms.saturating_add(seconds.saturating_mul(1_000));
        self.expires_ms = Some(self.expires_ms.map_or(end, |own| own.min(end)));
        self.max_ttl = if self.max_ttl == 0 { seconds } else { self.max_ttl.min(seconds) };
        self.ttl = if self.ttl == 0 { seconds } else { self.ttl.min(seconds) };
    }

    /// Gives it more time, as far as it may have more. `longest` is the life that its role allows, or 0.
    pub(crate) fn renew(&mut self, increment: Option<u64>, longest: u64, now_ms: u64) {
        let after = |start: u64, seconds: u64| start.saturating_add(seconds.saturating_mul(1_000));
        let wanted = match self.period {
            0 => increment.filter(|seconds| *seconds > 0).unwrap_or(self.ttl),
            period => period,
        };
        let mut end = after(now_ms, wanted);
        if self.period == 0 {
            end = end.min(after(self.created_ms, MAX_TOKEN_SECONDS));
        }
        for limit in [self.max_ttl, longest].into_iter().filter(|limit| *limit > 0) {
            end = end.min(after(self.created_ms, limit));
        }
        self.expires_ms = Some(end);
    }

    /// The field `auth` of an answer that hands out the token, or renews it.
    pub(crate) fn auth(&self, accessor: &str, text: &str, now_ms: u64) -> Value {
        json!({
            "client_token": text,
            "accessor": accessor,
            "policies": self.policies,
            "token_policies": self.policies,
            "metadata": if self.meta.is_empty() { Value::Null } else { json!(self.meta) },
            "lease_duration": self.seconds_left(now_ms),
            "renewable": self.is_renewable,
            "entity_id": self.entity_id(),
            "token_type": "service",
            "orphan": self.ancestors.is_empty(),
            "mfa_requirement": null,
            "num_uses": self.uses.unwrap_or(0),
        })
    }

    /// What a look-up tells. `text` is empty if the caller has only shown the accessor.
    pub(crate) fn shown(&self, accessor: &str, text: &str, now_ms: u64) -> Value {
        let mut shown = json!({
            "accessor": accessor,
            "creation_time": self.created_ms / 1_000,
            "creation_ttl": self.ttl,
            "display_name": self.display_name,
            "entity_id": self.entity_id(),
            "expire_time": self.expires_ms.map(moment),
            "explicit_max_ttl": self.max_ttl,
            "id": text,
            "issue_time": moment(self.created_ms),
            "meta": if self.meta.is_empty() { Value::Null } else { json!(self.meta) },
            "num_uses": self.uses.unwrap_or(0),
            "orphan": self.ancestors.is_empty(),
            "path": self.path,
            "policies": self.policies,
            "renewable": self.is_renewable,
            "ttl": self.seconds_left(now_ms),
            "type": "service",
        });
        if self.role.is_some() && self.path.starts_with(TOKEN_MOUNT) {
            shown["role"] = json!(self.role);
        }
        if self.period > 0 {
            shown["period"] = json!(self.period);
        }
        if !self.networks.is_empty() {
            shown["bound_cidrs"] = json!(self.networks);
        }
        shown
    }

    fn entity_id(&self) -> String {
        self.alias.as_ref().map(Alias::entity_id).unwrap_or_default()
    }

    pub(crate) fn created(&self) -> String {
        moment(self.created_ms)
    }

    pub(crate) fn creation_ttl(&self) -> u64 {
        self.ttl
    }

    /// Writes its row.
    pub(crate) fn save(&self, txn: &SealedTxn, accessor: &str, now_ms: u64) -> Result<(), Failure> {
        let seconds = self.expires_ms.map(|_| self.seconds_left(now_ms));
        txn.set_credential(&TOKENS, &accessor.to_owned(), (self, &self.lineage), seconds)
    }

    /// Stores a new token, and returns its text.
    pub(crate) async fn store(mut self, rows: &Rows, now_ms: u64) -> Result<Issued, Failure> {
        let Ticket { text, accessor } = self.issue();
        rows.update(|txn| {
            txn.expect_absent(&TOKENS, &accessor);
            ready(self.save(&txn, &accessor, now_ms))
        })
        .await?;
        Ok(Issued { text: SecretText::new(text.to_string()), accessor, token: self })
    }
}

/// A new token.
pub(crate) struct Issued {
    pub(crate) text: SecretText,
    pub(crate) accessor: String,
    pub(crate) token: Token,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_renewed_up_to_its_last_end() {
        let mut token = Token { max_ttl: 100, is_renewable: true, ..Token::new(vec![], 60, 0) };
        assert_eq!(token.seconds_left(1), 60);
        assert!(token.is_alive(59_999) && !token.is_alive(60_000));
        token.renew(None, 0, 30_000);
        assert_eq!(token.seconds_left(30_000), 60);
        token.renew(Some(1_000), 0, 50_000);
        assert_eq!(token.seconds_left(50_000), 50, "the maximum holds");
        let mut periodic = Token { period: 10, ..Token::new(vec![], 10, 0) };
        periodic.renew(Some(5), 0, 1_000 * MAX_TOKEN_SECONDS * 2);
        assert_eq!(periodic.seconds_left(1_000 * MAX_TOKEN_SECONDS * 2), 10);
    }

    #[test]
    fn only_its_own_text_is_the_token() {
        let mut token = Token::new(vec![], 0, 0);
        let ticket = token.issue();
        assert!(token.is_valid(&ticket.text, u64::MAX));
        assert!(!token.is_valid(&Ticket::new(PREFIX).text, 0) && !token.is_valid("", 0));
        token.uses = Some(0);
        assert!(!token.is_valid(&ticket.text, 0));
    }
}
