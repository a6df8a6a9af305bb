//! ACME (RFC 8555): a client gets certificates of a role for the names that it proves to control.
//!
//! Invariants:
//! - All state is in rows, so each request may go to another node. A challenge is checked within the request
//!   that asks for it. A node that stops meanwhile leaves it pending.
//! - Anyone can create an account. So an account without a certificate, a newcomer, has a small quota, and only
//!   other newcomers can push it out. Its calls have no lines in the main audit log.

mod account;
mod certificate;
mod challenge;
mod config;
mod jws;
mod lookup;
mod nonce;
mod order;
mod response;

pub(super) use self::account::{ACCOUNTS, NEWCOMERS};
pub(super) use self::config::{CONFIGS, configure, show};
pub(crate) use self::jws::decode_anything as decode_acme;
pub(super) use self::nonce::NONCES;
pub(super) use self::order::ORDERS;

use aspen_secrets::Operation;
use serde_json::json;

use self::config::Config;
use self::jws::Jws;
use self::response::{Problem, Response};
use super::role::{self, Role};
use super::urls;
use crate::{Call, Reply, Rows};

/// One request to the directory of a role.
struct Directory<'c> {
    /// For accounts, nonces and orders.
    rows: Rows,
    /// For certificates and revocations. Each change has its line in the audit log first.
    audited: &'c Rows,
    config: Config,
    role_name: String,
    role: Role,
    /// The URL before `/directory`.
    base: String,
    call: Call<'c>,
    now_s: u64,
}

/// Answers a request for `path` below `acme/`.
pub(super) async fn answer(
    rows: &Rows,
    role: Option<&str>,
    path: &[&str],
    call: Call<'_>,
) -> Reply {
    let response = match Directory::open(rows, role, call).await {
        Err(problem) => problem.into(),
        Ok(directory) => {
            let response = directory.route(path).await.unwrap_or_else(Response::from);
            response
                .header("replay-nonce", directory.new_nonce())
                .link(&directory.url("directory"), "index")
        }
    };
    // The answer is in ACME's format, also if the request has failed before its fields were read.
    call.arguments.all();
    response.into()
}

impl<'c> Directory<'c> {
    async fn open(rows: &'c Rows, role: Option<&str>, call: Call<'c>) -> Result<Self, Problem> {
        let config = rows.get(&CONFIGS, &rows.mount).await?.unwrap_or_default();
        let role_name = config.settings.role(role).map(str::to_owned).ok_or_else(|| {
            Problem::unauthorized(
                "ACME is off for this directory: an administrator enables it in config/acme",
            )
        })?;
        let mount = urls::cluster(rows).await?.path;
        let below = role.map(|role| format!("/roles/{role}")).unwrap_or_default();
        Ok(Self {
            rows: rows.unguarded(),
            audited: rows,
            config,
            role: role::load(rows, &role_name).await?,
            role_name,
            base: format!("{}{below}/acme", mount.trim_end_matches('/')),
            call,
            now_s: call.now_ms / 1_000,
        })
    }

    fn url(&self, path: &str) -> String {
        format!("{}/{path}", self.base)
    }

    /// 32 hexadecimal digits that only this mount can compute from a text.
    fn derive(&self, purpose: &str, text: &str) -> String {
        let key = blake3::hash(self.config.secret.as_bytes());
        let hash = blake3::keyed_hash(key.as_bytes(), format!("{purpose} {text}").as_bytes());
        hash.to_hex()[..32].to_owned()
    }

    async fn route(&self, path: &[&str]) -> Result<Response, Problem> {
        match path {
            ["directory"] => {
                let urls = json!({
                    "newNonce": self.url("new-nonce"),
                    "newAccount": self.url("new-account"),
                    "newOrder": self.url("new-order"),
                    "revokeCert": self.url("revoke-cert"),
                    "meta": { "externalAccountRequired": false },
                });
                return Ok(Response::json(200, &urls));
            }
            ["new-nonce"] => return Ok(Response::text("text/plain", String::new())),
            _ if self.call.operation == Operation::Read => {
                return Err(Problem::new(405, "malformed", "this URL needs a signed POST"));
            }
            _ => {}
        }
        let jws = Jws::read(self.call.arguments, &self.url(&path.join("/")))?;
        self.check_nonce(&jws.nonce)?;
        match (path, jws.own_key()?) {
            (["new-account"], Some(key)) => return self.new_account(&jws, key).await,
            (["revoke-cert"], Some(key)) => return self.revoke(&jws.payload, &key, None).await,
            (["new-account"], None) | (_, Some(_)) => {
                return Err(Problem::malformed(
                    "new-account needs a jwk, and other URLs need a kid",
                ));
            }
            (_, None) => {}
        }
        let account = &self.authenticate(&jws).await?;
        let payload = &jws.payload;
        match *path {
            ["account", id] if id == account.id => self.update_account(account, payload).await,
            ["account", id, "orders"] if id == account.id => Ok(self.list_orders(account)),
            ["new-order"] => self.new_order(account, payload).await,
            ["order", id] => Ok(self.show_order(200, &self.order(account, id).await?)),
            ["order", id, "finalize"] => self.finalize(account, id, payload).await,
            ["authorization", id, at] => self.authorization(account, (id, at), payload).await,
            ["challenge", id, at, kind] => self.challenge(account, (id, at), kind, payload).await,
            ["certificate", serial] => self.download(serial).await,
            ["revoke-cert"] => self.revoke(payload, &account.key, Some(&account.id)).await,
            _ => Err(Problem::not_found()),
        }
    }
}
