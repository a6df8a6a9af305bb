//! Imports certificates and keys of authorities. A repeated import changes nothing.

use aspen_secrets_keys::PrivateKey;
use serde_json::{Map, Value, json};
use zeroize::Zeroizing;

use super::authority::{AUTHORITIES, Authorities, load};
use super::crl::REVOCATIONS;
use super::issuer::Issuer;
use super::issuers::read_name;
use super::keys::Key;
use crate::failure::invalid;
use crate::limits::{MAX_BUNDLE_PARTS, MAX_PEM_BYTES};
use crate::{Arguments, Call, Failure, Reply, Rows};

/// The keys and the certificates in a text in PEM.
#[derive(Default)]
struct Bundle {
    keys: Vec<Key>,
    /// DER.
    certificates: Vec<Vec<u8>>,
}

impl Bundle {
    fn read(arguments: Arguments, name: &str) -> Result<Self, Failure> {
        let text = arguments.text(name)?.filter(|text| text.len() <= MAX_PEM_BYTES);
        let parts = text.and_then(|text| pem::parse_many(text).ok()).unwrap_or_default();
        if !(1..=MAX_BUNDLE_PARTS).contains(&parts.len()) {
            return Err(invalid(format!(
                "{name} must have 1 to {MAX_BUNDLE_PARTS} certificates and keys in PEM"
            )));
        }
        let mut bundle = Self::default();
        // OpenSSL writes the curve before a key, which names it too.
        for part in parts.into_iter().filter(|part| part.tag() != "EC PARAMETERS") {
            if part.tag().ends_with("PRIVATE KEY") {
                let key = PrivateKey::from_der(&Zeroizing::new(part.into_contents()));
                let key =
                    key.map_err(|error| invalid(format!("cannot read a key of {name}: {error}")))?;
                bundle.keys.push(Key::new(&key)?);
            } else {
                bundle.certificates.push(part.into_contents());
            }
        }
        Ok(bundle)
    }

    /// Adds everything to the authorities, and returns Vault's answer.
    fn add_to(&self, authorities: &mut Authorities, call: Call) -> Result<Value, Failure> {
        let keys: Vec<_> =
            self.keys.iter().map(|key| authorities.add_key(key)).collect::<Result<_, _>>()?;
        let issuers: Vec<_> =
            self.certificates.iter().map(|it| authorities.add(it)).collect::<Result<_, _>>()?;
        let new_keys = ids(&keys, true);
        let new_issuers = ids(&issuers, true);
        let mut able = Vec::new();
        let mut mapping = Map::new();
        for authority in &authorities.all {
            if issuers.iter().any(|(id, _)| *id == authority.id) {
                mapping.insert(authority.id.clone(), json!(authorities.key_id(authority)));
            }
            if let Some(key) = authorities.key_of(authority)
                && (new_issuers.contains(&&authority.id) || new_keys.contains(&&key.id))
            {
                // A certificate that may not sign is an error now, and not at its first use.
                Issuer::new(&authority.certificate, key.pair(0)?)?;
                able.push(authority.id.clone());
            }
        }
        if let Some(warning) = authorities.update_default(&able, call.now_ms / 1_000) {
            call.arguments.warn(warning);
        }
        Ok(json!({
            "imported_issuers": new_issuers,
            "existing_issuers": ids(&issuers, false),
            "imported_keys": new_keys,
            "existing_keys": ids(&keys, false),
            "mapping": mapping,
        }))
    }

    /// Stores everything. An imported key has signed elsewhere, so its revocations must follow it.
    async fn store(&self, rows: &Rows, call: Call<'_>) -> Result<Value, Failure> {
        let answer = rows.edit(&AUTHORITIES, &rows.mount, |all| self.add_to(all, call)).await?;
        let authorities = load(rows).await?;
        for key in &self.keys {
            let revocations = match authorities.all.iter().find(|it| it.public == key.public) {
                Some(authority) => rows.get(&REVOCATIONS, &rows.name(&authority.identity)).await?,
                None => None,
            };
            if revocations.is_none_or(|it| !it.has_import) {
                call.arguments.warn(
                    "certificates that this authority has revoked elsewhere count as valid here. Import its last \
                     revocation list now: vault write MOUNT/crl/import crl=@crl.pem"
                        .to_owned(),
                );
            }
        }
        Ok(answer)
    }
}

fn ids(added: &[(String, bool)], is_new: bool) -> Vec<&String> {
    added.iter().filter(|it| it.1 == is_new).map(|(id, _)| id).collect()
}

/// Imports certificates and keys.
pub(super) async fn bundle(rows: &Rows, call: Call<'_>) -> Result<Reply, Failure> {
    Bundle::read(call.arguments, "pem_bundle")?.store(rows, call).await.map(Reply::Data)
}

fn read_certificates(arguments: Arguments, name: &str) -> Result<Bundle, Failure> {
    let bundle = Some(Bundle::read(arguments, name)?).filter(|it| it.keys.is_empty());
    bundle.ok_or_else(|| invalid("this path takes no private keys: use issuers/import/bundle"))
}

/// Imports certificates alone.
pub(super) async fn certificates(rows: &Rows, call: Call<'_>) -> Result<Reply, Failure> {
    read_certificates(call.arguments, "pem_bundle")?.store(rows, call).await.map(Reply::Data)
}

/// Takes the certificate that another authority has signed for a key of the mount, with those above it.
pub(super) async fn signed(rows: &Rows, call: Call<'_>) -> Result<Reply, Failure> {
    let bundle = read_certificates(call.arguments, "certificate")?;
    rows.edit(&AUTHORITIES, &rows.mount, |authorities| {
        let answer = bundle.add_to(authorities, call)?;
        if answer["mapping"].as_object().is_some_and(|keys| keys.values().all(|id| id == "")) {
            return Err(invalid(
                "no certificate belongs to a key of this mount: sign the request of intermediate/generate/internal",
            ));
        }
        Ok(Reply::Data(answer))
    })
    .await
}

/// Imports one key.
pub(super) async fn key(rows: &Rows, call: Call<'_>) -> Result<Reply, Failure> {
    let mut bundle = Bundle::read(call.arguments, "pem_bundle")?;
    let ([key], []) = (&mut bundle.keys[..], &bundle.certificates[..]) else {
        return Err(invalid(
            "pem_bundle must have one private key and nothing else: use issuers/import/bundle",
        ));
    };
    read_name(call.arguments, "key_name")?.unwrap_or_default().clone_into(&mut key.name);
    let answer = bundle.store(rows, call).await?;
    let id = answer["imported_keys"][0].as_str().or(answer["existing_keys"][0].as_str());
    super::keys::show(rows, id.unwrap_or_default()).await
}
