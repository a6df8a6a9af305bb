//! Routes key-value requests to the plugin that owns the key's prefix.
//!
//! A read of one key, and a transaction that changes one key, go to the plugin that has declared the key's
//! prefix and lists the request. Everything else goes to the store.

use std::sync::Arc;

use aspen_api::kv::{
    Compare, CompareTarget, Item, Lifetime, ReadKey, ReadResult, Relation, Transact,
    TransactResult, TransactionOperation, TransactionOutcome, WriteOperation,
};
use aspen_api::service::{BoxFuture, Interceptor};
use aspen_api::{ApiError, ErrorCode, Key, KeySet, KeyValueStore, Revision};
use aspen_plugin_api::Call;
use aspen_wasm_guest_sdk::{Data, Response};
use bytes::Bytes;

use crate::json;
use crate::plugins::{Plugins, ask, check_lease};

/// Sends requests about a plugin's keys to that plugin.
pub(crate) struct Intercept(pub(crate) Arc<Plugins>);

impl Intercept {
    /// The answer of the plugin that owns a key; `None` if the store answers.
    fn ask(
        &self,
        key: &Key,
        reach: Option<&KeySet>,
        call: impl FnOnce() -> Option<Call>,
    ) -> Option<BoxFuture<'static, Result<Response, ApiError>>> {
        // Most keys belong to no plugin. For them nothing is copied.
        let (name, slot) = self.0.owner(key.as_bytes())?;
        let call = call().filter(|call| slot.handles(&call.handle()))?;
        let allowed = check_lease(&call, reach);
        Some(Box::pin(async move {
            allowed?;
            match ask(&name, &slot, call).await? {
                // It is not known what a plugin did before it failed.
                Err(error) => {
                    let text = format!("the plugin {name} failed: {error}");
                    Err(ApiError::new(ErrorCode::InternalError, text))
                }
                Ok(answer) => response(&name, &answer),
            }
        }))
    }

    /// What the store has under a key, and its revision.
    async fn stored(&self, key: Key) -> Result<ReadResult, ApiError> {
        self.0.site.node.store.get_local(key).await
    }
}

impl Interceptor for Intercept {
    /// Reads a key from its plugin. The value has the history of what the store has under the key. If that is
    /// nothing, the plugin has made it up, and it is version 1 of now.
    fn read(&self, read: &ReadKey) -> Option<BoxFuture<'_, Result<ReadResult, ApiError>>> {
        if read.revision.is_some() {
            return None;
        }
        let answer = self.ask(&read.key, None, || Some(Call::ReadKey { key: read.key.clone() }))?;
        let key = read.key.clone();
        Some(Box::pin(async move {
            let Response::ReadResult { value } = answer.await? else { return Err(unexpected()) };
            let ReadResult { item: stored, revision } = self.stored(key).await?;
            let item = value.map(|value| match stored {
                Some(stored) => Item { value: value.0.into(), ..stored },
                None => made_up(value, revision),
            });
            Ok(ReadResult { item, revision })
        }))
    }

    fn transact(
        &self,
        transaction: &Transact,
        reach: Option<&KeySet>,
    ) -> Option<BoxFuture<'_, Result<TransactResult, ApiError>>> {
        let [TransactionOperation::Write { operation, .. }] = &transaction.then[..] else {
            return None;
        };
        let key = operation.key();
        let answer = self.ask(key, reach, || single(transaction))?;
        let key = key.clone();
        let transaction = transaction.clone();
        Some(Box::pin(async move {
            let (failed_compare, outcome) = outcome(answer.await?, &transaction)?;
            let revision = self.stored(key).await?.revision;
            Ok(TransactResult { failed_compare, outcomes: outcome.into_iter().collect(), revision })
        }))
    }
}

fn made_up(value: Data, revision: Revision) -> Item {
    Item {
        value: Bytes::from(value.0),
        version: 1,
        create_revision: revision,
        mod_revision: revision,
        expires_at_ms: None,
        lease_id: None,
    }
}

fn unexpected() -> ApiError {
    let text = "the plugin's answer does not fit the request";
    ApiError::new(ErrorCode::InternalError, text)
}

fn response(name: &str, answer: &[u8]) -> Result<Response, ApiError> {
    match json::read(answer) {
        Ok(Response::Error { code, message }) => {
            let kind = match code.as_str() {
                "PERMISSION_DENIED" | "KV_PREFIX_DENIED" | "FORBIDDEN" => ErrorCode::Forbidden,
                "NOT_FOUND" => ErrorCode::NotFound,
                "CAS_CONFLICT" | "CONFLICT" => ErrorCode::Conflict,
                "TIMEOUT" | "NOT_LEADER" | "SERVICE_UNAVAILABLE" => ErrorCode::Timeout,
                _ => ErrorCode::InvalidRequest,
            };
            Err(ApiError::new(kind, format!("the plugin {name} refused: {code}: {message}")))
        }
        Ok(response) => Ok(response),
        Err(_) => Err(unexpected()),
    }
}

/// The request that a transaction stands for, if it changes one key and does nothing else.
fn single(transaction: &Transact) -> Option<Call> {
    let [TransactionOperation::Write { operation, should_return_previous: false }] =
        &transaction.then[..]
    else {
        return None;
    };
    let key = operation.key().clone();
    let reads_key = |step: &TransactionOperation| matches!(step, TransactionOperation::Read { key: read } if *read == key);
    if !transaction.otherwise.iter().all(reads_key) || transaction.otherwise.len() > 1 {
        return None;
    }
    let expected = match &transaction.compares[..] {
        [] => None,
        [Compare { key: compared, relation: Relation::Equal, target }] if *compared == key => {
            match target {
                CompareTarget::Value { value } => Some(Some(value.clone())),
                CompareTarget::Exists { exists: false } => Some(None),
                _ => return None,
            }
        }
        _ => return None,
    };
    Some(match (operation.clone(), expected) {
        (WriteOperation::Set { value, lifetime, .. }, None) => {
            Call::WriteKey { key, value, lifetime }
        }
        (WriteOperation::Delete { .. }, None) => Call::DeleteKey { key },
        (WriteOperation::Set { value: new_value, lifetime, .. }, Some(expected)) => {
            let is_plain = lifetime == Lifetime::Forever {};
            is_plain.then_some(Call::CompareAndSwapKey { key, expected, new_value })?
        }
        (WriteOperation::Delete { .. }, Some(expected)) => {
            Call::CompareAndDeleteKey { key, expected: expected? }
        }
    })
}

/// What a plugin did, as the result of a transaction.
fn outcome(
    response: Response,
    transaction: &Transact,
) -> Result<(Option<u32>, Option<TransactionOutcome>), ApiError> {
    let did = match (&response, &transaction.then[..]) {
        (_, [TransactionOperation::Write { operation: WriteOperation::Delete { .. }, .. }]) => {
            let was_deleted = !matches!(response, Response::DeleteResult { was_deleted: false });
            TransactionOutcome::Deleted { was_deleted, previous: None }
        }
        _ => TransactionOutcome::Set { previous: None },
    };
    let has_compare = !transaction.compares.is_empty();
    match response {
        Response::WriteResult {} | Response::DeleteResult { .. } if !has_compare => {
            Ok((None, Some(did)))
        }
        Response::CompareAndSwapResult { is_success: true, .. } if has_compare => {
            Ok((None, Some(did)))
        }
        Response::CompareAndSwapResult { actual_value, .. } if has_compare => {
            let item = actual_value.map(|value| made_up(value, Revision(0)));
            let read = TransactionOutcome::Read { item };
            Ok((Some(0), (!transaction.otherwise.is_empty()).then_some(read)))
        }
        _ => Err(unexpected()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn key(name: &str) -> Key {
        name.parse().unwrap()
    }

    fn set(name: &str, lifetime: Lifetime) -> WriteOperation {
        WriteOperation::Set { key: key(name), value: "1".into(), lifetime }
    }

    fn handle(transaction: &Transact) -> Option<String> {
        single(transaction).map(|call| call.handle())
    }

    #[test]
    fn changes_of_one_key_have_names_and_others_do_not() {
        let forever = || set("a", Lifetime::Forever {});
        let delete = WriteOperation::Delete { key: key("a") };
        let read = |name| vec![TransactionOperation::Read { key: key(name) }];
        let is = |name, value: Option<&'static str>| {
            vec![Compare::value(key(name), value.map(|value| Bytes::from_static(value.as_bytes())))]
        };
        let swap =
            |compares, otherwise| Transact { compares, otherwise, ..Transact::always([forever()]) };
        for (transaction, expected) in [
            (Transact::always([forever()]), Some("WriteKey")),
            (Transact::always([set("a", Lifetime::Ttl { ttl_ms: 1 })]), Some("WriteKey")),
            (Transact::always([delete.clone()]), Some("DeleteKey")),
            (swap(is("a", Some("0")), read("a")), Some("CompareAndSwapKey")),
            (swap(is("a", None), vec![]), Some("CompareAndSwapKey")),
            (
                Transact { compares: is("a", Some("0")), ..Transact::always([delete]) },
                Some("CompareAndDeleteKey"),
            ),
            // The store carries these out.
            (Transact::always([forever(), forever()]), None),
            (swap(is("b", None), vec![]), None),
            (swap(is("a", None), read("b")), None),
            (Transact::always(Vec::<WriteOperation>::new()), None),
        ] {
            assert_eq!(handle(&transaction).as_deref(), expected, "{transaction:?}");
        }
    }

    #[test]
    fn answers_must_fit_the_request() {
        let write = Transact::always([set("a", Lifetime::Forever {})]);
        assert!(outcome(Response::WriteResult {}, &write).is_ok());
        assert!(outcome(Response::Pong, &write).is_err());
        let swap = Transact {
            compares: vec![Compare::value(key("a"), None)],
            otherwise: vec![TransactionOperation::Read { key: key("a") }],
            ..write
        };
        assert!(outcome(Response::WriteResult {}, &swap).is_err());
        let found =
            Response::CompareAndSwapResult { is_success: false, actual_value: Some("2".into()) };
        let (failed, read) = outcome(found, &swap).unwrap();
        let Some(TransactionOutcome::Read { item: Some(item) }) = read else { panic!("{read:?}") };
        assert_eq!((failed, &item.value[..]), (Some(0), &b"2"[..]));
    }
}
