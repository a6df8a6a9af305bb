//! Intermediate certificate authorities, in this cluster or outside.

use rcgen::{BasicConstraints, IsCa, PublicKeyData};
use serde_json::json;

use super::authority::{AUTHORITIES, load};
use super::extensions::add_urls;
use super::format::Format;
use super::issue::Issued;
use super::issuers::LateEnd;
use super::keys::{Key, read_signature_bits};
use super::names::of_authority;
use super::request::Request;
use super::root::{key_identifier, make_authority};
use super::store::{self, Stored};
use super::subject::common_name;
use super::urls;
use super::validity::Bounds;
use crate::failure::internal;
use crate::{Arguments, Call, Failure, Reply, Rows};

/// Seconds that an intermediate authority is valid unless the caller says otherwise: five years.
const DEFAULT_SECONDS: u64 = 5 * 365 * 86_400;

/// Creates a request that another authority signs. `source` says where its key comes from.
pub(super) async fn generate(
    rows: &Rows,
    source: &str,
    arguments: Arguments<'_>,
) -> Result<Reply, Failure> {
    let format = Format::read(arguments)?;
    // A request has neither a lifetime nor a name in the mount, but Vault's guides pass both.
    arguments.ignore(&["ttl", "issuer_name"]);
    arguments.only("not_before_duration", &["30", "30s"])?;
    let mut params = of_authority(arguments.text("common_name")?, arguments)?;
    if arguments.flag("add_basic_constraints")?.unwrap_or_default() {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    let key = Key::for_authority(rows, source, arguments).await?;
    let pair = key.pair(read_signature_bits(arguments)?.unwrap_or_default())?;
    let request = params.serialize_request(&pair).and_then(|request| request.pem());
    let request = request.map_err(|_| internal("a request cannot be signed"))?;
    rows.edit(&AUTHORITIES, &rows.mount, |authorities| authorities.add_key(&key)).await?;
    let answer = json!({ "csr": request.trim_end(), "key_id": key.id });
    format.answer(answer, (source == "exported").then_some(&key))
}

/// Has the authority `reference` sign the request of another authority.
pub(super) async fn sign(rows: &Rows, reference: &str, call: Call<'_>) -> Result<Reply, Failure> {
    let arguments = call.arguments;
    arguments.accept_text("issuer_ref", reference);
    let format = Format::read(arguments)?;
    let request = Request::new(arguments)?;
    let authorities = load(rows).await?;
    let authority = authorities.find(reference)?;
    let issuer =
        authorities.issuer(authority, read_signature_bits(arguments)?.unwrap_or_default())?;
    // Users often ask for the lifetime of the root, which began a moment earlier.
    let authority_s = Some(authority.not_after_s);
    let bounds = Bounds {
        default: DEFAULT_SECONDS,
        authority_s,
        late_end: LateEnd::Truncate,
        ..Bounds::default()
    };
    let end_s = bounds.end(call)?;
    let name = arguments.text("common_name")?.filter(|name| !name.is_empty());
    let mut params =
        of_authority(name.or_else(|| common_name(&request.params.distinguished_name)), arguments)?;
    if arguments.flag("use_csr_values")?.unwrap_or_default() {
        params.distinguished_name = request.params.distinguished_name;
        params.subject_alt_names = request.params.subject_alt_names;
    }
    let serial = make_authority(&mut params, call, end_s, issuer.path_length)?;
    params.key_identifier_method = key_identifier(&authorities, request.key.der_bytes());
    add_urls(&mut params, &urls::of(rows, authority).await?);
    let stored = Stored::new(issuer.certificate(params, &request.key)?, authority, end_s);
    store::add(rows, &serial, &stored, call.now_ms / 1_000).await?;
    format.answer(Issued::new(serial, stored, &authorities.chain(authority)).answer, None)
}
