//! Orders (RFC 8555, 7.4). An order has its own authorizations, so each certificate needs new proofs.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Directory;
use super::account::Account;
use super::response::{Problem, Response, rate_limited};
use crate::Failure;
use crate::arguments::moment;
use crate::failure::missing;
use crate::limits::{
    ACME_ORDER_GRACE_SECONDS, ACME_ORDER_SECONDS, MAX_ACME_NEWCOMER_ORDERS, MAX_ACME_ORDERS,
    MAX_ALT_NAMES,
};
use crate::pki::name;
use crate::random::hex_id;
use crate::rows::{Name, SealedTable, SealedTxn, sealed};

pub(in crate::pki) const ORDERS: SealedTable<Name, Order> =
    sealed("pki_acme_orders", "__secrets:pki/acme-order/{}/{}");

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Status {
    Pending,
    Ready,
    Valid,
    Invalid,
    Deactivated,
}

#[derive(Serialize, Deserialize)]
pub(in crate::pki) struct Order {
    pub(super) id: String,
    account: String,
    role: String,
    created_s: u64,
    /// In the order of their names.
    pub(super) authorizations: Vec<Authorization>,
    /// Of its certificate.
    pub(super) serial: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Authorization {
    /// A host, which may start with `*.`.
    pub(super) name: String,
    pub(super) status: Status,
    pub(super) attempt: Option<Attempt>,
}

/// The challenge that a client has chosen, and its result.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Attempt {
    pub(super) kind: String,
    pub(super) time_ms: u64,
    pub(super) error: Option<Value>,
}

impl Order {
    pub(super) fn status(&self) -> Status {
        let has = |status| self.authorizations.iter().any(|it| it.status == status);
        match self.serial {
            Some(_) => Status::Valid,
            None if has(Status::Invalid) || has(Status::Deactivated) => Status::Invalid,
            None if has(Status::Pending) => Status::Pending,
            None => Status::Ready,
        }
    }

    fn end_s(&self) -> u64 {
        self.created_s + ACME_ORDER_SECONDS
    }

    pub(super) fn expires(&self) -> String {
        moment(self.end_s() * 1_000)
    }
}

impl Directory<'_> {
    /// Reads an order that an account has made for this role.
    pub(super) async fn order(&self, account: &Account, id: &str) -> Result<Order, Failure> {
        let order = self.rows.get(&ORDERS, &self.rows.name(id)).await?;
        let order = order.filter(|it| it.account == account.id && it.role == self.role_name);
        order.filter(|it| self.now_s < it.end_s()).ok_or_else(missing)
    }

    /// Reads an order again, to change it.
    pub(super) async fn reload_order(
        &self,
        txn: &SealedTxn,
        order: &Order,
    ) -> Result<Order, Failure> {
        txn.get(&ORDERS, &self.rows.name(&order.id)).await?.ok_or_else(missing)
    }

    pub(super) fn save_order(&self, txn: &SealedTxn, order: &Order) -> Result<(), Failure> {
        txn.set_expiring(
            &ORDERS,
            &self.rows.name(&order.id),
            order,
            order.end_s().saturating_sub(self.now_s),
        )
    }

    /// Reads an identifier, if the role allows it.
    fn host(&self, identifier: &Value) -> Result<String, Problem> {
        if identifier["type"] != "dns" {
            return Err(Problem::new(400, "unsupportedIdentifier", "only DNS names are supported"));
        }
        let rejected = |why| Problem::new(400, "rejectedIdentifier", why);
        let parsed = identifier["value"].as_str().and_then(name::Name::parse);
        let Some(name @ name::Name::Host(host)) = &parsed else {
            return Err(rejected(format!("{} is no DNS name", identifier["value"])));
        };
        self.role.check(name).map(|()| host.clone()).map_err(|failure| rejected(failure.text))
    }

    pub(super) async fn new_order(
        &self,
        account: &Account,
        payload: &Value,
    ) -> Result<Response, Problem> {
        if !payload["notBefore"].is_null() || !payload["notAfter"].is_null() {
            return Err(Problem::malformed(
                "notBefore and notAfter are not supported: the role sets the times",
            ));
        }
        let identifiers = payload["identifiers"]
            .as_array()
            .filter(|all| (1..=MAX_ALT_NAMES).contains(&all.len()));
        let identifiers = identifiers.ok_or_else(|| {
            Problem::malformed(format!("an order has 1 to {MAX_ALT_NAMES} identifiers"))
        })?;
        let names: BTreeSet<_> =
            identifiers.iter().map(|it| self.host(it)).collect::<Result<_, _>>()?;
        let pending = |name| Authorization { name, status: Status::Pending, attempt: None };
        let order = &Order {
            id: hex_id(),
            account: account.id.clone(),
            role: self.role_name.clone(),
            created_s: self.now_s,
            authorizations: names.into_iter().map(pending).collect(),
            serial: None,
        };
        self.rows.update(|txn| self.add_order(txn, order)).await?;
        Ok(self.show_order(201, order))
    }

    /// Stores an order. Beyond the quota, the account's oldest order goes, unless its client may still need it.
    async fn add_order(&self, txn: SealedTxn, order: &Order) -> Result<(), Failure> {
        let mut account = self.load_account(&txn, &order.account).await?;
        let most = if account.is_newcomer { MAX_ACME_NEWCOMER_ORDERS } else { MAX_ACME_ORDERS };
        if account.orders.len() >= most {
            let oldest = self.rows.name(&account.orders.remove(0));
            let is_needed = |it: Order| {
                it.status() != Status::Invalid
                    && self.now_s < it.created_s + ACME_ORDER_GRACE_SECONDS
            };
            if txn.get(&ORDERS, &oldest).await?.is_some_and(is_needed) {
                return Err(rate_limited(&format!("the account has {most} recent orders")));
            }
            txn.delete(&ORDERS, &oldest);
        }
        account.orders.push(order.id.clone());
        self.save_account(&txn, &account)?;
        self.save_order(&txn, order)
    }

    pub(super) fn show_order(&self, status: u16, order: &Order) -> Response {
        let id = &order.id;
        let all = &order.authorizations;
        let identifiers: Value =
            all.iter().map(|it| json!({ "type": "dns", "value": it.name })).collect();
        let urls: Value =
            (0..all.len()).map(|at| self.url(&format!("authorization/{id}/{at}"))).collect();
        let mut shown = json!({
            "status": order.status(),
            "expires": order.expires(),
            "identifiers": identifiers,
            "authorizations": urls,
            "finalize": self.url(&format!("order/{id}/finalize")),
        });
        if let Some(serial) = &order.serial {
            shown["certificate"] =
                json!(self.url(&format!("certificate/{}", serial.replace(':', "-"))));
        }
        Response::json(status, &shown).header("location", self.url(&format!("order/{id}")))
    }
}
