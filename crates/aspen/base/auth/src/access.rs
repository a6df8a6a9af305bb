//! Checks that a token's capabilities cover the permissions that a request needs.

use std::sync::Arc;

use aspen_api::codec::Wire;
use aspen_api::{Action, KeyRange, KeySet, NamedRight, Needs, Over, Prefix, Right, Role, Scope};
use aspen_api::{WASM_JOBS, runs_commands};
use thiserror::Error;

use crate::Capability;
use crate::rights::Rights;

const ACTIONS: [Action; 3] = [Action::Read, Action::Write, Action::Delete];

/// What a token does not allow, and the capability that would.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("the token does not allow this caller to {0}")]
pub struct Denied(String);

impl Denied {
    fn lacking(what: &str, capability: impl std::fmt::Display) -> Self {
        Self(format!("{what}: it lacks the capability {capability}"))
    }
}

/// What a verified token allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    rights: Arc<Rights>,
    /// The assigned capabilities, and those of the roles among them.
    capabilities: Arc<[Capability]>,
    /// The rights among them that are about named things.
    named: Arc<[NamedRight]>,
    /// The keys for each of [`ACTIONS`].
    keys: Arc<[KeySet; 3]>,
}

/// The keys on which some rights allow an action.
fn keys_for(rights: &Rights, action: Action) -> KeySet {
    let assigned = rights.assigned.iter().filter_map(|own| own.scope(action));
    let mut ranges: Vec<_> = assigned.map(KeyRange::from).collect();
    for prefix in
        rights.roles.iter().flat_map(|role| &role.capabilities).filter_map(|own| own.scope(action))
    {
        let is_closed = |protected: &&Prefix| !prefix.as_bytes().starts_with(protected.as_bytes());
        let closed = KeySet::under(rights.protected.prefixes.iter().filter(is_closed).cloned());
        ranges.extend(KeySet::under([prefix]).and(&closed.complement()).into_ranges());
    }
    KeySet::of(ranges)
}

impl Grant {
    pub(crate) fn new(capabilities: Vec<Capability>) -> Self {
        Self::of(Rights::of(capabilities))
    }

    /// What some rights allow.
    pub fn of(rights: Rights) -> Self {
        let of_roles = rights.roles.iter().flat_map(|role| &role.capabilities);
        let capabilities: Arc<[_]> = rights.assigned.iter().chain(of_roles).cloned().collect();
        let named = capabilities.iter().filter_map(|own| match own {
            Capability::Named { right } => Some(right.clone()),
            _ => None,
        });
        let keys = Arc::new(ACTIONS.map(|action| keys_for(&rights, action)));
        Self { named: named.collect(), capabilities, keys, rights: Arc::new(rights) }
    }

    /// The same with further rights over named things, which [`Self::rights`] does not list.
    pub(crate) fn and(self, more: Vec<NamedRight>) -> Self {
        let further = more.iter().cloned().map(Capability::from);
        let capabilities = self.capabilities.iter().cloned().chain(further).collect();
        Self { capabilities, named: self.named.iter().cloned().chain(more).collect(), ..self }
    }

    /// What it comes from.
    pub fn rights(&self) -> &Rights {
        &self.rights
    }

    /// Its capabilities, with those of its roles. For keys, ask [`Self::keys`]: some may be protected.
    pub fn capabilities(&self) -> &[Capability] {
        &self.capabilities
    }

    /// The keys on which it allows an action. Reserved keys among them still need an administrator.
    pub fn keys(&self, action: Action) -> &KeySet {
        &self.keys[action as usize]
    }

    /// Whether it allows all that a capability allows.
    pub fn covers(&self, wanted: &Capability) -> bool {
        if wanted.prefix().is_none() {
            return self.capabilities.iter().any(|own| own.contains(wanted));
        }
        ACTIONS
            .into_iter()
            .all(|action| self.keys(action).includes(&KeySet::under(wanted.scope(action))))
    }

    /// Whether it lacks a capability of an earlier grant. Protected keys do not count.
    pub fn has_lost(&self, earlier: &Self) -> bool {
        let mut all =
            earlier.capabilities.iter().filter(|old| !matches!(old, Capability::Role { .. }));
        all.any(|old| !self.capabilities.iter().any(|own| own.contains(old)))
    }

    /// Whether it allows everything.
    pub fn is_admin(&self) -> bool {
        self.capabilities.contains(&Capability::ClusterAdmin {})
    }

    /// Whether it gives a role for a named thing.
    pub fn allows(&self, role: Role, scope: Scope, name: &str) -> bool {
        self.is_admin() || self.named.iter().any(|own| own.allows(role, scope, name))
    }

    /// Its rights over named things; `None` for an administrator, who has all.
    pub fn named_rights(&self) -> Option<Arc<[NamedRight]>> {
        (!self.is_admin()).then(|| self.named.clone())
    }

    /// The policies of the secrets system that hold for it.
    pub fn policies(&self) -> impl Iterator<Item = &str> {
        self.capabilities.iter().filter_map(|own| match own {
            Capability::Policy { name } => Some(name.as_str()),
            _ => None,
        })
    }

    /// Whether the capabilities cover `needs`, as far as that can be told from the request. Of the keys
    /// of a lease it cannot: for them this returns the keys on which the caller may do what the request
    /// does with them, reserved ones left out. `None` is all keys.
    pub fn permits(&self, needs: &Needs<'_>) -> Result<Option<KeySet>, Denied> {
        if self.is_admin() {
            return Ok(None);
        }
        match needs {
            Needs::Open | Needs::AnyToken => Ok(None),
            Needs::Admin(what) | Needs::AdminOf(_, what) => Err(Denied::lacking(what, "admin")),
            Needs::Rights(rights) => rights.iter().try_fold(None, |reach, right| {
                let own = self.right(*right)?;
                Ok(match (reach, own) {
                    (Some(reach), Some(own)) => Some(own.and(&reach)),
                    (reach, own) => reach.or(own),
                })
            }),
        }
    }

    fn right(&self, right: Right<'_>) -> Result<Option<KeySet>, Denied> {
        let Right { action, over } = right;
        if let Some(prefix) = over.reserved_prefix() {
            return Err(Denied::lacking(
                &format!("reach keys under the reserved prefix {prefix:?}"),
                "admin",
            ));
        }
        let is_enough = |own: &NamedRight| action == Action::Read || own.role != Role::Read;
        match over {
            Over::Key(key) | Over::Name(key)
                if self.keys(action).around(key.as_bytes()).is_some() => {}
            Over::Key(key) | Over::Name(key) => {
                let protection = self.protection(|prefix| prefix.contains(key));
                let what = format!("{action} the key {key:?}{protection}");
                return Err(Denied::lacking(&what, format_args!("{action}:{key}")));
            }
            Over::Range(range) => self.range(action, range)?,
            Over::Blobs if self.named.iter().any(|own| needs_blobs(own, action)) => {}
            Over::Blobs => self.some(action)?,
            Over::Named(scope, name) if self.allows(action.role(), scope, name) => {}
            Over::Named(scope, name) => return Err(denied(action, scope, name)),
            Over::AnyName(scope)
                if self.named.iter().any(|own| own.is_in(scope) && is_enough(own)) => {}
            Over::AnyName(scope) => {
                let what = format!("use any {}", scope.name());
                return Err(Denied::lacking(&what, least(action, scope, "PREFIX")));
            }
            Over::AnyScope if !self.named.is_empty() => {}
            Over::AnyScope => return Err(Denied(format!("{action} any job, log or repository"))),
            Over::LeaseKeys => {
                self.some(action)?;
                let reach = self.keys(action).and(&KeySet::unreserved());
                reach
                    .check()
                    .map_err(|_| Denied("use leases: its roles name too many prefixes".into()))?;
                return Ok(Some(reach));
            }
        }
        Ok(None)
    }

    /// A remark for a refusal, if it is about protected keys.
    fn protection(&self, is_reached: impl Fn(&&Prefix) -> bool) -> String {
        let found = self.rights.protected.prefixes.iter().find(is_reached);
        found.map(|prefix| format!(" ({prefix} is protected from roles)")).unwrap_or_default()
    }

    fn range(&self, action: Action, range: &KeyRange) -> Result<(), Denied> {
        let is_inside =
            |own: &KeyRange| own.end().is_none_or(|own| range.end().is_some_and(|end| end <= own));
        if self.keys(action).around(range.start()).is_some_and(is_inside) {
            return Ok(());
        }
        let start = range.start();
        let mut starts = (0..=start.len()).rev().map(|length| &start[..length]);
        let common = starts.find(|prefix| range.is_within(prefix)).unwrap_or_default();
        let protection = self.protection(|prefix| range.reaches(prefix.as_bytes()));
        let what = format!("{action} all keys of {range}{protection}");
        Err(Denied::lacking(
            &what,
            format_args!("{action}:{}", String::from_utf8_lossy(common).escape_debug()),
        ))
    }

    fn some(&self, action: Action) -> Result<(), Denied> {
        if self.capabilities.iter().any(|own| own.scope(action).is_some()) {
            Ok(())
        } else {
            Err(Denied::lacking(&format!("{action} any key"), format_args!("{action}:PREFIX")))
        }
    }
}

/// Whether a right allows an action on daemons, jobs or volumes. Their programs, values and files are blobs.
fn needs_blobs(right: &NamedRight, action: Action) -> bool {
    let scopes = [Scope::Daemons, Scope::Jobs, Scope::Workers, Scope::Commands, Scope::Volumes];
    scopes.contains(&right.scope) && right.role >= action.role()
}

/// The narrowest capability for an action on a named thing.
fn least(action: Action, scope: Scope, name: &str) -> Capability {
    NamedRight::least(action.role(), scope, name)
        .map_or(Capability::ClusterAdmin {}, Capability::from)
}

/// Says what a caller may not do with a named thing.
fn denied(action: Action, scope: Scope, name: &str) -> Denied {
    let what = match scope {
        Scope::Logs => format!("{action} the logs {name}*"),
        Scope::Daemons => format!("use the daemons {name}*"),
        Scope::Jobs if runs_commands(name) && action != Action::Read => "run commands".into(),
        Scope::Jobs if name == WASM_JOBS => "run modules on nodes".into(),
        Scope::Jobs => format!("use jobs of the type {name}"),
        Scope::Workers => format!("be a worker for jobs of the type {name}"),
        Scope::Pipelines => "start runs, which execute commands".into(),
        _ => "do this".into(),
    };
    Denied::lacking(&what, least(action, scope, name))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use aspen_api::cluster::{GetHealth, InitCluster};
    use aspen_api::kv::{
        Compare, Lifetime, NumberRange, ReadKey, ScanKeys, Transact, TransactionOperation,
        WriteOperation,
    };
    use aspen_api::lease::{LeaseGrant, LeaseKeepalive, LeaseRevoke, LeaseTimeToLive};
    use aspen_api::{LeaseId, Prefix, Request};

    use super::*;

    fn key(text: &str) -> aspen_api::Key {
        text.parse().unwrap()
    }

    fn grant(capabilities: &[&str]) -> Grant {
        Grant::new(capabilities.iter().map(|text| text.parse().unwrap()).collect())
    }

    fn may(capabilities: &[&str], request: impl Request) -> bool {
        let grant = grant(capabilities);
        grant.permits(&request.needs()).is_ok()
    }

    fn set(text: &str) -> WriteOperation {
        WriteOperation::set(key(text), "v")
    }

    fn write(text: &str) -> Transact {
        Transact::always([set(text)])
    }

    fn delete(text: &str) -> Transact {
        Transact::always([WriteOperation::Delete { key: key(text) }])
    }

    #[test]
    fn each_key_needs_its_capability() {
        assert!(may(&["read:app/"], ReadKey::newest(key("app/x"))));
        assert!(!may(&["read:app/"], ReadKey::newest(key("app"))));
        assert!(!may(&["read:app/"], write("app/x")));
        assert!(may(&["write:app/"], write("app/x")));
        assert!(may(&["full:app/"], delete("app/x")));
        assert!(!may(&["write:app/"], delete("app/x")));
        assert!(!may(&[], ReadKey::newest(key("app/x"))));
        assert!(may(&[], GetHealth {}));
    }

    #[test]
    fn what_an_answer_shows_must_be_readable() {
        let compares = || vec![Compare::value(key("other"), None)];
        let swap = || Transact { compares: compares(), ..write("a") };
        assert!(!may(&["full:a"], swap()));
        assert!(may(&["full:a", "read:other"], swap()));
        let add = || {
            let range = NumberRange::Unsigned;
            let amount = 1;
            let is_subtraction = false;
            let add = TransactionOperation::Add { key: key("a"), amount, is_subtraction, range };
            Transact::always([add])
        };
        assert!(!may(&["write:a"], add()), "the answer tells the number");
        assert!(may(&["write:a", "read:a"], add()));
    }

    #[test]
    fn every_step_of_every_branch_counts() {
        assert!(may(&["write:a"], Transact::always([set("a"), set("ab")])));
        assert!(!may(&["write:a"], Transact::always([set("a"), set("b")])));
        let otherwise = vec![TransactionOperation::Read { key: key("b") }];
        let txn = Transact { compares: vec![], then: vec![], otherwise };
        assert!(!may(&["full:a"], txn.clone()));
        assert!(may(&["read:b"], txn));
    }

    #[test]
    fn scans_need_their_whole_prefix() {
        let scan = |prefix: &str| ScanKeys::newest(prefix.parse::<Prefix>().unwrap());
        assert!(may(&["read:app/"], scan("app/x")));
        assert!(!may(&["read:app/"], scan("app")));
        assert!(!may(&["read:"], scan("")), "it would reach reserved keys");
        assert!(may(&["admin"], scan("")));
    }

    #[test]
    fn reserved_keys_and_the_cluster_need_an_admin() {
        assert!(!may(&["full:"], ReadKey::newest(key("_sys:x"))));
        assert!(!may(&["full:"], Transact::always([set("a"), set("dns:x")])));
        assert!(may(&["admin"], ReadKey::newest(key("_sys:x"))));
        assert!(!may(&["full:", "delegate"], InitCluster {}));
        assert!(may(&["admin"], InitCluster {}));
    }

    #[test]
    fn commands_and_hooks_are_not_among_the_jobs_of_a_prefix() {
        let allows = |capabilities: &[&str], over| {
            grant(capabilities).permits(&Needs::right(Action::Write, over)).is_ok()
        };
        assert!(
            allows(&["job:mail."], Over::Named(Scope::Jobs, "mail.send"))
                && allows(&["job:wasm"], Over::Named(Scope::Jobs, "wasm"))
                && allows(&["job:"], Over::Named(Scope::Jobs, "shellfish"))
        );
        assert!(
            allows(&["shell"], Over::Named(Scope::Jobs, "shell"))
                && allows(&["worker:shell"], Over::Named(Scope::Workers, "shell"))
        );
        assert!(
            allows(&["worker:"], Over::Named(Scope::Workers, "resize"))
                && allows(&["admin"], Over::Named(Scope::Jobs, "hook:a"))
        );
        assert!(
            allows(&["shell"], Over::Named(Scope::Jobs, "shell:db"))
                && allows(&["worker:shell"], Over::Named(Scope::Workers, "shell:db"))
        );
        for (capabilities, over) in [
            (&["job:mail."][..], Over::Named(Scope::Jobs, "mail")),
            (&["job:", "job:shell", "worker:shell", "full:"], Over::Named(Scope::Jobs, "shell")),
            (&["job:", "job:shell:"], Over::Named(Scope::Jobs, "shell:db")),
            (&["worker:", "worker:shell:web"], Over::Named(Scope::Workers, "shell:db")),
            (&["worker:shell:team"], Over::Named(Scope::Workers, "shell:team-b")),
            (&["shell"], Over::Named(Scope::Jobs, "shellfish")),
            (&["worker:", "worker:shel", "shell"], Over::Named(Scope::Workers, "shell")),
            (&["job:", "job:hook:", "shell"], Over::Named(Scope::Jobs, "hook:a")),
            (&["worker:", "worker:hook:"], Over::Named(Scope::Workers, "hook:a")),
            (&["job:", "job:was", "shell"], Over::Named(Scope::Jobs, "wasm")),
            (&["worker:", "worker:w", "job:wasm"], Over::Named(Scope::Workers, "wasm")),
            (&["job:"], Over::Named(Scope::Workers, "resize")),
            (&["worker:", "full:"], Over::AnyName(Scope::Jobs)),
        ] {
            assert!(!allows(capabilities, over), "{capabilities:?} {over:?}");
        }
    }

    /// What a token may do to a lease that holds `keys`.
    fn may_to_lease(capabilities: &[&str], request: impl Request, keys: &[&str]) -> bool {
        match grant(capabilities).permits(&request.needs()) {
            Err(_) => false,
            Ok(reach) => {
                let holds = |reach: &KeySet, key: &&str| reach.around(key.as_bytes()).is_some();
                reach.is_none_or(|reach| keys.iter().all(|key| holds(&reach, key)))
            }
        }
    }

    #[test]
    fn what_is_done_to_a_lease_is_done_to_its_keys() {
        let lease_id = LeaseId(1);
        let revoke = || LeaseRevoke { lease_id };
        let renew = || LeaseKeepalive { lease_id };
        let list = || LeaseTimeToLive { lease_id, should_include_keys: true };
        let attach = || {
            let lifetime = Lifetime::Lease { lease_id };
            let mine = WriteOperation::Set { key: key("app/new"), value: "v".into(), lifetime };
            Transact::always([mine])
        };
        let own = &["app/1", "app/2"][..];
        assert!(may_to_lease(&["delete:app/"], revoke(), own));
        assert!(!may_to_lease(&["delete:app/1", "write:app/", "read:app/"], revoke(), own));
        assert!(may_to_lease(&["write:app/"], renew(), own));
        assert!(!may_to_lease(&["write:zzz/", "full:app/1"], renew(), own));
        assert!(may_to_lease(&["read:app/1", "read:app/2"], list(), own));
        assert!(!may_to_lease(&["full:app/1"], list(), own));
        assert!(may_to_lease(&["write:app/"], attach(), own));
        assert!(!may_to_lease(&["write:app/new"], attach(), own));
        for reserved in ["__coord:lock/a", "_sys:revoked/x"] {
            let keys = &["app/1", reserved];
            assert!(!may_to_lease(&["full:"], revoke(), keys));
            assert!(!may_to_lease(&["full:"], renew(), keys));
            assert!(!may_to_lease(&["full:"], list(), keys));
            assert!(!may_to_lease(&["full:"], attach(), keys));
            assert!(may_to_lease(&["admin"], revoke(), keys));
        }
        assert!(!may(&["read:"], revoke()), "not even one without keys");
    }

    #[test]
    fn a_lease_is_granted_to_who_can_use_it() {
        assert!(!may(&["read:"], LeaseGrant { ttl_seconds: 1, lease_id: None }));
        assert!(may(&["write:x"], LeaseGrant { ttl_seconds: 1, lease_id: None }));
    }
}
