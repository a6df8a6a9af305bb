//! The web console's session cookies and login-link codes. Each cookie or code is a random secret that stands
//! for a token.
//!
//! The secret identifies a row and encrypts it, so the store and its backups reveal no token. Without a quorum
//! no row can be written, but people need the console most then. In that case the secret holds the record
//! itself, encrypted for one member.

use std::time::Duration;

use aspen_api::kv::{Consistency, Lifetime};
use aspen_api::team::{self, TeamName};
use aspen_api::{ApiError, ErrorCode, KeyValueStore};
use aspen_part::Site;
use aspen_table::Table;
use bytes::Bytes;
use chacha20poly1305::{AeadInPlace, KeyInit, XChaCha20Poly1305};
use data_encoding::BASE64URL_NOPAD;
use tokio::time::timeout;

use crate::Person;
use crate::limits::{LINK_LIFE, LOCAL_SESSION_LIFE, LOGIN_TIMEOUT, SESSION_LIFE};

/// Encrypted records, by the hashes of their secrets.
pub const SESSIONS: Table<String, Bytes> =
    Table::raw("console_sessions", "_sys:console/session/{}");
/// Begins a secret that has no row.
const LOCAL: &str = "local.";

/// What a secret is good for. A secret of one kind never passes as the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pass {
    /// A cookie.
    Session,
    /// A link that begins one session.
    Link,
}

/// Whether a secret works only at the member that has issued it.
pub fn is_local(secret: &str) -> bool {
    secret.starts_with(LOCAL)
}

fn member_key(site: &Site) -> [u8; 64] {
    // Ed25519 is deterministic, and this signature never leaves the node.
    (site.sign)(b"aspen console key", &[])
}

/// Stands for a ticket where a record has no token. A new mesh secret so ends these sessions.
fn ticket_mark(site: &Site) -> Bytes {
    site.mesh.secrets().current.tag(b"aspen console ticket", &[]).to_vec().into()
}

fn unanswered(_: tokio::time::error::Elapsed) -> ApiError {
    ApiError::new(ErrorCode::Timeout, "the cluster does not answer")
}

impl Pass {
    fn derive(self, context: &str, secret: &[u8]) -> blake3::Hash {
        blake3::Hasher::new_derive_key(context).update(&[self as u8]).update(secret).finalize()
    }

    fn row(self, secret: &str) -> String {
        self.derive("aspen console row", secret.as_bytes()).to_string()
    }

    fn cipher(self, secret: &[u8]) -> XChaCha20Poly1305 {
        XChaCha20Poly1305::new(self.derive("aspen console record", secret).as_bytes().into())
    }

    /// Nonce, tag, and then encrypted: the end in Unix milliseconds, and the token or the mark of the ticket.
    fn seal(self, site: &Site, secret: &[u8], person: &Person, life: Duration) -> Vec<u8> {
        let end = site.member.wall().0 + life.as_millis() as u64;
        let nonce = rand::random::<[u8; 24]>();
        let mut text =
            [&end.to_be_bytes()[..], &person.token().cloned().unwrap_or_else(|| ticket_mark(site))]
                .concat();
        let tag = self.cipher(secret).encrypt_in_place_detached(&nonce.into(), &[], &mut text);
        [&nonce[..], &tag.expect("a token is far below the cipher's limit"), &text].concat()
    }

    fn open(self, site: &Site, secret: &[u8], sealed: &[u8]) -> Option<Bytes> {
        let (nonce, rest) = sealed.split_first_chunk::<24>()?;
        let (tag, text) = rest.split_first_chunk::<16>()?;
        let mut text = text.to_vec();
        self.cipher(secret)
            .decrypt_in_place_detached(nonce.into(), &[], &mut text, tag.into())
            .ok()?;
        let (end, token) = text.split_first_chunk()?;
        (site.member.latest_wall().0 < u64::from_be_bytes(*end))
            .then(|| Bytes::copy_from_slice(token))
    }

    /// A new secret for a person. `UNAUTHORIZED` for an unauthenticated client.
    #[net_task::boxed]
    pub async fn issue(self, site: &Site, person: &Person) -> Result<String, ApiError> {
        person.require_login()?;
        let life = if self == Self::Link { LINK_LIFE } else { SESSION_LIFE };
        let secret = BASE64URL_NOPAD.encode(&rand::random::<[u8; 24]>());
        let txn = site.transactor().begin();
        let lifetime = Lifetime::Ttl { ttl_ms: life.as_millis() as u64 };
        let record = self.seal(site, secret.as_bytes(), person, life).into();
        txn.set_with_lifetime(&SESSIONS, &self.row(&secret), &record, lifetime);
        let commit = team::scope(person.team().map(TeamName::new), Box::pin(txn.commit()));
        if let Ok(Ok(true)) = timeout(LOGIN_TIMEOUT, commit).await {
            return Ok(secret);
        }
        let record = self.seal(site, &member_key(site), person, life.min(LOCAL_SESSION_LIFE));
        Ok(format!("{LOCAL}{}", BASE64URL_NOPAD.encode(&record)))
    }

    /// The person behind a secret. `UNAUTHORIZED` if the secret or its token has ended. A link ends here.
    #[net_task::boxed]
    pub async fn redeem(self, site: &Site, secret: &str) -> Result<Person, ApiError> {
        let token = match secret.strip_prefix(LOCAL) {
            Some(text) => self.open(
                site,
                &member_key(site),
                &BASE64URL_NOPAD.decode(text.as_bytes()).unwrap_or_default(),
            ),
            None => {
                let record = timeout(LOGIN_TIMEOUT, self.read(site, &self.row(secret)))
                    .await
                    .map_err(unanswered)??;
                record.and_then(|record| self.open(site, secret.as_bytes(), &record))
            }
        };
        let ended = match self {
            Self::Session => "your session has ended",
            Self::Link => "this link was used already, or has expired",
        };
        let mark = ticket_mark(site);
        let token = token
            .filter(|token| token.len() != mark.len() || *token == mark)
            .ok_or_else(|| ApiError::new(ErrorCode::Unauthorized, ended))?;
        Person::of(site, Some(token).filter(|token| *token != mark)).await
    }

    async fn read(self, site: &Site, key: &String) -> Result<Option<Bytes>, ApiError> {
        // This member's copy is enough for a session, so that it outlasts the majority.
        if self == Self::Session
            && let Some(row) = SESSIONS.get_with(&site.store, key, Consistency::Stale).await?
        {
            return Ok(Some(row.value));
        }
        let take = |txn: aspen_table::Txn| async move {
            let record = txn.get(&SESSIONS, key).await?;
            if self == Self::Link && record.is_some() {
                txn.delete(&SESSIONS, key);
            }
            Ok(record)
        };
        site.transactor().run(take).await
    }

    /// Ends a secret on all members, unless it [is local](is_local).
    #[net_task::boxed]
    pub async fn end(self, site: &Site, secret: &str) -> Result<(), ApiError> {
        if is_local(secret) {
            return Ok(());
        }
        let delete = site.store.delete(SESSIONS.key(&self.row(secret))?);
        timeout(LOGIN_TIMEOUT, delete).await.map_err(unanswered)?.map(drop)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::sync::Arc;

    use aspen_kv::{MemoryStore, Store};
    use aspen_part::TokenPolicy;

    use super::*;

    #[tokio::test]
    async fn a_link_works_once_and_a_session_until_it_ends() {
        let store = Store(Arc::new(MemoryStore::new()));
        let site = aspen_part::testing::site(store, tempfile::tempdir().unwrap()).await.unwrap();
        let works = async |pass: Pass, secret: &str| pass.redeem(&site, secret).await.is_ok();
        assert!(Pass::Link.issue(&site, &Person::Anonymous).await.is_err());
        let link = Pass::Link.issue(&site, &Person::Trusted).await.unwrap();
        assert!(
            !works(Pass::Session, &link).await
                && works(Pass::Link, &link).await
                && !works(Pass::Link, &link).await
        );
        let cookie = Pass::Session.issue(&site, &Person::Trusted).await.unwrap();
        let mut strict = site.clone();
        strict.ports.tokens = TokenPolicy::Required;
        assert!(
            works(Pass::Session, &cookie).await
                && Pass::Session.redeem(&strict, &cookie).await.is_err()
        );
        Pass::Session.end(&site, &cookie).await.unwrap();
        assert!(!works(Pass::Session, &cookie).await && !works(Pass::Session, "local.").await);
        let before_rotation = Pass::Session.issue(&site, &Person::Trusted).await.unwrap();
        let secrets = site.mesh.secrets();
        site.mesh.set_secrets(secrets.guest_key().into()).unwrap();
        assert!(!works(Pass::Session, &before_rotation).await);
        let expired = Pass::Session.seal(&site, b"key", &Person::Trusted, Duration::ZERO);
        assert_eq!(Pass::Session.open(&site, b"key", &expired), None);
    }
}
