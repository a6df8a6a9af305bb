//! Authorizations and their challenges (RFC 8555, 7.5 and 8).

use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::Directory;
use super::account::Account;
use super::lookup::Lookup;
use super::order::{Attempt, Authorization, Order, Status};
use super::response::{Problem, Response, rate_limited};
use crate::Failure;
use crate::arguments::moment;
use crate::failure::{internal, missing};
use crate::limits::{ACME_CHECK_WAIT, MAX_ACME_CHECKS};

const HTTP: &str = "http-01";
const DNS: &str = "dns-01";

/// Permits for the checks of newcomers, and of the other accounts.
static NEWCOMER_CHECKS: Semaphore = Semaphore::const_new(MAX_ACME_CHECKS);
static CHECKS: Semaphore = Semaphore::const_new(MAX_ACME_CHECKS);

impl Authorization {
    fn host(&self) -> &str {
        self.name.trim_start_matches("*.")
    }

    /// One web server does not speak for all names of a wildcard.
    fn kinds(&self) -> &'static [&'static str] {
        if self.host() == self.name { &[HTTP, DNS] } else { &[DNS] }
    }
}

impl Directory<'_> {
    /// An order, and the valid position of an authorization in it.
    async fn find(
        &self,
        account: &Account,
        (id, at): (&str, &str),
    ) -> Result<(Order, usize), Failure> {
        let order = self.order(account, id).await?;
        let at =
            at.parse().ok().filter(|at| *at < order.authorizations.len()).ok_or_else(missing)?;
        Ok((order, at))
    }

    async fn change(
        &self,
        order: &Order,
        at: usize,
        change: &(dyn Fn(&mut Authorization) + Sync),
    ) -> Result<Order, Failure> {
        let changed = self.rows.update(|txn| async move {
            let mut order = self.reload_order(&txn, order).await?;
            change(&mut order.authorizations[at]);
            self.save_order(&txn, &order).map(|()| order)
        });
        changed.await
    }

    /// Shows or deactivates an authorization.
    pub(super) async fn authorization(
        &self,
        account: &Account,
        path: (&str, &str),
        payload: &Value,
    ) -> Result<Response, Problem> {
        let (mut order, at) = self.find(account, path).await?;
        if payload["status"] == "deactivated" {
            order = self.change(&order, at, &|it| it.status = Status::Deactivated).await?;
        }
        let own = &order.authorizations[at];
        let kinds = own
            .kinds()
            .iter()
            .filter(|kind| own.attempt.as_ref().is_none_or(|it| it.kind == **kind));
        let mut shown = json!({
            "status": own.status,
            "expires": order.expires(),
            "identifier": { "type": "dns", "value": own.host() },
            "challenges": kinds.map(|kind| self.show_challenge(&order, at, kind)).collect::<Value>(),
        });
        if own.host() != own.name {
            shown["wildcard"] = json!(true);
        }
        Ok(Response::json(200, &shown))
    }

    /// Shows a challenge. With a payload, the client says that its proof is ready, and the node checks it.
    pub(super) async fn challenge(
        &self,
        account: &Account,
        path: (&str, &str),
        kind: &str,
        payload: &Value,
    ) -> Result<Response, Problem> {
        let (mut order, at) = self.find(account, path).await?;
        let own = &order.authorizations[at];
        if !own.kinds().contains(&kind) {
            return Err(Problem::not_found());
        }
        if own.status == Status::Pending && !payload.is_null() {
            let attempt = self.check(account, own.host(), self.token(&order, at), kind).await?;
            let note = |it: &mut Authorization| {
                if it.status == Status::Pending {
                    it.status =
                        if attempt.error.is_some() { Status::Invalid } else { Status::Valid };
                    it.attempt = Some(attempt.clone());
                }
            };
            order = self.change(&order, at, &note).await?;
        }
        let above = self.url(&format!("authorization/{}/{at}", order.id));
        Ok(Response::json(200, &self.show_challenge(&order, at, kind)).link(&above, "up"))
    }

    async fn check(
        &self,
        account: &Account,
        host: &str,
        token: String,
        kind: &str,
    ) -> Result<Attempt, Failure> {
        let permits = if account.is_newcomer { &NEWCOMER_CHECKS } else { &CHECKS };
        let Ok(Ok(permit)) = tokio::time::timeout(ACME_CHECK_WAIT, permits.acquire()).await else {
            return Err(rate_limited("the node is checking too many challenges"));
        };
        let lookup = Lookup::new(self.config.settings.clone());
        let proof = format!("{token}.{}", account.key.thumbprint);
        let host = host.to_owned();
        let is_http = kind == HTTP;
        let checked = net_task::spawn_blocking(move || {
            // The thread keeps the permit, also if the client hangs up.
            let _permit = permit;
            if is_http {
                lookup.check_http(&host, &token, &proof)
            } else {
                lookup.check_dns(&host, &proof)
            }
        });
        let error = checked.await.map_err(|_| internal("the node is stopping"))?.err();
        Ok(Attempt {
            kind: kind.to_owned(),
            time_ms: self.call.now_ms,
            error: error.map(|it| it.json()),
        })
    }

    fn token(&self, order: &Order, at: usize) -> String {
        self.derive("token", &format!("{}/{at}", order.id))
    }

    fn show_challenge(&self, order: &Order, at: usize, kind: &str) -> Value {
        let url = self.url(&format!("challenge/{}/{at}/{kind}", order.id));
        let mut shown = json!({ "type": kind, "url": url, "token": self.token(order, at) });
        let status = match order.authorizations[at].attempt.as_ref().filter(|it| it.kind == kind) {
            None => Status::Pending,
            Some(Attempt { error: Some(error), .. }) => {
                shown["error"] = error.clone();
                Status::Invalid
            }
            Some(attempt) => {
                shown["validated"] = json!(moment(attempt.time_ms));
                Status::Valid
            }
        };
        shown["status"] = json!(status);
        shown
    }
}
