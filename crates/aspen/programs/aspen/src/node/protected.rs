//! Protects the rows that grant access to secrets. Only the system that owns such a row writes it: no client,
//! through any listener and with any token, and no plugin.
//!
//! Values of secrets are sealed, so they cannot be forged. But a writer could put an old row back, take back
//! the revocation of a token, or submit a job that a worker runs with its secrets.

use std::sync::Arc;

use aspen_api::kv::{ReadKey, ReadResult, Transact, TransactResult, TransactionOperation};
use aspen_api::service::{BoxFuture, Interceptor};
use aspen_api::{ApiError, ErrorCode, Key, KeySet};
use aspen_kv::{Intercepted, ReplicatedState, Store};
use aspen_part::AnyStore;

/// The start of the keys, and the commands of `aspen` that change them, if any does.
const PROTECTED: [(&str, &str); 32] = [
    ("__secrets:", "secret"),
    ("_sys:issued-token/", "token"),
    ("_sys:name/", "user"),
    ("_sys:access/", "role"),
    ("_sys:console/", "console"),
    ("_system:s3:key:", "s3 key"),
    ("_sys:token-key/", "token revoke-key"),
    ("_sys:token-rule/", ""),
    ("_sys:revoked-token/", "token revoke"),
    // These decide who can be a member, and members get the seal key.
    ("_sys:mesh-secret:", "cluster rotate-secret"),
    ("_sys:invitation/", "cluster invite"),
    ("_sys:invited/", "cluster invite"),
    ("_sys:agent/", "cluster remove"),
    ("_sys:expunged/", "cluster expunge"),
    // The audit, and the marks that make members hand their data over.
    ("_sys:audit/", "audit"),
    ("_sys:leaving/", "cluster remove"),
    // Where all data is sent, and whether a restored cluster works.
    ("_sys:backup/", "backup schedule"),
    ("_sys:era/", "cluster release"),
    // Which ports members open, and whom they connect to.
    ("_sys:settings/", "cluster settings"),
    // What other clusters may read and write.
    ("_sys:federation/", "federation"),
    ("__aspen_origin:", "federation"),
    // A forged stream would store subjects that its author may not read.
    ("_sys:nats/", ""),
    // Nodes load these rows without the limits that a change must pass.
    ("_sys:doc/", "doc"),
    ("_sys:volume/", "volume"),
    // A direct write could publish an object, or end its lock.
    ("_system:s3:", ""),
    // Nodes sign these rows, and machines run what is signed.
    ("_sys:nix/", "nix"),
    // A forged reply would tell a client that its change has happened.
    ("_sys:reply/", ""),
    // These start commands on workers.
    ("_sys:job/", "job"),
    ("_sys:schedule/", "job"),
    ("_sys:hook/", "hook"),
    ("forge:", "repo"),
    ("_ci:", "ci"),
];

/// Refuses transactions that write a protected row.
pub(crate) struct Protected;

/// The store for plugins, whose authors choose the keys that they write.
pub(crate) fn guard(Store(state): Store<impl ReplicatedState>) -> AnyStore {
    AnyStore::new(Store(Intercepted::new(state, vec![Arc::new(Protected)])))
}

fn writes(operation: &TransactionOperation, prefix: &str) -> bool {
    let is_inside = |key: &Key| key.as_bytes().starts_with(prefix.as_bytes());
    match operation {
        TransactionOperation::Write { operation, .. } => is_inside(operation.key()),
        TransactionOperation::Add { key, .. } => is_inside(key),
        TransactionOperation::DeleteRange { range, .. } => range.reaches(prefix.as_bytes()),
        TransactionOperation::Read { .. } | TransactionOperation::ReadRange { .. } => false,
    }
}

impl Interceptor for Protected {
    fn read(&self, _: &ReadKey) -> Option<BoxFuture<'_, Result<ReadResult, ApiError>>> {
        None
    }

    fn transact(
        &self,
        transaction: &Transact,
        _: Option<&KeySet>,
    ) -> Option<BoxFuture<'_, Result<TransactResult, ApiError>>> {
        let steps = || transaction.then.iter().chain(&transaction.otherwise);
        let (prefix, command) =
            PROTECTED.into_iter().find(|(prefix, _)| steps().any(|step| writes(step, prefix)))?;
        let mut text = format!(
            "cannot change keys that start with {prefix}: they belong to a service of the cluster"
        );
        if !command.is_empty() {
            text += &format!(". Use \"aspen {command}\"");
        }
        Some(Box::pin(core::future::ready(Err(ApiError::new(ErrorCode::Forbidden, text)))))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use aspen_api::Prefix;
    use aspen_api::kv::WriteOperation;

    use super::*;

    #[tokio::test]
    async fn a_plugin_writes_no_row_that_gives_rights_to_secrets() {
        use aspen_api::KeyValueStore;
        let store = guard(Store(Arc::new(aspen_kv::MemoryStore::new())));
        let set = async |key: &str| store.set(key.parse().unwrap(), "").await.map(drop);
        assert_eq!(set("plugins/a").await, Ok(()));
        assert_eq!(set("_sys:revoked-token/00").await.unwrap_err().code, ErrorCode::Forbidden);
    }

    #[test]
    fn clients_write_all_keys_but_the_protected_ones() {
        let is_refused = |step: TransactionOperation| {
            let transaction = Transact { compares: vec![], then: vec![], otherwise: vec![step] };
            Protected.transact(&transaction, None).is_some()
        };
        let set = |key: &str| WriteOperation::set(key.parse().unwrap(), "").into();
        let clear = |prefix: &str| TransactionOperation::DeleteRange {
            range: prefix.parse::<Prefix>().unwrap().into(),
            should_return_previous: false,
        };
        let revoked = aspen_auth::revocation_key(&aspen_auth::TokenId([0; 32]));
        assert!(is_refused(WriteOperation::Delete { key: revoked }.into()));
        assert!(is_refused(set("__secrets:system/mounts")) && !is_refused(set("_sys:own")));
        assert!(["", "_sys:", "__secrets:system/"].map(clear).into_iter().all(is_refused));
        assert!(!is_refused(clear("a")));
    }
}
