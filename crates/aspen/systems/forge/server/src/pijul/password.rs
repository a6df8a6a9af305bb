//! Short passwords that stand for tokens. `pijul clone` takes credentials only from an address of at most 255
//! bytes, and tokens are longer.
//!
//! A password is a hash of the token and the repository. A row has the token, encrypted with the password. The
//! user name in the address names that row.
//!
//! Invariants: a password works only for Pijul and one repository; each use checks its token, so both end
//! together; the rows alone reveal neither.

use aspen_api::limits::MAX_TOKEN_BYTES;
use aspen_api::service::{Caller, Origin};
use aspen_api::{ApiError, ErrorCode, SecretText, record};
use aspen_forge::requests::PijulPassword;
use aspen_forge::{RepoId, RepoName};
use aspen_table::Txn;
use axum::http::{HeaderMap, header};
use blake3::{Hash, Hasher};
use bytes::Bytes;
use data_encoding::BASE64;

use crate::limits::MAX_PIJUL_PASSWORDS;
use crate::rows::{self, PIJUL_PASSWORDS, REPOS};
use crate::{ApiResult, Forge, Person, conflict};

const USER_BYTES: usize = 20;

record! {
    /// A token that its password decrypts.
    pub struct SealedToken {
        /// The encrypted token.
        pub bytes: Bytes [MAX_TOKEN_BYTES],
    }

    /// The tokens of one person that have a password for a repository.
    #[derive(Default)]
    pub struct PasswordRow {
        /// Oldest first.
        pub tokens: Vec<SealedToken> [MAX_PIJUL_PASSWORDS],
    }
}

fn password_of(repo: RepoId, token: &[u8]) -> Hash {
    let mut hasher = Hasher::new_derive_key("aspen pijul password");
    hasher.update(&repo.0.to_le_bytes()).update(token).finalize()
}

/// Encrypts or decrypts. Each password has one plaintext and is its hash, so it needs no nonce and no tag.
fn cipher(password: &Hash, input: &[u8]) -> Bytes {
    let mut stream = vec![0; input.len()];
    Hasher::new_keyed(password.as_bytes()).finalize_xof().fill(&mut stream);
    stream.iter().zip(input).map(|(key, byte)| key ^ byte).collect()
}

/// The user name and the password of a request, unless it has a token or nothing.
fn shown(headers: &HeaderMap) -> Option<(String, Hash)> {
    let encoded = headers.get(header::AUTHORIZATION)?.as_bytes().strip_prefix(b"Basic ")?;
    let pair = String::from_utf8(BASE64.decode(encoded).ok()?).ok()?;
    let (user, password) = pair.split_once(':').filter(|(user, _)| user.len() == USER_BYTES)?;
    Some((user.to_owned(), Hash::from_hex(password).ok()?))
}

pub(super) fn missing(repo: &RepoName) -> ApiError {
    let text =
        format!("the address has no valid password. Get one with \"aspen repo pijul-url {repo}\"");
    ApiError::new(ErrorCode::Unauthorized, text)
}

impl Forge {
    pub(crate) async fn create_password(
        &self,
        caller: &Caller,
        name: &RepoName,
    ) -> ApiResult<PijulPassword> {
        let person = self.caller(caller).await?;
        let user =
            blake3::hash(person.holder()?.person().as_bytes()).to_hex()[..USER_BYTES].to_owned();
        let token = &caller.token.as_ref().ok_or_else(|| missing(name))?.0;
        let id = self.repo(name).await?.id;
        let key = &(id, user.clone());
        let password = password_of(id, token);
        let sealed = &SealedToken { bytes: cipher(&password, token) };
        let store = |txn: Txn| async move {
            let repo = txn.get(&REPOS, name).await?.filter(|row| row.repo.id == id);
            repo.ok_or_else(|| conflict("the repository was just removed"))?.ensure_pijul()?;
            let mut row = txn.get(&PIJUL_PASSWORDS, key).await?.unwrap_or_default();
            if !row.tokens.contains(sealed) {
                if row.tokens.len() >= MAX_PIJUL_PASSWORDS {
                    row.tokens.remove(0);
                }
                row.tokens.push(sealed.clone());
                txn.set(&PIJUL_PASSWORDS, key, &row);
            }
            ApiResult::Ok(())
        };
        self.site.transactor().run(store).await?;
        Ok(PijulPassword { credentials: SecretText::new(format!("{user}:{password}")) })
    }

    /// Like [`Forge::visitor`], and also takes a password. A refusal does not tell whether the repository
    /// exists.
    pub(super) async fn pijul_visitor(
        &self,
        headers: &HeaderMap,
        name: &RepoName,
    ) -> ApiResult<Person> {
        let Some((user, password)) = shown(headers) else { return self.visitor(headers).await };
        let id = match self.repo(name).await {
            Err(error) if error.code == ErrorCode::NotFound => return Err(missing(name)),
            repo => repo?.id,
        };
        let mut rows =
            rows::values(&self.site.store, (&PIJUL_PASSWORDS, &[(id, user)]), None).await?;
        let tokens = rows.pop().flatten().unwrap_or_default().tokens;
        let token = tokens
            .iter()
            .map(|sealed| cipher(&password, &sealed.bytes))
            .find(|token| password_of(id, token) == password);
        self.holder(Origin::Listener("http"), token.ok_or_else(|| missing(name))?).await
    }
}
