//! The settings that a role gives to the tokens of its logins, for all login methods.

use serde::{Deserialize, Serialize};

use super::role::shorter;
use crate::failure::invalid;
use crate::limits::{MAX_PERIOD_SECONDS, MAX_TOKEN_POLICIES, MAX_TOKEN_SECONDS};
use crate::networks::Networks;
use crate::token::{DEFAULT, ROOT, Token};
use crate::{Arguments, Failure, Lifetimes, policy};

/// All mean a service token. A role keeps the word, since Terraform compares it.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum TokenType {
    #[default]
    Default,
    Service,
    DefaultService,
}

/// The fields have the names of Vault's arguments.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct TokenSettings {
    token_policies: Vec<String>,
    /// Times are in seconds, and 0 is none.
    pub(super) token_ttl: u64,
    token_max_ttl: u64,
    pub(super) token_explicit_max_ttl: u64,
    pub(super) token_period: u64,
    pub(super) token_num_uses: u64,
    pub(super) token_no_default_policy: bool,
    pub(super) token_type: TokenType,
    /// Where the tokens work.
    #[serde(serialize_with = "Networks::serialize_short")]
    pub(super) token_bound_cidrs: Networks,
}

impl TokenSettings {
    /// Takes over what the arguments have.
    pub(super) fn update(&mut self, arguments: Arguments<'_>) -> Result<(), Failure> {
        arguments.ignore(&["alias_metadata"]);
        if let Some(kind) = arguments.value("token_type").filter(|kind| *kind != "") {
            self.token_type = TokenType::deserialize(kind)
                .map_err(|_| invalid("unsupported token_type: use default or service"))?;
        }
        let policies = if arguments.is_empty("token_policies") {
            // As in Vault, this takes all policies away, whatever the older name has.
            arguments.accept(&["policies"]);
            "token_policies"
        } else {
            arguments.either("token_policies", "policies")?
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
        for (field, name, older) in [
            (&mut self.token_ttl, "token_ttl", "ttl"),
            (&mut self.token_max_ttl, "token_max_ttl", "max_ttl"),
            (&mut self.token_explicit_max_ttl, "token_explicit_max_ttl", "explicit_max_ttl"),
            (&mut self.token_period, "token_period", "period"),
        ] {
            *field = arguments.seconds(arguments.either(name, older)?)?.unwrap_or(*field);
        }
        if self.token_ttl > MAX_TOKEN_SECONDS {
            arguments.warn(too_long());
        }
        let uses = arguments.number(arguments.either("token_num_uses", "num_uses")?)?;
        self.token_num_uses = uses.unwrap_or(self.token_num_uses);
        if let Some(flag) = arguments.flag("token_no_default_policy")? {
            self.token_no_default_policy = flag;
        }
        if let Some(networks) =
            Networks::read(arguments, arguments.either("token_bound_cidrs", "bound_cidrs")?)?
        {
            self.token_bound_cidrs = networks;
        }
        Ok(())
    }

    /// The period and the longest life of its tokens; 0 is none. `token_max_ttl` limits the period of a
    /// periodic token, and not its life.
    pub(super) fn token_times(&self, mount: Lifetimes) -> (u64, u64) {
        let longest = shorter(self.token_max_ttl, mount.longest);
        match self.token_period.min(MAX_PERIOD_SECONDS) {
            0 => (0, shorter(longest, self.token_explicit_max_ttl)),
            period => (shorter(period, longest), self.token_explicit_max_ttl),
        }
    }

    /// The token of a login, without names and lineage.
    pub(super) fn token(&self, mount: Lifetimes, now_ms: u64) -> Token {
        let mut policies = self.token_policies.clone();
        if !self.token_no_default_policy {
            policies.push(DEFAULT.to_owned());
        }
        policies.sort_unstable();
        policies.dedup();
        let (period, max_ttl) = self.token_times(mount);
        let usual = mount.limit(Some(self.token_ttl), MAX_TOKEN_SECONDS).min(MAX_TOKEN_SECONDS);
        let ttl = if period > 0 { period } else { usual };
        Token {
            max_ttl: self.token_explicit_max_ttl,
            period,
            is_renewable: true,
            uses: Some(self.token_num_uses).filter(|uses| *uses > 0),
            networks: self.token_bound_cidrs.clone(),
            ..Token::new(policies, shorter(ttl, max_ttl), now_ms)
        }
    }
}

/// The warning for a setting that asks for more than tokens get.
pub(super) fn too_long() -> String {
    format!("a token without a period lives at most {} days", MAX_TOKEN_SECONDS / 86_400)
}
