//! Issues leaf certificates.

use aspen_secrets_keys::Algorithm;
use rcgen::{CertificateParams, PublicKeyData};
use serde_json::{Value, json};

use super::authority::{self, DEFAULT};
use super::certificate::new_serial;
use super::constraints::check_names;
use super::extensions::add_urls;
use super::format::Format;
use super::keys::{Key, algorithm, read_algorithm};
use super::names::Names;
use super::request::Request;
use super::role::{self, Role};
use super::store::{self, Stored};
use super::urls;
use super::validity::{Bounds, set_times};
use crate::arguments::{Arguments, parse_date};
use crate::failure::invalid;
use crate::limits::MAX_CERTIFICATE_SECONDS;
use crate::{Call, Failure, Reply, Rows};

/// Seconds that a certificate is valid if neither the caller nor the role says otherwise: 90 days.
pub(super) const DEFAULT_SECONDS: u64 = 90 * 86_400;

/// A new certificate that is not stored yet.
pub(super) struct Issued {
    pub(super) serial: String,
    pub(super) stored: Stored,
    pub(super) answer: Value,
}

impl Issued {
    pub(super) fn new(serial: String, stored: Stored, chain: &[&str]) -> Self {
        let answer = json!({
            "certificate": stored.certificate.trim_end(),
            "issuing_ca": chain.first(),
            "ca_chain": chain,
            "serial_number": serial,
            "expiration": stored.not_after_s,
        });
        Self { serial, stored, answer }
    }

    /// Stores the certificate if the role wants that, and returns the answer.
    async fn store(self, rows: &Rows, role: &Role, call: Call<'_>) -> Result<Value, Failure> {
        if !role.no_store {
            store::add(rows, &self.serial, &self.stored, call.now_ms / 1_000).await?;
        }
        Ok(self.answer)
    }
}

/// Reads a role. Only the path can name another `issuer` than the role does, since policies see only the path.
async fn load_role(rows: &Rows, issuer: Option<&str>, name: &str) -> Result<Role, Failure> {
    let role = role::load(rows, name).await?;
    Ok(Role { issuer_ref: issuer.map_or(role.issuer_ref, str::to_owned), ..role })
}

/// Issues a certificate with a new key, which is in the answer alone.
pub(super) async fn issue(
    rows: &Rows,
    issuer: Option<&str>,
    role: &str,
    call: Call<'_>,
) -> Result<Reply, Failure> {
    let role = load_role(rows, issuer, role).await?;
    let arguments = call.arguments;
    let format = Format::read(arguments)?;
    let mut params = Names::wanted(&role, arguments, None)?.params(&role)?;
    let key = Key::generate(key_algorithm(&role, arguments)?).await?;
    role.usage.add_to(&mut params, key.kind == "rsa")?;
    let issued = certify(rows, &role, params, &key.pair(0)?, call).await?;
    format.answer(issued.store(rows, &role, call).await?, Some(&key))
}

/// The type of a new key. The caller chooses it only if the role allows any.
fn key_algorithm(role: &Role, arguments: Arguments) -> Result<Algorithm, Failure> {
    if role.key_type == "any" {
        return read_algorithm(arguments);
    }
    let required = algorithm(&role.key_type, role.key_bits)?;
    let is_chosen = arguments.is_set("key_type") || arguments.is_set("key_bits");
    if is_chosen && read_algorithm(arguments)? != required {
        Err(invalid("the role requires another key_type or other key_bits"))
    } else {
        Ok(required)
    }
}

/// Signs the request of a program that has a key.
pub(super) async fn sign(
    rows: &Rows,
    issuer: Option<&str>,
    role: &str,
    call: Call<'_>,
) -> Result<Reply, Failure> {
    let role = load_role(rows, issuer, role).await?;
    let format = Format::read(call.arguments)?;
    let request = Request::new(call.arguments)?;
    let params = requested(&role, &request, call.arguments)?;
    let issued = certify(rows, &role, params, &request.key, call).await?;
    format.answer(issued.store(rows, &role, call).await?, None)
}

/// The certificate for a request, if the role allows its key and its names.
pub(super) fn requested(
    role: &Role,
    request: &Request,
    arguments: Arguments,
) -> Result<CertificateParams, Failure> {
    let kind = request.key.kind();
    if !["any", kind].contains(&role.key_type.as_str()) {
        let wanted = &role.key_type;
        return Err(invalid(format!(
            "role requires keys of type {wanted}, but the request has {kind}"
        )));
    }
    if let Some(bits) =
        request.key.bits().filter(|bits| role.key_type == kind && *bits < role.key_bits)
    {
        let least = role.key_bits;
        return Err(invalid(format!(
            "role requires a minimum of a {least}-bit key, but the key of the request has {bits} bits"
        )));
    }
    let mut params = Names::wanted(role, arguments, Some(&request.params))?.params(role)?;
    role.usage.add_to(&mut params, kind == "rsa")?;
    Ok(params)
}

/// Has the authority of a role sign a certificate.
pub(super) async fn certify(
    rows: &Rows,
    role: &Role,
    mut params: CertificateParams,
    key: &(impl PublicKeyData + Sync),
    call: Call<'_>,
) -> Result<Issued, Failure> {
    let authorities = authority::load(rows).await?;
    let authority = authorities.find(&role.issuer_ref)?;
    let wanted = call.arguments.text("issuer_ref")?.unwrap_or_default();
    if !["", DEFAULT, &authority.id, authority.label()].contains(&wanted) {
        return Err(invalid(
            "the role has another issuer_ref: use the path issuer/NAME/issue/ROLE",
        ));
    }
    let issuer = authorities.issuer(authority, role.signature_bits)?;
    let chain = authorities.chain(authority);
    check_names(&chain, &params.subject_alt_names)?;
    let bounds = Bounds {
        default: DEFAULT_SECONDS,
        usual: role.ttl,
        longest: if role.max_ttl > 0 { role.max_ttl } else { MAX_CERTIFICATE_SECONDS },
        last_s: parse_date(&role.not_after),
        date_bound: role.not_after_bound,
        authority_s: Some(authority.not_after_s),
        late_end: authority.settings.leaf_not_after_behavior,
    };
    let end_s = bounds.end(call)?;
    set_times(&mut params, call.now_ms, role.not_before_duration, end_s)?;
    let serial = params.serial_number.insert(new_serial()?).to_string();
    add_urls(&mut params, &urls::of(rows, authority).await?);
    let mut issued = Issued::new(
        serial,
        Stored::new(issuer.certificate(params, key)?, authority, end_s),
        &chain,
    );
    if call.arguments.flag("remove_roots_from_chain")?.unwrap_or_default() {
        issued.answer["ca_chain"] =
            chain.into_iter().filter(|it| !authorities.is_root(it)).collect();
    }
    Ok(issued)
}
