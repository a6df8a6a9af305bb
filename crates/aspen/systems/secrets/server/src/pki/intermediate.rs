//! Intermediate certificate authorities, in this cluster or outside.

use rcgen::{BasicConstraints, CertificateParams, IsCa, PublicKeyData};
use serde_json::json;

use super::authority::{
    AUTHORITIES, Authority, answer_with, authority_params, is_exported, load as load_authority,
    set_new,
};
use super::bundle::Bundle;
use super::certificate::KeyKind;
use super::extensions::add_urls;
use super::format::Format;
use super::issue::issued;
use super::request::Request;
use super::subject::{Subject, common_name};
use super::validity::Bounds;
use super::{store, urls};
use crate::arguments::Arguments;
use crate::failure::{internal, invalid};
use crate::key_bytes::KeyBytes;
use crate::limits::MAX_PEM_BYTES;
use crate::{Call, Failure, Reply, Rows};

/// Seconds that an intermediate authority is valid unless the caller says otherwise: five years.
const DEFAULT_SECONDS: u64 = 5 * 365 * 86_400;

/// Creates the key of an intermediate authority, and a request that another authority signs.
pub(super) async fn generate(
    rows: &Rows,
    word: &str,
    arguments: Arguments<'_>,
) -> Result<Reply, Failure> {
    let is_exported = is_exported(word)?;
    let format = Format::read(arguments)?;
    arguments.reject("ttl", "a request has no lifetime. Pass it to root/sign-intermediate")?;
    arguments.only("key_ref", &["default"])?;
    arguments.only("not_before_duration", &["30", "30s"])?;
    let key = KeyKind::named(arguments)?.generate()?;
    let mut params = CertificateParams::default();
    params.distinguished_name = Subject::of_authority(arguments.text("common_name")?, arguments)?;
    if arguments.flag("add_basic_constraints")?.unwrap_or_default() {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    let request = params.serialize_request(&key).and_then(|request| request.pem());
    let request = request.map_err(|_| internal("a request cannot be signed"))?;
    let key_bytes = KeyBytes::new(key.serialize_der());
    let waiting = Authority { key: key_bytes, chain: Vec::new(), not_after_s: 0 };
    set_new(rows, &waiting, None).await?;
    let answer = json!({ "csr": request.trim_end() });
    Ok(format.answer(answer_with(answer, &key, is_exported)))
}

/// Takes the certificate that another authority signed, with those above it.
pub(super) async fn set(
    rows: &Rows,
    arguments: Arguments<'_>,
    now_ms: u64,
) -> Result<Reply, Failure> {
    let text = arguments.text("certificate")?;
    let text = text.filter(|text| !text.is_empty() && text.len() <= MAX_PEM_BYTES);
    let text =
        text.ok_or_else(|| invalid("no certificate provided in the \"certificate\" parameter"))?;
    let bundle = &Bundle::parse(text)?;
    rows.update(|txn| async move {
        let authority = txn.get(&AUTHORITIES, &rows.mount).await?;
        let missing = || invalid("there is no key: call intermediate/generate/internal first");
        let mut authority = authority.ok_or_else(missing)?;
        if !authority.chain.is_empty() {
            return Err(invalid("the certificate authority has a certificate already"));
        }
        (authority.chain, authority.not_after_s) =
            bundle.chain(authority.key_pair()?.der_bytes(), now_ms)?;
        // Signing needs what it says about the authority.
        authority.issuer()?;
        txn.set(&AUTHORITIES, &rows.mount, &authority).map(|()| Reply::Done)
    })
    .await
}

/// Signs the request of another authority.
pub(super) async fn sign(rows: &Rows, call: Call<'_>) -> Result<Reply, Failure> {
    let arguments = call.arguments;
    let format = Format::read(arguments)?;
    let request = Request::new(arguments)?;
    arguments.only("issuer_ref", &["default"])?;
    let authority = load_authority(rows).await?;
    let issuer = authority.issuer()?;
    let authority_s = Some(authority.not_after_s);
    let end_s = Bounds { default: DEFAULT_SECONDS, authority_s, ..Bounds::default() }.end(call)?;
    let name = arguments.text("common_name")?.filter(|name| !name.is_empty());
    let name = name.or_else(|| common_name(&request.params.distinguished_name));
    let (mut params, serial) = authority_params(name, call, end_s, Some(&issuer))?;
    add_urls(&mut params, &urls::load(rows).await?);
    let certificate = issuer.certificate(params, &request.key)?;
    store::add(rows, &serial, &certificate, end_s, call.now_ms / 1_000).await?;
    Ok(format.answer(issued(&authority, &certificate, &serial, end_s)?))
}
