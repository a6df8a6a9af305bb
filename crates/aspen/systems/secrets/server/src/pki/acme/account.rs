//! Accounts (RFC 8555, 7.3). An account belongs to the mount, and its id follows from its key.
//!
//! Ids are spread evenly, and a client cannot choose them. So their first digits divide each quota into small
//! parts, and no request reads or changes a row that all accounts share.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::Directory;
use super::jws::{Jws, PublicKey};
use super::order::ORDERS;
use super::response::{Problem, Response, rate_limited};
use crate::Failure;
use crate::failure::missing;
use crate::limits::{
    ACME_ACCOUNT_SECONDS, ACME_NEWCOMER_INTERVAL, MAX_ACME_ACCOUNTS, MAX_ACME_CONTACT_BYTES,
    MAX_ACME_NEWCOMERS, MAX_ACME_WAITING_NEWCOMERS,
};
use crate::rows::{Name, SealedTable, SealedTxn, sealed};

pub(in crate::pki) const ACCOUNTS: SealedTable<Name, Account> =
    sealed("pki_acme_accounts", "__secrets:pki/acme-account/{}/{}");
/// The ids of accounts without a certificate, by their first digit. The oldest comes first.
pub(in crate::pki) const NEWCOMERS: SealedTable<Name, Vec<String>> =
    sealed("pki_acme_newcomers", "__secrets:pki/acme-newcomers/{}/{}");

#[derive(Clone, Serialize, Deserialize)]
pub(in crate::pki) struct Account {
    pub(super) id: String,
    pub(super) key: PublicKey,
    contact: Vec<String>,
    is_deactivated: bool,
    /// Whether it has never got a certificate.
    pub(super) is_newcomer: bool,
    /// The ids of its orders, the oldest first. Some may have expired.
    pub(super) orders: Vec<String>,
}

fn unknown() -> Problem {
    Problem::new(
        400,
        "accountDoesNotExist",
        "the account does not exist or has expired: register again",
    )
}

fn read_contact(payload: &Value) -> Result<Option<Vec<String>>, Problem> {
    let contact = &payload["contact"];
    let urls = Option::deserialize(contact)
        .ok()
        .filter(|_| contact.to_string().len() <= MAX_ACME_CONTACT_BYTES);
    urls.ok_or_else(|| Problem::new(400, "invalidContact", "contact must be a short list of URLs"))
}

impl Directory<'_> {
    pub(super) async fn load_account(&self, txn: &SealedTxn, id: &str) -> Result<Account, Failure> {
        txn.get(&ACCOUNTS, &self.rows.name(id)).await?.ok_or_else(missing)
    }

    /// Stores an account for longer than a certificate of today lasts.
    pub(super) fn save_account(&self, txn: &SealedTxn, account: &Account) -> Result<(), Failure> {
        let seconds = self.config.settings.max_ttl + ACME_ACCOUNT_SECONDS;
        txn.set_expiring(&ACCOUNTS, &self.rows.name(&account.id), account, seconds)
    }

    /// The account that has signed a request.
    pub(super) async fn authenticate(&self, jws: &Jws) -> Result<Account, Problem> {
        let name = self.rows.name(jws.account_id().ok_or_else(unknown)?);
        let account = self.rows.get(&ACCOUNTS, &name).await?.ok_or_else(unknown)?;
        jws.verify(&account.key)?;
        if account.is_newcomer {
            pace_newcomer().await?;
        }
        self.admit(&account, jws).await.map(|()| account)
    }

    async fn admit(&self, account: &Account, jws: &Jws) -> Result<(), Problem> {
        if account.is_deactivated {
            return Err(Problem::unauthorized(
                "the account is deactivated: register with a new key",
            ));
        }
        self.use_nonce(&account.id, &jws.nonce).await
    }

    /// Finds or creates the account of a key.
    pub(super) async fn new_account(&self, jws: &Jws, key: PublicKey) -> Result<Response, Problem> {
        let new = &Account {
            id: self.derive("account", &key.thumbprint),
            key,
            contact: read_contact(&jws.payload)?.unwrap_or_default(),
            is_deactivated: false,
            is_newcomer: true,
            orders: Vec::new(),
        };
        if self.rows.get(&ACCOUNTS, &self.rows.name(&new.id)).await?.is_none_or(|it| it.is_newcomer)
        {
            pace_newcomer().await?;
        }
        let found = self.rows.update(|txn| async move {
            match txn.get(&ACCOUNTS, &self.rows.name(&new.id)).await? {
                Some(old) => Ok(Some((200, old))),
                None if jws.payload["onlyReturnExisting"] == true => Ok(None),
                None => self.add_newcomer(&txn, new).await.map(|()| Some((201, new.clone()))),
            }
        });
        let (status, account) = found.await?.ok_or_else(unknown)?;
        self.admit(&account, jws).await?;
        Ok(self.show_account(status, &account))
    }

    /// Stores a new account. Beyond the quota, the oldest newcomer goes with all its rows.
    async fn add_newcomer(&self, txn: &SealedTxn, account: &Account) -> Result<(), Failure> {
        let part = self.rows.name(&account.id[..1]);
        let mut ids = txn.get(&NEWCOMERS, &part).await?.unwrap_or_default();
        ids.retain(|id| *id != account.id);
        ids.push(account.id.clone());
        if ids.len() > MAX_ACME_NEWCOMERS / 16 {
            let oldest = self.rows.name(&ids.remove(0));
            for order in txn.get(&ACCOUNTS, &oldest).await?.into_iter().flat_map(|it| it.orders) {
                txn.delete(&ORDERS, &self.rows.name(&order));
            }
            self.delete_nonces(txn, &oldest.1);
            txn.delete(&ACCOUNTS, &oldest);
        }
        txn.set(&NEWCOMERS, &part, &ids)?;
        self.save_account(txn, account)
    }

    /// Notes that a newcomer gets its first certificate.
    pub(super) async fn promote(&self, txn: &SealedTxn, account: &Account) -> Result<(), Failure> {
        let most = MAX_ACME_ACCOUNTS / 256;
        let neighbours = ACCOUNTS.scan().starting_like(&self.rows.name(&account.id[..2]));
        if self.rows.keys(neighbours, most + 1).await?.len() > most {
            return Err(rate_limited("the mount has too many ACME accounts"));
        }
        let part = self.rows.name(&account.id[..1]);
        let mut ids = txn.get(&NEWCOMERS, &part).await?.unwrap_or_default();
        ids.retain(|id| *id != account.id);
        txn.set(&NEWCOMERS, &part, &ids)?;
        self.save_account(
            txn,
            &Account { is_newcomer: false, ..self.load_account(txn, &account.id).await? },
        )
    }

    /// Shows an account, changes its contact, or deactivates it.
    pub(super) async fn update_account(
        &self,
        account: &Account,
        payload: &Value,
    ) -> Result<Response, Problem> {
        let contact = &read_contact(payload)?;
        let changed = self.rows.update(|txn| async move {
            let mut account = self.load_account(&txn, &account.id).await?;
            account.contact = contact.clone().unwrap_or(account.contact);
            account.is_deactivated |= payload["status"] == "deactivated";
            self.save_account(&txn, &account).map(|()| account)
        });
        Ok(self.show_account(200, &changed.await?))
    }

    fn show_account(&self, status: u16, account: &Account) -> Response {
        let url = self.url(&format!("account/{}", account.id));
        let shown = json!({
            "status": if account.is_deactivated { "deactivated" } else { "valid" },
            "contact": account.contact,
            "orders": format!("{url}/orders"),
        });
        Response::json(status, &shown).header("location", url)
    }

    pub(super) fn list_orders(&self, account: &Account) -> Response {
        let urls: Vec<_> =
            account.orders.iter().map(|id| self.url(&format!("order/{id}"))).collect();
        Response::json(200, &json!({ "orders": urls }))
    }
}

/// Delays a request that anyone can send, since each one writes to the store.
async fn pace_newcomer() -> Result<(), Failure> {
    static WAITING: Semaphore = Semaphore::const_new(MAX_ACME_WAITING_NEWCOMERS);
    static PACED: Semaphore = Semaphore::const_new(1);
    let _place =
        WAITING.try_acquire().map_err(|_| rate_limited("too many new accounts send requests"))?;
    let _permit = PACED.acquire().await;
    tokio::time::sleep(ACME_NEWCOMER_INTERVAL).await;
    Ok(())
}
