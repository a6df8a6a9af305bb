//! New tokens. A token gets no more than its creator has, unless the creator has `sudo` or uses a role.

use std::collections::BTreeMap;

use serde_json::Value;

use super::role::shorter;
use super::token_roles::TokenRole;
use super::{Allowed, System, Task};
use crate::failure::invalid;
use crate::identity::Identity;
use crate::limits::{MAX_ANCESTORS, MAX_PERIOD_SECONDS, MAX_TOKEN_POLICIES, MAX_TOKEN_SECONDS};
use crate::policy::{self, Rights};
use crate::reply::{Outcome, Secret};
use crate::token::{DEFAULT, Issued, Known, ROOT, Token};
use crate::{Arguments, Failure, Lifetimes};

/// Maximum size in bytes of the metadata of a token.
const MAX_META_BYTES: usize = 16 << 10;

impl System {
    /// Creates a token that ends with the caller's, or an orphan.
    pub(super) async fn create(
        &self,
        allowed: &Allowed<'_>,
        is_orphan: bool,
        role_name: Option<&str>,
    ) -> Result<Outcome, Failure> {
        let Allowed { task, who, view } = allowed;
        let arguments = task.arguments();
        let role = self.token_role(role_name).await?;
        if role_name.is_some() && role.tokens.token_period == 0 {
            // Renewals follow the role, and would drop it.
            arguments.reject("period", "set token_period in the role")?;
        }
        let mount = view.mounts.find(task.path).map(|(_, mount, _)| mount.lifetimes());
        let rights = who.acl(view).rights(task.path);
        let is_trusted = who.is_root() || rights.has(Rights::SUDO);
        let wants_orphan = arguments.flag("no_parent")?.unwrap_or(false);
        if wants_orphan && !role.orphan && !is_trusted {
            return Err(invalid("root or sudo privileges required to create orphan token"));
        }
        let policies = policies(arguments, who, &role, is_trusted)?;
        let limits = (&role, mount.unwrap_or_default());
        let mut token = new_token(arguments, policies, limits, is_trusted, task.now_ms)?;
        (token.path, token.lineage) = (task.path.to_owned(), task.lineage()?);
        token.role = role_name.map(str::to_owned);
        if !role.path_suffix.is_empty() {
            token.path = format!("{}/{}", task.path, role.path_suffix);
        }
        if !is_orphan && !wants_orphan && !role.orphan {
            descend(&mut token, who)?;
        }
        restrict(&mut token, who)?;
        self.issue(token, task).await
    }

    /// Stores a new token, and answers with it.
    pub(super) async fn issue(&self, token: Token, task: &Task<'_>) -> Result<Outcome, Failure> {
        let Issued { text, accessor, token } = token.store(&self.rows, task.now_ms).await?;
        task.trail().name_new_token(&accessor);
        Ok(Outcome::Auth(Secret(token.auth(&accessor, text.expose(), task.now_ms))))
    }
}

/// The policies of a new token.
fn policies(
    arguments: Arguments<'_>,
    who: &Identity,
    role: &TokenRole,
    is_trusted: bool,
) -> Result<Vec<String>, Failure> {
    // A list with an empty name, as from `-policy=""`, asks for no policy. An empty list inherits, as in Vault.
    let asked = arguments.list("policies")?.filter(|_| !arguments.is_empty("policies"));
    let wants_default = !arguments.flag("no_default_policy")?.unwrap_or(false)
        && !role.tokens.token_no_default_policy
        && !role.forbids(DEFAULT);
    let usual = if role.has_policies() { &role.allowed_policies } else { &who.policies };
    let mut policies = asked.map_or_else(|| usual.clone(), policy::names);
    if policies.len() > MAX_TOKEN_POLICIES {
        return Err(invalid(format!("a token has at most {MAX_TOKEN_POLICIES} policies")));
    }
    let is_refused = |name: &str| role.forbids(name) || (role.has_policies() && !role.allows(name));
    if let Some(name) = policies.iter().find(|name| *name != DEFAULT && is_refused(name)) {
        return Err(invalid(format!("the role does not allow the policy {name:?}")));
    }
    if policies.iter().any(|name| name == ROOT) {
        return if who.is_root() {
            Ok(vec![ROOT.to_owned()])
        } else {
            Err(invalid("root tokens may not be created without parent token being root"))
        };
    }
    let held = policy::names(&who.policies);
    let may_give =
        |name: &str| is_trusted || role.has_policies() || held.iter().any(|own| own == name);
    if !policies.iter().all(|name| may_give(&policy::name(name))) {
        return Err(invalid("child policies must be subset of parent"));
    }
    policies.retain(|name| name != DEFAULT);
    if wants_default && may_give(DEFAULT) {
        policies.push(DEFAULT.to_owned());
    }
    policies.sort_unstable();
    Ok(policies)
}

/// A token as the arguments want it, within the limits of its role and of the mount.
fn new_token(
    arguments: Arguments<'_>,
    policies: Vec<String>,
    (role, mount): (&TokenRole, Lifetimes),
    is_trusted: bool,
    now_ms: u64,
) -> Result<Token, Failure> {
    arguments.reject("id", "the text of a token cannot be chosen")?;
    arguments.only("type", &["service", "default"])?;
    let (role_period, longest) = role.tokens.token_times(mount);
    let period = arguments.seconds("period")?.unwrap_or(0);
    if period > 0 && role_period == 0 && !is_trusted {
        return Err(invalid("root or sudo privileges required to create periodic token"));
    }
    if period > MAX_PERIOD_SECONDS {
        return Err(invalid(format!("a period has at most {MAX_PERIOD_SECONDS} seconds")));
    }
    let period = shorter(period, role_period);
    let max_ttl = arguments.seconds("explicit_max_ttl")?.unwrap_or(0);
    let max_ttl = shorter(max_ttl, role.tokens.token_explicit_max_ttl);
    let asked = arguments.seconds(arguments.either("ttl", "lease")?)?;
    let is_root = policies.iter().any(|name| name == ROOT);
    let ttl = match (period, asked.filter(|ttl| *ttl > 0).unwrap_or(role.tokens.token_ttl)) {
        // Only a root token lives for ever.
        (0, 0) if is_root => 0,
        (0, ttl) => mount.limit(Some(ttl), MAX_TOKEN_SECONDS).min(MAX_TOKEN_SECONDS),
        (period, _) => period,
    };
    let ttl = shorter(ttl, shorter(max_ttl, longest));
    let uses = shorter(arguments.number("num_uses")?.unwrap_or(0), role.tokens.token_num_uses);
    let name = arguments.text("display_name")?.filter(|name| !name.is_empty());
    Ok(Token {
        display_name: name.map_or("token".to_owned(), |name| format!("token-{name}")),
        meta: meta(arguments)?,
        max_ttl,
        period,
        is_renewable: arguments.flag("renewable")?.unwrap_or(true) && role.renewable && ttl > 0,
        uses: Some(uses).filter(|uses| *uses > 0),
        networks: role.tokens.token_bound_cidrs.clone(),
        ..Token::new(policies, ttl, now_ms)
    })
}

/// The texts that a creator adds to a token.
pub(super) fn meta(arguments: Arguments<'_>) -> Result<BTreeMap<String, String>, Failure> {
    let wrong = || invalid("the metadata must be an object with strings");
    let given = match arguments.value(arguments.either("meta", "metadata")?) {
        None => return Ok(BTreeMap::new()),
        Some(Value::String(text)) if text.is_empty() => return Ok(BTreeMap::new()),
        // AppRole takes it as JSON in a text.
        Some(Value::String(text)) => serde_json::from_str(text).map_err(|_| wrong())?,
        Some(value) => serde_json::from_value(value.clone()).map_err(|_| wrong())?,
    };
    let given: BTreeMap<String, String> = given;
    let bytes: usize = given.iter().map(|(name, text)| name.len() + text.len()).sum();
    if bytes > MAX_META_BYTES {
        Err(invalid(format!("the metadata has at most {MAX_META_BYTES} bytes")))
    } else {
        Ok(given)
    }
}

/// Applies the limits of a creator that hold for orphans too.
fn restrict(token: &mut Token, who: &Identity) -> Result<(), Failure> {
    if let Some(Known { token: creator, .. }) = &who.known {
        if creator.uses.is_some() {
            return Err(invalid("restricted use token cannot generate child tokens"));
        }
        if token.networks.is_empty() {
            token.networks = creator.networks.clone();
        }
    }
    // Each capability token has an end.
    let has_end = who.known.as_ref().is_none_or(|known| known.token.expires_ms.is_some());
    if has_end && token.expires_ms.is_none() {
        Err(invalid(
            "expiring root tokens cannot create non-expiring root tokens: pass a ttl or a period",
        ))
    } else {
        Ok(())
    }
}

/// Lets a token end with its creator.
fn descend(token: &mut Token, who: &Identity) -> Result<(), Failure> {
    (token.issuers, token.lineage) = (who.issuers.clone(), who.lineage.clone());
    match &who.known {
        Some(known) => {
            token.alias.clone_from(&known.token.alias);
            token.ancestors = known.token.ancestors.clone();
            token.ancestors.push(known.accessor.clone());
        }
        // A session ends every day, so the tokens of programs end with the person's name instead.
        None if who.is_session => token.issuers.clear(),
        None => {
            let left = who.seconds_left.max(1);
            token.limit(left);
        }
    }
    if token.ancestors.len() > MAX_ANCESTORS {
        Err(invalid(format!("tokens descend from at most {MAX_ANCESTORS} others")))
    } else {
        Ok(())
    }
}
