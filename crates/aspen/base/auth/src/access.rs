//! Checks that a token's capabilities cover the permissions that a request needs.

use std::sync::Arc;

use aspen_api::{Action, Key, KeyRange, KeySet, NamedRight, Needs, Over, Right, Role, Scope};
use aspen_api::{WASM_JOBS, runs_commands};
use thiserror::Error;

use crate::Capability;

/// What a token does not allow.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("the token does not allow this caller to {0}")]
pub struct Denied(String);

/// What a verified token allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    capabilities: Arc<[Capability]>,
    /// The rights among them that are about named things.
    named: Arc<[NamedRight]>,
}

impl Grant {
    pub(crate) fn new(capabilities: Vec<Capability>) -> Self {
        let named = capabilities.iter().filter_map(|own| match own {
            Capability::Named { right } => Some(right.clone()),
            _ => None,
        });
        Self { named: named.collect(), capabilities: capabilities.into() }
    }

    /// Its capabilities, as the token has them.
    pub fn capabilities(&self) -> &[Capability] {
        &self.capabilities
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
            Needs::Admin(what) | Needs::AdminOf(_, what) => Err(Denied((*what).to_owned())),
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
            return Err(Denied(format!("reach keys under the reserved prefix {prefix:?}")));
        }
        match over {
            Over::Key(key) | Over::Name(key) => self.key(action, key)?,
            Over::Range(range) => self.range(action, range)?,
            Over::Blobs if self.capabilities.iter().any(needs_blobs) => {}
            Over::Blobs if self.named.iter().any(|own| has_volume_role(own, action)) => {}
            Over::Blobs => self.some(action)?,
            Over::Named(scope, name) if self.allows(action.role(), scope, name) => {}
            Over::Named(scope, name) => return Err(denied(action, scope, name)),
            Over::AnyName(scope) if self.named.iter().any(|own| own.is_in(scope)) => {}
            Over::AnyName(scope) => return Err(Denied(format!("use any {}", scope.name()))),
            Over::AnyScope if !self.named.is_empty() => {}
            Over::AnyScope => return Err(Denied(format!("{action} any job, log or repository"))),
            Over::LeaseKeys => {
                self.some(action)?;
                let own =
                    KeySet::under(self.capabilities.iter().filter_map(|own| own.scope(action)));
                return Ok(Some(own.and(&KeySet::unreserved())));
            }
        }
        Ok(None)
    }

    fn key(&self, action: Action, key: &Key) -> Result<(), Denied> {
        if self.capabilities.iter().any(|own| own.allows_key(action, key)) {
            Ok(())
        } else {
            Err(Denied(format!("{action} the key {key:?}")))
        }
    }

    fn range(&self, action: Action, range: &KeyRange) -> Result<(), Denied> {
        if self.capabilities.iter().any(|own| own.allows_range(action, range)) {
            Ok(())
        } else {
            Err(Denied(format!("{action} all keys of {range}")))
        }
    }

    fn some(&self, action: Action) -> Result<(), Denied> {
        if self.capabilities.iter().any(|own| own.scope(action).is_some()) {
            Ok(())
        } else {
            Err(Denied(format!("{action} any key")))
        }
    }
}

/// Whether a capability is about daemons or jobs, whose programs and large values are blobs.
fn needs_blobs(capability: &Capability) -> bool {
    capability.is_in(&[Scope::Daemons, Scope::Jobs, Scope::Workers, Scope::Commands])
}

/// Whether a right allows an action in some volume, whose files are blobs.
fn has_volume_role(right: &NamedRight, action: Action) -> bool {
    right.scope == Scope::Volumes && right.role >= action.role()
}

/// Says what a caller may not do with a named thing.
fn denied(action: Action, scope: Scope, name: &str) -> Denied {
    Denied(match scope {
        Scope::Logs => format!("{action} the logs {name}*"),
        Scope::Daemons => format!("use the daemons {name}*"),
        Scope::Jobs if runs_commands(name) => {
            "run commands; that needs the capability `shell`".into()
        }
        Scope::Jobs if name == WASM_JOBS => {
            "run modules on nodes; that needs the capability `job:wasm`".into()
        }
        Scope::Jobs => format!("use jobs of the type {name}"),
        Scope::Workers => format!("be a worker for jobs of the type {name}"),
        Scope::Pipelines => {
            "start runs, which execute commands: it lacks the capability pipelines".into()
        }
        _ => {
            let needed = NamedRight { scope, role: action.role(), prefix: name.to_owned() };
            format!("do this: it lacks the capability {needed}")
        }
    })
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

    fn key(text: &str) -> Key {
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
