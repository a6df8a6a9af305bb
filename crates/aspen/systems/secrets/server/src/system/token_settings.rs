//! The settings that a role gives to the tokens of its logins, for all login methods.

use serde::{Deserialize, Serialize};

use super::role::shorter;
use crate::failure::invalid;
use crate::limits::{MAX_PERIOD_SECONDS, MAX_TOKEN_POLICIES, MAX_TOKEN_SECONDS};
use crate::networks::Networks;
use crate::token::{DEFAULT, ROOT, Token};
use crate::{Arguments, Failure, policy};

/// The fields have the names of Vault's arguments.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct TokenSettings {
    token_policies: Vec<String>,
    /// Times are in seconds, and 0 is none.
    token_ttl: u64,
    token_max_ttl: u64,
    token_explicit_max_ttl: u64,
    token_period: u64,
    token_num_uses: u64,
    token_no_default_policy: bool,
    /// Where the tokens work.
    pub(super) token_bound_cidrs: Networks,
}

impl TokenSettings {
    /// Takes over what the arguments have. `ttl` and `max_ttl` are the names of these two arguments.
    pub(super) fn update(
        &mut self,
        arguments: Arguments<'_>,
        [ttl, max_ttl]: [&str; 2],
    ) -> Result<(), Failure> {
        arguments.only("token_type", &["default", "service", "default-service"])?;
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
        let period = arguments.either("token_period", "period")?;
        for (field, name, most) in [
            (&mut self.token_ttl, ttl, MAX_TOKEN_SECONDS),
            (&mut self.token_max_ttl, max_ttl, MAX_TOKEN_SECONDS),
            (&mut self.token_explicit_max_ttl, "token_explicit_max_ttl", u64::MAX),
            (&mut self.token_period, period, MAX_PERIOD_SECONDS),
        ] {
            if let Some(seconds) = arguments.seconds(name)? {
                *field = seconds.min(most);
            }
        }
        self.token_num_uses = arguments.number("token_num_uses")?.unwrap_or(self.token_num_uses);
        if let Some(flag) = arguments.flag("token_no_default_policy")? {
            self.token_no_default_policy = flag;
        }
        if let Some(networks) = Networks::read(arguments, "token_bound_cidrs")? {
            self.token_bound_cidrs = networks;
        }
        Ok(())
    }

    /// The period and the longest life of its tokens; 0 is none. `token_max_ttl` limits the period of a
    /// periodic token, and not its life.
    pub(super) fn token_times(&self) -> (u64, u64) {
        match self.token_period {
            0 => (0, shorter(self.token_max_ttl, self.token_explicit_max_ttl)),
            period => (shorter(period, self.token_max_ttl), self.token_explicit_max_ttl),
        }
    }

    /// The token of a login at a path, without names and lineage.
    pub(super) fn token(&self, path: &str, now_ms: u64) -> Token {
        let mut policies = self.token_policies.clone();
        if !self.token_no_default_policy {
            policies.push(DEFAULT.to_owned());
        }
        policies.sort_unstable();
        policies.dedup();
        let (period, max_ttl) = self.token_times();
        let ttl = if period > 0 { period } else { shorter(self.token_ttl, MAX_TOKEN_SECONDS) };
        Token {
            path: path.to_owned(),
            max_ttl: self.token_explicit_max_ttl,
            period,
            is_renewable: true,
            uses: Some(self.token_num_uses).filter(|uses| *uses > 0),
            networks: self.token_bound_cidrs.clone(),
            ..Token::new(policies, shorter(ttl, max_ttl), now_ms)
        }
    }
}
