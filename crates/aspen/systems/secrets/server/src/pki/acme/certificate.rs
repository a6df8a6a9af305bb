//! Issues, serves and revokes the certificates of orders (RFC 8555, 7.4 and 7.6).
//!
//! Invariant: a certificate has exactly the names of its order, and the role allows them when it is signed.

use std::collections::BTreeSet;

use rcgen::{ExtendedKeyUsagePurpose, PublicKeyData, SanType};
use serde_json::Value;

use super::Directory;
use super::account::Account;
use super::jws::{self, PublicKey};
use super::order::{Order, Status};
use super::response::{Problem, Response};
use crate::limits::MAX_ACME_REVOKED;
use crate::pki::certificate::{decode, parse, serial_in, serial_of};
use crate::pki::issue::{Issued, certify, requested};
use crate::pki::request::Request;
use crate::pki::role::Role;
use crate::pki::show::PEM_CHAIN;
use crate::pki::store::{self, CERTIFICATES, Stored};
use crate::pki::subject::common_name;
use crate::pki::{authority, revoke};

fn bad_request(why: impl Into<String>) -> Problem {
    Problem::new(400, "badCSR", why)
}

/// Reads the signing request for an order.
fn read_request(payload: &Value, order: &Order, account: &Account) -> Result<Request, Problem> {
    let request = Request::from_der(&jws::decode(payload["csr"].as_str(), "csr")?);
    let request = request.map_err(|failure| bad_request(failure.text))?;
    if request.key.der_bytes() == account.key.bytes.expose() {
        return Err(bad_request("the certificate needs another key than the account"));
    }
    let common = common_name(&request.params.distinguished_name).filter(|it| !it.is_empty());
    let mut names = BTreeSet::from_iter(common.map(str::to_ascii_lowercase));
    for name in &request.params.subject_alt_names {
        let SanType::DnsName(host) = name else {
            return Err(bad_request("the request may have only DNS names"));
        };
        names.insert(host.as_str().to_ascii_lowercase());
    }
    if names.iter().eq(order.authorizations.iter().map(|it| &it.name)) {
        Ok(request)
    } else {
        Err(bad_request("the request must have exactly the names of the order"))
    }
}

impl Directory<'_> {
    pub(super) async fn finalize(
        &self,
        account: &Account,
        id: &str,
        payload: &Value,
    ) -> Result<Response, Problem> {
        let order = &self.order(account, id).await?;
        let not_ready = || {
            Problem::new(403, "orderNotReady", "the order lacks a valid challenge, or is finalized")
        };
        if order.status() != Status::Ready {
            return Err(not_ready());
        }
        let Issued { serial, stored, .. } =
            &self.sign(&read_request(payload, order, account)?).await?;
        let stored = &Stored { account: Some(account.id.clone()), ..stored.clone() };
        let finalized = self.audited.update(|txn| async move {
            let mut order = self.reload_order(&txn, order).await?;
            if order.status() != Status::Ready {
                return Ok(None);
            }
            if account.is_newcomer {
                self.promote(&txn, account).await?;
            }
            order.serial = Some(serial.clone());
            store::set(&txn, &self.rows.name(serial), stored)?;
            self.save_order(&txn, &order).map(|()| Some(order))
        });
        let order = finalized.await?.ok_or_else(not_ready)?;
        store::remove_some(self.audited, self.now_s).await;
        Ok(self.show_order(200, &order))
    }

    async fn sign(&self, request: &Request) -> Result<Issued, Problem> {
        let settings = &self.config.settings;
        let authorities = authority::load(&self.rows).await?;
        let issuer = &authorities.find(&self.role.issuer_ref)?.id;
        let names_issuer =
            |it: &String| it == "*" || authorities.find(it).is_ok_and(|it| it.id == *issuer);
        if self.role.no_store || !settings.allowed_issuers.iter().any(names_issuer) {
            return Err(Problem::unauthorized(
                "ACME needs a role without no_store, whose issuer is in allowed_issuers",
            ));
        }
        let role = Role {
            issuer_ref: issuer.clone(),
            max_ttl: if self.role.max_ttl > 0 {
                self.role.max_ttl.min(settings.max_ttl)
            } else {
                settings.max_ttl
            },
            // Most clients send no common name.
            require_cn: false,
            use_csr_common_name: true,
            use_csr_sans: true,
            ..self.role.clone()
        };
        let mut params = requested(&role, request, self.call.arguments)
            .map_err(|failure| bad_request(failure.text))?;
        if !settings.allow_role_ext_key_usage {
            params.extended_key_usages.retain(|it| *it == ExtendedKeyUsagePurpose::ServerAuth);
            if params.extended_key_usages.is_empty() {
                return Err(Problem::unauthorized(
                    "ACME needs a role with server_flag, or allow_role_ext_key_usage",
                ));
            }
        }
        Ok(certify(&self.rows, &role, params, &request.key, self.call).await?)
    }

    async fn stored(&self, serial: &str) -> Result<Stored, Problem> {
        self.rows.get(&CERTIFICATES, &self.rows.name(serial)).await?.ok_or_else(Problem::not_found)
    }

    /// A certificate with its chain. Any account may read it, as anyone may at `cert/SERIAL`.
    pub(super) async fn download(&self, serial: &str) -> Result<Response, Problem> {
        let Stored { certificate, .. } = self.stored(&serial_of(serial)).await?;
        let authorities = authority::load(&self.rows).await?;
        let chain = authorities.chain(authorities.signer_of(&parse(&decode(&certificate)?)?)?);
        Ok(Response::text(PEM_CHAIN, format!("{certificate}{}\n", chain.join("\n"))))
    }

    /// Revokes a certificate of ACME. `key` has signed the request.
    pub(super) async fn revoke(
        &self,
        payload: &Value,
        key: &PublicKey,
        account: Option<&str>,
    ) -> Result<Response, Problem> {
        let bytes = jws::decode(payload["certificate"].as_str(), "certificate")?;
        let given = parse(&bytes)?;
        let stored = self.stored(&serial_in(&given)).await?;
        let has_key = *given.public_key().subject_public_key.data == *key.bytes.expose();
        let is_owner =
            stored.account.is_some() && (has_key || stored.account.as_deref() == account);
        // A client could write any serial number into a certificate with its own key.
        if !is_owner || decode(&stored.certificate)? != bytes {
            return Err(Problem::unauthorized(
                "sign with the account that has ordered the certificate, or with its key",
            ));
        }
        if stored.revoked_s.is_some() {
            return Err(Problem::new(400, "alreadyRevoked", "the certificate is revoked already"));
        }
        revoke::certificate(self.audited, &bytes, MAX_ACME_REVOKED, self.call).await?;
        Ok(Response::text("text/plain", String::new()))
    }
}
